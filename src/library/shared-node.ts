/** A node that several caches of one process share. It starts on first use, and leaves when the process ends. */

import cluster from "node:cluster";
import { isDeepStrictEqual } from "node:util";
import { isMainThread } from "node:worker_threads";
import { RingcacheError } from "../base/errors.ts";
import { machineName } from "../base/machine.ts";
import { inNeutralContext } from "../base/neutral-context.ts";
import { type Runtime, systemRuntime } from "../base/runtime.ts";
import type { StoreAddress } from "../coordination/address.ts";
import type { CredentialSource } from "../coordination/postgres/credentials.ts";
import { unreferencedTcpTransport } from "../peers/tcp.ts";
import { watchFatalSignals } from "../process/fatal-signals.ts";
import type { ExitStep } from "../process/process-exit.ts";
import { Embedded, loggerOf, storeOf } from "../ring/member-options.ts";
import { findSpans, hasTracer } from "../telemetry/tracing.ts";
import { Cache } from "./cache.ts";
import { onFirstServer } from "./lifecycle/first-server.ts";
import { StartingWorker } from "./lifecycle/starting-workers.ts";
import { isProcessStateful } from "./lifecycle/stateful-process.ts";
import { TestFileActivity } from "./lifecycle/test-file-activity.ts";
import { endWithTestFile, isInTestContext, testDefaults } from "./lifecycle/test-runners.ts";
import { DirectNode } from "./node/direct-node.ts";
import { MainThreadNode } from "./node/main-thread-node.ts";
import {
  checkedConfigOf,
  type NodeOptions,
  nearConfigOf,
  outlivesProcess,
  type SharedNodeOptions,
} from "./node/node-options.ts";
import { unstartedNode } from "./node/start-node.ts";
import { Host } from "./requests/host.ts";
import { ThreadNode } from "./thread/application/thread-node.ts";
import { startThread } from "./thread/application/worker.ts";
import { newRedisAddress, type RedisAddress } from "./thread/shared/redis-address.ts";
import { scopeOptionsOf, type ValueOptions } from "./value-options.ts";

const defaultNear = { sizeBytesMax: 32 * 1024 * 1024, frozen: false, consistency: "linearizable" } as const;

/** What a node needs if the environment has configured it, which gives it a `ProvisionalRole`. */
export interface ProvisionalSetup {
  hasMembers(): Promise<boolean>;
  /** For a coordination store in the application's database. */
  readonly credentials: CredentialSource | undefined;
}

/** Other copies of this package use this class through the registry, so its public members must stay compatible. */
export class SharedNode {
  readonly #options: SharedNodeOptions;
  readonly #host: Host;
  readonly #redis: RedisAddress | undefined;
  readonly #key: readonly unknown[];
  /** Set if this worker thread's node is a client of the main thread's. */
  #mainNode: MainThreadNode | undefined;
  /** The member that such a worker runs if the main thread has closed its own, or doesn't start it. */
  #successor: SharedNode | undefined;
  /** Set in a PM2 or `node:cluster` worker whose node may become a member on its own thread. */
  #starting: StartingWorker | undefined;
  #caches = 0;
  #awaitsServer = false;
  #hasStarted = false;
  readonly #provisional: ProvisionalSetup | undefined;
  #isProvisional: boolean;
  /** Takes the node's lasting role, if it has started with a provisional one. */
  #takeRole: (() => void) | undefined;

  /** `key` identifies the cluster. Throws OPTION_INVALID. */
  constructor(options: SharedNodeOptions, key: readonly unknown[], provisional?: ProvisionalSetup) {
    this.#provisional = provisional;
    this.#isProvisional = provisional !== undefined && options.role !== "member";
    this.#options = { ...testDefaults(), ...options };
    this.#key = key;
    this.#redis = options.redis === true ? newRedisAddress(systemRuntime) : undefined;
    const { onOwn, onRelease } = options;
    // Neither an in-memory store nor a function can be passed to another thread.
    const needsThisThread =
      storeOf(options) instanceof Embedded || onOwn !== undefined || onRelease !== undefined;
    // Only the thread's program has a Redis server, but it can run on this thread too.
    const isDirect = needsThisThread && options.redis !== true;
    const { role, node, data } = options;
    const mainNode =
      needsThisThread || role === "client" ? undefined : new MainThreadNode([...key, node, data?.dir]);
    const activity = isInTestContext() ? new TestFileActivity() : undefined;
    const runtime = activity?.runtime ?? systemRuntime;
    this.#host = new Host(
      isDirect ? this.#directNode(runtime) : this.#threadNode(runtime, needsThisThread, mainNode),
      true,
    );
    void this.closed.then(() => this.#starting?.end());
    mainNode?.opened(() => this.start(), this.closed);
    if (activity !== undefined) this.#followTestFile(activity);
    // Register before the node starts, because even the cache's first call may come from an `exit` listener.
    if (outlivesProcess(options)) this.#host.followExit();
  }

  get isClosing(): boolean {
    return this.#host.isClosing;
  }

