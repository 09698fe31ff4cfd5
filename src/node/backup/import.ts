/** Writes the entries of a backup through ordinary operations. Each key is kept or replaced in one write. */
import { RingcacheError } from "../../base/errors.ts";
import { fromNow } from "../../engine/keyspace/expiry.ts";
import { keySizeBytesMax, valueSizeBytesMax } from "../../engine/keyspace/limits.ts";
import type { OperationOf } from "../../engine/keyspace/operation.ts";
import {
  atomicBatchOf,
  Code,
  type Operation,
  ofKey,
  operation,
  type Request,
  setOf,
} from "../../engine/keyspace/operation.ts";
import { PackedCursor, scoreBytes } from "../../engine/keyspace/packed.ts";
import { optionsOfFlags, putOf, storedOf } from "../../engine/operations/types/entries.ts";
import { onlyIfNew } from "../../engine/operations/types/keys.ts";
import { SetFlag } from "../../engine/operations/types/strings.ts";
import { isFailure, type Result, succeeded } from "../../engine/results/result.ts";
import { isTuple } from "../../engine/results/tuple.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { clientKey } from "../../storage/databases.ts";
import { decodeExtension, Flag, isTimed, keyExpiryOf, Type, typeOf } from "../../storage/extension.ts";
import { readImage } from "../../storage/image.ts";
import { spanOf } from "../../storage/span.ts";
import type { Done } from "../protocol/answers.ts";
import { type BackupEntry, isExpired, isUnsaved } from "./split-collection.ts";

/** The number of minimum-size entries in an image of 64 KiB. */
const entriesMax = 8_192;
/** Renewed by each batch, so the staging key of an interrupted restore removes itself. */
const stagingTtlMs = 60_000;

/** The part of `CacheService` that an import needs. */
type Write = OperationOf<"set" | "put" | "putRecord">;

export interface ImportTarget {
  readonly partitionCount: number;
  owner(key: Buffer): { readonly partition: number };
  execute<R extends Result>(request: Request<R>, done: Done<R>): void;
}

/** Numbers of keys, by outcome. */
export interface Imported {
  stored: number;
  /** The key already existed. */
  kept: number;
  expired: number;
  /** Unsaved entries of backed caches, which are skipped. Absent if there are none. */
  unsaved?: number;
}

export interface ImportOptions {
  /** The current time on the clock that the backup's expiry times refer to. */
  readonly nowMs: number;
  readonly replace: boolean;
  /**
   * How far the partition's clock is ahead of that one, which only its owner knows. Entries then keep their exact times, and
   * always replace. Otherwise TTLs are sent as durations, and idle timeouts restart.
   */
  readonly shiftMs?: number;
}

export interface BatchOptions extends ImportOptions {
  /** The same for all batches of one collection. */
  readonly id: string;
  /** Only with the last batch: the number of members in all of them. */
  readonly count: number | undefined;
}

const none: Readonly<Imported> = { stored: 0, kept: 0, expired: 0 };

/** Rejects with a RangeError, before any write, if the image is malformed. */
export async function importImage(
  service: ImportTarget,
  image: Buffer,
  options: ImportOptions,
): Promise<Imported> {
  const imported: Imported = { ...none };
  const byPartition = new Map<number, Write[]>();
  for (const entry of checkedEntriesOf(image)) {
    if (isPart(entry)) throw new RangeError("a part of a collection needs a batch");
    if (isExpired(entry, options.nowMs)) {
      if (isUnsaved(entry)) imported.unsaved = (imported.unsaved ?? 0) + 1;
      else imported.expired++;
      continue;
    }
    const { partition } = service.owner(entry.key);
    const writes = byPartition.get(partition) ?? [];
    byPartition.set(partition, writes);
    writes.push(writeOf(entry, options));
  }
  const write = async (writes: readonly Write[]): Promise<void> => {
    for (const result of await executeAll(service, writes)) {
      if (result === null || (isTuple(result) && !storedOf(result).stored)) imported.kept++;
      else imported.stored++;
    }
  };
  const outcomes = await Promise.allSettled(Array.from(byPartition.values(), write));
  for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
  return imported;
}

