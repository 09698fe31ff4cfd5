/** The query cache beside a streaming standby, which replays exclusive locks and may answer with old rows. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "pg";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { needsPrograms } from "../../support/requirements.ts";
import { type PostgresServer, startPgBouncer, startPgpool } from "../../support/servers/postgres.ts";
import { projectOf } from "../register/project.ts";
import { seven, watched, withStandby } from "../shop.ts";
import { type Application, attach, bySeven } from "./application.ts";

const patiently = { interval: 20, timeout: 20_000 };
const layouts =
  "SELECT DISTINCT tgfoid FROM pg_trigger WHERE tgrelid = 'products'::regclass AND NOT tgisinternal";

const visits = (constraint: string) => `CREATE TABLE visits (id int ${constraint});
  CREATE FUNCTION visit(int) RETURNS int LANGUAGE sql AS 'INSERT INTO visits VALUES ($1) RETURNING id'`;

/** Factories insert 20 rows through a function, and fail to insert each again. */
async function expectVisits({ queries, rows }: Application): Promise<void> {
  for (let id = 0; id < 20; id++) {
    const factory = () => rows({ text: "SELECT visit($1)", values: [id] });
    const visit = (key: string) => queries.getOrSet(key + id, factory, { ttl: "1h", reads: seven });
    expect(await visit("first")).toEqual([{ visit: id }]);
    await expect(visit("second")).rejects.toThrow("duplicate key");
  }
}

async function pauseReplay(standby: PostgresServer): Promise<void> {
  await standby.sql("SELECT pg_wal_replay_pause()");
  await expect
    .poll(() => standby.sql("SELECT WHERE pg_get_wal_replay_pause_state() = 'paused'"))
    .toHaveLength(1);
}

describe("a report on the standby doesn't stall replication", () => {
  test("when a table loses its triggers and gets them back", async (context) => {
    needsPrograms(context, "postgres");
    const { shop, replicated, startReport } = await withStandby();
    await startReport();
    const first = await attach(shop, { tables: "auto" });
    await first.cached(bySeven);
    await first.queries.close();
    const excepting = await attach(shop, { tables: "auto", except: ["products"] });
    await expect.poll(() => watched(shop), patiently).toEqual([]);
    await replicated();
    await excepting.queries.close();
    await shop.sql("DELETE FROM ringcache.ringcache_changes WHERE xid = '1'");

    const last = await attach(shop, { tables: "auto" });
    await last.cached(bySeven);
    await last.rows("UPDATE products SET price = 11");
    expect(await last.rows(bySeven)).toEqual([{ price: 11 }]);
    await replicated();
  });

  test.for(["automatically", "by install()"])("when triggers are upgraded %s", async (how, context) => {
    needsPrograms(context, "postgres");
    const { shop, replicated, startReport } = await withStandby();
    await shop.queries.install();
    const outdated = await shop.sql(layouts);
    await shop.sql("ALTER TABLE products ADD note text");
    await startReport();
    await attach(shop, how === "automatically" ? { tables: "auto" } : {});
    await expect.poll(() => shop.sql(layouts), patiently).not.toEqual(outdated);
    await replicated();
  });
});

describe("only reads on the configured server get triggers", () => {
  test.for(["a standby", "a copy of the server", "a standby behind Pgpool-II"])(
    "and not those on %s",
    async (where, context) => {
      needsPrograms(context, "postgres", ...(where.includes("Pgpool") ? ["pgpool"] : []));
      const { shop, standby } = await withStandby();
      if (where.includes("copy")) await standby.promote();
      const proxy = where.includes("Pgpool") && (await startPgpool(shop.server, standby, "standby"));
      if (proxy) onTestFinished(() => proxy.stop());
      const app = await attach(shop, { tables: "auto" });
      const other = await app.connect({ connectionString: (proxy || standby).url });
      await app.expectRefused(bySeven, where.includes("copy") ? "another database" : "standby", other);
      await app.rows(bySeven);
      await app.cached("TABLE categories");
      await sleep(1_000);
      expect(await watched(shop)).toEqual(["categories"]);
      await app.cached(bySeven);
    },
  );
});

