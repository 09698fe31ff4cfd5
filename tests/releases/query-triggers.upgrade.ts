/** An attached driver on the triggers of earlier releases, and their upgrade by `install()`. */
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { attach } from "../query-cache/attach/application.ts";
import {
  expectBypassed,
  expectCached,
  invalidatedBy,
  ledgerOf,
  log,
  seven,
  useServer,
  watched,
} from "../query-cache/shop.ts";
import { folderOf, lastRelease, prebuild } from "./releases.ts";

prebuild(lastRelease.commit);

const { empty } = useServer();
const releases = [
  ["0.6.0", "4a000d75"],
  ["0.7.0", "cfa4e1a4"],
] as const;
const tables = { products: ["id", "category_id"], categories: ["id"] };

/** Opens query caches of that commit's release, in a cluster of their own. */
async function queryCachesOf(commit: string, url: string) {
  const load = (file: string) => import(`${pathToFileURL(folderOf(commit))}/dist/${file}.js`);
  const cache = await (await load("testing")).createTestCache();
  onTestFinished(() => cache.close());
  const { queryCache } = await load("adapters/postgres");
  return (tables: object) => queryCache(cache, { url, tables });
}

/** The application runs, but the `install()` with which it has started could lock nothing. */
async function installedBy(commit: string) {
  const shop = await empty();
  const openOld = await queryCachesOf(commit, shop.urlFor());
  const old = openOld(tables);
  await old.install();
  const other = await shop.connect();
  await other.query(
    "BEGIN; UPDATE products SET price = price WHERE id = 8; UPDATE categories SET name = name",
  );
  const app = await attach(shop, { tables });
  await other.query("COMMIT");
  const queries = [
    "SELECT price FROM products WHERE id = 7",
    "SELECT * FROM products WHERE id = 8",
    "SELECT count(*) FROM products",
  ];
  /** Which results survive a new price for product 7. */
  const survivors = async (): Promise<boolean[]> => {
    await app.queries.sync();
    for (const query of queries) await app.cached(query);
    await app.rows("UPDATE products SET price = price + 1 WHERE id = 7");
    await app.cached("SELECT name FROM categories");
    const hits = [];
    for (const query of queries) hits.push(await app.isHit(query));
    return hits;
  };
  return { ...shop, ...app, old, openOld, other, survivors };
}

const [byRow, byColumn] = [
  [false, true, false],
  [false, true, true],
];