/**
 * Adds one batch of a collection that is too large for one write to a staging key, which the last batch renames. A batch may be repeated.
 * All counts are 0 until the outcome is decided. If they still are after the last batch, the staging key was lost and the caller must start over.
 */
export async function importBatch(
  service: ImportTarget,
  image: Buffer,
  options: BatchOptions,
): Promise<Imported> {
  const [entry, ...others] = checkedEntriesOf(image);
  if (entry === undefined || others.length > 0 || !isPart(entry)) throw new RangeError("not a single batch");
  const staging = stagingKeyOf(entry.key, options.id, service.partitionCount);
  const finish = async (outcome: Partial<Imported>): Promise<Imported> => {
    await execute(service, ofKey(Code.delete, staging));
    return { ...none, ...outcome };
  };
  if (isExpired(entry, options.nowMs)) return finish({ expired: 1 });
  const add = addOf(staging, entry);
  const renew = operation(Code.expire, [staging], { expiry: fromNow(stagingTtlMs) });
  const [targetTtl, renewed] = await executeAll(service, [ofKey(Code.expiry, entry.key), renew]);
  if (!options.replace && targetTtl !== -2) return finish({ kept: 1 });
  // In the same write, so that the staging key never exists without a TTL.
  if (renewed === 0) await execute(service, atomicBatchOf([add, renew]));
  else await executeAll(service, [add, renew]);
  return options.count === undefined ? none : finish(await commit(service, staging, entry, options));
}

async function commit(
  service: ImportTarget,
  staging: Buffer,
  entry: BackupEntry,
  options: BatchOptions,
): Promise<Partial<Imported>> {
  const writes = await commitOf(service, staging, entry, options);
  if (writes === undefined) return {};
  const [unchanged, , renamed] = await execute(service, atomicBatchOf(writes));
  if (unchanged !== 1) return {};
  return renamed === 0 ? { kept: 1 } : { stored: 1 };
}

/** A guard on the staging key, then the operations that rename it. Undefined if it lacks members. */
export async function commitOf(
  service: ImportTarget,
  staging: Buffer,
  entry: BackupEntry,
  options: BatchOptions,
): Promise<Operation[] | undefined> {
  const counting = operation(Code.countMembers, [staging], { flags: typeOf(entry.flags) });
  const reads = atomicBatchOf([ofKey(Code.version, staging), counting]);
  const [version, count] = await execute(service, reads);
  if (count !== options.count) return undefined;
  return [
    operation(Code.guard, [staging], { versions: succeeded(version) }),
    operation(Code.expire, [staging], { expiry: expiryOf(entry.expiresAtMs, options) }),
    operation(Code.rename, [staging, entry.key], { flags: options.replace ? 0 : onlyIfNew }),
    // Takes effect only if the target was created meanwhile and is kept.
    operation(Code.expire, [staging], { expiry: fromNow(1) }),
  ];
}

/**
 * Searches for a key in the same partition as `key`, which makes the rename atomic. A hash tag wouldn't work
 * for every key.
 */
export function stagingKeyOf(key: Buffer, id: string, partitions: number): Buffer {
  const partition = partitionOf(slotOf(key), partitions);
  for (let suffix = 0; ; suffix++) {
    const candidate = Buffer.from(`ringcache:restore:${id}:${suffix}`);
    if (partitionOf(slotOf(candidate), partitions) === partition) return candidate;
  }
}

export function checkedEntriesOf(image: Buffer): BackupEntry[] {
  const entries: BackupEntry[] = [];
  readImage(image, (key, value, expiresAtMs, version, flags) => {
    const valueBytes = value.length - (flags & Flag.length);
    const fits =
      key.length > 0 && clientKey(key).length <= keySizeBytesMax && valueBytes <= valueSizeBytesMax;
    if (!fits || entries.length === entriesMax) throw new RangeError("the image exceeds a limit");
    entries.push({ key, value, expiresAtMs, version, flags });
  });
  return entries;
}