test.for(["directly", "through Pgpool-II"])(
  "a standby's old row isn't stored, read %s",
  async (how, context) => {
    needsPrograms(context, "postgres", ...(how === "directly" ? [] : ["pgpool"]));
    const { shop, standby } = await withStandby();
    const proxy = how !== "directly" && (await startPgpool(shop.server, standby, "standby"));
    if (proxy) onTestFinished(() => proxy.stop());
    const app = await attach(shop, proxy ? { url: proxy.url } : {});
    const client = await app.connect({ connectionString: (proxy || standby).url });
    const byId = { text: "SELECT price FROM products WHERE id = $1", values: [7] };
    const computed = () =>
      app.queries.getOrSet("price", () => app.rows(byId, client), { ttl: "1h", reads: seven });
    await pauseReplay(standby);
    await app.rows("UPDATE products SET price = 11");
    for (const query of [bySeven, byId]) await app.expectRefused(query, "standby", client);
    expect([await app.rows(byId, client), await computed()]).toEqual([[{ price: 10 }], [{ price: 10 }]]);
    expect(shop.warnings).toEqual([expect.stringContaining("standby")]);

    await standby.sql("SELECT pg_wal_replay_resume()");
    await expect.poll(() => app.rows(byId, client), patiently).toEqual([{ price: 11 }]);
    expect(await computed()).toEqual([{ price: 11 }]);
  },
);

describe("a factory's statement", () => {
  const objects = `CREATE FUNCTION price_of(int) RETURNS int LANGUAGE sql AS 'SELECT price FROM products WHERE id = $1';
    CREATE FUNCTION stable_price(int) RETURNS int STABLE LANGUAGE sql AS '${bySeven}';
    CREATE OPERATOR ### (RIGHTARG = int, FUNCTION = stable_price)`;

  /** Each way reads the price of product 7. */
  async function waysOf({ pg, rows }: Application, on: Client) {
    const { default: Cursor } = await import("pg-cursor" as string);
    const padded = (length: number) => `${bySeven} AND '${"x".repeat(length)}' <> ''`;
    let aliases = 0;
    return {
      cursor: () => on.query(new Cursor(bySeven)).read(10),
      "row events": () =>
        new Promise((resolve) => on.query(new pg.Query(bySeven)).on("row", (row) => resolve([row]))),
      binary: () => rows({ text: bySeven.replace("7", "$1"), values: [7], binary: true } as never, on),
      script: () => on.query(`SELECT 1; ${bySeven}`).then((results) => Object(results)[1].rows),
      skimmed: () => rows(padded(20_000).replace("products", `products p${aliases++}`), on),
      unparsed: () => rows(padded(100_000), on),
      "stable function": () => rows("SELECT stable_price(7) AS price", on),
      "volatile function": () => rows("SELECT price_of(7) AS price", on),
      "volatile function with a parameter": () =>
        rows({ text: "SELECT price_of($1) AS price", values: [7] }, on),
      operator: () => rows("SELECT ### 7 AS price", on),
    };
  }

  test.for(["directly", "through Pgpool-II"])(
    "leaves no old row of a standby in a result, however it reads %s",
    async (how, context) => {
      needsPrograms(context, "postgres", ...(how === "directly" ? [] : ["pgpool"]));
      const { shop, standby, replicated } = await withStandby();
      await shop.sql(objects);
      const proxy =
        how !== "directly" &&
        (await startPgpool(shop.server, standby, "both", ["write_function_list = 'nextval'"]));
      if (proxy) onTestFinished(() => proxy.stop());
      const app = await attach(shop);
      const client = await app.connect({ connectionString: (proxy || standby).url });
      await replicated();
      await pauseReplay(standby);
      await app.rows("UPDATE products SET price = 11");
      const outdated: string[] = [];
      for (const [name, factory] of Object.entries(await waysOf(app, client)))
        for (let i = 0; i < (proxy ? 24 : 1); i++) {
          const read = (load: () => unknown) =>
            app.queries.getOrSet(name + i, load, { ttl: "1h", reads: seven });
          expect(await read(factory), name).toEqual([{ price: expect.any(Number) }]);
          if (Object(await read(() => app.rows(bySeven)))[0].price !== 11) outdated.push(name);
        }
      expect(outdated).toEqual([]);
    },
  );

  test("behind PgBouncer is stored only if it can share a transaction with its check, or writes", async (context) => {
    needsPrograms(context, "postgres", "pgbouncer");
    const { shop } = await withStandby();
    // This constraint fails at the commit, which follows the statement's check.
    await shop.sql(`${objects}; ${visits("UNIQUE DEFERRABLE INITIALLY DEFERRED")}`);
    const proxy = await startPgBouncer(shop.server, "transaction");
    onTestFinished(() => proxy.stop());
    const app = await attach({ ...shop, urlFor: () => proxy.url });
    const read = (key: string, load: () => unknown) =>
      app.queries.getOrSet(key, load, { ttl: "1h", reads: seven });
    const write = () => app.rows("UPDATE categories SET name = upper(name)");
    const stored: string[] = [];
    for (const [name, way] of Object.entries({ ...(await waysOf(app, app.client)), write })) {
      const factory = vi.fn<() => unknown>(way);
      for (let i = 0; i < 2; i++) await read(name, factory);
      if (factory.mock.calls.length === 1) stored.push(name);
    }
    expect(stored).toEqual(["stable function", "volatile function with a parameter", "operator", "write"]);
    expect(shop.warnings).toEqual([expect.stringContaining("behind a proxy")]);

    await expectVisits(app);
  });
});

