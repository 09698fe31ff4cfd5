/** Keeps an application's calls away from the entries of locks and sessions, whose keys it might use for its own values. */
import { RingcacheError } from "../../base/errors.ts";
import type { Found } from "../../engine/operations/types/entries.ts";
import { Flag } from "../../storage/extension.ts";
import type { Span } from "../../storage/span.ts";

/** Locks are entries with this key prefix, within their namespace. */
export const lockPrefix = "lock:";
const separator = 0x3a;
const lockKey = /(?:^|:)lock:/;

/** Only the entry's flags tell for certain, because applications may use such keys while no lock has them. */
export function mayBeLock(key: string): boolean {
  return lockKey.test(key);
}

/** Like {@link mayBeLock}. It runs for every request, so it creates no string unless a colon follows a `k`. */
export function mayBeLockSpan(key: Span): boolean {
  const { bytes, from, to } = key;
  for (let i = from + 4; i < to; i++) {
    if (bytes[i] === separator && bytes[i - 1] === 0x6b) return mayBeLock(key.latin1);
  }
  return false;
}

/** Throws KEY_INVALID. */
export function refuseLock(found: Found | undefined): void {
  if (isLock(found)) throw lockConflict();
}

export function isLock(found: Found | undefined): boolean {
  return found !== undefined && (found.flags & Flag.pinned) !== 0;
}

export function lockConflict(): RingcacheError {
  return new RingcacheError(
    "KEY_INVALID",
    `a lock and a value can't share a key: lock(NAME) uses "${lockPrefix}NAME", so give your values another prefix`,
  );
}

export function sessionConflict(prefix: string): RingcacheError {
  return new RingcacheError(
    "KEY_INVALID",
    `keys that start with "${prefix}" belong to the session store: use its methods, or give your values another prefix`,
  );
}
