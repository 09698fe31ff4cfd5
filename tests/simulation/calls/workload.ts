/**
 * Makes random calls with default options, and reports those that outlast their deadline, return another key's value, or
 * fail for any other reason than an outage. A history check misses the first kind, because a call that never returns breaks no
 * order. Real processes run this file and the tables of calls too, so those import only types from `src`.
 */
import type { Runtime } from "../../../src/base/runtime.ts";

/** By the public methods that a function calls, separated by spaces. */
export type Calls = Record<string, () => unknown>;

export interface Keys {
  one(): string;
  some(count: number): string[];
}

const deadlineMs = 5_000;
/** A request that has waited gets a fifth of the deadline in any case, and a sent write half a second for its reply. */
const graceMs = 1_700;
/** The methods whose documented limit isn't one request deadline. */
const limitsMs: Readonly<Record<string, number>> = {
  // These two read all their keys, and then load the missing ones.
  "Cache.getOrSetMany": 2 * deadlineMs,
  "BackedCache.getMany BackedResults.get BackedResults.has": 2 * deadlineMs,
  // The ring waits for a stable map for 30 s.
  "Ring.waitForPartitions": 30_000,
};
const tickMs = 100;
const keyCount = 48;
const outageCodes = new Set([
  ...["DEADLINE_EXCEEDED", "LINK_LOST", "NOT_READY", "OVERLOADED", "LOCK_HELD", "LOCK_LOST"],
  ...["PEER_UNREACHABLE", "PEER_REFUSED", "NODE_UNKNOWN"],
]);

/** Every writer stores the same value under a key, so that any other result belongs to another key. */
export const textOf = (key: string): string => `value of ${key}`;

export function requireOwn(key: string, value: unknown): void {
  if (value !== undefined && value !== null && value !== textOf(key))
    throw new Error(`${key} has the value ${JSON.stringify(value)}`);
}

/** For a load, which always has a result. */
export function requireLoaded(key: string, value: unknown): void {
  requireOwn(key, value ?? "nothing");
}

export function keysOf(random: () => number): Keys {
  const first = () => Math.floor(random() * keyCount);
  const some = (count: number) => {
    const from = first();
    return Array.from({ length: count }, (_, i) => `k${(from + i) % keyCount}`);
  };
  return { one: () => `k${first()}`, some };
}

export class Workload {
  readonly violations: string[] = [];
  /** The calls that have succeeded at least once. */
  readonly succeeded = new Set<string>();
  readonly #runtime: Pick<Runtime, "after" | "random">;
  readonly #graceMs: number;
  readonly #pending = new Set<{ readonly name: string; readonly dueMs: number }>();
  /** Counts timers, so that the time for which this process is paused doesn't count. */
  #ageMs = 0;
  #isStopped = false;

  /** `slackMs` allows for a busy machine. */
  constructor(runtime: Pick<Runtime, "after" | "random">, slackMs = 0) {
    this.#graceMs = graceMs + slackMs;
    this.#runtime = runtime;
    this.#tick();
  }

  get isIdle(): boolean {
    return this.#pending.size === 0;
  }

  /** Starts a random call about every `everyMs`, without waiting for earlier ones. */
  repeat(calls: Calls, everyMs: number): void {
    const entries = Object.entries(calls);
    const next = (): void => {
      if (this.#isStopped) return;
      void this.run(...entries[Math.floor(this.#runtime.random() * entries.length)]!);
      this.#runtime.after(2 * everyMs * this.#runtime.random(), next);
    };
    next();
  }

  /** Never rejects. */
  async run(name: string, call: () => unknown, limitMs = limitsMs[name] ?? deadlineMs): Promise<void> {
    const pending = { name, dueMs: this.#ageMs + limitMs + this.#graceMs };
    this.#pending.add(pending);
    try {
      await call();
      this.succeeded.add(name);
    } catch (error) {
      for (const { code, message } of Object(error).results?.errors.values() ?? [error])
        if (!outageCodes.has(code)) this.violations.push(`error: ${name}: ${code} ${message}`);
    } finally {
      this.#pending.delete(pending);
    }
  }

  /** Starts no further calls. */
  stop(): void {
    this.#isStopped = true;
  }

  #tick(): void {
    this.#ageMs += tickMs;
    for (const pending of this.#pending) {
      if (pending.dueMs > this.#ageMs) continue;
      this.#pending.delete(pending);
      this.violations.push(`unsettled: ${pending.name} has outlasted its deadline`);
    }
    this.#runtime.after(tickMs, () => this.#tick());
  }
}
