/**
 * ringcache as a store of express-session and `@fastify/session`.
 *
 * ```ts
 * import { RingcacheSessionStore } from "ringcache/session";
 * app.use(session({ secret, store: new RingcacheSessionStore(cache), resave: false, saveUninitialized: false }));
 * ```
 */
import { EventEmitter } from "node:events";
import { RingcacheError } from "../base/errors.ts";
import { dateOf, microtask, systemRuntime, wallMsOf } from "../base/runtime.ts";
import { described, requireOptions } from "../config/options.ts";
import type { Cache } from "../library/cache.ts";
import { type Duration, requireDuration } from "../library/options/durations.ts";
import { exactly } from "../library/options/entry-options.ts";

export interface SessionStoreOptions {
  /** The cache namespace that holds the sessions. Default: `"session"`. */
  readonly namespace?: string;
  /** How long a session whose cookie has no expiry outlives its last request. Default: one day. */
  readonly ttl?: Duration;
  /** Whether sessions may be evicted like cached values. Default: false. */
  readonly evict?: boolean;
}

type Callback<T = void> = (error: Error | null, result?: T) => void;

/** The fields that the store reads. Stored as JSON, `expires` is a string. */
interface SessionData {
  readonly cookie?: {
    readonly expires?: ReturnType<typeof dateOf> | string | null;
    readonly originalMaxAge?: number | null;
  };
}

/** The classes of express-session, which is not a dependency. */
interface SessionClasses {
  readonly Session: new (request: object, data: object) => object;
  /** The prototype is kept instead of the class, because it has no `constructor` property. */
  readonly cookiePrototype: object;
}

export class RingcacheSessionStore extends EventEmitter {
  /** Set by express-session: gives the request a new, empty session. */
  declare generate?: (request: object) => void;
  readonly #sessions: Cache<SessionData>;
  readonly #ttlMs: number;
  #classes: SessionClasses | undefined;

  /** The application closes the cache. Throws OPTION_INVALID. */
  constructor(cache: Cache<never> | Cache, options: SessionStoreOptions = {}) {
    super();
    if (typeof cache?.namespace !== "function") {
      throw new RingcacheError(
        "OPTION_INVALID",
        `RingcacheSessionStore takes a cache, not ${described(cache)}`,
      );
    }
    requireOptions(options, ["namespace", "ttl", "evict"], "RingcacheSessionStore", '{ ttl: "30m" }');
    const { namespace = "session", ttl = "1d", evict = false } = options;
    this.#ttlMs = requireDuration(ttl, "ttl", { minMs: 1 });
    this.#sessions = (cache as Cache).namespace(namespace, {
      serializer: "json",
      evict,
      near: false,
      failFast: true,
    });
  }

  get<Data>(id: string, callback: Callback<Data | null>): void {
    settle(
      this.#read(id).then((data) => (data as Data | undefined) ?? null),
      callback,
    );
  }

  set(id: string, data: object, callback?: Callback): void {
    const ttlMs = this.#ttlMsOf(data);
    if (ttlMs <= 0) this.destroy(id, callback);
    else settle(this.#sessions.set(id, data, { ...exactly(ttlMs / 1_000), tags: [] }), callback);
  }

  /** Extends the session's life. It neither overwrites the data of a concurrent request nor undoes a logout. */
  touch(id: string, data: object, callback?: Callback): void {
    const ttlMs = this.#ttlMsOf(data);
    if (ttlMs <= 0) this.destroy(id, callback);
    else settle(this.#sessions.touch(id, ttlMs / 1_000).then(nothing), callback);
  }

  destroy(id: string, callback?: Callback): void {
    settle(this.#sessions.delete(id).then(nothing), callback);
  }

  /** All sessions, by id. */
  all<Data>(callback: Callback<Record<string, Data>>): void {
    settle(collect(this.#sessions.entries()).then(Object.fromEntries), callback);
  }

  length(callback: Callback<number>): void {
    settle(
      collect(this.#sessions.keys()).then(({ length }) => length),
      callback,
    );
  }

  clear(callback?: Callback): void {
    settle(this.#sessions.clear(), callback);
  }

  /** Called by express-session. */
  regenerate(request: { readonly sessionID: string }, callback: Callback): void {
    this.destroy(request.sessionID, (error) => {
      this.generate?.(request);
      callback(error);
    });
  }

  /** Part of express-session's store interface: the session with that id, outside a request. */
  load<Session>(id: string, callback: Callback<Session>): void {
    const request = { sessionID: id, sessionStore: this, headers: {} };
    settle(
      this.#read(id).then((data) => data && this.createSession<Session>(request, data)),
      callback,
    );
  }

  /** Called by express-session: turns stored data into the request's session. */
  createSession<Session>(request: object, data: object): Session {
    this.#classes ??= this.#classesOf(request);
    const { cookiePrototype, Session } = this.#classes;
    const { expires = null, originalMaxAge = null, ...attributes } = (data as SessionData).cookie ?? {};
    // Setting `expires` changes `originalMaxAge`, so that comes last.
    const times = { expires: typeof expires === "string" ? dateOf(expires) : expires, originalMaxAge };
    const session = new Session(request, {
      ...data,
      cookie: Object.assign(Object.create(cookiePrototype), { path: "/", httpOnly: true }, attributes, times),
    });
    Object.assign(request, { session });
    return session as Session;
  }

  /** `touch` extends the entry without rewriting it, so a rolling cookie takes its expiry from the entry. */
  async #read(id: string): Promise<SessionData | undefined> {
    const entry = await this.#sessions.entry(id);
    if (entry === undefined || entry.isStale) return undefined;
    const { value: data, expiresAt = 0 } = entry;
    const { expires, originalMaxAge } = data.cookie ?? {};
    if (!originalMaxAge || typeof expires !== "string" || wallMsOf(expires) >= expiresAt) return data;
    return { ...data, cookie: { ...data.cookie, expires: dateOf(expiresAt).toISOString() } };
  }

  #classesOf(request: object): SessionClasses {
    const scratch = Object.create(request);
    this.generate?.(scratch);
    return {
      Session: scratch.session.constructor,
      cookiePrototype: Object.getPrototypeOf(scratch.session.cookie),
    };
  }

  #ttlMsOf({ cookie }: SessionData): number {
    if (!cookie?.expires) return this.#ttlMs;
    const { expires } = cookie;
    return (typeof expires === "string" ? wallMsOf(expires) : expires.valueOf()) - systemRuntime.wallMs();
  }
}

/**
 * The callback runs outside the promise chain, so that an exception it throws is not mistaken for a store
 * failure.
 */
function settle<T>(work: Promise<T | undefined>, callback: Callback<T> = nothing): void {
  work.then(
    (result) => microtask(() => callback(null, result)),
    (error: Error) => microtask(() => callback(error)),
  );
}

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

function nothing(): undefined {}
