/** Changes that leave no trace in the log. */
import { describe, expect, onTestFinished, test } from "vitest";
import { type Runtime, systemRuntime } from "../../src/base/runtime.ts";
import { parsePostgresUrl } from "../../src/coordination/postgres/url.ts";
import { Database } from "../../src/query-cache/database.ts";
import { needsPrograms } from "../support/requirements.ts";
import { PostgresServer, startPgBouncer, urlOf } from "../support/servers/postgres.ts";
import {
  expectBypassed,
  expectCached,
  invalidatedBy,
  loads,
  log,
  openShop,
  seven,
  useServer,
} from "./shop.ts";

const { empty, installed } = useServer();
const update = "UPDATE products SET price = price + 1";
const trigger = "TRIGGER ringcache_log_update";
const categories = { categories: true } as const;

async function shopWithOwnServer() {
  const server = await PostgresServer.start({ settings: ["max_prepared_transactions = 2"] });
  onTestFinished(() => server.stop());
  const shop = await openShop(server);
  await shop.queries.install();
  return shop;
}

test.each([
  `ALTER TABLE products DISABLE ${trigger}; ${update}; ALTER TABLE products ENABLE ALWAYS ${trigger}`,
  "ALTER TABLE products ALTER price TYPE int USING price * 100",
  "ALTER TABLE products ADD stock int DEFAULT 5",
  "ALTER TABLE products RENAME price TO cost",
  "ALTER TABLE products DROP price",
  "CREATE TABLE base (price int); ALTER TABLE products INHERIT base; DELETE FROM base; ALTER TABLE products NO INHERIT base",
])("only the table's results are invalidated, and are cached again, after %s", async (migration) => {
  const { queries, sql } = await installed();
  expect(await invalidatedBy(queries, () => sql(migration), [seven, categories])).toEqual([seven]);
  await expectCached(queries);
});

test.each([
  `DROP ${trigger} ON products`,
  "ALTER TABLE products DISABLE TRIGGER USER",
  "ALTER TABLE products DISABLE TRIGGER USER; ALTER TABLE products ENABLE TRIGGER USER",
  "DROP TABLE products; CREATE TABLE products AS SELECT 7 id, 1 category_id, 1 price",
  "ALTER TABLE products RENAME TO before; CREATE TABLE products AS TABLE before",
  "CREATE TABLE archive () INHERITS (products)",
  `DO $$ BEGIN EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS ''BEGIN RETURN NULL; END''',
    (SELECT max(tgfoid)::regprocedure FROM pg_trigger WHERE tgrelid = 'products'::regclass)); END $$`,
  `DROP TABLE ${log}`,
  "DROP SCHEMA ringcache CASCADE",
])("reads are bypassed with a warning until install() after %s", async (migration) => {
  const { queries, open, sql, warnings } = await installed();
  const other = open({ tables: { categories: [] } });
  await expectCached(queries);
  await sql(migration);
  // `queries` hasn't noticed yet, and the process that writes doesn't list the table.
  await expectCached(queries);
  for (let round = 0; round < 2; round++) {
    await sql(update);
    await other.sync();
    expect(await loads(queries)).toBe(true);
  }
  await queries.sync();
  await expectBypassed(queries, "run install()");
  expect(warnings).toEqual([expect.stringContaining("run install()")]);
  await queries.install();
  expect(await invalidatedBy(queries, () => sql(update))).toEqual([seven]);
});

test.each([
  `${update}; TRUNCATE ${log}`,
  `${update}; DELETE FROM ${log}`,
  `ALTER TABLE ${log} RENAME TO away; ${update}; ALTER TABLE ringcache.away RENAME TO ringcache_changes`,
  `ALTER SCHEMA ringcache RENAME TO away; ${update}; ALTER SCHEMA away RENAME TO ringcache`,
  `REVOKE INSERT ON ${log} FROM app; ${update}; GRANT INSERT ON ${log} TO app`,
])("all results are invalidated after %s", async (change) => {
  const { queries, sql } = await installed();
  expect(await invalidatedBy(queries, () => sql(change), [seven, categories])).toHaveLength(2);
  await expectCached(queries);
});

