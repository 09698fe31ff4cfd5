/** The current adapters read what those of each release stored, and share a cache with those of the last release. */
import { join } from "node:path";
import { finished } from "node:stream/promises";
import rateLimit from "@fastify/rate-limit";
import fastify from "fastify";
import Keyv from "keyv5";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { KeyvRingcache } from "../../src/adapters/keyv.ts";
import { type NextCaches, nextCaches } from "../../src/adapters/next.ts";
import * as limits from "../../src/adapters/rate-limit.ts";
import { RingcacheSessionStore } from "../../src/adapters/session.ts";
import { UndiciRingcache } from "../../src/adapters/undici.ts";
import driver from "../../src/adapters/unstorage.ts";
import { adapterOptions } from "../../src/library/namespaces.ts";
import { createTestCache, type TestCache } from "../../src/testing.ts";
import { folderOf, lastRelease, releases } from "../releases/releases.ts";
import {
  addToCart,
  cacheWithClock,
  call,
  inOtherProcess,
  libraries,
  logIn,
  startSite,
  userOf,
} from "./session-site.ts";

describe.each(releases.filter(({ level }) => level >= 2))("adapters of $version", ({ version, commit }) => {
  /** 0.2.0 ignored a Keyv namespace without a key prefix, and the `base` of unstorage. */
  const hasNamespaces = version !== "0.2.0";
  const isLive = version === lastRelease.version;
  let cache: TestCache;
  let folder: string;
  beforeAll(async () => {
    folder = folderOf(commit);
    cache = await createTestCache();
  });
  afterAll(() => cache.close());

  const released = (name: string) => import(join(folder, "dist", "adapters", `${name}.js`));

  test("Keyv reads what the release stored", async () => {
    const { KeyvRingcache: Old } = await released("keyv");
    for (const options of [{}, { namespace: "users" }, { namespace: "" }]) {
      await new Keyv(new Old(inOtherProcess(cache)), options).set("1", options);
      expect(await new Keyv(new KeyvRingcache(cache), options).get("1")).toEqual(options);
    }
    const unprefixed = { namespace: "users", useKeyPrefix: false };
    await new Keyv(new Old(inOtherProcess(cache)), unprefixed).set("2", "unprefixed");
    const reader = new Keyv(new KeyvRingcache(cache), hasNamespaces ? unprefixed : { namespace: "" });
    expect(await reader.get("2")).toBe("unprefixed");
  });

  test("unstorage reads what the release stored", async () => {
    const { default: old } = await released("unstorage");
    await old({ cache }).setItem("a:b", "1");
    await old({ cache, base: "base" }).setItem("c", "2");
    expect(await driver({ cache }).getItem("a:b")).toBe("1");
    expect(await driver(hasNamespaces ? { cache, base: "base" } : { cache }).getItem("c")).toBe("2");
  });

  test("undici's store reads the release's responses, and the last release reads the current one's", async () => {
    const stores: UndiciRingcache[] = [
      new (await released("undici")).UndiciRingcache(cache),
      new UndiciRingcache(cache),
    ];
    const times = { cachedAt: Date.now(), staleAt: Date.now(), deleteAt: Date.now() + 600_000 };
    const headers = { accept: "text/plain" };
    for (const [index, writer] of stores.slice(0, isLive ? 2 : 1).entries()) {
      for (const variant of [{}, { vary: headers }]) {
        const request = {
          origin: "http://127.0.0.1",
          method: "GET",
          path: `/${index}/${"vary" in variant}`,
          headers,
        };
        const response = { statusCode: 200, statusMessage: "OK", headers: {}, ...times, ...variant };
        await finished(writer.createWriteStream(request, response).end(request.path));
        expect(String((await stores[1 - index]!.get(request))?.body)).toBe(request.path);
      }
    }
  });

  test("the Next.js handlers read the release's entries and revalidations, and the last release reads theirs", async () => {
    const versions: NextCaches[] = [(await released("next")).nextCaches({ cache }), nextCaches({ cache })];
    for (const [index, writer] of versions.slice(0, isLive ? 2 : 1).entries()) {
      const reader = versions[1 - index]!;
      for (const key of [`tag-${index}`, `_N_T_/${index}`]) {
        const [tags, softTags] = key.startsWith("tag") ? [[key], []] : [[], [key]];
        const read = async () => [
          (await new reader.CacheHandler({}).get(key, { kind: "FETCH", softTags }))?.value,
          await new Response((await reader.useCacheHandler.get(key, softTags))?.value).text(),
        ];
        expect(await read()).toEqual([undefined, ""]);
        await new writer.CacheHandler({}).set(key, "data", { fetchCache: true, tags });
        const entry = { tags, timestamp: Date.now(), stale: 600, revalidate: 600, expire: 600 };
        await writer.useCacheHandler.set(
          key,
          Promise.resolve({ ...entry, value: new Blob(["result"]).stream() }),
        );
        expect(await read()).toEqual(["data", "result"]);
        // 0.2.0 recorded the revalidation of a path only for its running instances.
        await (version === "0.2.0" && softTags.length > 0 ? reader : writer).useCacheHandler.updateTags([
          key,
        ]);
        expect(await read()).toEqual([undefined, ""]);
      }
    }
  });
});

