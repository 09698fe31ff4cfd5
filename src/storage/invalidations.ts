/**
 * Invalidates many entries at once, by tag, key prefix or database. Each invalidation is recorded as a *marker* with the
 * LSN of its write, and applies to matching entries with lower LSNs. No search is needed, no entry can
 * reappear, and later entries are unaffected. The partition's owner frees the invalidated entries lazily, in
 * chunks, and then drops the marker.
 */

import { crc32 } from "node:zlib";
import { CachedValues, clearedPrefixOf, sparedPatternsOf } from "./cached-clear.ts";
import { backedDatabase, clearingDatabaseOf, databaseCount, databaseOf } from "./databases.ts";
import { Flag } from "./extension.ts";

/** The numbers are on the wire and on disks. */
export const Invalidation = {
  /** Drops all invalidations up to the given LSN. */
  forget: 0,
  /** Removes entries with the tag. */
  deleteTag: 1,
  /** Makes entries with the tag stale. */
  expireTag: 2,
  /** Removes entries with the key prefix, or all entries if it is empty. */
  clear: 3,
  /** Removes the entries of one database, named by one byte. */
  clearDatabase: 4,
  /** Like `clear` in database 0, but keeps exempt entries, counters and locks: see `cached-clear.ts`. */
  clearCached: 5,
} as const;
export type Invalidation = (typeof Invalidation)[keyof typeof Invalidation];

/** Beyond this many of one kind, they are merged into one that matches all tags or all keys, so that none is lost. */
export const invalidationsMax = 16_384;
/** About the most that the names of one kind take. Only those of `clearCached` can reach it. */
const namesBytesMax = 256 * invalidationsMax;

/** The kinds that select entries by key, and not by tag. */
export const clearKinds: readonly number[] = [
  Invalidation.clear,
  Invalidation.clearDatabase,
  Invalidation.clearCached,
];

/** An entry's state after applying the invalidations. */
export const Verdict = { alive: 0, stale: 1, over: 2 } as const;
export type Verdict = (typeof Verdict)[keyof typeof Verdict];

/** u8 kind, u48 LSN and u16 name length, followed by the name. */
const headerBytes = 9;

