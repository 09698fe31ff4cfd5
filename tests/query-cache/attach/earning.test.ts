/** With `tables: "auto"`, a table keeps its triggers only while they pay, by the figures of all processes in all clusters. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { Signals } from "../../../src/query-cache/signals.ts";
import { createTestCache } from "../../../src/testing.ts";
import { ageLedger, ledgerOf, loads, log, type Shop, useServer, watched } from "../shop.ts";
import { type Application, attach, bySeven } from "./application.ts";

const { empty } = useServer();
const patiently = { interval: 20, timeout: 20_000 };
const count = "SELECT count(*) FROM events";
const insert = "INSERT INTO events DEFAULT VALUES";
const removed = "public.events has lost its triggers, because they cost more than they saved";

async function withEvents() {
  const shop = await empty();
  await shop.sql("CREATE TABLE events (id serial PRIMARY KEY); CREATE TABLE jobs (id serial PRIMARY KEY)");
  return { shop, app: await attach(shop, { tables: "auto" }) };
}

/** A process of another cluster. */
async function laptop(shop: Shop, except: string[] = []) {
  const cache = await createTestCache();
  onTestFinished(() => cache.close());
  return await attach({ ...shop, cache }, { tables: "auto", except });
}

/** Ends a window after these writes. Another process sends them, so that their cost doesn't depend on the machine. */
async function window(shop: Shop, apps: Application[], writes: Record<string, number>): Promise<void> {
  for (const app of apps) await app.queries.sync();
  for (const [table, times] of Object.entries(writes))
    await shop.sql(`INSERT INTO ${table} DEFAULT VALUES;`.repeat(times));
  for (const app of apps) await app.queries.sync().then(app.review);
}

/** Gives an installation or a removal that would be wrong the time to happen. */
async function expectWatched(shop: Shop, tables: string[]): Promise<void> {
  await sleep(1_000);
  expect(await watched(shop)).toEqual(tables);
}

const untilWatched = (shop: Shop, tables: string[]) =>
  expect.poll(() => watched(shop), patiently).toEqual(tables);
const untilReason = (app: Application, sql: string, reason: string) =>
  expect.poll(() => app.rows(sql).then(app.reasons), patiently).toContain(reason);

test("a repeat doesn't count if the process has written the table in between, even with a statement that isn't parsed", async () => {
  const { shop, app } = await withEvents();
  for (const write of [insert, `INSERT INTO "events" VALUES ${"(DEFAULT), ".repeat(300)}(DEFAULT)`])
    for (let i = 0; i < 3; i++) await app.rows(write).then(() => app.rows(count));
  expect(app.reasons()).toContain("public.events has no triggers, because it is written between");
  await expectWatched(shop, []);
  await app.rows(count);
  await untilWatched(shop, ["events"]);
});

test("a rare repeat among many writes, as of two concurrent requests of one session, gets no triggers", async () => {
  const { shop, app } = await withEvents();
  for (let id = 1; id <= 300; id++) {
    const read = { text: "SELECT FROM events WHERE id = $1", values: [id] };
    for (let i = 0; i < (id % 50 === 0 ? 2 : 1); i++) await app.rows(read);
    await app.rows(insert);
  }
  await expectWatched(shop, []);
});

test("an append-only table that was counted twice loses its triggers after three windows of writes, and other hits remain", async () => {
  const { shop, app } = await withEvents();
  await app.cached(bySeven);
  for (let i = 0; i < 2; i++) await app.rows(count);
  await untilWatched(shop, ["events", "products"]);
  for (const writes of [1_000, 1_000, 800]) {
    await expectWatched(shop, ["events", "products"]);
    for (let i = 0; i < writes; i++) await app.rows(insert);
    await window(shop, [app], {});
  }
  await untilWatched(shop, ["products"]);
  await untilReason(app, count, removed);
  await expect
    .poll(() => app.queries.sync().then(() => app.queries.status().tables![0]), patiently)
    .toMatchObject({
      table: "public.events",
      advice: expect.stringContaining("has lost its triggers for a while"),
    });
  await expectWatched(shop, ["products"]);
  await app.rows(insert);
  expect(await app.rows(count)).toEqual([{ count: "2801" }]);
  // Its writes no longer send a signal.
  const send = vi.spyOn(Signals.prototype, "send");
  onTestFinished(() => send.mockRestore());
  const isFree = async () => {
    send.mockClear();
    for (let i = 0; i < 5; i++) await app.rows(insert);
    return send.mock.calls.length === 0;
  };
  await expect.poll(isFree, patiently).toBe(true);
  expect([await app.cached(bySeven), shop.warnings]).toEqual([[{ price: 10 }], []]);
});

