/** No session gets rows that its transaction, role or settings wouldn't give it. */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { needsPrograms } from "../../support/requirements.ts";
import { PostgresServer, startPgBouncer } from "../../support/servers/postgres.ts";
import { openShop, seven, useServer } from "../shop.ts";
import { attach, bySeven, copyOfPg } from "./application.ts";

const { empty } = useServer();
const tenant = "CREATE SCHEMA tenant; CREATE TABLE tenant.products AS SELECT 7 AS id, 99 AS price";
const toTenant = "set_config('search_path', 'tenant', false)";

async function ownServer() {
  const server = await PostgresServer.start();
  onTestFinished(() => server.stop());
  return await openShop(server);
}

test("statements in a transaction bypass the cache, even if they are queued without waiting or follow an error", async () => {
  const app = await attach(await empty());
  await app.cached(bySeven);
  const script = [
    bySeven,
    "BEGIN",
    "UPDATE products SET price = 11",
    bySeven,
    "SELECT 1 / 0",
    bySeven,
    "ROLLBACK",
    bySeven,
    "UPDATE products SET price = 12",
    bySeven,
  ];
  const seen: unknown[] = [];
  await Promise.all(
    script.map((sql) =>
      app.rows(sql).then(
        ([row]) => row && seen.push(row.price),
        ({ code }) => seen.push(code),
      ),
    ),
  );
  expect(seen).toEqual([10, 11, "22012", "25P02", 10, 12]);
  await app.cached(bySeven);
  await expect(app.rows("BEGIN; SELECT 1 / 0")).rejects.toThrow("division by zero");
  await expect(app.rows(bySeven)).rejects.toThrow("transaction is aborted");
});

test("a transaction that was open before attach is respected, and its commit is seen", async () => {
  const shop = await empty();
  await shop.queries.install();
  const pg = copyOfPg();
  const early = new pg.Client(shop.urlFor());
  await early.connect();
  onTestFinished(() => early.end());
  await early.query("BEGIN; UPDATE products SET price = 11");
  const app = await attach(shop, { tables: ["products"] }, pg);
  await app.cached(bySeven);
  expect(await app.rows(bySeven, early)).toEqual([{ price: 11 }]);
  await early.query("COMMIT");
  expect(await app.rows(bySeven)).toEqual([{ price: 11 }]);
});

test.for([
  "SET search_path = tenant",
  `SELECT ${toTenant}`,
  "SELECT enter()",
  "TABLE outer_entrance",
  "UPDATE categories SET name = name",
  `DO $$ BEGIN PERFORM ${toTenant}; END $$`,
  "BEGIN; SET search_path = tenant; COMMIT",
])("a new search path takes effect at once after %s", async (change) => {
  const shop = await empty();
  await shop.sql(`${tenant}; CREATE FUNCTION enter() RETURNS text IMMUTABLE LANGUAGE sql AS $$ SELECT ${toTenant} $$;
    CREATE VIEW entrance AS SELECT ${toTenant}; CREATE VIEW outer_entrance AS TABLE entrance;
    CREATE FUNCTION entering() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM ${toTenant}; RETURN NULL; END $$;
    CREATE TRIGGER entering AFTER UPDATE ON categories EXECUTE FUNCTION entering()`);
  const app = await attach(shop, { tables: ["products", "tenant.products"] });
  await app.cached(bySeven);
  await app.rows(change);
  expect(await app.rows(bySeven)).toEqual([{ price: 99 }]);
  await app.cached(bySeven);
  await app.rows("UPDATE products SET price = 98");
  expect(await app.rows(bySeven)).toEqual([{ price: 98 }]);
  await app.rows("DISCARD ALL");
  expect(await app.rows(bySeven)).toEqual([{ price: 10 }]);
});

