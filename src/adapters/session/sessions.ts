/**
 * Sessions as cache entries. Only the first save of a session creates its entry, and every later write is conditional on
 * it. A plain delete is therefore final, and needs no tombstone that could expire, be evicted or fill the memory.
 *
 * A write is skipped if a linearizable read at that time shows that it would change nothing. With a near cache, that read
 * needs no message.
 */
import { RingcacheError } from "../../base/errors.ts";
import { keptAlive, sleep, systemRuntime } from "../../base/runtime.ts";
import { durationOf } from "../../config/durations.ts";
import type { Cache } from "../../library/cache.ts";
import type { EntryRecord } from "../../library/encoding/entry-record.ts";
import { plainJsonSerializer, type Serializer } from "../../library/encoding/serializers.ts";
import { adapterOptions } from "../../library/namespaces.ts";
import type { CallOptions } from "../../library/options/calls.ts";
import { type Condition, type EntryOptions, exactly } from "../../library/options/entry-options.ts";
import {
  type HasSessionBackend,
  type SessionBackend,
  sessionBackendMethod,
} from "../../library/session-backend.ts";
import { conflictPauseMsMax, tooManyConflicts, updateAttemptsMax } from "../../library/updates/updates.ts";
import { PendingWrites } from "../shared/pending-writes.ts";
import {
  generationOf,
  haveSameMaxAge,
  isEmpty,
  isRequestSession,
  type Lifetime,
  lifetimeOf,
  type SessionData,
  withExpiry,
} from "./data.ts";
import { replacedIdOf, withoutOriginalExpires } from "./fastify.ts";
import { type Origin, Origins } from "./origins.ts";
import type { Renewals } from "./renewals.ts";
import { decodeSession, StoredSession } from "./stored-session.ts";
import { type Login, SessionUsers } from "./users.ts";

/** A request shorter than this saves changes without rereading the entry, so it may shorten the TTL by up to this much. */
const longRequestMs = 1_000;

export class Sessions {
  readonly origins: Origins = new Origins();
  readonly entries: Cache<SessionData>;
  /** The same namespace as `entries`, but its writes aren't exempt from eviction. */
  readonly #evictable: Cache<SessionData>;
  readonly #backend: SessionBackend;
  readonly #renewals: Renewals;
  readonly #evicts: boolean;
  readonly #users: SessionUsers | undefined;
  /** Serializes a session's conditional writes, which would otherwise conflict between a page's parallel requests. */
  readonly #writes = new PendingWrites();
  /** The writes that wait for the check of a login, which a delete must not overtake. */
  readonly #checkedWrites = new PendingWrites();
  /** The empty sessions that {@link saveRegenerated} has stored, which still count as new. */
  readonly #provisional = new WeakSet<object>();

  constructor(
    cache: Cache,
    namespace: string,
    renewals: Renewals,
    evict: boolean,
    userOf?: (session: SessionData) => unknown,
  ) {
    const options = {
      serializer: plainJsonSerializer as Serializer<SessionData>,
      failFast: true,
      ...adapterOptions({ holdsSessions: true, ignoresDefaults: true }),
    };
    this.entries = cache.namespace(namespace, { ...options, evict });
    this.#evictable = cache.namespace(namespace, { ...options, evict: true });
    this.#backend = (this.entries as Cache<SessionData> & HasSessionBackend)[sessionBackendMethod]();
    this.#renewals = renewals;
    this.#evicts = evict;
    this.#users =
      userOf &&
      new SessionUsers(
        userOf,
        this.#backend,
        cache.namespace(`${namespace}-logouts`, { ...options, serializer: "string", evict }),
      );
  }

