/** Tests the session store's methods, and that it restores sessions as express-session's MemoryStore does. */
import { promisify } from "node:util";
import type { SessionStore } from "@fastify/session";
import session, { MemoryStore, type SessionData, type Store } from "express-session";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { createTestCache, type TestCache } from "../testing.ts";
import { RingcacheSessionStore } from "./session.ts";

let cache: TestCache;
beforeEach(async () => {
  cache = await createTestCache();
});
afterEach(() => cache.close());

function callsOf(store: Store) {
  session({ store, secret: "secret", resave: false, saveUninitialized: false });
  return (method: keyof Store, ...args: unknown[]): Promise<unknown> =>
    Reflect.apply(promisify(store[method] as () => void), store, args);
}

const dataOf = (maxAgeMs?: number) => {
  const expires = maxAgeMs === undefined ? null : new Date(Date.now() + maxAgeMs);
  return {
    user: { name: "Alice" },
    cookie: { expires, originalMaxAge: maxAgeMs ?? null, path: "/shop", httpOnly: false },
  };
};

test("stores, lists, restores and removes sessions as express-session's own store does", async () => {
  const [timed, untimed] = [dataOf(3_600_000), dataOf()];
  const play = async (store: Store): Promise<unknown[]> => {
    const call = callsOf(store);
    await Promise.all([call("set", "a", timed), call("set", "b", untimed), call("set", "over", dataOf(-1))]);
    const loaded = (await Promise.all([call("load", "a"), call("load", "b")])) as SessionData[];
    const restored = loaded.map((one) => [
      one.constructor,
      Object.getPrototypeOf(one.cookie),
      one.cookie.expires,
      JSON.stringify(one),
    ]);
    const results = [
      restored,
      await call("get", "a"),
      { ...((await call("all")) as object) },
      await call("length"),
    ];
    await call("destroy", "a");
    results.push(await call("load", "a"), await call("length"), await call("clear"), await call("length"));
    return results;
  };
  const store = new RingcacheSessionStore(cache) satisfies SessionStore;
  expect(await play(store)).toEqual(await play(new MemoryStore()));
});

test("a session lives as long as its cookie, or for `ttl` since its last request", async () => {
  const call = callsOf(new RingcacheSessionStore(cache, { ttl: "30m" }));
  await Promise.all([call("set", "timed", dataOf(3_600_000)), call("set", "untimed", dataOf())]);
  const ids = async () => Object.keys((await call("all")) as object).sort();
  cache.advance("29m");
  await call("touch", "untimed", dataOf());
  cache.advance("29m");
  expect(await ids()).toEqual(["timed", "untimed"]);
  cache.advance("2m");
  expect(await ids()).toEqual([]);
});

test("a touch neither undoes a logout nor overwrites what another request has saved", async () => {
  const call = callsOf(new RingcacheSessionStore(cache));
  await call("set", "saved", { ...dataOf(), user: "newer" });
  await Promise.all([call("touch", "saved", dataOf()), call("touch", "logged out", dataOf())]);
  expect(await call("all")).toEqual({ saved: expect.objectContaining({ user: "newer" }) });
});

test("wrong arguments are refused when the store is created", () => {
  expect(() => new RingcacheSessionStore({ cache } as never)).toThrow("takes a cache, not an object");
  expect(() => new RingcacheSessionStore(cache, { ttl: 0 })).toThrow(/^ttl must be/);
  expect(() => new RingcacheSessionStore(cache, { slack: -1 })).toThrow(/^slack must be/);
  expect(() => new RingcacheSessionStore(cache, { prefix: "sess:" } as never)).toThrow('no option "prefix"');
});

test("a session that touches have kept alive can be saved after its first expiry", async () => {
  vi.useFakeTimers({ toFake: ["Date"] });
  onTestFinished(() => void vi.useRealTimers());
  const call = callsOf(new RingcacheSessionStore(cache));
  await call("set", "rolling", dataOf(3_600_000));
  for (let i = 0; i < 2; i++) {
    cache.advance("40m");
    vi.advanceTimersByTime(2_400_000);
    await call("touch", "rolling", dataOf(3_600_000));
  }
  await call("set", "rolling", await call("load", "rolling"));
  expect(await call("get", "rolling")).toMatchObject({ user: { name: "Alice" } });
});
