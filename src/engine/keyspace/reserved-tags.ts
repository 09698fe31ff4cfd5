/** The tags that have a meaning to ringcache itself. */
import { decodeExtension, Flag, tagCountOffsetOf } from "../../storage/extension.ts";
import { equalBytes, spanOf } from "../../storage/span.ts";
import type { Entry } from "./entry.ts";

/**
 * The tag of entries that are valid only if they have seen every invalidation. A backup or a disk may hold an entry without
 * the invalidation that followed it, so these entries never return from either.
 */
export const unrestorableTag = "ringcache:volatile";

export const unrestorableTagBytes: Buffer = Buffer.from(unrestorableTag);

/** `stored`: an entry's stored value, or at least the extension with which it starts. */
export function isUnrestorable(flags: number, stored: Buffer): boolean {
  const length = flags & Flag.length;
  return (
    length > 0 &&
    decodeExtension(stored.subarray(0, length)).tags.some((tag) => tag.equals(unrestorableTagBytes))
  );
}

/**
 * An entry's *schema version* is the library option `version` of the cache that stored it. It is kept as the entry's first
 * tag, so replicas, disks and backups preserve it. An entry without that tag has version 0.
 */
export const schemaTagPrefix = "ringcache:version:";
const prefix = spanOf(Buffer.from(schemaTagPrefix));

/**
 * From feature level 11, the first tag of a counter that `increment` has written. A number has no shape that a release could
 * change, so the counter exists for every schema version.
 */
export const counterTag: Buffer = Buffer.from("ringcache:counter");

/** The part of an entry that decides which callers may use it. */
export interface Tagged {
  readonly flags: number;
  readonly tags: readonly Buffer[];
}

function isSchemaTagAt(bytes: Buffer, at: number, length: number): boolean {
  return length > prefix.length && equalBytes(bytes, at, prefix);
}

export function schemaTagIn(tags: readonly Buffer[]): Buffer | undefined {
  const first = tags[0];
  return first !== undefined && isSchemaTagAt(first, 0, first.length) ? first : undefined;
}

/** Reads a non-empty extension without decoding it, because every library read needs the answer. */
export function hasSchemaTagAt(bytes: Buffer, at: number): boolean {
  const offset = tagCountOffsetOf(bytes[at]!);
  return offset !== 0 && isSchemaTagAt(bytes, at + offset + 2, bytes[at + offset + 1]!);
}

export function hasCounterTag({ tags }: Pick<Tagged, "tags">): boolean {
  return tags[0]?.equals(counterTag) === true;
}

/** Also removes {@link counterTag}, which takes the schema tag's place. */
export function withoutSchemaTag(tags: readonly Buffer[]): readonly Buffer[] {
  return schemaTagIn(tags) === undefined && !hasCounterTag({ tags }) ? tags : tags.slice(1);
}

/** Locks, rate-limit counters and collections have no schema version, and no load may replace them. */
export function isValue({ flags }: Tagged): boolean {
  return (flags & (Flag.pinned | Flag.collection)) === 0;
}

/** Whether the entry exists for a caller with this schema tag. Undefined stands for version 0. */
export function hasSchema(entry: Tagged, schemaTag: Buffer | undefined): boolean {
  const own = schemaTagIn(entry.tags);
  return (
    (own && schemaTag ? own.equals(schemaTag) : own === schemaTag) || !isValue(entry) || hasCounterTag(entry)
  );
}

/**
 * Whether a write with this schema tag must treat the entry as existing. Only a loaded value may be lost to another
 * version, because it can be loaded again.
 */
export function existsForWrite(entry: Entry, schemaTag: Buffer | undefined): boolean {
  return !entry.extension.isLoaded || hasSchema(entry, schemaTag);
}

/**
 * Whether the entry can answer a load whose own result would get the tags `required`, which begin with its schema tag.
 * An entry that lacks one of them may have missed an invalidation.
 */
export function satisfies(entry: Tagged, required: readonly Buffer[]): boolean {
  const schemaTag = schemaTagIn(required);
  if (!hasSchema(entry, schemaTag)) return false;
  return (
    required.every((tag) => tag === schemaTag || entry.tags.some((own) => own.equals(tag))) || !isValue(entry)
  );
}
