/** Which statements an attached `pg` caches, and on which rows they depend. */
import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import { invalidatedBy, useServer } from "../shop.ts";
import { attach, bySeven } from "./application.ts";

const { empty } = useServer();
const join = "SELECT 1 FROM products p";

test("a reference depends on its whole table unless a condition limits a watched column", async () => {
  const app = await attach(await empty());
  const cases = [
    [bySeven, "products (id)"],
    [`${join} WHERE price > 1 AND (2 = p.category_id AND true)`, "products (category_id)"],
    ["SELECT 1 FROM public.products WHERE public.products.id IN (1, '2'::int)", "products (id)"],
    [`${join} WHERE id = ANY ('{1,2}')`, "products (id)"],
    [`${join} WHERE id = ANY (ARRAY[1, 2])`, "products (id)"],
    [`${join} WHERE id = 7 OR price = 1`, "products"],
    [`${join} WHERE NOT id = 7`, "products"],
    [`${join} WHERE id NOT IN (7)`, "products"],
    [`${join} WHERE id = ALL ('{}')`, "products"],
    [`${join} WHERE id IS DISTINCT FROM 7`, "products"],
    [`${join} WHERE id IN (7, price)`, "products"],
    [`${join} WHERE id::bool = true`, "products"],
    [`${join} WHERE id = 6.6::int`, "products"],
    [`${join} WHERE price = 7`, "products"],
    [`${join} (price, category_id, id) WHERE id = 7`, "products"],
    [`${join}, products q WHERE p.id = 7`, "products"],
    [
      `${join} JOIN categories c ON c.id = p.category_id WHERE c.id = 1`,
      "products (category_id), categories (id)",
    ],
    [`${join} LEFT JOIN categories c ON c.id = 1 AND p.id = 7`, "products, categories (id)"],
    [`${join} LEFT JOIN categories c ON c.id = 1 AND c.id = p.id`, "products, categories (id)"],
    [`${join} RIGHT JOIN categories c ON c.id = 1 AND p.id = 7`, "products (id), categories"],
    [`${join} FULL JOIN categories c ON c.id = p.id AND c.id = 1 AND p.id = 7`, "products, categories"],
    [`${join} LEFT JOIN categories c ON c.name = 'a' WHERE c.id IS NULL`, "products, categories"],
    [`${join} FULL JOIN categories c USING (id) WHERE id = 1`, "products, categories"],
    [`${join} WHERE NOT EXISTS (SELECT FROM categories WHERE p.id = 7)`, "products, categories"],
    [
      `${join}, LATERAL (SELECT FROM categories c WHERE c.id = p.id) c WHERE p.id = 7`,
      "products (id), categories (id)",
    ],
    [
      `${join} WHERE id = 7 AND EXISTS (SELECT FROM (SELECT 1 AS id) p, categories c WHERE c.id = p.id)`,
      "products (id), categories",
    ],
    ["SELECT 1 FROM (SELECT * FROM products LIMIT 1) products WHERE id = 7", "products"],
    ["WITH products AS (SELECT price AS id FROM products) SELECT 1 FROM products WHERE id = 7", "products"],
    ["WITH products AS (TABLE categories) SELECT 1 FROM products WHERE id = 7", "categories"],
    ["WITH RECURSIVE n AS (SELECT id FROM products UNION SELECT id / 2 FROM n) TABLE n", "products"],
    [
      "SELECT json_agg(json_build_array(name)) FROM categories WHERE to_tsvector(name) @@ to_tsquery('tea')",
      "categories",
    ],
  ] as const;
  for (const [sql, tables] of cases) {
    const known = app.queries.status().statements!.map(({ statement }) => statement);
    await app.cached(sql);
    const own = app.queries.status().statements!.find(({ statement }) => !known.includes(statement))!;
    expect(own.tables.join(", ").replaceAll("public.", ""), sql).toBe(tables);
  }
});

test("the functions that applications commonly use are cached", async () => {
  const app = await attach(await empty());
  const at = "to_timestamp(id)";
  for (const list of [
    "min(id), max(id), avg(id), sum(id), count(*), bool_or(true), array_agg(id), string_agg(name, ','), jsonb_agg(name)",
    "row_number() OVER w, rank() OVER w, lag(id) OVER w, round(id / 3.0, 1), greatest(id % 2, nullif(id, 1)), unnest(ARRAY[1])",
    "lower(name) || id, trim(name), length(name), substring(name FROM 2), position('e' IN name), replace(name, 'a', 'b'), md5(name)",
    "name ILIKE 't%' ESCAPE '!', name SIMILAR TO 't%', name ~* 't', ts_rank(to_tsvector(name), plainto_tsquery('tea'))",
    `date_trunc('day', ${at})::date, extract(year FROM ${at}), ${at} AT TIME ZONE 'UTC', to_char(${at} + interval '1 day', 'YY')`,
    "to_jsonb(c) ->> 'a', to_jsonb(c) @> '{}', jsonb_path_exists(to_jsonb(c), '$.a'), row_to_json(c), json_build_object('a', id)",
  ])
    await app.cached(`SELECT ${list} FROM categories c WINDOW w AS ()`);
});

