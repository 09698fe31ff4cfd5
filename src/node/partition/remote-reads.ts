/**
 * Protects the entries that are being read elsewhere, in near caches and at replicas, from eviction. Their reads are reported
 * only every few seconds, and a stream of writes can replace a whole cache in less. So the evictor skips an entry until
 * its next report is due.
 */
import { type Runtime, untilCheck } from "../../base/runtime.ts";
import type { NearReader } from "../near/near-reader.ts";
import { hitReportEveryMs } from "../protocol/leases.ts";

/** A key is remembered for one or two of these periods. Reports also wait for a message that carries them. */
const periodMs = 3 * hitReportEveryMs;
const bits = 2 ** 20;
/** Each eviction pays for this many skipped entries, so it continues even if all entries are in use. */
const skipsPerEviction = 3;
const creditMax = 2 ** 16;
/** Among fewer entries of a partition, skipping those that were merely fetched would leave only the newest to evict. */
const evictableMin = 32;

/** This process's near cache. */
export type LocalHits = Pick<NearReader, "observer">;

export class RemoteReads {
  readonly #near: LocalHits | undefined;
  readonly #reported: RecentHashes;
  readonly #cached: RecentHashes;
  #credit = creditMax;

  constructor(runtime: Runtime, near?: LocalHits) {
    this.#near = near;
    this.#reported = new RecentHashes(runtime);
    this.#cached = new RecentHashes(runtime);
  }

  /** Another process's near cache has fetched the entry, and has had no time to report hits. */
  cached(hash: number): void {
    this.#cached.add(hash);
  }

  reported(hash: number): void {
    this.#reported.add(hash);
  }

  /** Whether to skip an entry that the policy would evict. Half of the credit is reserved for entries with reported reads. */
  readonly spares = (hash: number, evictable: number): boolean => {
    const credit = this.#credit;
    const isSpared =
      (credit > 0 && (this.#reported.has(hash) || this.#near?.observer?.hasUnreportedHit(hash) === true)) ||
      (credit > creditMax / 2 && evictable >= evictableMin && this.#cached.has(hash));
    this.#credit = isSpared ? credit - 1 : Math.min(credit + skipsPerEviction, creditMax);
    return isSpared;
  };
}

/** A set with false positives: one bitmap for the current period, and one for the previous. */
class RecentHashes {
  readonly #runtime: Runtime;
  #current: Uint8Array | undefined;
  #previous: Uint8Array | undefined;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  add(hash: number): void {
    if (this.#current === undefined && this.#previous === undefined) this.#beginPeriod();
    this.#current ??= new Uint8Array(bits / 8);
    this.#current[(hash & (bits - 1)) >> 3]! |= 1 << (hash & 7);
  }

  has(hash: number): boolean {
    const at = (hash & (bits - 1)) >> 3;
    return (((this.#current?.[at] ?? 0) | (this.#previous?.[at] ?? 0)) & (1 << (hash & 7))) !== 0;
  }

  #beginPeriod(): void {
    this.#runtime.after(untilCheck(this.#runtime, periodMs), () => {
      this.#previous = this.#current;
      this.#current = undefined;
      if (this.#previous !== undefined) this.#beginPeriod();
    });
  }
}
