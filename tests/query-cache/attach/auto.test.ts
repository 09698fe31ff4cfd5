import { expect, onTestFinished, test, vi } from "vitest";
import { queryCache } from "../../../src/adapters/postgres.ts";
import { AutoPlanner } from "../../../src/query-cache/install/auto-planner.ts";
import { loads, useServer, watched } from "../shop.ts";
import { type Application, attach, bySeven } from "./application.ts";

const { empty } = useServer();
const patiently = { interval: 20, timeout: 20_000 };
const allCategories = "SELECT name FROM categories ORDER BY id";

/** Repeats the statement until `check` passes. */
function repeatUntil(app: Application, sql: string, check: () => unknown) {
  return vi.waitFor(async () => {
    await app.rows(sql);
    await check();
  }, patiently);
}

const adviceFor = (app: Application, name: string) =>
  app.queries.status().tables!.find(({ table }) => table === name)?.advice;

test("a table is watched once a SELECT of it repeats, and not if it is only written or each SELECT is new", async () => {
  const shop = await empty();
  await shop.sql("CREATE TABLE events (id serial PRIMARY KEY); CREATE TABLE jobs (id int PRIMARY KEY)");
  const app = await attach(shop, { tables: "auto" });
  for (let id = 0; id < 10; id++) {
    await app.rows("INSERT INTO events DEFAULT VALUES");
    await app.rows({ text: "SELECT * FROM categories WHERE id = $1", values: [id] });
    for (const sql of ["BEGIN", "SELECT * FROM jobs", "COMMIT", "SELECT now() FROM jobs"])
      await app.rows(sql);
  }
  expect(await shop.sql("SELECT FROM pg_namespace WHERE nspname = 'ringcache'")).toEqual([]);

  for (let i = 0; i < 2; i++) await app.rows(bySeven);
  await vi.waitFor(async () => expect(await watched(shop)).toEqual(["products"]), patiently);
  expect(await app.cached(bySeven)).toEqual([{ price: 10 }]);
  await app.rows("UPDATE products SET price = 11");
  expect(await app.rows(bySeven)).toEqual([{ price: 11 }]);
  expect([await watched(shop), shop.warnings, app.queries.status().warnings]).toEqual([["products"], [], []]);
});

test("watching another table keeps the results of the first, but a new table of the same name doesn't", async () => {
  const shop = await empty();
  await shop.sql("CREATE SCHEMA early; GRANT ALL ON SCHEMA early TO PUBLIC");
  const app = await attach(shop, { tables: "auto" });
  const client = await app.connect({ options: "-c search_path=early,public" });
  await app.cached(bySeven, client);
  await app.cached(allCategories, client);
  await app.queries.sync();
  expect(await app.isHit(bySeven, client)).toBe(true);
  await app.rows("CREATE TABLE early.products AS SELECT 7 AS id, 99 AS price");
  expect(await app.rows(bySeven, client)).toEqual([{ price: 99 }]);
  expect(await app.cached(bySeven, client)).toEqual([{ price: 99 }]);
  await app.rows("DROP TABLE early.products");
  expect(await app.rows(bySeven, client)).toEqual([{ price: 10 }]);
});

