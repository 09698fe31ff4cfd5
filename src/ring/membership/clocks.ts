/**
 * Measures the offset of the other members' wall clocks from this node's. Each ping reply carries the peer's
 * time, which is accurate to half the round trip.
 */

import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";

/** How much faster one node's monotonic clock may run than another's. */
export const clockDriftMax = 0.02;
/** A larger offset causes a warning, because clients' absolute expiry times are off by that much. */
const skewMsMax = 1_000;
/** How long a more precise measurement is preferred to newer ones. */
const measurementTtlMs = 60_000;

interface Measurement {
  /** How far the peer's clock is ahead of this node's; negative if it is behind. */
  readonly aheadMs: number;
  /** The reported time minus the monotonic clock at its arrival. */
  readonly offsetMs: number;
  readonly errorMs: number;
  readonly atMs: number;
}

export class Clocks {
  readonly #runtime: Runtime;
  readonly #log: Log;
  /** The best recent measurement of each member's clock, by ID. */
  readonly #measured = new Map<string, Measurement>();
  #skewed: string[] = [];
  /** Added to the monotonic clock, it gives a lower bound of the fastest member's wall clock. */
  #fastestOffsetMs = Number.NEGATIVE_INFINITY;
  /** The fastest clock's time when a measurement was last dropped. */
  #departedMs = 0;

  constructor(runtime: Runtime, log: Log) {
    this.#runtime = runtime;
    this.#log = log;
  }

  /** Records that `id` reported `wallMs` in reply to a ping sent at `sentAtMs` on the monotonic clock. */
  record(id: string, wallMs: number, sentAtMs: number): void {
    const atMs = this.#runtime.monotonicMs();
    const errorMs = (atMs - sentAtMs) / 2;
    const aheadMs = wallMs - (this.#runtime.wallMs() - errorMs);
    const known = this.#measured.get(id);
    const isBetter =
      known === undefined ||
      errorMs <= known.errorMs ||
      atMs - known.atMs > measurementTtlMs ||
      // One of the clocks was set meanwhile.
      Math.abs(aheadMs - known.aheadMs) > errorMs + known.errorMs;
    const offsetMs = wallMs - atMs;
    if (!isBetter && offsetMs <= known.offsetMs) return;
    this.#measured.set(id, isBetter ? { aheadMs, errorMs, atMs, offsetMs } : { ...known, offsetMs });
    this.#changed();
  }

  /** Drops the measurements of the members that aren't in `ids`. */
  retain(ids: ReadonlySet<string>): void {
    for (const id of this.#measured.keys()) {
      if (ids.has(id)) continue;
      this.#departedMs = this.fastestWallMs;
      this.#measured.delete(id);
    }
    this.#changed();
  }

  /** The latest time that a member's wall clock is known to have reached, including this node's and those that have gone. */
  get fastestWallMs(): number {
    const runtime = this.#runtime;
    return Math.max(runtime.wallMs(), runtime.monotonicMs() + this.#fastestOffsetMs, this.#departedMs);
  }

  /** Returns undefined if the member hasn't been measured yet. */
  aheadMsOf(id: string): number | undefined {
    return this.#measured.get(id)?.aheadMs;
  }

  /** How many milliseconds each member's clock is ahead of this node's, by ID. */
  aheadMs(): Readonly<Record<string, number>> {
    return Object.fromEntries([...this.#measured].map(([id, { aheadMs }]) => [id, aheadMs]));
  }

  /** One warning for each clock that is certainly off by more than a second. */
  warnings(self: string): string[] {
    return this.#skewed.map((id) => {
      const { aheadMs } = this.#measured.get(id)!;
      const seconds = Math.abs(aheadMs / 1_000).toFixed(1);
      return `the clock of ${id} is ${seconds} s ${aheadMs > 0 ? "ahead of" : "behind"} that of ${self}`;
    });
  }

  #changed(): void {
    this.#fastestOffsetMs = Number.NEGATIVE_INFINITY;
    for (const { offsetMs } of this.#measured.values())
      this.#fastestOffsetMs = Math.max(this.#fastestOffsetMs, offsetMs);
    this.#logSkew();
  }

  #logSkew(): void {
    const skewed = [...this.#measured]
      .filter(([, { aheadMs, errorMs }]) => Math.abs(aheadMs) - errorMs > skewMsMax)
      .map(([id]) => id)
      .sort();
    if (skewed.join() === this.#skewed.join()) return;
    this.#skewed = skewed;
    const aheadMs = Object.fromEntries(skewed.map((id) => [id, Math.round(this.#measured.get(id)!.aheadMs)]));
    const message =
      skewed.length === 0
        ? "the clocks of all members agree with this node's again"
        : `the clocks of ${skewed.join(", ")} and of this node differ by more than a second: synchronize them`;
    this.#log.warn({ event: "clocks-differ", members: skewed, aheadMs }, message);
  }
}
