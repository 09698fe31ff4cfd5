/**
 * Computes the TTL of a session's entry. Once the TTL falls below a sliding lifetime, it is reset to that lifetime plus a
 * *slack*. No session therefore ends early, and requests within the slack write nothing.
 */
import { systemRuntime } from "../../base/runtime.ts";
import type { EntryRecord } from "../../library/encoding/entry-record.ts";
import type { Renewal } from "../../library/session-backend.ts";
import { driftMsMax, haveSameMaxAge, isSameOrRenewed, type Lifetime, lifetimeOf } from "./data.ts";
import { decodeSession, type StoredSession } from "./stored-session.ts";

const defaultSlackShare = 0.01;
const defaultSlackMsMax = 60_000;
/** Allows for the time between a read and the library's check of the cookie's expiry. */
const checkDelayMsMax = 10_000;
/** The minimum TTL to defer a renewal: time for its batch and a failover, and a share that bounds the loss in a crash. */
const deferral = { leftMsMin: 10_000, leftShareMin: 0.5 };

/** In all methods, `cookie` is the lifetime to store, and `before` the one that the request last read or wrote. */
export class Renewals {
  readonly #ttlMs: number;
  readonly #slackMs: number | undefined;

  /** `ttlMs` is the lifetime of a session whose cookie has no expiry. */
  constructor(ttlMs: number, slackMs: number | undefined) {
    this.#ttlMs = ttlMs;
    this.#slackMs = slackMs;
  }

  /** The TTL without slack. Not positive if the cookie has expired. */
  exactMsOf({ expiresAtMs }: Lifetime): number {
    return expiresAtMs === 0 ? this.#ttlMs : expiresAtMs - systemRuntime.wallMs();
  }

  /** The TTL for a write. Not positive if the session has ended. */
  ttlMsOf(cookie: Lifetime, before?: Lifetime, stored?: StoredSession): number {
    if (cookie.expiresAtMs === 0) return this.#withSlack(this.#ttlMs);
    const exactMs = this.exactMsOf(cookie);
    const isSliding = cookie.maxAgeMs > 0 && exactMs > 0 && exactMs <= cookie.maxAgeMs + driftMsMax;
    // Only a renewed expiry gets slack. Any other may derive from the entry's, so the slack would accumulate.
    const isRenewed =
      before === undefined || !haveSameMaxAge(cookie, before) || cookie.expiresAtMs > before.expiresAtMs;
    const ttlMs = isSliding && isRenewed ? exactMs + this.#slackMsOf(cookie.maxAgeMs) : exactMs;
    const expiresAt = stored?.record.expiresAt;
    if (before === undefined || expiresAt === undefined || !isSameOrRenewed(cookie, before)) return ttlMs;
    // Other requests may have extended the entry since this one computed its cookie's expiry.
    return Math.max(ttlMs, Math.min(expiresAt - systemRuntime.wallMs(), this.#withSlack(before.maxAgeMs)));
  }

  /** Whether the entry lasts as long as the cookie needs, and no longer than a renewal would make it. */
  covers({ record, lifetime }: StoredSession, cookie: Lifetime, before: Lifetime = cookie): boolean {
    const { expiresAt } = record;
    if (expiresAt === undefined) return false;
    const hasExpiry = cookie.expiresAtMs !== 0;
    if (hasExpiry && cookie.maxAgeMs === 0)
      return cookie.expiresAtMs === lifetime.expiresAtMs && expiresAt >= cookie.expiresAtMs - driftMsMax;
    if (hasExpiry && !isSameOrRenewed(cookie, before)) return false;
    const leftMs = leftMsOf(record);
    const leftMsMax = this.#withSlack(hasExpiry ? cookie.maxAgeMs : this.#ttlMs) + driftMsMax;
    return leftMs >= this.exactMsOf(cookie) && leftMs <= leftMsMax;
  }

  /** The renewal that a sliding lifetime needs. Undefined if none is due, or if it can't run in the background. */
  dueRenewal(key: string, stored: StoredSession, cookie: Lifetime, before: Lifetime): Renewal | undefined {
    if (this.#slackMs === 0 || !(cookie.expiresAtMs === 0 || isSameOrRenewed(cookie, before)))
      return undefined;
    const leftMs = leftMsOf(stored.record);
    const neededMs = this.exactMsOf(cookie);
    if (leftMs >= neededMs || leftMs < Math.max(neededMs * deferral.leftShareMin, deferral.leftMsMin))
      return undefined;
    const nowMs = systemRuntime.wallMs();
    const appliesTo = (record: EntryRecord): boolean => {
      const lifetime = lifetimeOf(decodeSession(record, key));
      const hasSameSettings =
        cookie.expiresAtMs === 0 ? lifetime.expiresAtMs === 0 : haveSameMaxAge(lifetime, cookie);
      const wasShortened = (record.expiresAt ?? Infinity) < nowMs + leftMs - driftMsMax;
      return hasSameSettings && !wasShortened && systemRuntime.wallMs() + leftMsOf(record) < nowMs + neededMs;
    };
    return {
      key,
      version: stored.record.version,
      untilMs: nowMs + this.ttlMsOf(cookie, before, stored),
      appliesTo,
    };
  }

  /**
   * The expiry that the entry implies for a cookie with a `maxAge`. It omits the slack until the end is near: requests may
   * have used the slack up, and `@fastify/session` ends a session whose cookie has expired.
   */
  cookieExpiryOf({ record: { expiresAt = 0 }, lifetime }: StoredSession): number {
    const earliestMs = expiresAt - this.#slackMsOf(lifetime.maxAgeMs);
    return earliestMs > systemRuntime.wallMs() + checkDelayMsMax ? earliestMs : expiresAt;
  }

  #withSlack(lifetimeMs: number): number {
    return lifetimeMs + this.#slackMsOf(lifetimeMs);
  }

  #slackMsOf(lifetimeMs: number): number {
    return this.#slackMs ?? Math.min(Math.floor(lifetimeMs * defaultSlackShare), defaultSlackMsMax);
  }
}

/** A lower bound of the entry's TTL. */
function leftMsOf({ expiresAt = Infinity, lastsUntilMs }: EntryRecord): number {
  return Math.min(expiresAt - systemRuntime.wallMs(), lastsUntilMs - systemRuntime.monotonicMs());
}