describe.each(releases.filter(({ level }) => level >= 4))("a session that $version stored", ({ commit }) => {
  test.each(libraries.slice(0, 2))("is continued by the current store, with %s", async (library) => {
    const load = (file: string) => import(join(folderOf(commit), "dist", file));
    const { RingcacheSessionStore: Old } = await load("adapters/session.js");
    await using old: TestCache = await (await load("testing.js")).createTestCache();
    await using cache = await createTestCache();
    const start = (store: RingcacheSessionStore) =>
      startSite(library, store, { cookie: { maxAge: 3_600_000 } });
    const oldSite = await start(new Old(old));
    const { cookie } = await oldSite(logIn);
    await oldSite(addToCart, cookie);
    // Only a session store's own namespace lists the sessions.
    const stored = old.namespace("session", adapterOptions({ holdsSessions: true }));
    for await (const [key, value] of stored.entries())
      await cache.set(`session:${key}`, value, { ttl: "1h" });
    const site = await start(new RingcacheSessionStore(cache));
    expect((await site(addToCart, cookie)).result).toBe("bookbook");
  });
});

describe(`the session store of ${lastRelease.version}`, () => {
  const { commit } = lastRelease;
  test.each(libraries.slice(0, 2))(
    "shares sessions and logouts with the current one, with %s",
    async (library) => {
      const cache = await createTestCache();
      onTestFinished(() => cache.close());
      const { RingcacheSessionStore: Old } = await import(join(folderOf(commit), "dist/adapters/session.js"));
      const start = (store: RingcacheSessionStore) =>
        startSite(library, store, { cookie: { maxAge: 3_600_000 } });
      const [old, current] = [
        await start(new Old(inOtherProcess(cache))),
        await start(new RingcacheSessionStore(cache)),
      ];
      for (const [one, other] of [
        [old, current],
        [current, old],
      ] as const) {
        const { cookie } = await one(logIn);
        await other(addToCart, cookie);
        expect((await one(addToCart, cookie)).result).toBe("bookbook");
        const logOut = () => one(({ session }) => call(session, "destroy"), cookie);
        await current((request) => logOut().then(() => addToCart(request)), cookie);
        expect([
          await call(new Old(inOtherProcess(cache)), "all"),
          await call(new Old(inOtherProcess(cache)), "length"),
        ]).toEqual([{}, 0]);
      }
    },
  );

  const hourMs = 3_600_000;
  test.each(
    libraries.flatMap((library) => [{}, { maxAge: hourMs }].map((cookie) => [library, cookie] as const)),
  )(
    "no session ends early and no slack accumulates, with %s and the cookie %j",
    async (library, settings) => {
      const { cache, advance } = await cacheWithClock();
      const { RingcacheSessionStore: Old } = await import(join(folderOf(commit), "dist/adapters/session.js"));
      const start = (Store: typeof RingcacheSessionStore) =>
        startSite(library, new Store(inOtherProcess(cache), { ttl: "1h" }), {
          cookie: settings,
          rolling: true,
        });
      const sites = [await start(Old), await start(RingcacheSessionStore)];
      const { cookie } = await sites[1]!(logIn);
      const key = (await cache.keys().next()).value!;
      // The periods are coprime, so each pause meets each handler and each succession of releases.
      for (let i = 0; i < 60; i++) {
        advance([0, 20_000, 15_000, hourMs - 1, 40_000][i % 5]!);
        await sites[(i >> 1) % 2]!(i % 3 === 0 ? addToCart : userOf, cookie);
        const { value, expiresAt } = (await cache.entry(key))!;
        expect(value).toMatchObject({ user: "alice" });
        expect(expiresAt! - Date.now()).toBeGreaterThanOrEqual(hourMs);
        expect(expiresAt! - Date.now()).toBeLessThanOrEqual(hourMs + hourMs / 100);
      }
    },
  );
});

test.each(releases.filter(({ level }) => level >= 7))(
  "the rate-limit stores of $version share their counters with the current ones",
  async ({ commit }) => {
    await using cache = await createTestCache();
    const old: typeof limits = await import(join(folderOf(commit), "dist/adapters/rate-limit.js"));
    for (const [i, { expressStore, fastifyStore }] of [old, limits].entries()) {
      const store = expressStore(cache, { name: "express" });
      store.init({ windowMs: 60_000 });
      expect(await store.increment("key")).toMatchObject({ totalHits: i + 1 });

      const app = fastify();
      onTestFinished(() => app.close());
      await app.register(rateLimit, { store: fastifyStore(cache, { name: "fastify" }), max: 5 });
      const routes = [
        {},
        { config: { rateLimit: { max: 5 } } },
        { config: { rateLimit: { groupId: "group" } } },
        { config: { rateLimit: false as const }, preHandler: app.rateLimit({ max: 5 }) },
        { config: { rateLimit: false as const }, preHandler: app.rateLimit({ timeWindow: () => 60_000 }) },
      ];
      for (const [url, options] of routes.entries()) app.get(`/${url}`, options, async () => "ok");
      for (const url of routes.keys())
        expect((await app.inject(`/${url}`)).headers["x-ratelimit-remaining"]).toBe(`${4 - i}`);
    }
  },
);