test("statements that differ only in random table aliases share a result, but not if the result shows the name", async () => {
  const app = await attach(await empty());
  const name = () => `"${randomUUID().replaceAll("-", "_")}"`;
  const joined = (a: string, b: string, shown = a) =>
    `SELECT ${shown}.id FROM products ${a}, categories ${b} ORDER BY 1 LIMIT 1`;
  await app.cached(joined(name(), name()));
  const [a, b] = [name(), name()];
  expect(await app.isHit(joined(a, b))).toBe(true);
  expect(await app.rows(joined(a, b, b))).toEqual([{ id: 1 }]);
  for (const sql of [
    "SELECT '#' FROM products #",
    "SELECT # FROM products #",
    "SELECT * FROM products, abs(1) #",
  ]) {
    await app.cached(sql.replaceAll("#", a));
    expect(JSON.stringify(await app.rows(sql.replaceAll("#", b)))).toContain(b.slice(1, -1));
  }
});

test("comments aren't part of the key, except planner hints, and still reach the server", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const trace = () => `traceparent='00-${randomUUID().replaceAll("-", "")}-b7ad6b7169203331-01'`;
  const where = String.raw`WHERE name NOT LIKE '\_ -- /* a */'`;
  await app.cached(`SELECT name FROM categories ${where}`);
  for (const sql of [
    `SELECT name FROM categories ${where} /*${trace()}*/`,
    `/* ${trace()} */ SELECT name -- ${trace()}\r\n  FROM/**/categories ${where} -- it's`,
  ])
    expect(await app.isHit(sql), sql).toBe(true);
  for (const sql of [
    `/*+ SeqScan(categories) */ SELECT name FROM categories ${where}`,
    `SELECT name FROM categories ${where.replace("a */", "b */")}`,
  ])
    expect(await app.isHit(sql), sql).toBe(false);
  const traced = `${bySeven} /*${trace()}*/`;
  const locker = await shop.connect();
  await locker.query("BEGIN; LOCK products");
  const blocked = app.rows(traced);
  await expect.poll(() => shop.sql("SELECT query FROM pg_stat_activity")).toContainEqual({ query: traced });
  await Promise.all([locker.query("ROLLBACK"), blocked]);
  expect(await app.isHit(`${bySeven} /*${trace()}*/`)).toBe(true);
});

test("a write leaves the results of other values cached", async () => {
  const app = await attach(await empty());
  const byIds = (...ids: unknown[]) => ({
    text: "SELECT price FROM products WHERE id = ANY ($1)",
    values: [ids],
  });
  const all = [byIds(), byIds(8, 9), byIds(" 07", 9), byIds([7], [9]), byIds(null, 7)];
  for (const query of all) await app.cached(query);
  await app.rows("UPDATE products SET price = 11 WHERE id = 7");
  for (const [i, query] of all.entries()) expect(await app.isHit(query), `${i}`).toBe(i < 2);
});

test.for([
  { text: "code = 'abc'::varchar(2)" },
  { text: "code = 'AB' COLLATE insensitive" },
  { text: "code COLLATE insensitive = 'AB'" },
  { text: "code = $1", values: [Buffer.from("ab")] },
  { text: "code = ANY (ARRAY[$1::text[]])", values: [["ab"]] },
  { text: "code = ANY ($1)", values: ['{"a\\b"}'] },
  { text: "code = ANY ($1)", values: ["{ ab }"] },
  { text: "$1::float4 > 0 AND id = $1", values: [16777217] },
])("a comparison that isn't one of text still sees a new row: $text $values", async ({ text, values }) => {
  const shop = await empty();
  await shop.sql(`CREATE TABLE codes (id int UNIQUE, code text UNIQUE);
    CREATE COLLATION insensitive (provider = icu, locale = 'und-u-ks-level2', deterministic = false)`);
  const app = await attach(shop, { tables: ["codes"] });
  const query = { text: `SELECT code FROM codes WHERE ${text}`, values };
  expect(await app.cached(query)).toEqual([]);
  await app.rows("INSERT INTO codes VALUES (16777216, 'ab')");
  expect(await app.rows(query)).toEqual([{ code: "ab" }]);
});

