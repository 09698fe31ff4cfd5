/** The results that an attached process keeps: when they hit, how much memory they take, and what the reports say. */
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { Cache } from "../../../src/index.ts";
import { SignalKey } from "../../../src/library/requests/signal-key.ts";
import { ChangeLog } from "../../../src/query-cache/change-log.ts";
import { entryPoints } from "../../support/entry-points.ts";
import { seven, useServer } from "../shop.ts";
import { type Application, attach, bySeven, liftBudget } from "./application.ts";

const { empty } = useServer();
const byId = (id: number) => ({ text: "SELECT price FROM products WHERE id = $1", values: [id] });

test("the second call with the same values is a hit, also after a write of the process", async () => {
  const app = await attach(await empty());
  for (const query of [bySeven, byId(7), byId(8), byId(9), "TABLE categories"])
    expect([await app.isHit(query), await app.isHit(query)]).toEqual([false, true]);
  // A miss waits only briefly for the reading of the log.
  const writeAndRead = async () => {
    await app.rows("UPDATE products SET price = price + 1");
    return [await app.isHit(bySeven), await app.isHit(bySeven)];
  };
  await expect.poll(writeAndRead, { timeout: 30_000 }).toEqual([false, true]);
});

test("a process whose every read follows a write stops reading the log, and gets hits again when the writes end", async () => {
  const app = await attach(await empty());
  // Only misses are timed, and a statement that seems slow from its first run alone is always worth a reading.
  for (let i = 0; i < 50; i++)
    for (const sql of ["UPDATE products SET price = price + 1", bySeven]) await app.rows(sql);
  liftBudget().mockRestore();
  const readings = vi.spyOn(ChangeLog.prototype, "readRows");
  onTestFinished(() => readings.mockRestore());
  const countReadings = async () => {
    readings.mockClear();
    for (let i = 0; i < 100; i++)
      for (const sql of ["UPDATE categories SET name = name", bySeven]) await app.rows(sql);
    return readings.mock.calls.length;
  };
  await expect.poll(countReadings, { timeout: 120_000 }).toBeLessThan(10);
  await expect.poll(() => app.isHit(bySeven), { interval: 2, timeout: 60_000 }).toBe(true);
});

test("a shape whose keys never repeat stores few results, and all again after a hit", async () => {
  const app = await attach(await empty());
  for (let id = 0; id < 1_000; id++) await app.rows(byId(id));
  expect(app.queries.status().results!.count).toBeLessThan(320);
  await app.cached(byId(-1));
  expect([await app.isHit(byId(-2)), await app.isHit(byId(-2))]).toEqual([false, true]);
});

test("a scan keeps neither more than maxMemory nor displaces the results in use", async () => {
  const shop = await empty();
  const app = await attach(shop, { maxMemory: "8mb" });
  const wide = (id: number, rows = 40) => ({
    text: "SELECT $1::int + n AS n, repeat('€', 100) || n AS text FROM products, generate_series(1, $2) n",
    values: [id, rows],
  });
  setFlagsFromString("--expose-gc");
  const heapBytes = () => [runInNewContext("gc")(), process.memoryUsage().heapUsed][1] as number;
  for (let id = 0; id < 50; id++) await app.cached(wide(id));
  const before = heapBytes();
  for (let id = 1_000; id < 3_000; id++) {
    await app.rows(wide(id));
    if (id % 200 === 0) await app.cached(wide(0));
  }
  expect(heapBytes() - before).toBeLessThan(8 * 2 ** 20);
  expect(app.queries.status().results!.memory_bytes / 2 ** 20).toSatisfy((mb: number) => mb > 7.9 && mb <= 8);
  for (let id = 0; id < 50; id++) expect(await app.isHit(wide(id))).toBe(true);
  await app.expectRefused(wide(0, 4_000), "a fifth of maxMemory");
  for (const maxMemory of [0, "lots", "1kb", -1, null, 1.5])
    expect(() => shop.open({ maxMemory } as never)).toThrow("maxMemory must be");
});

test("by default, results take at most a tenth of a small container's memory", async () => {
  const shop = await empty();
  const limit = vi.spyOn(process, "constrainedMemory").mockReturnValue(200e6);
  const app = await attach(shop).finally(() => limit.mockRestore());
  const text = "SELECT repeat('a', 500000), $1::int FROM products WHERE id = 7";
  for (let id = 0; id < 30; id++) await app.cached({ text, values: [id] });
  expect(app.queries.status().results!.memory_bytes).toSatisfy(
    (bytes: number) => bytes > 18e6 && bytes <= 20e6,
  );
});

