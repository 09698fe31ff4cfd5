/** Once a write through an attached `pg` has resolved, every process sees it. */
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { queryCache } from "../../../src/adapters/postgres.ts";
import { sharedCache } from "../../../src/index.ts";
import { Follower } from "../../../src/query-cache/follower.ts";
import { Freshness } from "../../../src/query-cache/freshness.ts";
import { Signals } from "../../../src/query-cache/signals.ts";
import { freePort } from "../../support/free-port.ts";
import { seven, useServer } from "../shop.ts";
import { attach, bySeven, copyOfPg } from "./application.ts";

const { empty } = useServer({ settings: ["max_prepared_transactions = 2"] });
const update = "UPDATE products SET price = 11 WHERE id = 7";
const padding = `-- ${"x".repeat(62_000)}`;

async function twoProcesses() {
  const shop = await empty();
  await shop.sql(`CREATE FUNCTION reprice() RETURNS int LANGUAGE sql AS '${update} RETURNING 1';
    CREATE VIEW repricing AS SELECT reprice(); CREATE TABLE orders (id int);
    CREATE FUNCTION "Retype"() RETURNS void LANGUAGE plpgsql AS 'BEGIN ALTER TABLE products ALTER price TYPE int USING 11; END';
    CREATE RULE ordering AS ON INSERT TO orders DO ALSO SELECT reprice();
    CREATE PROCEDURE commit_and_divide(n int) LANGUAGE plpgsql AS 'BEGIN ${update}; COMMIT; PERFORM 1 / n; END'`);
  const [writer, reader] = [await attach(shop), await attach(shop)];
  await reader.cached(bySeven);
  return { shop, writer, reader };
}

function spyOnSignals() {
  const send = vi.spyOn(Signals.prototype, "send");
  onTestFinished(() => send.mockRestore());
  /** The signals since the previous call. */
  const sent = () => send.mock.calls.splice(0).map(([signal]) => signal);
  return { send, sent };
}

test.for(
  [
    [update],
    ["BEGIN", update, "COMMIT"],
    ["BEGIN", update, "SAVEPOINT a", "SELECT 1 / 0", "ROLLBACK TO a", "END"],
    ["BEGIN", update, "COMMIT AND CHAIN"],
    ["BEGIN", `COMMIT; BEGIN; ${update}`, "COMMIT; BEGIN; ROLLBACK"],
    ["BEGIN", update, "PREPARE TRANSACTION 'a'", "COMMIT PREPARED 'a'"],
    [`BEGIN; ${update}; COMMIT; SELECT 1 / 0`],
    ["CALL commit_and_divide(1)"],
    ["CALL commit_and_divide(0)"],
    ["SELECT reprice()"],
    ["TABLE repricing"],
    ["INSERT INTO orders VALUES (1)"],
    [`WITH changed AS (${update}) SELECT 1`],
    [`EXPLAIN ANALYZE ${update}`],
    [`PREPARE change AS ${update}`, "EXECUTE change"],
    [`COPY (${update} RETURNING id) TO STDOUT`],
    ["DECLARE held CURSOR WITH HOLD FOR SELECT reprice()"],
    ["ALTER TABLE products ALTER price TYPE int USING 11"],
    [`${update} ${padding}`],
    [`SELECT reprice() ${padding}`],
    [`TABLE repricing ${padding}`],
    [`UPDATE categories SET name = PUBLIC."Retype" () ${padding}`],
    [`DELETE FROM orders; ALTER TABLE products ALTER price TYPE int USING 11 ${padding}`],
    ["SET standard_conforming_strings = off", `SELECT '\\' AS a -- '; ${update}`],
  ].map((script) => [script.join(" / ").replace(padding, "(long)"), script] as const),
)("another process sees the commit in %s", async ([, script]) => {
  const { writer, reader } = await twoProcesses();
  for (const sql of script)
    await writer.rows(sql).catch(({ message }) => expect(message).toBe("division by zero"));
  expect(await reader.rows(bySeven)).toEqual([{ price: 11 }]);
});

