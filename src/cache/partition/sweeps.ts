/** Removes what has expired from the partitions that a node owns, and fails the answers that are late. While nothing can be due, it rests. */
import { type Runtime, type Timer, untilNext } from "../../base/runtime.ts";
import type { OwnedPartition } from "./owned-partition.ts";

const sweepEveryMs = 50;
/** While more is due than one turn removes. */
const sweepAgainMs = 2;
/** Wall clocks are set forwards too, so a rest has an end. */
const restMsMax = 1_000;
/** Entries looked at in one turn, and how long that may take. */
const sweepEntriesMax = 10_000;
const sweepMs = 1;
/** Of one partition, before the clock is looked at. */
const sweepEntriesAtOnce = 256;

export class Sweeps {
  /** Whoever asks for something now calls {@link wake} first. */
  isResting = false;
  readonly #runtime: Runtime;
  readonly #partitions: readonly (OwnedPartition | undefined)[];
  #at = 0;
  #timer: Timer;

  constructor(runtime: Runtime, partitions: readonly (OwnedPartition | undefined)[]) {
    this.#runtime = runtime;
    this.#partitions = partitions;
    this.#timer = this.#schedule(sweepEveryMs);
  }

  close(): void {
    this.#timer.cancel();
  }

  wake(): void {
    this.#timer.cancel();
    this.#timer = this.#schedule(sweepEveryMs);
    this.#expire();
  }

  #schedule(delayMs: number): Timer {
    this.isResting = delayMs > sweepEveryMs;
    return this.#runtime.after(delayMs, () => this.#sweep());
  }

  /** Partitions measure on the clock of the last call. */
  #expire(): void {
    const nowMs = this.#runtime.monotonicMs();
    for (const owned of this.#partitions) owned?.expire(nowMs);
  }

  /** Goes round the partitions, for a bounded time a turn. */
  #sweep(): void {
    const nowMs = this.#runtime.wallMs();
    const startMs = this.#runtime.monotonicMs();
    let left = sweepEntriesMax;
    let isBehind = false;
    for (let i = 0; i < this.#partitions.length && !isBehind; i++) {
      const owned = this.#partitions[this.#at];
      // While a partition is sealed, opening or behind with its backups, nothing is written that nobody asked for.
      while (owned?.serving === true && !owned.isCongested && !isBehind) {
        const looked = owned.sweep(nowMs, sweepEntriesAtOnce);
        if (looked === 0) break;
        left -= looked;
        isBehind = left <= 0 || this.#runtime.monotonicMs() - startMs >= sweepMs;
      }
      if (!isBehind) this.#at = (this.#at + 1) % this.#partitions.length;
    }
    this.#expire();
    this.#timer = this.#schedule(isBehind ? sweepAgainMs : this.#restMs(nowMs));
  }

  /** Until something is due. */
  #restMs(nowMs: number): number {
    let dueAtMs = nowMs + untilNext(this.#runtime, restMsMax);
    for (const owned of this.#partitions) {
      if (owned !== undefined) dueAtMs = Math.min(dueAtMs, owned.dueAtMs);
    }
    return Math.max(dueAtMs - nowMs, sweepEveryMs);
  }
}