test("a new policy invalidates all results, like any other definition", async () => {
  const { queries, sql } = await installed();
  const migration = () => sql("CREATE POLICY cheap ON products USING (price < 5)");
  expect(await invalidatedBy(queries, migration, [seven, categories])).toEqual([seven, categories]);
  await expectCached(queries);
});

test("a migration that recreates or hides a table, and installs in the same transaction, invalidates it", async () => {
  const { queries, sql } = await installed();
  await sql("CREATE SCHEMA app");
  for (const first of ["DROP TABLE products; CREATE TABLE public.products", "CREATE TABLE app.products"]) {
    const migrate = () => sql(`${first} (id int, category_id int); ${queries.installSql()}`);
    expect(await invalidatedBy(queries, migrate)).toEqual([seven]);
  }
});

test("attaching, detaching or dropping a partition, or renaming an enum value, invalidates the table", async () => {
  const { open, sql } = await empty();
  await sql(`CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE events (id int, mood mood) PARTITION BY LIST (id);
    CREATE TABLE one PARTITION OF events FOR VALUES IN (1); CREATE TABLE two (LIKE events)`);
  const queries = open({ tables: { events: ["id"] } });
  await queries.install();
  const reads = { events: { id: 1 } };
  for (const change of [
    "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'",
    "ALTER TABLE events DETACH PARTITION one",
    "ALTER TABLE events ATTACH PARTITION one DEFAULT",
    "DROP TABLE one",
    "ALTER TABLE events ATTACH PARTITION two DEFAULT",
  ])
    expect(await invalidatedBy(queries, () => sql(change), [reads]), change).toEqual([reads]);
  await expectBypassed(queries, "a trigger on public.two is missing", reads);
});

test("a result is tagged correctly by a process that hasn't noticed its column's new type", async () => {
  const { open, sql } = await empty();
  await sql("ALTER TABLE products ALTER id TYPE text");
  const [behind, ahead, reads] = [open(), open(), { products: { id: "007" } }];
  await behind.install();
  await sql(update);
  await sql("ALTER TABLE products ALTER id TYPE int USING id::int");
  await ahead.sync();
  await expectCached(behind, reads);
  expect(await invalidatedBy(ahead, () => sql(update), [reads, { products: { id: 9 } }])).toEqual([reads]);
});

test("restoring a dump invalidates all results, also those of a process that hasn't noticed", async () => {
  const { server, name, queries, open, sql } = await installed();
  const target = ["-h", server.folder, "-p", `${server.port}`, "-U", "postgres", "-d", name];
  await server.run("pg_dump", ...target, "-Fc", "-f", "all.dump");
  await expectCached(queries);
  await server.run("pg_restore", ...target, "--clean", "all.dump");
  await open().sync();
  expect(await loads(queries)).toBe(true);
  expect(await invalidatedBy(queries, () => sql(update), [seven, categories])).toEqual([seven]);
});

test("a crash of the server or of one backend, which empties the log, invalidates all results", async () => {
  const { server, queries, admin, connect } = await shopWithOwnServer();
  const crashServer = () => server.kill().then(() => server.restart());
  const crashBackend = async () => {
    process.kill((await (await connect()).query("SELECT pg_backend_pid() pid")).rows[0].pid, "SIGKILL");
    await expect.poll(() => admin(`SELECT FROM ${log}`)).toEqual([]);
  };
  for (const crash of [crashServer, crashBackend])
    expect(await invalidatedBy(queries, () => admin(update).then(crash))).toEqual([seven]);
});

test("a standby is refused, and its promotion behind PgBouncer invalidates what it never received", async (context) => {
  needsPrograms(context, "pgbouncer");
  const { server, open, admin } = await shopWithOwnServer();
  const standby = await server.startStandby();
  onTestFinished(() => standby.stop());
  const pooler = await startPgBouncer(server, "transaction");
  onTestFinished(() => pooler.stop());
  await expectBypassed(open({ url: standby.url }), "must lead to the primary");
  await expectCached(open({ url: server.url.replace("@", `@127.0.0.1:${standby.port},`) }));
  await standby.stopReplication();

  const queries = open({ url: pooler.url });
  await queries.uninstall();
  await queries.install();
  expect(await invalidatedBy(queries, () => admin(update))).toEqual([seven]);
  pooler.redirect(standby);
  await expect.poll(() => queries.sync().catch(String)).toMatch("must lead to the primary");
  await standby.promote();
  await queries.sync();
  expect(await loads(queries)).toBe(true);
  expect(await invalidatedBy(queries, () => standby.sql(update))).toEqual([seven]);
});

