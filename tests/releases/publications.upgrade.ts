/** The application's logical replication, to a real subscriber, beside tables of this release and of 0.4.0. */
import { afterAll, afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { type Runtime, systemRuntime } from "../../src/base/runtime.ts";
import type { Coordination } from "../../src/coordination/coordination.ts";
import { connectPostgres } from "../../src/coordination/postgres/postgres.ts";
import { setupSql } from "../../src/coordination/postgres/schema.ts";
import { silentLog as log } from "../../src/telemetry/log.ts";
import { expectEntries, writeEntries } from "../support/clients/numbered-entries.ts";
import { Cluster, settled } from "../support/processes/node-process.ts";
import { bytes, Recorder, until, written } from "../support/recorder.ts";
import { beforeAllWith } from "../support/requirements.ts";
import { PostgresServer, password, startPgBouncer } from "../support/servers/postgres.ts";
import { programOf, releases } from "./releases.ts";

const table = "ringcache.ringcache_state";
const settings = ["wal_level = logical"];
/** Shortens the interval between checks for publications. */
const hurried: Runtime = {
  ...systemRuntime,
  after: (delayMs, callback) => systemRuntime.after(delayMs === 30_000 ? 500 : delayMs, callback),
};

let publisher: PostgresServer;
let subscriber: PostgresServer;
const opened: Coordination[] = [];

beforeAllWith(["postgres", "pgbouncer"], async () => {
  publisher = await PostgresServer.start({ settings });
  subscriber = await PostgresServer.start({ settings: ["wal_retrieve_retry_interval = 200ms"] });
});
beforeEach(async () => {
  for (const server of [publisher, subscriber])
    await server.sql("CREATE TABLE orders (id serial PRIMARY KEY)");
});
afterEach(async () => {
  for (const coordination of opened.splice(0)) await coordination.close();
  await subscriber.sql("DROP SUBSCRIPTION IF EXISTS reports");
  for (const server of [publisher, subscriber])
    await server.sql(
      "DROP PUBLICATION IF EXISTS everything; DROP TABLE orders; DROP SCHEMA IF EXISTS ringcache CASCADE",
    );
});
afterAll(async () => {
  await subscriber?.stop();
  await publisher?.stop();
});

async function connect(url = publisher.url, runtime = systemRuntime): Promise<Coordination> {
  const coordination = await connectPostgres({ url, runtime, log, requestTimeoutMs: 20_000 });
  opened.push(coordination);
  return coordination;
}

async function write(coordination: Coordination): Promise<void> {
  const bucket = await coordination.openBucket("b");
  written(await bucket.create(systemRuntime.randomBytes(8).toString("hex"), bytes("1")));
}

async function subscribe(): Promise<void> {
  await publisher.sql("CREATE PUBLICATION everything FOR ALL TABLES");
  const source = `host=${publisher.folder} port=${publisher.port} user=postgres dbname=app`;
  // An initial copy would deliver rows even if the stream of changes had stalled.
  await subscriber.sql(
    `CREATE SUBSCRIPTION reports CONNECTION '${source}' PUBLICATION everything WITH (copy_data = false)`,
  );
}

async function expectReplication(): Promise<void> {
  const [order] = await publisher.sql("INSERT INTO orders DEFAULT VALUES RETURNING id");
  await expect.poll(() => subscriber.sql("SELECT id FROM orders")).toContainEqual(order);
}

async function isLogged(server: PostgresServer): Promise<boolean> {
  return (
    (await server.sql(`SELECT FROM pg_class WHERE oid = '${table}'::regclass AND relpersistence = 'p'`))
      .length > 0
  );
}

const sqlIn = (message: string): string => message.split(/run(?: there)?: /)[1]!;
const createLoggedAsAdmin = (): Promise<unknown> =>
  publisher.sql(`${setupSql("ringcache", "app")} ALTER TABLE ${table} SET LOGGED`);

test("a publication of all tables keeps replicating when ringcache starts, and when it recreates its table", async () => {
  await subscribe();
  const coordination = await connect();
  await write(coordination);
  await expectReplication();
  await publisher.sql("DROP SCHEMA ringcache CASCADE");
  await write(coordination);
  await expectReplication();
  expect(coordination.warnings).toEqual([]);
});

test.each(["ringcache", "an administrator"])(
  "a later publication omits the table that %s created",
  async (creator) => {
    if (creator !== "ringcache") await publisher.sql(setupSql("ringcache", "app"));
    const coordination = await connect();
    await subscribe();
    await write(coordination);
    await expectReplication();
  },
);

test("the table that a 0.4.0 node has created leaves the publication, and the cluster survives a database crash", async () => {
  const cluster = new Cluster(publisher.url, ["--partitions", "16"]);
  try {
    await subscribe();
    const old = await cluster.spawn("old", { script: programOf(releases[3].commit) }).serving();
    await expect.poll(() => subscriber.output).toMatch(/ERROR: .*ringcache.* does not exist/);
    await old.terminate();
    const current = await cluster.start("new");
    const nodes = [current, await cluster.start("other")];
    await settled(nodes);
    await writeEntries(current, 0);
    await subscriber.sql(
      sqlIn((await current.logged("store-published", 60_000, ({ msg }) => msg.includes("now unlogged"))).msg),
    );
    await expectReplication();
    const restorations = () => nodes.flatMap((node) => node.events("table-restored"));
    expect(restorations()).toEqual([]);
    expect(nodes.flatMap((node) => node.events("settings-differ"))).toEqual([]);
    await subscriber.sql("DROP SCHEMA ringcache CASCADE");
    await publisher.kill();
    await publisher.restart();
    await expect.poll(restorations).not.toEqual([]);
    await settled(nodes);
    for (const node of nodes) await expectEntries(node, 0);
    await expectReplication();
  } finally {
    await cluster.end();
  }
});

test("a role that can't unpublish an unused table is refused with the remedy, before it writes", async () => {
  await subscribe();
  await createLoggedAsAdmin();
  const error = await connect().then(
    () => expect.unreachable(),
    (thrown: Error) => thrown,
  );
  expect(error).toMatchObject({
    code: "COORDINATION_REFUSED",
    message: expect.stringContaining("publication everything"),
  });
  await publisher.sql(sqlIn(error.message));
  await write(await connect());
  await expectReplication();
});

test.each(["ALL TABLES", `TABLE ${table}`])(
  "nodes warn until an administrator takes a table in use out of a publication for %s",
  async (what) => {
    await createLoggedAsAdmin();
    const running = await connect(publisher.url, hurried);
    await write(running);
    expect(running.warnings).toEqual([]);
    await publisher.sql(`CREATE PUBLICATION everything FOR ${what}`);
    await expect.poll(() => running.warnings).toEqual([expect.stringContaining("publication everything")]);
    expect((await connect()).warnings).toEqual(running.warnings);
    await publisher.sql(sqlIn(running.warnings![0]!));
    await expect.poll(() => running.warnings).toEqual([]);
  },
);

test("the table is made unlogged only after a dump has released its lock, also through a pooler", async () => {
  const pooler = await startPgBouncer(publisher, "transaction");
  const dump = await publisher.admin();
  onTestFinished(() => pooler.stop());
  await write(await connect());
  await publisher.sql(`ALTER TABLE ${table} SET LOGGED`);
  try {
    await dump.query(`BEGIN; LOCK ${table} IN ACCESS SHARE MODE`);
    await write(await connect(pooler.url, hurried));
    expect(await isLogged(publisher)).toBe(true);
  } finally {
    await dump.end();
  }
  await expect.poll(() => isLogged(publisher)).toBe(false);
});

test("the table is logged until wal_level is raised, and then survives restarts but not a promotion", async () => {
  const primary = await PostgresServer.start();
  onTestFinished(() => primary.stop());
  const standby = await primary.startStandby();
  onTestFinished(() => standby.stop());
  const coordination = await connect(
    `postgres://app:${password}@127.0.0.1:${standby.port},127.0.0.1:${primary.port}/app`,
  );
  const bucket = await coordination.openBucket("b");
  written(await bucket.create("a", bytes("1")));
  const seen = await new Recorder(bucket).isCurrent();
  expect(await isLogged(primary)).toBe(true);
  await standby.sql("ALTER SYSTEM SET wal_retrieve_retry_interval = 200");
  await standby.restart();
  await primary.sql("ALTER SYSTEM SET wal_level = logical");
  await primary.restart();
  await until(
    () =>
      isLogged(standby).then(
        (logged) => !logged,
        () => false,
      ),
    "the table is unlogged",
    20_000,
  );
  await standby.run("pg_dump", "-f", "dump.sql", standby.url);
  await primary.restart();
  await expect.poll(() => bucket.get("a")).toMatchObject({ value: bytes("1") });
  expect(seen.events).toEqual(["a=1", "current"]);
  await primary.kill();
  await standby.promote();
  await seen.sees("lost");
  await write(coordination);
});
