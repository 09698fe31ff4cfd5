/** Starts `library-child.mjs` and sends it commands. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { expect } from "vitest";
import { Program } from "./node-process.ts";

const defaultScript = fileURLToPath(new URL("library-child.mjs", import.meta.url));
const answerMsMax = 30_000;

export interface ChildOptions {
  readonly kind: "cache" | "ring";
  /** The options for `createCache` or `joinRing`. */
  readonly options: Readonly<Record<string, unknown>>;
  /** The file to which a ring's hooks log their calls. */
  readonly hooksFile?: string;
  readonly hookMs?: number;
  /** A copy of `library-child.mjs`, in a project that has its own ringcache. */
  readonly script?: string;
}

/** An error thrown in the child process. */
export class ChildError extends Error {
  readonly code: string;
  readonly outcome: string;

  constructor(error: { code: string; message: string; outcome: string }) {
    super(error.message);
    this.code = error.code;
    this.outcome = error.outcome;
  }
}

type Answer = [id: number, result: unknown, error?: { code: string; message: string; outcome: string }];

export class LibraryProcess extends Program {
  #calls = 0;

  constructor({ kind, options, hooksFile, hookMs = 0, script = defaultScript }: ChildOptions) {
    const hooks = hooksFile === undefined ? [] : [hooksFile, String(hookMs)];
    super([kind, JSON.stringify(options), ...hooks], script);
  }

  async ready(): Promise<this> {
    await this.until(() => this.#answer("ready"), "the library's child is ready", answerMsMax);
    return this;
  }

  /** Calls a method of the child's cache or ring. Throws what it threw, as a {@link ChildError}. */
  async do<R = unknown>(method: string, ...args: readonly unknown[]): Promise<R> {
    const id = ++this.#calls;
    this.send(JSON.stringify([id, method, ...args]));
    const [, result, error] = await this.until(() => this.#answer(id), method, answerMsMax);
    if (error !== undefined) throw new ChildError(error);
    return result as R;
  }

  #answer(id: number | "ready"): Answer | undefined {
    const prefix = `[${JSON.stringify(id)}`;
    const end = this.stdout.lastIndexOf("\n") + 1;
    const lines = this.stdout.slice(0, end).split("\n");
    const line = lines.find((text) => text.startsWith(`${prefix},`) || text === `${prefix}]`);
    return line === undefined ? undefined : (JSON.parse(line) as Answer);
  }
}

/** Checks the order of the logged hook calls, and returns each partition's final state and holder. */
export function checkHooks(hooksFile: string): Map<number, string> {
  const states = new Map<number, string>();
  const before: Record<string, string> = {
    "own starts": "free",
    "own ends": "own starts",
    "release starts": "own ends",
    "release ends": "release starts",
  };
  for (const line of readFileSync(hooksFile, "utf8").trim().split("\n")) {
    const [what, node, partitions, owned] = JSON.parse(line) as [string, string, number[], number[]];
    // A node must not report owning a partition before onOwn has finished or once onRelease has started.
    expect([line, owned]).toEqual([line, []]);
    for (const partition of partitions) {
      const wanted = before[what] === "free" ? "free" : `${before[what]} ${node}`;
      expect([line, states.get(partition) ?? "free"]).toEqual([line, wanted]);
      states.set(partition, what === "release ends" ? "free" : `${what} ${node}`);
    }
  }
  return states;
}
