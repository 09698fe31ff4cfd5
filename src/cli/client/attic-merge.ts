/**
 * Restores the replicas saved in attic files: reads the live partition, plans the writes, and sends them in
 * batches.
 */
import type { Runtime } from "../../base/runtime.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import {
  type AtticEntry,
  type ConflictPolicy,
  type PlannedWrite,
  planMerge,
} from "../../node/backup/merge-plan.ts";
import type { MergeRequest } from "../../node/backup/merge-wire.ts";
import { Precedence } from "../../node/backup/precedence.ts";
import { Progress, RestoreLog } from "../../node/backup/restore-log.ts";
import type { SavedPartition } from "../../node/backup/restore-units.ts";
import { isExpired, SplitCollection } from "../../node/backup/split-collection.ts";
import { partitionOf, slotOf, slotRange } from "../../ring/partition-map/slots.ts";
import { imageWith } from "../../storage/image.ts";
import { StoreMemory } from "../../storage/memory.ts";
import { CommandError } from "../args/command-error.ts";
import { type Clock, clockOf, type Importer } from "./importer.ts";
import { type PartitionSnapshot, type ReadOptions, readPartition } from "./read-partition.ts";
import type { RestoreTally } from "./restore-tally.ts";
import type { RetryPolicy } from "./retry-policy.ts";

/** A batch is one write, which must not stall its node. */
const batchKeysMax = 1_000;
const batchBytesMax = 256 * 1024;
/** An attempt fails only if another restore or a restart of the partition intervenes, or a staging key is lost. */
const attemptsMax = 20;

export interface AtticMergeOptions {
  readonly runtime: Runtime;
  readonly retries: RetryPolicy;
  readonly importer: Importer;
  readonly policy: ConflictPolicy;
  readonly tally: RestoreTally;
}

export class AtticMerge {
  readonly #options: AtticMergeOptions;
  readonly #reading: ReadOptions;
  #partitionCount: number | undefined;

  constructor(options: AtticMergeOptions) {
    this.#options = options;
    this.#reading = { ...options, memory: new StoreMemory() };
  }

  async restore(saved: SavedPartition, entries: readonly AtticEntry[]): Promise<void> {
    this.#partitionCount ??= await this.#readPartitionCount();
    for (const [partition, own] of byLivePartition(saved, entries, this.#partitionCount)) {
      let attempts = 0;
      while (!(await this.#attempt(partition, saved, own))) {
        if (++attempts < attemptsMax) continue;
        throw new CommandError(
          `Partition ${partition} kept changing. Restore one attic at a time, and check that it fits in --max-memory.`,
          1,
        );
      }
    }
  }

  async #readPartitionCount(): Promise<number> {
    const { begin, exported } = await readPartition(0, this.#reading);
    exported.clear();
    return begin.partitions;
  }

  /** Returns false if the plan became outdated. The writes made until then remain valid. */
  async #attempt(partition: number, saved: SavedPartition, entries: readonly AtticEntry[]): Promise<boolean> {
    const snapshot = await readPartition(partition, this.#reading);
    try {
      return await this.#merge(partition, snapshot, saved, entries);
    } finally {
      snapshot.exported.clear();
    }
  }

  async #merge(
    partition: number,
    { end: { origin, born: tokenEpoch }, exported }: PartitionSnapshot,
    { attic, atMs, clockOffsetMs }: SavedPartition,
    entries: readonly AtticEntry[],
  ): Promise<boolean> {
    const { importer, policy, runtime, tally } = this.#options;
    const replica = attic && { ...attic, atMs };
    const live = exported.keyspace();
    const log = new RestoreLog(live);
    const precedence = new Precedence({ replica, live: origin, log, reopens: policy === "replace" });
    const nowMs = clockOf(runtime, clockOffsetMs);
    const plan = planMerge({ entries, nowMs: nowMs(), live, precedence, policy });
    const send = async (batch: readonly PlannedWrite[], progress: Progress): Promise<boolean> => {
      const logging = replica && { log: { text: log.encode(replica, progress), version: log.version } };
      const content = await this.#contentOf(batch, nowMs);
      const reply = await importer.merge({ partition, born: tokenEpoch, ...logging, ...content }, nowMs);
      if (!reply.applied) return false;
      log.written(reply.version);
      for (const [i, { entry }] of batch.entries()) {
        if (!reply.changed.includes(i)) tally.counts[isExpired(entry, nowMs()) ? "removed" : "stored"]++;
        else if (policy === "keep") plan.kept++;
        else plan.conflicts.push(entry.key);
      }
      return true;
    };
    for (const batch of batchesOf(plan.writes)) if (!(await send(batch, Progress.started))) return false;
    // This write also fails if another restore has written since the last batch.
    const progress = plan.conflicts.length === 0 ? Progress.complete : Progress.conflicting;
    if (replica !== undefined && !precedence.isSuperseded && !(await send([], progress))) return false;
    tally.add(plan);
    for (const key of plan.conflicts) tally.conflict(key);
    return true;
  }

  async #contentOf(
    batch: readonly PlannedWrite[],
    nowMs: Clock,
  ): Promise<Pick<MergeRequest, "image" | "staged">> {
    const entries = [];
    for (const { entry, liveVersion: version } of batch) {
      if (isExpired(entry, nowMs()))
        entries.push({ key: entry.key, value: noBytes, expiresAtMs: 1, version, flags: 0 });
      else if (!(entry instanceof SplitCollection)) entries.push({ ...entry, version });
      else {
        const staged = { id: await this.#options.importer.stage(entry, nowMs), count: entry.count };
        const [first] = entry.batches();
        return { staged, image: imageWith([{ ...first!.part, version }]) };
      }
    }
    return { image: imageWith(entries) };
  }
}

/**
 * Includes live partitions for which the saved replica has no keys, because it may prove that their keys were
 * deleted.
 */
function byLivePartition(
  { attic, partition }: SavedPartition,
  entries: readonly AtticEntry[],
  partitionCount: number,
): Map<number, AtticEntry[]> {
  const groups = new Map<number, AtticEntry[]>();
  if (attic !== undefined) {
    const [first, last] = slotRange(partition, attic.partitions).map((slot) =>
      partitionOf(slot, partitionCount),
    );
    for (let live = first!; live <= last!; live++) groups.set(live, []);
  }
  for (const entry of entries) {
    const live = partitionOf(slotOf(entry.key), partitionCount);
    const group = groups.get(live) ?? [];
    groups.set(live, group);
    group.push(entry);
  }
  return groups;
}

/** A staged collection is alone in its batch. */
function* batchesOf(writes: readonly PlannedWrite[]): Generator<PlannedWrite[]> {
  let batch: PlannedWrite[] = [];
  let batchBytes = 0;
  for (const write of writes) {
    const { entry, liveBytes } = write;
    const ownBytes = entry instanceof SplitCollection ? Number.POSITIVE_INFINITY : entry.value.length;
    const sizeBytes = entry.key.length + ownBytes + liveBytes;
    if (batch.length === batchKeysMax || (batch.length > 0 && batchBytes + sizeBytes > batchBytesMax)) {
      yield batch;
      batch = [];
      batchBytes = 0;
    }
    batch.push(write);
    batchBytes += sizeBytes;
  }
  if (batch.length > 0) yield batch;
}
