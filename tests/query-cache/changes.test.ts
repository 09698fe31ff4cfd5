/** Which results a change invalidates, and which it leaves. */
import { expect, test } from "vitest";
import { expectCached, invalidatedBy, loads, log, seven, useServer } from "./shop.ts";

const { empty, installed } = useServer();
const [eight, nine] = [{ products: { id: 8 } }, { products: { id: 9 } }];
const [tea, coffee, neither] = [
  { products: { category_id: 1 } },
  { products: { category_id: 2 } },
  { products: { category_id: null } },
];
const [whole, categories] = [{ products: true }, { categories: true }] as const;
const products = [seven, eight, nine, tea, coffee, neither, whole];
const all = [...products, categories];
const prune = "SELECT ringcache.ringcache_prune('0', 100000)";

test.each([
  ["UPDATE products SET price = 11 WHERE id = 7", [seven, tea, whole]],
  ["UPDATE products SET id = 9, category_id = 2 WHERE id = 7", [seven, nine, tea, coffee, whole]],
  ["INSERT INTO products VALUES (9, NULL, 1)", [nine, neither, whole]],
  [
    "INSERT INTO products VALUES (7, 1), (9, 1) ON CONFLICT (id) DO UPDATE SET price = 1",
    [seven, nine, tea, whole],
  ],
  ["DELETE FROM categories WHERE id = 2", [eight, coffee, whole, categories]],
  [
    "WITH gone AS (DELETE FROM products WHERE id = 7) DELETE FROM categories WHERE id = 2",
    [seven, eight, tea, coffee, whole, categories],
  ],
  ["DELETE FROM cheap WHERE id = 7", [seven, tea, whole]],
  ["BEGIN; SAVEPOINT a; DELETE FROM products WHERE id = 7; RELEASE a; COMMIT", [seven, tea, whole]],
  ["INSERT INTO products SELECT generate_series(101, 200), 1", [tea, whole]],
  ["INSERT INTO products SELECT generate_series(101, 201), 1", products],
  [
    "INSERT INTO products SELECT generate_series(101, 199), 1; UPDATE products SET price = 0 WHERE id <> 8",
    [seven, tea, whole],
  ],
  ["INSERT INTO products SELECT generate_series(101, 199), 1; UPDATE products SET price = 0", products],
  ["TRUNCATE categories CASCADE", all],
  ["UPDATE products SET price = 0 WHERE false; DELETE FROM categories WHERE false", []],
  ["BEGIN; DELETE FROM products; ROLLBACK", []],
  ["VACUUM (FREEZE, ANALYZE)", []],
  ["CREATE TABLE unrelated (id int)", []],
])("exactly the affected results are invalidated by %s", async (statement, expected) => {
  const { queries, sql } = await installed();
  await sql("CREATE VIEW cheap AS TABLE products");
  expect(await invalidatedBy(queries, () => sql(statement), all)).toEqual(expected);
});

test("a session that acts as a replica still fires the triggers", async () => {
  const { queries, admin } = await installed();
  const change = () => admin("SET session_replication_role = replica; DELETE FROM products WHERE id = 7");
  expect(await invalidatedBy(queries, change, [seven, eight])).toEqual([seven]);
});

test("several values or columns select the rows with any of them, and too many the whole table", async () => {
  const { queries, sql } = await installed();
  const many = Array.from({ length: 1_000 }, (_, i) => 100 + i);
  const affected = [
    { products: { id: [6, 7] } },
    { products: { id: 8, category_id: 1 } },
    { products: { id: many } },
  ];
  const others = [{ products: { id: many.slice(0, 50) } }, { products: { id: [] } }];
  const change = () => sql("DELETE FROM products WHERE id = 7");
  expect(await invalidatedBy(queries, change, [...affected, ...others])).toEqual(affected);
});

const uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
test.each([
  ["int", "7", [7, "007", 7n, " +7 ", "7.0", "0x7"], 70],
  ["smallint", "0", [-0, "-0"], 1],
  ["bigint", "9007199254740993", [9007199254740993n, "9007199254740993", 2 ** 53], "9007199254740992"],
  ["positive", "7", ["07"], 8],
  ["uuid", `'${uuid}'`, [uuid, uuid.toUpperCase(), `{${uuid.replaceAll("-", "")}}`], uuid.replace("a", "b")],
  ["boolean", "true", [true, "TRUE", "yes", 1], false],
  ["text", "'007'", ["007"], 7],
  ["text", "'Zoë''s 🫖\\'", ["Zoë's 🫖\\"], "zoë's 🫖\\"],
  ["text", "repeat('x', 100000)", ["x".repeat(100_000)], `${"x".repeat(99_999)}y`],
  ["varchar(9)", "'7'", [7, "7"], "8"],
  ["char(5)", "'ab'", ["ab", "ab "], "a"],
  ["mood", "'ok'", ["ok"], "sad"],
])("every spelling of the %s value %s is invalidated", async (type, value, spellings, other) => {
  const { open, sql } = await empty();
  await sql(`CREATE TYPE mood AS ENUM ('ok', 'sad'); CREATE DOMAIN positive int; CREATE TABLE t (v ${type})`);
  const queries = open({ tables: { t: ["v"] } });
  await queries.install();
  const reads = spellings.map((v) => ({ t: { v } }));
  const change = () => sql(`INSERT INTO t VALUES (${value})`);
  expect(await invalidatedBy(queries, change, [...reads, { t: { v: other } }])).toEqual(reads);
});

