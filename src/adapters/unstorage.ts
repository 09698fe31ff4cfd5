/**
 * A driver for unstorage, and therefore for Nuxt and Nitro.
 *
 * ```ts
 * import ringcache from "ringcache/unstorage";
 * const storage = createStorage({ driver: ringcache({ cache }) });
 * ```
 */
import { isAnyArrayBuffer } from "node:util/types";
import { RingcacheError } from "../base/errors.ts";
import type { Cache } from "../library/cache.ts";
import { orFirstError } from "../library/encoding/results.ts";
import { plainJsonSerializer } from "../library/encoding/serializers.ts";
import { textBytes } from "../library/encoding/value-size.ts";
import { adapterOptions } from "../library/namespaces.ts";
import { exactly, type SetOptions } from "../library/options/entry-options.ts";
import { withEntryOptions } from "../library/requests/many.ts";
import { KeyRange } from "./shared/key-range.ts";
import { type AdapterOptions, LazyCache } from "./shared/lazy-cache.ts";

export interface RingcacheDriverOptions extends AdapterOptions {
  /** A key prefix that separates this mount from others. Mounts with the same `base` share their items. */
  readonly base?: string;
  /** The TTL in seconds of items that are stored without one. Absent or 0: no expiry. */
  readonly ttl?: number;
}

/** The per-item options that unstorage passes to the driver. */
export interface ItemOptions {
  /** Seconds. */
  readonly ttl?: number;
}

export interface RingcacheDriver {
  readonly name: string;
  readonly options: RingcacheDriverOptions;
  hasItem(key: string): Promise<boolean>;
  getItem(key: string): Promise<string | null>;
  getItems(items: { readonly key: string }[]): Promise<{ key: string; value: string | null }[]>;
  getItemRaw(key: string): Promise<Uint8Array | null>;
  setItem(key: string, value: string, options?: ItemOptions): Promise<void>;
  setItemRaw(key: string, value: unknown, options?: ItemOptions): Promise<void>;
  setItems(
    items: { key: string; value: string; options?: ItemOptions }[],
    options?: ItemOptions,
  ): Promise<void>;
  removeItem(key: string): Promise<void>;
  /** Lists the keys that start with `base`, or all keys if it is omitted. */
  getKeys(base?: string): Promise<string[]>;
  clear(base?: string): Promise<void>;
  dispose(): Promise<void>;
}

/** The prefixes of this process's mounts, by their `cache`. Mounts without one are listed under the driver. */
const mountsByCache = new WeakMap<object, Set<string>>();

/** Creates the driver. It is the default export, as Nitro expects, and its methods work unbound, as unstorage calls them. */
export default function ringcacheDriver(options: RingcacheDriverOptions = {}): RingcacheDriver {
  // A Nitro mount also names its `driver` among the options.
  const { base: mountBase, ttl, driver: _, ...rest }: RingcacheDriverOptions & { driver?: string } = options;
  const lazy = new LazyCache(rest);
  lazy.openOnceListening();
  const name = joinKeys(["unstorage", mountBase]);
  const mounts = mountsByCache.get(rest.cache ?? ringcacheDriver) ?? new Set();
  mountsByCache.set(rest.cache ?? ringcacheDriver, mounts.add(`${name}:`));
  const rangeOf = (prefix: string): KeyRange =>
    new KeyRange(
      prefix,
      [...mounts].flatMap((mount) => (mount.startsWith(`${name}:`) ? mount.slice(name.length + 1) : [])),
    );
  const withCache = async <T>(call: (cache: Cache<Uint8Array>) => Promise<T>): Promise<T> => {
    const cache = (await lazy.open()).namespace<Uint8Array>(name, {
      serializer: "bytes",
      failFast: true,
      ...adapterOptions({}),
    });
    return await call(cache).catch(throwJoinFailure);
  };
  const optionsOf = (given: ItemOptions | undefined): SetOptions => {
    const seconds = given?.ttl ?? ttl;
    // Only `defaults` from the driver's options apply. An application's cache has defaults for its own values.
    const usesDefaults = !seconds && seconds !== 0 && rest.cache === undefined;
    return usesDefaults ? {} : exactly(seconds || 0);
  };
  const setItemRaw: RingcacheDriver["setItemRaw"] = (key, value, given) =>
    withCache((cache) => cache.set(key, bytesOf(value), optionsOf(given)));
  return {
    name: "ringcache",
    options,
    hasItem: (key) => withCache((cache) => cache.has(key)),
    getItem: async (key) => textOf(await withCache((cache) => cache.get(key))),
    getItems: async (items) => {
      const found = await withCache((cache) => orFirstError(cache.getMany(items.map(({ key }) => key))));
      return items.map(({ key }) => ({ key, value: textOf(found.get(key)) }));
    },
    getItemRaw: async (key) => (await withCache((cache) => cache.get(key))) ?? null,
    setItem: setItemRaw,
    setItemRaw,
    setItems: async (items, common) => {
      const entries = items.map(({ key, value }) => [key, bytesOf(value)] as const);
      const options = withEntryOptions((index) => optionsOf({ ...common, ...items[index]!.options }));
      await withCache((cache) => orFirstError(cache.setMany(entries, options)));
    },
    removeItem: async (key) => {
      await withCache((cache) => cache.delete(key));
    },
    getKeys: (base = "") =>
      withCache(async (cache) => {
        const keys: string[] = [];
        const range = rangeOf("");
        for await (const key of cache.keys({ prefix: base })) if (range.has(key)) keys.push(key);
        return keys;
      }),
    clear: (base) => withCache((cache) => rangeOf(joinKeys([base]).replace(/.$/s, "$&:")).clear(cache)),
    dispose: () => lazy.close(),
  };
}

/** Rethrows an error, replacing NOT_READY with the reason why the node can't join, such as COORDINATION_UNAVAILABLE. */
function throwJoinFailure(error: unknown): never {
  const isUnsent = error instanceof RingcacheError && error.code === "NOT_READY" && error.outcome === "none";
  throw isUnsent ? (error.cause ?? error) : error;
}

/** Joins key segments with colons. Slashes also become colons, as in unstorage. */
function joinKeys(parts: readonly (string | undefined)[]): string {
  return parts
    .join(":")
    .split(/[:/\\]/)
    .filter(Boolean)
    .join(":");
}

/** A raw value can be anything. Like unstorage's Redis driver, this stores JSON unless it is text or binary. */
function bytesOf(value: unknown): Uint8Array {
  if (typeof value === "string") return textBytes(value);
  if (ArrayBuffer.isView(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  return isAnyArrayBuffer(value) ? Buffer.from(value) : plainJsonSerializer.encode(value);
}

function textOf(value: Uint8Array | undefined): string | null {
  return value === undefined ? null : Buffer.from(value.buffer, value.byteOffset, value.length).toString();
}
