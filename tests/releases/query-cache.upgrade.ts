/** Cached queries beside earlier releases, and on the triggers that those installed. */
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { queryCache, type Reads } from "../../src/adapters/postgres.ts";
import { sharedCache } from "../../src/index.ts";
import { attach, bySeven } from "../query-cache/attach/application.ts";
import {
  expectBypassed,
  expectCached,
  invalidatedBy,
  loads,
  seven,
  tables,
  useServer,
} from "../query-cache/shop.ts";
import { ringcache } from "../support/processes/deployment.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf } from "./releases.ts";

const { empty } = useServer();

// A member before level 6 could bring an invalidated result back from its disk.
test("queries run uncached beside 0.5.0, which shares their schema, and are cached from level 6", async () => {
  const { urlFor, sql } = await empty();
  const options = { coordination: urlFor(), partitions: 8 };
  const old = new SharedProcess(options, undefined, folderOf("55037c1d"));
  onTestFinished(async () => void (await old.kill()));
  await old.ready();
  const cache = sharedCache(options);
  onTestFinished(() => cache.close());
  await cache.whenJoined();
  const queries = queryCache(cache, { url: urlFor(), tables });
  await queries.install();
  await expectBypassed(queries, "feature level 6");

  await old.run("await cache.close()");
  await expect
    .poll(() => ringcache("upgrade", "--finish", "--coordination", urlFor()))
    .toMatchObject({ code: 0 });
  await expect.poll(() => loads(queries)).toBe(false);
  expect(await invalidatedBy(queries, () => sql("DELETE FROM products"))).toEqual([seven]);
});

const watched = { ...tables, orders: ["id", "state"] };
const [eight, order] = [{ products: { id: 8 } }, { orders: { id: 1 } }];
const update = "UPDATE products SET price = price + 1 WHERE id = 7";
const merge =
  "MERGE INTO orders USING (VALUES (1)) s (n) ON id = n WHEN MATCHED THEN UPDATE SET region = -region";
const triggers = "SELECT oid, xmin::text FROM pg_trigger ORDER BY oid";

/** A process of 0.6.0 that has installed its triggers, and a query cache of this release in the same cluster. */
async function besideRelease6() {
  const shop = await empty();
  await shop.sql(`CREATE TYPE state AS ENUM ('open'); CREATE TABLE orders (id int, region int, state state) PARTITION BY LIST (region);
    CREATE TABLE east PARTITION OF orders FOR VALUES IN (1); CREATE TABLE west PARTITION OF orders DEFAULT;
    INSERT INTO orders VALUES (1, 1, 'open')`);
  const cluster = { coordination: `${shop.urlFor()}?ringcache_schema=coordination`, partitions: 8 };
  const options = { url: shop.urlFor(), tables: watched, maxLag: "1h" } as const;
  const folder = folderOf("4a000d75");
  const old = new SharedProcess(cluster, undefined, folder);
  onTestFinished(async () => void (await old.kill()));
  await old.ready();
  await old.run(`
    const { queryCache } = await import("${pathToFileURL(folder)}/dist/adapters/postgres.js");
    globalThis.open = (more) => queryCache(cache, { ...${JSON.stringify(options)}, ...more });
    globalThis.queries = open();
    await queries.install();`);
  const oldLoads = (reads: Reads) =>
    old.run<boolean>(`
      const reads = ${JSON.stringify(reads)};
      let hasRun = false;
      await queries.getOrSet(JSON.stringify(reads), () => (hasRun = true), { ttl: "1h", reads });
      return hasRun;`);
  // As a member it would take partitions, and a move can void a load, which looks like an invalidation.
  const cache = sharedCache({ ...cluster, role: "client" });
  onTestFinished(() => cache.close());
  await cache.whenJoined();
  const queries = queryCache(cache, options);
  await queries.sync();
  return { ...shop, cache, old, oldLoads, queries };
}

