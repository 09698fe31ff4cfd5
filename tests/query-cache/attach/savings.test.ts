import { expect, test } from "vitest";
import type { QueryCacheStatus } from "../../../src/adapters/postgres.ts";
import { useServer } from "../shop.ts";
import { type Application, attach, bySeven } from "./application.ts";

const { empty } = useServer();

const rowOf = (app: Application, name: string) =>
  app.queries.status().tables!.find(({ table }) => table === `public.${name}`)!;
const missesOf = (app: Application, start: string) =>
  app.queries.status().statements!.find(({ statement }) => statement.startsWith(start))!.misses!;

test("the status begins with the share of all statements that hit, and the time saved net of every cost", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const slow = "SELECT count(*) FROM products, generate_series(1, 200000)";
  await app.cached(slow);
  for (let i = 0; i < 3; i++) await app.rows("UPDATE categories SET name = name || '!'");
  await shop.sql("UPDATE categories SET name = 'foreign'");
  await app.queries.sync();

  const status = app.queries.status();
  const { attached, time } = status as Required<typeof status>;
  expect(Object.keys(status).slice(0, 2)).toEqual(["hit_rate", "net_saved_ms"]);
  expect(status.hit_rate).toBe(attached.hits / attached.calls);
  for (const term of Object.values(time)) expect(term).toBeGreaterThan(0);
  expect(status.net_saved_ms).toBeCloseTo(time.saved_ms - time.miss_ms - time.trigger_ms - time.wait_ms, 0);
  const [products, categories] = [rowOf(app, "products"), rowOf(app, "categories")];
  expect(products).toMatchObject({ hits: attached.hits, writes: 0, trigger_ms: 0 });
  expect(categories).toMatchObject({ hits: 0, writes: 4, trigger_ms: time.trigger_ms });
  expect(categories.net_saved_ms).toBeCloseTo(-time.trigger_ms - time.wait_ms, 0);
  expect(products.net_saved_ms).toBeLessThanOrEqual(time.saved_ms);
  expect(products.net_saved_ms).toBeGreaterThan(time.saved_ms - time.miss_ms - 1);
});

test("the status shows what was avoided beside all costs, which include interception and scheduled catch-ups", async () => {
  const shop = await empty();
  const app = await attach(shop, { maxLag: 0.1 });
  const slow = "SELECT count(*) FROM products, generate_series(1, 200000)";
  await app.cached(slow);
  const status = () => app.queries.status() as Required<QueryCacheStatus>;
  const before = status();
  const isHigher = () => app.rows(slow).then(() => status().costs.catch_up_ms > before.costs.catch_up_ms);
  await expect.poll(isHigher).toBe(true);
  expect(status().costs).toMatchObject({ trigger_ms: 0, signal_ms: 0 });
  await app.rows("UPDATE categories SET name = 'mate'");
  await app.queries.sync();
  const { avoided, costs, attached, time, advice } = status();
  expect(avoided.statements).toBe(attached.hits);
  expect(avoided.database_ms).toBeGreaterThanOrEqual(time.saved_ms);
  for (const term of Object.values(costs)) expect(term).toBeGreaterThan(0);
  expect(rowOf(app, "products").avoided_ms).toBe(avoided.database_ms);
  expect(rowOf(app, "categories")).toMatchObject({
    avoided_ms: 0,
    cost_ms: expect.toSatisfy((ms) => ms > 0.2),
  });
  expect(advice).toBeUndefined();
});

test("where statements never hit, the status advises removing the flag, unless hits pay or getOrSet is used", async () => {
  const shop = await empty();
  const [app, other] = [await attach(shop, { tables: "auto" }), await attach(shop, { tables: "auto" })];
  for (let id = 0; id < 5_000; id++) {
    if (id === 4_999) expect(app.queries.status().advice).toBeUndefined();
    for (const { rows } of [app, other])
      await rows({ text: "SELECT FROM categories WHERE id = $1", values: [id] });
  }
  for (const { queries } of [app, other])
    expect(queries.status()).toMatchObject({
      avoided: { statements: 0, database_ms: 0 },
      advice:
        "the costs exceed the database time avoided: remove the flag or attach(), and run queries.uninstall()",
    });
  const slow = "SELECT count(*) FROM products, generate_series(1, 500000)";
  await expect
    .poll(() => app.cached(slow).then(() => app.queries.status().advice), { interval: 1, timeout: 60_000 })
    .toBeUndefined();
  await other.queries.getOrSet("all", () => 1, { ttl: "1h", reads: { products: true } });
  expect(other.queries.status().advice).toBeUndefined();
});