test("sessions share results only if their settings are equal", async () => {
  const app = await attach(await empty());
  const sql = "SELECT to_timestamp(price)::text AS at FROM products WHERE id = 7";
  await app.rows("SET TIME ZONE 'Asia/Tokyo'");
  expect(await app.cached(sql)).toEqual([{ at: "1970-01-01 09:00:10+09" }]);
  expect(
    await app.isHit(sql, await app.connect({ options: "-c TimeZone=Asia/Tokyo", application_name: "b" })),
  ).toBe(true);
  expect(await app.rows(sql, await app.connect({ options: "-c TimeZone=UTC" }))).toEqual([
    { at: "1970-01-01 00:00:10+00" },
  ]);
});

test.for([
  ["SET", "SET pg_trgm.similarity_threshold = 0.1", undefined],
  ["the connection's options", "SELECT", "-c PG_TRGM.similarity_threshold=0.1"],
] as const)(
  "an extension's setting from %s counts before its library is loaded",
  async ([, sql, options]) => {
    const shop = await empty();
    // As the index of pgvector does, this operator now hides that it depends on a setting.
    await shop.admin("CREATE EXTENSION pg_trgm; ALTER FUNCTION similarity_op IMMUTABLE");
    const app = await attach(shop);
    const similar = "SELECT name FROM categories WHERE name % 'teaspoons'";
    await app.rows("SET pg_trgm.similarity_threshold = 0.3; SELECT show_limit()");
    await app.rows("UPDATE categories SET name = 'tee' WHERE id = 1");
    expect(await app.cached(similar)).toEqual([]);
    const other = await app.connect({ options });
    await app.rows(sql, other);
    expect(await app.rows(similar, other)).toEqual([{ name: "tee" }]);
    expect(await app.cached(similar, other)).toEqual([{ name: "tee" }]);
    expect(await app.isHit(similar, await app.connect())).toBe(true);
    expect(await app.rows(similar, await app.connect())).toEqual([]);
  },
);

test.for([
  ["%", "SELECT set_limit(0.1)"],
  ["%", "SET pg_trgm.similarity_threshold = 0.1"],
  ["%>", "SET pg_trgm.word_similarity_threshold = 0.1"],
  ["%>>", "SET pg_trgm.strict_word_similarity_threshold = 0.1"],
] as const)("the result of pg_trgm's operator %s follows %s", async ([operator, change]) => {
  const shop = await empty();
  await shop.admin("CREATE EXTENSION pg_trgm");
  const app = await attach(shop);
  const similar = `SELECT name FROM categories WHERE name ${operator} 'teaspoons'`;
  expect(await app.cached(similar)).toEqual([]);
  await app.rows(change);
  expect(await app.rows(similar)).toEqual([{ name: "tea" }]);
  expect(await app.cached(similar)).toEqual([{ name: "tea" }]);
  expect(await app.rows(similar, await app.connect())).toEqual([]);
});

test("an extension whose library is missing doesn't prevent caching", async () => {
  const shop = await empty();
  await shop.admin(
    "CREATE EXTENSION pg_trgm; UPDATE pg_proc SET probin = 'gone' WHERE proname = 'similarity'",
  );
  await (await attach(shop)).cached(bySeven);
});

test("statements bypass the cache with a warning if the settings of an extension can't be listed", async () => {
  const shop = await empty();
  await shop.admin("CREATE EXTENSION pg_trgm; REVOKE EXECUTE ON FUNCTION fmgr_c_validator FROM PUBLIC");
  const app = await attach(shop);
  await app.expectRefused(bySeven, "fmgr_c_validator");
  await app.expectRefused("SELECT now() FROM products", "function now");
  expect(shop.warnings.join()).toContain("permission denied for function fmgr_c_validator");
});

test.for(["pg_roles", "pg_auth_members", "pg_settings", "pg_locks", "pg_database", "pg_db_role_setting"])(
  "no statement fails if its role may not read %s",
  async (relation) => {
    const shop = await empty();
    await shop.admin(
      `GRANT SELECT ON products TO other; REVOKE SELECT ON ${relation} FROM PUBLIC; GRANT SELECT ON ${relation} TO app`,
    );
    const app = await attach(shop);
    const other = await app.connect({ connectionString: shop.urlFor("other") });
    for (let i = 0; i < 6; i++) expect(await app.rows(bySeven, other)).toEqual([{ price: 10 }]);
    if (relation !== "pg_db_role_setting") await app.expectRefused(bySeven, "can't be read", other);
    await app.cached(bySeven);
  },
);