export function isPart({ flags }: BackupEntry): boolean {
  return (flags & Flag.fragment) !== 0;
}

/** An entry that is already stale becomes stale again after a millisecond. */
function expiryOf(atMs: number, { nowMs, shiftMs }: ImportOptions): number {
  if (atMs === 0) return 0;
  return shiftMs === undefined ? fromNow(Math.max(Math.ceil(atMs - nowMs), 1)) : atMs + shiftMs;
}

export function writeOf(
  { key, value: stored, expiresAtMs, flags }: BackupEntry,
  options: ImportOptions,
): Write {
  const { nowMs, replace, shiftMs } = options;
  if (shiftMs !== undefined && (flags & Flag.length) !== 0)
    return operation(Code.putRecord, [key], { recordFlags: flags, expiresAtMs, shiftMs, record: stored });
  if (flags === 0) return setOf(key, stored, expiryOf(expiresAtMs, options), replace ? 0 : SetFlag.ifAbsent);
  const value = stored.subarray(flags & Flag.length);
  const extension = decodeExtension(stored.subarray(0, flags & Flag.length));
  let endsAtMs = isTimed(flags) ? keyExpiryOf(value) : expiresAtMs && expiresAtMs - extension.staleMs;
  // With an idle timeout, the record holds the idle deadline and the extension the TTL.
  if (extension.idleMs !== 0 && endsAtMs > nowMs) endsAtMs = extension.endsAtMs;
  return putOf(key, value, {
    ...extension,
    expiry: expiryOf(endsAtMs, options),
    ...optionsOfFlags(flags),
    isDated: extension.storedAtMs !== 0,
    ...(!replace && { if: "absent" }),
  });
}

function addOf(key: Buffer, part: BackupEntry): Operation {
  const type = typeOf(part.flags);
  const values: Uint8Array[] = [];
  const all = new PackedCursor(type, spanOf(part.value));
  while (all.next()) {
    values.push(all.bytes.subarray(all.nameFrom, all.nameTo));
    if (type === Type.hash) values.push(all.bytes.subarray(all.valueFrom, all.end));
    if (type === Type.sortedSet) values.push(all.bytes.subarray(all.from, all.from + scoreBytes));
  }
  if (values.length > 0) {
    if (type === Type.set) return operation(Code.setAdd, [key], { names: values });
    if (type === Type.hash) return operation(Code.hashSet, [key], { pairs: values });
    if (type === Type.sortedSet) return operation(Code.sortedAdd, [key], { pairs: values });
  }
  throw new RangeError("not a part of a collection");
}

/**
 * Uses one atomic batch if possible, and splits it if it is too large. Its size includes the existing values,
 * which only the owner knows.
 */
async function executeAll<R extends Result>(
  service: ImportTarget,
  operations: readonly Operation<R>[],
): Promise<readonly R[]> {
  if (operations.length === 1) return [await execute(service, operations[0]!)];
  try {
    return await execute(service, atomicBatchOf(operations));
  } catch (error) {
    if (!(error instanceof RingcacheError) || error.code !== "OPERATION_TOO_LARGE") throw error;
    const half = operations.length >> 1;
    const first = await executeAll(service, operations.slice(0, half));
    return [...first, ...(await executeAll(service, operations.slice(half)))];
  }
}

export function execute<R extends Result>(service: ImportTarget, request: Request<R>): Promise<R> {
  return new Promise((resolve, reject) => {
    service.execute(request, (error, result) => {
      const results: readonly Result[] = Array.isArray(result) ? result : [result];
      const failed = results.find(isFailure);
      if (error !== undefined) reject(error);
      else if (failed !== undefined)
        reject(new RingcacheError("INTERNAL", failed.failure, { outcome: "unknown" }));
      else resolve(result);
    });
  });
}
