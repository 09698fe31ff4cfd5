/**
 * Tests the client role: processes that use a real cluster without being members, so no data moves when they
 * join or leave.
 */
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { type Cache, type CreateCacheOptions, createCache } from "../../../src/index.ts";
import { LibraryProcess } from "../../support/processes/library-process.ts";
import {
  Cluster,
  eventually,
  type NodeProcess,
  Program,
  settled,
} from "../../support/processes/node-process.ts";
import { RespConnection } from "../../support/redis/resp.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

// These tests start many processes, which is slow on a busy machine.
vi.setConfig({ testTimeout: 120_000 });

const leaseMs = 1_500;
const platform = "clients";
const args = [
  "--platform",
  platform,
  "--lease",
  `${leaseMs}ms`,
  "--heartbeat",
  "500ms",
  "--partitions",
  "32",
];
let nats: NatsServer;
let cluster: Cluster;
let nodes: NodeProcess[];
const open: Cache<unknown>[] = [];

beforeAll(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url, args);
  nodes = await Promise.all(["node-1", "node-2", "node-3"].map((id) => cluster.start(id)));
  await settled(nodes);
});
afterEach(async () => {
  await Promise.all(open.splice(0).map((cache) => cache.close()));
});
afterAll(async () => {
  await cluster.end();
  await nats.stop();
});

const options = (): CreateCacheOptions<unknown> => ({
  ...{ coordination: nats.url, platform, role: "client", heartbeatMs: 500, leaseMs },
});

async function client<V = unknown>(more: CreateCacheOptions<V> = {}): Promise<Cache<V>> {
  const cache = await createCache<V>({ ...(options() as CreateCacheOptions<V>), ...more });
  open.push(cache as Cache<unknown>);
  return cache;
}

test("a client joins and leaves, and no partition moves", async () => {
  const { epoch } = await nodes[0]!.status();
  for (let i = 0; i < 8; i++) {
    const cache = await createCache(options());
    await cache.set(`key ${i}`, i);
    const { clients } = await eventually(
      () => nodes[1]!.status(),
      (status) => status.clients?.length === 1,
      "the nodes list the client",
    );
    expect(clients).toEqual([{ id: cache.node.nodeId, http: "", release: "0.11.0", feature_level: 11 }]);
    expect(cache.node.stats().partition_count).toBe(0);
    await cache.close();
  }
  const after = await eventually(
    () => nodes[2]!.status(),
    (status) => status.clients?.length === 0,
    "the nodes no longer list the client",
  );
  expect(after.epoch).toBe(epoch);
  expect(after.members.map(({ id }) => id).sort()).toEqual(["node-1", "node-2", "node-3"]);
});

test("clients support the whole library API, and share single-flight loads with each other", async () => {
  const [one, two] = await Promise.all([client<number>(), client<number>()]);
  const many = Array.from({ length: 200 }, (_, i) => [`many ${i}`, i] as const);
  await one.setMany(many, { tags: ["all"] });
  expect([...(await two.getMany(many.map(([key]) => key)))]).toEqual(many);
  let made = 0;
  const factory = async (): Promise<number> => {
    made++;
    await new Promise((resolve) => setTimeout(resolve, 100));
    return 7;
  };
  const loads = Array.from({ length: 50 }, (_, i) => (i % 2 === 0 ? one : two).getOrSet("load", factory));
  expect(new Set(await Promise.all(loads))).toEqual(new Set([7]));
  expect(made).toBe(1);
  expect(await one.increment("count", 2)).toBe(2);
  expect(await two.update("count", (count) => (count ?? 0) + 1)).toBe(3);
  const lease = (await one.lock("lock", { ttl: "10s" }))!;
  expect(await two.lock("lock", { ttl: "10s" })).toBeUndefined();
  await lease.release();
  const next = (await two.lock("lock", { ttl: "10s" }))!;
  expect(next.token > lease.token).toBe(true);
  await next.release();
  await two.invalidateTag("all");
  expect(await one.getMany(many.map(([key]) => key))).toHaveProperty("size", 0);
  const keys: string[] = [];
  for await (const key of two.keys({ prefix: "cou" })) keys.push(key);
  expect(keys).toEqual(["count"]);
});

