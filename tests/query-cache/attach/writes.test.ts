/** Once a write through an attached `pg` has resolved, every process sees it. */
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { queryCache } from "../../../src/adapters/postgres.ts";
import { sharedCache } from "../../../src/index.ts";
import { Follower } from "../../../src/query-cache/follower.ts";
import { freePort } from "../../support/free-port.ts";
import { useServer } from "../shop.ts";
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

function spyOnCatchUps() {
  const spies = {
    full: vi.spyOn(Follower.prototype, "catchUp"),
    rows: vi.spyOn(Follower.prototype, "catchUpOnRows"),
  };
  onTestFinished(() => {
    for (const spy of Object.values(spies)) spy.mockRestore();
  });
  return spies;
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

test("plain DML skips the catalog unless the log has an unknown table, and reads wait for no catch-up", async () => {
  const { shop, writer } = await twoProcesses();
  const { full, rows } = spyOnCatchUps();
  const counts = () => [full.mock.calls.filter(([isSync]) => isSync).length, rows.mock.calls.length];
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
  expect(counts()).toEqual([0, 0]);
  for (const sql of ["BEGIN", update, update, "COMMIT"]) await writer.rows(sql);
  expect(counts()).toEqual([0, 1]);
  const later = await attach(shop, { tables: ["orders"] });
  await later.cached("TABLE orders");
  await writer.rows("INSERT INTO orders VALUES (1)");
  expect(await later.rows("TABLE orders")).toEqual([{ id: 1 }]);
});

test("long statements that never repeat aren't parsed, and queries and writes among them skip the catalog", async () => {
  const shop = await empty();
  await shop.sql("CREATE TABLE events (id int, name text, body jsonb)");
  const app = await attach(shop);
  const [{ full }, parse] = [spyOnCatchUps(), vi.spyOn(JSON, "parse")];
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
  const syncs = () => full.mock.calls.filter(([isSync]) => isSync).length;
  const parses = () => parse.mock.calls.filter(([json]) => json.includes('"stmts"')).length;
  expect([parses(), syncs()]).toEqual([0, 0]);
  await app.rows(`SELECT * INTO copied FROM (VALUES ${rowsOf(2)}) v`);
  await app.rows(`BEGIN; INSERT INTO events VALUES ${rowsOf(2)}; COMMIT`);
  expect([parses(), syncs()]).toEqual([0, 2]);
  await app.cached(`SELECT count(*) FROM products, (VALUES ${rowsOf(2)}) v`);
});

test("other connections keep getting hits while a committed write waits for its catch-up", async () => {
  const app = await attach(await empty());
  const other = await app.connect();
  await app.cached(bySeven, other);
  const { rows } = spyOnCatchUps();
  const isHit = new Promise((resolve) =>
    rows.mockImplementationOnce(() =>
      app
        .isHit(bySeven, other)
        .then(resolve)
        .then(() => false),
    ),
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
  { name: "fails", catchUp: () => Promise.reject(new Error("down")), query_timeout: undefined },
  { name: "hangs", catchUp: () => new Promise<never>(() => {}), query_timeout: undefined },
  { name: "would outlast query_timeout", catchUp: () => new Promise<never>(() => {}), query_timeout: 950 },
])(
  "a write succeeds and its process reads it although the catch-up $name",
  async ({ catchUp, query_timeout }) => {
    const app = await attach(await empty());
    await app.cached(bySeven);
    for (const spy of Object.values(spyOnCatchUps())) spy.mockImplementation(catchUp);
    expect(await app.client.query({ text: update, query_timeout } as { text: string })).toMatchObject({
      rowCount: 1,
    });
    expect(await app.rows(bySeven, await app.connect())).toEqual([{ price: 11 }]);
  },
);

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
  // If each write waited for its catch-up, this would exceed the test's timeout.
  for (let price = 0; price < 500; price++) {
    await pool.query("UPDATE products SET price = $1", [price]);
    expect((await pool.query(bySeven)).rows).toEqual([{ price }]);
  }
  await vi.waitFor(() => expect(queries.status().warnings.join()).toContain("without the cache"), 20_000);
});
