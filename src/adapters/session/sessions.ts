/**
 * Sessions as cache entries. Only the first save of a session creates its entry, and every later write is conditional on
 * it. A plain delete is therefore final, and needs no tombstone that could expire, be evicted or fill the memory.
 */
import { RingcacheError } from "../../base/errors.ts";
import { keptAlive, sleep, systemRuntime } from "../../base/runtime.ts";
import type { Cache } from "../../library/cache.ts";
import { type Entry, tooManyConflicts, updateAttemptsMax } from "../../library/entries.ts";
import { type Condition, type EntryOptions, exactly } from "../../library/options/entry-options.ts";
import { PendingWrites } from "../shared/pending-writes.ts";
import {
  continues,
  expiryOf,
  extendedTo,
  generationOf,
  hasMaxAge,
  isEmpty,
  isRequestSession,
  lifetimeOf,
  type SessionData,
} from "./data.ts";
import { replacedIdOf, withoutOriginalExpires } from "./fastify.ts";
import { type Origin, Origins } from "./origins.ts";

/** A shorter request saves without reading the entry's expiry, and can set it back by at most this much. */
const longRequestMs = 1_000;
const backoffMsMax = 250;

export class Sessions {
  readonly origins: Origins = new Origins();
  readonly entries: Cache<SessionData>;
  /** The same keys. */
  readonly #evictable: Cache<SessionData>;
  readonly #ttlMs: number;
  /** The parallel requests of one page would otherwise conflict with each other. */
  readonly #writes = new PendingWrites();
  /** See {@link saveRegenerated}. */
  readonly #provisional = new WeakSet<object>();

  constructor(cache: Cache, namespace: string, ttlMs: number, evict: boolean) {
    const options = { serializer: "json", near: false, failFast: true } as const;
    this.entries = cache.namespace(namespace, { ...options, evict });
    this.#evictable = cache.namespace(namespace, { ...options, evict: true });
    this.#ttlMs = ttlMs;
  }

  /** `renews` says whether the read restarts the `ttl` of a session whose cookie has no expiry. */
  async read(id: string, renews?: (data: SessionData) => boolean): Promise<SessionData | undefined> {
    const entry = await this.#find(id);
    if (entry === undefined) return undefined;
    const data = extendedTo(entry.value, entry.expiresAt);
    if (expiryOf(data) === undefined && renews?.(data)) {
      // A conflicting write has renewed it too. A full memory or disk must not fail the read, which a logout needs.
      await this.#replace(id, data, this.#ttlMs, { version: entry.version }).catch(unlessFull);
    }
    this.origins.loaded(id, data);
    return data;
  }

  async all(): Promise<Record<string, SessionData>> {
    const all: [string, SessionData][] = [];
    for await (const [id, data] of this.entries.entries()) {
      this.origins.loaded(id, data);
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
    let isSaved = false;
    await this.#retried(id, async (entry) => {
      if ((generationOf(entry.value) ?? id) !== generation) return true;
      // An expired session gets the shortest TTL, because a delete would be unconditional.
      const ttlMs = Math.max(this.#remainingMs(data, origin, entry), 1);
      isSaved = await this.#replace(id, data, ttlMs, { version: entry.version }, origin?.isLoaded === true);
      return isSaved;
    });
    if (origin !== undefined) origin.lifetime = lifetimeOf(data);
    return isSaved;
  }

  async touch(id: string, data: SessionData): Promise<void> {
    const origin = this.origins.of(id, data);
    if (origin === undefined) return void (await this.#expireIn(id, this.#ttlMsOf(data)));
    const isChanged = !hasMaxAge(data, origin.lifetime);
    const extend = async (entry: Entry<SessionData>): Promise<boolean> => {
      const { value, version } = entry;
      // The lifetime that another request has set meanwhile wins over an unchanged one.
      if (!isChanged && !hasMaxAge(value, origin.lifetime)) return true;
      const ttlMs = this.#remainingMs(data, origin, entry);
      if (ttlMs <= 0 || !(isChanged || isEmpty(value))) return await this.#expireIn(id, ttlMs);
      // Rewriting stores the new `maxAge`, and exempts an empty session whose visitor has returned.
      return await this.#replace(id, { ...value, cookie: data.cookie! }, ttlMs, { version });
    };
    if (isChanged) return await this.#retried(id, extend);
    const entry = await this.#find(id);
    if (entry !== undefined) await extend(entry);
  }

  async delete(id: string): Promise<void> {
    await this.entries.delete(id);
  }

  #expireIn(id: string, ttlMs: number): Promise<boolean> {
    return ttlMs <= 0 ? this.entries.delete(id) : this.entries.touch(id, ttlMs / 1_000);
  }