test("another client takes over a killed client's load without waiting for its lease", async () => {
  const killed = cluster.add(
    new LibraryProcess({ kind: "cache", options: { ...options(), node: "killed", leaseMs: 60_000 } }),
  );
  await killed.ready();
  await killed.do("hold", "held");
  const other = await client<string>();
  const answer = other.getOrSet("held", () => "new");
  // The nodes must have been in contact with the client, which happens shortly after it starts.
  await new Promise((resolve) => setTimeout(resolve, 1_000));
  await killed.kill();
  // The deadline is half of the client's lease.
  await expect.poll(() => answer, { timeout: 30_000 }).toBe("new");
  await eventually(
    () => nodes[0]!.status(),
    ({ clients = [] }) => clients.every(({ id }) => id !== "killed"),
    "the killed client is no longer listed",
  );
});

test("a client keeps working while nodes die and join, and while NATS is down", async () => {
  const cache = await client<number>({ requestDeadlineMs: 30_000 });
  const written = new Map<string, number>();
  let isOver = false;
  const work = Array.from({ length: 8 }, async (_, worker) => {
    for (let i = 0; !isOver; i++) {
      const key = `work ${worker} ${i % 50}`;
      await cache.set(key, i);
      written.set(key, i);
      expect(await cache.get(key)).toBe(i);
    }
  });
  await nodes[2]!.kill();
  nodes[2] = await cluster.start("node-4");
  await settled(nodes, 60_000);
  await nats.kill();
  // Members keep serving under their peer leases, and a client needs none.
  const before = written.get("work 0 0");
  await new Promise((resolve) => setTimeout(resolve, 3 * leaseMs));
  expect(written.get("work 0 0")).not.toBe(before);
  await nats.restart();
  await eventually(
    () => nodes[0]!.status(),
    ({ clients, coordination }) => coordination === "connected" && clients?.length === 1,
    "all are connected again",
  );
  isOver = true;
  await Promise.all(work);
  for (const [key, value] of written) expect([key, await cache.get(key)]).toEqual([key, value]);
});

test("a client doesn't create a cluster: it waits for the first member and adopts its partition count", async () => {
  const lonely = { ...options(), platform: "lonely" };
  const refused = createCache({ ...lonely, startTimeoutMs: 1_500 });
  await expect(refused).rejects.toMatchObject({
    code: "DEADLINE_EXCEEDED",
    message: expect.stringContaining("ms waiting for a member"),
  });
  const lines: string[] = [];
  const log = Object.fromEntries(
    ["debug", "info", "warn", "error"].map((level) => [
      level,
      (_: object, message: string) => void lines.push(message),
    ]),
  ) as unknown as NonNullable<CreateCacheOptions<unknown>["log"]>;
  const waiting = client({ ...lonely, log });
  await vi.waitFor(
    () => expect(lines).toContainEqual(expect.stringContaining("is waiting for a member")),
    20_000,
  );
  await cluster.start("first", { args: ["--platform", "lonely", "--partitions", "16"] });
  const cache = await waiting;
  await cache.set("k", 1);
  expect(cache.node.ring.map.assignments.length).toBe(16);
});

test("a node with --role client serves HTTP and Redis as a sidecar", async () => {
  const endpoint = await cluster.start("edge", { args: ["--role", "client", "--redis", "127.0.0.1:0"] });
  expect((await endpoint.http.request("GET", "/ready")).status).toBe(200);
  await endpoint.http.set("by http", "v");
  const port = Number(/:(\d+)$/.exec(String(endpoint.events("serving")[0]!.redis))![1]);
  const redis = await RespConnection.connect(port);
  expect((await redis.command("GET", "by http")).toString()).toBe("$1\r\nv\r\n");
  redis.close();
  const url = `http://127.0.0.1:${endpoint.httpPort}`;
  const status = cluster.add(new Program(["status", "--url", url]));
  await status.exited;
  expect(status.stdout).toMatch(/^clients +1: edge$/m);
  expect(await (await fetch(`${url}/metrics`)).text()).toMatch(/^ringcache_cluster_clients(\{.*\})? 1$/m);
  const refused = cluster.add(new Program(["start", "--role", "client", "--data", "/tmp/none"]));
  expect(await refused.exited).toMatchObject({ code: 2 });
  expect(refused.stderr).toContain("remove --data");
  const drain = cluster.add(new Program(["drain", "--url", url]));
  expect(await drain.exited).toEqual({ code: 0, signal: null });
  expect(drain.stdout).toBe("edge has left: it was a client and held no data.\n");
  expect(await endpoint.exited).toEqual({ code: 0, signal: null });
});

test("a client's status reports the members' backups, not its own", async () => {
  const client = await createCache({
    coordination: nats.url,
    platform,
    partitions: 32,
    role: "client",
    backups: 3,
  });
  open.push(client);
  await expect.poll(async () => (await client.status()).backups).toBe(1);
});
