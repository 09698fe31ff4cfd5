/** All nodes lose power at once under load, so their disks keep only synced data. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, expect, test } from "vitest";
import { Cluster, type NodeProcess, settled } from "../support/processes/node-process.ts";
import { decode, RespConnection } from "../support/redis/resp.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";
import { hasLazyFs, LazyDisk } from "./lazy-disk.ts";

const ids = ["node-1", "node-2"];
const writersPerNode = 8;
/** The pause between a client's writes. */
const thinkMs = 20;
/**
 * The window of acknowledged writes that `everysec` may lose. Writes block once a sync is two seconds late,
 * and the rest is margin for a busy machine.
 */
const lostMsMax = 4_000;

let nats: NatsServer;
let folder: string;
let cluster: Cluster;
let disk: LazyDisk | undefined;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), "ringcache-power-"));
  nats = await startNatsServer();
  cluster = new Cluster(nats.url);
  disk = undefined;
});
afterEach(async () => {
  await cluster.end();
  await nats.stop();
  disk?.unmount();
  rmSync(folder, { recursive: true, force: true });
});

async function startAll(fsync: string): Promise<NodeProcess[]> {
  const more = ["--fsync", fsync, "--redis", "127.0.0.1:0", "--partitions", "16"];
  const args = (id: string): string[] => ["--data", join(disk!.path, id), ...more];
  const nodes = await Promise.all(ids.map((id) => cluster.start(id, { args: args(id) })));
  await settled(nodes);
  return nodes;
}

function connect(node: NodeProcess): Promise<RespConnection> {
  return RespConnection.connect(Number(String(node.events("serving")[0]!.redis).split(":")[1]));
}

/**
 * Writes `{name}:0`, `{name}:1` and so on in sequence. When the load ends, resolves with the acknowledgement
 * times.
 */
async function write(node: NodeProcess, name: string, load: { isOver: boolean }): Promise<number[]> {
  const acknowledgedAtMs: number[] = [];
  try {
    const client = await connect(node);
    for (let i = 0; ; i++) {
      const reply = await client.command("SET", `{${name}}:${i}`, `${i}`);
      if (reply.toString() !== "+OK\r\n") throw new Error(reply.toString());
      acknowledgedAtMs.push(performance.now());
      await sleep(thinkMs);
    }
  } catch (error) {
    if (load.isOver) return acknowledgedAtMs;
    throw error;
  }
}

/**
 * Counts a writer's surviving entries and asserts that they have no gaps, because a partition must recover to
 * a state that it once had.
 */
async function prefixOf(client: RespConnection, name: string, count: number): Promise<number> {
  const keys = Array.from({ length: count + 1 }, (_, i) => `{${name}}:${i}`);
  const { node } = decode(await client.command("MGET", ...keys))!;
  const there = node.elements!.map(({ text }, i) => text === `${i}`);
  const length = there.indexOf(false) === -1 ? there.length : there.indexOf(false);
  expect([name, there.lastIndexOf(true) + 1]).toEqual([name, length]);
  return length;
}

/**
 * The fsync policy and load duration before each power loss. With `everysec` the load outlasts
 * {@link lostMsMax}, so some writes must have been synced.
 */
const rounds = [
  { fsync: "everysec", loadMs: lostMsMax + 1_500 },
  { fsync: "always", loadMs: 3_000 },
] as const;

test("a power loss on all nodes loses only the last seconds with --fsync everysec, and nothing with always", async (context) => {
  if (!hasLazyFs()) context.skip("lazyfs is not installed");
  disk = await LazyDisk.mount(folder);
  let nodes = await startAll(rounds[0].fsync);
  for (const [round, { fsync, loadMs }] of rounds.entries()) {
    const load = { isOver: false };
    const names = Array.from({ length: writersPerNode * nodes.length }, (_, i) => `${round}-${i}`);
    const writers = names.map((name, i) => write(nodes[i % nodes.length]!, name, load));
    await Promise.race([sleep(loadMs), ...writers]);
    load.isOver = true;
    for (const node of nodes) node.signal("SIGKILL");
    const written = await Promise.all(writers);
    await Promise.all(nodes.map((node) => node.exited));
    await disk.losePower();
    nodes = await startAll(rounds[round + 1]?.fsync ?? fsync);
    const lostAtMs = await lostOf(nodes[0]!, names, written);
    const lostMs = lostAtMs.length === 0 ? 0 : Math.max(...written.flat()) - Math.min(...lostAtMs);
    const total = written.flat().length;
    console.log(
      `chaos: power, ${fsync}: ${total} writes acknowledged, ${lostAtMs.length} of the last ${Math.round(lostMs)} ms lost`,
    );
    expect(total).toBeGreaterThan(100);
    if (fsync === "always") expect(lostAtMs).toEqual([]);
    else expect(lostMs).toBeLessThan(lostMsMax);
  }
});

/** The acknowledgement times of the lost writes. */
async function lostOf(
  node: NodeProcess,
  names: readonly string[],
  written: readonly (readonly number[])[],
): Promise<number[]> {
  const client = await connect(node);
  const lost: number[] = [];
  for (const [i, acknowledged] of written.entries()) {
    lost.push(...acknowledged.slice(await prefixOf(client, names[i]!, acknowledged.length)));
  }
  client.close();
  return lost;
}
