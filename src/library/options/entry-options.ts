/** The options that an entry is stored with: its expiry, stale period and tags. */

import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import {
  type Duration,
  describedDuration,
  durationMs,
  durationOf,
  requireDuration,
} from "../../config/durations.ts";
import { described, isPlainObject, requireOptions, withDefaults } from "../../config/options.ts";
import { fromNow } from "../../engine/keyspace/expiry.ts";
import { expiresAtMsMax } from "../../engine/keyspace/limits.ts";
import type { Found, Put } from "../../engine/operations/types/entries.ts";
import { tagBytesMax, tagsMax } from "../../storage/extension.ts";
import { type CallOptions, callOptionNames } from "./calls.ts";

export interface EntryOptions {
  /** Time to live. Omitted or 0 means no expiry, as does `Infinity` in `defaults`. */
  readonly ttl?: Duration;
  /** Maximum random time added to the ttl, so that entries stored together don't expire together. */
  readonly jitter?: Duration;
  /** Expires the entry after this long without a read, or up to an eighth later. The `ttl` still applies. */
  readonly idle?: Duration;
  /** How long the entry is kept as a stale value after its `ttl`. */
  readonly stale?: Duration;
  /** Tags for `invalidateTag`, in addition to those of the `defaults`: up to 64 strings of at most 255 bytes each, or 63 with a `version`. */
  readonly tags?: readonly string[];
}

/** Stores only if the entry is absent, is present, or still has the version returned by `entry()`. */
export type Condition = "absent" | "present" | { readonly version: string };

export interface SetOptions extends EntryOptions, CallOptions {}

export const entryOptionNames = [
  "ttl",
  "jitter",
  "idle",
  "stale",
  "tags",
] as const satisfies (keyof EntryOptions)[];
const setOptionNames: readonly string[] = [...entryOptionNames, ...callOptionNames];
const conditionalOptionNames: readonly string[] = [...setOptionNames, "if"];
const none: Put = {};

/** Options for an entry that lives exactly this long, whatever the defaults of the cache are. */
export function exactly(seconds: number): EntryOptions {
  return { ttl: durationOf(seconds), jitter: 0, idle: 0, stale: 0 };
}

export function setOptionNamesOf(method: string): readonly string[] {
  return method === "set" ? conditionalOptionNames : setOptionNames;
}

/** Validates the method's options and merges them over the defaults. Throws OPTION_INVALID and TTL_INVALID. */
export function putWith(
  options: SetOptions | undefined,
  defaults: EntryOptions | undefined,
  method: string,
  runtime: Runtime,
): Put {
  if (options !== undefined) requireOptions(options, setOptionNamesOf(method), method, "{ ttl: 60 }");
  if (defaults !== undefined) return putFrom(overDefaults<EntryOptions>(defaults, options), runtime);
  return options === undefined ? none : putFrom(options, runtime);
}

/** The options of a call that reads them later, when the caller may have reused the object or its tags. */
export function snapshotOf<T extends EntryOptions | undefined>(options: T): T {
  if (!isPlainObject(options)) return options;
  return Array.isArray(options.tags) ? { ...options, tags: [...options.tags] } : { ...options };
}

/** Merges options over defaults. Tags add up, so that a namespace's tag invalidates all its entries. */
export function overDefaults<T extends EntryOptions>(defaults: T | undefined, options: T | undefined): T {
  const merged = withDefaults(defaults?.ttl === Infinity ? { ...defaults, ttl: 0 } : defaults, options);
  const tags = tagsOverDefaults(defaults?.tags, options?.tags);
  return tags === merged.tags ? merged : { ...merged, tags };
}

/** Invalid `tags` are returned as they are, for {@link tagBytesOf} to refuse. */
export function tagsOverDefaults(
  defaults: EntryOptions["tags"],
  tags: EntryOptions["tags"],
): EntryOptions["tags"] {
  if (tags === undefined) return defaults;
  return defaults !== undefined && Array.isArray(tags) ? [...new Set([...defaults, ...tags])] : tags;
}

/** Throws OPTION_INVALID and TTL_INVALID. */
export function putFrom({ ttl = 0, jitter, idle, stale, tags }: EntryOptions, runtime: Runtime): Put {
  const lifeMs = lifeMsOf(ttl, jitter, runtime);
  const expiry = lifeMs === 0 ? 0 : fromNow(lifeMs);
  if (idle === undefined && stale === undefined && tags === undefined) return { expiry };
  return {
    expiry,
    idleMs: idle === undefined ? 0 : requireDuration(idle, "idle"),
    // Kept even without a TTL, because `expire` can still make the entry stale.
    staleMs: stale === undefined ? 0 : requireDuration(stale, "stale"),
    tags: tags === undefined ? [] : tagBytesOf(tags),
  };
}

function lifeMsOf(ttl: Duration, jitter: Duration | undefined, runtime: Runtime): number {
  const ttlMs = durationMs(ttl);
  const jitterMs = jitter === undefined ? 0 : requireDuration(jitter, "jitter");
  if (ttlMs === 0) return 0;
  if (runtime.wallMs() + ttlMs + jitterMs <= expiresAtMsMax) {
    return jitterMs === 0 ? ttlMs : ttlMs + Math.floor(runtime.random() * (jitterMs + 1));
  }
  throw new RingcacheError(
    "TTL_INVALID",
    `ttl must be a non-negative number of seconds within the date range, or a duration such as "10m", not ${describedDuration(ttl)}`,
  );
}

/** Throws OPTION_INVALID. */
export function tagBytesOf(tags: readonly string[]): Buffer[] {
  if (!Array.isArray(tags) || tags.length > tagsMax) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `tags must be an array of at most ${tagsMax} strings, not ${Array.isArray(tags) ? `${tags.length} of them` : described(tags)}`,
    );
  }
  return [...new Set(tags)].map(tagBytes);
}

/** Throws OPTION_INVALID. */
export function tagBytes(tag: string): Buffer {
  const mayFit = typeof tag === "string" && tag.length <= tagBytesMax;
  const bytes = mayFit && tag.isWellFormed() ? Buffer.from(tag) : undefined;
  if (bytes !== undefined && bytes.length > 0 && bytes.length <= tagBytesMax) return bytes;
  throw new RingcacheError(
    "OPTION_INVALID",
    `a tag must be a string of 1 to ${tagBytesMax} bytes, not ${described(tag)}`,
  );
}

/** Carries over the entry's expiry settings and tags, unless `options` overrides them. Returns a new object. */
export function preservedOptionsOf(found: Found, put: Put, options: SetOptions = {}): Put {
  const { expiry = 0, idleMs = 0, staleMs = 0, tags = [] } = put;
  const keptExpiry = found.lifeMs === 0 ? 0 : fromNow(found.lifeMs);
  // Spreading objects would take a quarter of a local update's time.
  return {
    expiry: options.ttl === undefined ? keptExpiry : expiry,
    idleMs: options.idle === undefined ? found.idleMs : idleMs,
    staleMs: options.stale === undefined ? found.staleMs : staleMs,
    tags: options.tags === undefined ? found.tags : tags,
    isExempt: found.isExempt === true || put.isExempt === true,
    isCounter: found.isCounter === true,
  };
}