test("tables that are created later are watched, as the session's search path resolves their names", async () => {
  const shop = await empty();
  const app = await attach(shop, { tables: "auto" });
  await app.cached(bySeven);
  await app.rows(`CREATE SCHEMA "Tenant.1"; CREATE TABLE "Tenant.1".products (id int PRIMARY KEY, price int);
    CREATE TABLE "Odd ""name" (id int) PARTITION BY LIST (id); CREATE TABLE odd_1 PARTITION OF "Odd ""name" FOR VALUES IN (1);
    INSERT INTO "Tenant.1".products VALUES (7, 99)`);
  const tenant = await app.connect({ options: '-c search_path="Tenant.1"' });
  expect(await app.cached(bySeven, tenant)).toEqual([{ price: 99 }]);
  expect(await app.cached(bySeven)).toEqual([{ price: 10 }]);
  const odd = 'WITH found AS (SELECT id FROM "Odd ""name") SELECT * FROM found';
  expect(await app.cached(odd)).toEqual([]);

  await app.rows(
    'CREATE TABLE odd_2 PARTITION OF "Odd ""name" FOR VALUES IN (2); INSERT INTO odd_2 VALUES (2)',
  );
  expect(await app.cached(odd)).toEqual([{ id: 2 }]);
  await app.rows("DROP TABLE products; CREATE TABLE products AS SELECT 7 AS id, 12 AS price");
  expect(await app.cached(bySeven)).toEqual([{ price: 12 }]);
  expect(shop.warnings).toEqual([]);
});

test("a statement that can never be cached, or runs in another database, adds no trigger to its tables", async () => {
  const [shop, elsewhere] = [await empty(), await empty()];
  await shop.sql(`CREATE TABLE marker (id int); CREATE VIEW cheap AS TABLE products; CREATE TABLE sessions (id int);
    CREATE TABLE secrets (id int); ALTER TABLE secrets ENABLE ROW LEVEL SECURITY`);
  const app = await attach(shop, { tables: "auto", except: ["sessions"] });
  const other = await app.connect({ connectionString: elsewhere.urlFor() });
  for (let i = 0; i < 3; i++) {
    await app.rows(bySeven, other);
    for (const name of ["cheap", "sessions", "secrets", "pg_class"])
      await app.rows(`SELECT count(*) FROM categories, ${name}`);
  }
  await app.cached("TABLE marker");
  expect([await watched(shop), await watched(elsewhere), shop.warnings]).toEqual([["marker"], [], []]);
});

test("installing waits for no lock, continues with the other tables, and is retried", async () => {
  const shop = await empty();
  await shop.sql("CREATE TABLE brands (id int)");
  const [app, writer] = [await attach(shop, { tables: "auto" }), await shop.connect()];
  await writer.query("BEGIN; UPDATE products SET price = 11");
  for (const sql of [bySeven, bySeven, "TABLE brands", "TABLE brands"]) await app.rows(sql);
  await app.cached("TABLE brands");
  // With a waiting lock, this write would queue behind it.
  await shop.sql("SET lock_timeout = 1");
  for (let id = 100; id < 150; id++) await shop.sql(`INSERT INTO products VALUES (${id})`);
  expect(await watched(shop)).toEqual(["brands"]);

  await writer.query("COMMIT");
  await vi.waitFor(async () => expect(await watched(shop)).toEqual(["brands", "products"]), patiently);
  expect([await app.cached(bySeven), shop.warnings]).toEqual([[{ price: 11 }], []]);
});

test("several processes that start together end with working triggers and no warning", async () => {
  const shop = await empty();
  const apps: Application[] = [];
  for (let i = 0; i < 4; i++) apps.push(await attach(shop, { tables: "auto" }));
  await Promise.all(apps.map(async (app) => [await app.cached(bySeven), await app.cached(allCategories)]));
  await apps[0]!.rows("UPDATE products SET price = 11");
  for (const app of apps) expect(await app.rows(bySeven)).toEqual([{ price: 11 }]);
  expect(shop.warnings).toEqual([]);
});

test("triggers are upgraded after a migration adds a column, and repaired after one has disabled them", async () => {
  const shop = await empty();
  const app = await attach(shop, { tables: "auto" });
  await app.cached(bySeven);
  await app.rows("ALTER TABLE products ADD note text");
  await vi.waitFor(async () => {
    await app.cached(bySeven);
    await app.rows("UPDATE products SET note = concat(note, '!')");
    expect(await app.isHit(bySeven)).toBe(true);
  }, patiently);
  await app.rows("ALTER TABLE products DISABLE TRIGGER USER; UPDATE products SET price = 12");
  await app.rows("ALTER TABLE products ENABLE TRIGGER USER");
  expect([await app.cached(bySeven), shop.warnings]).toEqual([[{ price: 12 }], []]);
});