test("another process sees a COPY stream, a named statement and a pipeline once they have resolved", async () => {
  const { writer, reader } = await twoProcesses();
  const total = async () => (await reader.cached("SELECT sum(price)::int FROM products"))[0].sum;
  const { from } = await import("pg-copy-streams" as string);
  expect(await total()).toBe(30);
  await pipeline(["9,1,5\n"], writer.client.query(from("COPY products FROM STDIN CSV")) as never);
  expect(await total()).toBe(35);
  for (const [price, text] of ["UPDATE products SET price = $1", undefined].entries()) {
    await writer.rows({ name: "set", text: text!, values: [price] });
    expect(await total()).toBe(3 * price);
  }
  const pipelined = await writer.connect({ pipeline: true } as object);
  await Promise.all(["SELECT 1", "SELECT pg_sleep(0.1)", update].map((sql) => pipelined.query(sql)));
  expect(await total()).toBe(13);
});

test("a write that commits after its query_timeout is seen by the time of the client's next reply", async () => {
  const { shop, writer, reader } = await twoProcesses();
  await writer.cached(bySeven);
  await shop.sql("BEGIN; LOCK products");
  await expect(writer.rows({ text: update, query_timeout: 20 } as never)).rejects.toThrow(
    "Query read timeout",
  );
  await shop.sql("COMMIT");
  expect(await writer.rows(bySeven)).toEqual([{ price: 11 }]);
  await vi.waitFor(async () => expect(await reader.rows(bySeven)).toEqual([{ price: 11 }]), 10_000);
});

test("only a commit sends a signal, and it neither waits for a catch-up nor needs the catalog", async () => {
  const { shop, writer, reader } = await twoProcesses();
  await writer.cached(bySeven);
  const { sent } = spyOnSignals();
  const spies = (["catchUp", "catchUpOnRows"] as const).map((name) => vi.spyOn(Follower.prototype, name));
  onTestFinished(() => void spies.map((spy) => spy.mockRestore()));
  const counts = () => [sent(), ...spies.map(({ mock }) => mock.calls.length)];
  for (const sql of [
    "SELECT now(), count(*) FROM orders",
    "BEGIN",
    bySeven,
    "COMMIT",
    "BEGIN",
    update,
    "ROLLBACK",
  ])
    await writer.rows(sql);
  expect(counts()).toEqual([[], 0, 0]);
  for (const sql of ["BEGIN", update, update, "COMMIT"]) await writer.rows(sql);
  expect(counts()).toEqual([["rows"], 0, 0]);
  expect(await reader.cached(bySeven)).toEqual([{ price: 11 }]);
  expect(counts()).toEqual([[], 0, 1]);
  const later = await attach(shop, { tables: ["orders"] });
  await later.cached("TABLE orders");
  await writer.rows("INSERT INTO orders VALUES (1)");
  expect(await later.rows("TABLE orders")).toEqual([{ id: 1 }]);
});

test("a read sends no signal if the functions of its policy only read, as those of Supabase do", async () => {
  const shop = await empty();
  const user = "00000000-0000-0000-0000-000000000001";
  await shop.sql(`CREATE SCHEMA auth; CREATE TABLE members (team int, member uuid, role text, updated_at date);
    CREATE FUNCTION updated_at() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE FUNCTION auth.uid() RETURNS uuid LANGUAGE sql STABLE AS $$ select coalesce(nullif(current_setting('request.jwt.claim.sub', true), ''),
      (nullif(current_setting('request.jwt.claims', true), '')::jsonb ->> 'sub'))::uuid $$;
    CREATE FUNCTION auth.jwt() RETURNS jsonb LANGUAGE sql STABLE AS $$ select nullif(current_setting('request.jwt.claims', true), '')::jsonb $$;
    CREATE FUNCTION auth.role() RETURNS text LANGUAGE sql STABLE RETURN auth.jwt() ->> 'role';
    CREATE FUNCTION teams() RETURNS SETOF int LANGUAGE sql STABLE SECURITY DEFINER SET search_path = ''
      AS 'SELECT team FROM public.members WHERE member = auth.uid() ORDER BY updated_at';
    CREATE FUNCTION may(action text, t int) RETURNS bool LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$ BEGIN
      IF action = 'delete' THEN RETURN auth.role() = 'system' AND may('read', t); END IF; RETURN t IN (SELECT teams()); END $$;
    INSERT INTO members VALUES (1, '${user}')`);
  const policies = [
    "member = auth.uid()",
    "member = (select auth.uid())",
    "auth.role() = 'authenticated' AND auth.jwt() ? 'sub'",
    "team IN (SELECT teams())",
    "may('read', team)",
  ];
  for (const [i, policy] of policies.entries())
    await shop.sql(`CREATE TABLE notes${i} AS TABLE members; CREATE POLICY p ON notes${i} USING (${policy});
      ALTER TABLE notes${i} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`);
  const app = await attach(shop);
  const { sent } = spyOnSignals();
  await app.rows(`SET request.jwt.claims = '{"sub": "${user}", "role": "authenticated"}'`);
  for (const [i, policy] of policies.entries())
    expect([await app.rows(`SELECT team FROM notes${i}`), sent()], policy).toEqual([[{ team: 1 }], []]);
  await app.expectRefused("SELECT auth.uid() FROM products", "function uid");
  expect(sent()).toEqual([]);
});