test("the catch-ups that a table's writes cause in a process that never reads it count as its cost", async () => {
  const { shop, app } = await withEvents();
  await app.cached(count);
  const reader = await attach(shop, { tables: "auto" });
  for (let i = 0; i < 20; i++) await app.rows(insert).then(() => reader.cached(bySeven));
  const { cost_ms, trigger_ms } = reader.queries
    .status()
    .tables!.find(({ table }) => table === "public.events")!;
  expect(cost_ms! - trigger_ms).toBeGreaterThan(15);
  await reader.review();
  expect((await ledgerOf(shop))[0].figures["public.events"].cost_ms).toBeGreaterThan(15);
});

test("a ban applies to other clusters and outlasts its process, for a minute and then twice as long", async () => {
  let { shop, app } = await withEvents();
  for (const banMs of [60_000, 120_000]) {
    await untilReason(app, count, "public.events has no triggers yet");
    await untilWatched(shop, ["events"]);
    for (let i = 0; i < 3; i++) await window(shop, [app], { events: 500 });
    await untilWatched(shop, []);
    await app.queries.close();
    await ageLedger(shop, banMs - 30_000);
    app = await laptop(shop);
    await untilReason(app, count, removed);
    await expectWatched(shop, []);
    await app.queries.close();
    await ageLedger(shop, 30_000);
    app = await laptop(shop);
  }
  await app.cached(count);
});

test("a nightly import's ban stays at a minute, because the table has paid for hours in between", async () => {
  let { shop, app } = await withEvents();
  for (let night = 0; night < 2; night++) {
    await app.cached(count);
    for (let i = 0; i < 3; i++) await window(shop, [app], { events: 500 });
    await untilWatched(shop, []);
    await app.queries.close();
    const [{ bans }] = (await ledgerOf(shop)).sort((a, b) => b.at_ms - a.at_ms);
    expect(bans["public.events"].count).toBe(0);
    // A running process renews its row, with the old ban.
    await shop.sql(`UPDATE ${log} SET head = jsonb_set(head, '{bans,public.events,at_ms}',
      to_jsonb(${bans["public.events"].at_ms - 23 * 3_600_000})) WHERE xid = '1'`);
    app = await laptop(shop);
  }
});

test("triggers that are turned off copy no rows, stay off after ENABLE TRIGGER, and are dropped by uninstall()", async () => {
  const { shop, app } = await withEvents();
  await app.cached(count);
  for (let i = 0; i < 3; i++) await window(shop, [app], { events: 500 });
  await untilWatched(shop, []);
  const logged = `SELECT count(*) FROM ${log} WHERE relation = 'events'::regclass`;
  const before = await shop.sql(logged);
  await shop.admin(`ALTER TABLE events ENABLE TRIGGER ALL; SET work_mem = 64; SET temp_file_limit = 0;
    INSERT INTO events SELECT -generate_series(1, 50000); TRUNCATE events`);
  expect(await shop.sql(logged)).toEqual(before);
  await app.queries.uninstall(["events"]);
  expect(await shop.sql("SELECT FROM pg_proc WHERE proname ~ '^ringcache_log'")).toEqual([]);
});

test("no ban lasts longer than a day", async () => {
  const { shop, app } = await withEvents();
  await app.cached(bySeven);
  await app.queries.close();
  const at_ms = Date.now() - 23 * 3_600_000;
  const bans = { "public.events": { at_ms, count: 30, cause: "removed" } };
  const row = { format: 1, process: "old", at_ms, except: [], needed: [], figures: {}, bans };
  await shop.sql(`INSERT INTO ${log} (xid, head) VALUES ('1', '${JSON.stringify(row)}')`);
  const first = await laptop(shop);
  await untilReason(first, count, removed);
  await first.review();
  await first.queries.close();
  await ageLedger(shop, 3_600_000);
  await (await laptop(shop)).cached(count);
});

test("only the worst table loses its triggers at first, and a window that pays restarts the count", async () => {
  const { shop, app } = await withEvents();
  for (const sql of [count, count, "TABLE jobs", "TABLE jobs"]) await app.rows(sql);
  await untilWatched(shop, ["events", "jobs"]);
  const writes = { events: 200, jobs: 600 };
  for (const each of [writes, writes, {}, writes, writes]) await window(shop, [app], each);
  await expectWatched(shop, ["events", "jobs"]);
  await window(shop, [app], writes);
  await untilWatched(shop, ["events"]);
  await window(shop, [app], { events: 200 });
  await expectWatched(shop, ["events"]);
});

test("a table keeps its triggers while the hits of another cluster pay for them", async () => {
  const { shop, app } = await withEvents();
  const reader = await laptop(shop);
  const slow = "SELECT count(*) FROM events, generate_series(1, 500000) WHERE id = 1";
  await shop.sql(insert);
  for (let i = 0; i < 5; i++) {
    for (let hits = 0; hits < 5; hits++) await reader.cached(slow);
    await window(shop, [reader, app], { events: 50 });
  }
  await expectWatched(shop, ["events"]);
  await reader.queries.close();
  await ageLedger(shop, 30_000);
  for (let i = 0; i < 3; i++) await window(shop, [app], { events: 50 });
  await untilWatched(shop, []);
});

