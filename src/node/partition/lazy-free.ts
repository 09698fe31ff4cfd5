/**
 * Frees the entries that markers have invalidated, in passes of small steps. A marker hides its entries immediately, so only
 * reclaiming their memory is deferred. A pass scans the partition unless the tag index lists all of them.
 */

import type { Keyspace } from "../../engine/keyspace/keyspace.ts";
import { Invalidation, invalidationsMax, Verdict } from "../../storage/invalidations.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import { type Key, keyOf } from "../../storage/span.ts";

/** The pause between passes. After a clear it is shorter in a small partition, whose scan costs little. */
const pauseMsMax = 10_000;
const pauseMsPerEntry = 4;
/** A clear ends the pause once writes have added this share of the partition, because they may evict live entries. */
const urgentGrowth = 1 / 16;
/** This many markers start a pass at once, so that they don't overflow. */
const urgentMarkers = invalidationsMax / 8;
const noName = Buffer.alloc(0);

interface Pass {
  /** The last marker before the pass began. When it ends, all markers up to this one have been applied. */
  readonly upTo: number;
  /** The tags that are left to look up. Undefined during a scan. */
  tags: Buffer[] | undefined;
  cursor: number;
}

export class LazyFree {
  /** What requests have written since the last pass. */
  addedBytes = 0;
  readonly #mayRefuseWrites: () => boolean;
  readonly #keyspace: Keyspace;
  readonly #write: (nowMs: number, change: () => void) => void;
  #pass: Pass | undefined;
  /** When the last pass ended, and the entries that it left. */
  #ended = { atMs: Number.NEGATIVE_INFINITY, size: 0 };

  /** `write` applies a change to the keyspace as one owner-initiated write. */
  constructor(
    keyspace: Keyspace,
    write: (nowMs: number, change: () => void) => void,
    mayRefuseWrites: () => boolean = () => false,
  ) {
    this.#mayRefuseWrites = mayRefuseWrites;
    this.#keyspace = keyspace;
    this.#write = write;
  }

  /** When the next step is due, which may be in the past. */
  get dueAtMs(): number {
    const { store } = this.#keyspace;
    const { invalidations } = store;
    if (invalidations.last === 0) return Number.POSITIVE_INFINITY;
    if (this.#pass !== undefined || invalidations.size >= urgentMarkers) return 0;
    const { atMs, size } = this.#ended;
    if (!invalidations.hasCleared) return atMs + pauseMsMax;
    const flushed = invalidations.flushedDatabases.reduce((sum, one) => sum + store.sizeOf(one).keys, 0);
    const isMuchFlushed = 4 * flushed >= store.size - store.fragments;
    const needsMemory = this.addedBytes >= urgentGrowth * store.liveBytes || this.#mayRefuseWrites();
    return isMuchFlushed || needsMemory ? 0 : atMs + Math.min(size * pauseMsPerEntry, pauseMsMax);
  }

  /** Returns roughly how many entries were examined, or 0 if there was nothing to do. */
  step(nowMs: number, limit: number): number {
    // The wall clock may have been set back.
    this.#ended.atMs = Math.min(this.#ended.atMs, nowMs);
    if (nowMs < this.dueAtMs) return 0;
    const keyspace = this.#keyspace;
    const { store } = keyspace;
    this.#pass ??= { upTo: store.invalidations.last, tags: store.invalidations.onlyTags(), cursor: 0 };
    const pass = this.#pass;
    const keys = pass.tags === undefined ? this.#scan(pass, limit) : this.#lookUp(pass, limit);
    this.#write(nowMs, () => {
      for (const key of keys) {
        const verdict = store.verdictOf(key);
        if (verdict === Verdict.over) keyspace.remove(key);
        else if (verdict === Verdict.stale) keyspace.outdate(key);
      }
    });
    if (pass.cursor === cursorEnd || pass.tags?.length === 0) {
      this.#pass = undefined;
      this.addedBytes = 0;
      this.#ended = { atMs: nowMs, size: store.size };
      this.#write(nowMs, () => keyspace.invalidate(Invalidation.forget, noName, pass.upTo));
    }
    return limit;
  }

  #scan(pass: Pass, limit: number): Key[] {
    const keys: Key[] = [];
    pass.cursor = this.#keyspace.store.invalidated(pass.cursor, limit, (key) =>
      keys.push(keyOf(Buffer.from(key))),
    );
    return keys;
  }

  #lookUp(pass: Pass, limit: number): Key[] {
    const keys: Key[] = [];
    for (let lookups = 0; pass.tags?.length && lookups + keys.length < limit; lookups++) {
      const listed = this.#keyspace.store.keysWithTag(pass.tags.pop()!);
      if (listed === undefined) pass.tags = undefined;
      else for (const key of listed) keys.push(key);
    }
    return keys;
  }
}
