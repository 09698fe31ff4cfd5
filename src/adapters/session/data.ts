/** The parts of a session that the store reads. */
import { dateOf, wallMsOf } from "../../base/runtime.ts";

/** `cookie.expires` is a string once the session has been stored as JSON. */
export interface SessionData {
  readonly cookie?: {
    readonly expires?: ReturnType<typeof dateOf> | string | null;
    readonly originalMaxAge?: number | null;
    readonly sameSite?: unknown;
    toJSON?(key?: string): object;
  };
  /** `@fastify/session` 11.2 regenerates a session in place, by changing `generation`. */
  readonly __fastifySessionMetadata?: { readonly generation?: string };
}

/** A cookie's expiry settings, each 0 if it has none. */
export interface Lifetime {
  readonly maxAgeMs: number;
  readonly expiresAtMs: number;
}

/** The tolerance for comparing `expires` and `originalMaxAge`, which the libraries derive from each other and the clock. */
export const driftMsMax = 100;
const libraryFields = ["cookie", "__fastifySessionMetadata"];

export function lifetimeOf(data: SessionData): Lifetime {
  const expiresAtMs = expiryOf(data);
  // `new Date(0)` expires a cookie. It becomes -1, because 0 means no expiry.
  return {
    maxAgeMs: data.cookie?.originalMaxAge || 0,
    expiresAtMs: expiresAtMs === 0 ? -1 : (expiresAtMs ?? 0),
  };
}

/** The cookie's expiry in Unix milliseconds. */
function expiryOf({ cookie }: SessionData): number | undefined {
  if (!cookie?.expires) return undefined;
  return typeof cookie.expires === "string" ? wallMsOf(cookie.expires) : cookie.expires.valueOf();
}

export function haveSameMaxAge(one: Lifetime, other: Lifetime): boolean {
  return Math.abs(one.maxAgeMs - other.maxAgeMs) <= driftMsMax;
}

/** Whether a cookie has the same positive `maxAge` as `before`, and an expiry that is no earlier. */
export function isSameOrRenewed(now: Lifetime, before: Lifetime): boolean {
  return (
    now.maxAgeMs > 0 && haveSameMaxAge(now, before) && now.expiresAtMs >= before.expiresAtMs - driftMsMax
  );
}

/** A touch extends the entry without rewriting it, so a cookie with a `maxAge` takes its expiry from the entry. */
export function withExpiry(data: SessionData, expiresAtMs = 0): SessionData {
  if (!data.cookie?.originalMaxAge || (expiryOf(data) ?? expiresAtMs) >= expiresAtMs) return data;
  return { ...data, cookie: { ...data.cookie, expires: dateOf(expiresAtMs).toISOString() } };
}

export function generationOf(data: SessionData): string | undefined {
  return data.__fastifySessionMetadata?.generation;
}

export function isEmpty(data: SessionData): boolean {
  return Object.entries(data).every(([name, value]) => libraryFields.includes(name) || value === undefined);
}

/** Whether this is a library's `request.session`, as opposed to data that the application passes to the store. */
export function isRequestSession(data: object): boolean {
  return "save" in data && typeof data.save === "function";
}
