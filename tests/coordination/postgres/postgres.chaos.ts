/** Typical production incidents of a PostgreSQL server, under load. No live node may be declared dead. */
import { expect, onTestFinished, test } from "vitest";
import { lightLoad, onStage, pause, type Stage } from "../../support/chaos/stage.ts";
import {
  Cluster,
  eventually,
  type NodeProcess,
  Program,
  settled,
} from "../../support/processes/node-process.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { PostgresServer, password, startPgBouncer, urlOf } from "../../support/servers/postgres.ts";
import { startPostgresStore, type TestStore } from "../../support/servers/test-store.ts";

const leaseMs = 3_000;
/** Only distinguishes a hung partition from a busy machine. */
const gapMsMax = 10_000;
const sessionsOfNodes = "FROM pg_stat_activity WHERE application_name = 'ringcache'";

beforeAllWith(["postgres", "pgbouncer"], () => {});

/** Runs a scenario on `server`, which nodes reach at `url`. */
function scenario(
  title: string,
  server: TestStore,
  faults: (stage: Stage) => Promise<readonly NodeProcess[]>,
  url = server.url,
): Promise<void> {
  const store = async (): Promise<TestStore> => ({
    url,
    get output() {
      return server.output;
    },
    terminate: () => server.terminate(),
    destroy: () => server.destroy(),
    restart: () => server.restart(),
    stop: () => server.stop(),
  });
  return onStage({ title: `PostgreSQL: ${title}`, ...lightLoad, gapMsMax, store }, faults);
}

async function expectStatus(stage: Stage, coordination: string): Promise<void> {
  for (const node of stage.nodes) {
    const matches = (status: { coordination: string }): boolean => status.coordination === coordination;
    await eventually(() => node.status(), matches, `${node.id} is ${coordination}`);
  }
}

/** Waits until every lease from before the fault has expired. */
async function expectNobodyDead(stage: Stage): Promise<NodeProcess[]> {
  await expectStatus(stage, "connected");
  await pause(leaseMs * 1.5);
  for (const node of stage.nodes) {
    for (const event of ["peer-process-gone", "node-died", "fenced"]) expect(node.events(event)).toEqual([]);
    expect(node.stdout + node.stderr).not.toMatch(new RegExp(`${password}|NATS`));
  }
  return stage.nodes;
}

/** Kills a node. Returns the survivors and the proof by which they declared it dead. */
async function killOne(stage: Stage): Promise<{ survivors: NodeProcess[]; proof: unknown }> {
  const victim = await stage.notCoordinator();
  await stage.kill(victim);
  const survivors = stage.others(victim).map(({ node }) => node);
  const deaths = async () => survivors.flatMap((node) => node.events("node-died"));
  const [death] = await eventually(deaths, ({ length }) => length > 0, `${victim.id} is declared dead`);
  return { survivors, proof: death!.proof };
}

test.concurrent("no node is declared dead when PostgreSQL restarts, crashes or freezes", async () => {
  const server = await startPostgresStore();
  await scenario("restarts, a crash and a freeze", server, async (stage) => {
    await server.restart();
    await expectStatus(stage, "connected");
    await server.kill();
    await server.restart();
    await expectStatus(stage, "connected");
    await server.pause();
    await expectStatus(stage, "disconnected");
    server.resume();
    for (const node of stage.nodes) expect(node.events("table-restored")).toEqual([]);
    return expectNobodyDead(stage);
  });
});

test.concurrent("sessions are terminated, one at a time and all at once", async () => {
  const server = await startPostgresStore();
  await scenario("terminated sessions", server, async (stage) => {
    for (let round = 0; round < 12; round++) {
      const limit = round % 3 === 0 ? "ALL" : "1";
      await server.sql(
        `SELECT pg_terminate_backend(pid) FROM (SELECT pid ${sessionsOfNodes} LIMIT ${limit}) s`,
      );
      await pause(400);
    }
    for (const node of stage.nodes) await node.logged("store-reconnected");
    return expectNobodyDead(stage);
  });
});

test.concurrent("idle_session_timeout ends no session, and a crash is still proven", async () => {
  const server = await startPostgresStore();
  // The setting exists from version 14.
  const hasTimeout =
    (await server.sql("SELECT FROM pg_settings WHERE name = 'idle_session_timeout'")).length > 0;
  if (hasTimeout) await server.sql("ALTER ROLE app SET idle_session_timeout = '300ms'");
  await scenario("idle_session_timeout", server, async (stage) => {
    for (const node of await expectNobodyDead(stage)) expect(node.events("store-disconnected")).toEqual([]);
    const { survivors, proof } = await killOne(stage);
    expect(proof).toBe("process");
    return survivors;
  });
});

test.concurrent("the primary fails, and a lagging standby is read-only until it is promoted", async () => {
  const primary = await startPostgresStore();
  const standby = await primary.startStandby();
  try {
    await scenario("promotion of a lagging standby", primary, async (stage) => {
      await standby.stopReplication();
      // The standby misses this node and the maps that give it partitions.
      const fourth = await stage.spawn("node-4").serving();
      await settled([...stage.nodes, fourth]);
      const { epoch } = await fourth.status();
      await primary.kill();
      await standby.restart(primary.port);
      await fourth.logged("heartbeat-unanswered", 30_000, ({ error }) =>
        /standby or read-only/.test(String(error)),
      );
      await expectStatus(stage, "disconnected");
      await standby.promote();
      await eventually(
        () => fourth.status(),
        (status) => status.epoch >= epoch + 1_000,
        "the partition map is restored",
      );
      await expectNobodyDead(stage);
      expect(fourth.events("fenced")).toEqual([]);
      return [...stage.nodes, fourth];
    });
  } finally {
    await standby.stop();
  }
});

