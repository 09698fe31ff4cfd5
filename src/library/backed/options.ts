/** The options of `backedCache`, and the values that its two functions exchange. */
import { AsyncResource } from "node:async_hooks";
import { RingcacheError } from "../../base/errors.ts";
import { type Duration, requireDuration } from "../../config/durations.ts";
import { described, requireFunction, requireOptions } from "../../config/options.ts";
import { fromNow } from "../../engine/keyspace/expiry.ts";
import type { Serializer } from "../encoding/serializers.ts";

/** A write that the database may not have yet. */
export interface UnsavedChange<V> {
  readonly key: string;
  /** Absent for a delete. */
  readonly value?: V;
  /** The time of the write, as 25 digits. A later write of the key has a greater version, whether compared as text or as a number. */
  readonly version: string;
  /** @internal Only a {@link Table} gets the remaining fields. This is the version of a delete that this change has replaced. */
  readonly deletedVersion?: string | undefined;
  /** @internal The version with which the entry became unsaved, from feature level 11 on. */
  readonly firstVersion?: string | undefined;
  /** @internal The `Origin` of that version. */
  readonly origin?: number | undefined;
  /** @internal The serialized value. Unless the application has wrapped the table's `save`, it replaces `value`. */
  readonly bytes?: Buffer;
}

/** Safe integers and BigInts stand for their digits. */
export type BackedKey = string | number | bigint;

/** @internal Names the option that holds a {@link Table}. Shared by all copies of this package. */
export const tableOption: unique symbol = Symbol.for("ringcache.table");

/** @internal The `cause` of the error for a write to a column whose row doesn't exist. */
export const missingRow = "missing row";

/**
 * @internal The result of a write, in a form that only its table's `serializer` and `readValue` take. It is a promise if the
 * database must check a value, which may reject with FIELD_INVALID or FACTORY_FAILED.
 */
export type Merged<V> = V | Promise<V>;

/** @internal The value of a `set`, as it was at the call. */
export interface TableSet<V> {
  readonly sizeBytes: number;
  /** The result, if it doesn't depend on the key's cached value. */
  readonly whole: V | undefined;
  /** Throws FIELD_INVALID. */
  over(before: V | undefined): Merged<V>;
}

/** @internal What `postgresTable` adds to `load` and `save`. Its `save` resolves with the keys whose rows differ from their values. */
export interface Table<V> {
  readonly serializer: Serializer<V>;
  /** These two are the options, unless the application has wrapped them. */
  readonly load: unknown;
  readonly save: unknown;
  /** Like `load`, but returns the values in their {@link Merged} form, which is faster to encode. */
  loadStored(keys: string[]): Promise<ReadonlyMap<string, V | undefined>>;
  /** The names of the table and of the value's column. */
  readonly id: string;
  /** False if one column is the value. */
  readonly hasRows: boolean;
  /** Names the table, the column, the database and its server. It changes if the pool reaches another server. */
  readonly source: string;
  /** Without {@link hasRows}: up to this absolute value, the column certainly takes an integer. */
  readonly sumMax: number;
  /** Undefined if the table's definition has been read, which the other members require. */
  prepare(isWrite: boolean): Promise<unknown> | undefined;
  /** Reads the definition again. */
  refresh(): Promise<unknown>;
  /** The only spelling of the key. Throws KEY_INVALID. */
  keyOf(key: string): string;
  /** Whether a row has exactly the table's columns. Always true without {@link hasRows}. */
  hasColumnsOf(value: V): boolean;
  /** The serialized value of a saved entry, from which an update's changes are counted. */
  asSaved(bytes: Buffer): Buffer;
  /** This and the next two throw FIELD_INVALID for a write that the table would never take. */
  setOf(key: string, value: V): TableSet<V>;
  /** For the result of an update's callback. */
  updated(key: string, value: V, before: V | undefined): Merged<V>;
  requireDelete(): void;
  /** What a read of a {@link Merged} result returns. */
  readValue(merged: V): V | undefined;
  /** Asks the database. Without {@link hasRows}, rejects with KEY_INVALID if the row is missing. */
  hasValue(key: string): Promise<boolean>;
}

export interface BackedCacheOptions<V> {
  /** Reads the keys from the primary database, and omits those without a value. It may take up to 10 s. */
  load(keys: string[]): ReadonlyMap<string, V | undefined> | PromiseLike<ReadonlyMap<string, V | undefined>>;
  /**
   * Writes up to 500 changes, which have distinct keys and are sorted by key. A change may arrive late or more than
   * once, so apply a change only if its version is greater than the row's version, even if the row has been deleted. It
   * may take up to 30 s. Without it, the backed cache only reads.
   */
  save?(changes: UnsavedChange<V>[]): unknown;
  /** How long a write may wait for others before it is saved, at most 24 h. Default: 1 s. */
  readonly delay?: Duration;
  /** How long an entry stays in the cache after it was loaded or saved. Default: until it is evicted. */
  readonly ttl?: Duration;
  /** @internal */
  readonly [tableOption]?: Table<V>;
}

/** @internal */
export interface BackedRules<V> extends Required<Pick<BackedCacheOptions<V>, "load" | "save">> {
  /** Its `save` throws. */
  readonly isReadOnly: boolean;
  readonly table: Table<V> | undefined;
  /** Whether `save` is the table's own, which needs no decoded values. */
  readonly savesBytes: boolean;
  readonly delayMs: number;
  /** That of saved entries: see `engine/keyspace/expiry.ts`. */
  readonly expiry: number;
}

const nameBytesMax = 255;

/** @internal Throws OPTION_INVALID and TTL_INVALID. */
export function backedRulesOf<V>(options: BackedCacheOptions<V>): BackedRules<V> {
  requireOptions(options, ["load", "save", "delay", "ttl"], "backedCache", "{ load, save }");
  requireFunction(options.load, "load");
  const { save = refuseSave, delay = 1, ttl = 0 } = options;
  requireFunction(save, "save");
  const ttlMs = requireDuration(ttl, "ttl", { code: "TTL_INVALID" });
  // Both work for many callers, so they must not join the transaction that one caller keeps in its async context.
  const context = new AsyncResource("ringcache.backedCache");
  const table = options[tableOption];
  const load = options.load === table?.load ? table.loadStored : options.load;
  return {
    load: (keys) => context.runInAsyncScope(load, options, keys),
    save: (changes) => context.runInAsyncScope(save, options, changes),
    isReadOnly: save === refuseSave,
    table,
    savesBytes: save === table?.save,
    delayMs: Math.max(requireDuration(delay, "delay", { maxMs: 86_400_000 }), 1),
    expiry: ttlMs === 0 ? 0 : fromNow(ttlMs),
  };
}

export function refuseSave(): never {
  throw new RingcacheError(
    "OPTION_INVALID",
    "this backed cache only reads, because it was defined without save",
  );
}

/** The name after the prefix of its namespace. Throws OPTION_INVALID. */
export function fullNameOf(prefix: string, name: string): string {
  const isText = typeof name === "string" && name !== "" && name.isWellFormed();
  if (isText && Buffer.byteLength(prefix + name) <= nameBytesMax) return prefix + name;
  const message = `the name of a backed cache must be a string of 1 to ${nameBytesMax} bytes, including its namespace, not ${described(name)}`;
  throw new RingcacheError("OPTION_INVALID", message);
}
