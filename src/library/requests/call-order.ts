/**
 * Keeps a write from overtaking this process's earlier updates of its key. An update takes several requests, so it would
 * otherwise repeat its callback after the write, and undo a `delete`.
 *
 * A key has a *line* while it has unfinished updates or waiting calls. Only a write waits for updates. Any call waits
 * behind the calls that are already waiting, so that calls still start in the order in which they were made.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { RingcacheError } from "../../base/errors.ts";
import { Queue } from "../../base/queue.ts";
import { keptAlive, raceTimeout } from "../../base/runtime.ts";
import { Weight } from "../node/call-budget.ts";
import { throwIfAborted, unlessAborted } from "../options/calls.ts";
import type { Host } from "./host.ts";
import { type Limits, restOf, timeoutGraceMs } from "./send.ts";

/**
 * - `read` waits for no update.
 * - `write` waits for updates and increments.
 * - `update` waits for increments.
 * - `increment` is one that may take several requests. It waits for updates, but not for other increments.
 * - `exclusive` is a write that takes several requests. It waits like a write, and every later call waits for it.
 */
export type Access = "read" | "write" | "update" | "increment" | "exclusive";

export interface OrderedCall {
  readonly access: Access;
  /** A full key, the keys with a prefix, or the entries with one of some tags. */
  readonly target: string | { readonly prefix: string } | { readonly tags: readonly Buffer[] };
  readonly limits: Limits | undefined;
  /** The call also waits for this promise, and fails with it. */
  readonly after?: Promise<void> | undefined;
  /** The size of the value that the call keeps while it waits. */
  readonly sizeBytes?: number;
}

/** Starts a call. An update passes the tags that its entry has or will get to `onTags`, as soon as it knows them. */
export type Start<T> = (limits: Limits | undefined, onTags?: OnTags) => T | Promise<T>;
export type OnTags = (tags: readonly Uint8Array[]) => void;

interface Running {
  tags: readonly Uint8Array[] | undefined;
}

class Line {
  readonly key: string;
  readonly updates = new Set<Running>();
  readonly counts = { increment: 0, exclusive: 0 };
  readonly waiters = new Queue<Waiter>();

  constructor(key: string) {
    this.key = key;
  }

  /** Whether a call at the head of the line has to wait. */
  blocks({ access, target }: OrderedCall): boolean {
    if (this.counts.exclusive > 0) return true;
    if (access === "read") return false;
    if (access === "update") return this.counts.increment > 0;
    if (typeof target === "string" || "prefix" in target)
      return this.updates.size > 0 || (access !== "increment" && this.counts.increment > 0);
    const isInvalidated = (tag: Uint8Array): boolean => target.tags.some((one) => one.equals(tag));
    return this.updates.values().some(({ tags }) => tags?.some(isInvalidated) ?? true);
  }
}

interface Waiter {
  readonly call: OrderedCall;
  readonly lines: Line[];
  /** The lines that have yet to let the call pass. */
  readonly blocking: Set<Line>;
  proceed(): void;
  hasLeft: boolean;
}

/** The update whose callback encloses the current call. */
const enclosing = new AsyncLocalStorage<{ readonly isEnded: boolean }>();

/** Runs an update's callback. The calls inside it wait in no line, because the lines may be waiting for the callback. */
export function runCallback<A, T>(
  update: { readonly isEnded: boolean },
  callback: (value: A) => T,
  value: A,
): T {
  return enclosing.run(update, callback, value);
}

const orders = new WeakMap<Host, CallOrder>();

export function callOrderOf(host: Host): CallOrder {
  return orders.getOrInsertComputed(host, () => new CallOrder(host));
}

export class CallOrder {
  readonly #host: Host;
  readonly #lines = new Map<string, Line>();
  /** The waiting calls that have a prefix as their target. Each also heads the new lines with that prefix. */
  readonly #clears = new Map<Waiter, string>();

  constructor(host: Host) {
    this.#host = host;
  }

  /** Nearly always true. No call has to wait then. */
  get isEmpty(): boolean {
    return this.#lines.size === 0 && this.#clears.size === 0;
  }

  /** Whether a call with this full key would wait. */
  holds(access: Access, key: string): boolean {
    return this.#linesAhead({ access, target: key, limits: undefined }).length > 0;
  }

