/**
 * Three full nodes under a kernel memory limit, with far more data in flight than `--max-buffers`. Clients must wait and
 * see no errors, and each node must stay within the container size in `docs/operations/sizing.md`.
 */
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Cluster, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { redisPort } from "../../support/redis/subject.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";
import { BulkHttpClient, BulkRedisClient, type Command } from "./overload.ts";

const containerMb = Math.round(1.1 * 128 + 64 + 200);
/**
 * `ulimit -d` needs no privileges, unlike a cgroup. It also counts pages that are never touched, so the exact bound is
 * checked as VmHWM. V8 maps 512 MB as writable for compiled code; thread stacks and the padding of large buffers are the rest.
 */
const untouchedMb = 512 + 320;
const launcher = ["sh", "-c", `ulimit -d ${(containerMb + untouchedMb) * 1024} && exec "$0" "$@"`];
const large = Buffer.alloc(16 * 1024 * 1024, "v");
const medium = large.subarray(0, 100_000);

let nats: NatsServer;
let cluster: Cluster;
let nodes: NodeProcess[];

const times = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));

beforeAll(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url, ["--max-memory", "128mb", "--redis", "127.0.0.1:0", "--no-evict", "kept"]);
  nodes = await Promise.all(times(3, (i) => cluster.spawn(`node-${i + 1}`, { launcher }).serving()));
  await settled(nodes);
  await send(0, [["SET", "kept", large]]);
});
afterAll(async () => {
  await cluster?.end();
  await nats?.stop();
});

async function send(i: number, commands: readonly Command[], pauseMs = 0): Promise<number> {
  const client = new BulkRedisClient(redisPort(nodes[i % 3]!), pauseMs);
  return await client.send(...commands).finally(() => client.close());
}

async function sendHttp(i: number, method: string, key: string, body?: Buffer): Promise<number> {
  const client = new BulkHttpClient(nodes[i % 3]!.httpPort);
  return await client.send(method, `/entries/${key}`, body).finally(() => client.close());
}

/** Runs the clients beside one with small requests, and returns their results. */
async function overload(clients: number, run: (i: number) => Promise<number>): Promise<number[]> {
  let isOver = false;
  const small = async (): Promise<void> => {
    for (let i = 0; !isOver; i++) await Promise.all([send(i, [["SET", `small:${i}`, "v"]]), sleep(50)]);
  };
  const load = Promise.all(times(clients, run)).finally(() => {
    isOver = true;
  });
  const [sizes] = await Promise.all([load, small()]);
  const peaksMb = nodes.map(
    ({ pid }) => Number(/^VmHWM:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]) / 1024,
  );
  console.log(`memory: overload: ${JSON.stringify({ peakMb: peaksMb.map(Math.round) })}`);
  for (const peakMb of peaksMb) expect(peakMb).toBeLessThan(containerMb);
  for (const node of nodes) expect([...node.events("fenced"), ...node.events("buffers-full")]).toEqual([]);
  return sizes;
}

test("a node's buffer metric counts what its Redis clients hold", async () => {
  const client = new BulkRedisClient(redisPort(nodes[0]!), 0);
  await client.send(["MULTI"], ["SET", "queued", large]);
  const metrics = await (await fetch(`http://127.0.0.1:${nodes[0]!.httpPort}/metrics`)).text();
  await client.send(["DISCARD"]).finally(() => client.close());
  expect(Number(/^ringcache_buffers_used_bytes\S* (\d+)/m.exec(metrics)![1])).toBeGreaterThanOrEqual(
    large.length,
  );
});

test("48 clients wait for memory to write 16 MB each, half of them to one key", async () => {
  await overload(48, (i) => send(i, [["SET", i % 2 === 0 ? "hot" : `large:${i}`, large]]));
});

test("48 clients wait for memory to read 16 MB each, with GET or MGET, and some of them slowly", async () => {
  const read = (i: number): Command => (i % 8 === 0 ? ["MGET", "kept", "missing"] : ["GET", "kept"]);
  expect(await overload(48, (i) => send(i, [read(i)], i < 6 ? 1 : 0))).toEqual(times(48, () => large.length));
});

test("MSETs and transactions that have received only some of their values don't deadlock", async () => {
  const pairs = (i: number): Command[] => times(3, (n) => [`part:${i}:${n}`, large.subarray(0, 4_000_000)]);
  const multi = (i: number): Command[] => [["MULTI"], ...pairs(i).map((pair) => ["SET", ...pair]), ["EXEC"]];
  await overload(10, (i) => send(0, i % 2 === 0 ? [["MSET", ...pairs(i).flat()]] : multi(i)));
});

test("HTTP clients wait for memory to write and read 16 MB each", async () => {
  await overload(8, (i) => sendHttp(0, "PUT", `http:${i}`, large));
  expect(await overload(18, (i) => sendHttp(i, "GET", "kept"))).toEqual(times(18, () => large.length));
});

test("48 clients of one node wait for memory to pipeline values of 100 KB", async () => {
  await overload(48, (i) =>
    send(
      0,
      times(45, (n) => ["SET", `medium:${i}:${n}`, medium]),
    ),
  );
});
