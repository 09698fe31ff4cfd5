/** One process's exchanges with the owner of a rate-limit counter. Each request reports the calls answered locally. */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { OperationOf } from "../../engine/keyspace/operation.ts";
import {
  type Charge,
  countOf,
  type WindowCount,
  windowCountOf,
} from "../../engine/operations/types/rate-limits.ts";
import { failureErrorOf, isFailure } from "../../engine/results/result.ts";
import type { NodeHandle } from "../node/node-handle.ts";
import { EarlyCalls } from "./early-calls.ts";
import { type Instant, instantOf, LocalWindow, type Reading, type Rule } from "./local-window.ts";

export type CounterNode = Pick<NodeHandle, "runtime" | "nodeCount" | "execute">;

export interface CountedCall {
  /** The window's count after the call, or the owner's failure. */
  readonly sum: WindowCount["sum"];
  /** The call has a `cost` that didn't fit, and wasn't counted. */
  readonly isDenied: boolean;
  /** End of the window, in Unix milliseconds on this process's clock. */
  readonly resetAt: number;
}

/** A call that is denied without a window starts none, so `resetAt` is that of a window that would start now. */
export function countedCallOf(
  { sum, ttlMs, isDenied }: WindowCount,
  windowMs: number,
  nowMs: number,
): CountedCall {
  return { sum: sum ?? 0, isDenied, resetAt: Math.round(nowMs + (sum === null ? windowMs : ttlMs)) };
}

export type Send = (request: OperationOf<"countCalls">) => Promise<WindowCount>;

/** The node and the memory budget that all local counters share. */
export interface CounterTable {
  readonly node: CounterNode;
  /** Returns whether there is memory for further early calls. */
  reserveCalls(calls: number): boolean;
}

export class LocalCounter {
  /** The latest window that the owner has named. Unreported calls of earlier ones are dropped. */
  window: LocalWindow | undefined;
  /** The calls in unanswered requests. A request without any counts as one. */
  inFlight = 0;
  readonly early: EarlyCalls;
  readonly #table: CounterTable;
  readonly #key: string;

  constructor(table: CounterTable, key: string, windowMs: number) {
    this.#table = table;
    this.#key = key;
    this.early = new EarlyCalls(windowMs);
  }

  get unsent(): number {
    return this.early.unsent + (this.window?.unsent ?? 0);
  }

  /** The unsent calls of windows that may still be open. */
  unsentAt(runtime: Runtime): number {
    const now = instantOf(runtime);
    const { early, window } = this;
    return (
      (now.wallMs < early.resetAt ? early.unsent : 0) + (window?.isOpen(now) === true ? window.unsent : 0)
    );
  }

  get #node(): CounterNode {
    return this.#table.node;
  }

  /** Drops the state of windows that have ended, and returns whether the counter is now empty. */
  expire(now: Instant): boolean {
    if (this.inFlight > 0) return false;
    if (this.window?.isOver(now) === true) this.window = undefined;
    this.early.expire(now.wallMs);
    return this.window === undefined && this.early.held === 0;
  }

  /** Counts a call without a message. Undefined if the owner must decide. */
  take(rule: Rule): CountedCall | undefined {
    const now = instantOf(this.#node.runtime);
    this.expire(now);
    const { window, early, inFlight } = this;
    if (window !== undefined) {
      const taken = window.take(rule, inFlight, early.held, now);
      return taken && { sum: taken.sum, isDenied: taken.isDenied, resetAt: resetAtOf(window.reading) };
    }
    const { limit, tolerance, cost = 1 } = rule;
    const allowance = Math.floor((limit * tolerance) / this.#node.nodeCount);
    if (inFlight > 0 || !early.fits(cost, allowance, now.wallMs) || !this.#table.reserveCalls(cost))
      return undefined;
    return { sum: early.take(cost, now.wallMs), isDenied: false, resetAt: early.resetAt };
  }

  /** Counts the unsent calls and then this call on the owner. Calls `send` synchronously. For the rest, see `countOf`. */
  async add(expiry: number, send: Send, charge?: Charge): Promise<CountedCall> {
    const { window } = this;
    const known = window?.reading;
    const calls = window?.unsent ?? 0;
    const report = calls === 0 ? undefined : { calls, windowId: known!.windowId };
    const sent = instantOf(this.#node.runtime);
    const early = this.early.report(sent.wallMs);
    markSent(window, calls);
    const weight = charge?.cost || 1;
    this.inFlight += weight;
    let counted: WindowCount;
    try {
      counted = await send(countOf(Buffer.from(this.#key), expiry, report, early, charge));
    } catch (error) {
      // Repeating a report that may have been counted could deny a call that is within the limit.
      if (wasRefused(error)) {
        markSent(window, -calls);
        this.early.refused(early);
      }
      throw error;
    } finally {
      this.inFlight -= weight;
    }
    const { sum, ttlMs, windowId, isSameWindow } = counted;
    const { runtime, nodeCount } = this.#node;
    const reading = { windowId, count: Number(sum), ttlMs, sent, received: instantOf(runtime), nodeCount };
    if (calls > 0 && !isSameWindow) window!.isGone = true;
    if (sum !== null && Number.isSafeInteger(reading.count)) {
      // Free the allowance and update the count together, or the allowance could be spent again beyond the limit.
      if (calls > 0) window!.unconfirmed -= calls;
      this.early.confirmed(counted.earlyCalls);
      this.#adoptReading(reading, known);
    }
    return countedCallOf(counted, this.early.windowMs, reading.received.wallMs);
  }

  /** Sends the unsent calls, if any, in the background. After a failure they still count against the allowance. */
  report(): void {
    if (this.unsent === 0) return;
    const send: Send = (request) =>
      new Promise((resolve, reject) => {
        this.#node.execute(request, (error, result) => {
          if (error !== undefined) reject(error);
          else if (isFailure(result)) reject(failureErrorOf(result));
          else resolve(windowCountOf(result));
        });
      });
    this.add(0, send).catch(() => {});
  }

  /** Adopts a reading, unless a newer one has arrived since the request. `known` was current at the request. */
  #adoptReading(reading: Reading, known: Reading | undefined): void {
    const { window } = this;
    if (window !== undefined && window.reading !== known && precedes(reading, window.reading)) return;
    if (window?.reading.windowId === reading.windowId && !window.isGone) window.reading = reading;
    else this.window = new LocalWindow(reading);
  }
}

/** Whether the request certainly wasn't executed. An INTERNAL error may follow the write, whatever its outcome says. */
function wasRefused(error: unknown): boolean {
  return error instanceof RingcacheError && error.outcome === "none" && error.code !== "INTERNAL";
}

function markSent(window: LocalWindow | undefined, calls: number): void {
  if (window === undefined) return;
  window.unsent -= calls;
  window.unconfirmed += calls;
}

function precedes(one: Reading, other: Reading): boolean {
  return one.windowId === other.windowId ? one.count < other.count : one.windowId < other.windowId;
}

function resetAtOf({ received, ttlMs }: Reading): number {
  return Math.round(received.wallMs + ttlMs);
}