test("what the primary answers through Pgpool-II is cached, until a write", async (context) => {
  needsPrograms(context, "postgres", "pgpool");
  const { shop, standby } = await withStandby();
  const proxy = await startPgpool(shop.server, standby, "primary");
  onTestFinished(() => proxy.stop());
  await shop.sql("CREATE TABLE visits (id int)");
  const app = await attach({ ...shop, urlFor: () => proxy.url }, { tables: "auto" });
  for (let price = 11; price < 15; price++) {
    await app.cached(bySeven);
    await app.rows({ text: "INSERT INTO visits VALUES ($1)", values: [price] });
    await app.rows({ text: "UPDATE products SET price = $1", values: [price] });
    expect(await app.rows(bySeven)).toEqual([{ price }]);
  }
  expect(shop.warnings).toEqual([]);
});

test("no statement fails if Pgpool-II chooses a server for each", async (context) => {
  needsPrograms(context, "postgres", "pgpool");
  const { shop, standby } = await withStandby();
  const proxy = await startPgpool(shop.server, standby, "both");
  onTestFinished(() => proxy.stop());
  const app = await attach({ ...shop, urlFor: () => proxy.url });
  for (let n = 1; n < 100; n++) {
    const query = { text: "SELECT 1000 / $1::int AS n FROM products WHERE id = 7", values: [n] };
    const computed = () => app.queries.getOrSet(`${n}`, () => app.rows(query), { ttl: "1h", reads: seven });
    for (const read of [() => app.rows(query), computed])
      expect(await read()).toEqual([{ n: Math.floor(1000 / n) }]);
    if (n % 5 === 0) await expect(app.rows({ ...query, values: [0] })).rejects.toThrow("division by zero");
  }
});

test("a factory's function that writes runs once through Pgpool-II, or reports its error", async (context) => {
  needsPrograms(context, "postgres", "pgpool");
  const { shop, standby, replicated } = await withStandby();
  await shop.sql(visits("UNIQUE"));
  await replicated();
  const proxy = await startPgpool(shop.server, standby, "both");
  onTestFinished(() => proxy.stop());
  await expectVisits(await attach({ ...shop, urlFor: () => proxy.url }));
  expect(await shop.sql("SELECT count(*)::int FROM visits")).toEqual([{ count: 20 }]);
});

test("Pgpool-II takes no check for a write, after which it would send a session to the primary", async (context) => {
  needsPrograms(context, "postgres", "pgpool");
  const { shop, standby } = await withStandby();
  const proxy = await startPgpool(shop.server, standby, "standby", [
    "disable_load_balance_on_write = always",
  ]);
  onTestFinished(() => proxy.stop());
  const app = await attach({ ...shop, urlFor: () => proxy.url });
  await app.expectRefused(bySeven, "standby");
  await app.queries.getOrSet("price", () => app.rows(bySeven), { ttl: "1h", reads: seven });
  expect(await app.rows("SELECT inet_server_port() AS port")).toEqual([{ port: standby.port }]);
});

test("the flag's heartbeats don't stall a standby that runs a long report, but a node with a disk keeps its table logged", async (context) => {
  needsPrograms(context, "postgres");
  const { shop, standby, replicated } = await withStandby();
  const project = projectOf(shop);
  const persistence = () => shop.sql("SELECT relpersistence FROM pg_class WHERE relname = 'ringcache_state'");
  const withDisk = await project.serve(undefined, { RINGCACHE_DATA: "data", RINGCACHE_PLATFORM: "disk" });
  expect(await persistence()).toEqual([{ relpersistence: "p" }]);
  await withDisk.program.kill();
  await project.serve();
  await replicated();
  const report = await standby.admin();
  onTestFinished(() => report.end());
  await report.query("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE categories");
  const revision = () => shop.sql("SELECT sum(revision) FROM ringcache.ringcache_state");
  await expect.poll(revision, patiently).not.toEqual(await revision());
  await shop.sql("VACUUM ringcache.ringcache_state");
  await shop.sql("INSERT INTO categories VALUES (3)");
  await replicated();
  expect(await persistence()).toEqual([{ relpersistence: "u" }]);
});
