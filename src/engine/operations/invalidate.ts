/**
 * Invalidates a partition's entries by tag, key prefix or database, but none that is stored later. The operations return 1
 * if any entry may have matched, else 0, and must not be combined with writes in an atomic batch.
 *
 * Without a match there is no write. The reply still waits as a read of the whole partition does, because an entry may be
 * missing only through a write that isn't visible yet.
 */

import { cachedClearName } from "../../storage/cached-clear.ts";
import { tagBytesMax } from "../../storage/extension.ts";
import { clearKinds, Invalidation, invalidationsMax } from "../../storage/invalidations.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Key, Span } from "../../storage/span.ts";
import { At } from "../arguments/fields.ts";
import type { Keyspace } from "../keyspace/keyspace.ts";
import { atomicBatchCode, Code, type Operation, operation, type Request } from "../keyspace/operation.ts";
import { selectorOf } from "../keyspace/selectors.ts";
import type { Failure } from "../results/result.ts";
import type { Execute } from "./types/strings.ts";
import { withoutWindow } from "./windows.ts";

/** Once an operation has changed this much, its remaining tags get markers, which bounds its write. */
const changesMax = 256;
const changedBytesMax = 256 * 1024;
/** Beyond this many markers, only a tag with too many entries for the index gets one. */
const optionalMarkersMax = invalidationsMax / 2;

const invalidName: Failure = { failure: `ERR a tag or namespace must be 1 to ${tagBytesMax} bytes` };
const followsWrite: Failure = {
  failure: "ERR an invalidation can't follow a write in the same atomic batch",
};

/** Undefined unless the request consists of one invalidation. */
export function invalidationIn(given: Request): Operation | undefined {
  const request = withoutWindow(given);
  if (request.code === atomicBatchCode)
    return request.parts.length === 1 ? invalidationIn(request.parts[0]!) : undefined;
  return request.code === Code.invalidate || request.code === Code.invalidateTags ? request : undefined;
}

/** Comes first in an atomic batch, and names the partitions that each execute the rest. `partitions` must be ascending. */
export function inPartitionsOf(partitions: readonly number[]): Operation {
  const bitmap = Buffer.alloc((partitions.at(-1)! >> 3) + 1);
  for (const partition of partitions) bitmap[partition >> 3]! |= 1 << (partition & 7);
  return operation(Code.inPartitions, [], { bitmap });
}

/** Decodes {@link inPartitionsOf}. */
export function partitionsIn({ values }: Operation): number[] {
  const { bytes, from, length } = values[At.inPartitions.bitmap]!;
  const partitions: number[] = [];
  for (let i = 0; i < length; i++) {
    for (let bits = bytes[from + i]!; bits !== 0; bits &= bits - 1)
      partitions.push(8 * i + 31 - Math.clz32(bits & -bits));
  }
  return partitions;
}

/** False if the invalidation would change no entry and tell no watcher. It may still void a load. */
export function mayMatch(store: PartitionStore, isWatched: boolean, { values, flags }: Operation): boolean {
  if (!clearKinds.includes(flags))
    return store.sizeWithFlags > 0 && values.some((tag) => store.mayHaveTag(tag));
  const name = values[At.invalidate.name]!;
  if (flags !== Invalidation.clearDatabase && name.length > 0) return store.mayHavePrefix(name);
  return store.size > 0 || (isWatched && values.length > At.invalidate.isReported);
}

/**
 * Whether the request is an invalidation that must be refused for now. Too many markers merge into one for all tags or
 * namespaces, which only costs misses among cached values, but would also remove sessions and locks.
 */
export function mayOverflow(store: PartitionStore, request: Request): boolean {
  const { invalidations } = store;
  const invalidation =
    invalidations.last === 0 || store.exemptBytes === 0 ? undefined : invalidationIn(request);
  if (invalidation === undefined) return false;
  const { flags, values } = invalidation;
  if (flags === Invalidation.clearCached || flags === Invalidation.clearDatabase) return false;
  if (flags !== Invalidation.clear) return invalidations.size + values.length > invalidationsMax;
  const name = values[At.invalidate.name]!;
  const cachedName = cachedClearName(name.buffer, store.exemptPatterns).toString("latin1");
  return (
    name.length > 0 &&
    (invalidations.overflows(flags, name.latin1) ||
      invalidations.overflows(Invalidation.clearCached, cachedName))
  );
}

