/**
 * Makes and applies the summary of a partition that is handed back to a disk: see `ring/recovery/hand-back.ts`. A summary
 * is a sketch of the fingerprints of the entries, so it has no keys or values. The disk keeps exactly the entries that the
 * summarized copy had too. Format: a hash that identifies the store's seed, the time, the number of entries that no disk
 * has, and the sketch, separated by colons.
 */
import { crc32 } from "node:zlib";
import type { Runtime } from "../../base/runtime.ts";
import { headUnder, storedIn, visitFragments } from "../../engine/keyspace/fragments.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import { hasDisk } from "../../ring/partition-map/disks.ts";
import { holds, isHeldBy } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import type { PlacedEntry } from "../../storage/access.ts";
import { hashOf } from "../../storage/hash.ts";
import { Verdict } from "../../storage/invalidations.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { type Key, keyOf } from "../../storage/span.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Partition } from "../partition/partition.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Replicas } from "./replicas.ts";
import type { Saver } from "./saver.ts";
import { drain, emptySketch, isSketch, itemBytes, toggle } from "./set-sketch.ts";
import type { SyncScheduler } from "./sync-scheduler.ts";

const entriesAtOnce = 256;

export interface SummariesOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly partitions: Partitions;
  readonly replicas: Replicas;
  readonly scheduler: SyncScheduler;
  readonly saver?: Saver | undefined;
}

export class Summaries {
  readonly #options: SummariesOptions;
  /** By partition, the highest LSN that a disk may have. Leaving later entries out saves room in the sketch. */
  readonly #savedLsns = new Map<number, number>();
  #hasWarned = false;

  constructor(options: SummariesOptions) {
    this.#options = options;
  }

  mapChanged(): void {
    const { map, nodeId } = this.#options.ring;
    const disks = new Set(map.members.filter(hasDisk).map(({ id }) => id));
    for (const [partition, assignment] of map.assignments.entries()) {
      const data = holds(assignment, nodeId) && !isHeldBy(assignment, disks) && this.#dataOf(partition);
      if (!data) this.#savedLsns.delete(partition);
      else if (!this.#savedLsns.has(partition)) this.#savedLsns.set(partition, data.lsn);
    }
  }

  /** See `PartitionHost.summarize`. */
  async summarize(partition: number, sizeBytes: number): Promise<string | undefined> {
    const data = this.#dataOf(partition);
    if (data === undefined) return undefined;
    const { clockOffsetMs, store } = data;
    const nowMs = this.#options.runtime.wallMs() + clockOffsetMs;
    const savedLsn = this.#savedLsns.get(partition) ?? Number.POSITIVE_INFINITY;
    const sketch = emptySketch(sizeBytes);
    let unsaved = 0;
    await this.#scan(store, nowMs, (_, fingerprint, { version }) => {
      if (fingerprint === undefined) return;
      if (version > savedLsn) unsaved++;
      else toggle(sketch, fingerprint);
    });
    const isComplete = this.#dataOf(partition)?.store === store;
    return isComplete ? `${originOf(store)}:${nowMs}:${unsaved}:${sketch.toString("base64")}` : undefined;
  }

  /** See `PartitionHost.reconcile`. Repeating it after a crash has the same result. */
  async reconcile(partition: number, summary: string): Promise<boolean> {
    const { partitions, saver } = this.#options;
    const owned = partitions.find(partition);
    const [origin, time, unsaved, encoded = ""] = summary.split(":");
    const [nowMs, sketch] = [Number(time), Buffer.from(encoded, "base64")];
    if (owned === undefined || origin !== originOf(owned.data.store) || !isSketch(sketch)) return false;
    // Removals are journaled only after archiving has finished.
    await saver?.archiving(partition);
    const outdated: Key[] = [];
    const removeOutdated = (): void => {
      for (const key of outdated.splice(0)) if (partitions.find(partition) === owned) owned.remove(key);
    };
    let hasExpired = false;
    await this.#scan(owned.data.store, nowMs, (_, fingerprint) => {
      if (fingerprint === undefined) hasExpired = true;
      else toggle(sketch, fingerprint);
    });
    const differences = await drain(sketch, (visit) =>
      this.#scan(owned.data.store, nowMs, (_, fingerprint) => fingerprint && visit(fingerprint)),
    );
    if (differences === undefined) return false;
    const collect = (key: Buffer, fingerprint: Buffer | undefined): void => {
      if (fingerprint === undefined || differences.delete(fingerprint.readBigUInt64BE()))
        outdated.push(keyOf(Buffer.from(key)));
    };
    if (hasExpired || differences.size > 0)
      await this.#scan(owned.data.store, nowMs, collect, removeOutdated);
    // The remaining differences are entries that only the summarized copy had.
    if (Number(unsaved) + differences.size > 0) this.#warn();
    return (await owned.until(() => owned.isCommitted)) && saver?.flush() !== false;
  }

  #warn(): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const message =
      "The entries that were written while no member with a data folder was running are lost. The others have been restored.";
    this.#options.log.warn({ event: "unsaved-entries-lost" }, message);
  }

  #dataOf(partition: number): Partition | undefined {
    const replica = this.#options.replicas.get(partition);
    return this.#options.partitions.find(partition)?.data ?? (replica?.isComplete ? replica : undefined);
  }

  /** Visits all entries in chunks. One that is invalidated, or had expired at `nowMs`, has no fingerprint. */
  async #scan(
    store: PartitionStore,
    nowMs: number,
    visit: (key: Buffer, fingerprint: Buffer | undefined, entry: PlacedEntry) => void,
    afterChunk?: () => void,
  ): Promise<void> {
    const { scheduler, runtime } = this.#options;
    for (let cursor = 0; cursor < cursorEnd;) {
      await scheduler.acquire();
      const fromMs = runtime.monotonicMs();
      cursor = store.scan(cursor, entriesAtOnce, Number.NEGATIVE_INFINITY, (key, entry) => {
        const name = keyOf(key);
        const isLive =
          (entry.expiresAtMs === 0 || entry.expiresAtMs > nowMs) && store.verdictOf(name) === Verdict.alive;
        visit(key, isLive ? fingerprintOf(store, name, entry) : undefined, entry);
      });
      afterChunk?.();
      scheduler.worked(fromMs);
    }
  }
}

/** Equal for all copies of a partition, until it restarts empty. */
function originOf({ seed }: PartitionStore): string {
  return String(hashOf(noBytes, 0, 0, seed));
}

/** u32 key hash, u32 value checksum, f64 expiry, u32 flags. */
const content = Buffer.alloc(20);
const fingerprint = content.subarray(0, itemBytes);

/** The hashes of the key and of the whole entry. The result is valid until the next call. */
function fingerprintOf(store: PartitionStore, key: Key, entry: PlacedEntry): Buffer {
  let checksum = 0;
  const add = (bytes: Buffer): void => {
    // For an empty view, `crc32` may return 0 instead of the running checksum.
    if (bytes.length > 0) checksum = crc32(bytes, checksum);
  };
  add(key.buffer);
  add(entry.value);
  const head = headUnder(store, key);
  if (head !== undefined) visitFragments(store, head, (fragment) => add(storedIn(store, fragment).buffer));
  content.writeUInt32BE(store.hash(key) >>> 0, 0);
  content.writeUInt32BE(checksum, 4);
  content.writeDoubleBE(entry.expiresAtMs, 8);
  content.writeUInt32BE(entry.flags >>> 0, 16);
  content.writeUInt32BE(hashOf(content, 0, content.length, store.seed) >>> 0, 4);
  return fingerprint;
}
