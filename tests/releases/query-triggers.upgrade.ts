/** An attached driver on the triggers of earlier releases, and their upgrade by `install()`. */
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { attach } from "../query-cache/attach/application.ts";
import { log, useServer } from "../query-cache/shop.ts";
import { folderOf } from "./releases.ts";

const { empty } = useServer();
const releases = [
  ["0.6.0", "4a000d75"],
  ["0.7.0", "cfa4e1a4"],
] as const;
const tables = { products: ["id", "category_id"], categories: ["id"] };

/** The application runs, but the `install()` with which it has started could lock nothing. */
async function installedBy(commit: (typeof releases)[number][1]) {
  const shop = await empty();
  const load = (file: string) => import(`${pathToFileURL(folderOf(commit))}/dist/${file}.js`);
  const cache = await (await load("testing")).createTestCache();
  onTestFinished(() => cache.close());
  const old = (await load("adapters/postgres")).queryCache(cache, { url: shop.urlFor(), tables });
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
  return { ...shop, ...app, old, other, survivors };
}

const [byRow, byColumn] = [
  [false, true, false],
  [false, true, true],
];

test.for(releases)("the triggers of %s work by row until install() can upgrade them", async ([, commit]) => {
  const { queries, old, survivors, warnings, sql } = await installedBy(commit);
  expect(warnings.join()).toMatch(/categories, products .*couldn't upgrade/);
  expect(await survivors()).toEqual(byRow);
  await queries.install();
  expect(await survivors()).toEqual(byColumn);

  const triggers = "SELECT oid, xmin::text FROM pg_trigger ORDER BY oid";
  const upgraded = await sql(triggers);
  for (const release of [old, queries]) await release.install();
  expect(await sql(triggers)).toEqual(upgraded);
  const price = () =>
    old.getOrSet("price", () => sql("SELECT price FROM products WHERE id = 7"), {
      ttl: "1h",
      reads: { products: { id: 7 } },
    });
  expect(await price()).toEqual([{ price: 12 }]);
  await sql("UPDATE products SET price = 1 WHERE id = 7");
  await old.sync();
  expect(await price()).toEqual([{ price: 1 }]);
});

test("a migration upgrades the tables that it can lock, and keeps its lock_timeout", async () => {
  const { queries, other, survivors, sql } = await installedBy("cfa4e1a4");
  await other.query("BEGIN; TABLE categories");
  await sql(`BEGIN; SET LOCAL lock_timeout = '7s'; ${queries.installSql()}`);
  expect(await sql("SHOW lock_timeout")).toEqual([{ lock_timeout: "7s" }]);
  await sql("COMMIT");
  await other.query("COMMIT");
  expect(await survivors()).toEqual(byColumn);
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
