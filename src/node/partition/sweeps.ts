/**
 * Removes expired entries from a node's owned partitions, and fails replies that have passed their deadline.
 * Sleeps while nothing can be due.
 */
import { type Runtime, type Timer, untilNext } from "../../base/runtime.ts";
import type { OwnedPartition } from "./owned-partition.ts";

const sweepEveryMs = 50;
/** The interval while more entries are due than one tick can remove. */
const sweepAgainMs = 2;
/** Sleeps are bounded, because the wall clock may jump forward. */
const sleepMsMax = 1_000;
/** Requests that are closer together keep the sweeper awake, which then costs less than checking after each. */
const busyMs = 2;
/** Limits on the entries examined and the time spent in one tick. */
const sweepEntriesMax = 10_000;
const sweepMs = 1;
/** Entries examined in one partition between checks of the clock. */
const sweepEntriesAtOnce = 256;

export class Sweeps {
  /** While true, a request must call {@link wake} before it executes. */
  isSleeping = false;
  readonly #runtime: Runtime;
  readonly #partitions: readonly (OwnedPartition | undefined)[];
  /** The partitions that have had a request in this tick, during a sleep. */
  readonly #woken = new Set<OwnedPartition>();
  #at = 0;
  #timer: Timer;
  /** On the monotonic clock. */
  #timerDueMs = 0;
  #wokeAtMs = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(runtime: Runtime, partitions: readonly (OwnedPartition | undefined)[]) {
    this.#runtime = runtime;
    this.#partitions = partitions;
    this.#timer = this.#schedule(sweepEveryMs);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  /** A lone request touches no other partition, because its reply would wait for that. */
  wake(owned: OwnedPartition): void {
    if (this.#woken.has(owned)) return;
    const nowMs = this.#runtime.monotonicMs();
    if (this.#woken.size === 0 && nowMs - this.#wokeAtMs < busyMs) {
      this.#reschedule(sweepEveryMs);
      this.#expire();
      return;
    }
    this.#wokeAtMs = nowMs;
    if (this.#woken.add(owned).size === 1) this.#runtime.soon(this.#review);
    owned.expire(nowMs);
  }

  /** Most requests leave nothing that is due soon, so the sleep continues and no timer wakes the thread. */
  readonly #review = (): void => {
    const stillOwned = [...this.#woken].map(({ partition }) => this.#partitions[partition]);
    const delayMs = this.#sleepMs(stillOwned, this.#runtime.wallMs());
    this.#woken.clear();
    if (delayMs < this.#timerDueMs - this.#runtime.monotonicMs() - busyMs) this.#reschedule(delayMs);
  };

  #reschedule(delayMs: number): void {
    this.#timer.cancel();
    if (!this.#isClosed) this.#timer = this.#schedule(delayMs);
  }

  #schedule(delayMs: number): Timer {
    this.#timerDueMs = this.#runtime.monotonicMs() + delayMs;
    this.isSleeping = delayMs > sweepEveryMs;
    return this.#runtime.after(delayMs, () => this.#sweep());
  }

  /** Also updates the partitions' cached monotonic time, from which they compute timeouts. */
  #expire(): void {
    const nowMs = this.#runtime.monotonicMs();
    for (const owned of this.#partitions) owned?.expire(nowMs);
  }

  /** Sweeps the partitions round-robin, for a bounded time per tick. */
  #sweep(): void {
    const nowMs = this.#runtime.wallMs();
    const startMs = this.#runtime.monotonicMs();
    let left = sweepEntriesMax;
    let isBehind = false;
    for (let i = 0; i < this.#partitions.length && !isBehind; i++) {
      const owned = this.#partitions[this.#at];
      // Removals are writes, so they pause while a partition is sealed or activating, or while its replicas
      // are lagging.
      while (owned?.serving === true && !owned.isCongested && !isBehind) {
        const examined = owned.sweep(nowMs, sweepEntriesAtOnce);
        if (examined === 0) break;
        left -= examined;
        isBehind = left <= 0 || this.#runtime.monotonicMs() - startMs >= sweepMs;
      }
      if (!isBehind) this.#at = (this.#at + 1) % this.#partitions.length;
    }
    this.#expire();
    this.#timer = this.#schedule(isBehind ? sweepAgainMs : this.#sleepMs(this.#partitions, nowMs));
  }

  /** The delay until the next work is due. */
  #sleepMs(partitions: readonly (OwnedPartition | undefined)[], nowMs: number): number {
    const longestMs = untilNext(this.#runtime, sleepMsMax);
    const horizonMs = this.#runtime.monotonicMs() + longestMs;
    let dueAtMs = nowMs + longestMs;
    for (const owned of partitions) {
      if (owned !== undefined) dueAtMs = Math.min(dueAtMs, owned.dueAtMs(horizonMs));
    }
    return Math.max(dueAtMs - nowMs, sweepEveryMs);
  }
}