  /** `renews` says whether the read restarts the `ttl` of a session whose cookie has no expiry. */
  async read(id: string, renews?: (data: SessionData) => boolean): Promise<SessionData | undefined> {
    const askedAtMs = systemRuntime.wallMs();
    const record = await this.#backend.read(id);
    if (record === undefined || record.isStale) return undefined;
    const value = decodeSession(record, id);
    const tag = this.#users?.tagOf(value);
    if (tag !== undefined && !record.tags.includes(tag) && !(await this.#adopt(id, record, value, tag)))
      return undefined;
    const stored = new StoredSession(record, value);
    const { lifetime } = stored;
    const renewals = this.#renewals;
    const data = withExpiry(value, renewals.cookieExpiryOf(stored));
    const isRenewing = lifetime.expiresAtMs === 0 && renews?.(data) === true;
    if (isRenewing && !(this.#hasRightExemption(stored) && this.#tryDeferRenewal(id, stored, lifetime))) {
      // A conflicting write also renews the session. A full memory or disk must not fail the read, which a logout needs.
      await this.#replace(id, data, renewals.ttlMsOf(lifetime), { version: record.version }).catch(
        throwUnlessFull,
      );
    }
    const login = tag === undefined ? undefined : this.#users!.loginOf(id, tag, askedAtMs);
    this.origins.recordLoaded(id, data, stored, login);
    return data;
  }

  /** Calls `run` as code of the request that has this login. */
  runAs(login: Login | undefined, run: () => void): void {
    if (login === undefined) run();
    else this.#users!.current.run(login, run);
  }

  async all(): Promise<Record<string, SessionData>> {
    const all: [string, SessionData][] = [];
    for await (const [id, data] of this.entries.entries()) {
      this.origins.recordLoaded(id, data);
      all.push([id, data]);
    }
    return Object.fromEntries(all);
  }

  async save(id: string, data: SessionData): Promise<void> {
    const origin = this.origins.of(id, data);
    if (origin === undefined) return await this.#create(id, data);
    if (origin.creating === undefined) return await this.#update(origin, data);
    await origin.creating;
    await this.save(id, data);
  }

  /** An empty session stays new: no client has its id yet, and its eviction must not discard the login that follows. */
  async saveRegenerated(id: string, data: SessionData): Promise<void> {
    if (!isEmpty(data)) return await this.#create(id, data);
    this.#provisional.add(data);
    await this.#put(id, data);
  }

  /** Replaces the session if the stored one has that generation, and returns whether it did. */
  async saveIf(id: string, generation: string, data: SessionData): Promise<boolean> {
    const origin = this.origins.of(id, data);
    const isProvisional = this.#provisional.delete(data) && replacedIdOf(data) === undefined;
    if (isProvisional && (await this.#find(id)) === undefined)
      return await this.#create(id, data).then(() => true);
    const login = generationOf(data) === generation ? undefined : this.origins.loginOf(data);
    if (login !== undefined) await this.#users!.leave(login);
    let isSaved = false;
    await this.#retryOnConflict(id, origin, async (stored) => {
      if ((stored.generation ?? id) !== generation) return true;
      isSaved = origin !== undefined && stored.matches(data) && this.#saveUnchanged(stored, data, origin);
      if (isSaved) return true;
      // An expired session gets the shortest TTL, because a delete would be unconditional.
      const ttlMs = Math.max(this.#renewals.ttlMsOf(lifetimeOf(data), origin?.lifetime, stored), 1);
      const { version } = stored.record;
      isSaved = await this.#replace(id, data, ttlMs, { version }, origin?.isLoaded === true);
      return isSaved;
    });
    if (origin !== undefined) origin.lifetime = lifetimeOf(data);
    return isSaved;
  }

  async touch(id: string, data: SessionData): Promise<void> {
    const origin = this.origins.of(id, data);
    const lifetime = lifetimeOf(data);
    const renewals = this.#renewals;
    if (origin === undefined) return void (await this.#expireIn(id, renewals.exactMsOf(lifetime)));
    const isChanged = !haveSameMaxAge(lifetime, origin.lifetime);
    const extend = (stored: StoredSession): boolean | Promise<boolean> => {
      // The lifetime that another request has set meanwhile wins over an unchanged one.
      if (!isChanged && !haveSameMaxAge(stored.lifetime, origin.lifetime)) return true;
      // Rewriting stores the new `maxAge`, and exempts an empty session from eviction once its visitor has returned.
      const mustRewrite = isChanged || (stored.isEmpty && !this.#hasRightExemption(stored));
      if (!mustRewrite && this.#tryDeferRenewal(id, stored, lifetime, origin.lifetime)) return true;
      const ttlMs = renewals.ttlMsOf(lifetime, origin.lifetime, stored);
      if (ttlMs <= 0 || !mustRewrite) return this.#expireIn(id, ttlMs);
      const { record } = stored;
      return this.#replace(id, { ...decodeSession(record, id), cookie: data.cookie! }, ttlMs, {
        version: record.version,
      });
    };
    if (isChanged) return await this.#retryOnConflict(id, origin, extend);
    const stored = await this.#find(id, origin);
    if (stored !== undefined) await extend(stored);
  }

  async delete(id: string): Promise<void> {
    const login = this.#users?.current.getStore();
    const checked = this.#checkedWrites.settled(id);
    if (login?.id === id) await this.#users!.leave(login);
    if (checked !== undefined) await checked;
    await this.entries.delete(id);
  }

  /** Throws OPTION_INVALID and KEY_INVALID. */
  async deleteOfUser(user: unknown): Promise<void> {
    if (this.#users === undefined)
      throw new RingcacheError(
        "OPTION_INVALID",
        "destroyUser needs the option userOf of RingcacheSessionStore",
      );
    await this.#users.logOut(user);
  }

  async clear(): Promise<void> {
    const clear = (call: CallOptions) => this.entries.clear({ ...call, all: true });
    await (this.#users === undefined ? clear({}) : this.#users.logOutAll(clear));
  }

  /** Gives a session the tag of its user. Returns false, and deletes it, if a logout has missed it. */
  async #adopt(
    id: string,
    { version, expiresAt }: EntryRecord,
    data: SessionData,
    tag: string,
  ): Promise<boolean> {
    const { logouts } = this.#users!;
    if (!(await logouts.has(tag))) {
      const ttlMs = expiresAt === undefined ? 0 : Math.max(expiresAt - systemRuntime.wallMs(), 1);
      await this.#replace(id, data, ttlMs, { version }).catch(throwUnlessFull);
      // A logout may have come between the check and the write.
      if (!(await logouts.has(tag))) return true;
    }
    await this.delete(id);
    return false;
  }

  #entryOptions(data: SessionData, ttlMs: number): EntryOptions {
    const tag = this.#users?.tagOf(data);
    return { ...exactly(ttlMs / 1_000), tags: tag === undefined ? [] : [tag] };
  }

  #expireIn(id: string, ttlMs: number): Promise<boolean> {
    return ttlMs <= 0 ? this.entries.delete(id) : this.entries.touch(id, durationOf(ttlMs / 1_000));
  }

  #create(id: string, data: SessionData): Promise<void> {
    const write = this.#put(id, data);
    // Plain objects aren't tracked, because an application may reuse one to create the session again.
    if (isRequestSession(data)) this.origins.recordCreated(id, data, write);
    return write;
  }

  async #put(id: string, data: SessionData): Promise<void> {
    const lifetime = lifetimeOf(data);
    const ttlMs = isRequestSession(data)
      ? this.#renewals.ttlMsOf(lifetime)
      : this.#renewals.exactMsOf(lifetime);
    if (ttlMs <= 0) return await this.delete(id);
    // Empty sessions are evictable, because anonymous requests can create any number of them.
    const entries = isRequestSession(data) && isEmpty(data) ? this.#evictable : this.entries;
    await this.#unlessLoggedOut(id, data, async () => {
      await entries.set(id, withoutOriginalExpires(data), this.#entryOptions(data, ttlMs));
      return true;
    });
  }

