/**
 * A storage adapter for Keyv, and therefore for cache-manager and NestJS's CacheModule.
 *
 * ```ts
 * import { KeyvRingcache } from "ringcache/keyv";
 * const keyv = new Keyv({ store: new KeyvRingcache(cache), namespace: "users" });
 * ```
 */
import { isUtf8 } from "node:buffer";
import { RingcacheError } from "../base/errors.ts";
import { requireOptions } from "../config/options.ts";
import type { Cache } from "../library/cache.ts";
import { orFirstError } from "../library/encoding/results.ts";
import { type Serializer, structuredSerializer } from "../library/encoding/serializers.ts";
import { textBytes } from "../library/encoding/value-size.ts";
import { adapterOptions } from "../library/namespaces.ts";
import { exactly, type SetOptions } from "../library/options/entry-options.ts";
import { inChunks } from "../library/requests/chunks.ts";
import { withEntryOptions } from "../library/requests/many.ts";
import { KeyRange } from "./shared/key-range.ts";

export interface KeyvStoreEntry {
  readonly key: string;
  readonly value: string;
  /** Milliseconds. */
  readonly ttl?: number | undefined;
}

export interface KeyvRingcacheOptions {
  /**
   * Separates namespace and key with Keyv 6. Default: `"::"`, as in Keyv's own stores. Use `":"` to share
   * keys with Keyv 5.
   */
  readonly namespaceSeparator?: "::" | ":";
}

/** Longer TTLs, such as `Infinity`, mean no expiry. */
const ttlMsMax = 100 * 365 * 86_400_000;

/** By cache, the namespaces of this process's stores. */
const namespacesByCache = new WeakMap<object, Set<string>>();

/** Wraps an object so that each read decodes its own copy. The near cache would freeze and share a plain object. */
class Unshared {
  readonly value: unknown;

  constructor(value: unknown) {
    this.value = value;
  }
}

type Stored = string | Unshared;

function optionsOf(ttlMs: number | undefined): SetOptions {
  return exactly(!ttlMs || ttlMs > ttlMsMax ? 0 : ttlMs / 1_000);
}

function unwrap(stored: Stored | undefined): string | undefined {
  return stored instanceof Unshared ? (stored.value as string) : stored;
}

/** Keyv passes text, or objects if its serialization is off. The structured form is never valid UTF-8. */
const serializer: Serializer<Stored> = {
  encode(value) {
    if (typeof value === "string") return textBytes(value);
    return Buffer.isBuffer(value) ? value : structuredSerializer.encode(value);
  },
  decode: (bytes) =>
    isUtf8(bytes) ? bytes.toString("utf8") : new Unshared(structuredSerializer.decode(bytes)),
};

/**
 * Key `1` of namespace `users` is stored as:
 *
 * - `users::1` with Keyv 6, which leaves the prefix to the store.
 * - `users:1` with Keyv 5, which adds the prefix itself.
 * - `:users:1` with Keyv 5 and `useKeyPrefix: false`. A store cannot see that option, so keys that arrive without the
 *   prefix get a distinct one: `1` and `users:1` stay different keys, and the iterator returns each as it arrived.
 */
export class KeyvRingcache {
  /** Keyv 5 iterates only over stores of the dialects that it knows. */
  readonly opts = { dialect: "redis", url: "" } as const;
  readonly #cache: Cache<Stored>;
  readonly #separator: string;
  readonly #namespaces: Set<string>;
  #subscribers = 0;
  #namespace: string | undefined;
  #isKeyv6 = false;