test("except removes the triggers that were added automatically, and leaves others with advice", async () => {
  const shop = await empty();
  const first = await attach(shop, { tables: "auto" });
  await first.queries.install(["categories"]);
  await first.cached(bySeven);
  await first.queries.close();

  const app = await attach(shop, { tables: "auto", except: ["products", "public.categories"] });
  await vi.waitFor(async () => expect(await watched(shop)).toEqual(["categories"]), patiently);
  await app.expectRefused(allCategories, "public.categories is in except");
  await app.expectRefused(bySeven, "public.products is in except");
  expect(adviceFor(app, "public.categories")).toContain('run queries.uninstall(["public.categories"])');
  await app.queries.uninstall(["public.categories"]);
  await vi.waitFor(() => expect(adviceFor(app, "public.categories")).toBeUndefined(), patiently);
  expect(await watched(shop)).toEqual([]);
});

test("with a temp_file_limit for any role, no trigger is added, and one warning says why", async () => {
  const shop = await empty();
  await shop.admin(`ALTER ROLE other IN DATABASE ${shop.name} SET temp_file_limit = '1GB'`);
  const app = await attach(shop, { tables: "auto" });
  for (const [sql, table] of [
    [bySeven, "public.products"],
    [allCategories, "public.categories"],
  ] as const)
    await repeatUntil(app, sql, () =>
      expect(adviceFor(app, table)).toContain(`queries.install(["${table}"])`),
    );
  expect(await watched(shop)).toEqual([]);
  expect(shop.warnings).toEqual([expect.stringContaining("exceed temp_file_limit (1GB)")]);
  expect(app.queries.status().warnings).toEqual([expect.stringContaining("temp_file_limit")]);

  await app.queries.install(["public.products"]);
  await app.cached(bySeven);
});

test.each(["the SQL in the warning", "installSql in a migration"])(
  "without the privilege there is one warning, and %s enables caching",
  async (remedy) => {
    const shop = await empty();
    onTestFinished(async () => void (await shop.admin("REVOKE app FROM other")));
    await shop.sql("GRANT ALL ON ALL TABLES IN SCHEMA public TO other");
    const app = await attach({ ...shop, urlFor: () => shop.urlFor("other") }, { tables: "auto" });
    await repeatUntil(app, bySeven, () => expect(adviceFor(app, "public.products")).toContain("GRANT"));
    await repeatUntil(app, allCategories, () =>
      expect(adviceFor(app, "public.categories")).toContain("GRANT"),
    );
    const both = expect.stringContaining('queries.installSql(["public.products","public.categories"])');
    await vi.waitFor(() => expect(app.queries.status().warnings).toEqual([both]), patiently);
    expect(shop.warnings).toEqual([expect.stringContaining("the role may not add triggers")]);

    if (remedy.includes("warning")) await shop.admin(shop.warnings[0]!.split("administrator: ")[1]!);
    else await shop.sql(app.queries.installSql(["public.products", "public.categories"]));
    for (const sql of [bySeven, allCategories])
      await vi.waitFor(async () => expect(await app.isHit(sql)).toBe(true), patiently);
    await vi.waitFor(() => expect(app.queries.status().warnings).toEqual([]), patiently);
    expect(shop.warnings).toHaveLength(1);
  },
  60_000,
);

test("getOrSet watches the tables in reads, under any spelling of their names", async () => {
  const shop = await empty();
  const queries = queryCache(shop.cache, { url: shop.urlFor(), tables: "auto" });
  const all = [{ products: { id: 7 } }, { 'public."products"': { id: 8 } }];
  await vi.waitFor(async () => expect(await loads(queries, all[0])).toBe(false), patiently);
  expect([await loads(queries, all[1]), await loads(queries, all[1])]).toEqual([true, false]);
  await shop.sql("UPDATE products SET price = 21 WHERE id = 8");
  await queries.sync();
  expect([await loads(queries, all[0]), await loads(queries, all[1])]).toEqual([false, true]);
  expect(shop.warnings).toEqual([]);
});

