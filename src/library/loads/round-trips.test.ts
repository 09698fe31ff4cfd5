import { beforeAll, describe, expect, test } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import { requestsDuring, untilSilent } from "../../../tests/support/library-requests.ts";
import { until } from "../../../tests/support/recorder.ts";
import type { Cache } from "../../index.ts";
import type { LoadOptions } from "../options/load-options.ts";
import { type QueryBackend, queryBackendMethod } from "../query-backend.ts";

describe.each(entryPoints)("$name", ({ name, cluster }) => {
  const { open } = cluster();
  let member: Cache;
  let count = 0;
  beforeAll(async () => {
    member = await open();
  });

  /** A request that a busy machine delays is repeated, so each attempt gets a new key. */
  const polled = (attempt: (key: string) => Promise<number>) =>
    expect.poll(() => attempt(`key-${++count}`), { timeout: 5_000 });
  const sentFor = async (call: () => Promise<unknown>, expected: unknown): Promise<number> =>
    (await requestsDuring(async () => expect(await call()).toEqual(expected))).sent;

  describe.each([true, false])("with near: %s", (near) => {
    let cache: Cache;
    beforeAll(async () => {
      const isDefault = near === (name === "sharedCache");
      cache = await open({ role: "client", ...(isDefault ? {} : { near: near && { maxMemory: "8mb" } }) });
    });

    const expiry = async (key: string, options: LoadOptions): Promise<void> => {
      await member.set(key, "old", { ...options, ttl: "1ms" });
      await until(async () => !(await member.has(key)), "the entry has expired");
    };
    describe.each<LoadOptions>([{ tags: ["tag"] }, { tags: ["tag"], ttl: 600, stale: 600 }])(
      "and %j",
      (options) => {
        test.each<[string, typeof expiry | ((key: string) => Promise<unknown>)]>([
          ["a delete", (key: string) => member.delete(key)],
          ["invalidateTag", () => member.invalidateTag("tag")],
          ["its expiry", expiry],
        ])("getOrSet of a hot key sends two requests after %s", async (_, remove) => {
          await polled(async (key) => {
            for (let i = 0; i < 4; i++) await cache.getOrSet(key, () => "old", options);
            await remove(key, options);
            return await sentFor(() => cache.getOrSet(key, () => "new", options), "new");
          }).toBe(2);
        });
      },
    );

    test.each<LoadOptions>([
      {},
      { ttl: 600, eager: 0.9, timeout: 600, signal: new AbortController().signal },
    ])("getOrSet of a new key with %j sends two requests", async (options) => {
      await polled((key) => sentFor(() => cache.getOrSet(key, () => 1, options), 1)).toBe(2);
    });

    test("getOrSetMany sends two requests for a miss and one for a hit", async () => {
      await polled(async (key) => {
        await member.set(`${key}-hit`, 1);
        const values = async () => [
          ...(await cache.getOrSetMany([`${key}-hit`, key], () => [[key, 2]])).values(),
        ];
        return await sentFor(values, [1, 2]);
      }).toBe(3);
    });

    test("a miss of the query cache sends two requests", async () => {
      const backend: QueryBackend<Cache> = Reflect.get(cache, queryBackendMethod).call(cache, Infinity);
      const results = backend.resultsOf("source");
      await polled((key) => sentFor(() => results.getOrSet(key, () => 1, {}), 1)).toBe(2);
    });

    test.each([1, undefined])(
      "a getOrSet hit of %s sends one request, and fills a near cache",
      async (value) => {
        await polled(async (key) => {
          await member.getOrSet(key, () => value, { negativeTtl: 600 });
          const hit = () => cache.getOrSet(key, () => 2);
          const sent = await sentFor(hit, value);
          if (near) await untilSilent(hit);
          return sent;
        }).toBe(1);
      },
    );

    test.each(["ABORTED", "TTL_INVALID"])(
      "after a miss that fails with %s, the other callers share one load",
      async (code) => {
        const key = `key-${++count}`;
        const controller = new AbortController();
        let loads = 0;
        const options = {
          hardTimeout: "1h",
          signal: controller.signal,
          ttl: code === "ABORTED" ? 600 : -1,
        } as const;
        const failed = cache.getOrSet(key, () => "unwanted", options);
        const others = [1, 2, 3].map(() => cache.getOrSet(key, () => ++loads, { hardTimeout: "1h" }));
        if (code === "ABORTED") controller.abort();
        await expect(failed).rejects.toMatchObject({ code });
        expect(await Promise.all(others)).toEqual([1, 1, 1]);
      },
    );
  });
});
