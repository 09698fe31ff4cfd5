/** Sharing the application's database: its schemas, dumps, migrations, timeouts, limits and vacuum. */
import { afterAll, afterEach, expect, onTestFinished, test } from "vitest";
import { systemRuntime as runtime, sleep } from "../../../src/base/runtime.ts";
import type { Coordination } from "../../../src/coordination/coordination.ts";
import { connectPostgres } from "../../../src/coordination/postgres/postgres.ts";
import { openSession } from "../../../src/coordination/postgres/session.ts";
import { parsePostgresUrl } from "../../../src/coordination/postgres/url.ts";
import { silentLog as log } from "../../../src/telemetry/log.ts";
import { Cluster, type NodeProcess } from "../../support/processes/node-process.ts";
import { bytes, Recorder, written } from "../../support/recorder.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { PostgresServer, password, startPgBouncer, urlOf } from "../../support/servers/postgres.ts";

const table = "ringcache.ringcache_state";
const sessions = "FROM pg_stat_activity WHERE application_name = 'ringcache'";

let server: PostgresServer;
const opened: Coordination[] = [];

beforeAllWith(["postgres", "pgbouncer"], async () => {
  server = await PostgresServer.start();
});
afterEach(async () => {
  for (const coordination of opened.splice(0)) await coordination.close();
  await server?.sql("DROP SCHEMA IF EXISTS ringcache CASCADE; ALTER ROLE app RESET ALL");
});
afterAll(() => server?.stop());

async function connect(url = server.url, requestTimeoutMs = 30_000): Promise<Coordination> {
  const coordination = await connectPostgres({ url, runtime, log, requestTimeoutMs });
  opened.push(coordination);
  return coordination;
}

/** A connection that watches a bucket. `write` returns all that the watch has seen, up to that write. */
async function watching(
  url = server.url,
): Promise<{ seen: Recorder; write(key: string): Promise<readonly string[]> }> {
  const bucket = await (await connect(url)).openBucket("b");
  const seen = await new Recorder(bucket).isCurrent();
  return {
    seen,
    async write(key) {
      written(await bucket.create(key, bytes("1")));
      await seen.sees(`${key}=1`);
      return seen.events;
    },
  };
}

test("a migration tool finds nothing of ringcache in the application's schema, and may reset it", async () => {
  const { write } = await watching(`${server.url}?schema=public`);
  // Without CASCADE, this fails if the schema has any object.
  await server.sql("DROP SCHEMA public; CREATE SCHEMA public AUTHORIZATION app");
  expect(await write("a")).toEqual(["current", "a=1"]);
});

test("a node carries on after its database is dropped and created again", async () => {
  await server.sql("CREATE DATABASE scratch OWNER app");
  const { seen, write } = await watching(urlOf(server.port, "app", "scratch"));
  await server.sql("DROP DATABASE scratch WITH (FORCE)");
  await server.sql("CREATE DATABASE scratch OWNER app");
  await seen.sees("lost");
  expect(await write("a")).toEqual(["current", "lost", "a=1"]);
});

test("the application's role can dump its database, and restore it, while a node runs", async () => {
  const { seen, write } = await watching();
  await server.run("pg_dump", "-Fd", "--jobs=2", "-f", "dump", server.url);
  await server.run("pg_restore", "--clean", "--if-exists", "--single-transaction", "-d", server.url, "dump");
  await seen.sees("lost");
  expect(await write("a")).toEqual(["current", "lost", "a=1"]);
});

test("a backup role without access to the table must exclude the schema", async () => {
  await server.sql(`CREATE ROLE backup LOGIN PASSWORD '${password}'`);
  await connect();
  const dump = ["-f", "backup.sql", "-d", urlOf(server.port, "backup")];
  await expect(server.run("pg_dump", ...dump)).rejects.toThrow("permission denied for schema ringcache");
  await server.run("pg_dump", "--exclude-schema=ringcache", ...dump);
});

test("the locks of a dump and of vacuum block no write, and a node holds back no vacuum", async () => {
  const { write } = await watching();
  const other = await server.admin();
  await other.query(
    `BEGIN; LOCK ${table} IN ACCESS SHARE MODE; LOCK ${table} IN SHARE UPDATE EXCLUSIVE MODE`,
  );
  await write("a").finally(() => other.end());
  await server.sql(`VACUUM FULL ${table}`);
  expect(await write("b")).toEqual(["current", "a=1", "b=1"]);
  await expect
    .poll(() => server.sql(`SELECT state, backend_xmin ${sessions}`))
    .toEqual([{ state: "idle", backend_xmin: null }]);
});