test("every call that goes to the database has a reason, which names the table and column that have changed", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const joined = "SELECT name, price FROM products p JOIN categories c ON c.id = category_id WHERE p.id = 7";
  await app.cached(joined);
  for (const change of [
    "UPDATE products SET price = 11 WHERE id = 7",
    "UPDATE categories SET name = 'mate'",
    "UPDATE products SET category_id = 2 WHERE id = 7",
    "INSERT INTO categories VALUES (3)",
  ]) {
    await app.rows(change);
    await app.cached(joined);
  }
  for (const sql of ["BEGIN", joined, "COMMIT"]) await app.rows(sql);

  expect(missesOf(app, "SELECT name")).toMatchObject({
    "first call": expect.any(Number),
    "invalidated by an update of public.products.price": 1,
    "invalidated by an update of public.categories.name": 1,
    "invalidated by an update of public.products.category_id": 1,
    "invalidated by an insert, delete or bulk change in public.categories": 1,
    "it runs inside a transaction": 1,
  });
  for (const { calls, hits, misses } of app.queries.status().statements!)
    expect(Object.values(misses!).reduce((sum, count) => sum + count, hits)).toBe(calls);
});

test.each([
  ["auto", "add it to except"],
  [["products"], 'remove it from tables, and run queries.uninstall(["public.products"])'],
] as const)("with tables %j, a table that is mostly written gets the advice: %s", async (tables, advice) => {
  const shop = await empty();
  const app = await attach(shop, { tables });
  await app.cached(bySeven);
  expect(rowOf(app, "products").advice).toBeUndefined();
  for (let i = 0; i < 1_000 && rowOf(app, "products").advice === undefined; i++) {
    await app.rows("UPDATE products SET price = price + 1");
    await app.rows(bySeven);
  }
  expect(rowOf(app, "products").advice).toBe(`its writes cost more than its hits save: ${advice}`);
});

test("the advice to watch a column can be followed, and then the results survive", async () => {
  const shop = await empty();
  await shop.sql(`CREATE TABLE posts (id serial PRIMARY KEY, slug text, is_public boolean, at date);
    INSERT INTO posts VALUES (0, 'first', true, '2020-01-01')`);
  const app = await attach(shop, { tables: "auto" });
  const bySlug = "SELECT id FROM posts WHERE is_public = true AND at = '2020-01-01' AND slug = 'first'";
  const insert = () => app.rows("INSERT INTO posts (slug) VALUES ('other')");
  for (let i = 0; i < 12; i++) await app.cached(bySlug).then(insert);
  expect(rowOf(app, "posts").advice).toBe('watch slug: run queries.install({"public.posts":["slug"]})');

  await app.queries.install({ "public.posts": ["slug"] });
  await app.cached(bySlug).then(insert);
  expect(await app.isHit(bySlug)).toBe(true);
  expect(rowOf(app, "posts").advice ?? "").not.toContain("watch slug");
});

test("a table that getOrSet needs, or that only another application lists, gets no advice to remove it", async () => {
  const shop = await empty();
  await shop.queries.install();
  const app = await attach(shop, { tables: ["products"] });
  await app.queries.getOrSet("all", () => 1, { ttl: "1h", reads: { products: true } });
  for (let i = 0; i < 12; i++)
    await app.rows("UPDATE products SET price = 1; UPDATE categories SET name = ''");
  await app.queries.sync();
  expect(app.queries.status().tables).toEqual([
    {
      table: "public.products",
      hits: 0,
      writes: 12,
      avoided_ms: 0,
      cost_ms: expect.any(Number),
      net_saved_ms: expect.any(Number),
      trigger_ms: 1.8,
    },
  ]);
});

test("a large tenant's result is worth its own load time, although a small tenant's call is fast", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const ofSize = (rows: number) => ({
    text: "SELECT count(*) FROM products, generate_series(1, $1)",
    values: [rows],
  });
  const worthOf = async (rows: number) => {
    await app.cached(ofSize(rows));
    const before = app.queries.status().avoided!.database_ms;
    for (let i = 0; i < 10; i++) await app.rows(ofSize(rows));
    return app.queries.status().avoided!.database_ms - before;
  };
  for (let rows = 1; rows < 10; rows++) await app.rows(ofSize(rows));
  const small = await worthOf(10);
  expect(await worthOf(2_000_000)).toBeGreaterThan(5 * small);
});
