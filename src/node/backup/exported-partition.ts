/** Reassembles a partition from the chunks of an export. All of its entries are held in memory. */

import { counted } from "../../base/counted.ts";
import type { Runtime } from "../../base/runtime.ts";
import { clockOffsetMs } from "../../engine/keyspace/expiry.ts";
import { Keyspace } from "../../engine/keyspace/keyspace.ts";
import { Large } from "../../engine/operations/types/large.ts";
import { Flag, isLarge, Type, typeOf } from "../../storage/extension.ts";
import { seedBytes, seedOf } from "../../storage/hash.ts";
import { imageWith } from "../../storage/image.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import type { StoreMemory } from "../../storage/memory.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { type Key, keyOf, spanOf } from "../../storage/span.ts";
import { LazyFree } from "../partition/lazy-free.ts";
import { applyRecords } from "../replication/transfer-wire.ts";
import type { Chunk, ExportBegin } from "./chunk.ts";
import type { Origin } from "./origin.ts";
import type { BackupEntry } from "./split-collection.ts";

const imageBytes = 64 * 1024;
/** The size of one part of a large collection. It must not exceed what one operation can add. */
const partBytes = 8 * 1024;
const entriesAtOnce = 256;
const freedPerStep = 4_096;

/** A partition's metadata in a backup file. */
export interface ExportMetadata {
  /** The LSN of the last write that the export contains. */
  readonly lsn: number;
  readonly entries: number;
  /** How far the partition's expiry clock is ahead of the clock of the process that made the backup. */
  readonly clockOffsetMs: number;
  /** Only in an attic, from 0.4.0. */
  readonly attic?: AtticMetadata;
}

export interface AtticMetadata {
  readonly origin: Origin;
  /** The node whose disk held the data. `partitions` is the cluster's partition count. */
  readonly node: string;
  readonly partitions: number;
  /** The data was salvaged from a damaged disk, so keys may be missing or outdated. */
  readonly isPartial: boolean;
}

export class ExportedPartition {
  readonly #runtime: Runtime;
  readonly #store: PartitionStore;
  #offsetMs = 0;
  #lsn = 0;

  constructor(runtime: Runtime, memory: StoreMemory) {
    this.#runtime = runtime;
    this.#store = new PartitionStore({ memory, seed: seedOf(runtime.randomBytes(seedBytes)) });
  }

  get about(): ExportMetadata {
    const { size, fragments } = this.#store;
    return { lsn: this.#lsn, entries: size - fragments, clockOffsetMs: this.#offsetMs };
  }

  begin({ nowMs }: ExportBegin): void {
    this.#offsetMs = clockOffsetMs(nowMs, this.#runtime.wallMs());
  }

  /**
   * Applies the next chunk and returns whether the export is complete. Throws a RangeError if the chunk is
   * malformed, or if entries are missing at the end.
   */
  add({ kind, bytes, end }: Chunk): boolean {
    const store = this.#store;
    if (kind === "image") store.apply(bytes);
    else {
      applyRecords(bytes, {
        set: (key, { value, expiresAtMs, version, flags }) =>
          store.set(key, value, expiresAtMs, version, flags),
        delete: (key) => store.delete(key, 0),
        dedupRecords: () => {},
        invalidations: (encoded) => store.invalidations.replace(encoded),
      });
    }
    if (end === undefined) return false;
    if (end.entries !== store.size)
      throw new RangeError(
        `${counted(end.entries, "entry was", "entries were")} sent, but ${store.size} arrived`,
      );
    this.#lsn = end.lsn;
    freeInvalidated(store, end.lsn, this.#runtime.wallMs() + this.#offsetMs);
    return true;
  }

  /** The entries as an operation would find them now. */
  keyspace(): Keyspace {
    const keyspace = new Keyspace(this.#store);
    keyspace.begin(this.#runtime.wallMs() + this.#offsetMs, this.#lsn, false);
    return keyspace;
  }

  images(): Generator<Buffer> {
    return imagesOf(this.#store);
  }

  clear(): void {
    this.#store.clear();
  }
}

/**
 * Removes invalidated entries, because a backup file doesn't record invalidations and a restore doesn't check
 * them. `nowMs` is on the partition's clock.
 */
export function freeInvalidated(store: PartitionStore, lsn: number, nowMs: number): void {
  const keyspace = new Keyspace(store);
  const lazyFree = new LazyFree(keyspace, (atMs, change) => {
    keyspace.begin(atMs, lsn, false);
    change();
  });
  while (lazyFree.step(nowMs, freedPerStep) > 0);
}

/** With a `filter`, images may be empty, so that each step is short. Entries may be removed between steps. */
export function* imagesOf(store: PartitionStore, filter?: EntryFilter): Generator<Buffer> {
  for (let cursor = 0; cursor < cursorEnd;) {
    if (store.fragments > 0 || filter !== undefined) {
      const large: Key[] = [];
      const { entries, next } = entriesFrom(store, cursor, large, filter);
      if (entries.length > 0 || filter !== undefined) yield imageWith(entries);
      for (const key of large) yield* imagesOfLarge(store, key);
      cursor = next;
      continue;
    }
    const { image, next } = store.image(cursor, imageBytes);
    if (image.length > 0) yield image;
    cursor = next;
  }
}

type EntryFilter = (entry: BackupEntry) => boolean;

/** Skips fragments, which don't identify their keys. The keys of large collections go to `large` instead. */
function entriesFrom(
  store: PartitionStore,
  cursor: number,
  large: Key[],
  filter: EntryFilter | undefined,
): { entries: BackupEntry[]; next: number } {
  const entries: BackupEntry[] = [];
  let sizeBytes = 0;
  const next = store.scan(cursor, entriesAtOnce, Number.NEGATIVE_INFINITY, (key, entry) => {
    const { value, expiresAtMs, version, flags } = entry;
    const named = { key, value, expiresAtMs, version, flags };
    if (filter?.(named) === false) return true;
    if (isLarge(flags)) large.push(keyOf(Buffer.from(key)));
    else entries.push(named);
    sizeBytes += key.length + entry.valueBytes;
    return sizeBytes < imageBytes;
  });
  return { entries, next };
}

/**
 * Yields a large collection as consecutive parts under its key, which `SplitCollection` reassembles. A list
 * is not split.
 */
function* imagesOfLarge(store: PartitionStore, key: Key): Generator<Buffer> {
  const head = store.peek(key.buffer, Number.NEGATIVE_INFINITY);
  if (head === undefined) return;
  const { value, expiresAtMs, version, flags } = head;
  const type = typeOf(flags);
  const large = Large.of(new Keyspace(store), key, type, spanOf(value));
  // Parts may be restored in any order and more than once, which would corrupt a list.
  const isWhole = type === Type.list;
  // All parts are copied at once, or an eviction between two of them would leave half a collection.
  for (const members of isWhole ? [large.whole().buffer] : [...large.parts(partBytes)]) {
    const part = {
      value: members,
      expiresAtMs,
      version,
      flags: (type << 16) | (isWhole ? 0 : Flag.fragment),
    };
    yield imageWith([{ key: key.buffer, ...part }]);
  }
}