const stable = (body: string, head = "f() RETURNS int LANGUAGE sql") =>
  `CREATE FUNCTION ${head} STABLE AS $f$${body}$f$`;
// An inlined write fails on a table with AFTER triggers, so this one reaches `products` through a default.
const notes = "CREATE TABLE notes (id int DEFAULT reprice())";
const withInsert = "WITH added AS (INSERT INTO notes SELECT) SELECT 1";
const writing = `(int, int) RETURNS int LANGUAGE sql AS 'SELECT reprice()'`;

test.for([
  ["a volatile function", stable("SELECT Public.REPRICE /* now */ ()")],
  ["a quoted name", `CREATE FUNCTION "Größe neu"${writing}; ${stable(`SELECT /* " */ "Größe neu"(1, 1)`)}`],
  ["a name without ASCII letters", `CREATE FUNCTION 値${writing}; ${stable("SELECT 値(1, 1)")}`],
  [
    "a truncated name",
    `CREATE FUNCTION ${"a".repeat(63)}${writing}; ${stable(`SELECT ${"a".repeat(70)}(1, 1)`)}`,
  ],
  ["a Unicode escape", stable(String.raw`SELECT U&"\0072eprice"()`)],
  [
    "a function that is created later",
    `${stable("BEGIN RETURN g(); END", "f() RETURNS int LANGUAGE plpgsql")};
    ${stable("SELECT reprice()", "g() RETURNS int LANGUAGE sql")}`,
  ],
  ["a view", stable("TABLE repricing")],
  [
    "a policy",
    `${stable("SELECT reprice()", "g() RETURNS int LANGUAGE sql")}; CREATE TABLE notes AS SELECT 1 AS id;
    ALTER TABLE notes ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY p ON notes USING (g() = 1); ${stable("TABLE notes")}`,
  ],
  [
    "dynamic SQL",
    stable("BEGIN EXECUTE 'SELECT rep' || 'rice()'; RETURN 1; END", "f() RETURNS int LANGUAGE plpgsql"),
  ],
  ["a body that is too long to search", stable(`SELECT reprice() -- ${"x".repeat(1_000_000)}`)],
  ["a default argument", stable("SELECT n", "f(n int DEFAULT reprice()) RETURNS int LANGUAGE sql")],
  ["a standard SQL body", "CREATE FUNCTION f() RETURNS int STABLE RETURN reprice()"],
  ["an inlined CTE", `${notes}; ${stable(withInsert, "f() RETURNS SETOF int LANGUAGE sql")}`],
  [
    "an inlined CTE of a standard SQL body",
    `${notes}; CREATE FUNCTION f() RETURNS SETOF int STABLE BEGIN ATOMIC ${withInsert}; END`,
  ],
  [
    "an aggregate",
    `CREATE FUNCTION g${writing}; CREATE AGGREGATE total(int) (SFUNC = g, STYPE = int); ${stable("SELECT total(1)")}`,
  ],
  [
    "an operator",
    `CREATE FUNCTION g${writing}; CREATE OPERATOR ### (LEFTARG = int, RIGHTARG = int, FUNCTION = g); ${stable("SELECT 1 ### 1")}`,
  ],
  [
    "a domain",
    `CREATE DOMAIN d AS int CHECK (reprice() = 1); ${stable("BEGIN RETURN 1; END", "f() RETURNS d LANGUAGE plpgsql")}`,
  ],
] as const)("another process sees what a stable function writes through %s", async ([, ddl]) => {
  const { writer, reader } = await twoProcesses();
  await writer.rows(ddl);
  expect(await reader.cached(bySeven)).toEqual([{ price: 10 }]);
  await writer.rows("SELECT * FROM f()");
  expect(await reader.rows(bySeven)).toEqual([{ price: 11 }]);
});

