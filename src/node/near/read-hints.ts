/**
 * Reports to the owners which of their entries were read in this node's near cache and at its replicas. Otherwise they would
 * evict the most popular ones. Reports are notices, which travel with other messages.
 */
import { type Runtime, type Timer, untilNext, wakeEveryMs } from "../../base/runtime.ts";
import { memberOf } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { hintBytes, putHint } from "../protocol/hint-wire.ts";

/** Per message. Further reads are not reported. */
const hintsMax = 32_768;
/** The size of the filter for repeated hints; a power of two. */
const recentMax = 4_096;
/** A report that has waited this long is sent alone. At most one is per wake-up, whatever the number of owners. */
const waitMsMax = 3_500;

interface Report {
  readonly sinceMs: number;
  /** Distinguishes its hashes from those of other reports, so that the filter never needs clearing. */
  readonly number: number;
  /** Pairs of a partition and a hash. */
  readonly hints: number[];
}

export class ReadHints {
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  /** By the owner's ID, the oldest first. */
  readonly #reports = new Map<string, Report>();
  readonly #recent = new Int32Array(recentMax);
  #count = 0;
  #timer: Timer | undefined;

  constructor(ring: Ring, runtime: Runtime) {
    this.#ring = ring;
    this.#runtime = runtime;
    ring.peers.sendNotices(PeerKind.readHints, ({ id }) => this.#take(id));
  }

  add(partition: number, hash: number): void {
    const owner = this.#ring.nodeForPartition(partition);
    let report = this.#reports.get(owner);
    if (report === undefined) {
      report = { sinceMs: this.#runtime.monotonicMs(), number: ++this.#count | 0, hints: [] };
      this.#reports.set(owner, report);
      this.#timer ??= this.#schedule();
    }
    const place = hash & (recentMax - 1);
    if (this.#recent[place] === (hash ^ report.number) || report.hints.length === 2 * hintsMax) return;
    this.#recent[place] = hash ^ report.number;
    report.hints.push(partition, hash);
  }

  close(): void {
    this.#timer?.cancel();
  }

  #take(owner: string): Buffer | undefined {
    const hints = this.#reports.get(owner)?.hints;
    if (hints === undefined) return undefined;
    this.#reports.delete(owner);
    const bytes = Buffer.allocUnsafe((hints.length / 2) * hintBytes);
    for (let i = 0, at = 0; i < hints.length; i += 2) at = putHint(bytes, at, hints[i]!, hints[i + 1]!);
    return bytes;
  }

  #schedule(): Timer {
    return this.#runtime.after(untilNext(this.#runtime, wakeEveryMs), () => {
      const [oldest] = this.#reports;
      if (oldest !== undefined && this.#runtime.monotonicMs() - oldest[1].sinceMs >= waitMsMax) {
        const owner = memberOf(this.#ring.map, oldest[0]);
        if (owner !== undefined) this.#ring.peers.flushNotices(owner);
        this.#reports.delete(oldest[0]);
      }
      this.#timer = this.#reports.size === 0 ? undefined : this.#schedule();
    });
  }
}
