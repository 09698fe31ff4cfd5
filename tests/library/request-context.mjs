/** Uses the library for the first time within requests. Prints those whose async context it retains, or lends to another. */
import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { createCache, sharedCache } from "ringcache";
import { joinRing } from "ringcache/ring";
import { backedCache } from "ringcache/store";

const [entryPoint, coordination] = process.argv.slice(2);
const options = { coordination, partitions: 4 };
const storage = new AsyncLocalStorage();
const stores = new Map();
const misplaced = [];

/** `work` gets a function that checks the context of a callback, and returns its argument. */
function request(name, work) {
  const store = { name };
  stores.set(name, new WeakRef(store));
  return storage.run(store, work, (result) => {
    if (storage.getStore()?.name !== name) misplaced.push(name);
    return result;
  });
}

const open = {
  sharedCache: () => sharedCache(options),
  createCache: () => createCache({ ...options, near: { maxMemory: "1mb" } }),
  background: () => createCache({ ...options, join: "background" }),
}[entryPoint];
const cache = await request("open", open);
await request("first call", () => cache.set("first", 1));
const peer = await request("peer", () => createCache(options));
const ring = await request("ring", () =>
  joinRing({ ...options, platform: "ring", handlers: { echo: (n) => n } }),
);
const rows = backedCache(cache, "rows", { load: async () => new Map(), save() {}, delay: 0.01 });
const keys = Array.from({ length: 16 }, (_, i) => `key:${i}`);
const slow = Promise.withResolvers();
const held = peer.getOrSet("held", () => slow.promise);

for (const [name, work] of Object.entries({
  set: () => Promise.all(keys.map((key) => cache.set(key, 1, { ttl: "1h", tags: ["tag"] }))),
  get: () => Promise.all([...keys, ...keys].map((key) => cache.get(key))),
  getOrSet: (check) => cache.getOrSet("loaded", () => check(1)),
  getOrSetMany: (check) => cache.getOrSetMany(["held", "missing"], () => check(slow.resolve(1) ?? [])),
  abort: (check) =>
    cache
      .getOrSet("hangs", ({ signal }) => new Promise(() => signal.addEventListener("abort", check)), {
        hardTimeout: 0.05,
      })
      .catch(() => {}),
  update: (check) => Promise.all([1, 2].map((n) => cache.update("updated", async () => check(n)))),
  refresh: async (check) => {
    const read = () => cache.getOrSet("stale", () => check(1), { ttl: 0.01, stale: "1h" });
    await read()
      .then(() => sleep(20))
      .then(read);
  },
  rateLimit: () => cache.rateLimit("limited", { limit: 100, window: "1h" }),
  lock: async () => (await cache.lock("locked", { ttl: "1h" })).release(),
  invalidateTag: () => cache.invalidateTag("tag"),
  status: () => Promise.all([cache.status(), cache.metrics()]),
  "write-behind": () => rows.set("row", 1),
  "backed read": () => rows.get("other"),
  watch: async () => {
    const watch = cache.watch();
    const next = watch.next();
    for (let isSeen = false; !isSeen; isSeen = await Promise.race([next, sleep(20)]))
      await peer.set("watched", 1);
    await watch.return();
  },
  call: () => ring.callOwner("key", "echo", 1),
  bind: () => cache.bindToProcess(),
}))
  await request(name, work);
await held;

const retained = () => [...stores].filter(([, store]) => store.deref() !== undefined).map(([name]) => name);
for (let i = 0; i < 100 && retained().length > 0; i++) await sleep(20).then(() => gc());
console.log(JSON.stringify({ retained: retained(), misplaced }));
process.exit();