  /**
   * Calls `start` with the rest of the call's deadline: synchronously, unless the call has to wait. Rejects without
   * calling it if the deadline passes or the signal aborts first.
   */
  run<T>(call: OrderedCall, start: Start<T>): Promise<T> {
    const { runtime, handle, unsent } = this.#host;
    const { limits, target, after } = call;
    const lines = this.#linesAhead(call);
    if (lines.length === 0 && after === undefined) return this.#start(call, start, limits);
    const sinceMs = runtime.monotonicMs();
    // The next two checks may throw before anything awaits `after`.
    after?.catch(() => {});
    throwIfAborted(limits?.signal);
    const waitMs = restOf(this.#host, limits, sinceMs).leftMs! + timeoutGraceMs;
    const { promise: turn, resolve: proceed } = Promise.withResolvers<void>();
    const waiter: Waiter = { call, lines: [], blocking: new Set(), proceed, hasLeft: false };
    // A call that waits only for `after` needs a line too, in which later calls wait behind it.
    this.#enqueue(waiter, typeof target === "string" && lines.length === 0 ? [this.#lineOf(target)] : lines);
    const timed = raceTimeout(runtime, Promise.all([turn, after]), waitMs, () => {
      const message = "the call timed out while it waited for an earlier update in this process";
      throw new RingcacheError("DEADLINE_EXCEEDED", message, { outcome: "none" });
    });
    const ready = limits?.signal === undefined ? timed : unlessAborted(timed, limits.signal, "none");
    ready.catch(() => this.#leave(waiter));
    const startAndLeave = (): Promise<T> => {
      try {
        return this.#start(call, start, restOf(this.#host, limits, sinceMs));
      } finally {
        this.#leave(waiter);
      }
    };
    const answer = call.access === "read" ? ready.then(startAndLeave) : unsent.after(ready, startAndLeave);
    return keptAlive(runtime, handle.calls.track(answer, Weight.held, call.sizeBytes));
  }

  #linesAhead(call: OrderedCall): Line[] {
    if (this.isEmpty || enclosing.getStore()?.isEnded === false) return [];
    const { target } = call;
    const isAhead = (line: Line): boolean => line.waiters.length > 0 || line.blocks(call);
    if (typeof target !== "string") {
      const prefix = "prefix" in target ? target.prefix : "";
      return [...this.#lines.values()].filter((line) => line.key.startsWith(prefix) && isAhead(line));
    }
    const isCleared = this.#clears.size > 0 && this.#clears.values().some((one) => target.startsWith(one));
    const line = isCleared ? this.#lineOf(target) : this.#lines.get(target);
    return line !== undefined && isAhead(line) ? [line] : [];
  }

  #lineOf(key: string): Line {
    return this.#lines.getOrInsertComputed(key, () => {
      const line = new Line(key);
      for (const [clear, prefix] of this.#clears) {
        if (!key.startsWith(prefix)) continue;
        line.waiters.push(clear);
        clear.lines.push(line);
      }
      return line;
    });
  }

  #enqueue(waiter: Waiter, lines: readonly Line[]): void {
    const { target } = waiter.call;
    if (typeof target !== "string" && "prefix" in target) this.#clears.set(waiter, target.prefix);
    for (const line of lines) {
      line.waiters.push(waiter);
      waiter.lines.push(line);
      waiter.blocking.add(line);
    }
    if (lines.length === 0) waiter.proceed();
    for (const line of lines) this.#advance(line);
  }

  #leave(waiter: Waiter): void {
    waiter.hasLeft = true;
    // This ends the timer of a call that was aborted.
    waiter.proceed();
    this.#clears.delete(waiter);
    for (const line of waiter.lines.splice(0)) this.#advance(line);
  }

  /** Lets the head of the line pass if nothing blocks it, and drops an empty line. */
  #advance(line: Line): void {
    while (line.waiters.at(0)?.hasLeft === true) line.waiters.shift();
    const head = line.waiters.at(0);
    if (head === undefined) {
      if (line.updates.size + line.counts.increment + line.counts.exclusive === 0)
        this.#lines.delete(line.key);
    } else if (!line.blocks(head.call) && head.blocking.delete(line) && head.blocking.size === 0)
      head.proceed();
  }

  #start<T>({ access, target }: OrderedCall, start: Start<T>, limits: Limits | undefined): Promise<T> {
    if (access === "read" || access === "write") return Promise.resolve(start(limits));
    const line = this.#lineOf(target as string);
    const running: Running = { tags: undefined };
    if (access === "update") line.updates.add(running);
    else line.counts[access]++;
    const end = (): void => {
      if (access === "update") line.updates.delete(running);
      else line.counts[access]--;
      this.#advance(line);
    };
    const onTags: OnTags = (tags) => {
      running.tags = tags;
      if (line.updates.has(running)) this.#advance(line);
    };
    try {
      return Promise.resolve(start(limits, onTags)).finally(end);
    } catch (error) {
      end();
      throw error;
    }
  }
}
