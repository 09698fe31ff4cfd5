/**
 * Tells a session that has been stored from a new one: both libraries save either with the same call. A record lives as
 * long as the session object, however long its request runs.
 */
import { systemRuntime } from "../../base/runtime.ts";
import { type Lifetime, lifetimeOf, type SessionData } from "./data.ts";
import { isFromCookie, makeTraceable, requestOf, sourceOf } from "./fastify.ts";
import type { StoredSession } from "./stored-session.ts";
import type { Login } from "./users.ts";

export interface Origin {
  readonly id: string;
  /** False if this request created the session. */
  readonly isLoaded: boolean;
  /** When the session was loaded or created, in Unix milliseconds. */
  readonly atMs: number;
  /** The cookie's lifetime as this request last read or wrote it. */
  lifetime: Lifetime;
  /** The entry that this request loaded, until it writes another. */
  stored?: StoredSession | undefined;
  /** Set while the first save is in flight. Never rejects. */
  creating?: Promise<unknown> | undefined;
}

export class Origins {
  /** Keyed by the stored data, the session object or the Fastify request. */
  readonly #origins = new WeakMap<object, Origin>();
  /** Keyed by the stored data or the Express request. */
  readonly logins: WeakMap<object, Login> = new WeakMap();
  #hasLoaded = false;
  #hasTraced = false;

  /** Looks up a session's origin. Undefined for a new session, and for data that is copied to another id. */
  of(id: string, session: SessionData): Origin | undefined {
    for (const holder of [session, sourceOf(session), requestOf(session)]) {
      const origin = holder && this.#origins.get(holder);
      if (origin?.id === id) return origin;
    }
    // A fallback for `@fastify/session` versions on which `makeTraceable` fails. It is inexact if an id is reused.
    if (!this.#hasLoaded || this.#hasTraced || !isFromCookie(session)) return undefined;
    return { id, isLoaded: true, atMs: 0, lifetime: { ...lifetimeOf(session), expiresAtMs: 0 } };
  }

  /** The login with which the request of a session began, even if it has regenerated its session since. */
  loginOf(session: object): Login | undefined {
    return this.logins.get(sourceOf(session) ?? Reflect.get(session, "req"));
  }

  recordLoaded(id: string, data: SessionData, stored?: StoredSession, login?: Login): void {
    this.#hasLoaded = true;
    if (login !== undefined) this.logins.set(data, login);
    this.#origins.set(data, originOf(id, data, true, stored));
    makeTraceable(data, () => {
      this.#hasTraced = true;
    });
  }

  /** Records that the `session` of an Express request was built from `data`. */
  recordDerived(session: object, data: object, request: object): void {
    const [origin, login] = [this.#origins.get(data), this.logins.get(data)];
    if (origin !== undefined) this.#origins.set(session, origin);
    if (login !== undefined) this.logins.set(request, login);
  }

  /** Records a session's first save. If `write` fails, the session is new again, so that the application can retry. */
  recordCreated(id: string, session: SessionData, write: Promise<unknown>): void {
    const origin = originOf(id, session, false);
    const holders = [session, requestOf(session) ?? session];
    for (const holder of holders) this.#origins.set(holder, origin);
    origin.creating = write.then(
      () => {
        origin.creating = undefined;
      },
      () => {
        for (const holder of holders) this.#origins.delete(holder);
      },
    );
  }
}

function originOf(id: string, data: SessionData, isLoaded: boolean, stored?: StoredSession): Origin {
  const atMs = systemRuntime.wallMs();
  const { maxAgeMs, expiresAtMs } = lifetimeOf(data);
  // The expiry is capped because the clock of the process that wrote the cookie may be ahead.
  return {
    id,
    isLoaded,
    atMs,
    stored,
    lifetime: { maxAgeMs, expiresAtMs: Math.min(expiresAtMs, atMs + maxAgeMs) },
  };
}
