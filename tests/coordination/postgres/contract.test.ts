/** The contract suite on PostgreSQL, and what only this backend has to get right. */
import { types } from "pg";
import { afterAll, afterEach, describe, expect, it, onTestFinished } from "vitest";
import { systemRuntime as runtime } from "../../../src/base/runtime.ts";
import type { Bucket, Coordination, Presence } from "../../../src/coordination/coordination.ts";
import { connectPostgres, type PostgresOptions } from "../../../src/coordination/postgres/postgres.ts";
import { changesChannel } from "../../../src/coordination/postgres/statements.ts";
import { silentLog as log } from "../../../src/telemetry/log.ts";
import { bytes, Recorder, text, until, written } from "../../support/recorder.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { type PgBouncer, PostgresServer, password, startPgBouncer } from "../../support/servers/postgres.ts";
import { type CoordinationSetup, coordinationContract } from "../contract.ts";

const table = "ringcache.ringcache_state";
/** Far above what a busy machine needs. */
const requestTimeoutMs = 30_000;

let server: PostgresServer;
let transactionPooler: PgBouncer;
let sessionPooler: PgBouncer;
const opened: Coordination[] = [];

async function connect(url = server.url, options: Partial<PostgresOptions> = {}): Promise<Coordination> {
  const coordination = await connectPostgres({
    url,
    runtime,
    log,
    presenceGraceMs: 0,
    requestTimeoutMs,
    ...options,
  });
  opened.push(coordination);
  return coordination;
}

async function setUp(url: string): Promise<CoordinationSetup> {
  return {
    connect: () => connect(url),
    destroyBucket: async (name) => void (await server.sql(`DELETE FROM ${table} WHERE bucket = '${name}'`)),
    end: async () => {},
  };
}

/** A server that ends with the test. */
async function own(starting: Promise<PostgresServer>): Promise<PostgresServer> {
  const started = await starting;
  onTestFinished(() => started.stop());
  return started;
}

/** Creates the key `a` and updates it. Returns its last revision. */
async function writeTimes(bucket: Bucket, count: number, value = "1"): Promise<number> {
  let revision = written(await bucket.create("a", bytes(value)));
  for (let n = 1; n < count; n++) revision = written(await bucket.update("a", bytes(value), revision));
  return revision;
}

function sees(observer: Coordination, name: string, presence: Presence): Promise<void> {
  return until(async () => (await observer.seek(name, 500)) === presence, `${name} is ${presence}`);
}

function untilBlocked(sessions: number): Promise<void> {
  const blocked = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
  return until(async () => (await server.sql(blocked)).length >= sessions, "the writes wait for the lock");
}

beforeAllWith(["postgres", "pgbouncer"], async () => {
  server = await PostgresServer.start();
  transactionPooler = await startPgBouncer(server, "transaction");
  sessionPooler = await startPgBouncer(server, "session");
});
afterEach(async () => {
  for (const coordination of opened.splice(0)) await coordination.close();
  await server?.sql("DROP SCHEMA IF EXISTS ringcache CASCADE; ALTER ROLE app RESET ALL");
});
afterAll(async () => {
  await transactionPooler?.stop();
  await sessionPooler?.stop();
  await server?.stop();
});

coordinationContract("postgres", () => setUp(server.url), { ttl: false });
coordinationContract("postgres through PgBouncer", () => setUp(`${transactionPooler.url}?pgbouncer=true`), {
  ttl: false,
  presence: false,
});