test.each(["role", "inner_domain", "outer_domain"])(
  "a value that is no label of the enum counts as the whole table, in a column of the type %s",
  async (type) => {
    const { open, sql } = await empty();
    await sql(`CREATE TYPE role AS ENUM ('admin', 'guest'); CREATE DOMAIN inner_domain role;
      CREATE DOMAIN outer_domain inner_domain; CREATE TABLE users (role ${type})`);
    const queries = open({ tables: { users: ["role"] } });
    await queries.install();
    const affected = ["admin", "ADMIN", 0, ["guest", "ADMIN"]].map((role) => ({ users: { role } }));
    const guests = { users: { role: "guest" } };
    const after = (statement: string) => invalidatedBy(queries, () => sql(statement), [...affected, guests]);
    expect(await after("INSERT INTO users VALUES ('admin')")).toEqual(affected);
    expect(await after("ALTER TYPE role RENAME VALUE 'guest' TO 'visitor'")).toEqual([...affected, guests]);
    expect(await after("INSERT INTO users VALUES ('visitor')")).toContain(guests);
  },
);

test("stored generated columns are followed, and the virtual ones of PostgreSQL 18 are refused", async () => {
  const { open, sql } = await empty();
  const [{ server_version_num }] = await sql("SHOW server_version_num");
  if (server_version_num >= 180_000) {
    await sql("ALTER TABLE products ADD half int GENERATED ALWAYS AS (price / 2) VIRTUAL");
    await expect(open({ tables: { products: ["half"] } }).install()).rejects.toThrow("make it STORED");
  }
  await sql("ALTER TABLE products ADD data json, ADD twice int GENERATED ALWAYS AS (2 * price) STORED");
  const queries = open({ tables: { products: ["twice"] } });
  await queries.install();
  const reads = [20, 22, 40].map((twice) => ({ products: { twice } }));
  const change = () => sql("UPDATE products SET price = 11 WHERE id = 7");
  expect(await invalidatedBy(queries, change, reads)).toEqual(reads.slice(0, 2));
});

test("partitions and children are followed, whichever table a statement names", async () => {
  const { open, sql } = await empty();
  await sql(`CREATE TABLE events (id int, n int) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF events FOR VALUES FROM (0) TO (10);
    CREATE TABLE high PARTITION OF events DEFAULT PARTITION BY LIST (n);
    CREATE TABLE leaf (n int, id int); ALTER TABLE high ATTACH PARTITION leaf DEFAULT;
    CREATE TABLE archive () INHERITS (products)`);
  const queries = open({ tables: { events: ["id"], products: ["id"] } });
  await queries.install();
  const [one, eleven] = [{ events: { id: 1 } }, { events: { id: 11 } }];
  const after = (statement: string) => invalidatedBy(queries, () => sql(statement), [one, eleven, seven]);
  expect(await after("INSERT INTO low VALUES (1, 0)")).toEqual([one]);
  expect(await after("UPDATE events SET id = 11")).toEqual([one, eleven]);
  expect(await after("UPDATE leaf SET n = 1")).toEqual([eleven]);
  expect(await after("TRUNCATE leaf")).toEqual([one, eleven]);
  expect(await after("INSERT INTO archive VALUES (7)")).toEqual([seven]);
});

test("a transaction that commits late is neither skipped nor pruned, and delays no other", async () => {
  const { queries, sql, connect } = await installed();
  const slow = await connect();
  await slow.query("BEGIN; DELETE FROM products WHERE id = 7");
  for (let round = 0; round < 3; round++) {
    const change = () => sql(`UPDATE products SET price = 0 WHERE id = 8; COMMIT; ${prune}`);
    expect(await invalidatedBy(queries, change, [seven, eight])).toEqual([eight]);
  }
  const commit = () => slow.query(`COMMIT; ${prune}`);
  expect(await invalidatedBy(queries, commit, [seven, eight])).toEqual([seven]);
});