test("two copies of one server share a cache without sharing or resetting results", async () => {
  const { server, queries, open } = await shopWithOwnServer();
  const copy = await server.copy();
  onTestFinished(() => copy.stop());
  await copy.restart();
  const other = open({ url: copy.url });
  await other.sync();
  const readCopy = async () => expect(await other.sync().then(() => loads(other))).toBe(true);
  expect(await invalidatedBy(queries, readCopy)).toEqual([]);
});

test.each(["terminate", "pause"] as const)(
  "after %s, concurrent reads share one uncached load until the server is back",
  async (fault) => {
    const { server, open, warnings } = await shopWithOwnServer();
    const queries = open({ maxLag: 0 });
    await expectCached(queries);
    await server[fault]();
    await expectBypassed(queries, /Cannot connect|taking too long/);
    expect(warnings[0]).toMatch("Queries run without the cache");
    let calls = 0;
    const read = (options = {}) =>
      queries.getOrSet("k", () => ++calls, { ttl: 60, reads: seven, ...options });
    await Promise.all(Array.from({ length: 100 }, () => read()));
    expect(calls).toBeLessThanOrEqual(2);
    await expect(read({ whenUnavailable: "throw" })).rejects.toMatchObject({ code: "DATABASE_UNAVAILABLE" });
    if (fault === "terminate")
      await expect(queries.sync()).rejects.toMatchObject({ code: "DATABASE_UNAVAILABLE" });
    await server.restart();
    await expect.poll(() => loads(queries)).toBe(false);
    expect(queries.status().warnings).toEqual([]);
  },
);

test("a lost cursor invalidates all results", async () => {
  const { queries, cache, sql } = await installed();
  const change = () => sql(update).then(() => cache.namespace("query-cursors").clear({ all: true }));
  expect(await invalidatedBy(queries, change, [seven, categories])).toHaveLength(2);
});

const alterFunction = (change: string) => `DO $$ BEGIN EXECUTE format('ALTER FUNCTION %s ${change}',
  (SELECT tgfoid::regprocedure FROM pg_trigger WHERE tgrelid = 'products'::regclass AND tgname = 'ringcache_log_update')); END $$`;

test.each([
  ["DROP SCHEMA ringcache CASCADE", update, undefined],
  ["DROP SCHEMA ringcache CASCADE", `SAVEPOINT a; ${update}`, undefined],
  [`DROP TABLE ${log}`, "TRUNCATE products", undefined],
  ["ALTER SCHEMA ringcache RENAME TO away", update, "ALTER SCHEMA away RENAME TO ringcache"],
  [`REVOKE INSERT ON ${log} FROM app`, update, `GRANT INSERT ON ${log} TO app`],
  [alterFunction("OWNER TO other"), update, alterFunction("OWNER TO app")],
])(
  "after %s, a writer that stays open across the repair invalidates its table: %s",
  async (damage, write, repair) => {
    const { queries, open, admin, connect, sql } = await installed();
    await admin(damage);
    const writer = await connect();
    await writer.query(`BEGIN; ${write}`);
    await (repair === undefined ? queries.install() : admin(repair));
    const unrelated = () => sql("UPDATE categories SET name = ''");
    expect(await invalidatedBy(queries, unrelated, [seven, categories])).toEqual([categories]);
    await writer.query("COMMIT");
    // The process that catches up has never seen the gap.
    await open({ tables: { categories: [] } }).sync();
    expect([await loads(queries), await loads(queries, categories)]).toEqual([true, false]);
    expect(await invalidatedBy(queries, unrelated)).toEqual([]);
  },
);