export class Invalidations {
  /** The LSN of the latest invalidation; 0 if there is none. */
  last = 0;
  /** LSNs by kind, and by tag, prefix or database as Latin-1. An empty name matches everything. */
  readonly #rows: ReadonlyMap<Invalidation, Map<string, number>> = new Map([
    [Invalidation.deleteTag, new Map<string, number>()],
    [Invalidation.expireTag, new Map<string, number>()],
    [Invalidation.clear, new Map<string, number>()],
    [Invalidation.clearDatabase, new Map<string, number>()],
    [Invalidation.clearCached, new Map<string, number>()],
  ]);
  readonly #cached = new CachedValues();
  /**
   * The length and last byte of each cleared prefix, as a u16 and a u8. A key is looked up only at these lengths, however many
   * prefixes there are. This set and the next may have obsolete elements.
   */
  readonly #prefixEnds = new Set<number>();
  readonly #sparedPatterns = new Set<string>();

  get size(): number {
    let size = 0;
    for (const rows of this.#rows.values()) size += rows.size;
    return size;
  }

  /** The databases that were cleared as a whole. */
  get flushedDatabases(): number[] {
    if (this.#rows.get(Invalidation.clear)!.has(""))
      return Array.from({ length: databaseCount }, (_, i) => i);
    return [...this.#rows.get(Invalidation.clearDatabase)!.keys()].map((name) => name.charCodeAt(0));
  }

  /** Whether a prefix or database was cleared, which may affect almost all entries. */
  get hasCleared(): boolean {
    return clearKinds.some((kind) => this.#rows.get(kind as Invalidation)!.size > 0);
  }

  /** Whether the latest write has added a marker for all tags or keys, as an overflow does. */
  endsWithWildcard(kind: Invalidation): boolean {
    return this.#rows.get(kind)!.get("") === this.last;
  }

  /** The invalidated tags. Undefined unless every marker names a tag. */
  onlyTags(): Buffer[] | undefined {
    const kinds = [Invalidation.deleteTag, Invalidation.expireTag];
    const names = kinds.flatMap((kind) => [...this.#rows.get(kind)!.keys()]);
    return this.hasCleared || names.includes("")
      ? undefined
      : names.map((name) => Buffer.from(name, "latin1"));
  }

  /** Whether adding this one would exceed {@link invalidationsMax}. */
  overflows(kind: Invalidation, name: string): boolean {
    const rows = this.#rows.get(kind)!;
    return (rows.size >= invalidationsMax || rows.size * name.length > namesBytesMax) && !rows.has(name);
  }

  add(kind: Invalidation, name: string, lsn: number): void {
    if (kind === Invalidation.forget) {
      this.#forget(lsn);
      return;
    }
    const rows = this.#rows.get(kind);
    if (rows === undefined) throw new RangeError("unknown invalidation type");
    if (kind === Invalidation.clearDatabase && name === "\0") this.#forgetNamespaces(lsn);
    if (kind === Invalidation.clearCached) this.#addCachedClear(name, lsn);
    else {
      const overflows = this.overflows(kind, name);
      const kept = overflows ? "" : name;
      if (overflows) rows.clear();
      rows.set(kept, Math.max(lsn, rows.get(kept) ?? 0));
      if (kind === Invalidation.clear) this.#addPrefix(kept);
    }
    this.last = Math.max(this.last, lsn);
  }

  /** The state of an entry that was stored at LSN `version`. */
  verdictOf(version: number, key: Buffer, tags: Iterable<Buffer>, flags = 0): Verdict {
    if (version >= this.last) return Verdict.alive;
    // No marker removes an unsaved entry.
    if ((flags & Flag.unsaved) !== 0 && databaseOf(key) === backedDatabase) return Verdict.alive;
    for (const end of this.#prefixEnds) {
      const length = end >> 8;
      const mayMatch = length === 0 || key[length - 1] === (end & 0xff);
      if (mayMatch && this.#isCleared(version, key, length, flags)) return Verdict.over;
    }
    const flushed =
      this.#rows.get(Invalidation.clearDatabase)!.get(String.fromCharCode(clearingDatabaseOf(key))) ?? 0;
    // A fragment's key doesn't show its database. It is removed with its head.
    if (version < flushed && (flags & Flag.fragment) === 0) return Verdict.over;
    const deleted = this.#rows.get(Invalidation.deleteTag)!;
    const expired = this.#rows.get(Invalidation.expireTag)!;
    let verdict: Verdict = Verdict.alive;
    for (const tag of tags) {
      const name = tag.toString("latin1");
      if (version < lastOf(deleted, name)) return Verdict.over;
      if (version < lastOf(expired, name)) verdict = Verdict.stale;
    }
    return verdict;
  }

  /** Replaces all invalidations with the encoded ones. */
  replace(encoded: Buffer): void {
    this.clear();
    this.apply(encoded);
  }

  /** Adds the output of {@link encode} or {@link encodeInvalidation}. Throws a RangeError if it is truncated. */
  apply(encoded: Buffer): void {
    for (let at = 0; at < encoded.length;) {
      const end = at + headerBytes + encoded.readUInt16BE(at + 7);
      if (end > encoded.length) throw new RangeError("truncated invalidation");
      const name = encoded.toString("latin1", at + headerBytes, end);
      this.add(encoded[at] as Invalidation, name, encoded.readUIntBE(at + 1, 6));
      at = end;
    }
  }

  encode(): Buffer {
    return Buffer.concat([...this.#encoded()]);
  }

  /** A checksum that doesn't depend on insertion order. */
  digest(): number {
    let sum = 0;
    for (const encoded of this.#encoded()) sum = (sum + crc32(encoded)) >>> 0;
    return sum;
  }

  clear(): void {
    this.#prefixEnds.clear();
    this.#sparedPatterns.clear();
    this.#cached.clear();
    this.last = 0;
    for (const rows of this.#rows.values()) rows.clear();
  }

  *#encoded(): Generator<Buffer> {
    for (const [kind, rows] of this.#rows) {
      for (const [name, lsn] of rows) yield encodeInvalidation(kind, Buffer.from(name, "latin1"), lsn);
    }
  }

  /** Whether the entry was cleared by the prefix of this length. */
  #isCleared(version: number, key: Buffer, length: number, flags: number): boolean {
    const prefix = key.toString("latin1", 0, length);
    if (version < (this.#rows.get(Invalidation.clear)!.get(prefix) ?? 0)) return true;
    for (const patterns of this.#sparedPatterns) {
      const name = String.fromCharCode(length) + prefix + patterns;
      const lsn = this.#rows.get(Invalidation.clearCached)!.get(name) ?? 0;
      if (version < lsn && this.#cached.covers(name, key, flags)) return true;
    }
    return false;
  }

  #addPrefix(prefix: string): void {
    this.#prefixEnds.add(prefix === "" ? 0 : (prefix.length << 8) | prefix.charCodeAt(prefix.length - 1));
  }

  /** One without a prefix replaces those that it covers. That is how the owner resolves an overflow. */
  #addCachedClear(name: string, lsn: number): void {
    const rows = this.#rows.get(Invalidation.clearCached)!;
    this.#addPrefix(clearedPrefixOf(name));
    this.#sparedPatterns.add(sparedPatternsOf(name));
    if (clearedPrefixOf(name) === "") {
      for (const [other, at] of rows)
        if (at <= lsn && sparedPatternsOf(other) === sparedPatternsOf(name)) rows.delete(other);
    }
    rows.set(name, Math.max(lsn, rows.get(name) ?? 0));
  }

  /** Namespaces exist only in database 0, so clearing that covers them. */
  #forgetNamespaces(upTo: number): void {
    const rows = this.#rows.get(Invalidation.clear)!;
    for (const [prefix, lsn] of rows) if (prefix !== "" && lsn <= upTo) rows.delete(prefix);
  }

  #forget(upTo: number): void {
    this.#cached.clear();
    this.last = 0;
    for (const rows of this.#rows.values()) {
      for (const [name, lsn] of rows) {
        if (lsn <= upTo) rows.delete(name);
        else this.last = Math.max(this.last, lsn);
      }
    }
    if (this.last === 0) this.clear();
  }
}

export function encodeInvalidation(kind: Invalidation, name: Uint8Array, lsn: number): Buffer {
  const bytes = Buffer.allocUnsafe(headerBytes + name.length);
  bytes[0] = kind;
  bytes.writeUIntBE(lsn, 1, 6);
  bytes.writeUInt16BE(name.length, 7);
  bytes.set(name, headerBytes);
  return bytes;
}

/** Reads the output of {@link encodeInvalidation}. `name` is a view of its tag, key prefix or database. */
export function decodeInvalidation(encoded: Buffer): { kind: Invalidation; name: Buffer } {
  const kind = encoded[0] as Invalidation;
  const name = encoded.subarray(headerBytes);
  return { kind, name: kind === Invalidation.clearCached ? name.subarray(1, 1 + name[0]!) : name };
}

function lastOf(rows: ReadonlyMap<string, number>, name: string): number {
  return Math.max(rows.get(name) ?? 0, rows.get("") ?? 0);
}
