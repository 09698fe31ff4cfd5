/** A near-cache entry: its content, size and lifetime. */
import { type Found, isNegative } from "../../engine/operations/types/entries.ts";
import type { Retained } from "../encoding/codec.ts";
import type { EntryRecord } from "../encoding/entry-record.ts";
import type { Validity } from "./near-tracker.ts";

/** An entry's overhead beyond its key and value: the object, its validity and its map slot. */
const entryBytes = 400;
/** Allows for 2% clock drift between nodes, so that a near-cache entry never outlives the owner's entry. */
const lifeShare = 0.98;

/** How much of an entry a read needs. A cached entry also serves reads of a lower level. */
export const Detail = { existence: 0, value: 1, record: 2 } as const;
export type Detail = (typeof Detail)[keyof typeof Detail];

export interface Content<V> {
  readonly detail: Detail;
  /** The decoded value. At most one of `value` and `encoded` is set. */
  readonly value?: V | undefined;
  readonly encoded?: Retained | undefined;
  /** The value isn't frozen, so each hit gets a copy. */
  readonly isCopied?: boolean;
  readonly record?: EntryRecord | undefined;
  readonly sizeBytes: number;
}

/** The entries of one namespace and serializer. Unregistered when empty, so that unused namespaces don't leak. */
export interface Group<V> {
  readonly prefix: string;
  readonly entries: Map<string, NearEntry<V>>;
  readonly registry: Registry<V>;
}

/** The groups of one serializer, by prefix. */
export type Registry<V> = Map<string, Group<V>>;

/** All entries have the same object shape, which keeps look-ups monomorphic. */
export class NearEntry<V> implements Content<V> {
  readonly validity: Validity;
  readonly name: string;
  readonly group: Group<V>;
  readonly detail: Detail;
  readonly isNegative: boolean;
  readonly value: V | undefined;
  readonly encoded: Retained | undefined;
  readonly isCopied: boolean;
  readonly record: EntryRecord | undefined;
  readonly sizeBytes: number;
  /** When the entry was requested and when it expires, on the monotonic clock. */
  readonly askedAtMs: number;
  readonly endsAtMs: number;
  /** The age and remaining TTL that the owner reported. The TTL is 0 if the entry is never refreshed early. */
  readonly #ageMs: number;
  readonly #ttlMs: number;
  isUsed = false;
  hits = 0;
  newer: NearEntry<unknown> | undefined = undefined;
  older: NearEntry<unknown> | undefined = undefined;

  constructor(
    name: string,
    group: Group<V>,
    validity: Validity,
    askedAtMs: number,
    found: Found,
    { detail, value, encoded, isCopied = false, record, sizeBytes }: Content<V>,
  ) {
    this.validity = validity;
    this.name = name;
    this.group = group;
    this.detail = detail;
    this.isNegative = isNegative(found);
    this.value = value;
    this.encoded = encoded;
    this.isCopied = isCopied;
    this.record = record;
    this.sizeBytes = entryBytes + 2 * name.length + 8 * validity.selectors.length + sizeBytes;
    this.askedAtMs = askedAtMs;
    this.endsAtMs = askedAtMs + usableMsOf(found) * lifeShare;
    this.#ageMs = found.ageMs ?? 0;
    this.#ttlMs = found.ageMs === undefined || this.isNegative ? 0 : found.ttlMs;
  }

  /** Whether the fraction `eager` of the lifetime of the owner's entry has passed. */
  isRefreshDue(nowMs: number, eager: number): boolean {
    return this.#ttlMs !== 0 && this.#ageMs + nowMs - this.askedAtMs >= eager * (this.#ageMs + this.#ttlMs);
  }
}

/** The time until the entry expires, or until a read must reach the owner to renew its idle timeout. */
function usableMsOf({ ttlMs, idleMs, lifeMs }: Found): number {
  if (ttlMs === 0) return Infinity;
  return ttlMs === lifeMs ? ttlMs : ttlMs - idleMs;
}