  /** The application must close the cache, which several stores may share. */
  constructor(cache: Cache<never> | Cache, options: KeyvRingcacheOptions = {}) {
    requireOptions(options, ["namespaceSeparator"], "KeyvRingcache", '{ namespaceSeparator: ":" }');
    this.#cache = (cache as Cache).namespace<Stored>("keyv", {
      serializer,
      failFast: true,
      ...adapterOptions({ isLoaded: true }),
    });
    this.#namespaces = namespacesByCache.get(cache) ?? new Set();
    namespacesByCache.set(cache, this.#namespaces);
    this.#separator = options.namespaceSeparator ?? "::";
    if (this.#separator !== "::" && this.#separator !== ":") {
      throw new RingcacheError("OPTION_INVALID", 'namespaceSeparator must be "::" or ":"');
    }
  }

  /**
   * Keyv 6 reads this property when it is given the store, which is the only way to detect its version.
   * Returning undefined makes it pass relative TTLs.
   */
  get capabilities(): undefined {
    this.#isKeyv6 = true;
    return undefined;
  }

  /** Set by Keyv. */
  get namespace(): string | undefined {
    return this.#namespace;
  }

  /** Throws OPTION_INVALID if another Keyv has this store, because it would then read and clear that one's entries. */
  set namespace(namespace: string | undefined) {
    if (this.#subscribers > 1 && namespace !== this.#namespace) {
      throw new RingcacheError(
        "OPTION_INVALID",
        "Keyv instances with different namespaces can't share a store: create one KeyvRingcache for each, from the same cache",
      );
    }
    this.#namespace = namespace;
    if (namespace) this.#namespaces.add(namespace);
  }

  /** Each Keyv subscribes before it sets its namespace. No event is emitted: errors reject the call. */
  on(): this {
    this.#subscribers++;
    return this;
  }

  async get(key: string): Promise<string | undefined> {
    return unwrap(await this.#cache.get(this.#storedKey(key)));
  }

  /** `ttl` is in milliseconds. A negative TTL deletes the key. */
  async set(key: string, value: string, ttl?: number): Promise<boolean> {
    const stored = this.#storedKey(key);
    if (ttl && ttl < 0) await this.#cache.delete(stored);
    else await this.#cache.set(stored, value, optionsOf(ttl));
    return true;
  }

  async getMany(keys: string[]): Promise<(string | undefined)[]> {
    const stored = keys.map((key) => this.#storedKey(key));
    const found = await orFirstError(this.#cache.getMany(stored));
    return stored.map((key) => unwrap(found.get(key)));
  }

  async setMany(entries: KeyvStoreEntry[]): Promise<boolean[]> {
    const latest = [...new Map(entries.map((entry) => [this.#storedKey(entry.key), entry]))];
    const { kept = [], expired = [] } = Object.groupBy(latest, ([, { ttl }]) =>
      ttl && ttl < 0 ? "expired" : "kept",
    );
    const options = withEntryOptions((index) => optionsOf(kept[index]![1].ttl));
    await Promise.all([
      orFirstError(
        this.#cache.setMany(
          kept.map(([key, { value }]) => [key, value]),
          options,
        ),
      ),
      orFirstError(this.#cache.deleteMany(expired.map(([key]) => key))),
    ]);
    return entries.map(() => true);
  }

  async delete(key: string): Promise<boolean> {
    return await this.#cache.delete(this.#storedKey(key));
  }

  /** Returns whether all keys existed, or with Keyv 6, one boolean per key. */
  async deleteMany<Result extends boolean | boolean[] = boolean>(keys: string[]): Promise<Result> {
    const stored = keys.map((key) => this.#storedKey(key));
    const deleted = await orFirstError(this.#cache.deleteMany(new Set(stored)));
    // Only the first mention of a key finds it.
    const existed = stored.map((key) => deleted.get(key) === true && deleted.delete(key));
    return (this.#isKeyv6 ? existed : existed.every(Boolean)) as Result;
  }

  async has(key: string): Promise<boolean> {
    return await this.#cache.has(this.#storedKey(key));
  }

  async hasMany(keys: string[]): Promise<boolean[]> {
    const found: boolean[][] = [];
    await inChunks(keys, {}, async (part) => found.push(await Promise.all(part.map((key) => this.has(key)))));
    return found.flat();
  }

  /** Removes the entries of this namespace. */
  async clear(): Promise<void> {
    for (const range of this.#rangesOf(this.#namespace)) await range.clear(this.#cache);
  }

  async *iterator(namespace?: string): AsyncGenerator<[string, string], void> {
    for (const [i, range] of this.#rangesOf(namespace).entries()) {
      for await (const [key, value] of this.#cache.entries({ prefix: range.prefix }))
        if (range.has(key)) yield [i === 0 ? key.slice(range.prefix.length) : key, unwrap(value)!];
    }
  }

  /** Leaves the cache open, because other code may still use it. */
  async disconnect(): Promise<void> {}

  /** The first is that of the prefix that this store adds. */
  #rangesOf(namespace: string | undefined): KeyRange[] {
    const prefixesOf = (name: string): string[] =>
      this.#isKeyv6 ? [this.#addedPrefix(name)] : [this.#addedPrefix(name), `${name}:`];
    const all = [...this.#namespaces].flatMap(prefixesOf);
    return (namespace ? prefixesOf(namespace) : [""]).map((prefix) => new KeyRange(prefix, all));
  }

  #storedKey(given: string): string {
    // Keyv passes numbers through.
    const key = String(given);
    const namespace = this.#namespace;
    if (!namespace) return key;
    const isPrefixed = !this.#isKeyv6 && key.startsWith(`${namespace}:`);
    return isPrefixed ? key : this.#addedPrefix(namespace) + key;
  }

  #addedPrefix(namespace: string): string {
    return this.#isKeyv6 ? namespace + this.#separator : `:${encodeURIComponent(namespace)}:`;
  }
}
