/** Entries that are exempt from eviction on real nodes: through bursts, a crash, restarts and a backup. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { Flag } from "../../../src/storage/extension.ts";
import { imageWith } from "../../../src/storage/image.ts";
import { ask } from "../../support/command.ts";
import { Cluster, eventually, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const limitBytes = 8 * 1024 * 1024;
const value = "v".repeat(8_000);
const exempting = ["--no-evict", "sess:*", "--no-evict", "cart:*"];

let nats: NatsServer;
let cluster: Cluster;
let folder: string;

beforeEach(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0", "--partitions", "16", "--max-memory", "8mb"]);
  folder = await mkdtemp(join(tmpdir(), "ringcache-no-evict-"));
});
afterEach(async () => {
  await cluster.end();
  await nats.stop();
  await rm(folder, { recursive: true });
});

const keysOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, i) => prefix + i);
const urlOf = (node: NodeProcess): string => `http://127.0.0.1:${node.httpPort}`;

function connect(node: NodeProcess): Redis {
  const redis = new Redis(`redis://${node.events("serving")[0]!.redis}`, { retryStrategy: () => null });
  onTestFinished(() => redis.disconnect());
  return redis;
}

async function fullyReplicated(nodes: readonly NodeProcess[]): Promise<void> {
  await settled(nodes);
  await eventually(
    () => nodes[0]!.status(),
    (status) => status.under_replicated_partitions + status.copying_partitions === 0,
    "all replicas are complete",
  );
}

/** Writes six times a node's memory limit. */
async function burst(redis: Redis): Promise<void> {
  const keys = keysOf("page:", 6_300);
  for (let i = 0; i < keys.length; i += 10)
    await Promise.all(keys.slice(i, i + 10).map((key) => redis.set(key, value)));
  expect(await redis.exists(keys)).toBeLessThan(keys.length / 2);
}

async function exemptBytesOf(node: NodeProcess): Promise<number> {
  const metrics = await (await fetch(`${urlOf(node)}/metrics`)).text();
  return Number(/^ringcache_memory_exempt_bytes\S* (\d+)$/m.exec(metrics)![1]);
}

test("sessions written through a sidecar fill their share, and survive bursts and a crash", async () => {
  const nodes = await Promise.all(["a", "b", "c"].map((id) => cluster.start(id, { args: exempting })));
  await fullyReplicated(nodes);
  const sidecar = await cluster.start("sidecar", { args: ["--role", "client"] });
  const redis = connect(sidecar);
  const carts = keysOf("cart:", 50);
  for (const key of carts) expect((await sidecar.http.set(key, value, 3_600)).status).toBe(200);
  const sessions: string[] = [];
  const fill = async (): Promise<void> => {
    for (const key of keysOf("sess:", 2_000)) {
      await redis.set(key, value, "EX", 3_600);
      sessions.push(key);
    }
  };
  await expect(fill()).rejects.toThrow(/^OOM .* exempt from eviction .* 50% of max memory/);
  expect(Math.max(...(await Promise.all(nodes.map(exemptBytesOf))))).toBeGreaterThan(0.49 * limitBytes);
  await burst(redis);

  await nodes.pop()!.kill();
  await fullyReplicated(nodes);
  for (const node of nodes) expect(await exemptBytesOf(node)).toBeGreaterThan(limitBytes / 2);
  await burst(redis);
  expect(await redis.exists(sessions)).toBe(sessions.length);
  for (const key of carts) expect((await sidecar.http.get(key)).body).toMatchObject({ value });
  const refused = await sidecar.http.set("cart:new", value);
  expect([refused.status, JSON.stringify(refused.body)]).toEqual([
    507,
    expect.stringContaining("exempt from eviction"),
  ]);
  expect((await sidecar.http.set(carts[0]!, value, 3_600)).status).toBe(200);
  for (const node of nodes)
    await expect.poll(async () => (await node.stats()).memory_bytes).toBeLessThanOrEqual(limitBytes);
});

test("--no-evict applies to stored keys after a restart, and a per-entry exemption survives a restart and a backup", async () => {
  // S3-FIFO would keep loaded entries through a burst even without an exemption.
  const data = ["--data", join(folder, "data"), "--eviction", "lru"];
  const first = await cluster.start("a", { args: data });
  const [sessions, flagged] = [keysOf("sess:", 100), keysOf("own:", 100)];
  const writer = connect(first);
  for (const key of sessions) await writer.set(key, value);
  for (const key of flagged) {
    const entry = {
      key: Buffer.from(key),
      value: Buffer.from(value),
      expiresAtMs: 0,
      version: 0,
      flags: Flag.exempt,
    };
    const response = await fetch(`${urlOf(first)}/import?now=0`, {
      method: "POST",
      body: imageWith([entry]),
      headers: { "content-type": "application/octet-stream" },
    });
    expect(response.status, await response.text()).toBe(200);
  }
  await first.kill();

  const node = await cluster.start("a", { args: [...data, ...exempting] });
  const redis = connect(node);
  const file = join(folder, "a.bak");
  await burst(redis);
  expect(await redis.exists([...sessions, ...flagged])).toBe(200);
  expect(await ask(["backup", file, "--url", urlOf(node)])).toMatchObject({ code: 0 });
  await redis.flushall();
  await expect.poll(() => exemptBytesOf(node)).toBe(0);
  expect(await ask(["restore", file, "--url", urlOf(node)])).toMatchObject({ code: 0 });
  await burst(redis);
  expect(await redis.exists([...sessions, ...flagged])).toBe(200);
});