test("an application starts and works if the role of the query cache may not read pg_roles", async () => {
  const shop = await empty();
  await shop.admin("REVOKE SELECT ON pg_roles, pg_db_role_setting FROM PUBLIC");
  const app = await attach(shop);
  for (let price = 0; price < 6; price++) {
    await app.rows(`UPDATE products SET price = ${price}`);
    expect(await app.rows(bySeven)).toEqual([{ price }]);
  }
  expect(app.queries.status().warnings.join()).toContain("permission denied for view pg_roles");
});

test("the server doesn't end a connection that gets only hits, even after a pause below idle_session_timeout", async () => {
  const app = await attach(await empty());
  const [busy, pausing, idle] = await Promise.all(
    [1, 2, 3].map(() => app.connect({ options: "-c idle_session_timeout=5s" })),
  );
  const hitFor = async (client: typeof busy, durationMs: number) => {
    for (const untilMs = performance.now() + durationMs; performance.now() < untilMs; await sleep(5))
      expect(await app.rows(bySeven, client)).toEqual([{ price: 10 }]);
  };
  await app.cached(bySeven, idle);
  await Promise.all([
    hitFor(busy, 7_000),
    hitFor(pausing, 2_300)
      .then(() => sleep(3_200))
      .then(() => hitFor(pausing, 2_000)),
    once(idle!, "error").then(([error]) => expect(error.code).toBe("57P05")),
  ]);
  for (const client of [busy, pausing]) expect(await app.rows("SELECT 1 AS a", client)).toEqual([{ a: 1 }]);
});

test("a result isn't stored under the settings from before a reload of the configuration", async () => {
  const shop = await ownServer();
  const app = await attach(shop);
  const sql = "SELECT 'a'::bytea::text AS a FROM products WHERE id = 7";
  await app.cached(bySeven);
  await shop.admin("ALTER SYSTEM SET bytea_output = 'escape'");
  await shop.admin("SELECT pg_reload_conf()");
  await vi.waitFor(async () =>
    expect(await app.rows("SHOW bytea_output")).toEqual([{ bytea_output: "escape" }]),
  );
  expect(await app.cached(sql)).toEqual([{ a: "a" }]);
  expect(await app.rows(sql, await app.connect({ options: "-c bytea_output=hex" }))).toEqual([
    { a: "\\x61" },
  ]);
});

test.for([
  "REVOKE SELECT (price) ON products FROM readers",
  "REVOKE readers FROM other",
  "ALTER ROLE other NOINHERIT; REVOKE readers FROM other; GRANT readers TO other",
  "REVOKE USAGE ON SCHEMA public FROM PUBLIC",
  "REVOKE EXECUTE ON FUNCTION abs(int) FROM PUBLIC",
])("a role gets no cached rows before its grant, nor after %s", async (revoke) => {
  const shop = await empty();
  const app = await attach(shop);
  const sql = "SELECT abs(price) FROM public.products";
  const other = await app.connect({ connectionString: shop.urlFor("other") });
  await app.cached(sql);
  await expect(app.rows(sql, other)).rejects.toThrow("permission denied");
  await shop.admin(
    "ALTER ROLE other INHERIT; CREATE ROLE readers ROLE other; GRANT SELECT (price) ON products TO readers",
  );
  onTestFinished(async () => void (await shop.admin("DROP OWNED BY readers; DROP ROLE readers")));
  await app.queries.sync();
  await app.cached(sql, other);
  await shop.admin(revoke);
  await app.queries.sync();
  await expect(app.rows(sql, other)).rejects.toThrow("permission denied");
});

