import { once } from "node:events";
import type { AddressInfo } from "node:net";
import express from "express";
import { MemoryStore, type Options, rateLimit, type Store } from "express-rate-limit";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import { type Cache, createCache, Embedded } from "../../index.ts";
import { createTestCache } from "../../testing.ts";
import { expressStore } from "../rate-limit.ts";

const windowMs = 3_600_000;
const quiet = () => ({ warn: vi.fn(), error: vi.fn() });

async function testCache() {
  const cache = await createTestCache({ defaults: { ttl: "1s", jitter: "30d", stale: "30d" } });
  onTestFinished(() => cache.close());
  return cache;
}

function storeOf(cache: Cache, options: Partial<Options> = {}, tolerance = 0, name = "a") {
  const store = expressStore(cache, { name, tolerance });
  rateLimit({ windowMs, store, logger: quiet(), ...options });
  return store;
}

/** Returns a function that asks for a status, and resolves with the response's status and headers. */
async function serve(...limiters: Partial<Options>[]) {
  const app = express().use(limiters.map((options) => rateLimit({ windowMs, limit: 3, ...options })));
  const server = app
    .use(({ url }, response) => response.sendStatus(Number(url.slice(1))))
    .listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  return async (wanted = 200) => {
    const { status, headers } = await fetch(
      `http://127.0.0.1:${(server.address() as AddressInfo).port}/${wanted}`,
    );
    return { status, headers: [...headers].filter(([name]) => /ratelimit|retry/.test(name)) };
  };
}

test.each<Partial<Options>>([
  {},
  { standardHeaders: "draft-6" },
  { standardHeaders: "draft-7" },
  { standardHeaders: "draft-8" },
  { skipSuccessfulRequests: true },
  { skipFailedRequests: true },
  { limit: ({ url }) => (url === "/200" ? 6 : 2) },
  { limit: 0 },
  { limit: 2.5 },
  { limit: Infinity },
  { limit: "3" as never },
  { limit: 1, windowMs: 0, validate: false },
  { keyGenerator: () => undefined as never },
])("express-rate-limit responds as with its own store over two windows, given %o", async (options) => {
  const cache = await testCache();
  vi.setSystemTime(Date.now());
  onTestFinished(() => void vi.useRealTimers());
  const loggers = [quiet(), quiet()] as const;
  const own = await serve({ ...options, logger: loggers[0] });
  const ours = await serve({ ...options, logger: loggers[1], store: expressStore(cache, { name: "a" }) });
  for (let i = 0; i < 12; i++) {
    const status = i % 2 === 0 ? 200 : 401;
    expect(await ours(status)).toEqual(await own(status));
    cache.advance("7m");
    vi.setSystemTime(Date.now() + 420_000);
  }
  expect(loggers[1].error.mock.calls).toEqual(loggers[0].error.mock.calls);
});

test("a windowMs given as text shares the counters and the window of that number", async () => {
  const cache = await testCache();
  const [text, number] = await Promise.all(
    [`${windowMs}` as never, windowMs].map((windowMs) =>
      serve({ windowMs, limit: 2, store: expressStore(cache, { name: "a" }) }),
    ),
  );
  for (const [i, status] of [200, 200, 429].entries())
    expect(await (i === 1 ? number : text)!()).toMatchObject({ status });
  cache.advance("1h");
  expect(await text!()).toMatchObject({ status: 200 });
});

test("limiters with the same store share its counters, as with a MemoryStore", async () => {
  await using real = await createCache({ coordination: new Embedded() }); // a test cache is always exact
  const statusesWith = async (store: Store) => {
    const options = { store, logger: quiet() };
    const limiters = [await serve({ ...options, limit: 2 }), await serve({ ...options, limit: 100 })];
    const statuses: number[] = [];
    for (const i of [0, 1, 0, 1]) statuses.push((await limiters[i]!()).status);
    return [statuses, (await store.get!("127.0.0.1"))?.totalHits];
  };
  const own = await statusesWith(new MemoryStore());
  expect(own).toEqual([[200, 200, 429, 200], 4]);
  expect(await statusesWith(expressStore(real, { name: "a", tolerance: 0.5 }))).toEqual(own);
});

test.each([
  ["b", 200, []],
  ["a", 429, ["ERR_ERL_DOUBLE_COUNT"]],
])("limiters named a and %s never share a counter silently", async (other, status, codes) => {
  const [cache, logger] = [await testCache(), quiet()];
  const send = await serve(
    ...["a", other].map((name) => ({ limit: 1, logger, store: expressStore(cache, { name }) })),
  );
  expect([(await send()).status, logger.error.mock.calls.map(([{ code }]) => code)]).toEqual([status, codes]);
});