test.concurrent("through PgBouncer in transaction mode, status warns and leases detect a crash", async () => {
  const server = await startPostgresStore();
  const pooler = await startPgBouncer(server, "transaction");
  const faults = async (stage: Stage): Promise<NodeProcess[]> => {
    expect((await stage.nodes[0]!.status()).warnings).toContainEqual(
      expect.stringContaining("transaction pooler"),
    );
    await server.restart();
    await expectNobodyDead(stage);
    const { survivors, proof } = await killOne(stage);
    expect(proof).toBe("lease");
    return survivors;
  };
  await scenario("PgBouncer in transaction mode", server, faults, pooler.url).finally(() => pooler.stop());
});

test.concurrent("a role without CREATE works with the printed SQL, and survives a TRUNCATE", async () => {
  const server = await startPostgresStore();
  await server.sql(`CREATE ROLE limited LOGIN PASSWORD '${password}'`);
  const url = urlOf(server.port, "limited");
  const refused = new Program(["start", "--coordination", url, "--http", "127.0.0.1:0"]);
  expect((await refused.exited).code).toBe(1);
  await server.sql(/CREATE SCHEMA.*;/s.exec(refused.stderr)![0]);
  const faults = async (stage: Stage): Promise<NodeProcess[]> => {
    await server.sql("TRUNCATE ringcache.ringcache_state");
    const restorations = async () => stage.nodes.flatMap((node) => node.events("table-restored"));
    await eventually(restorations, ({ length }) => length > 0, "the partition map is restored");
    return expectNobodyDead(stage);
  };
  await scenario("a role without CREATE", server, faults, url);
});

test("through a pooler, `recover --cluster` refuses while a node runs, and accepts once it is killed", async () => {
  const server = await PostgresServer.start();
  const pooler = await startPgBouncer(server, "transaction");
  const cluster = new Cluster(pooler.url);
  onTestFinished(() => cluster.end().then(pooler.stop).then(server.stop.bind(server)));
  const node = await cluster.start("node-1");
  const recover = async (url: string): Promise<string> => {
    const command = new Program([
      "recover",
      "--cluster",
      "0123456789abcdef",
      "--force",
      "--coordination",
      url,
    ]);
    await command.exited;
    return command.stdout + command.stderr;
  };
  for (const output of await Promise.all([pooler.url, server.url].map(recover)))
    expect(output).toContain("Still running: node-1");
  await node.kill();
  expect(await recover(pooler.url)).toContain("Start all nodes together");
});

test("through a pooler, a node with a new id takes over from the last one that stopped", async () => {
  const server = await PostgresServer.start();
  const pooler = await startPgBouncer(server, "transaction");
  const cluster = new Cluster(pooler.url);
  onTestFinished(() => cluster.end().then(pooler.stop).then(server.stop.bind(server)));
  await (await cluster.start("node-1")).terminate();
  await settled([await cluster.start("node-2")]);
});

test.each([
  { size: 3, route: "directly" },
  { size: 8, route: "directly" },
  { size: 3, route: "through PgBouncer" },
])(
  "each of $size idle nodes connected $route runs at most three statements per heartbeat",
  async ({ size, route }) => {
    const server = await PostgresServer.start({
      settings: ["log_statement = all", "log_parameter_max_length = 0"],
    });
    const pooler = route === "directly" ? undefined : await startPgBouncer(server, "transaction");
    const cluster = new Cluster(pooler?.url ?? server.url, ["--partitions", "16"]);
    onTestFinished(async () => {
      await cluster.end();
      await pooler?.stop();
      await server.stop();
    });
    await settled(
      await Promise.all(Array.from({ length: size }, (_, n) => cluster.start(`node-${n}`))),
      60_000,
    );
    // Lets the polling for further changes end.
    await pause(leaseMs);
    // Counted against heartbeats instead of the clock, which a busy machine would distort.
    const beats = `SELECT sum((convert_from(value, 'UTF8')::json ->> 'beat')::int)::int AS count
    FROM ringcache.ringcache_state WHERE bucket LIKE '%-members'`;
    const beatCount = async (): Promise<number> => (await server.sql<{ count: number }>(beats))[0]!.count;
    const measure = async (): Promise<number> => {
      const [beatsBefore, logged] = [await beatCount(), server.output.length];
      await pause(6_000);
      const statements = server.output.slice(logged).match(/LOG: {2}(statement|execute)/g)!.length;
      return statements / ((await beatCount()) - beatsBefore);
    };
    // On a busy machine, the first measurement may include the end of the start.
    const perHeartbeat = await eventually(measure, (count) => count <= 3, "the nodes are idle", 60_000);
    console.log(
      `chaos: PostgreSQL: ${size} idle nodes ${route}: ${perHeartbeat.toFixed(2)} statements per heartbeat`,
    );
    if (pooler === undefined) expect(await server.sql(`SELECT ${sessionsOfNodes}`)).toHaveLength(size);
  },
);
