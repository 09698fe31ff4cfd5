import { AsyncResource } from "node:async_hooks";
import type { Client } from "pg";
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

async function isStored(read: ReturnType<typeof resultOf>): Promise<boolean> {
  await read();
  read.factory.mockClear();
  await read();
  return read.factory.mock.calls.length === 0;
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

test("a nested call's statement doesn't make it depend on the outer call's tables", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const inner = resultOf(app, "inner", { categories: true }, () => app.rows("TABLE categories"));
  await resultOf(app, "outer", seven, inner)();
  await app.rows("UPDATE products SET price = 11");
  await inner();
  expect([inner.factory.mock.calls.length, shop.warnings]).toEqual([1, []]);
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
  await app.rows("UPDATE unlisted.products SET price = 3");
  expect(await other()).toEqual([{ price: 3 }]);
  expect(shop.warnings).toEqual([
    expect.stringContaining("has read listed.products, but in its reads, products means another table"),
    expect.stringContaining("unlisted.products is not a watched table"),
  ]);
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

test.for(["cached", "bypassed"])(
  "no other caller gets the price that a factory has read in a transaction, while queries are %s",
  async (state) => {
    const shop = await empty();
    const app = await attach(shop);
    if (state === "bypassed") await app.queries.uninstall(["products"]);
    const other = await app.connect();
    const read = (on: Client) => resultOf(app, "price", seven, () => app.rows(bySeven, on))();
    await app.rows("BEGIN; UPDATE products SET price = 1");
    // Without the cache, only the callers that have waited for the same load share the next one.
    const first = state === "bypassed" && read(other);
    expect(await Promise.all([read(app.client), read(other)])).toEqual([[{ price: 1 }], [{ price: 10 }]]);
    await first;
    await app.rows("ROLLBACK");
    expect(await read(app.client)).toEqual([{ price: 10 }]);
    expect(shop.warnings.join()).toContain(state === "cached" ? "inside a transaction" : "a trigger on");
  },
);

test("a tenant's search_path neither hides its changes nor gives its rows to others", async () => {
  const shop = await empty();
  await shop.sql(`CREATE SCHEMA tenant; CREATE TABLE tenant.products AS SELECT 7 AS id, 99 AS price;
    CREATE FUNCTION price() RETURNS int LANGUAGE sql AS '${bySeven}'`);
  const app = await attach(shop, { tables: "auto" });
  await app.queries.install(["products"]);
  const tenant = await app.connect({ options: "-c search_path=tenant,public" });
  for (const sql of [bySeven, "SELECT price()"]) {
    const read = (on: Client) => resultOf(app, sql, seven, () => app.rows(sql, on))();
    for (const price of [98, 97]) {
      await app.rows(`UPDATE products SET price = ${price}`, tenant);
      expect(await read(tenant)).toEqual([{ price }]);
    }
    expect(await read(app.client)).toEqual([{ price: 10 }]);
  }
  expect(shop.warnings).toEqual([expect.stringContaining("has read tenant.products, but in its reads")]);

  const read = resultOf(app, "tenant", { "tenant.products": { id: 7 } }, () => app.rows(bySeven, tenant));
  await expect.poll(() => isStored(read), { timeout: 20_000 }).toBe(true);
  await app.rows("UPDATE products SET price = 96", tenant);
  expect(await read()).toEqual([{ price: 96 }]);
});

test.for([
  ["CREATE TEMP TABLE products AS TABLE products", bySeven, "is a temporary table"],
  ["ALTER TABLE products ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY", bySeven, "row-level security"],
  ["CREATE MATERIALIZED VIEW prices AS TABLE products", "TABLE prices", "not a watched table"],
  ["", `BEGIN; UPDATE products SET price = 1; ${bySeven}; ROLLBACK`, "not a query"],
  ["", "SELECT 1 / 0 FROM products", "has failed"],
  ["", "SELECT 1; SELECT 1 / 0 FROM products", "has failed"],
  ["another database", bySeven, "another database"],
])("after %j, a factory that runs %j isn't stored", async ([setUp, sql, reason]) => {
  const shop = await empty();
  const app = await attach(shop);
  const isElsewhere = setUp === "another database";
  const client = isElsewhere ? await app.connect({ connectionString: (await empty()).urlFor() }) : app.client;
  if (!isElsewhere) await client.query(setUp!);
  const read = resultOf(app, "key", seven, () => client.query(sql!).then(() => 1, String));
  expect(await isStored(read)).toBe(false);
  expect(vi.mocked(process.emitWarning).mock.calls.join()).toContain(reason);
});

test("a factory is stored whichever way it reads, and follows the tables and the definition of a view", async () => {
  const shop = await empty();
  await shop.sql(`CREATE VIEW names AS ${categoryOfSeven}; CREATE VIEW outer_names AS TABLE names;
    CREATE FUNCTION price() RETURNS int LANGUAGE sql AS '${bySeven}'; ALTER TABLE products ENABLE ROW LEVEL SECURITY`);
  const app = await attach(shop);
  const { default: Cursor } = await import("pg-cursor" as string);
  const byId = { name: "price", text: "SELECT price FROM products WHERE id = $1", values: [7] };
  const ways = {
    function: () => app.rows("SELECT price()"),
    named: () => app.rows(byId),
    "only a name": () => app.rows({ ...byId, text: undefined as never }),
    cursor: () => app.client.query(new Cursor(byId.text, [7])).read(10),
    binary: () => app.rows({ text: byId.text, values: [7], binary: true } as never),
    script: () => app.client.query(`SELECT 1; ${bySeven}`).then((results) => Object(results)[1].rows),
    dollars: () => app.rows(`${bySeven} AND '$1' <> ''`),
    catalog: () => app.rows(`${bySeven} AND EXISTS (TABLE pg_tables)`),
  };
  for (const [name, load] of Object.entries(ways)) {
    const read = resultOf(app, name, seven, load);
    expect([await read(), await isStored(read)], name).toEqual([[{ price: 10 }], true]);
  }
  expect(shop.warnings).toEqual([]);

  const read = resultOf(app, "view", seven, () => app.rows("TABLE outer_names"));
  expect(await isStored(read)).toBe(true);
  await app.rows("UPDATE categories SET name = 'mate'");
  expect(await read()).toEqual([{ name: "mate" }]);
  await app.rows("CREATE OR REPLACE VIEW names AS SELECT upper(name) AS name FROM categories WHERE id = 1");
  expect(await read()).toEqual([{ name: "MATE" }]);
});

test("a result follows a replaced function within maxLag, and at once if the migration is attached", async () => {
  const shop = await empty();
  const define = (factor: number) =>
    `CREATE OR REPLACE FUNCTION gross(int) RETURNS int STABLE LANGUAGE sql AS 'SELECT $1 * ${factor}'`;
  await shop.sql(define(1));
  const app = await attach(shop, { maxLag: 0 });
  const other = await attach(shop);
  const [read, readElsewhere] = [app, other].map((each) =>
    resultOf(each, "gross", seven, () => each.rows("SELECT gross(price) FROM products WHERE id = 7")),
  );
  expect(await isStored(read!)).toBe(true);
  await shop.sql(define(2));
  expect([await read!(), await readElsewhere!()]).toEqual([[{ gross: 20 }], [{ gross: 20 }]]);
  await app.rows(define(3));
  expect(await readElsewhere!()).toEqual([{ gross: 30 }]);
});

test.for([
  ["DECLARE prices CURSOR WITH HOLD FOR TABLE products", "FETCH ALL FROM prices"],
  ["PREPARE names AS TABLE categories", "EXECUTE names"],
  ["", "COPY categories TO STDOUT"],
])("after %j, a factory that runs %j, which hides what it reads, isn't stored", async ([setUp, sql]) => {
  const shop = await empty();
  const app = await attach(shop);
  await app.rows(setUp!);
  expect(await isStored(resultOf(app, "key", seven, () => app.rows(sql!)))).toBe(false);
  expect(shop.warnings).toEqual([expect.stringContaining("not a query")]);
});
