/** The bounded table of the rate-limit counters for which this process may answer calls itself. */
import type { Timer } from "../../base/runtime.ts";
import { type CounterNode, LocalCounter } from "./local-counter.ts";
import { instantOf } from "./local-window.ts";

export const localCountersMax = 10_000;
const keyBytesMax = 256;
const sweepEveryMs = 10_000;
/** Reports by age only limit what a crash loses. Each is a replicated write, so frequent ones would undo the saving. */
const reportAfterMs = 60_000;
/** Leaves room for the application's requests, yet covers a full table before the first counters are due again. */
const reportsPerSweepMax = 2_000;

export class LocalCounters {
  readonly #node: CounterNode;
  /** By the counter's key, including its namespace. */
  readonly #counters = new Map<string, LocalCounter>();
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(node: CounterNode) {
    this.#node = node;
  }

  find(key: string): LocalCounter | undefined {
    return this.#counters.get(key);
  }

  /** Undefined if the counter doesn't fit. Evicting another one would give that a second allowance. */
  create(key: Buffer, windowMs: number): LocalCounter | undefined {
    if (this.#isClosed || this.#counters.size >= localCountersMax || key.length > keyBytesMax)
      return undefined;
    // Decoded from the bytes, because the caller's string may be a slice that retains a much larger one.
    const text = key.toString();
    const counter = new LocalCounter(this.#node, text, windowMs);
    this.#counters.set(text, counter);
    this.#scheduleSweep();
    return counter;
  }

  /** For a reset: drops the counter's unreported calls and its denials. */
  delete(key: string): void {
    this.#counters.delete(key);
  }

  /** Passes all unsent calls to the node before it returns. Later calls are exact. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const counter of this.#counters.values())
      if (counter.window?.isOver(instantOf(this.#node.runtime)) === false) counter.report();
    this.#counters.clear();
  }

  #scheduleSweep(): void {
    this.#timer ??= this.#node.runtime.after(sweepEveryMs, () => {
      this.#timer = undefined;
      // Reports of one tick share a frame per owner.
      for (const counter of this.#sweep().slice(0, reportsPerSweepMax)) counter.report();
      if (this.#counters.size > 0) this.#scheduleSweep();
    });
  }

  /** Removes the counters that have ended or are unused, and returns those whose report is due. */
  #sweep(): LocalCounter[] {
    const now = instantOf(this.#node.runtime);
    const due: LocalCounter[] = [];
    for (const [key, counter] of this.#counters) {
      const { window, inFlight } = counter;
      if (inFlight > 0) continue;
      if (window === undefined || window.isOver(now)) this.#counters.delete(key);
      else if (window.ageMs(now) < reportAfterMs) continue;
      else if (window.unsent + window.unconfirmed === 0) this.#counters.delete(key);
      else if (window.unsent > 0 && window.isOpen(now)) due.push(counter);
    }
    return due;
  }
}
