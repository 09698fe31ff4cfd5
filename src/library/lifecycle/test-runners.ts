/**
 * Jest and Vitest load an application anew for each test file, and end it without notice: they discard its `vm`
 * context, terminate its thread, or kill its process. Its node may have joined the cluster of a development server.
 */
import { runInThisContext } from "node:vm";

/** How long a handover may delay the next test file or the runner's exit. */
const handOverMsMax = 8_000;
/** Jest kills a worker process that takes 500 ms to exit, and blames the tests. */
const workerExitMsMax = 250;

const registryName = Symbol.for("ringcache.test-file-nodes");

/** A test file's node. Other copies of this package call these methods, so they must stay compatible. */
export interface TestFileNode {
  /** Whether the node must keep running until the process exits. */
  isNeeded(): boolean;
  /** Blocks until the node has handed over, if it runs on another thread. */
  end(timeoutMs: number): void;
}

/** Each node, with the global object of its test file. */
type Registry = Map<TestFileNode, object>;

/** The global object outside all `vm` contexts. Jest gives a test file a copy of `process`, which emits no events. */
function outerGlobal(): typeof globalThis & { [registryName]?: Registry } {
  return runInThisContext("globalThis");
}

/** Detects Jest and Vitest. Environment variables aren't enough, because a test's child processes inherit them. */
function isInTestFile(): boolean {
  if ("__vitest_worker__" in globalThis) return true;
  return process.env.JEST_WORKER_ID !== undefined && outerGlobal() !== globalThis;
}

/** Whether the test file has a `vm` context, whose thread goes on to run other files. */
export function isInTestContext(): boolean {
  return isInTestFile() && outerGlobal() !== globalThis;
}

/**
 * The nodes of tests end together, so they count as one machine. Every partition then keeps a copy on another member,
 * if there is one, and needs no handover to survive.
 */
export function testDefaults(): { readonly machine?: string } {
  return isInTestFile() ? { machine: "test-runner" } : {};
}

/**
 * Ends the node of a test context when a later file creates one, or at exit. A runner executes one file at a time on
 * each thread. Files don't share a node, because strict assertions reject the objects of another context. Returns a
 * function that undoes this.
 */
export function endWithTestFile(node: TestFileNode): () => void {
  const outer = outerGlobal();
  outer[registryName] ??= newRegistry(outer.process);
  const registry = outer[registryName];
  for (const [earlier, file] of registry) {
    if (file === globalThis || earlier.isNeeded()) continue;
    registry.delete(earlier);
    earlier.end(handOverMsMax);
  }
  registry.set(node, globalThis);
  return () => void registry.delete(node);
}

function newRegistry(outerProcess: NodeJS.Process): Registry {
  const registry: Registry = new Map();
  const timeoutMs = outerProcess.send === undefined ? handOverMsMax : workerExitMsMax;
  outerProcess.on("exit", () => {
    for (const node of registry.keys()) node.end(timeoutMs / registry.size);
  });
  return registry;
}