test("a stable function sends a signal if a cast can write", async () => {
  const { writer } = await twoProcesses();
  await writer.rows(`CREATE FUNCTION g(orders) RETURNS int LANGUAGE sql AS 'SELECT reprice()';
    CREATE CAST (orders AS int) WITH FUNCTION g; ${stable("SELECT ROW(1)::orders::int")}`);
  const { sent } = spyOnSignals();
  await writer.rows("SELECT f()");
  expect(sent()).toEqual(["rows"]);
});

test("pgcrypto's encryption and pg_trgm's set_limit send no signal", async () => {
  const shop = await empty();
  await shop.admin("CREATE EXTENSION pgcrypto; CREATE EXTENSION pg_trgm");
  const app = await attach(shop);
  const { sent } = spyOnSignals();
  await app.rows("SELECT pgp_sym_encrypt('a', 'key'), set_limit(0.5)");
  expect(sent()).toEqual([]);
});

test("long statements that never repeat aren't parsed, and queries and writes among them skip the catalog", async () => {
  const shop = await empty();
  await shop.sql("CREATE TABLE events (id int, name text, body jsonb)");
  const app = await attach(shop);
  const [{ send }, parse] = [spyOnSignals(), vi.spyOn(JSON, "parse")];
  onTestFinished(() => parse.mockRestore());
  const rowsOf = (n: number) =>
    Array.from(
      { length: 2_000 },
      (_, i) => `(${i}, ${i % n ? "'a; b (c)'" : "NULL"}, '{"a": 1}'::jsonb)`,
    ).join();
  for (let n = 2; n < 6; n++)
    for (const sql of [
      `INSERT INTO events (id, name, body) VALUES ${rowsOf(n)}`,
      `/* import */ update events e SET name = lower(v.name) FROM (VALUES ${rowsOf(n)}) v (id, name, body) WHERE false`,
      `WITH v AS (VALUES ${rowsOf(n)}) INSERT INTO events TABLE v`,
      `SELECT count(*) FROM (VALUES ${rowsOf(n)}) v`,
    ])
      await app.rows(sql);
  const syncs = () => send.mock.calls.filter(([signal]) => signal === "catalog").length;
  const parses = () => parse.mock.calls.filter(([json]) => json.includes('"stmts"')).length;
  expect([parses(), syncs()]).toEqual([0, 0]);
  await app.rows(`SELECT * INTO copied FROM (VALUES ${rowsOf(2)}) v`);
  await app.rows(`BEGIN; INSERT INTO events VALUES ${rowsOf(2)}; COMMIT`);
  expect([parses(), syncs()]).toEqual([0, 2]);
  await app.cached(`SELECT count(*) FROM products, (VALUES ${rowsOf(2)}) v`);
});

test("other connections keep getting hits while a committed write waits for its signal", async () => {
  const app = await attach(await empty());
  const other = await app.connect();
  await app.cached(bySeven, other);
  const { send } = spyOnSignals();
  const isHit = new Promise((resolve) =>
    send.mockImplementationOnce(() => app.isHit(bySeven, other).then(resolve).then(String)),
  );
  await app.rows("UPDATE categories SET name = name RETURNING id");
  expect(await isHit).toBe(true);
});

