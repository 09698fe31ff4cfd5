/**
 * ringcache as a store of express-session and `@fastify/session`.
 *
 * ```ts
 * import { RingcacheSessionStore } from "ringcache/session";
 * app.use(session({ secret, store: new RingcacheSessionStore(cache), resave: false, saveUninitialized: false }));
 * ```
 *
 * Set `saveUninitialized: false` with both libraries. By default, they store a session for every anonymous request.
 */
import { EventEmitter } from "node:events";
import { RingcacheError } from "../base/errors.ts";
import { dateOf, microtask } from "../base/runtime.ts";
import { type Duration, requireDuration } from "../config/durations.ts";
import { described, requireFunction, requireOptions } from "../config/options.ts";
import type { Cache } from "../library/cache.ts";
import { markProcessStateful } from "../library/lifecycle/stateful-process.ts";
import { sessionBackendMethod } from "../library/session-backend.ts";
import type { SessionData } from "./session/data.ts";
import { replacedIdOf } from "./session/fastify.ts";
import { type ExpressSession, HeldResponses } from "./session/held-responses.ts";
import { Renewals } from "./session/renewals.ts";
import { Sessions } from "./session/sessions.ts";

markProcessStateful();

export interface SessionStoreOptions<Stored = Record<string, unknown>> {
  /** The cache namespace that holds the sessions. Default: `"session"`. */
  readonly namespace?: string;
  /** How long a session whose cookie has no expiry outlives its last request. Default: one day. */
  readonly ttl?: Duration;
  /** Whether sessions may be evicted like cached values. Default: false. */
  readonly evict?: boolean;
  /**
   * How much longer than its lifetime a session may last. An unchanged session is renewed once per this time, usually
   * in the background. 0 gives exact lifetimes, and each request waits for a write. Default: a hundredth of the lifetime,
   * and at most a minute.
   */
  readonly slack?: Duration;
  /** Returns the ID of a session's user, or undefined if nobody has logged in. `destroyUser` needs it. */
  userOf?(session: Stored): unknown;
}

type Callback<T = void> = (error: Error | null, result?: T) => void;

/** The classes of express-session, which is not a dependency. */
interface SessionClasses {
  readonly Session: new (request: object, data: object) => ExpressSession;
  /** The prototype is kept instead of the class, because it has no `constructor` property. */
  readonly cookiePrototype: object;
}

export class RingcacheSessionStore<Stored = Record<string, unknown>> extends EventEmitter {
  /** Set by express-session: gives the request a new, empty session. */
  declare generate?: (request: object) => void;
  readonly #sessions: Sessions;
  readonly #responses = new HeldResponses();
  /** Set during the callback of `destroy`, from which `@fastify/session` 11.1 saves a regenerated session. */
  #destroyedId: string | undefined;
  #classes: SessionClasses | undefined;

  /** The application closes the cache. Throws OPTION_INVALID. */
  constructor(cache: Cache<never> | Cache, options: SessionStoreOptions<Stored> = {}) {
    super();
    if (!(sessionBackendMethod in Object(cache))) {
      throw new RingcacheError(
        "OPTION_INVALID",
        `RingcacheSessionStore takes a cache, not ${described(cache)}`,
      );
    }
    requireOptions(
      options,
      ["namespace", "ttl", "evict", "slack", "userOf"],
      "RingcacheSessionStore",
      '{ ttl: "30m" }',
    );
    const {
      namespace = "session",
      ttl = "1d",
      evict = false,
      slack,
      userOf,
    } = options as SessionStoreOptions<object>;
    if (userOf !== undefined) requireFunction(userOf, "userOf");
    const renewals = new Renewals(
      requireDuration(ttl, "ttl", { minMs: 1 }),
      slack === undefined ? undefined : requireDuration(slack, "slack"),
    );
    this.#sessions = new Sessions(cache as Cache, namespace, renewals, evict, userOf);
  }