test("missing, numeric, empty, malformed and huge keys each have a short counter of their own", async () => {
  const cache = await testCache();
  const store = storeOf(cache);
  const long = "x".repeat(100_000);
  const keys = [undefined, null, 0, 7, "", "\ud800", "\ud801", long, `${long}y`, ["a", "b"]] as string[];
  for (const totalHits of [1, 2])
    for (const key of keys) expect(await store.increment(key)).toMatchObject({ totalHits });
  for await (const key of cache.keys()) {
    expect(key.length).toBeLessThan(100);
    if (key.includes("#")) expect(await store.get(key.slice(store.prefix.length))).toBeUndefined();
  }
  await expect(store.increment({} as never)).rejects.toMatchObject({ code: "KEY_INVALID" });
});

test.each<[Partial<Options>, boolean]>([
  [{}, false],
  [{ limit: "1000" as never }, false],
  [{ skipSuccessfulRequests: true }, true],
  [{ skipFailedRequests: true }, true],
  [{ limit: () => 1_000 }, true],
  [{ limit: 0 }, true],
])("with a tolerance and %o, the owner counts every Express request: %s", async (options, isExact) => {
  await using real = await createCache({ coordination: new Embedded() }); // a test cache is always exact
  const store = storeOf(real, { limit: 1_000, ...options }, 0.1);
  for (let i = 1; i <= 20; i++) expect((await store.increment("key")).totalHits).toBe(i);
  expect((await store.get("key"))?.totalHits === 20).toBe(isExact);
});

test("a failing cache fails requests unless passOnStoreError is set, and a decrement only warns", async () => {
  const cache = await testCache();
  const warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warnings.mockRestore());
  await cache.close();
  for (const passOnStoreError of [false, true]) {
    const send = await serve({
      passOnStoreError,
      logger: quiet(),
      store: expressStore(cache, { name: "a" }),
    });
    expect((await send()).status).toBe(passOnStoreError ? 200 : 503);
  }
  await storeOf(cache).decrement("key");
  expect(warnings).toHaveBeenCalledWith(expect.stringContaining("ringcache/rate-limit"), { code: "CLOSED" });
});

test("the Express store refuses invalid options and uses", async () => {
  const cache = await testCache();
  expect(() => expressStore({} as never, { name: "a" })).toThrow("expressStore takes a cache");
  expect(() => expressStore(cache, undefined as never)).toThrow('{ name: "login" }');
  expect(() => expressStore(cache, {} as never)).toThrow("name must be");
  expect(() => expressStore(cache, { name: "a", prefix: "b" } as never)).toThrow("prefix");
  expect(() => expressStore(cache, { name: "a", tolerance: 10 })).toThrow("tolerance must be");
  await expect(expressStore(cache, { name: "a" }).get("key")).rejects.toThrow(
    "pass the store to rateLimit()",
  );
  for (const windowMs of [Number.NaN, "", "15m"] as number[])
    await expect(storeOf(cache, { windowMs }).increment("key")).rejects.toThrow("windowMs must be");
  const store = storeOf(cache, {}, 0.1);
  await expect(store.decrement("key")).rejects.toThrow("without a tolerance");
  await cache.set(`${store.prefix}key`, "text");
  await expect(store.get("key")).rejects.toThrow("isn't a whole number");
});

describe.each(entryPoints)("the Express store on $name", (entryPoint) => {
  const cluster = entryPoint.cluster();

  test("concurrent decrements all count, but never leave a new or negative counter", async () => {
    const caches = [await cluster.open(), await cluster.open()];
    const stores = caches.map((cache) => storeOf(cache));
    const repeat = (length: number, method: "increment" | "decrement") =>
      Promise.all(Array.from({ length }, (_, i) => stores[i % 2]![method]("key")));
    await repeat(1, "decrement");
    expect(await caches[0]!.entry(`${stores[0]!.prefix}key`)).toBeUndefined();
    await repeat(200, "increment");
    await Promise.all([repeat(150, "decrement"), repeat(50, "increment")]);
    await caches[0]!.clear({ only: "cached" });
    expect(await stores[0]!.get("key")).toMatchObject({ totalHits: 100 });
    await repeat(150, "decrement");
    expect(await stores[1]!.increment("key")).toMatchObject({ totalHits: 1 });
  });

  test("resetKey ends local denials at once, and resetAll spares other limits", async () => {
    const cache = (await cluster.open()).namespace("site");
    const tolerant = storeOf(cache, { limit: 20 }, 0.5, "tolerant");
    for (let i = 0; i < 40; i++) await tolerant.increment("key");
    await tolerant.resetKey("key");
    expect(await tolerant.increment("key")).toMatchObject({ totalHits: 1 });
    const stores = ["b", "bc"].map((name) => storeOf(cache, {}, 0, name));
    for (const store of stores) await store.increment("key");
    await stores[0]!.resetAll();
    expect(await Promise.all(stores.map((store) => store.get("key")))).toMatchObject([
      undefined,
      { totalHits: 1 },
    ]);
  });
});