test("another writer's commit and DDL show within maxLag, although the process keeps writing", async () => {
  const shop = await empty();
  const app = await attach(shop, { maxLag: "300ms" });
  for (const [change, price] of [
    [update, 11],
    ["ALTER TABLE products ALTER price TYPE int USING 12", 12],
  ] as const) {
    await app.cached(bySeven);
    await shop.sql(change);
    await sleep(310);
    if (price === 12) await app.rows("UPDATE categories SET name = name");
    expect(await app.rows(bySeven)).toEqual([{ price }]);
  }
});

test.for([
  { name: "fails", send: () => Promise.reject(new Error("down")), query_timeout: undefined },
  { name: "hangs", send: () => new Promise<never>(() => {}), query_timeout: undefined },
  { name: "would outlast query_timeout", send: () => new Promise<never>(() => {}), query_timeout: 950 },
])("a write succeeds and its process reads it although its signal $name", async ({ send, query_timeout }) => {
  const app = await attach(await empty());
  await app.cached(bySeven);
  spyOnSignals().send.mockImplementation(send);
  expect(await app.client.query({ text: update, query_timeout } as { text: string })).toMatchObject({
    rowCount: 1,
  });
  expect(await app.rows(bySeven, await app.connect())).toEqual([{ price: 11 }]);
});

test("with the cache down, the application reads and writes as without it", async () => {
  const shop = await empty();
  await shop.queries.install();
  const cache = sharedCache({ coordination: `nats://127.0.0.1:${await freePort()}` });
  onTestFinished(() => cache.close());
  const queries = queryCache(cache, { url: shop.urlFor(), tables: ["products"] });
  const pg = copyOfPg();
  await queries.attach(pg);
  const pool = new pg.Pool({ connectionString: shop.urlFor() });
  onTestFinished(() => pool.end());
  // If each write waited for its signal, this would exceed the test's timeout.
  for (let price = 0; price < 500; price++) {
    await pool.query("UPDATE products SET price = $1", [price]);
    expect((await pool.query(bySeven)).rows).toEqual([{ price }]);
  }
  await vi.waitFor(() => expect(queries.status().warnings.join()).toContain("without the cache"), 20_000);
});

const insert = "INSERT INTO events (id) VALUES (1)";
const repricing = `CREATE FUNCTION repricing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ${update}; RETURN NULL; END';
  CREATE TRIGGER repricing AFTER INSERT ON events EXECUTE FUNCTION repricing()`;

/** Two processes, one of which has found that its writes to `events` need no signal. */
async function withUnloggedTable() {
  const processes = await twoProcesses();
  await processes.shop.sql(`CREATE TABLE events (id int CHECK (id > 0), n bigserial PRIMARY KEY, at timestamptz DEFAULT now(),
    token uuid DEFAULT gen_random_uuid(), category int REFERENCES categories, tags text[])`);
  const { sent } = spyOnSignals();
  const isSilent = (sql = insert) =>
    Promise.resolve(sent())
      .then(() => processes.writer.rows(sql))
      .then(() => sent().length === 0);
  await expect.poll(() => isSilent(), { timeout: 30_000 }).toBe(true);
  return { ...processes, isSilent };
}

test("a write to a table without triggers sends no signal, unless its transaction writes another", async () => {
  const { writer, reader, isSilent } = await withUnloggedTable();
  for (const script of [
    ["BEGIN", "UPDATE products SET price = price + 1", insert, "COMMIT"],
    [`WITH changed AS (UPDATE products SET price = price + 1) ${insert}`],
    [
      "SET standard_conforming_strings = off",
      `${insert} RETURNING '\\' -- '; UPDATE products SET price = price + 1`,
    ],
  ]) {
    const [{ price }] = await reader.cached(bySeven);
    await expect.poll(() => isSilent(), { timeout: 30_000 }).toBe(true);
    for (const sql of script) await writer.rows(sql);
    expect(await reader.rows(bySeven), script.join()).toEqual([{ price: price + 1 }]);
  }
});