test("on the triggers of 0.6.0 and on their upgrade, each release's sync() reaches the other", async () => {
  const { old, oldLoads, queries, open, sql } = await besideRelease6();
  const expectEachSyncToReachBoth = async () => {
    for (const sync of [() => queries.sync(), () => old.run("await queries.sync()")]) {
      await sync();
      const readAll = () =>
        Promise.all([seven, eight].flatMap((reads) => [loads(queries, reads), oldLoads(reads)]));
      await expect.poll(readAll).toEqual([false, false, false, false]);
      await sql(update);
      await sync();
      expect(await readAll()).toEqual([true, true, false, false]);
    }
  };
  await expectEachSyncToReachBoth();
  await open().install();
  await expectEachSyncToReachBoth();
  await queries.uninstall();
  expect(await sql("SELECT FROM pg_proc WHERE proname ~ '^ringcache_(log|prune)'")).toEqual([]);
});

test("beside 0.6.0, attach caches nothing, and its writes reach that release's results", async () => {
  const shop = await besideRelease6();
  const app = await attach(shop);
  await shop.old.run("await queries.sync()");
  await expect.poll(() => shop.oldLoads(seven)).toBe(false);
  await app.rows(update);
  expect(await shop.oldLoads(seven)).toBe(true);
  await app.expectRefused(bySeven, "feature level 8");
  expect(app.queries.status().warnings.join()).toContain("attach needs feature level 8");
  await shop.sql(update);
  await shop.old.run("await queries.sync()");
  expect(await app.rows(bySeven)).toEqual([{ price: 12 }]);
});

test("a partitioned table is bypassed while it has triggers of 0.6.0, and both releases follow MERGE after install()", async () => {
  const { old, oldLoads, queries, open, urlFor, sql } = await besideRelease6();
  const [{ server_version_num }] = await sql("SHOW server_version_num");
  // Without MERGE, the earlier triggers miss nothing.
  if (server_version_num < 150_000) return await expectCached(queries, order);
  await expectBypassed(queries, /public.orders.*outdated.*run install/, order);

  // A role that can't replace the triggers could call install() before the upgrade, and still can.
  await sql(await old.run<string>(`return open({ url: "${urlFor("other")}" }).installSql()`));
  await open({ url: urlFor("other"), tables: watched }).install();

  await queries.install();
  const upgraded = await sql(triggers);
  await old.run("await queries.install()");
  expect(await sql(triggers)).toEqual(upgraded);
  expect(await invalidatedBy(queries, () => sql(merge), [order, seven])).toEqual([order]);
  await old.run("await queries.sync()");
  await expect.poll(() => oldLoads(order)).toBe(false);
  await sql(merge);
  await old.run("await queries.sync()");
  expect([await oldLoads(order), await loads(queries, order)]).toEqual([true, true]);

  // To add a column, 0.6.0 puts its own function back.
  await old.run('await open({ tables: { orders: ["region"] } }).install()');
  await queries.sync();
  await expectBypassed(queries, "outdated", order);
  await queries.install();
  expect(await invalidatedBy(queries, () => sql(merge), [order])).toEqual([order]);
});

test("neither a result that 0.6.0 tagged wrongly nor a cursor that it moved past a gap is trusted", async () => {
  const { old, oldLoads, queries, sql, connect } = await besideRelease6();
  await queries.install();
  const misspelled = { orders: { state: "OPEN" } };
  await expect.poll(() => oldLoads(misspelled)).toBe(false);
  expect(await loads(queries, misspelled)).toBe(true);

  await sql("DROP SCHEMA ringcache CASCADE");
  const writer = await connect();
  await writer.query(`BEGIN; ${update}`);
  await old.run("await queries.install()");
  const commit = () => writer.query("COMMIT").then(() => old.run("await queries.sync()"));
  expect(await invalidatedBy(queries, commit)).toEqual([seven]);
});