  get<Data>(id: string, callback: Callback<Data | null>): void {
    // `@fastify/session` never calls `touch`, so reads renew its sessions. They always have a `sameSite`.
    const renews = ({ cookie }: SessionData) => this.generate === undefined && cookie?.sameSite !== undefined;
    const sessions = this.#sessions;
    settle(
      sessions.read(id, renews).then((data) => data ?? null),
      // Both libraries run the rest of the request from this callback.
      (error, data) =>
        error === null
          ? sessions.runAs(sessions.origins.logins.get(data!), () => callback(null, data as Data | null))
          : callback(error),
    );
  }

  /**
   * Saves the session. If it came from this store and has since been destroyed or has expired, the call succeeds without
   * storing it. Any other object creates the session.
   */
  set(id: string, data: object, callback?: Callback): void {
    const replacedId = replacedIdOf(data);
    const isRegenerated =
      replacedId !== undefined &&
      (replacedId === this.#destroyedId || this.#sessions.origins.of(id, data) === undefined);
    const saved = isRegenerated ? this.#sessions.saveRegenerated(id, data) : this.#sessions.save(id, data);
    settle(this.#responses.hold((data as Partial<ExpressSession>).req, saved), callback);
  }

  /**
   * Called by `@fastify/session` 11.2 and later. Atomically replaces the session if it still has that generation, and
   * otherwise fails with the code `ENOENT`, as that library requires.
   */
  compareAndSet(id: string, generation: string, data: object, callback?: Callback): void {
    const saved = this.#sessions.saveIf(id, generation, data).then((isSaved) => {
      if (!isSaved)
        throw Object.assign(new Error("the session has expired, or was destroyed or regenerated"), {
          code: "ENOENT",
        });
    });
    settle(saved, callback);
  }

  /** Extends the session's life. It neither overwrites the data of a concurrent request nor undoes a logout. */
  touch(id: string, data: object, callback?: Callback): void {
    settle(this.#sessions.touch(id, data), callback);
  }

  /** Removes the session. Requests that are still running, in any process, can't save it again. */
  destroy(id: string, callback?: Callback): void {
    settle(this.#responses.hold(this.#responses.current, this.#sessions.delete(id)), (error) => {
      this.#destroyedId = id;
      try {
        callback?.(error);
      } finally {
        this.#destroyedId = undefined;
      }
    });
  }

  /**
   * Removes all sessions for which `userOf` returns this ID, without a scan. Requests that are still running, in any process,
   * can't save them again, or carry the user into a regenerated session. Only the request that makes this call can. Rejects with OPTION_INVALID if the store has no `userOf`.
   */
  destroyUser(user: string | number | bigint): Promise<void> {
    return this.#sessions.deleteOfUser(user);
  }

  /** All sessions, by id. */
  all<Data>(callback: Callback<Record<string, Data>>): void {
    settle(this.#sessions.all() as Promise<Record<string, Data>>, callback);
  }

  length(callback: Callback<number>): void {
    settle(
      collect(this.#sessions.entries.keys()).then(({ length }) => length),
      callback,
    );
  }

  clear(callback?: Callback): void {
    settle(this.#sessions.clear(), callback);
  }

  /** Called by express-session. */
  regenerate(request: { readonly sessionID: string }, callback: Callback): void {
    // Middleware may have lost the request's async context.
    this.#sessions.runAs(this.#sessions.origins.logins.get(request), () =>
      this.destroy(request.sessionID, (error) => {
        this.generate?.(request);
        callback(error);
      }),
    );
  }

  /** Part of express-session's store interface: the session with that id, outside a request. */
  load<Session>(id: string, callback: Callback<Session>): void {
    const request = { sessionID: id, sessionStore: this, headers: {} };
    settle(
      this.#sessions.read(id).then((data) => data && this.createSession<Session>(request, data)),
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
    this.#sessions.origins.recordDerived(session, data, request);
    this.#responses.watch(session);
    Object.assign(request, { session });
    return session as Session;
  }

  #classesOf(request: object): SessionClasses {
    const scratch = Object.create(request);
    this.generate?.(scratch);
    return {
      Session: scratch.session.constructor,
      cookiePrototype: Object.getPrototypeOf(scratch.session.cookie),
    };
  }
}

/** Calls back outside the promise chain, so that an exception in the callback isn't mistaken for a store failure. */
function settle<T>(work: Promise<T | undefined>, callback: Callback<T> = () => {}): void {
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