test("a statement whose result may depend on anything else goes to the database, and the status says why", async () => {
  const shop = await empty();
  await shop.sql(`CREATE VIEW cheap AS TABLE products; CREATE TABLE orders (); CREATE TYPE pair AS (a int);
    CREATE TABLE secrets (); ALTER TABLE secrets ENABLE ROW LEVEL SECURITY; CREATE DOMAIN lucky AS int CHECK (random() < 2);
    CREATE TABLE pairs (p pair[]); CREATE TABLE links (target regclass);
    CREATE FUNCTION stock(products) RETURNS float IMMUTABLE LANGUAGE sql AS 'SELECT random()';
    CREATE FUNCTION upper(int) RETURNS int LANGUAGE sql AS 'SELECT 1';
    CREATE OPERATOR @ (RIGHTARG = products, FUNCTION = stock)`);
  const app = await attach(shop, { tables: ["products", "categories", "secrets", "pairs", "links"] });
  const from = (list: string) => `SELECT ${list} FROM products p`;
  for (const [query, why] of [
    ["SELECT 1", "reads no table"],
    ["TABLE cheap", "public.cheap is a view"],
    [from("(SELECT count(*) FROM orders)"), "orders is not a watched table"],
    ["WITH orders AS (TABLE orders) SELECT FROM orders, products", "orders is not a watched table"],
    ["TABLE pg_am", "pg_am is a system table"],
    ["TABLE secrets", "row-level security"],
    ["TABLE pairs", "type pair[]"],
    ["TABLE links", "type regclass"],
    [from("xmin"), "system column"],
    [from("(p).ctid"), "system column"],
    [`(${bySeven} FOR SHARE) LIMIT 1`, "locks rows"],
    ["WITH gone AS (DELETE FROM products WHERE false RETURNING id) TABLE gone", "is a write"],
    [`${join} TABLESAMPLE SYSTEM (50)`, "TABLESAMPLE"],
    [`${bySeven}; ${bySeven}`, "not a single statement"],
    [`EXPLAIN ${bySeven}`, "not a SELECT"],
    [from("now()"), "function now"],
    [from("age('2020-01-01'::date)"), "function age"],
    [from("current_setting('app.tenant', true)"), "function current_setting"],
    [`${join} ORDER BY random()`, "function random"],
    [from("CURRENT_DATE"), "current time"],
    [from("stock(p)"), "function stock"],
    [from("p.stock"), "function stock"],
    [from("(p).stock"), "function stock"],
    [`${from("n.upper")}, abs(1) n`, "function upper"],
    [from("upper('a')"), "function upper"],
    [from("@ p"), "operator @"],
    [from("'orders'::regclass"), "type regclass"],
    [from("id::lucky"), "type lucky"],
    [from("ROW(1)::pair"), "type pair"],
    [from("xmlelement(name a)"), "unsupported syntax"],
    [from("' NoW'::timestamp"), "relative to the current time"],
    [from("E'to\\x64ay'::date"), "relative to the current time"],
    [from("('n' || 'ow')::timestamptz"), "relative to the current time"],
    ["SELECT date(name) FROM categories WHERE false", "relative to the current time"],
    [{ text: from("$1::timestamptz"), values: ["Tomorrow 10:00"] }, "relative to the current time"],
    [{ text: from("$1::daterange"), values: ['[yester"day",)'] }, "relative to the current time"],
    [from(`'${"x".repeat(100_000)}'`), "longer than 100000"],
    [{ text: from("$1::text"), values: ["x".repeat(100_000)] }, "parameters are longer"],
    [from(`1${"+1".repeat(300)}`), "nested too deeply"],
    [from("repeat('x', 600000)"), "result is longer"],
  ] as [string, string | RegExp][])
    await app.expectRefused(query, why);
  await app.rows("SELECT * INTO copied FROM products");
  await expect(app.rows("SELECT * INTO copied FROM products")).rejects.toThrow("already exists");
  expect(app.reasons()).toContain("it creates a table");
  await app.cached(from("'snow' AS constructor, p.price"));
});

test("an extension's immutable functions and types are cached, and nothing is once a cast can call a user's function", async () => {
  const shop = await empty();
  await shop.sql(
    "CREATE EXTENSION citext; CREATE EXTENSION pg_trgm; CREATE EXTENSION unaccent; ALTER TABLE categories ADD at timestamptz, ADD mail citext",
  );
  const app = await attach(shop);
  await app.cached("SELECT similarity(name, 'te'), at::date FROM categories WHERE mail = 'A'::citext");
  await app.cached("SELECT to_tsvector('english'::regconfig, unaccent(name)) FROM categories");
  await shop.admin("ALTER FUNCTION similarity_op RENAME TO unknown_op");
  await app.queries.sync();
  await app.expectRefused("SELECT name % 'te' FROM categories", "operator %");
  await app.rows(`CREATE FUNCTION noisy(products) RETURNS text LANGUAGE sql AS 'SELECT random()::text';
    CREATE CAST (products AS text) WITH FUNCTION noisy AS IMPLICIT`);
  await app.expectRefused("SELECT lower(p) FROM products p", "may call the function noisy");
});