test.for([
  "install() has added them",
  "install() has found them",
  "a migration has found them",
  "another cluster's reads name it",
])("a table that only costs time keeps its triggers if %s", async (why) => {
  const { shop, app } = await withEvents();
  if (why.includes("added")) await app.queries.install(["events"]);
  for (const sql of [count, count, "TABLE jobs", "TABLE jobs"]) await app.rows(sql);
  await untilWatched(shop, ["events", "jobs"]);
  if (why === "install() has found them") await shop.open({ tables: { events: ["id"] } }).install();
  if (why.includes("migration")) await shop.sql(shop.queries.installSql(["events"]));
  if (why.includes("reads")) {
    const other = await laptop(shop);
    await loads(other.queries, { events: true });
    await other.review();
  }
  for (let i = 0; i < 3; i++) await window(shop, [app], { events: 600, jobs: 200 });
  await untilWatched(shop, ["events"]);
});

test("reads bring a banned table's triggers back at once", async () => {
  const { shop, app } = await withEvents();
  await app.cached(count);
  for (let i = 0; i < 3; i++) await window(shop, [app], { events: 500 });
  await untilWatched(shop, []);
  await expect.poll(() => loads(app.queries, { events: true }), patiently).toBe(false);
  await expect
    .poll(() => app.queries.status().tables!.map(({ advice }) => advice), patiently)
    .toEqual([undefined]);
});

test("triggers are removed from a table that is never free of readers, and no reader fails", async () => {
  const { shop, app } = await withEvents();
  await shop.sql(insert);
  await app.cached(count);
  let isReading = true;
  const readers = [0, 1, 2, 3].map(async () => {
    const client = await shop.connect();
    while (isReading) await client.query("SELECT pg_sleep(0.01) FROM events LIMIT 1");
  });
  for (let i = 0; i < 3; i++) await window(shop, [app], { events: 500 });
  await untilWatched(shop, []).finally(() => (isReading = false));
  await Promise.all(readers);
});

test("a laptop without except adds no triggers to production's sessions, until nobody has renewed that except for three minutes", async () => {
  const shop = await empty();
  await shop.sql("CREATE TABLE sessions (id int)");
  const production = await attach(shop, { tables: "auto", except: ["sessions"] });
  await production.cached(bySeven);
  const excepts = async () => (await ledgerOf(shop)).flatMap(({ except }) => except);
  await expect.poll(excepts).toEqual([{ relation: "sessions" }]);
  // Pruning spares the row, and a renewal restores it after a crash.
  for (let i = 0; i < 3; i++) await shop.sql("SELECT ringcache.ringcache_prune('0 s', 1000)");
  expect(await excepts()).toHaveLength(1);
  await shop.sql(`TRUNCATE ${log}`);
  await production.review();

  const other = await laptop(shop);
  await untilReason(other, "TABLE sessions", "public.sessions is in the except of another process");
  await production.queries.close();
  await expectWatched(shop, ["products"]);
  await ageLedger(shop, 180_000);
  await other.cached("TABLE sessions");
  await other.review();
  expect([await excepts(), shop.warnings]).toEqual([[], []]);
});

test("each lasting reason for a table without triggers names its cause", async () => {
  const [shop, elsewhere] = [await empty(), await empty()];
  await shop.sql(`CREATE VIEW cheap AS TABLE products; CREATE TABLE sessions (id int); CREATE TABLE visits (id int);
    CREATE TABLE secrets (id int); ALTER TABLE secrets ENABLE ROW LEVEL SECURITY; CREATE SEQUENCE numbers;
    CREATE TABLE parts (id int) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parts DEFAULT`);
  await elsewhere.sql("CREATE TABLE remote (id int)");
  for (const tables of ["auto", ["products"]] as const) {
    const app = await attach(shop, { tables, ...(tables === "auto" && { except: ["sessions"] }) });
    await app.cached(bySeven);
    const other = await app.connect({ connectionString: elsewhere.urlFor() });
    await app.expectRefused("TABLE remote", "public.remote is in another database", other);
    await app.expectRefused("SELECT FROM products, cheap", "public.cheap is a view");
    await app.expectRefused("TABLE secrets", "public.secrets has row-level security");
    await app.expectRefused("TABLE numbers", "public.numbers is not an ordinary or partitioned table");
    await app.expectRefused("TABLE pg_am", "pg_catalog.pg_am is a system table");
    if (tables !== "auto") await app.expectRefused("TABLE visits", "visits is not a watched table");
    else {
      await app.expectRefused("TABLE sessions", "public.sessions is in except");
      await untilReason(app, "TABLE part", "public.part can be changed through a parent table");
      for (let id = 0; id < 4; id++)
        await app.rows({ text: "SELECT FROM products, visits WHERE visits.id = $1", values: [id] });
      expect(app.reasons()).toContain(
        "public.visits has no triggers, because the statement's values haven't repeated",
      );
      expect(app.reasons()).not.toContain("not a watched table");
    }
  }
});
