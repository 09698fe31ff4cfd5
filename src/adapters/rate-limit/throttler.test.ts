/** Compares the storage with the one that `@nestjs/throttler` has built in. */
import "reflect-metadata";
import { type ThrottlerStorage, ThrottlerStorageService } from "@nestjs/throttler";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { cacheWithClock } from "../../../tests/adapters/session-site.ts";
import { throttlerStorage } from "../rate-limit.ts";

const ttl = 60_000;

/** What the guard puts into its response. */
async function answerOf(storage: ThrottlerStorage, ...args: Parameters<ThrottlerStorage["increment"]>) {
  const { totalHits, timeToExpire, isBlocked, timeToBlockExpire } = await storage.increment(...args);
  return isBlocked ? { retryAfter: timeToBlockExpire } : { totalHits, reset: timeToExpire };
}

test("bursts of requests get the answers of the built-in storage, also during and after a block", async () => {
  const { cache, advance } = await cacheWithClock();
  const storage = throttlerStorage(cache);
  let runs = 0;
  const scenario = fc.record({
    limit: fc.nat(4),
    block: fc.constantFrom(0, 10_000, ttl, 5 * ttl),
    bursts: fc.array(fc.nat(6), { maxLength: 6 }),
  });
  await fc.assert(
    fc.property(scenario, async ({ limit, block, bursts }) => {
      const builtIn = new ThrottlerStorageService();
      const args = [`key ${++runs}`, ttl, limit, block, "default"] as const;
      const request = async () => {
        const { reset, ...expected } = await answerOf(builtIn, ...args);
        const { reset: ownReset, ...actual } = await answerOf(storage, ...args);
        expect(actual).toEqual(expected);
        // After a block of another length, the built-in storage reports the end of a window that began before the block ended.
        if (block === 0 || block === ttl) expect(ownReset).toBe(reset);
        return expected.retryAfter;
      };
      for (const size of bursts) {
        let retryAfter: number | undefined;
        for (let i = 0; i < size; i++) retryAfter = await request();
        if (retryAfter === undefined) advance(ttl);
        else {
          advance(retryAfter * 1_000 - 1_000);
          expect(await request()).toBe(1);
          advance(1_000);
        }
      }
      builtIn.onApplicationShutdown();
    }),
  );
});

test("the window is fixed, whereas the built-in storage forgets each request separately", async () => {
  const { cache, advance } = await cacheWithClock();
  const builtIn = new ThrottlerStorageService();
  const storages = [throttlerStorage(cache), builtIn];
  const hits = () =>
    Promise.all(storages.map(async (one) => (await one.increment("key", ttl, 5, ttl, "default")).totalHits));
  await hits();
  advance(ttl / 2);
  await hits();
  advance(ttl / 2);
  expect(await hits()).toEqual([1, 2]);
  builtIn.onApplicationShutdown();
});

test("concurrent requests are allowed up to the limit, and throttlers and applications count separately", async () => {
  const { cache } = await cacheWithClock();
  const [shop, other] = [throttlerStorage(cache), throttlerStorage(cache, { name: "other" })];
  for (const [storage, name] of [
    [shop, "short"],
    [shop, "long"],
    [other, "short"],
  ] as const) {
    const records = await Promise.all(
      Array.from({ length: 20 }, () => storage.increment("k".repeat(100_000), ttl, 5, ttl, name)),
    );
    expect(records.filter(({ isBlocked }) => !isBlocked)).toHaveLength(5);
  }
  expect(await cache.metrics()).toContain('{limit="throttler short",outcome="denied"} 15');
});
