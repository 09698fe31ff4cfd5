import { AsyncResource } from "node:async_hooks";
import { expect, test, vi } from "vitest";
import type { Reads } from "../../../src/adapters/postgres.ts";
import { seven, useServer } from "../shop.ts";
import { type Application, attach, bySeven } from "./application.ts";

const { empty } = useServer();
const categoryOfSeven = "SELECT name FROM products p JOIN categories c ON c.id = category_id WHERE p.id = 7";

/** Returns a function that reads the result, and counts its loads. */
function resultOf<V>({ queries }: Application, key: string, reads: Reads, load: () => Promise<V>) {
  const factory = vi.fn(load);
  return Object.assign(() => queries.getOrSet(key, factory, { ttl: "1h", reads }), { factory });
}

test("a result depends on a listed table that its factory reads, and a warning names it once that repeats", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const pool = new app.pg.Pool({ connectionString: shop.urlFor(), max: 1 });
  const read = resultOf(app, "name", seven, () => app.rows(categoryOfSeven, pool));
  expect([await read(), await read()]).toEqual([[{ name: "tea" }], [{ name: "tea" }]]);
  await app.rows("UPDATE products SET price = 21 WHERE id = 8");
  await read();
  expect([read.factory.mock.calls.length, shop.warnings]).toEqual([1, []]);

  for (const name of ["mate", "chai"]) {
    await app.rows(`UPDATE categories SET name = '${name}'`);
    expect(await read()).toEqual([{ name }]);
  }
  const warning = expect.stringContaining(
    "has read public.categories, but its reads name only public.products",
  );
  expect([shop.warnings, app.queries.status().warnings]).toEqual([[warning], [warning]]);
  await pool.end();
});

test("a factory's writes and CTEs, and other callers' statements, add no dependency", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const outside = AsyncResource.bind(() => app.rows("TABLE categories"));
  const read = resultOf(app, "price", seven, async () => {
    await app.rows("UPDATE categories SET name = 'read'");
    await outside();
    return await app.rows(`WITH categories AS (${bySeven}) SELECT * FROM categories`);
  });
  await read();
  await app.rows("UPDATE categories SET name = 'mate'");
  await read();
  expect(read.factory).toHaveBeenCalledTimes(1);
});

test("a result isn't stored if its factory has read a listed table whose triggers are missing", async () => {
  const shop = await empty();
  const app = await attach(shop);
  await app.queries.uninstall(["categories"]);
  const read = resultOf(app, "name", seven, () => app.rows(categoryOfSeven));
  await read();
  await shop.sql("UPDATE categories SET name = 'mate'");
  expect(await read()).toEqual([{ name: "mate" }]);
});

test("with automatic tables, one that reads omits gets triggers, and the result then depends on it", async () => {
  const shop = await empty();
  const app = await attach(shop, { tables: "auto" });
  await app.queries.install(["products"]);
  const read = resultOf(app, "name", seven, () => app.rows(`${categoryOfSeven} AND now() IS NOT NULL`));
  await read();
  await app.rows("UPDATE categories SET name = 'mate'");
  await vi.waitFor(async () => expect(await read()).toEqual([{ name: "mate" }]), { timeout: 20_000 });
  await app.rows("UPDATE categories SET name = 'chai'");
  expect(await read()).toEqual([{ name: "chai" }]);
});

test.each(["miss", "hit"])("a nested call that is a %s adds its reads to the outer result", async (kind) => {
  const shop = await empty();
  const app = await attach(shop);
  // This connection isn't attached, so only `reads` reveals the table.
  const inner = resultOf(app, "inner", { categories: { id: 1 } }, () =>
    shop.sql("SELECT name FROM categories WHERE id = 1"),
  );
  const outer = resultOf(app, "outer", seven, () => shop.cache.getOrSet(`${Math.random()}`, inner));
  if (kind === "hit") await inner();
  await outer();
  await app.rows("UPDATE categories SET name = 'espresso' WHERE id = 2");
  await outer();
  expect([inner.factory.mock.calls.length, outer.factory.mock.calls.length]).toEqual([1, 1]);
  await app.rows("UPDATE categories SET name = 'mate' WHERE id = 1");
  expect([await outer(), shop.warnings]).toEqual([[{ name: "mate" }], []]);
});

