/**
 * A store checked against a model. Every operation runs on both, and their results and counters must match.
 * It uses Node's assertions, because there are millions of them.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import type { StoredEntry } from "../../src/storage/access.ts";
import { isTimed } from "../../src/storage/extension.ts";
import { sumOf as storedSumOf } from "../../src/storage/integer.ts";
import { cursorEnd } from "../../src/storage/key-index.ts";
import type { StoreMemory } from "../../src/storage/memory.ts";
import { PartitionStore, type StoreOptions } from "../../src/storage/partition-store.ts";
import {
  expiresAtMsAt,
  flagsAt,
  headerBytesOf,
  keyLengthAt,
  recordBytesAt,
  valueLengthAt,
  versionAt,
} from "../../src/storage/record.ts";
import { Key, Span } from "../../src/storage/span.ts";
import { WarmUp } from "../../src/storage/warm-up.ts";
import { keyOf, type ModelEntry, nameOf, StoreModel } from "./model.ts";

export interface CheckedOptions extends StoreOptions {
  readonly memory: StoreMemory;
  readonly segmentBytesMax: number;
}

/** A time before any expiry, at which expired entries are visible too. */
const beforeAllMs = -1;
const warmUp = new WarmUp(2);
const counterMax = 2n ** 63n - 1n;

export class CheckedStore {
  readonly store: PartitionStore;
  readonly model: StoreModel;
  readonly options: CheckedOptions;
  /** A replica being synced from this store. It also receives every write, in order with the images. */
  #replica: CheckedStore | undefined;
  #syncCursor = 0;
  /** During a scan, the keys that have existed since it began. */
  #throughout: Set<string> | undefined;
  /** The peak entry count since the store was last empty. */
  #sizeMax = 0;

  constructor(options: CheckedOptions) {
    this.options = options;
    this.store = new PartitionStore(options);
    this.model = new StoreModel(options.segmentBytesMax);
  }

  get replica(): CheckedStore | undefined {
    return this.#replica;
  }

  get(key: Buffer, nowMs: number): void {
    const wanted = this.model.alive(key, nowMs);
    this.#same(this.store.get(key, nowMs), wanted);
    const { access } = this.store;
    const [span, found] = [within(key), new Span()];
    const hash = access.hash(span.bytes, span.from, span.to);
    // Prefetching must change nothing, whether or not the key exists.
    for (let i = 0; i < 2; i++) warmUp.add(access, hash);
    warmUp.run();
    strictEqual(
      access.get(hash, new Key().of(span.bytes, span.from, span.to), nowMs, found) !== 0,
      wanted !== undefined,
    );
    if (wanted === undefined) return;
    // A hash with field expiry is read in parts.
    if (isTimed(wanted.flags)) strictEqual(found.length, 0);
    else ok(wanted.value.equals(found.view(0, found.length)));
  }

  peek(key: Buffer, nowMs: number): void {
    this.#same(this.store.peek(key, nowMs), this.model.alive(key, nowMs));
  }

  has(key: Buffer, nowMs: number): void {
    strictEqual(this.store.has(key, nowMs), this.model.alive(key, nowMs) !== undefined);
  }

  set(key: Buffer, { value, expiresAtMs, version, flags }: ModelEntry): void {
    if (flags === 0 && version % 2 === 1) {
      const span = within(key);
      const hash = this.store.access.hash(span.bytes, span.from, span.to);
      this.store.access.set(hash, span, within(value), expiresAtMs, version);
    } else this.store.set(key, value, expiresAtMs, version, flags);
    this.model.put(key, value, expiresAtMs, version, flags);
    this.#changed(key);
  }

  delete(key: Buffer, nowMs: number): void {
    const wasAlive = this.model.alive(key, nowMs) !== undefined;
    strictEqual(this.store.delete(key, nowMs), wasAlive);
    this.model.drop(key);
    this.#changed(key);
  }

  touch(key: Buffer, expiresAtMs: number, nowMs: number, version: number): void {
    const before = this.model.alive(key, nowMs);
    strictEqual(this.store.touch(key, expiresAtMs, nowMs, version), before !== undefined);
    if (before === undefined) return;
    this.model.put(key, before.value, expiresAtMs, version, before.flags);
    this.#changed(key);
  }

  add(key: Buffer, delta: bigint, nowMs: number, version: number): void {
    const before = this.model.alive(key, nowMs);
    const wanted = sumOf(before?.value.toString("latin1") ?? "0", delta);
    if (!this.#addSmall(key, delta, nowMs, version, wanted)) {
      // As the increment operation does for the rest.
      const stored = this.store.peek(key, nowMs);
      strictEqual(storedSumOf(stored?.value, delta), wanted);
      if (typeof wanted === "bigint")
        this.store.set(key, Buffer.from(`${wanted}`), stored?.expiresAtMs ?? 0, version, stored?.flags ?? 0);
    }
    if (typeof wanted === "string") return;
    this.model.put(key, Buffer.from(`${wanted}`), before?.expiresAtMs ?? 0, version, before?.flags ?? 0);
    this.#changed(key);
  }

