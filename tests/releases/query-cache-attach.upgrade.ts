/** An attached application that 0.7.0 has set up, during its upgrade. */
import { expect, onTestFinished, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import { bySeven } from "../query-cache/attach/application.ts";
import { log, type Shop, useServer } from "../query-cache/shop.ts";
import { ringcache } from "../support/processes/deployment.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf } from "./releases.ts";

const { empty } = useServer();

const update = "UPDATE products SET price = price + 1 WHERE id = 7 RETURNING price";
/** Any DDL on the triggers, their functions or the log changes one of these rows. */
const installation = `
  SELECT oid, xmin::text FROM pg_trigger
  UNION ALL SELECT oid, xmin::text FROM pg_proc WHERE pronamespace = 'ringcache'::regnamespace
  UNION ALL SELECT attrelid, pg_attribute.xmin::text FROM pg_attribute JOIN pg_class ON oid = attrelid
    WHERE relnamespace = 'ringcache'::regnamespace
  ORDER BY 1, 2`;

const coordinationOf = (shop: Shop): string => `${shop.urlFor()}?ringcache_schema=coordination`;

type Instance = Awaited<ReturnType<typeof start>>;

/** Starts a process as the guide does. Its `maxLag` is so long that only a write or `sync()` ends a result. */
async function start(shop: Shop, release: "0.7.0" | "current") {
  const folder = release === "0.7.0" ? folderOf("cfa4e1a4") : undefined;
  const child = new SharedProcess({ coordination: coordinationOf(shop), partitions: 8 }, undefined, folder);
  onTestFinished(async () => void (await child.kill()));
  await child.ready();
  await child.run(`
    const { default: pg } = await import("pg");
    const { queryCache } = await import("ringcache/postgres");
    globalThis.queries = queryCache(cache, { url: "${shop.urlFor()}", tables: ["products"], maxLag: "1h" });
    await queries.install();
    await queries.attach(pg);
    globalThis.pool = new pg.Pool({ connectionString: "${shop.urlFor()}" });`);
  const rows = (text: string) => child.run(`return (await pool.query(${JSON.stringify(text)})).rows`);
  const hits = () => child.run<number>("return queries.status().attached.hits");
  /** Repeats the read until it is a hit. This release need not cache before the level has risen. */
  const warm = async (): Promise<void> => {
    const before = await hits();
    for (let i = 0; i < 3; i++) await rows(bySeven);
    if (release === "current" && (await level()) < thisRelease.level) return;
    await expect.poll(() => rows(bySeven).then(hits), { interval: 5 }).toBeGreaterThan(before);
  };
  const level = () => child.run<number>("return (await cache.status()).feature_level");
  return { child, rows, warm, level };
}

/** Each instance in turn changes a row that all have cached, by an attached write and by `sync()` after a plain one. */
async function expectWritesSeen(shop: Shop, instances: readonly Instance[]): Promise<void> {
  for (const { child, rows } of instances) {
    const writeAndSync = () => shop.sql(update).finally(() => child.run("await queries.sync()"));
    for (const write of [() => rows(update), writeAndSync]) {
      await Promise.all(instances.map(({ warm }) => warm()));
      const written = await write();
      expect(await Promise.all(instances.map((reader) => reader.rows(bySeven)))).toEqual(
        instances.map(() => written),
      );
    }
  }
}

test("attached processes see each other's writes through an upgrade from 0.7.0, and of its triggers", async () => {
  const shop = await empty();
  const instances = await Promise.all([0, 1, 2].map(() => start(shop, "0.7.0")));
  const during = async (change: Promise<unknown>, running: readonly Instance[]): Promise<void> => {
    let isOver = false;
    const check = async (): Promise<void> => {
      while (!isOver) await expectWritesSeen(shop, running);
    };
    await Promise.all([check(), change.finally(() => (isOver = true))]);
    await expectWritesSeen(shop, instances);
  };

  const replace = async (i: number, release: "0.7.0" | "current"): Promise<void> => {
    const { child } = instances[i]!;
    child.signal("SIGTERM");
    await child.exited;
    instances[i] = await start(shop, release);
  };
  // The second step is a rollback.
  for (const [i, release] of [
    [0, "current"],
    [0, "0.7.0"],
    [0, "current"],
    [1, "current"],
    [2, "current"],
  ] as const)
    await during(replace(i, release), instances.toSpliced(i, 1));
  expect(await instances[0]!.level()).toBe(7);

  const finish = async (): Promise<void> => {
    await expect
      .poll(() => ringcache("upgrade", "--finish", "--coordination", coordinationOf(shop)))
      .toMatchObject({ code: 0 });
    for (const { level } of instances) await expect.poll(level).toBe(thisRelease.level);
  };
  await during(finish(), instances);
  const upgraded = await shop.sql(installation);
  await instances[0]!.child.run("await queries.install()");
  expect(await shop.sql(installation)).toEqual(upgraded);
  expect(
    await shop.sql(`SELECT DISTINCT details[3:] AS columns FROM ${log} WHERE details IS NOT NULL`),
  ).toEqual([{ columns: ["price"] }]);
});
