/** One process's factory hangs or fails, while the callers of other processes wait for it. */
import { beforeAll, describe, expect, test, vi } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import { backedCache } from "../../adapters/store.ts";
import type { Cache, FactoryContext, LoadOptions } from "../../index.ts";

class NotFound extends Error {}
const tenTimes = <T>(call: () => T): T[] => Array.from({ length: 10 }, call);
const errorOf = (call: Promise<unknown>) =>
  call.then(
    (value) => ({ value }),
    (error) => error,
  );

describe.each(entryPoints)("$name", (entryPoint) => {
  const cluster = entryPoint.cluster();
  const caches: Cache[] = [];
  beforeAll(async () => {
    for (const node of ["a", "b", "c"])
      caches.push(await cluster.open({ node, partitions: 8, requestDeadlineMs: 60_000 }));
  });

  /** Starts a load in the first process, whose factory waits for `end`. */
  async function startLoad(key: string, options: LoadOptions = {}) {
    const [started, ended] = [
      Promise.withResolvers<FactoryContext<unknown>>(),
      Promise.withResolvers<unknown>(),
    ];
    const result = errorOf(
      caches[0]!.getOrSet(
        key,
        (context) => {
          started.resolve(context);
          return ended.promise;
        },
        options,
      ),
    );
    return { context: await started.promise, end: ended, result };
  }

  /** Requests between two nodes are handled in order, so after these reads the earlier callers are waiting. */
  async function untilWaiting(key: string) {
    for (let i = 0; i < 5; i++) for (const cache of caches) await cache.get(key);
  }

  test("waiters run their own factory when their timeout passes, and the hung load can't overwrite the value", async () => {
    const hung = await startLoad("hung", { hardTimeout: "1h" });
    const factories = [1, 2].map(() => vi.fn(() => "healthy"));
    const calls = factories.flatMap((factory, i) =>
      tenTimes(() => caches[i + 1]!.getOrSet("hung", factory, { timeout: "2s" })),
    );
    expect(new Set(await Promise.all(calls))).toEqual(new Set(["healthy"]));
    for (const factory of factories) expect(factory.mock.calls.length).toBeLessThanOrEqual(1);
    expect(await caches[0]!.getOrSet("hung", () => "not needed")).toBe("healthy");
    hung.end.resolve("outdated");
    await hung.result;
    expect(await caches[0]!.get("hung")).toBe("healthy");
  });

  test("waiters share one run if their timeout passes while they repeat their request", async () => {
    const keys = Array.from({ length: 40 }, (_, i) => `repeated ${i}`);
    const hung = await Promise.all(keys.map((key) => startLoad(key, { hardTimeout: "1h" })));
    const factory = vi.fn(() => "healthy");
    // A request waits at the owner for 2 s.
    await Promise.all(
      keys.flatMap((key, i) =>
        tenTimes(() => caches[1]!.getOrSet(key, factory, { timeout: `${2_000 + 5 * i}ms` })),
      ),
    );
    expect([factory.mock.calls.length, (await caches[2]!.getMany(keys)).size]).toEqual([
      keys.length,
      keys.length,
    ]);
    for (const { end } of hung) end.resolve("outdated");
  });

  test("waiters run their own factory when the other's load times out", async () => {
    const hung = await startLoad("timed out", { hardTimeout: "1s" });
    const calls = caches
      .slice(1)
      .flatMap((cache) => tenTimes(() => cache.getOrSet("timed out", () => "healthy")));
    expect(new Set(await Promise.all(calls))).toEqual(new Set(["healthy"]));
    expect([await hung.result, await caches[0]!.get("timed out")]).toMatchObject([
      { code: "FACTORY_TIMEOUT" },
      "healthy",
    ]);
  });

  test('with whenUnavailable: "throw", a waiter fails at its timeout', async () => {
    const hung = await startLoad("strict");
    const call = caches[1]!.getOrSet("strict", () => "healthy", {
      timeout: "50ms",
      whenUnavailable: "throw",
    });
    await expect(call).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
    hung.end.resolve(1);
  });

  test.each([true, false])(
    "every caller gets the error of its own process, from one run each, with rethrow: %s",
    async (rethrow) => {
      const key = `not found ${rethrow}`;
      const errors = caches.map(() => new NotFound());
      const factories = errors.map((error) => vi.fn(() => Promise.reject(error)));
      const first = await startLoad(key, { rethrow });
      const calls = caches.map((cache, i) =>
        tenTimes(() => errorOf(cache.getOrSet(key, factories[i]!, { rethrow }))),
      );
      await untilWaiting(key);
      first.end.reject(errors[0]);
      for (const [i, error] of errors.entries())
        for (const thrown of await Promise.all(calls[i]!))
          expect(rethrow ? thrown : thrown.cause).toBe(error);
      expect(factories.map(({ mock }) => mock.calls.length)).toEqual([0, 1, 1]);
    },
  );

  test("getOrSetMany takes the keys of a failed batch over", async () => {
    const keys = Array.from({ length: 20 }, (_, i) => `row ${i}`);
    const [started, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<never>()];
    const failing = errorOf(
      caches[0]!.getOrSetMany(keys, () => {
        started.resolve();
        return ended.promise;
      }),
    );
    await started.promise;
    const waiting = caches[1]!.getOrSetMany(keys, (context) =>
      context.keys.map((key) => [key, key] as const),
    );
    for (const key of keys) await untilWaiting(key);
    ended.reject(new Error("the pool is exhausted"));
    expect([[...(await waiting).values()], await failing]).toMatchObject([keys, { code: "BATCH_FAILED" }]);
  });

  test.each([true, false])(
    "a stale value covers a failure in all processes, unless it is discarded: %s",
    async (discards) => {
      const key = `deleted row ${discards}`;
      await caches[0]!.set(key, "stale", { stale: "1h" });
      await caches[0]!.expire(key);
      const onError = vi.fn();
      const factory = ({ discardStale }: FactoryContext<unknown>) => {
        if (discards) discardStale();
        throw new NotFound();
      };
      const first = await startLoad(key, { rethrow: true, onError });
      const calls = caches.map((cache) => errorOf(cache.getOrSet(key, factory, { rethrow: true })));
      await untilWaiting(key);
      if (discards) first.context.discardStale();
      first.end.reject(new NotFound());
      const later = async () => await errorOf(caches[1]!.getOrSet(key, factory, { rethrow: true }));
      for (const result of [await first.result, ...(await Promise.all(calls)), await later()])
        expect(result).toEqual(discards ? expect.any(NotFound) : { value: "stale" });
      expect(onError).toHaveBeenCalledTimes(discards ? 0 : 1);
    },
  );

  test("a stale value covers a call's timeout", async () => {
    await caches[0]!.set("slow", "stale", { stale: "1h" });
    await caches[0]!.expire("slow");
    const { end, result } = await startLoad("slow", { timeout: "2s" });
    expect(await result).toEqual({ value: "stale" });
    end.resolve("fresh");
  });

  test.each([true, false])(
    "a discarded value also ends the stale values that were built from it, with rethrow: %s",
    async (rethrow) => {
      const cache = caches[0]!.namespace(`nested ${rethrow}`, { defaults: { stale: "1h", rethrow } });
      await cache.setMany(
        [
          ["row", "stale"],
          ["page", "stale"],
        ],
        { tags: ["row"] },
      );
      await cache.invalidateTag("row", { mode: "expire" });
      const row = () =>
        cache.getOrSet("row", ({ discardStale }) => {
          discardStale();
          throw new NotFound();
        });
      await expect(cache.getOrSet("page", row)).rejects.toBeInstanceOf(rethrow ? NotFound : Error);
      expect(await cache.entry("page")).toBeUndefined();
    },
  );

  test("a backed cache's waiters share the failure of their own process, but not that of another", async () => {
    const [started, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<never>()];
    const sick = backedCache(caches[0]!, "rows", {
      load() {
        started.resolve();
        return ended.promise;
      },
    });
    const healthy = backedCache(caches[1]!, "rows", { load: async () => new Map([["1", "row"]]) });
    const failing = [errorOf(sick.get("1"))];
    await started.promise;
    failing.push(errorOf(sick.get("1")));
    const waiting = healthy.get("1");
    for (let i = 0; i < 20; i++) await untilWaiting(`other ${i}`);
    const cause = new NotFound();
    ended.reject(cause);
    expect([await waiting, ...(await Promise.all(failing))]).toMatchObject(["row", { cause }, { cause }]);
  });

  test("a background refresh that discards the stale value removes it", async () => {
    await caches[0]!.set("background", "stale", { stale: "1h" });
    await caches[0]!.expire("background");
    const { context, end, result } = await startLoad("background", { revalidate: "background" });
    expect(await result).toEqual({ value: "stale" });
    context.discardStale();
    end.reject(new NotFound());
    await expect.poll(() => caches[1]!.entry("background")).toBeUndefined();
  });
});