test("a role that is granted and revoked between two catch-ups leaves no rows in the cache", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const other = await app.connect({ connectionString: shop.urlFor("other") });
  await shop.admin("ALTER ROLE other INHERIT");
  await app.queries.sync();
  await shop.admin("GRANT app TO other");
  await app.cached(bySeven, other);
  await shop.admin("REVOKE app FROM other");
  await app.queries.sync();
  await expect(app.rows(bySeven, other)).rejects.toThrow("permission denied");
});

test("a role that opens a schema between two catch-ups leaves none of its rows in the cache", async () => {
  const shop = await empty();
  await shop.sql(`${tenant}; GRANT SELECT ON products TO other`);
  await shop.admin("ALTER ROLE other INHERIT");
  const app = await attach(shop);
  const other = await app.connect({
    connectionString: shop.urlFor("other"),
    options: "-c search_path=tenant,public",
  });
  await app.cached(bySeven.replace("7", "8"), other);
  // ALTER ROLE makes a session resolve its search path again.
  await shop.admin("GRANT app TO other; ALTER ROLE other INHERIT");
  expect(await app.rows(bySeven, other)).toEqual([{ price: 99 }]);
  await shop.admin("REVOKE app FROM other; ALTER ROLE other INHERIT");
  await app.queries.sync();
  expect(await app.rows(bySeven, other)).toEqual([{ price: 10 }]);
});

test("a table that hides another for a while leaves none of its rows in the cache", async () => {
  const shop = await empty();
  await shop.sql("CREATE SCHEMA app");
  const app = await attach(shop, { tables: ["public.products"] });
  await app.cached("TABLE products");
  await shop.sql("CREATE TABLE app.products AS SELECT 7 AS id, 99 AS price");
  expect(await app.rows(bySeven)).toEqual([{ price: 99 }]);
  await app.queries.sync();
  await shop.sql("DROP TABLE app.products");
  await app.queries.sync();
  expect(await app.rows(bySeven)).toEqual([{ price: 10 }]);
});

test("SET ROLE leaves the previous role's results behind", async () => {
  const shop = await empty();
  await shop.admin("CREATE ROLE guest ROLE app");
  const app = await attach(shop);
  await app.cached(bySeven);
  await app.rows("SET ROLE guest");
  await expect(app.rows(bySeven)).rejects.toThrow("permission denied");
});

test("a process that hasn't seen another's new policy doesn't share one tenant's rows with the next", async () => {
  const shop = await empty();
  const [writer, app] = [await attach(shop), await attach(shop)];
  const [a, b] = [
    await app.connect({ options: "-c app.tenant=1" }),
    await app.connect({ options: "-c app.tenant=2" }),
  ];
  await app.cached(bySeven, a);
  await writer.rows("CREATE POLICY own ON products USING (category_id = current_setting('app.tenant')::int)");
  await app.cached(bySeven, a);
  await writer.rows("ALTER TABLE products ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY");
  for (let i = 0; i < 5; i++) expect(await app.rows(bySeven, a)).toEqual([{ price: 10 }]);
  expect(await app.rows(bySeven, b)).toEqual([]);
});

test("another process's new table, function or enum label changes a cached statement's meaning at once", async () => {
  const shop = await empty();
  await shop.sql("CREATE SCHEMA app; CREATE TYPE size AS ENUM ('s')");
  const options = { tables: ["public.products"] };
  const [writer, app] = [await attach(shop, options), await attach(shop, options)];
  for (const [sql, change] of [
    ["SELECT sqrt(price) FROM products", "CREATE FUNCTION sqrt(int) RETURNS int LANGUAGE sql AS 'SELECT 0'"],
    ["SELECT 's'::size FROM products", "ALTER TYPE size RENAME VALUE 's' TO 'small'"],
    [bySeven, "CREATE TABLE app.products AS SELECT 7 AS id, 99 AS price"],
  ] as const) {
    const before = await app.cached(sql);
    await writer.rows(change);
    const after = await app.rows(sql).catch(String);
    expect(after).toEqual(await shop.sql(sql).catch(String));
    expect(after).not.toEqual(before);
  }
  await app.queries.sync();
  await app.expectRefused(bySeven, "app.products is not a watched table");
});