describe("writes", () => {
  it("become visible in the order of their revisions, although an earlier one commits slowly", async () => {
    const [slow, fast, reader] = await Promise.all(
      [1, 2, 3].map(async () => (await connect()).openBucket("b")),
    );
    const seen = await new Recorder(reader!).isCurrent();
    // Holds the commit of the key `slow` back, after it has taken its revision.
    await server.sql(`
      CREATE FUNCTION ringcache.hold() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0
        AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
      CREATE CONSTRAINT TRIGGER hold AFTER INSERT ON ${table} INITIALLY DEFERRED
        FOR EACH ROW WHEN (NEW.key = 'slow') EXECUTE FUNCTION ringcache.hold()`);
    const admin = await server.admin();
    await admin.query("SELECT pg_advisory_lock(1)");
    const first = slow!.create("slow", bytes("1"));
    await untilBlocked(1);
    const createFast = (): Promise<unknown> => fast!.create("fast", bytes("1")).catch(createFast);
    const second = createFast();
    await untilBlocked(2);
    expect(await reader!.get("fast")).toBeUndefined();
    await admin.end();
    await Promise.all([first, second, seen.sees("fast=1")]);
    expect(seen.events).toEqual(["current", "slow=1", "fast=1"]);
  });

  it.each(["read committed", "serializable"])("of many nodes all reach a watcher under %s", async (level) => {
    await server.sql(`ALTER ROLE app SET default_transaction_isolation = '${level}'`);
    const pooler = await startPgBouncer(server, "transaction");
    onTestFinished(() => pooler.stop());
    const urls = [server.url, server.url, `${pooler.url}?pgbouncer=true`, `${pooler.url}?pgbouncer=true`];
    const buckets = await Promise.all(urls.map(async (url) => (await connect(url)).openBucket("b")));
    const seen = await new Recorder(buckets[0]!).isCurrent();
    await Promise.all(
      buckets.map(async (bucket, node) => {
        for (let n = 0; n < 50; n++) written(await bucket.create(`${node}-${n}`, bytes("1")));
      }),
    );
    await until(() => seen.changes.length === 200, "every key is delivered");
    expect(seen.changes.map(({ revision }) => revision)).toEqual(
      Array.from({ length: 200 }, (_, n) => n + 1),
    );
  });

  it("commit synchronously whatever the role's default, and leave a pooled session as it was", async () => {
    await server.sql("ALTER ROLE app SET synchronous_commit = off");
    const pooler = await startPgBouncer(server, "transaction");
    onTestFinished(() => pooler.stop());
    const bucket = await (await connect(`${pooler.url}?pgbouncer=true`)).openBucket("b");
    await server.sql(`
      CREATE FUNCTION ringcache.require_setting() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN ASSERT current_setting(''synchronous_commit'') = TG_ARGV[0]; RETURN NULL; END';
      CREATE TRIGGER at_start BEFORE UPDATE ON ${table} EXECUTE FUNCTION ringcache.require_setting('off');
      CREATE CONSTRAINT TRIGGER at_commit AFTER UPDATE ON ${table} INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION ringcache.require_setting('on')`);
    const revision = written(await bucket.create("a", bytes("1")));
    written(await bucket.update("a", bytes("2"), revision));
  });

  it("don't bloat the table, even without vacuum", async () => {
    const bucket = await (await connect()).openBucket("b");
    await server.sql(`ALTER TABLE ${table} SET (autovacuum_enabled = false)`);
    // As large as a member record. Without pruning, the row versions would take 2 MB.
    await writeTimes(bucket, 3_000, "x".repeat(600));
    const [row] = await server.sql(`SELECT pg_total_relation_size('${table}')::int AS bytes`);
    expect(row!.bytes).toBeLessThan(200_000);
  });

  it("notify other nodes, unless they are renewals", async () => {
    const isRenewal = (before: Uint8Array, after: Uint8Array): boolean => text(before) === text(after);
    const bucket = await (await connect()).openBucket("b", { isRenewal });
    const seen = await new Recorder(await (await connect()).openBucket("b")).isCurrent();
    const admin = await server.admin();
    onTestFinished(() => admin.end());
    const payloads: unknown[] = [];
    admin.on("notification", ({ payload }) => payloads.push(payload));
    await admin.query(`LISTEN ${changesChannel("ringcache")}`);
    const revision = await writeTimes(bucket, 10);
    await until(() => seen.changes.at(-1)?.revision === revision, "the last renewal is polled");
    written(await bucket.update("a", bytes("2"), revision));
    await admin.query(`NOTIFY ${changesChannel("ringcache")}, 'end'`);
    await until(() => payloads.includes("end"), "all notifications have arrived");
    expect(payloads).toEqual(["b", "b", "end"]);
  });

  it("fail without effect while the table is locked, and keep their session", async () => {
    const coordination = await connect();
    const bucket = await coordination.openBucket("b");
    const admin = await server.admin();
    await admin.query(`BEGIN; LOCK ${table}`);
    await expect(bucket.create("a", bytes("1"))).rejects.toMatchObject({
      code: "COORDINATION_UNAVAILABLE",
      outcome: "none",
      message: expect.stringContaining("lock timeout"),
    });
    expect(coordination.status).toBe("connected");
    await admin.end();
    written(await bucket.create("a", bytes("1")));
  });
});

