/** Adapters on an application's cache: its defaults, its near cache and its outages. */
import { createCache as createManager } from "cache-manager";
import Keyv from "keyv";
import Keyv5 from "keyv5";
import { createStorage } from "unstorage";
import { expect, onTestFinished, test, vi } from "vitest";
import { inOtherProcess } from "../../tests/adapters/session-site.ts";
import { mayChange } from "../engine/operations/execute.ts";
import { type Cache, createCache, Embedded, RingcacheError } from "../index.ts";
import { createTestCache } from "../testing.ts";
import { KeyvRingcache } from "./keyv.ts";
import { nextCaches } from "./next.ts";
import { expressStore, fastifyStore } from "./rate-limit.ts";
import { RingcacheSessionStore } from "./session.ts";
import { failedInvalidationsMax } from "./shared/failed-invalidations.ts";
import { UndiciRingcache } from "./undici.ts";
import ringcache from "./unstorage.ts";

const request = { origin: "http://origin", method: "GET", path: "/" };

function storeResponse(store: UndiciRingcache, lifeMs: number): Promise<void> {
  const times = { cachedAt: Date.now(), staleAt: Date.now() + lifeMs, deleteAt: Date.now() + lifeMs };
  const stream = store.createWriteStream(request, {
    statusCode: 200,
    statusMessage: "",
    headers: {},
    ...times,
  });
  return new Promise((resolve) => stream.end(Buffer.from("body"), resolve));
}

function failWrites(cache: Cache) {
  const execute = cache.node.execute.bind(cache.node);
  const error = new RingcacheError("LINK_LOST", "down");
  return vi.spyOn(cache.node, "execute").mockImplementation((request, done, deadlineMs) => {
    if (mayChange(request)) done(error, null, "");
    else execute(request, done, deadlineMs);
  });
}

const keysOf = async (cache: Cache): Promise<string[]> => {
  const keys: string[] = [];
  for await (const key of cache.keys()) if (!key.startsWith("next-tags")) keys.push(key.split(":")[0]!);
  return keys.sort();
};

test("the cache's defaults don't change how long the entries of an adapter live", async () => {
  const cache = await createTestCache({ defaults: { ttl: "1s", jitter: "30d", idle: "2s", stale: "30d" } });
  onTestFinished(() => cache.close());
  const keyv = new Keyv({ store: new KeyvRingcache(cache) });
  const storage = createStorage({ driver: ringcache({ cache }) });
  await Promise.all([keyv.set("hour", 1, 3_600_000), keyv.set("forever", 1)]);
  await Promise.all([storage.setItem("hour", 1, { ttl: 3_600 }), storage.setItem("forever", 1)]);
  await storeResponse(new UndiciRingcache(cache), 3_600_000);
  const cacheControl = { revalidate: 60, expire: 3_600 };
  await new (nextCaches({ cache }).CacheHandler)({}).set("/page", { kind: "APP_PAGE" }, { cacheControl });
  await new Promise((resolve) =>
    new RingcacheSessionStore(inOtherProcess(cache), { ttl: "1h" }).set("id", {}, resolve),
  );
  cache.advance("50m");
  expect(await keysOf(cache)).toEqual([
    "keyv",
    "keyv",
    "next",
    "session",
    "undici",
    "unstorage",
    "unstorage",
  ]);
  cache.advance("10m");
  expect(await keysOf(cache)).toEqual(["keyv", "unstorage"]);
});

test("with a near cache, Keyv and a namespace with `near: false` return objects that callers may change", async () => {
  const cache = await createCache({ coordination: new Embedded(), near: { maxMemory: "1mb", frozen: true } });
  onTestFinished(() => cache.close());
  const keyv = new Keyv5({ store: new KeyvRingcache(cache) });
  Object.assign(keyv, { serialize: undefined, deserialize: undefined });
  const sessions = cache.namespace("sessions", { near: false }).namespace("nested");
  for (const store of [cache, keyv, sessions]) await store.set("key", { cart: { items: 0 } });
  await expect.poll(async () => Object.isFrozen(await cache.get("key"))).toBe(true);
  for (const store of [keyv, sessions] as Pick<Cache, "get">[]) {
    for (let read = 0; read < 3; read++)
      expect(++(await store.get<{ cart: { items: number } }>("key"))!.cart.items).toBe(1);
  }
  expect(() => cache.namespace("a", { near: "no" as never })).toThrow("near must be true or false");
});