test("a writer that begins during the migration that restores the log invalidates its table", async () => {
  const { queries, sql, connect, cache } = await installed();
  await sql("DROP SCHEMA ringcache CASCADE");
  await sql(`BEGIN; ${queries.installSql()}`);
  const writer = await connect();
  await writer.query(`BEGIN; ${update}`);
  await sql("COMMIT");
  await queries.sync();
  await cache.namespace("query-cursors").clear({ all: true });
  expect(await invalidatedBy(queries, () => writer.query("COMMIT"))).toEqual([seven]);
});

test.each(["crash", "promotion"])(
  "each prepared transaction that commits after a %s invalidates its table",
  async (fault) => {
    const { server, open, sql } = await shopWithOwnServer();
    for (const id of [7, 8]) await sql(`BEGIN; ${update} WHERE id = ${id}; PREPARE TRANSACTION '${id}'`);
    const next = fault === "crash" ? server : await server.startStandby();
    onTestFinished(() => next.stop());
    await server.kill();
    await (fault === "crash" ? next.restart() : next.promote());
    const queries = open({ url: next.url });
    for (const id of [8, 7]) {
      const reads = { products: { id } };
      expect(
        await invalidatedBy(queries, () => next.sql(`COMMIT PREPARED '${id}'`), [reads, categories]),
      ).toEqual([reads]);
    }
  },
);

describe("a connection that is a minute old", () => {
  const expire = "ALTER ROLE app VALID UNTIL '2000-01-01'";

  /** Its minutes pass only in `passMinute`, and its host name leads to `address`. */
  async function open() {
    const server = await PostgresServer.start();
    onTestFinished(() => server.stop());
    const minutes = new Set<() => void>();
    let skippedMs = 0;
    const runtime: Runtime = {
      ...systemRuntime,
      monotonicMs: () => systemRuntime.monotonicMs() + skippedMs,
      after(delayMs, fn) {
        if (delayMs !== 60_000) return systemRuntime.after(delayMs, fn);
        minutes.add(fn);
        return { cancel: () => minutes.delete(fn) };
      },
    };
    const address = { host: "127.0.0.1", port: server.port };
    const target = { ...parsePostgresUrl(urlOf(server.port)), servers: [address] };
    const database = new Database(target, runtime, 5_000);
    onTestFinished(() => database.close());
    const backendOf = (on = database) =>
      on.query("SELECT pg_backend_pid() AS pid, inet_server_port() AS port");
    const passMinute = async ({ isIdle = false } = {}) => {
      skippedMs += 60_000;
      if (!isIdle) await backendOf();
      const [renew] = minutes;
      minutes.clear();
      renew!();
      if (!isIdle) await expect.poll(() => minutes.size).toBe(1);
    };
    const connections = () => server.sql("SELECT FROM pg_stat_activity WHERE application_name = 'ringcache'");
    const first = await backendOf();
    return { server, runtime, address, database, first, minutes, backendOf, passMinute, connections };
  }

  test("is replaced while it is in use, and closed once it is idle", async () => {
    const { first, backendOf, passMinute, connections } = await open();
    await passMinute();
    expect(await backendOf()).not.toEqual(first);
    await expect.poll(connections).toHaveLength(1);
    await passMinute({ isIdle: true });
    await expect.poll(connections).toEqual([]);
  });

  test("stays while the password has expired, even if idle, and also serves installations", async () => {
    const { server, runtime, database, first, minutes, backendOf, passMinute } = await open();
    await server.sql(expire);
    await passMinute({ isIdle: true });
    await expect.poll(() => minutes.size).toBe(1);
    expect(await backendOf()).toEqual(first);
    const installer = new Database(database.target, runtime, 5_000, database);
    expect(await backendOf(installer)).toEqual(first);
    await installer.close();
    expect(await backendOf()).toEqual(first);
  });

  test("leaves a former primary once the new one accepts the login", async () => {
    const { address, first, backendOf, passMinute, connections } = await open();
    const successor = await PostgresServer.start();
    onTestFinished(() => successor.stop());
    await successor.sql(expire);
    address.port = successor.port;
    await passMinute();
    expect(await backendOf()).toEqual(first);
    await successor.sql("ALTER ROLE app VALID UNTIL 'infinity'");
    await passMinute();
    expect(await backendOf()).toMatchObject({ port: String(successor.port) });
    await expect.poll(connections).toEqual([]);
  });
});