test.for([
  ["clear()", (cache: Cache) => cache.clear()],
  ["a clear of cached entries", (cache: Cache) => cache.clear({ only: "cached" })],
  ["a clear of the parent namespace", (cache: Cache) => cache.namespace("shop").clear()],
  ["a clear of queries", (cache: Cache) => cache.namespace("shop").namespace("queries").clear()],
] as const)("%s removes the results of every process", async ([, clear]) => {
  const shop = await empty();
  const within = { ...shop, cache: shop.cache.namespace("shop") };
  const apps = [await attach(within), await attach(within)];
  for (const app of apps) await app.cached(bySeven);
  await shop.cache.namespace("other").clear();
  for (const app of apps) expect(await app.isHit(bySeven)).toBe(true);
  await shop.sql("UPDATE products SET price = 11");
  await clear(shop.cache);
  for (const app of apps) expect(await app.cached(bySeven)).toEqual([{ price: 11 }]);
});

test("processes share one check of the catalog, need none while nothing commits, and still see DDL within maxLag", async () => {
  const shop = await empty();
  const apps: Application[] = [];
  for (let i = 0; i < 4; i++) apps.push(await attach(shop, { maxLag: "2s" }));
  const spies = (["read", "readRows"] as const).map((name) => vi.spyOn(ChangeLog.prototype, name));
  onTestFinished(() => void spies.map((spy) => spy.mockRestore()));
  const [checks, readings] = spies.map(({ mock }) => mock.calls);
  /** The checks during twelve refreshes. */
  const countChecks = async (commit?: string) => {
    checks!.length = readings!.length = 0;
    while (readings!.length < 12) {
      if (commit !== undefined) await shop.sql(commit);
      for (const app of apps) await app.rows(bySeven);
      await sleep(20);
    }
    return checks!.length;
  };
  await expect.poll(() => countChecks(), { timeout: 60_000 }).toBe(0);
  await expect
    .poll(() => countChecks("UPDATE categories SET name = name"), { timeout: 60_000 })
    .toBeLessThan(6);
  await shop.sql("ALTER TABLE products ALTER price TYPE int USING 11");
  for (const untilMs = performance.now() + 2_000; performance.now() < untilMs; await sleep(20))
    for (const app of apps) await app.rows(bySeven);
  for (const app of apps) expect(await app.rows(bySeven)).toEqual([{ price: 11 }]);
});

describe.each(entryPoints)("with $name", ({ cluster }) => {
  const { open } = cluster();

  test.for([
    ["no near cache", false],
    ["a near cache", { maxMemory: "1mb" }],
    ["an eventual near cache", { maxMemory: "1mb", consistency: "eventual" }],
  ] as const)(
    "with %s, attach and getOrSet see each write, and the reports count only the application's reads",
    async ([, near]) => {
      const shop = await empty();
      const cache = await open({ partitions: 8, near });
      const [writer, reader] = [await attach({ ...shop, cache }), await attach({ ...shop, cache })];
      for (let price = 0; price < 20; price++) {
        await reader.cached(bySeven);
        await writer.rows(`UPDATE products SET price = ${price}`);
        expect(await reader.rows(bySeven)).toEqual([{ price }]);
      }
      // However often the signals have changed, only a hit without a linearizable near cache requests them.
      const requests = vi.spyOn(SignalKey.prototype, "read");
      onTestFinished(() => requests.mockRestore());
      const isSilentHit = async () =>
        requests.mockClear() && (await reader.isHit(bySeven)) && requests.mock.calls.length === 0;
      await reader.cached(bySeven);
      await expect.poll(isSilentHit, { timeout: 30_000 }).toBe(near !== false && !("consistency" in near));
      const metrics = await cache.metrics();
      expect(metrics).not.toMatch(/namespace="quer/);
      expect(Number(/^ringcache_near_hits_total (\d+)/m.exec(metrics)![1])).toBe(0);
      expect(metrics).toMatch(new RegExp(`^ringcache_query_statement_hits_total.* ${reader.hits()}$`, "m"));
      const computed = () =>
        reader.queries.getOrSet("seven", () => shop.sql(bySeven), { ttl: "1h", reads: seven });
      for (let price = 20; price < 40; price++) {
        await computed();
        await writer.rows(`UPDATE products SET price = ${price}`);
        expect(await computed()).toEqual([{ price }]);
      }
    },
  );
});