test("the common extensions leave the built-in operators cached, and so are their own operators and types", async () => {
  const shop = await empty();
  const uses = {
    pg_trgm: "id % 2, name % 'te', name <% 'te', name %> 'te', name <<% 'te', name %>> 'te', name <-> 'te'",
    citext: "name::citext LIKE 'T%', replace(name::citext, 'T', 's'), max(name::citext) OVER ()",
    hstore: "hstore(c) -> 'id', %% hstore(c), 'a=>1'::hstore ? 'a', hstore_to_jsonb(hstore(c))",
    ltree: "name::ltree <@ 'tea', name::ltree ~ 't*'::lquery, nlevel(name::ltree)",
    pgcrypto: "digest(name, 'sha256'), hmac(name, 'key', 'sha256'), crypt(name, 'ab')",
    intarray: "ARRAY[id] && ARRAY[1], ARRAY[id] @@ '1|2'::query_int, sort(ARRAY[id] | 3)",
    cube: "cube(id) <-> '(1)'::cube",
    earthdistance: "earth_distance(ll_to_earth(id, id), ll_to_earth(0, 0)), point(id, id) <@> point(0, 0)",
    fuzzystrmatch: "levenshtein(name, 'te'), soundex(name), dmetaphone(name)",
    btree_gist: "id <-> 1",
  };
  for (const name of Object.keys(uses)) await shop.admin(`CREATE EXTENSION ${name}`);
  await shop.sql("ALTER TABLE categories ADD a citext, ADD b hstore, ADD d ltree[], ADD e cube, ADD f earth");
  const app = await attach(shop);
  for (const list of Object.values(uses)) await app.cached(`SELECT ${list} FROM categories c`);
  await app.expectRefused("SELECT pgp_sym_encrypt(name, 'key') FROM categories", "function pgp_sym_encrypt");
});

test("a list of tables watches their key columns of supported types, also from a migration and for getOrSet", async () => {
  const shop = await empty();
  await shop.sql(`CREATE TABLE parts (id uuid PRIMARY KEY, product int REFERENCES products, code text, note text, weight numeric UNIQUE);
    CREATE UNIQUE INDEX ON parts (code, lower(note)) INCLUDE (note); CREATE TABLE notes (body text)`);
  const queries = shop.open({ tables: ["parts", "notes", "products"] as never });
  await shop.sql(queries.installSql());
  const [{ args }] = await shop.sql(
    "SELECT encode(tgargs, 'escape') AS args FROM pg_trigger WHERE tgrelid = 'parts'::regclass AND NOT tgisinternal",
  );
  expect(args).toContain('["code", "id", "product"]');
  const all = [
    { products: { id: 7 } },
    { products: { price: 1 } },
    { products: { id: 8 } },
    { notes: true as const },
  ];
  expect(await invalidatedBy(queries, () => shop.sql("DELETE FROM products WHERE id = 7"), all)).toEqual(
    all.slice(0, 2),
  );
});

test("the status groups statements by shape, and shows no literal, parameter or comment", async () => {
  const app = await attach(await empty());
  expect(app.queries.status().warnings).toEqual([expect.stringContaining("another copy of pg")]);
  await app.cached(bySeven);
  for (let id = 4711; id < 4731; id++) await app.rows(`SELECT price FROM products WHERE id = ${id}`);
  for (const text of [
    "SELECT 'secret', 'it''s secret', E'\\' secret', $$secret$$, $a$ $$ secret $a$, U&'secret', .4711, x'4711' -- secret",
    "SELECT /* secret /* secret */ secret */ 1",
    "SELECT 'secret\\', ' secret '",
    "SELECT E'a'\n'\\' secret'",
    "SELECT 'O'secret'",
    'SET app.token = "secret"',
    "NOTIFY a, 'secret'",
  ])
    await app.rows(text).catch(() => {});
  await app.cached({ text: "SELECT 1 FROM categories WHERE name = $1", values: ["secret"] });
  const { statements, warnings } = app.queries.status();
  expect(statements!.map(({ statement, reason, tables }) => [statement, reason, tables]).join()).not.toMatch(
    /secret|47\d\d/,
  );
  expect(warnings).toEqual([]);
  const { calls } = statements![0]!;
  expect(statements![0]).toEqual({
    statement: "SELECT price FROM products WHERE id = ?",
    calls,
    hits: 2,
    hit_rate: 2 / calls,
    saved_ms: expect.any(Number),
    tables: ["public.products (id)"],
    misses: expect.objectContaining({ "first call": expect.any(Number) }),
  });
  expect(calls).toBeGreaterThanOrEqual(23);
});