/** Flags: an {@link Invalidation}. */
export const invalidate: Execute<"invalidate"> = (keyspace, request) => {
  const { values, flags } = request;
  if (!clearKinds.includes(flags)) return invalidateTags(keyspace, request);
  const name = values[At.invalidate.name]!.buffer;
  if (name.length > tagBytesMax) return invalidName;
  if (keyspace.changes > 0) return followsWrite;
  const { isWatched, loads, store } = keyspace;
  if (loads.isEmpty && !mayMatch(store, isWatched, request)) return 0;
  const rule = values[At.invalidate.rule]?.buffer[0];
  if (flags === Invalidation.clearCached || rule !== undefined) return clearCached(keyspace, name, rule);
  const isNamespace = flags === Invalidation.clear && name.length > 0;
  // An overflow would clear every database.
  if (isNamespace && store.hasOtherDatabases && store.invalidations.overflows(flags, name.toString("latin1")))
    keyspace.invalidate(Invalidation.clearDatabase, Buffer.of(0));
  else keyspace.invalidate(flags as Invalidation, name);
  return 1;
};

/** Flags: `Invalidation.deleteTag` or `expireTag`. */
export const invalidateTags: Execute<"invalidateTags"> = (keyspace, { values, flags }) => {
  if (flags !== Invalidation.deleteTag && flags !== Invalidation.expireTag) return invalidName;
  if (!values.every(isTag)) return invalidName;
  if (keyspace.changes > 0) return followsWrite;
  if (keyspace.store.sizeWithFlags === 0 && keyspace.loads.isEmpty) return 0;
  for (const { buffer: tag } of values) {
    keyspace.loads.invalidated(tag);
    const keys = keyspace.store.keysWithTag(tag);
    if (keys?.length === 0) continue;
    if (keyspace.isWatched && keys?.every((key) => isUnaffected(keyspace, key, flags)) === true) continue;
    const isFull = keyspace.changes >= changesMax || keyspace.addedBytes >= changedBytesMax;
    // Watchers learn of the tag from its marker.
    const prefersMarker =
      (isFull || keyspace.isWatched) && keyspace.store.invalidations.size < optionalMarkersMax;
    if (keys === undefined || prefersMarker) keyspace.invalidate(flags, tag);
    else for (const key of keys) invalidateKey(keyspace, key, flags);
  }
  return keyspace.changes > 0 ? 1 : 0;
};

function isTag({ length }: Span): boolean {
  return length > 0 && length <= tagBytesMax;
}

function isUnaffected(keyspace: Keyspace, key: Key, kind: Invalidation): boolean {
  const entry = keyspace.peekAny(key);
  return entry === undefined || (kind === Invalidation.expireTag && entry.isStale);
}

function invalidateKey(keyspace: Keyspace, key: Key, kind: Invalidation): void {
  if (keyspace.store.isUnsaved(key)) return;
  // Outdating an entry that is already gone would revive it as a stale one.
  const kept = kind === Invalidation.expireTag ? keyspace.peekAny(key) : undefined;
  if (kept === undefined) keyspace.remove(key);
  else if (!kept.isStale) keyspace.outdate(key);
}

/** If too many prefixes are pending, this clears the cached values of all. */
function clearCached(keyspace: Keyspace, prefix: Buffer, rule?: number): 1 {
  const { invalidations, exemptPatterns } = keyspace.store;
  const name = cachedClearName(prefix, exemptPatterns, rule);
  const overflows = invalidations.overflows(Invalidation.clearCached, name.toString("latin1"));
  keyspace.invalidate(
    Invalidation.clearCached,
    overflows ? cachedClearName(Buffer.alloc(0), exemptPatterns, rule) : name,
  );
  return 1;
}

/** The selectors of a write that has no key. Undefined stands for all entries. */
export function selectorsIn(request: Request): readonly (number | undefined)[] {
  const operation = invalidationIn(request);
  if (operation === undefined) return [undefined];
  const { flags, values } = operation;
  const names = clearKinds.includes(flags) ? [values[At.invalidate.name]!] : values;
  return names.map(({ buffer }) => selectorOf(flags, buffer));
}