test.for([
  ["CREATE TEMP TABLE products (id int, price int)", "temporary tables", "DROP TABLE products"],
  ["SELECT pg_advisory_lock(1)", "advisory lock", "SELECT pg_advisory_unlock(1)"],
  ["SET standard_conforming_strings = off", "standard_conforming_strings", "RESET ALL"],
  ["SET client_encoding = LATIN1", "client_encoding", "RESET ALL"],
] as const)("a session bypasses the cache after %s", async ([change, why, undo]) => {
  const app = await attach(await empty());
  await app.cached(bySeven);
  await app.rows(change);
  await app.queries.sync();
  await app.expectRefused(bySeven, why);
  await app.rows(undo);
  expect(await app.isHit(bySeven)).toBe(true);
});

test("another database bypasses the cache, unless its own query cache is attached to the same pg", async () => {
  const [first, second] = [await empty(), await empty()];
  const a = await attach(first);
  const client = await a.connect({ connectionString: second.urlFor() });
  await a.cached(bySeven);
  await a.expectRefused(bySeven, "another database", client);
  const b = await attach({ ...second, cache: first.cache }, {}, a.pg);
  for (const [price, [app, on]] of (
    [
      [b, client],
      [b, b.client],
      [a, a.client],
      [a, await a.connect()],
    ] as const
  ).entries()) {
    await app.cached(bySeven, on);
    await app.rows(`UPDATE products SET price = ${price}`, on);
    expect(await app.cached(bySeven, on)).toEqual([{ price }]);
  }
});

test("a standby bypasses the cache, and so does a copy of the server", async () => {
  const shop = await ownServer();
  const standby = await shop.server.startStandby();
  onTestFinished(() => standby.stop());
  const app = await attach(shop);
  await app.cached(bySeven);
  await app.expectRefused(bySeven, "standby", await app.connect({ connectionString: standby.url }));
  await standby.promote();
  await app.expectRefused(
    bySeven,
    "another database or server",
    await app.connect({ connectionString: standby.url }),
  );
});

test("behind a transaction pooler, only the default context is cached, whichever backend a statement reaches", async (context) => {
  needsPrograms(context, "pgbouncer");
  const shop = await ownServer();
  await shop.sql(tenant);
  const bouncer = await startPgBouncer(shop.server, "transaction");
  onTestFinished(() => bouncer.stop());
  const app = await attach(shop, { tables: ["products", "tenant.products"] });
  const [pooled, careless] = [
    await app.connect({ connectionString: bouncer.url }),
    await app.connect({ connectionString: bouncer.url }),
  ];
  await app.cached("TABLE products", pooled);
  // The pool has one backend, so this setting leaks to the client whose probe has found the default context.
  await careless.query("SET search_path = tenant");
  await app.expectRefused(bySeven, "behind a pooler", pooled);
  expect(await app.rows(bySeven)).toEqual([{ price: 10 }]);
  await careless.query("RESET search_path; SET client_min_messages = warning; SET TIME ZONE 'Asia/Tokyo'");
  expect(await app.cached(bySeven, careless)).toEqual([{ price: 10 }]);
});

test("a getOrSet factory reads the database, even if it has to wait for a pool's only client", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const pool = new app.pg.Pool({ connectionString: shop.urlFor(), max: 1 });
  onTestFinished(() => pool.end());
  await app.cached(bySeven, pool);
  await shop.sql("UPDATE products SET price = 11");
  const held = await pool.connect();
  const loaded = shop.cache.getOrSet("price", () => app.rows(bySeven, pool));
  await vi.waitFor(() => expect(pool.waitingCount).toBe(1));
  expect(await app.isHit(bySeven)).toBe(true);
  held.release();
  expect(await loaded).toEqual([{ price: 11 }]);
  expect(await app.queries.getOrSet("price", () => app.rows(bySeven), { ttl: "1h", reads: seven })).toEqual([
    { price: 11 },
  ]);
});
