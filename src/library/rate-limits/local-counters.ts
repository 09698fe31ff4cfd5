/** The bounded table of the rate-limit counters for which this process may answer calls itself. */
import type { Timer } from "../../base/runtime.ts";
import { type CounterNode, type CounterTable, LocalCounter } from "./local-counter.ts";
import { instantOf } from "./local-window.ts";

/** The table's memory limit, enough for about 180,000 subjects. The next two sizes are estimates of heap use. */
const tableBytesMax = 64 * 1024 * 1024;
const counterBytes = 320;
const callBytes = 8;
const keyBytesMax = 256;
/** The owner stores a window's length in the entry's stale period, which has 48 bits. */
const windowMsMax = 2 ** 48 - 1;
const sweepEveryMs = 10_000;
/** Periodic reports only limit the calls that a crash loses. They are rare, because each is a replicated write. */
const reportAfterMs = 60_000;
/** Keeps background reports from crowding out the application's requests. */
const reportsPerSweepMax = 2_000;
/** Leaves an exiting process the time to hand over its partitions. */
const reportsAtCloseMax = 10_000;

export class LocalCounters implements CounterTable {
  readonly node: CounterNode;
  /** By the counter's key, including its namespace. */
  readonly #counters = new Map<string, LocalCounter>();
  /** The table's estimated size. Only grows between sweeps, and each sweep recomputes it. */
  #sizeBytes = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(node: CounterNode) {
    this.node = node;
  }

  find(key: string): LocalCounter | undefined {
    return this.#counters.get(key);
  }

  /** Returns undefined if the counter doesn't fit. Never evicts: the evicted subject would get a second allowance. */
  create(key: Buffer, windowMs: number): LocalCounter | undefined {
    if (this.#isClosed || key.length > keyBytesMax || windowMs > windowMsMax) return undefined;
    if (!this.#reserve(counterBytes + key.length)) return undefined;
    // Decoded from the bytes, because the caller's string may be a slice that retains a much larger one.
    const text = key.toString();
    const counter = new LocalCounter(this, text, windowMs);
    this.#counters.set(text, counter);
    this.#scheduleSweep();
    return counter;
  }

  /** Forgets a counter that is being reset, including its unreported calls and its cached count. */
  delete(key: string): void {
    this.#counters.delete(key);
  }

  /** Like {@link delete}, for a namespace. */
  clear(prefix: string): void {
    for (const key of this.#counters.keys()) if (key.startsWith(prefix)) this.#counters.delete(key);
  }

  reserveCalls(calls: number): boolean {
    return this.#reserve(calls * callBytes);
  }

  /** Synchronously sends the unsent calls of the busiest counters. Later calls are counted on the owner. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#sweep();
    const busiest = [...this.#counters.values()].sort((one, other) => other.unsent - one.unsent);
    for (const counter of busiest.slice(0, reportsAtCloseMax)) counter.report();
    this.#counters.clear();
  }

  #reserve(sizeBytes: number): boolean {
    if (this.#sizeBytes + sizeBytes > tableBytesMax) return false;
    this.#sizeBytes += sizeBytes;
    return true;
  }

  #scheduleSweep(): void {
    this.#timer ??= this.node.runtime.after(sweepEveryMs, () => {
      this.#timer = undefined;
      // Reports of one tick share a frame per owner.
      for (const counter of this.#sweep().slice(0, reportsPerSweepMax)) counter.report();
      if (this.#counters.size > 0) this.#scheduleSweep();
    });
  }

  /**
   * Removes the counters that have ended, and returns those whose report is due. An idle counter stays while its window
   * is open, or a subject that is over its limit would get a new allowance.
   */
  #sweep(): LocalCounter[] {
    const now = instantOf(this.node.runtime);
    const due: LocalCounter[] = [];
    this.#sizeBytes = 0;
    for (const [key, counter] of this.#counters) {
      if (counter.expire(now)) this.#counters.delete(key);
      else this.#sizeBytes += counterBytes + key.length + counter.early.held * callBytes;
      const { window, inFlight } = counter;
      if (inFlight > 0 || window === undefined || window.unsent === 0) continue;
      if (window.ageMs(now) >= reportAfterMs && window.isOpen(now)) due.push(counter);
    }
    return due;
  }
}
