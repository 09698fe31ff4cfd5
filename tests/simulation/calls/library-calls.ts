/** The methods of the library, for a `Workload`. */
import type { Cache } from "../../../src/library/cache.ts";
import type { Lease } from "../../../src/library/locks.ts";
import { type Calls, type Keys, requireLoaded, requireOwn, textOf } from "./workload.ts";

const pairsOf = (keys: readonly string[]) => keys.map((key) => [key, textOf(key)] as const);
const limit = { limit: 100, window: "1m" } as const;

function requireAllOwn(pairs: Iterable<readonly [string, unknown]>): void {
  for (const [key, value] of pairs) requireOwn(key, value);
}

/** Reads of keys that nobody changes. Repeat them often, so that the near cache has entries when a lease lapses. */
export function hotReadsOf(root: Cache, keys: Keys): Calls {
  const cache = root.namespace("hot");
  const loadAll = async (names: string[]) => {
    const found = await cache.getOrSetMany(names, (missing) => pairsOf(missing.keys));
    for (const name of names) requireLoaded(name, found.get(name));
  };
  return {
    "Cache.getMany": () => cache.getMany(keys.some(20)).then(requireAllOwn),
    "Cache.getOrSetMany": () => loadAll(keys.some(40)),
    "Cache.get": (key = keys.one()) => cache.get(key).then((value) => requireOwn(key, value)),
  };
}

export function libraryCallsOf(root: Cache, keys: Keys): Calls {
  const cache = root.namespace("rows");
  const memoized = root.memoize(async (key: string) => textOf(key), { name: "memoized", ttl: "1h" });
  const own =
    (read: (key: string) => unknown) =>
    async (key = keys.one()) =>
      requireOwn(key, await read(key));
  let lease: Lease | undefined;
  return {
    "Cache.get": own((key) => cache.get(key)),
    "Cache.peek": own((key) => cache.peek(key)),
    "Cache.entry": own(async (key) => (await cache.entry(key))?.value),
    "Cache.pull": own((key) => cache.pull(key)),
    "Cache.update": own((key) => cache.update(key, () => textOf(key))),
    "Cache.has": () => cache.has(keys.one()),
    "Cache.set": (key = keys.one()) => cache.set(key, textOf(key), { tags: [key] }),
    "Cache.compareAndSet": (key = keys.one()) => cache.compareAndSet(key, textOf(key), textOf(key)),
    "Cache.delete": () => cache.delete(keys.one()),
    "Cache.expire": () => cache.expire(keys.one()),
    "Cache.touch": () => cache.touch(keys.one(), "1h"),
    "Cache.increment": () => root.increment("counter"),
    "Cache.getMany": () => cache.getMany(keys.some(40)).then(requireAllOwn),
    "Cache.setMany": () => cache.setMany(pairsOf(keys.some(20))),
    "Cache.deleteMany": () => cache.deleteMany(keys.some(5)),
    "Cache.getOrSet": async (key = keys.one()) =>
      requireLoaded(key, await cache.getOrSet(key, () => textOf(key))),
    "Cache.getOrSetMany": () =>
      cache.getOrSetMany(keys.some(8), (missing) => pairsOf(missing.keys)).then(requireAllOwn),
    "Cache.memoize": async (key = keys.one()) => requireLoaded(key, await memoized(key)),
    "Memoized.invalidate": () => memoized.invalidate(keys.one()),
    "Memoized.clear": () => memoized.clear(),
    "Cache.invalidateTag": () => cache.invalidateTag(keys.some(3)),
    "Cache.clear": () => cache.clear(),
    "Cache.keys": () => Array.fromAsync(cache.keys()),
    "Cache.entries": () => Array.fromAsync(cache.entries()).then(requireAllOwn),
    // A watch has no deadline, but ends when its caller stops it.
    "Cache.watch": async (changes = cache.watch()) => {
      await Promise.all([changes.next(), cache.has(keys.one()).finally(() => changes.return!())]);
    },
    "Cache.rateLimit": () => root.rateLimit(keys.one(), limit),
    "Cache.peekRateLimit": () => root.peekRateLimit(keys.one(), limit),
    "Cache.resetRateLimit": () => root.resetRateLimit(keys.one(), limit),
    "Cache.lock": async () => (lease = (await root.lock(keys.one(), { ttl: "3s" })) ?? lease),
    "Lease.renew": () => lease?.renew(),
    "Lease.release": () => lease?.release(),
    "Cache.withLock": () => root.withLock(`work:${keys.one()}`, () => {}),
    // A key that could be a lock's takes a check before each request.
    "Cache.namespace SharedCache.namespace": () => root.namespace("lock").set("door", ""),
    "Cache.status": () => root.status(),
    "Cache.metrics": () => root.metrics(),
    "Cache.whenJoined": () => root.whenJoined(),
  };
}

/** Only for a cache whose node is on the application's thread. */
export function nodeCallsOf({ node }: Cache, keys: Keys): Calls {
  const { ring } = node;
  ring.handle("textOf", (key: string) => textOf(key));
  return {
    "CacheNode.stats Ring.stats Ring.ownedPartitions": () => [
      node.stats(),
      ring.stats(),
      ring.ownedPartitions(),
    ],
    "Ring.holds Ring.serves Ring.nodeForPartition": () => [
      ring.holds(0),
      ring.serves(0),
      ring.nodeForPartition(0),
    ],
    "Ring.partitionFor Ring.nodeFor Ring.ownsKey": (key = keys.one()) => [
      ring.partitionFor(key),
      ring.nodeFor(key),
      ring.ownsKey(key),
    ],
    "Ring.handle Ring.callOwner": async (key = keys.one()) =>
      requireLoaded(key, await ring.callOwner(key, "textOf", key)),
    "Ring.call": async (key = keys.one()) =>
      requireLoaded(key, await ring.call(ring.nodeFor(key), "textOf", key)),
    "Ring.broadcast": () => ring.broadcast("textOf", keys.one()),
    "Ring.waitForNodes": () => ring.waitForNodes(1),
    "Ring.waitForPartitions": () => ring.waitForPartitions(),
  };
}

/** Only real processes make these calls, once each. */
export function processCallsOf(cache: Cache): { first: Calls; last: Calls } {
  const unlessOff = (error: { code: string }) =>
    error.code === "OPTION_INVALID" ? "" : Promise.reject(error);
  return {
    first: {
      "Cache.bindToProcess": () => cache.bindToProcess(),
      "Cache.redisUrl": () => cache.redisUrl().catch(unlessOff),
    },
    last: { "Cache.close": () => cache.close() },
  };
}