test.for(releases)("the triggers of %s work by row until install() can upgrade them", async ([, commit]) => {
  const { queries, survivors, warnings } = await installedBy(commit);
  expect(warnings.join()).toMatch(/couldn't upgrade the triggers: .*lock on ringcache.ringcache_changes/);
  expect(await survivors()).toEqual(byRow);
  await queries.install();
  expect(await survivors()).toEqual(byColumn);
});

test("the triggers and the log of the last release work by column without an upgrade", async () => {
  const { survivors, warnings } = await installedBy(lastRelease.commit);
  expect([await survivors(), warnings]).toEqual([byColumn, []]);
});

test("a partitioned table is bypassed while it has triggers of 0.6.0, and MERGE is followed after install()", async () => {
  const { open, urlFor, sql } = await empty();
  await sql(`CREATE TABLE orders (id int, region int) PARTITION BY LIST (region);
    CREATE TABLE east PARTITION OF orders FOR VALUES IN (1); CREATE TABLE west PARTITION OF orders DEFAULT;
    INSERT INTO orders VALUES (1, 1)`);
  const listed = { ...tables, orders: ["id"] };
  const order = { orders: { id: 1 } };
  await (await queryCachesOf("4a000d75", urlFor()))(listed).install();
  const queries = open({ tables: listed });
  const [{ server_version_num }] = await sql("SHOW server_version_num");
  // Without MERGE, the earlier triggers miss nothing.
  if (server_version_num < 150_000) return await expectCached(queries, order);
  await expectBypassed(queries, /public.orders.*outdated.*run install/, order);

  // A role that can't replace the triggers could call install() before the upgrade, and still can.
  await sql((await queryCachesOf("4a000d75", urlFor("other")))(listed).installSql());
  await open({ url: urlFor("other"), tables: listed }).install();

  await queries.install();
  const merge =
    "MERGE INTO orders USING (VALUES (1)) s (n) ON id = n WHEN MATCHED THEN UPDATE SET region = -region";
  expect(await invalidatedBy(queries, () => sql(merge), [order, seven])).toEqual([order]);
});

test("a migration upgrades the triggers if it can lock them, and keeps its lock_timeout", async () => {
  const { queries, other, survivors, sql } = await installedBy("cfa4e1a4");
  await other.query("BEGIN; LOCK categories IN ROW EXCLUSIVE MODE");
  for (const expected of [byRow, byColumn]) {
    await sql(`BEGIN; SET LOCAL lock_timeout = '7s'; ${queries.installSql()}`);
    expect(await sql("SHOW lock_timeout")).toEqual([{ lock_timeout: "7s" }]);
    await sql("COMMIT");
    await other.query("COMMIT");
    expect(await survivors()).toEqual(expected);
  }
  expect(
    await sql(
      "SELECT FROM pg_proc WHERE proname ~ '^ringcache_log' AND oid NOT IN (SELECT tgfoid FROM pg_trigger)",
    ),
  ).toEqual([]);
});

test("install() skips a busy table, and upgrades the others", async () => {
  const { queries, other, survivors, warnings } = await installedBy("cfa4e1a4");
  await other.query("BEGIN; LOCK categories IN ROW EXCLUSIVE MODE");
  await queries.install();
  await other.query("COMMIT");
  expect(warnings.join()).toMatch(/couldn't upgrade the triggers: .*lock on categories/);
  expect(await survivors()).toEqual(byColumn);
});

test("an upgrade completes under transactions that write several tables, and fails none of them", async () => {
  const { open, openOld, connect, sql } = await installedBy("cfa4e1a4");
  const names = Array.from({ length: 100 }, (_, i) => `t${i}`);
  await sql(
    names.map((name) => `CREATE TABLE ${name} AS SELECT generate_series(0, 7) AS id, 0 AS n`).join(";"),
  );
  const many = Object.fromEntries(names.map((name) => [name, []]));
  await openOld(many).install();
  let isOver = false;
  const writers = Array.from({ length: 8 }, async (_, id) => {
    const client = await connect();
    const update = (i: number) => `UPDATE t${i % names.length} SET n = n + 1 WHERE id = ${id}`;
    for (let i = id; !isOver; i += 13)
      await client.query(`${update(i)}; SELECT pg_sleep(0.02); ${update(i + 50)}`);
  });
  await Promise.all([
    ...writers,
    open({ tables: many })
      .install()
      .finally(() => (isOver = true)),
  ]);
  // Only the functions of the two other tables are left.
  expect(
    await sql("SELECT FROM pg_proc WHERE proname ~ '^ringcache_log' AND prosrc !~ 'details'"),
  ).toHaveLength(2);
});

test("an upgrade fails neither for a role that owns nothing, nor by statement_timeout", async () => {
  const { queries, open, urlFor, other, survivors, sql } = await installedBy("cfa4e1a4");
  await sql(`GRANT USAGE ON SCHEMA ringcache TO other; GRANT SELECT, INSERT, DELETE ON ${log} TO other`);
  await open({ url: urlFor("other"), tables }).install();
  await other.query("BEGIN; UPDATE products SET price = price WHERE id = 8");
  await sql("SET statement_timeout = 450");
  await sql(queries.installSql());
  await other.query("COMMIT");
  expect(await survivors()).toEqual(byRow);
});

test("upgraded triggers still log if 0.7.0 recreates the log, as after a restore without it", async () => {
  const { queries, old, survivors, sql, rows } = await installedBy("cfa4e1a4");
  await queries.install();
  await sql(`DROP TABLE ${log}`);
  await old.install();
  await rows(
    "BEGIN; DELETE FROM products WHERE id = 8; INSERT INTO products VALUES (8, 2, 20); UPDATE products SET price = 1; COMMIT",
  );
  expect(await survivors()).toEqual(byRow);
  await queries.install();
  expect(await survivors()).toEqual(byColumn);
});

const revisions = `SELECT DISTINCT proname = 'ringcache_prune' AS is_prune, prosrc ~ '-- Revision' AS is_current
  FROM pg_proc WHERE proname ~ '^ringcache_(log|prune)' ORDER BY 1`;
const allCurrent = [false, true].map((is_prune) => ({ is_prune, is_current: true }));

test.for([
  ...releases,
  ["0.8.0", "9beead67"],
  ["0.9.0", "d621e8ac"],
  [lastRelease.version, lastRelease.commit],
])(
  "after install() on the objects of %s, all functions are current, and the last release uses them and leaves them",
  async ([, commit]) => {
    const { queries, sql, urlFor } = await installedBy(commit);
    const last = (await queryCachesOf(lastRelease.commit, urlFor()))(tables);
    await queries.install();
    expect(await sql(revisions)).toEqual(allCurrent);
    const versions =
      "SELECT oid, xmin::text FROM pg_proc UNION ALL SELECT oid, xmin::text FROM pg_trigger ORDER BY 1";
    const upgraded = await sql(versions);
    for (const release of [last, queries]) await release.install();
    expect(await sql(versions)).toEqual(upgraded);
    const [eight, nine] = [{ products: { id: 8 } }, { products: { id: 9 } }];
    for (const [write, expected] of [
      ["UPDATE products SET price = 1 WHERE id = 7", [seven]],
      ["UPDATE products SET price = 2", [seven, eight]],
      ["DELETE FROM products WHERE id = 8; INSERT INTO products VALUES (9)", [eight, nine]],
      ["TRUNCATE products", [seven, eight, nine]],
    ] as const) {
      const change = () => sql(`${write}; COMMIT; SELECT ringcache.ringcache_prune('0', 100)`);
      expect(await invalidatedBy(last, change, [seven, eight, nine]), write).toEqual(expected);
    }
  },
);

test("under REPEATABLE READ, triggers don't call a prune function that 0.8.0 has recreated, until it is upgraded", async () => {
  const { queries, old, sql } = await installedBy("9beead67");
  await queries.install();
  await sql("DROP SCHEMA ringcache CASCADE");
  await old.install();
  await sql(`UPDATE ${log} SET head = jsonb_build_object('pending_at', now() - interval '31 min')`);
  const hasPruned = async () => {
    await sql(`BEGIN ISOLATION LEVEL REPEATABLE READ;
      DO $$ BEGIN FOR i IN 1..4000 LOOP DELETE FROM products WHERE false; END LOOP; END $$`);
    const locks = await sql("SELECT FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()");
    await sql("ROLLBACK");
    return locks.length > 0;
  };
  expect(await hasPruned()).toBe(false);
  await queries.install();
  expect(await sql(revisions)).toEqual(allCurrent);
  await sql(
    `UPDATE ${log} SET head = jsonb_build_object('pending_at', now() - interval '31 min') WHERE xid = '0'`,
  );
  expect(await hasPruned()).toBe(true);
});

test("the last release takes triggers that are turned off for missing, and can install them again", async () => {
  const shop = await empty();
  const first = await attach(shop, { tables: "auto" });
  for (const table of Object.keys(tables)) await first.cached(`TABLE ${table}`);
  await first.queries.close();
  const old = (await queryCachesOf(lastRelease.commit, shop.urlFor()))(tables);
  await expectCached(old);
  const app = await attach(shop, { tables: "auto", except: ["products"] });
  await expect.poll(() => watched(shop), { timeout: 20_000 }).toEqual(["categories"]);
  await app.queries.close();
  await old.sync();
  await expectBypassed(old, "a trigger on public.products is missing");
  await old.install();
  expect(await invalidatedBy(old, () => shop.sql("UPDATE products SET price = 0"))).toEqual([seven]);
});

test("a reader of the last release isn't disturbed by the ledger's rows in its log", async () => {
  const { old, ...shop } = await installedBy(lastRelease.commit);
  const app = await attach(shop as never, { tables: "auto", except: ["sessions"] });
  await app.queries.install(Object.keys(tables));
  expect(await invalidatedBy(old, app.review)).toEqual([]);
  expect(await ledgerOf(shop as never)).toHaveLength(1);
  expect(await invalidatedBy(old, () => shop.sql("UPDATE products SET price = 0").then(app.review))).toEqual([
    seven,
  ]);
});
