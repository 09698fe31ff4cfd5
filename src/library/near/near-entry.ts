/** A near-cache entry: its content, size and lifetime. */
import { type Found, isNegative } from "../../engine/operations/types/entries.ts";
import type { Retained } from "../encoding/codec.ts";
import type { EntryRecord } from "../encoding/entry-record.ts";
import { tagNamesOf } from "../encoding/schema-version.ts";
import type { Validity } from "./near-tracker.ts";

/** An entry's overhead beyond its key and value: the object, its validity and its map slot. */
const entryBytes = 400;
const tagOverheadBytes = 32;
const noTags: readonly string[] = [];
/** Allows for 2% clock drift between nodes, so that a near-cache entry never outlives the owner's entry. */
const lifeShare = 0.98;

/** How much of an entry a read needs. A cached entry also serves reads of a lower level. */
export const Detail = { existence: 0, value: 1, record: 2 } as const;
export type Detail = (typeof Detail)[keyof typeof Detail];

/** What a load demands of an entry, beyond its validity. */
export interface Wanted {
  /** An entry is a miss once this fraction of its lifetime has passed. */
  readonly eager?: number | undefined;
  /** An entry that lacks one of these tags is a miss. */
  readonly tags?: readonly string[] | undefined;
}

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
  readonly #tags: readonly string[];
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
    this.#tags = record?.tags ?? (found.tags.length === 0 ? noTags : tagNamesOf(found));
    const tagsBytes = this.#tags.reduce((sum, tag) => sum + tagOverheadBytes + 2 * tag.length, 0);
    this.sizeBytes = entryBytes + 2 * name.length + 8 * validity.selectors.length + tagsBytes + sizeBytes;
    this.askedAtMs = askedAtMs;
    this.endsAtMs = askedAtMs + usableMsOf(found) * lifeShare;
    this.#ageMs = found.ageMs ?? 0;
    this.#ttlMs = found.ageMs === undefined || this.isNegative ? 0 : found.ttlMs;
  }

  suits({ eager, tags }: Wanted, nowMs: number): boolean {
    if (eager !== undefined && this.#isRefreshDue(nowMs, eager)) return false;
    return tags === undefined || (Array.isArray(tags) && tags.every((tag) => this.#tags.includes(tag)));
  }

  /** Whether the fraction `eager` of the lifetime of the owner's entry has passed. */
  #isRefreshDue(nowMs: number, eager: number): boolean {
    return this.#ttlMs !== 0 && this.#ageMs + nowMs - this.askedAtMs >= eager * (this.#ageMs + this.#ttlMs);
  }
}

/** The time until the entry expires, or until a read must reach the owner to renew its idle timeout. */
function usableMsOf({ ttlMs, idleMs, lifeMs }: Found): number {
  if (ttlMs === 0) return Infinity;
  return ttlMs === lifeMs ? ttlMs : ttlMs - idleMs;
}
