/** Reassembles a hash, set or sorted set that a backup stores as consecutive parts (see `imagesOf`). */

import { countOf, PackedCursor, storedBytesMax } from "../../engine/keyspace/packed.ts";
import { isUnrestorable } from "../../engine/keyspace/reserved-tags.ts";
import { isBackedKey } from "../../storage/databases.ts";
import { Flag, Type, typeOf } from "../../storage/extension.ts";
import type { imageWith } from "../../storage/image.ts";
import { spanOf } from "../../storage/span.ts";

/** A batch is one operation, which must not stall its node. */
const batchMembersMax = 2_048;
const batchBytesMax = 256 * 1024;

export type BackupEntry = Parameters<typeof imageWith>[0][0];

/** The copy of an unrestorable entry expires as soon as it is made, because no invalidation reaches a file. */
export function isExpired(entry: BackupEntry | SplitCollection, nowMs: number): boolean {
  if (entry.expiresAtMs !== 0 && entry.expiresAtMs <= nowMs) return true;
  return !(entry instanceof SplitCollection) && isUnrestorable(entry.flags, entry.value);
}

/** The database may have a newer value than a file, so such an entry is never restored. */
export function isUnsaved(entry: BackupEntry | SplitCollection): boolean {
  return (
    !(entry instanceof SplitCollection) &&
    (entry.flags & Flag.unsaved) !== 0 &&
    isBackedKey(spanOf(entry.key))
  );
}

export class SplitCollection {
  readonly key: Buffer;
  readonly expiresAtMs: number;
  readonly version: number;
  readonly #type: number;
  readonly #parts: Buffer[] = [];
  #sizeBytes = 0;
  #count = 0;

  constructor({ key, expiresAtMs, version, flags }: BackupEntry) {
    this.key = Buffer.from(key);
    this.expiresAtMs = expiresAtMs;
    this.version = version;
    this.#type = typeOf(flags);
  }

  /** The number of members. */
  get count(): number {
    return this.#count;
  }

  /** Whether a single operation can store {@link whole}. */
  get fitsOneWrite(): boolean {
    return this.#sizeBytes <= storedBytesMax;
  }

  /** Copies the packed members of one part. */
  add(members: Uint8Array): void {
    this.#parts.push(Buffer.from(members));
    this.#sizeBytes += members.length;
    this.#count += countOf(this.#type, spanOf(members));
  }

  /** The collection as one ordinary entry. */
  whole(): BackupEntry {
    if (this.#type !== Type.sortedSet) return this.#entry(this.#parts, 0);
    // Parts are in hash order.
    const sorted = Array.from(this.#members(), ({ bytes, from, end, nameFrom, nameTo, score }) => ({
      packed: bytes.subarray(from, end),
      name: bytes.subarray(nameFrom, nameTo),
      score,
    })).sort((a, b) => (a.score === b.score ? Buffer.compare(a.name, b.name) : a.score - b.score));
    return this.#entry(
      sorted.map(({ packed }) => packed),
      0,
    );
  }

  /** Parts that one operation each can add. A part of the file may be too large for that. */
  *batches(): Generator<{ readonly part: BackupEntry; readonly isLast: boolean }> {
    let batch: Uint8Array[] = [];
    let sizeBytes = 0;
    for (const { bytes, from, end } of this.#members()) {
      if (batch.length === batchMembersMax || (batch.length > 0 && sizeBytes + end - from > batchBytesMax)) {
        yield { part: this.#entry(batch, Flag.fragment), isLast: false };
        batch = [];
        sizeBytes = 0;
      }
      batch.push(bytes.subarray(from, end));
      sizeBytes += end - from;
    }
    yield { part: this.#entry(batch, Flag.fragment), isLast: true };
  }

  *#members(): Generator<PackedCursor> {
    for (const part of this.#parts) {
      const cursor = new PackedCursor(this.#type, spanOf(part));
      while (cursor.next()) yield cursor;
    }
  }

  #entry(members: readonly Uint8Array[], flags: number): BackupEntry {
    const { key, expiresAtMs, version } = this;
    const value = Buffer.concat(members);
    return { key, value, expiresAtMs, version, flags: (this.#type << 16) | flags };
  }
}