test("other statements keep hitting while a factory runs", async () => {
  const shop = await empty();
  const app = await attach(shop);
  let finish: ((value: number) => void) | undefined;
  const loading = resultOf(app, "slow", seven, () => new Promise<number>((resolve) => (finish = resolve)))();
  await vi.waitFor(() => expect(finish).toBeDefined());
  expect(await app.cached(bySeven)).toEqual([{ price: 10 }]);
  finish!(1);
  await loading;
});

test.each([
  ["an update", "UPDATE products SET price = 11"],
  ["DDL", "ALTER TABLE products ALTER price TYPE int USING 11"],
])(
  "a factory's statement that runs in another async context doesn't hit a result from before %s",
  async (_, change) => {
    const shop = await empty();
    const app = await attach(shop);
    const batched = AsyncResource.bind(() => app.rows(bySeven));
    const read = resultOf(app, "price", seven, batched);
    await read();
    await app.cached(bySeven);
    // Another process follows the log on its schedule, which invalidates the shared result but sends no signal for rows.
    const other = shop.open({ maxLag: 0 });
    const catchUp = () => other.getOrSet("other", () => 1, { ttl: "1h", reads: seven });
    await catchUp();
    await app.cached(bySeven);
    await shop.sql(change);
    await catchUp();
    expect(await read()).toEqual([{ price: 11 }]);
  },
);

test("a nested hit also passes on what its own factory has added to its reads", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const inner = resultOf(app, "inner", { categories: { id: 1 } }, () => shop.sql(categoryOfSeven));
  const middle = resultOf(app, "middle", seven, inner);
  const outer = resultOf(app, "outer", seven, middle);
  await middle();
  await outer();
  await app.rows("UPDATE categories SET name = 'mate' WHERE id = 1");
  expect(await outer()).toEqual([{ name: "mate" }]);
});

test("a result with many nested calls and tags of its own is still stored", async () => {
  const shop = await empty();
  const { queries } = await attach(shop);
  const factory = vi.fn(async ({ tags }) => {
    for (let id = 0; id < 35; id++) {
      tags(`category:${id}`);
      await queries.getOrSet(`inner:${id}`, () => id, { ttl: "1h", reads: { categories: { id } } });
    }
    return 1;
  });
  for (let i = 0; i < 2; i++) await queries.getOrSet("outer", factory, { ttl: "1h", reads: seven });
  expect([factory.mock.calls.length, shop.warnings]).toEqual([1, []]);
});

test("a schema in a factory's statement tells tables of the same name apart", async () => {
  const shop = await empty();
  for (const schema of ["listed", "unlisted"])
    await shop.sql(`CREATE SCHEMA ${schema}; CREATE TABLE ${schema}.products AS SELECT 1 AS price`);
  const app = await attach(shop, { tables: ["products", "listed.products", "categories"] });
  const both = resultOf(app, "both", seven, () =>
    app.rows("SELECT l.price FROM products, listed.products l LIMIT 1"),
  );
  const other = resultOf(app, "other", { categories: true }, () => app.rows("TABLE unlisted.products"));
  await Promise.all([both(), other()]);
  await app.rows("UPDATE listed.products SET price = 2");
  expect([await both(), await other()]).toEqual([[{ price: 2 }], [{ price: 1 }]]);
  expect(other.factory).toHaveBeenCalledTimes(1);
});

test("a factory of another query cache in the process doesn't get an outdated hit through a batched statement", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const other = { ...app, queries: shop.open({ maxLag: 0 }) };
  const read = resultOf(
    other,
    "price",
    seven,
    AsyncResource.bind(() => app.rows(bySeven)),
  );
  await read();
  await app.cached(bySeven);
  await shop.sql("UPDATE products SET price = 11");
  expect(await read()).toEqual([{ price: 11 }]);
});