test.for([
  ["a trigger", repricing, insert],
  ["a rule", "CREATE RULE repricing AS ON INSERT TO events DO ALSO SELECT reprice()", insert],
  ["a default", "ALTER TABLE events ALTER category SET DEFAULT reprice()", insert],
  [
    "the default of an upsert",
    "ALTER TABLE events ALTER category SET DEFAULT reprice()",
    "INSERT INTO events (n, category) VALUES (1, NULL) ON CONFLICT (n) DO UPDATE SET category = DEFAULT",
  ],
  ["a constraint", "ALTER TABLE events ADD CHECK (reprice() = 1) NOT VALID", insert],
  [
    "a domain",
    "CREATE DOMAIN d AS int; ALTER TABLE events ADD d d; ALTER DOMAIN d SET DEFAULT reprice()",
    insert,
  ],
  ["a cast", "CREATE DOMAIN d AS int CHECK (reprice() = 1)", `${insert} RETURNING id::d`],
  [
    "a policy",
    "ALTER TABLE events ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY p ON events USING (reprice() = 1)",
    insert,
  ],
  [
    "a child",
    `CREATE TABLE child (CHECK (id < 2 OR reprice() = 1)) INHERITS (events); INSERT INTO child VALUES (1)`,
    "UPDATE events SET id = 2",
  ],
  [
    "a cascade",
    "INSERT INTO events (n) VALUES (-10), (-11); ALTER TABLE events ADD p int UNIQUE; UPDATE events SET p = -n WHERE n = -10; ALTER TABLE products ADD FOREIGN KEY (price) REFERENCES events (p) ON UPDATE CASCADE NOT VALID",
    "UPDATE events SET p = 11 WHERE p = 10",
  ],
  [
    "a view of the same name",
    "CREATE SCHEMA app; CREATE VIEW app.events AS TABLE products",
    "UPDATE events SET price = 11",
  ],
] as const)(
  "a write to an unlisted table is seen at once if it changes a listed one through %s",
  async ([, ddl, write]) => {
    const { writer, reader, isSilent } = await withUnloggedTable();
    await reader.rows(ddl);
    // Later writes use what the writer has read of the new catalog.
    for (let round = 0; round < 3; round++) {
      await writer.rows("UPDATE products SET price = 10 WHERE id = 7; UPDATE categories SET name = name");
      expect(await reader.cached(bySeven)).toEqual([{ price: 10 }]);
      expect(await isSilent(write)).toBe(false);
      expect(await reader.rows(bySeven)).toEqual([{ price: 11 }]);
      if (write.includes("p = 11")) await writer.rows("UPDATE events SET p = 10 WHERE p = 11");
    }
  },
);

test.for(["attach", "getOrSet"])(
  "a table that a migration has just given triggers is cached by %s only once its writers know",
  async (api) => {
    const { shop, writer, isSilent } = await withUnloggedTable();
    const queries = shop.open({ tables: { events: [] } });
    const pg = copyOfPg();
    const pool = new pg.Pool({ connectionString: shop.urlFor() });
    onTestFinished(() => pool.end());
    const count = async () => (await pool.query("SELECT count(*)::int FROM events")).rows[0].count;
    const read =
      api === "attach" ? count : () => queries.getOrSet("n", count, { ttl: "1h", reads: { events: true } });
    // No time seems to pass, so only a signal can end what the writer has read of the catalog.
    const clock = vi.spyOn(Freshness.prototype, "beginRead");
    await expect.poll(() => isSilent(), { timeout: 30_000 }).toBe(true);
    clock.mockReturnValue(0);
    onTestFinished(() => clock.mockRestore());
    await shop.sql(queries.installSql());
    if (api === "attach") await queries.attach(pg);
    const before = await read();
    await writer.rows(insert);
    expect(await read()).toBe(before + 1);
  },
);

test.for([["products"], undefined])(
  "getOrSet sees a write after another process has uninstalled %s",
  async (tables) => {
    const { shop, writer } = await twoProcesses();
    const read = () => shop.queries.getOrSet("seven", () => shop.sql(bySeven), { ttl: "1h", reads: seven });
    await read();
    await writer.queries.uninstall(tables);
    for (let price = 11; price < 15; price++) {
      await writer.rows(`UPDATE products SET price = ${price}`);
      expect(await read()).toEqual([{ price }]);
    }
  },
);