describe("the table", () => {
  it("is created once by nodes that start together", async () => {
    for (let round = 0; round < 5; round++) {
      await server.sql("DROP SCHEMA IF EXISTS ringcache CASCADE");
      const nodes = await Promise.all(Array.from({ length: 8 }, () => connect()));
      const buckets = await Promise.all(nodes.map((node) => node.openBucket("b")));
      expect(new Set(buckets.map(({ generation }) => generation)).size).toBe(1);
      await Promise.all(nodes.map((node) => node.close()));
    }
  });

  it.each(["DROP SCHEMA ringcache CASCADE", `DROP TABLE ${table}`, `TRUNCATE ${table}`])(
    "begins a new generation after %s",
    async (sql) => {
      const buckets = await Promise.all([1, 2].map(async () => (await connect()).openBucket("b")));
      await writeTimes(buckets[0]!, 1);
      const watches = await Promise.all(buckets.map((bucket) => new Recorder(bucket).isCurrent()));
      await server.sql(sql);
      for (const seen of watches) await seen.sees("lost");
      await writeTimes(buckets[0]!, 1, "2");
      await watches[1]!.sees("a=2");
      expect(watches[1]!.events).toEqual(["a=1", "current", "lost", "a=2"]);
    },
  );

  it("is read correctly whatever the role's output settings and the application's type parsers", async () => {
    await server.sql("ALTER ROLE app SET bytea_output = escape; ALTER ROLE app SET search_path = ''");
    for (const oid of [types.builtins.BOOL, types.builtins.INT8, types.builtins.TEXT]) {
      const parser = types.getTypeParser(oid);
      types.setTypeParser(oid, () => "overridden");
      onTestFinished(() => types.setTypeParser(oid, parser));
    }
    const bucket = await (await connect()).openBucket("b");
    const revision = await writeTimes(bucket, 2, "\\ü");
    expect(await bucket.get("a")).toEqual({ key: "a", value: bytes("\\ü"), revision });
  });
});

it.each([
  { kind: "a logged", walLevel: "replica", persistence: "p" },
  { kind: "an unlogged", walLevel: "logical", persistence: "u" },
])(
  "with $kind table, nodes try the next host when their pooler switches to a standby",
  async ({ walLevel, persistence }) => {
    const primary = await own(PostgresServer.start({ settings: [`wal_level = ${walLevel}`] }));
    await (await connect(primary.url)).close();
    expect(await primary.sql(`SELECT relpersistence FROM pg_class WHERE oid = '${table}'::regclass`)).toEqual(
      [{ relpersistence: persistence }],
    );
    const standby = await own(primary.startStandby());
    const pooler = await startPgBouncer(primary, "transaction");
    onTestFinished(() => pooler.stop());
    const url = `postgres://app:${password}@127.0.0.1:${pooler.port},127.0.0.1:${primary.port}/app?pgbouncer=true`;
    const reader = await (await connect(url)).openBucket("b");
    const writer = await (await connect(url)).openBucket("b");
    const revision = await writeTimes(writer, 1);

    pooler.redirect(standby);
    const attempt = <T>(request: Promise<T>): Promise<T | string> => request.catch(String);
    const polling = { timeout: 15_000 };
    await expect.poll(() => attempt(connect(`${pooler.url}?pgbouncer=true`)), polling).toContain("standby");
    await expect
      .poll(() => attempt(writer.update("a", bytes("2"), revision)), polling)
      .toMatchObject({ written: true });
    await expect.poll(() => attempt(reader.get("a")), polling).toMatchObject({ value: bytes("2") });
  },
);