test.each(["before", "after"])(
  "a cursor is replaced once a change that began %s it has been pruned",
  async (when) => {
    const { queries, sql, connect } = await installed();
    const slow = await connect();
    const begin = () => slow.query("BEGIN; DELETE FROM products WHERE id = 7");
    if (when === "before") await begin().then(() => sql("UPDATE categories SET name = ''"));
    const change = async () => {
      if (when === "after") await begin();
      await slow.query("COMMIT");
      for (let round = 0; round < 2; round++) await sql(prune);
      expect(await sql(`SELECT FROM ${log} WHERE head IS NULL`)).toEqual([]);
    };
    expect(await invalidatedBy(queries, change, all)).toEqual(all);
  },
);

test("readers prune the log after the retention period, and keep their results", async () => {
  const { queries, sql } = await installed();
  await sql("DO $$ BEGIN FOR i IN 3..6000 LOOP INSERT INTO categories VALUES (i); END LOOP; END $$");
  const wait = async () => {
    for (const left of [5_998, 0]) {
      await sql(
        `UPDATE ${log} SET head = head || jsonb_build_object('pending_at', now() - interval '11 min') WHERE xid = '0'`,
      );
      await queries.sync();
      await queries.sync();
      await expect.poll(() => sql(`SELECT FROM ${log} WHERE head IS NULL`)).toHaveLength(left);
    }
  };
  expect(await invalidatedBy(queries, wait)).toEqual([]);
});

test("a busy table is invalidated whole, with few tags, and spares the others", async () => {
  const { queries, sql } = await installed();
  const flood = () =>
    sql("DO $$ BEGIN FOR i IN 100..3000 LOOP INSERT INTO products VALUES (i); END LOOP; END $$");
  expect(await invalidatedBy(queries, flood, all)).toEqual(products);
  expect(queries.status().invalidations).toBe(1 + 2);
});

test("a load that overlaps a commit is neither stored nor shared with a read after sync()", async () => {
  const { queries, open, sql } = await installed();
  const read = (factory: () => unknown) => queries.getOrSet("price", factory, { ttl: 60, reads: seven });
  await read(async () => {
    await sql("UPDATE products SET price = 11");
    await open().sync();
    return "old";
  });
  let finish: ((value: string) => void) | undefined;
  const earlier = read(() => new Promise((resolve) => (finish = resolve)));
  await expect.poll(() => finish).toBeDefined();
  await sql("UPDATE products SET price = 12");
  await queries.sync();
  const later = read(() => "new");
  finish!("old");
  expect([await earlier, await later]).toEqual(["old", "new"]);
});

test("a process that starts, or that lists other tables, keeps the results and invalidates for all", async () => {
  const { queries, open, sql } = await installed();
  for (const reads of [seven, eight]) await expectCached(queries, reads);
  await sql("DELETE FROM products WHERE id = 7");
  await open({ tables: { categories: [] } }).sync();
  expect([await loads(queries, seven), await loads(open(), eight)]).toEqual([true, false]);
});

test("a separate cache that follows the same database takes no change from the first", async () => {
  const [production, laptop] = [await installed(), await empty()];
  const other = laptop.open({ url: production.urlFor() });
  const change = () => invalidatedBy(other, () => production.sql("DELETE FROM products WHERE id = 7"));
  expect(await invalidatedBy(production.queries, change, [seven, eight])).toEqual([seven]);
});

test("two databases, or two search paths, share a cache but no results", async () => {
  const [{ queries, open, sql, urlFor }, second] = [await installed(), await installed()];
  await sql('CREATE SCHEMA "Tenant"; CREATE TABLE "Tenant".products (id int)');
  const tenant = open({ url: `${urlFor()}?schema=Tenant`, tables: { products: ["id"] } });
  await tenant.install();
  const three = [queries, open({ url: second.urlFor() }), tenant];
  for (const each of three) expect(await loads(each)).toBe(true);
  await sql('INSERT INTO "Tenant".products VALUES (7)');
  for (const each of three) await each.sync();
  expect(await Promise.all(three.map((each) => loads(each)))).toEqual([false, false, true]);
});

test("a read after sync() doesn't get the error of a load that began before the commit", async () => {
  const { queries, sql, cache } = await installed();
  const read = (factory: () => unknown) => queries.getOrSet("nine", factory, { ttl: 60, reads: nine });
  let fail: ((error: Error) => void) | undefined;
  const earlier = read(() => new Promise((_, reject) => (fail = reject)));
  await expect.poll(() => fail).toBeDefined();
  await sql("INSERT INTO products VALUES (9)");
  await queries.sync();
  const later = read(() => "found");
  await expect.poll(() => cache.node.namespaces.of("queries").waits).toBe(1);
  fail!(new Error("not found"));
  await expect(earlier).rejects.toThrow("not found");
  expect(await later).toBe("found");
});