  #create(id: string, data: SessionData): Promise<void> {
    const write = this.#put(id, data);
    // An application may reuse a plain object to create a session again.
    if (isRequestSession(data)) this.origins.created(id, data, write);
    return write;
  }

  async #put(id: string, data: SessionData): Promise<void> {
    const ttlMs = this.#ttlMsOf(data);
    if (ttlMs <= 0) return await this.delete(id);
    // Anonymous requests can create any number of empty sessions.
    const entries = isRequestSession(data) && isEmpty(data) ? this.#evictable : this.entries;
    await entries.set(id, withoutOriginalExpires(data), lasting(ttlMs));
  }

  async #update(origin: Origin, data: SessionData): Promise<void> {
    const { id, atMs, isLoaded } = origin;
    const generation = generationOf(data);
    if (generation !== undefined) return void (await this.saveIf(id, generation, data));
    const isLong = this.#ttlMsOf(data) <= 0 || systemRuntime.wallMs() - atMs > longRequestMs;
    const ttlMs = this.#remainingMs(data, origin, isLong ? await this.#find(id) : undefined);
    if (ttlMs <= 0) return await this.delete(id);
    await this.#replace(id, data, ttlMs, "present", isLoaded);
    origin.lifetime = lifetimeOf(data);
  }

  /** Other requests may have extended the entry since this one computed its cookie's expiry. */
  #remainingMs(data: SessionData, origin: Origin | undefined, entry: Entry<unknown> | undefined): number {
    const ttlMs = this.#ttlMsOf(data);
    if (origin === undefined || entry?.expiresAt === undefined || !continues(data, origin.lifetime))
      return ttlMs;
    return Math.max(ttlMs, Math.min(entry.expiresAt - systemRuntime.wallMs(), origin.lifetime.maxAgeMs));
  }

  /** Returns whether the condition was met. An empty session is exempt only if its visitor has returned and there is room. */
  async #replace(
    id: string,
    data: SessionData,
    ttlMs: number,
    condition: Condition,
    hasReturned = true,
  ): Promise<boolean> {
    const write = async (entries: Cache<SessionData>): Promise<boolean> =>
      (await entries.set(id, withoutOriginalExpires(data), { ...lasting(ttlMs), if: condition })).stored;
    try {
      if (hasReturned || !isEmpty(data)) return await write(this.entries);
    } catch (error) {
      if (!isFull(error) || !isEmpty(data)) throw error;
    }
    return await write(this.#evictable);
  }

  /** Calls `write` with the current entry until it returns true or the session is gone. Throws VERSION_CHANGED. */
  #retried(id: string, write: (entry: Entry<SessionData>) => Promise<boolean>): Promise<void> {
    return this.#writes.add(id, async () => {
      for (let attempt = 1; attempt <= updateAttemptsMax; attempt++) {
        const entry = await this.#find(id);
        if (entry === undefined || (await write(entry))) return;
        await keptAlive(
          systemRuntime,
          sleep(systemRuntime, systemRuntime.random() * Math.min(2 ** attempt, backoffMsMax)),
        );
      }
      throw tooManyConflicts();
    });
  }

  async #find(id: string): Promise<Entry<SessionData> | undefined> {
    const entry = await this.entries.entry(id);
    return entry?.isStale ? undefined : entry;
  }

  #ttlMsOf(data: SessionData): number {
    const expiresAtMs = expiryOf(data);
    return expiresAtMs === undefined ? this.#ttlMs : expiresAtMs - systemRuntime.wallMs();
  }
}

function lasting(ttlMs: number): EntryOptions {
  return { ...exactly(ttlMs / 1_000), tags: [] };
}

function isFull(error: unknown): boolean {
  return error instanceof RingcacheError && (error.code === "MEMORY_FULL" || error.code === "DISK_FULL");
}

function unlessFull(error: unknown): void {
  if (!isFull(error)) throw error;
}
