import { expect, test } from "vitest";
import { backedCache } from "../../adapters/store.ts";
import { Cache, createCache, Embedded, sharedCache } from "../../index.ts";
import { joinRing } from "../../ring/index.ts";
import { createTestCache } from "../../testing.ts";

const one = () => 1;
const limit = { limit: 1, window: 1 };
const pairs = [["k", 1]];

/** Every argument that each method takes. */
const cacheCalls: Record<string, unknown[]> = {
  ...Object.fromEntries(["status", "metrics", "whenJoined", "redisUrl", "close"].map((name) => [name, []])),
  ...Object.fromEntries(
    ["get", "has", "delete", "entry", "pull", "expire", "invalidateTag", "namespace"].map((name) => [
      name,
      ["k", {}],
    ]),
  ),
  ...Object.fromEntries(["clear", "keys", "entries", "watch", "bindToProcess"].map((name) => [name, [{}]])),
  peek: ["k"],
  set: ["k", 1, {}],
  touch: ["k", 1, {}],
  increment: ["k", 1, {}],
  compareAndSet: ["k", undefined, 1, {}],
  update: ["k", one, {}],
  getOrSet: ["k", one, {}],
  withLock: ["k", one, {}],
  lock: ["k", { ttl: 1 }],
  memoize: [one, { name: "one", ttl: 1 }],
  getOrSetMany: [["k"], () => pairs, {}],
  getMany: [["k"], {}],
  deleteMany: [["k"], {}],
  setMany: [pairs, {}],
  rateLimit: ["k", limit],
  peekRateLimit: ["k", limit],
  resetRateLimit: ["k", limit],
};

const backedCalls: Record<string, unknown[]> = {
  ...Object.fromEntries(["get", "delete", "forget", "flush"].map((name) => [name, ["k", {}]])),
  getMany: [["k"], {}],
  set: ["k", 1, {}],
  update: ["k", one, {}],
  increment: ["k", 1, {}],
  clear: [{}],
};

const methodsOf = (prototype: object): string[] =>
  Object.entries(Object.getOwnPropertyDescriptors(prototype)).flatMap(([name, { value }]) =>
    typeof value === "function" && name !== "constructor" ? [name] : [],
  );

async function expectRefusal(target: object, method: string, args: unknown[]): Promise<void> {
  const call = async () => await Reflect.get(target, method).apply(target, args);
  await expect(call(), method).rejects.toMatchObject({ code: "OPTION_INVALID" });
}

test("every method of a cache and of a backed cache refuses an extra argument, and has no effect", async () => {
  await using cache = await createTestCache();
  const backed = backedCache(cache, "rows", { load: () => new Map(), save: () => {} });
  for (const [target, prototype, calls] of [
    [cache, Cache.prototype, cacheCalls],
    [backed, Object.getPrototypeOf(backed), backedCalls],
  ] as const) {
    expect(Object.keys(calls).sort()).toEqual(methodsOf(prototype).sort());
    for (const [method, args] of Object.entries(calls)) {
      await expectRefusal(target, method, [...args, { ttl: 60 }]);
      await expectRefusal(target, method, [...args, undefined, 60]);
    }
  }
  await expectRefusal(backed, "flush", [{}, { timeout: 1 }]);
  expect([await Array.fromAsync(cache.keys()), await backed.get("k")]).toEqual([[], undefined]);
});

test("a number after the key is refused, unless it is the index that map passes", async () => {
  const cache = await createTestCache();
  for (const method of ["get", "has", "delete", "peek"]) await expectRefusal(cache, method, ["k", 60]);
});

test("an extra element of an entry is refused", async () => {
  const cache = await createTestCache();
  const triples = [["k", 1, { ttl: 60 }]] as never;
  await expectRefusal(cache, "setMany", [triples]);
  await expect(cache.getOrSetMany(["k"], () => triples)).rejects.toThrow("3 elements");
  expect(await cache.has("k")).toBe(false);
  await using hooked = await createCache({
    coordination: new Embedded(),
    partitions: 1,
    onOwn: (_, { cache }) => cache.setMany(triples).catch(({ code }) => cache.setMany([["error", code]])),
    whenHookFails: "continue",
  });
  expect([...(await hooked.getMany(["k", "error"]))]).toEqual([["error", "OPTION_INVALID"]]);
});

test("the entry points, a lock, a factory's context and a memoized function refuse an extra argument", async () => {
  const cache = await createTestCache();
  const lock = (await cache.lock("k", { ttl: 1 }))!;
  const options = { coordination: new Embedded() };
  const withExtra = (method: (...args: never[]) => unknown, self: unknown, ...args: unknown[]) =>
    Promise.try(() => Reflect.apply(method, self, [...args, { ttl: 1 }]));
  const calls = [
    ...[sharedCache, createCache, joinRing].map((open) => withExtra(open, undefined, options)),
    withExtra(backedCache, undefined, cache, "rows", { load: () => new Map() }),
    withExtra(lock.renew, lock, 1),
    withExtra(lock.release, lock),
    withExtra(cache.memoize(one, { name: "one", ttl: 1 }).clear, undefined),
    cache.getOrSet("a", ({ ttl }) => withExtra(ttl, undefined, 1), { rethrow: true }),
    cache.getOrSet("b", ({ skip }) => withExtra(skip, undefined, 1), { rethrow: true }),
  ];
  for (const outcome of await Promise.allSettled(calls))
    expect(outcome).toMatchObject({ reason: { message: expect.stringContaining("extra argument") } });
});