  /** Tries the fast path for small integers, and returns whether it applied. */
  #addSmall(key: Buffer, delta: bigint, nowMs: number, version: number, wanted: bigint | string): boolean {
    if (delta > 10n ** 15n || delta < -(10n ** 15n)) return false;
    const span = within(key);
    const hash = this.store.access.hash(span.bytes, span.from, span.to);
    const sum = this.store.access.add(hash, span, Number(delta), nowMs, version);
    if (Number.isNaN(sum)) return false;
    strictEqual(BigInt(sum), wanted);
    return true;
  }

  /**
   * `share` is the fraction of the value before the patch, and `cut` the fraction of the rest that is
   * removed. Does nothing if the key is missing.
   */
  patch(key: Buffer, share: number, cut: number, bytes: Buffer, nowMs: number, version: number): void {
    const before = this.model.alive(key, nowMs);
    if (before === undefined) return;
    const place = Math.floor(before.value.length * share);
    const removed = Math.floor((before.value.length - place) * cut);
    const tail = before.value.subarray(place + removed);
    const value = Buffer.concat([before.value.subarray(0, place), bytes, tail]);
    strictEqual(this.store.patch(key, place, removed, bytes, version), value.length);
    this.model.put(key, value, before.expiresAtMs, version, before.flags);
    this.#changed(key);
  }

  sweep(nowMs: number, limit: number): number {
    const gone: Buffer[] = [];
    const looked = this.store.sweep(nowMs, limit, (key) => {
      strictEqual(this.model.alive(key, nowMs), undefined);
      strictEqual(this.model.drop(key), true);
      gone.push(Buffer.from(key));
    });
    ok(looked >= gone.length);
    for (const key of gone) this.#changed(key);
    this.check();
    return looked;
  }

  evict(nowMs: number, limit: number): number {
    const gone: Buffer[] = [];
    const looked = this.store.evict(limit, nowMs, (key, hasExpired) => {
      strictEqual(hasExpired, this.model.alive(key, nowMs) === undefined);
      strictEqual(this.model.drop(key), true);
      gone.push(Buffer.from(key));
    });
    ok(looked >= gone.length && looked <= limit);
    ok(looked > 0 || limit === 0 || this.store.size === 0);
    for (const key of gone) this.#changed(key);
    this.check();
    return looked;
  }

  compact(limit: number): void {
    ok(this.store.compact(limit) <= limit);
    this.check();
  }

  /** Compacts fully, then asserts a bound on the remaining overhead. */
  drain(): void {
    // Repeat, because each call samples only some segments.
    for (let idle = 0; idle < 20;) idle = this.store.compact(1_000) === 0 ? idle + 1 : 0;
    this.check();
    this.#checkBytes(1.5, 8);
  }

  /** Goes through all entries, `limit` at a time; `between` may change them. */
  scan(limit: number, nowMs: number, between: () => void): void {
    const throughout = new Set<string>();
    for (const name of this.model.entries.keys()) {
      if (this.model.alive(name, nowMs) !== undefined) throughout.add(name);
    }
    this.#throughout = throughout;
    const seen = new Set<string>();
    for (let cursor = 0; ;) {
      const next = this.store.scan(cursor, limit, nowMs, (key, entry) => {
        const name = nameOf(key);
        strictEqual(seen.has(name), false);
        seen.add(name);
        this.#same(entry, this.model.alive(name, nowMs));
      });
      ok(next > cursor && next <= cursorEnd);
      cursor = next;
      if (cursor === cursorEnd) break;
      between();
    }
    this.#throughout = undefined;
    for (const name of throughout) ok(seen.has(name));
  }

  /** Starts a replica sync, unless one is in progress. */
  beginSync(segmentBytesMax: number): void {
    if (this.#replica !== undefined) return;
    this.#replica = new CheckedStore({ ...this.options, segmentBytesMax });
    this.#syncCursor = 0;
  }

  /** Transfers the next image. Once the sync is complete, detaches the replica and returns it. */
  stepSync(sizeBytes: number): CheckedStore | undefined {
    const replica = this.#replica;
    if (replica === undefined) return undefined;
    const { image, next } = this.store.image(this.#syncCursor, sizeBytes);
    ok(next > this.#syncCursor);
    ok(image.length > 0 || next === cursorEnd);
    replica.#apply(image, this.model);
    this.#syncCursor = next;
    if (next < cursorEnd) return undefined;
    this.#replica = undefined;
    strictEqual(replica.store.digest(), this.store.digest());
    deepStrictEqual(
      [replica.store.size, replica.store.sizeWithTtl],
      [this.store.size, this.store.sizeWithTtl],
    );
    return replica;
  }

  clear(): void {
    this.#replica?.clear();
    this.#replica = undefined;
    this.store.clear();
    this.model.clear();
    strictEqual(this.store.allocatedBytes, 0);
    this.check();
  }

  /** Cheap checks that run after every operation. */
  check(): void {
    const { store, model } = this;
    this.#sizeMax = model.size === 0 ? 0 : Math.max(this.#sizeMax, model.size);
    strictEqual(store.size, model.size);
    strictEqual(store.sizeWithTtl, model.sizeWithTtl);
    strictEqual(store.liveBytes, model.liveBytes);
    this.#checkBytes(2, 16);
  }

  /** Compares every entry with the model. */
  audit(): void {
    const { store, model } = this;
    this.check();
    const seen = new Set<string>();
    for (const [name, entry] of model.entries) this.#same(store.peek(keyOf(name), beforeAllMs), entry);
    for (let cursor = 0; cursor < cursorEnd;) {
      cursor = store.scan(cursor, 100, beforeAllMs, (key, entry) => {
        const name = nameOf(key);
        strictEqual(seen.has(name), false);
        seen.add(name);
        this.#same(entry, model.entries.get(name));
      });
    }
    strictEqual(seen.size, model.size);
  }

  /** A store that got the same entries one by one has the same digest. */
  checkDigest(): void {
    const other = new PartitionStore({ seed: this.options.seed, segmentBytesMax: 4_096 });
    for (const [name, { value, expiresAtMs, version, flags }] of this.model.entries) {
      other.set(keyOf(name), value, expiresAtMs, version, flags);
    }
    strictEqual(this.store.digest(), other.digest());
  }

  /**
   * Bounds the allocated memory by the sum of: the exact blocks of large entries; the index, at under 30
   * bytes per entry plus its minimum page sizes; and segments, at `factor` times their live bytes plus some
   * slack.
   */
  #checkBytes(factor: number, segmentsOfSlack: number): void {
    const { store, model, options } = this;
    const others = model.ownBlockBytes + model.longBytes + 30 * model.size + this.#sizeMax + 1_024;
    const log = factor * model.logBytes + segmentsOfSlack * options.segmentBytesMax;
    ok(store.allocatedBytes >= model.liveBytes);
    ok(
      store.allocatedBytes <= others + log,
      `${store.allocatedBytes} B for ${model.logBytes} B of records, ${model.ownBlockBytes} B of large entries, ${model.size} entries`,
    );
  }

  #apply(image: Buffer, from: StoreModel): void {
    this.store.apply(image);
    for (let at = 0; at < image.length; at += recordBytesAt(image, at)) {
      const keyFrom = at + headerBytesOf(image[at]!);
      const valueFrom = keyFrom + keyLengthAt(image, at);
      const name = nameOf(image.subarray(keyFrom, valueFrom));
      const value = Buffer.from(image.subarray(valueFrom, valueFrom + valueLengthAt(image, at)));
      const [expiresAtMs, version, flags] = [
        expiresAtMsAt(image, at),
        versionAt(image, at),
        flagsAt(image, at),
      ];
      this.#same({ value, expiresAtMs, version, flags }, from.entries.get(name));
      this.model.put(name, value, expiresAtMs, version, flags);
    }
    this.check();
  }

  #changed(key: Buffer): void {
    this.check();
    const entry = this.model.entries.get(nameOf(key));
    if (entry === undefined) this.#throughout?.delete(nameOf(key));
    const replica = this.#replica;
    if (replica === undefined) return;
    if (entry === undefined) replica.delete(key, beforeAllMs);
    else replica.set(key, entry);
  }

  #same(found: StoredEntry | undefined, wanted: ModelEntry | undefined): void {
    strictEqual(found !== undefined, wanted !== undefined);
    if (found === undefined || wanted === undefined) return;
    ok(found.value.equals(wanted.value));
    strictEqual(found.expiresAtMs, wanted.expiresAtMs);
    strictEqual(found.version, wanted.version);
    strictEqual(found.flags, wanted.flags);
  }
}

