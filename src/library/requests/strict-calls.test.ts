/** A call does what it says, or fails. */
import { AsyncResource } from "node:async_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { beforeAll, describe, expect, test } from "vitest";
import { call } from "../../../tests/adapters/session-site.ts";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import { RingcacheSessionStore } from "../../adapters/session.ts";
import { BatchError, type Cache, type Duration, type FactoryContext } from "../../index.ts";

const fail = (): never => {
  throw new Error("no database");
};
const withTtl = (ttl: Duration, value: unknown) => (context: FactoryContext<unknown>) => {
  context.ttl(ttl);
  return value;
};
const failureOf = (promise: Promise<unknown>) => promise.then(fail, (error) => error);

describe.each(entryPoints)("$name", ({ cluster }) => {
  const { open } = cluster();
  let cache: Cache;
  let other: Cache;
  beforeAll(async () => {
    [cache, other] = [await open(), await open()];
  });

  test("a batch with a failed key rejects, and its error has the other results", async () => {
    await cache.setMany([
      ["1", 1],
      ["2", 2],
    ]);
    const read = await failureOf(cache.getMany([1, "2"] as never));
    const removal = await failureOf(cache.deleteMany([1, "2"] as never));
    const write = await failureOf(
      cache.setMany([
        ["1", fail],
        ["3", 3],
      ]),
    );
    expect(
      [read, removal, write].map(({ outcome, results }) => [
        outcome,
        [...results],
        [...results.errors.keys()],
      ]),
    ).toEqual([
      ["none", [["2", 2]], [1]],
      ["unknown", [["2", true]], [1]],
      ["unknown", [["3", true]], ["1"]],
    ]);
    expect(removal).toBeInstanceOf(BatchError);
    expect(removal).toMatchObject({ code: "BATCH_FAILED", cause: { code: "KEY_MISSING" } });
  });

  test("getOrSetMany rejects if its query fails, unless stale values cover it", async () => {
    await cache.set("stale", 1, { stale: "1h" });
    await cache.expire("stale");
    expect([...(await cache.getOrSetMany(["stale"], fail))]).toEqual([["stale", 1]]);
    const error = await failureOf(cache.getOrSetMany(["stale", "missing"], fail));
    expect([error.message, [...error.results]]).toEqual([
      expect.stringContaining("no database"),
      [["stale", 1]],
    ]);
  });

  test.each<[unknown[], RegExp]>([
    [[{ EX: 1 }], /"ttl"/],
    [[{ NX: true }], /"if"/],
    [[{ tag: "a" }], /"tags"/],
    [["EX", 1], /one object/],
    [[60, "NX"], /one object/],
    [[new Date()], /not a Date/],
    [[true], /not true/],
    [[{ ttl: Date.now() + 60_000 }], /timestamp/],
    [[{ ttl: 1e9 }], /timestamp/],
    [[{ ttl: "1800000000" }], /not "1800000000"/],
    [[{ idle: Date.now() }], /timestamp/],
  ])("set refuses the arguments %j", async (rest, message) => {
    await expect(cache.set("refused", 1, ...(rest as []))).rejects.toThrow(message);
    expect(await cache.has("refused")).toBe(false);
  });

  test("delete refuses a second key, and lock a missing name", async () => {
    await expect(cache.delete("a", "b" as never)).rejects.toMatchObject({ code: "OPTION_INVALID" });
    await expect(cache.lock(undefined as never, { ttl: 1 })).rejects.toMatchObject({ code: "KEY_MISSING" });
  });

  test("the tags of a call and of its namespaces add up", async () => {
    const inner = cache
      .namespace("outer", { defaults: { tags: ["outer"] } })
      .namespace("inner", { defaults: { tags: ["inner"] } });
    const tags = ["call"];
    await inner.set("set", 1, { tags });
    await inner.getOrSet("getOrSet", () => 1, { tags });
    await inner.update("update", () => 1, { tags });
    await inner.increment("increment", 1, { tags });
    for (const key of ["set", "getOrSet", "update", "increment"])
      expect((await inner.entry(key))!.tags).toEqual(["outer", "inner", "call"]);
    await other.invalidateTag("outer");
    expect((await inner.keys().next()).done).toBe(true);
  });

  test.each([0, -5, "0s"] as const)(
    "a value whose factory sets a ttl of %j is returned, but not stored",
    async (ttl) => {
      await cache.set("token", "old", { stale: "1h" });
      await cache.expire("token");
      const token = await cache.getOrSet("token", withTtl(ttl, "new"), {
        ttl: "1h",
        stale: "1h",
      });
      expect([token, await other.entry("token")]).toEqual(["new", undefined]);
    },
  );

  /** Starts a load whose factory ends with `finish` after a caller in each cache has joined it. */
  async function loadWithWaiters(
    key: string,
    finish: (context: FactoryContext<unknown>) => unknown,
    options = {},
  ) {
    let waiters: Promise<unknown>[] = [];
    const start = () => {
      waiters = [cache, other].map((one) => one.getOrSet(key, () => "own"));
    };
    const outside = AsyncResource.bind(start);
    const first = await cache
      .getOrSet(
        key,
        async (context) => {
          outside();
          await sleep(100);
          return finish(context);
        },
        options,
      )
      .catch((error) => error.code);
    return [first, ...(await Promise.all(waiters))];
  }

  test("a value with a ttl of 0 isn't shared with waiting callers", async () => {
    expect(await loadWithWaiters("private", withTtl(0, "private"))).toEqual(["private", "own", "own"]);
  });

  test("a factory that fails after its call was aborted doesn't fail the waiting callers", async () => {
    const controller = new AbortController();
    const abort = () => {
      controller.abort();
      controller.signal.throwIfAborted();
    };
    expect(await loadWithWaiters("aborted", abort, { signal: controller.signal })).toEqual([
      "ABORTED",
      "own",
      "own",
    ]);
  });

  test("a lock whose call is aborted doesn't stay held", async () => {
    for (let name = 0; name < 8; name++) {
      const controller = new AbortController();
      const locking = cache.lock(`job ${name}`, { ttl: "1h", signal: controller.signal });
      controller.abort();
      await locking.then(
        (lease) => lease?.release(),
        (error) => expect(error.code).toBe("ABORTED"),
      );
      await cache.has(`lock:job ${name}`).catch(() => {});
      expect(await other.lock(`job ${name}`, { ttl: "1s", wait: "10s" })).toBeDefined();
    }
  });

  test("getOrSetMany rejects a key that the factory returns in another case", async () => {
    const error = await failureOf(cache.getOrSetMany(["A0EE"], () => new Map([["a0ee", 1]])));
    expect(error.results.errors.get("A0EE").message).toContain("in the same case");
    const found = await cache.getOrSetMany(
      ["B0", "b0", "c0"],
      () =>
        new Map([
          ["b0", 1],
          ["unasked", 2],
        ]),
    );
    expect([...found]).toEqual([["b0", 1]]);
  });

  test("a factory's ttl of Infinity means no expiry", async () => {
    await cache.getOrSet("forever", withTtl(Infinity, 1), { ttl: "1h" });
    expect(await other.entry("forever")).not.toHaveProperty("expiresAt");
  });

  test("update rejects if its callback modifies the value and returns nothing", async () => {
    const carts = cache.namespace<unknown[]>("carts");
    await carts.set("1", [new Date(Number.NaN)]);
    const outcomes = await Promise.allSettled([
      carts.update("1", (items) => void items!.push("lost")),
      carts.update("1", async (items) => void items!.push("lost")),
      carts.update("1", () => undefined),
      carts.update("1", (items) => [...items!, "book"]),
    ]);
    expect(outcomes.map(({ status }) => status)).toEqual(["rejected", "rejected", "fulfilled", "fulfilled"]);
    expect((await carts.get("1"))!.slice(1)).toEqual(["book"]);
  });

  test.each([0, 0.1])("limits without a name count apart, with a tolerance of %d", async (tolerance) => {
    const [address, window] = [`10.0.0.${tolerance}`, "1h"] as const;
    for (let i = 0; i < 10; i++) await cache.rateLimit(address, { limit: 1_000, window, tolerance });
    for (const [i, each] of [cache, other].entries())
      expect(await each.rateLimit(address, { limit: 5, window })).toMatchObject({
        allowed: true,
        remaining: 4 - i,
      });
  });

  const callsOn = (on: Cache, key: string) => [
    () => on.get(key),
    () => on.has(key),
    () => on.set(key, 1),
    () => on.delete(key),
    () => on.pull(key),
    () => on.expire(key),
    () => on.touch(key, 1),
    () => on.increment(key),
    () => on.update(key, () => 1),
    () => on.getOrSet(key, () => 1),
    () => on.getOrSet(key, () => 1, { forceFresh: true }),
    () => on.deleteMany([key]).catch(({ cause }) => Promise.reject(cause)),
  ];

  test("no process's calls reach a lock, and a value doesn't pass for one", async () => {
    const lock = (await cache.namespace("shop").lock("7", { ttl: "1h" }))!;
    const calls = [
      callsOn(other, "shop:lock:7"),
      callsOn(cache.namespace("shop").namespace("lock"), "7"),
    ].flat();
    for (const each of calls) await expect(each()).rejects.toMatchObject({ code: "KEY_INVALID" });
    expect(await lock.release()).toBe(true);
    const inOrder = [other.set("shop:lock:7", 1), other.set("shop:lock:7", 2), other.get("shop:lock:7")];
    expect(await Promise.all(inOrder)).toEqual([undefined, undefined, 2]);
    await expect(cache.namespace("shop").lock("7", { ttl: "1h" })).rejects.toMatchObject({
      code: "KEY_INVALID",
    });
  });

  test("the application's calls, tags and clear don't reach the sessions of a store", async () => {
    const app = cache.namespace("app", { defaults: { tags: ["app"] } });
    const store = new RingcacheSessionStore(app);
    await call(store, "set", "7", { user: "alice" });
    for (const each of [...callsOn(app, "session:7"), ...callsOn(app.namespace("session"), "7")])
      await expect(each()).rejects.toMatchObject({ code: "KEY_INVALID" });
    expect(() => app.namespace("session").clear({ all: true })).toThrow("session store");
    expect((await app.entries().next()).done).toBe(true);
    await Promise.all([other.invalidateTag("app"), other.clear(), app.clear()]);
    expect(await call(store, "get", "7")).toEqual({ user: "alice" });
  });
});
