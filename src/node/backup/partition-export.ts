/**
 * Exports a partition while it keeps serving. It sends all entries as images, and then the keys that changed
 * behind the cursor, until none are left. The reader ends up with the partition's exact state as of one
 * write.
 *
 * The set of changed keys is bounded. A reader that can't keep up with the writes must start over.
 */

import { decodeEffects } from "../../engine/keyspace/effects.ts";
import { nameOf } from "../../engine/keyspace/key-name.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import type { Key } from "../../storage/span.ts";
import type { Follower } from "../partition/followers/follower.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import { atomicBatchKind, type OneWrite } from "../protocol/write-wire.ts";
import { RecordBatch } from "../replication/transfer-wire.ts";
import type { Chunk } from "./chunk.ts";
import { originOf } from "./origin.ts";

/** Less than the HTTP server sends in one write. */
const chunkBytes = 192 * 1024;
/** Memory limit for the changed keys, including a map overhead of `changeBytes` per key. */
const changedBytesMax = 16 * 1024 * 1024;
const changeBytes = 100;

export class PartitionExport implements Follower {
  readonly required = false;
  readonly isCongested = false;
  readonly acked = 0;
  readonly owned: OwnedPartition;
  /** Why the export can't continue, or empty if it can. */
  failure = "";
  #cursor = 0;
  /** Keys that changed behind the cursor, indexed by their string form. */
  readonly #changed = new Map<string, Buffer>();
  #changedBytes = 0;
  /** Whether the current chunk contains the invalidations, which are sent last. */
  #hasInvalidations = false;

  constructor(owned: OwnedPartition) {
    this.owned = owned;
    owned.follow(this);
  }

  /** Returns the next chunk. The last one has {@link Chunk.end}. */
  next(): Omit<Chunk, "id"> {
    const { store } = this.owned.data;
    if (this.#cursor < cursorEnd) {
      const { image, next } = store.image(this.#cursor, chunkBytes);
      this.#cursor = next;
      return { kind: "image", bytes: image, ...this.#end() };
    }
    const batch = new RecordBatch();
    for (const [text, key] of this.#changed) {
      if (batch.sizeBytes >= chunkBytes) break;
      this.#changed.delete(text);
      this.#changedBytes -= key.length + changeBytes;
      const entry = store.peek(key, Number.NEGATIVE_INFINITY);
      if (entry === undefined) batch.delete(key);
      else batch.set(key, entry);
    }
    const { invalidations } = store;
    this.#hasInvalidations = this.#changed.size === 0 && invalidations.last !== 0;
    if (this.#hasInvalidations) batch.invalidations(invalidations.encode());
    return { kind: "changes", bytes: batch.take(), ...this.#end() };
  }

  write(_partition: number, _lsn: number, _committedLsn: number, { kind, key, value }: OneWrite): void {
    if (this.failure !== "") return;
    if (kind !== atomicBatchKind) this.#note(key);
    else for (const effect of decodeEffects(value.buffer).effects) this.#note(effect.key);
  }

  close(): void {
    this.failure ||= "its owner has changed";
    this.#changed.clear();
  }

  #note(key: Key): void {
    // Keys ahead of the cursor are read when it gets there. Changes without a key (invalidations) are sent
    // last.
    if (key.length === 0 || this.owned.data.store.hash(key) >= this.#cursor) return;
    const text = nameOf(key);
    if (this.#changed.has(text)) return;
    this.#changed.set(text, Buffer.from(key.buffer));
    this.#changedBytes += key.length + changeBytes;
    if (this.#changedBytes <= changedBytesMax) return;
    this.failure = "the export can't keep up with writes";
    this.#changed.clear();
  }

  /** Returns the end marker if the chunks so far add up to the partition's current state. */
  #end(): Pick<Chunk, "end"> {
    const { data, tokenEpoch } = this.owned;
    const { lsn, store } = data;
    if (this.#cursor < cursorEnd || this.#changed.size > 0) return {};
    if (store.invalidations.last !== 0 && !this.#hasInvalidations) return {};
    // The last chunk is held back until this write is committed.
    return { end: { lsn, entries: store.size, origin: originOf(data, lsn), born: tokenEpoch } };
  }
}