test("reads that name a missing or excepted table bypass the cache with one warning each, and are rarely looked up", async () => {
  const shop = await empty();
  const queries = queryCache(shop.cache, { url: shop.urlFor(), tables: "auto", except: ["categories"] });
  const plan = vi.spyOn(AutoPlanner.prototype, "plan");
  const read = async () => {
    for (const table of ["Products", "categories"])
      expect(await loads(queries, { [table]: true })).toBe(true);
  };
  await read();
  await vi.waitFor(() => expect(shop.warnings).toHaveLength(2), patiently);
  for (let i = 0; i < 100; i++) await read();
  expect(shop.warnings).toEqual([
    expect.stringMatching(/"Products" aren't cached, because it doesn't exist/),
    expect.stringMatching(/"categories" aren't cached, because it is in except/),
  ]);
  expect(plan.mock.calls.length).toBeLessThan(10);
  plan.mockRestore();
});

test.each([
  [{ tables: "Auto" }, 'or be "auto"'],
  [{ tables: "auto", except: "sessions" }, "except must be an array of names"],
  [{ tables: "auto", except: ["a.b.c"] }, "table or schema.table"],
  [{ tables: ["products"], except: [] }, 'except needs tables: "auto"'],
])("the options %j are rejected", async (options, message) => {
  const shop = await empty();
  expect(() => shop.open(options as never)).toThrow(message);
});

test("a temporary table, or a schema that the role can't use, doesn't keep other tables from being watched", async () => {
  const shop = await empty();
  await shop.admin(
    "CREATE SCHEMA private AUTHORIZATION other; SET ROLE other; CREATE TABLE private.notes (id int)",
  );
  const app = await attach(shop, { tables: "auto" });
  const [temporary, other] = [
    await app.connect(),
    await app.connect({ connectionString: shop.urlFor("other") }),
  ];
  await temporary.query("CREATE TEMP TABLE scratch (id int)");
  for (let i = 0; i < 2; i++)
    await Promise.all([
      temporary.query("TABLE scratch"),
      other.query("TABLE private.notes"),
      app.rows(bySeven),
    ]);
  await vi.waitFor(async () => expect(await watched(shop)).toEqual(["products"]), patiently);
  const warning = expect.stringContaining("permission denied for schema private");
  await vi.waitFor(() => expect(shop.warnings).toEqual([warning]), patiently);
});

test("the first table can use a type that a migration has created after the start", async () => {
  const shop = await empty();
  const app = await attach(shop, { tables: "auto" });
  await app.rows("CREATE TYPE mood AS ENUM ('calm'); CREATE TABLE days (mood mood)");
  expect(await app.cached("SELECT FROM days WHERE mood = 'calm'::mood")).toEqual([]);
});

test("a table that stays locked gets advice", async () => {
  const shop = await empty();
  const [app, writer] = [await attach(shop, { tables: "auto" }), await shop.connect()];
  await writer.query("BEGIN; UPDATE products SET price = 11");
  await repeatUntil(app, bySeven, () =>
    expect(adviceFor(app, "public.products")).toContain("which waits for its lock"),
  );
});

test("a dropped column of a table that the role doesn't own causes a warning", async () => {
  const shop = await empty();
  await shop.sql("GRANT ALL ON ALL TABLES IN SCHEMA public TO other");
  const app = await attach({ ...shop, urlFor: () => shop.urlFor("other") }, { tables: "auto" });
  await shop.sql(`${app.queries.installSql(["products"])} ALTER TABLE products DROP category_id`);
  await app.queries.sync();
  await vi.waitFor(
    () => expect(shop.warnings).toEqual([expect.stringContaining("no longer exists")]),
    patiently,
  );
});