describe("a server that", () => {
  it.each(["terminate", "kill"] as const)("restarts after %s keeps its generation", async (end) => {
    const restarting = await own(PostgresServer.start());
    const coordination = await connect(restarting.url);
    const statuses: string[] = [];
    coordination.onStatus((status) => statuses.push(status));
    const bucket = await coordination.openBucket("b");
    const revision = await writeTimes(bucket, 1);
    const seen = await new Recorder(bucket).isCurrent();
    await restarting[end]();
    await restarting.restart();
    const other = await (await connect(restarting.url)).openBucket("b");
    written(await other.update("a", bytes("2"), revision));
    await seen.sees("a=2");
    expect(seen.events).toEqual(["a=1", "current", "a=2"]);
    expect(statuses).toEqual(["disconnected", "connected"]);
  });

  it("freezes makes a write's outcome unknown, and is then treated as disconnected", async () => {
    const pausing = await own(PostgresServer.start());
    const coordination = await connect(pausing.url, { requestTimeoutMs: 2_000 });
    const bucket = await coordination.openBucket("b");
    await pausing.pause();
    const timeout = { code: "COORDINATION_TIMEOUT" };
    await expect(bucket.create("a", bytes("1"))).rejects.toMatchObject({ ...timeout, outcome: "unknown" });
    await until(() => coordination.status === "disconnected", "the unresponsive server is detected");
    await expect(bucket.create("b", bytes("1"))).rejects.toMatchObject({ ...timeout, outcome: "none" });
    expect(await coordination.seek("anybody", 1_000)).toBe("unknown");
    pausing.resume();
    await until(() => coordination.status === "connected", "connected again");
    expect(await bucket.get("b")).toBeUndefined();
  });

  it("was a standby begins a new generation when promoted, even for a node that saw no later revision", async () => {
    const primary = await own(PostgresServer.start());
    const founder = await connect(primary.url);
    const revision = await writeTimes(await founder.openBucket("b"), 3);
    await founder.close();
    const standby = await own(primary.startStandby());
    await expect(connect(standby.url)).rejects.toMatchObject({
      code: "COORDINATION_UNAVAILABLE",
      message: expect.stringContaining("standby or read-only"),
    });
    const url = `postgres://app:${password}@127.0.0.1:${standby.port},127.0.0.1:${primary.port}/app`;
    const bucket = await (await connect(url)).openBucket("b");
    const seen = await new Recorder(bucket).isCurrent();
    await primary.kill();
    await standby.promote();
    await seen.sees("lost");
    expect(await bucket.update("a", bytes("2"), revision)).toEqual({ written: false });
    expect(await bucket.get("a")).toBeUndefined();
  });

  it("is restored from a copy of its files begins a new generation", async () => {
    const original = await own(PostgresServer.start());
    const bucket = await (await connect(original.url)).openBucket("b");
    const revision = await writeTimes(bucket, 1);
    const restored = await own(original.copy());
    const seen = await new Recorder(bucket).isCurrent();
    written(await bucket.update("a", bytes("2"), revision));
    await original.kill();
    await restored.restart(original.port);
    await seen.sees("lost");
    expect(await bucket.get("a")).toBeUndefined();
  });

  it("forbids the WAL functions, as Aurora does, works without them", async () => {
    await server.sql("REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn FROM PUBLIC");
    onTestFinished(
      async () => void (await server.sql("GRANT EXECUTE ON FUNCTION pg_current_wal_lsn TO PUBLIC")),
    );
    const bucket = await (await connect()).openBucket("b");
    await writeTimes(bucket, 2);
    const seen = await new Recorder(bucket).isCurrent();
    await server.sql(`UPDATE ${table} SET revision = 1`);
    await seen.sees("lost");
  });
});

