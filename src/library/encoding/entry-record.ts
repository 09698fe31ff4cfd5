/** An entry with its metadata, in a form that outlives the reply and that callers can share. */
import type { Runtime } from "../../base/runtime.ts";
import type { Found } from "../../engine/operations/types/entries.ts";
import type { Retained } from "./codec.ts";
import { tagNamesOf } from "./schema-version.ts";
import { versionText } from "./versions.ts";

export interface EntryMetadata {
  readonly version: string;
  readonly tags: readonly string[];
  readonly isStale: boolean;
  readonly isExempt: boolean;
  /** The expiry time, if any, in Unix milliseconds. May be late by up to the duration of the read. */
  readonly expiresAt: number | undefined;
  /** The earliest time at which the entry may expire, on the monotonic clock. */
  readonly lastsUntilMs: number;
}

export interface EntryRecord extends EntryMetadata {
  readonly encoded: Retained;
}

/** Extracts the metadata of a reply that has just arrived. `askedAtMs` is the monotonic time of the request. */
export function metadataOf(found: Found, askedAtMs: number, runtime: Runtime): EntryMetadata {
  const { version, isStale, isExempt = false, ttlMs } = found;
  return {
    version: versionText(version),
    tags: tagNamesOf(found),
    isStale,
    isExempt,
    expiresAt: ttlMs === 0 ? undefined : Math.round(runtime.wallMs() + ttlMs),
    // The owner rounds the TTL up.
    lastsUntilMs: ttlMs === 0 ? Infinity : askedAtMs + ttlMs - 1,
  };
}
