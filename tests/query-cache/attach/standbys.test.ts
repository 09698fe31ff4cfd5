/** The query cache beside a streaming standby, which replays exclusive locks and may answer with old rows. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { needsPrograms } from "../../support/requirements.ts";
import { startPgpool } from "../../support/servers/postgres.ts";
import { projectOf } from "../register/project.ts";
import { seven, watched, withStandby } from "../shop.ts";
import { attach, bySeven } from "./application.ts";

const patiently = { interval: 20, timeout: 20_000 };
const layouts =
  "SELECT DISTINCT tgfoid FROM pg_trigger WHERE tgrelid = 'products'::regclass AND NOT tgisinternal";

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
    await standby.sql("SELECT pg_wal_replay_pause()");
    await expect
      .poll(() => standby.sql("SELECT WHERE pg_get_wal_replay_pause_state() = 'paused'"))
      .toHaveLength(1);
    await app.rows("UPDATE products SET price = 11");
    for (const query of [bySeven, byId]) await app.expectRefused(query, "standby", client);
    expect([await app.rows(byId, client), await computed()]).toEqual([[{ price: 10 }], [{ price: 10 }]]);
    expect(shop.warnings).toEqual([expect.stringContaining("standby")]);

    await standby.sql("SELECT pg_wal_replay_resume()");
    await expect.poll(() => app.rows(byId, client), patiently).toEqual([{ price: 11 }]);
    expect(await computed()).toEqual([{ price: 11 }]);
  },
);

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