describe("presence", () => {
  const sessionsOf = (name: string): string => `FROM pg_stat_activity WHERE application_name = '${name}'`;

  it("is unknown, not present, for a session that holds the lock but doesn't answer", async () => {
    const [node, observer] = [await connect(`${server.url}?application_name=silent`), await connect()];
    node.answerAs("node");
    await sees(observer, "node", "present");
    const [row] = await server.sql<{ pid: number }>(`SELECT pid ${sessionsOf("silent")}`);
    process.kill(row!.pid, "SIGSTOP");
    try {
      await sees(observer, "node", "unknown");
    } finally {
      process.kill(row!.pid, "SIGCONT");
    }
    await sees(observer, "node", "present");
  });

  it("is unknown after a restart, until the node has answered again", async () => {
    const restarting = await own(PostgresServer.start());
    const options = { presenceGraceMs: 3_600_000 };
    const observer = await connect(restarting.url, options);
    expect(await observer.seek("node", 5_000)).toBe("unknown");
    const node = await connect(restarting.url, options);
    const silence = node.answerAs("node");
    await sees(observer, "node", "present");
    await restarting.restart();
    await until(async () => {
      const presence = await observer.seek("node", 100);
      expect(presence).not.toBe("absent");
      return presence === "present";
    }, "the node answers again");
    silence();
    await sees(observer, "node", "absent");
  });

  it("is unknown after the observer lost its own session, as others may have lost theirs", async () => {
    const [row] = await server.sql(
      "SELECT extract(epoch FROM now() - pg_postmaster_start_time()) AS seconds",
    );
    // The server has been up for longer than the grace period.
    const presenceGraceMs = Number(row!.seconds) * 1_000 - 100;
    const clock = { offsetMs: 0 };
    const frozen = { ...runtime, monotonicMs: () => clock.offsetMs };
    const observer = await connect(`${server.url}?application_name=observer`, {
      presenceGraceMs,
      runtime: frozen,
    });
    expect(await observer.seek("node", 5_000)).toBe("absent");
    const statuses: string[] = [];
    observer.onStatus((status) => statuses.push(status));
    await server.sql(`SELECT pg_terminate_backend(pid) ${sessionsOf("observer")}`);
    await until(() => statuses.includes("connected"), "connected again");
    expect(await observer.seek("node", 5_000)).toBe("unknown");
    clock.offsetMs += presenceGraceMs;
    expect(await observer.seek("node", 5_000)).toBe("absent");
  });

  it("is always unknown through a transaction pooler, which is detected and reported", async () => {
    const pooled = await connect(transactionPooler.url);
    expect(pooled.warnings).toEqual([expect.stringContaining("transaction pooler")]);
    expect(await pooled.seek("nobody", 5_000)).toBe("unknown");
  });

  it("of a node behind a transaction pooler is unknown to a direct node, also after a wipe", async () => {
    const [pooled, direct] = [await connect(transactionPooler.url), await connect()];
    const silence = pooled.answerAs("pooled");
    const seen = await new Recorder(await pooled.openBucket("b")).isCurrent();
    expect(await direct.seek("pooled", 5_000)).toBe("unknown");
    await server.sql(`TRUNCATE ${table}`);
    await seen.sees("lost");
    await sees(direct, "pooled", "unknown");
    silence();
    await sees(direct, "pooled", "absent");
  });

  it("works through a session pooler", async () => {
    const [node, observer] = [await connect(sessionPooler.url), await connect(sessionPooler.url)];
    expect(node.warnings).toEqual([]);
    node.answerAs("node");
    await sees(observer, "node", "present");
    await node.close();
    await sees(observer, "node", "absent");
  });
});