test("a query inside another's factory reflects every commit before that factory started, and can be a hit", async () => {
  const { queries, sql } = await installed();
  for (const reads of [seven, eight]) await expectCached(queries, reads);
  await sql("DELETE FROM products WHERE id = 7");
  const both = () => Promise.all([loads(queries, seven), loads(queries, eight)]);
  expect(await queries.getOrSet("page", both, { ttl: 60, reads: whole })).toEqual([true, false]);
});

test("reads counts as it was at the call, also beside many tags of the application", async () => {
  const { queries, sql } = await installed();
  const read = (value: string) => {
    const id = Array.from({ length: 50 }, (_, i) => i);
    const result = queries.getOrSet("k", () => value, {
      ttl: 60,
      tags: [..."abcdefghijkl"],
      reads: { products: { id } },
    });
    id.length = 0;
    return result;
  };
  expect([await read("old"), await read("miss")]).toEqual(["old", "old"]);
  await sql("DELETE FROM products WHERE id = 7");
  await queries.sync();
  expect(await read("new")).toBe("new");
});

const fn = (name: string, body: string, language = "sql") =>
  `CREATE OR REPLACE FUNCTION ${name} RETURNS int LANGUAGE ${language} AS '${body}'`;
const [one, two] = [fn("f()", "SELECT 1"), fn("f()", "SELECT 2")];
const view = (name: string, value: string) => `CREATE OR REPLACE VIEW ${name} AS SELECT ${value} AS n`;
const operator = (name: string) => `CREATE OPERATOR ### (LEFTARG = int, RIGHTARG = int, FUNCTION = ${name})`;

test.each([
  ["replaces a function", one, "SELECT f()", two],
  ["drops and recreates a function", one, "SELECT f()", `DROP FUNCTION f; ${two}`],
  ["replaces a function of a view", `${one}; ${view("v", "f()")}`, "TABLE v", two],
  ["replaces a function of a function", `${one}; ${fn("g()", "SELECT f()")}`, "SELECT g()", two],
  [
    "replaces a PL/pgSQL function",
    fn("f()", "BEGIN RETURN 1; END", "plpgsql"),
    "SELECT f()",
    fn("f()", "BEGIN RETURN 2; END", "plpgsql"),
  ],
  ["overloads a function", fn("f(bigint)", "SELECT 1"), "SELECT f(0)", fn("f(int)", "SELECT 2")],
  [
    "recreates an operator",
    operator("int4smaller"),
    "SELECT 1 ### 2",
    `DROP OPERATOR ### (int, int); ${operator("int4larger")}`,
  ],
  ["replaces a view", view("v", "1"), "TABLE v", view("v", "2")],
  [
    "swaps two views",
    `${view("v", "1")}; ${view("w", "2")}`,
    "TABLE v",
    "ALTER VIEW v RENAME TO old; ALTER VIEW w RENAME TO v",
  ],
  [
    "swaps two columns of a view",
    view("v", "2 AS m, 1"),
    "SELECT n FROM v",
    "ALTER VIEW v RENAME n TO old; ALTER VIEW v RENAME m TO n",
  ],
])("a result follows a migration that %s, without an attached driver", async (_, setUp, query, migration) => {
  const { queries, open, sql } = await installed();
  await sql(setUp);
  await queries.sync();
  let loadCount = 0;
  const factory = () => sql(query).then(([row]) => [Object.values(row)[0], ++loadCount]);
  const read = (from = queries) => from.getOrSet("n", factory, { ttl: "1h", reads: seven });
  expect(await read()).toEqual([1, 1]);
  expect(await read()).toEqual([1, 1]);
  await sql(migration);
  // This process has never seen the earlier definitions.
  expect(await read(open())).toEqual([2, 2]);
  expect(await read()).toEqual([2, 2]);
});

test("a load that overlaps the replacement of a function isn't stored", async () => {
  const { queries, open, sql } = await installed();
  await sql(one);
  const read = (factory: () => unknown) => queries.getOrSet("f", factory, { ttl: "1h", reads: seven });
  await read(() => sql("SELECT f()").finally(() => sql(two).then(() => open().sync())));
  expect(await read(() => sql("SELECT f()"))).toEqual([{ f: 2 }]);
});

test("a result survives new tables, temporary tables and the refresh of a materialized view", async () => {
  const { queries, sql } = await installed();
  await sql("CREATE MATERIALIZED VIEW prices AS TABLE products");
  const change = "CREATE TABLE a (id int); CREATE TEMP TABLE b (id int); REFRESH MATERIALIZED VIEW prices";
  expect(await invalidatedBy(queries, () => sql(change))).toEqual([]);
});