  get closed(): Promise<void> {
    return this.#host.closed;
  }

  /** Whether this node has the given role, and the given ID and data folder if those are set. */
  hasIdentityOf({ role = "member", node, data }: NodeOptions): boolean {
    const own = this.#options;
    const isNamed =
      (node === undefined || node === own.node) && (data === undefined || data.dir === own.data?.dir);
    return isNamed && role === (own.role ?? "member");
  }

  get hasStarted(): boolean {
    return this.#hasStarted;
  }

  get isProvisional(): boolean {
    return this.#isProvisional;
  }

  /** Whether the application's own cache can use this node. One that the environment has configured must not override its options. */
  suits(options: SharedNodeOptions): boolean {
    if (this.#provisional === undefined) return true;
    const all = { ...testDefaults(), ...options };
    const names = Object.keys({ ...this.#options, ...all }).filter((name) => name !== "log");
    return this.#differing(names, all).length === 0;
  }

  /** Starts the node in its lasting role. */
  start(): void {
    this.#settle();
    this.#host.handle.joining?.start();
  }

  /** Starts the node in its provisional role, if the cluster has a member. */
  async startUnlessAlone(): Promise<void> {
    const { handle } = this.#host;
    if (!(await handle.provisional?.isAlone())) handle.joining?.start();
  }

  /** Keeps the node from starting. Its calls fail with `error`. */
  refuse(error: RingcacheError): void {
    this.#host.handle.joining?.stop(error);
  }

  /** Starts the node when an HTTP server of the process listens. */
  startWithServer(): void {
    if (!this.#awaitsServer) inNeutralContext(() => void this.closed.then(onFirstServer(() => this.start())));
    this.#awaitsServer = true;
  }

  /**
   * Returns a new cache on this node. The last one to close closes the node. Without `options`, the cache takes the node as it
   * is, even with a provisional role. Throws OPTION_INVALID.
   */
  open<V>(options: SharedNodeOptions | undefined, values: ValueOptions<V>): Cache<V> {
    const scopeOptions = scopeOptionsOf(values);
    if (options !== undefined) {
      this.#refuseChanges(options);
      this.#settle();
    }
    let isOpen = true;
    this.#caches++;
    return new Cache(this.#host, scopeOptions, async () => {
      if (isOpen) this.#caches--;
      isOpen = false;
      if (this.#caches === 0) await this.#close();
    });
  }

  async #close(): Promise<void> {
    await this.#host.close();
    if (this.#successor !== undefined) await this.#successor.#close();
  }

  #settle(): void {
    if (!this.#isProvisional) return;
    this.#isProvisional = false;
    if (this.#takeRole !== undefined) inNeutralContext(this.#takeRole);
  }

  #differing(names: string[], options: SharedNodeOptions): string[] {
    const [own, other] = [settingsOf(this.#options), settingsOf(options)];
    return names.filter((name) => !isDeepStrictEqual(own[name], other[name]));
  }

  #refuseChanges(options: SharedNodeOptions): void {
    const changed = this.#differing(Object.keys(options), options);
    if (changed.length === 0) return;
    throw new RingcacheError(
      "OPTION_INVALID",
      `this process already has a node in this cluster, so this call can't change ${changed.join(", ")}: pass the same options to the first call, and restart the process`,
    );
  }

  #followTestFile(activity: TestFileActivity): void {
    const { handle } = this.#host;
    const undo = endWithTestFile({
      // A Redis client that the file has left open would report errors during other tests.
      isNeeded: () => Boolean(this.#redis?.port),
      end: (timeoutMs) => {
        if (handle instanceof ThreadNode) this.#exit(handle, "leave", timeoutMs);
        void activity.stop(this.#host);
      },
    });
    void this.closed.then(undo);
  }

  #directNode(runtime: Runtime): DirectNode {
    // Only peer links would keep an embedded node's process alive. Unreferenced, they let it exit without `close`.
    const setup = storeOf(this.#options) instanceof Embedded ? { transport: unreferencedTcpTransport } : {};
    return new DirectNode({
      ...unstartedNode(withNodeId(this.#options), setup),
      runtime,
      starting: () => this.#followProcess(),
    });
  }

  #threadNode(runtime: Runtime, needsThisThread: boolean, mainNode: MainThreadNode | undefined): ThreadNode {
    const { log: _, near: nearOptions, redis: __, ...options } = this.#options;
    const config = checkedConfigOf(withNodeId(this.#options));
    const log = loggerOf(this.#options);
    const near = nearOptions === undefined && !needsThisThread ? defaultNear : nearConfigOf(nearOptions);
    const redis = this.#redis;
    const isLogged = this.#options.log !== undefined;
    const { role } = options;
    // Waiting for a successor would take time from the last `onRelease`.
    const store = needsThisThread ? undefined : (storeOf(options) as StoreAddress);
    if (cluster.isWorker && store !== undefined && role !== "client")
      this.#starting = new StartingWorker(runtime, store, config.platform);
    const trace = (): void => void findSpans(log).then((spans) => (handle.spans ??= spans));
    const takeRole = (): void => {
      mainNode?.started(this.closed);
      // The requests of Redis clients bypass `needsMember`.
      if (role === undefined && redis === undefined && mainNode?.is("open")) this.#mainNode = mainNode;
      if (this.#takeRole !== undefined && role === undefined && this.#mainNode === undefined)
        handle.replaceThread();
    };
    const handle: ThreadNode = new ThreadNode({
      ...{ runtime, log, config, redis },
      near: near && {
        sizeBytesMax: near.sizeBytesMax,
        sharesValues: near.frozen,
        isEventual: near.consistency === "eventual",
      },
      startThread: (listener, isFallback) => {
        const own = this.#mainNode === undefined && !this.#isProvisional ? options : asClient(options);
        const setup = {
          options: withNodeId(own),
          near: near?.consistency,
          redis,
          isLogged,
          isWorker: !isMainThread,
          successorName: isProcessStateful() || redis !== undefined ? this.#starting?.name : undefined,
        };
        return startThread(
          { ...setup, isTraced: hasTracer() },
          listener,
          isFallback || needsThisThread,
          this.#provisional?.credentials,
        );
      },
      starting: () => {
        // The tracer may have been registered since the cache was created.
        if (handle.spans === undefined) trace();
        this.#followProcess(needsThisThread ? undefined : handle);
        this.#starting?.follow(handle.joining!);
        if (this.#isProvisional) this.#takeRole = takeRole;
        else takeRole();
      },
      needsMember: (isOverdue) => this.#succeedMainNode(isOverdue),
      provisional: this.#provisional && {
        hasMembers: this.#provisional.hasMembers,
        settle: () => this.#settle(),
        isSettled: () => !this.#isProvisional,
      },
    });
    trace();
    return handle;
  }

  /**
   * Runs on demand, because an idle worker such as a logger's must not become a member while its process ends. If the
   * join is overdue and the main thread's node hasn't started, that thread may be blocked until this one answers it.
   */
  #succeedMainNode(isOverdue: boolean): void {
    if (this.#mainNode?.is(isOverdue ? "running" : "open") !== false) return;
    if (this.#successor !== undefined || this.isClosing) return;
    this.#successor = new SharedNode(
      { ...this.#options, role: "member", near: false },
      this.#key,
      this.#provisional,
    );
    this.#successor.start();
  }

  /** Hands over on shutdown signals. A node on its own `thread` also hands over while the process exits. */
  #followProcess(thread?: ThreadNode): void {
    this.#hasStarted = true;
    this.#host.closeOnSignals();
    if (thread === undefined) return;
    this.#host.followExit((step, timeoutMs) => this.#exit(thread, step, timeoutMs));
    void this.closed.then(watchFatalSignals());
  }

  #exit(handle: ThreadNode, step: ExitStep, timeoutMs: number): void {
    const untilMs = systemRuntime.monotonicMs() + timeoutMs;
    // This thread may not have learnt of the join yet, and its node must not wait for itself.
    this.#starting?.end();
    this.#host.stopDeferring();
    this.#host.locks.abandonAll();
    // Most of the time is for the handover, which protects acknowledged writes.
    this.#host.unsent.sendAll(timeoutMs / 4);
    handle.exit(step, untilMs - systemRuntime.monotonicMs());
  }
}

/** The options in a form in which an omitted one equals its default, and all spellings of a value are equal. */
function settingsOf(options: SharedNodeOptions): Record<string, unknown> {
  const config = checkedConfigOf(options);
  const { near, redis = false, log } = options;
  return {
    ...options,
    ...config,
    maxMemory: config.maxMemoryBytes,
    maxBuffers: config.maxBuffersBytes,
    near: near === undefined ? defaultNear : nearConfigOf(near),
    redis,
    // A hot reload creates a new logger. The registry has already compared the stores.
    log: log !== undefined,
    coordination: undefined,
  };
}

/** Omits the ID and the data folder, which the main thread's node has. */
function asClient<T extends NodeOptions>(options: T): Omit<T, "node" | "data"> {
  const { node: _, data: __, ...shared } = options;
  return { ...shared, role: "client" };
}

/** Adds a unique node ID, because processes may share one configuration. A data folder stores its own ID. */
function withNodeId<T extends NodeOptions>(options: T): T {
  if (options.node !== undefined || options.data !== undefined) return options;
  return { ...options, node: `${idPrefix()}-${process.pid}-${systemRuntime.randomBytes(3).toString("hex")}` };
}

/** The PID in an ID from {@link withNodeId}, if a machine with this one's name has generated it. */
export function localPidOf(nodeId: string): number | undefined {
  const [, prefix, pid] = /^(.*)-(\d+)-[\da-f]{6}$/.exec(nodeId) ?? [];
  return prefix === idPrefix() ? Number(pid) : undefined;
}

function idPrefix(): string {
  return machineName()
    .replace(/[^A-Za-z0-9]+/g, "-")
    .slice(0, 48);
}