test("during an outage adapters open the circuit and fail fast, and afterwards they use the cache again", async () => {
  const coordination = new Embedded();
  const member = await createCache({ coordination, partitions: 4 });
  // A call that waited for the deadline would outlast the test.
  const cache = await createCache({ coordination, role: "client", requestDeadlineMs: 600_000 });
  const warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(async () => {
    warnings.mockRestore();
    // A graceful close would wait for the requests that the outage left unanswered.
    await cache.node.close();
    await cache.close();
  });
  const manager = createManager({ stores: [new Keyv({ store: new KeyvRingcache(cache) })] });
  const storage = createStorage({ driver: ringcache({ cache }) });
  const undici = new UndiciRingcache(cache);
  const { CacheHandler, useCacheHandler } = nextCaches({ cache });
  const next = new CacheHandler({});
  const express = expressStore(cache, { name: "express" });
  express.init({ windowMs: 60_000 });
  const fastify = new (fastifyStore(cache, { name: "fastify" }))({ timeWindow: 60_000 });
  await member.node.close();
  await member.close();
  expect(await manager.wrap("key", () => 1)).toBe(1);

  const code = (error: { code: string }): string => error.code;
  const calls = Promise.all([
    manager.wrap("key", () => 2),
    storage.getItem("key").catch(code),
    storage.setItem("key", 1).catch(code),
    storage.getKeys().catch(code),
    storeResponse(undici, 60_000).then(() => undici.get(request)),
    next.set("/page", {}).then(() => next.get("/page")),
    next.revalidateTag("tag"),
    useCacheHandler.get("function", []),
    new Promise((resolve) => new RingcacheSessionStore(cache).get("id", resolve)).then(code as never),
    express.increment("key").catch(code),
    new Promise((resolve) => fastify.incr("key", resolve, 60_000, 5)).then(code as never),
  ]);
  // No call may wait for a timer, so all must finish within a few ticks.
  let results: unknown;
  void calls.then((all) => (results = all));
  for (let tick = 0; tick < 20; tick++) await new Promise((resolve) => setImmediate(resolve));
  const open = "DEADLINE_EXCEEDED";
  expect(results).toEqual([2, open, open, open, undefined, null, undefined, undefined, open, open, open]);

  const replacement = await createCache({ coordination, partitions: 4 });
  onTestFinished(() => replacement.close());
  await expect.poll(() => manager.wrap("key", () => 3).then(() => manager.get("key"))).toBe(3);
  await expect.poll(() => express.increment("key")).toHaveProperty("totalHits");
});

test("a Next.js revalidation that fails applies to its own instance at once, and to the others after the outage", async () => {
  const cache = await createTestCache();
  const warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => cache.close().then(() => warnings.mockRestore()));
  const [own, other] = [1, 2].map(() => new (nextCaches({ cache }).CacheHandler)({}));
  const read = (handler = own!) => handler.get("data", { kind: "FETCH", tags: ["tag"] });
  await own!.set("data", { kind: "FETCH" }, { fetchCache: true, tags: ["tag"] });
  expect(await read()).not.toBeNull();
  const outage = failWrites(cache);
  // A rejection would fail a server action whose write has succeeded.
  await own!.revalidateTag("tag");
  expect(warnings).toHaveBeenCalledWith(
    expect.stringContaining("ringcache/next continues"),
    expect.anything(),
  );
  expect([await read(), await read(other)]).toEqual([null, expect.anything()]);
  outage.mockRestore();
  await expect.poll(() => read(other)).toBeNull();
});

test.each([0, failedInvalidationsMax])(
  "a removal by undici that fails after %i others applies to its own process at once, and to all after the outage",
  async (others) => {
    const cache = await createTestCache();
    const warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    onTestFinished(() => cache.close().then(() => warnings.mockRestore()));
    const [own, other] = [new UndiciRingcache(cache), new UndiciRingcache(cache)];
    await storeResponse(own, 3_600_000);
    const outage = failWrites(cache);
    for (let i = 0; i < others; i++) await own.delete({ ...request, path: `/${i}` });
    await own.delete({ ...request, method: "POST" });
    expect([await own.get(request), await other.get(request)]).toEqual([undefined, expect.anything()]);
    outage.mockRestore();
    await expect.poll(() => cache.has("undici:GET http://origin/")).toBe(false);
    await expect.poll(() => storeResponse(other, 3_600_000).then(() => own.get(request))).toBeDefined();
  },
);

test("Keyv, unstorage and the session store report a failed removal to their caller", async () => {
  const cache = await createTestCache();
  onTestFinished(() => cache.close());
  const keyv = new Keyv({ store: new KeyvRingcache(cache) });
  const onError = vi.fn();
  keyv.on("error", onError);
  failWrites(cache);
  await createManager({ stores: [keyv] }).del("key");
  expect(onError).toHaveBeenCalledWith(expect.any(RingcacheError));
  await expect(createStorage({ driver: ringcache({ cache }) }).removeItem("key")).rejects.toThrow(
    RingcacheError,
  );
  const store = new RingcacheSessionStore(cache);
  expect(await new Promise((resolve) => store.destroy("id", resolve))).toBeInstanceOf(RingcacheError);
});