  /**
   * Returns the result of `write`. If the write would carry its request's login into a new session although the user has been
   * logged out, it deletes that session instead, and returns false.
   */
  async #unlessLoggedOut(id: string, data: SessionData, write: () => Promise<boolean>): Promise<boolean> {
    const users = this.#users;
    const login = users && this.origins.loginOf(data);
    const isReplaced = login !== undefined && (login.id !== id || login.lastLogout !== undefined);
    if (!isReplaced || users!.tagOf(data) !== login.tag) return await write();
    let isKept = false;
    await this.#checkedWrites.add(id, async () => {
      const wasValid = await users!.isValid(login);
      if (wasValid && !(await write())) return;
      try {
        // A logout may have come between the check and the write.
        isKept = wasValid && (await users!.isValid(login));
      } finally {
        if (!isKept) await this.entries.delete(id);
      }
    });
    return isKept;
  }

  async #update(origin: Origin, data: SessionData): Promise<void> {
    const { id, atMs, isLoaded } = origin;
    const generation = generationOf(data);
    if (generation !== undefined) return void (await this.saveIf(id, generation, data));
    const isLong =
      this.#renewals.exactMsOf(lifetimeOf(data)) <= 0 || systemRuntime.wallMs() - atMs > longRequestMs;
    const loaded = origin.stored;
    const isAsLoaded = loaded?.matches(data);
    const stored = isAsLoaded === false && !isLong ? loaded : await this.#find(id, origin);
    if (stored === undefined) return;
    const lifetime = lifetimeOf(data);
    const isSame = stored === loaded ? isAsLoaded : stored.matches(data);
    if (!(isSame && this.#saveUnchanged(stored, data, origin))) {
      const ttlMs = this.#renewals.ttlMsOf(lifetime, origin.lifetime, stored);
      origin.stored = undefined;
      if (ttlMs <= 0) return await this.delete(id);
      await this.#replace(id, data, ttlMs, "present", isLoaded);
    }
    origin.lifetime = lifetime;
  }

  /** Saves unchanged data with at most a deferred renewal. False if the TTL or eviction exemption needs a write now. */
  #saveUnchanged(stored: StoredSession, data: SessionData, { id, lifetime, isLoaded }: Origin): boolean {
    return (
      this.#hasRightExemption(stored, isLoaded) &&
      this.#tryDeferRenewal(id, stored, lifetimeOf(data), lifetime)
    );
  }

  /** Defers a renewal if one is due. Returns false if the entry's expiry needs a write now. */
  #tryDeferRenewal(id: string, stored: StoredSession, cookie: Lifetime, before = cookie): boolean {
    if (this.#renewals.covers(stored, cookie, before)) return true;
    const renewal = this.#renewals.dueRenewal(id, stored, cookie, before);
    return renewal !== undefined && this.#backend.renewLater(renewal);
  }

  #hasRightExemption({ record, isEmpty }: StoredSession, hasReturned = true): boolean {
    return record.isExempt === (!this.#evicts && (hasReturned || !isEmpty));
  }

  /** Returns whether `condition` held. An empty session is evictable unless its visitor has returned and there is room. */
  async #replace(
    id: string,
    data: SessionData,
    ttlMs: number,
    condition: Condition,
    hasReturned = true,
  ): Promise<boolean> {
    const write = async (entries: Cache<SessionData>): Promise<boolean> =>
      (
        await entries.set(id, withoutOriginalExpires(data), {
          ...this.#entryOptions(data, ttlMs),
          if: condition,
        })
      ).stored;
    try {
      if (hasReturned || !isEmpty(data))
        return await this.#unlessLoggedOut(id, data, () => write(this.entries));
    } catch (error) {
      if (!isFull(error) || !isEmpty(data)) throw error;
    }
    return await write(this.#evictable);
  }

  /** Calls `write` with the current entry until it returns true or the session is gone. Throws VERSION_CHANGED. */
  #retryOnConflict(
    id: string,
    origin: Origin | undefined,
    write: (stored: StoredSession) => boolean | Promise<boolean>,
  ): Promise<void> {
    return this.#writes.add(id, async () => {
      for (let attempt = 1; attempt <= updateAttemptsMax; attempt++) {
        const stored = await this.#find(id, origin);
        if (stored === undefined || (await write(stored))) return;
        await keptAlive(
          systemRuntime,
          sleep(systemRuntime, systemRuntime.random() * conflictPauseMsMax(attempt)),
        );
      }
      throw tooManyConflicts();
    });
  }

  /** Reads the current entry. It is decoded only if it isn't the one that the request loaded. */
  async #find(id: string, origin?: Origin): Promise<StoredSession | undefined> {
    const record = await this.#backend.read(id);
    if (record === undefined || record.isStale) return undefined;
    const loaded = origin?.stored;
    return loaded?.record.version === record.version
      ? loaded
      : new StoredSession(record, decodeSession(record, id));
  }
}

function isFull(error: unknown): boolean {
  return error instanceof RingcacheError && (error.code === "MEMORY_FULL" || error.code === "DISK_FULL");
}

function throwUnlessFull(error: unknown): void {
  if (!isFull(error)) throw error;
}