/** Asserts that the stores account for all allocated memory. */
export function checkMemory(memory: StoreMemory, stores: readonly CheckedStore[]): void {
  let allocatedBytes = 0;
  for (const { store, replica } of stores) {
    allocatedBytes += store.allocatedBytes + (replica?.store.allocatedBytes ?? 0);
  }
  strictEqual(memory.usedBytes, allocatedBytes);
}

/** Independent of the store's parser: a valid integer is one that JavaScript prints identically. */
function sumOf(text: string, delta: bigint): bigint | "not-an-integer" | "out-of-range" {
  let number: bigint;
  // A valid integer has at most 20 characters, including the sign.
  if (text.length > 20) return "not-an-integer";
  try {
    number = BigInt(text);
  } catch {
    return "not-an-integer";
  }
  const isCounter = `${number}` === text && number <= counterMax && number >= -counterMax - 1n;
  if (!isCounter) return "not-an-integer";
  const sum = number + delta;
  return sum > counterMax || sum < -counterMax - 1n ? "out-of-range" : sum;
}

/** A span of the bytes inside a larger buffer. */
function within(bytes: Uint8Array): Span {
  const around = Buffer.alloc(bytes.length + 5, 0x39);
  around.set(bytes, 3);
  return new Span().of(around, 3, 3 + bytes.length);
}
