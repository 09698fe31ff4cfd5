/**
 * A partition that is read out while it is served: first its entries, image by image, then what has become of those that changed behind the cursor, until nothing
 * is left. Then whoever reads has it exactly as it was after one of its writes. What is remembered meanwhile is bounded; a reader that is too slow for what is
 * written has to begin anew.
 */

import { cursorEnd } from "../../storage/key-index.ts";
import type { Key } from "../../storage/span.ts";
import { decodeEffects } from "../keyspace/effects.ts";
import { nameOf } from "../keyspace/key-name.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import { type OneWrite, runKind } from "../protocol/write-wire.ts";
import type { Follower } from "../replication/follower.ts";
import { RecordBatch } from "../sync/transfer-wire.ts";
import type { Chunk } from "./chunk.ts";
import { originOf } from "./origin.ts";

/** Below what the HTTP door sends at once. */
const pieceBytes = 192 * 1024;
/** Of the keys that have changed, with what a map takes for each. */
const changedBytesMax = 16 * 1024 * 1024;
const changeBytes = 100;

export class PartitionExport implements Follower {
  readonly required = false;
  readonly isCongested = false;
  readonly acked = 0;
  readonly owned: OwnedPartition;
  /** Why it can't be read any further; empty: it can. */
  failure = "";
  #cursor = 0;
  /** Behind the cursor; by their names. */
  readonly #changed = new Map<string, Buffer>();
  #changedBytes = 0;
  /** The present piece has what was invalidated: that comes last. */
  #hasInvalidations = false;

  constructor(owned: OwnedPartition) {
    this.owned = owned;
    owned.follow(this);
  }

  /** What comes next; the last one has {@link Chunk.end}. */
  next(): Omit<Chunk, "id"> {
    const { store } = this.owned.data;
    if (this.#cursor < cursorEnd) {
      const { image, next } = store.image(this.#cursor, pieceBytes);
      this.#cursor = next;
      return { kind: "image", bytes: image, ...this.#end() };
    }
    const batch = new RecordBatch();
    for (const [text, key] of this.#changed) {
      if (batch.sizeBytes >= pieceBytes) break;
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

  write(_partition: number, _lsn: number, _settled: number, { kind, key, value }: OneWrite): void {
    if (this.failure !== "") return;
    if (kind !== runKind) this.#note(key);
    else for (const effect of decodeEffects(value.buffer).effects) this.#note(effect.key);
  }

  close(): void {
    this.failure ||= "its owner has changed";
    this.#changed.clear();
  }

  #note(key: Key): void {
    // What lies ahead is read as it is then, and what is about no key comes last.
    if (key.length === 0 || this.owned.data.store.hash(key) >= this.#cursor) return;
    const text = nameOf(key);
    if (this.#changed.has(text)) return;
    this.#changed.set(text, Buffer.from(key.buffer));
    this.#changedBytes += key.length + changeBytes;
    if (this.#changedBytes <= changedBytesMax) return;
    this.failure = "the export can't keep up with writes";
    this.#changed.clear();
  }

  /** In this turn, whoever has all pieces has what the partition has. */
  #end(): Pick<Chunk, "end"> {
    const { data } = this.owned;
    const { lsn, store, born } = data;
    if (this.#cursor < cursorEnd || this.#changed.size > 0) return {};
    if (store.invalidations.last !== 0 && !this.#hasInvalidations) return {};
    // The last piece is held back until this write is committed.
    return { end: { lsn, entries: store.size, origin: originOf(data, lsn), born } };
  }
}
