/** Owners before level 6 can't count a report, so a tolerance must wait for that level. Early calls wait for level 7. */
import { expect, test } from "vitest";
import type { SharedProcess } from "../support/shared-process.ts";
import { clusterWith } from "./compatibility/mixed-cluster.ts";

const keys = Array.from({ length: 16 }, (_, i) => `ip-${i}`);
const each = (count: number): number[] => keys.map(() => count);

/** How many of the calls were allowed, by key. */
function allowed(child: SharedProcess, calls: number, options: object): Promise<number[]> {
  return child.run(`
    return Promise.all(${JSON.stringify(keys)}.map(async (key) => {
      let count = 0;
      for (let i = 0; i < ${calls}; i++)
        if ((await cache.rateLimit(key, ${JSON.stringify({ limit: 50, window: "1h", ...options })})).allowed) count++;
      return count;
    }));`);
}

function counts(child: SharedProcess): Promise<number[]> {
  return child.run(
    `return Promise.all(${JSON.stringify(keys)}.map((key) => cache.get("rate-limit:3600000:" + key)))`,
  );
}

test("a rate limit with a tolerance is exact beside 0.5.0, and continues its windows locally after the upgrade", async () => {
  const { old, member, client, upgrade } = await clusterWith("55037c1d");
  expect(await allowed(old, 10, {})).toEqual(each(10));
  expect(await allowed(member, 20, { tolerance: 0.5 })).toEqual(each(20));
  expect(await allowed(client, 30, { tolerance: 0.5 })).toEqual(each(20));
  expect(await counts(old)).toEqual(each(60));
  await upgrade();
  expect(await allowed(client, 10, { limit: 1_000, tolerance: 0.1 })).toEqual(each(10));
  expect(await counts(member)).toEqual(each(60));
  await client.run("await cache.close()");
  expect(await counts(member)).toEqual(each(70));
});

test("a rate limit with a tolerance sends its first call beside 0.6.0, and loses no call in the upgrade", async () => {
  const { old, member, client, upgrade } = await clusterWith("4a000d75");
  const options = { limit: 1_000, tolerance: 0.1 };
  for (const child of [old, client]) expect(await allowed(child, 10, options)).toEqual(each(10));
  expect(await counts(member)).toEqual(each(2));
  await upgrade();
  expect(await allowed(client, 1_000, options)).toEqual(each(980));
});

test.each(["55037c1d", "4a000d75"] as const)(
  "the store of express-rate-limit counts, refunds and resets beside %s",
  async (release) => {
    const { member, client, upgrade } = await clusterWith(release);
    const call = (child: SharedProcess, method: string) =>
      child.run(`
        const { expressStore } = await import("ringcache/rate-limit");
        const store = expressStore(cache, { name: "login" });
        store.init({ windowMs: 3_600_000, limit: 5 });
        return Promise.all(${JSON.stringify(keys)}.map(async (key) => (await store.${method}(key))?.totalHits ?? 0));`);
    await call(client, "decrement");
    expect(await call(member, "increment")).toEqual(each(1));
    expect(await call(client, "increment")).toEqual(each(2));
    await call(client, "decrement");
    expect(await call(member, "get")).toEqual(each(1));
    await call(member, "resetKey");
    expect(await call(client, "increment")).toEqual(each(1));
    await upgrade();
    expect(await call(member, "increment")).toEqual(each(2));
  },
);