test("the role's timeouts don't end a node's session or its statements", async () => {
  const timeouts = await server.sql(
    "SELECT name FROM pg_settings WHERE name ~ '^(idle.*session|statement|transaction|lock)_timeout$'",
  );
  for (const { name } of timeouts) await server.sql(`ALTER ROLE app SET ${name} = '1s'`);
  const { client } = await openSession(parsePostgresUrl(server.url), runtime);
  onTestFinished(() => client.close(runtime));
  await sleep(runtime, 1_100);
  expect(await client.query("SELECT pg_sleep(1.1)")).toHaveLength(1);
});

test("a node needs one connection, and reports a connection limit as temporary", async () => {
  await server.sql(`CREATE ROLE single LOGIN PASSWORD '${password}' CONNECTION LIMIT 1 IN ROLE app`);
  const url = urlOf(server.port, "single");
  await (await watching(url)).write("a");
  await expect(connect(url)).rejects.toMatchObject({
    code: "COORDINATION_UNAVAILABLE",
    message: expect.stringContaining("too many connections"),
  });
});

test("behind a pooler, reconnects don't pile up server connections while a migration locks the table", async () => {
  const pooler = await startPgBouncer(server, "transaction");
  onTestFinished(() => pooler.stop());
  const coordination = await connect(`${pooler.url}?pgbouncer=true`, 2_000);
  const bucket = await coordination.openBucket("b");
  const migration = await server.admin();
  try {
    await migration.query(`BEGIN; LOCK ${table}`);
    await expect.poll(() => bucket.get("a").catch(String)).toMatch(/Cannot connect.*lock timeout/);
    // The statement that the node gave up on, and its current attempt to reconnect.
    expect((await server.sql(`SELECT ${sessions} AND wait_event_type = 'Lock'`)).length).toBeLessThanOrEqual(
      2,
    );
  } finally {
    await migration.end();
  }
  await expect.poll(() => coordination.status).toBe("connected");
  written(await bucket.create("a", bytes("1")));
});

test.each([
  ["", "", "public"],
  ["schema=public", "", "public"],
  ["schema=Prod", "", "Prod"],
  ["search_path=Prod,public", "", "prod"],
  ["currentSchema=prod", "", "prod"],
  ["options=-c%20search_path%3Dprod", "", "prod"],
  ["options=--search-path%3Dpublic,prod", "", "public,prod"],
  ["", '"Prod", public', "Prod"],
  ["", '"$user", public, extensions', "public,extensions"],
  ["schema=public", '"$user", public, extensions', "public,extensions"],
])(
  "with ?%s and the role's search_path %j, the application's schema is %s",
  async (query, path, expected) => {
    if (path !== "") await server.sql(`ALTER ROLE app SET search_path = ${path}`);
    expect((await connect(`${server.url}?${query}`)).applicationSchema).toBe(expected);
  },
);

test("a schema named after the role is the application's schema", async () => {
  await server.sql(`CREATE ROLE qa LOGIN PASSWORD '${password}' IN ROLE app; CREATE SCHEMA AUTHORIZATION qa`);
  expect((await connect(urlOf(server.port, "qa"))).applicationSchema).toBe("qa");
});

test("members and clients whose URLs differ in ?schema warn that they share a cache, until platform separates them", async () => {
  const cluster = new Cluster(server.url, ["--partitions", "4"]);
  onTestFinished(() => cluster.end());
  const start = (id: string, schema: string, ...args: string[]): Promise<NodeProcess> =>
    cluster.spawn(id, { nats: `${server.url}?schema=${schema}`, args }).serving();
  const prod = await start("a", "prod");
  await prod.http.set("key", "of prod");
  const client = await start("c", "qa", "--role", "client", "--backups", "2");
  await client.logged("settings-differ");
  expect(client.events("settings-differ")).toMatchObject([
    { setting: "schema", values: "prod on a, qa on c" },
  ]);
  await client.terminate();
  const staging = await start("b", "staging");
  for (const node of [prod, staging]) {
    const { msg } = await node.logged("settings-differ");
    expect(msg).toMatch(
      /schema or search_path differs: prod on a, staging on b.*share one cache.*--platform/,
    );
    expect((await node.status()).warnings).toContain(msg);
  }
  expect((await staging.http.get("key")).body).toMatchObject({ value: "of prod" });
  await staging.terminate();
  await prod.logged("settings-agree");
  const separate = await start("b", "staging", "--platform", "staging");
  expect((await separate.http.get("key")).status).toBe(404);
  expect(separate.events("settings-differ")).toEqual([]);
});
