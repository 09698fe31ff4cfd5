/**
 * Clusters with persistence must keep every acknowledged write when all their nodes are killed or stopped.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { StatusReport } from "../../src/reports/report.ts";
import { diskMetrics } from "../../src/telemetry/metrics/disk-metrics.ts";
import {
  Cluster,
  eventually,
  type NodeProcess,
  Program,
  settled,
} from "../support/processes/node-process.ts";
import { PseudoTerminal } from "../support/processes/pseudo-terminal.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";

let nats: NatsServer;
let folder: string;
let cluster: Cluster;

beforeEach(async () => {
  [nats, folder] = await Promise.all([startNatsServer(), mkdtemp(join(tmpdir(), "ringcache-data-"))]);
  cluster = new Cluster(nats.url);
});
afterEach(async () => {
  await cluster.end();
  await nats.stop();
  await rm(folder, { recursive: true, force: true });
});

/** Few partitions, so that the cluster stabilizes quickly. */
const partitions = 16;

function startOne(id: string, ...more: string[]): Promise<NodeProcess> {
  const args = ["--data", join(folder, id), "--partitions", String(partitions), ...more];
  return cluster.start(id, { args });
}

async function startTwo(...more: string[]): Promise<[NodeProcess, NodeProcess]> {
  const nodes = await Promise.all([startOne("node-1", ...more), startOne("node-2", ...more)]);
  await settled(nodes);
  return nodes;
}

/**
 * Writes until the node is gone, and resolves with the acknowledged entries. Calls `onAcknowledged` after each
 * acknowledgement.
 */
async function write(
  node: NodeProcess,
  from: string,
  onAcknowledged: () => void,
): Promise<Map<string, string>> {
  const acknowledged = new Map<string, string>();
  for (let i = 0; ; i++) {
    const [key, value] = [`${from}:${i % 50}`, `${i}`];
    try {
      const { status } = await node.http.set(key, value);
      if (status !== 200) throw new Error(`status ${status}`);
      acknowledged.set(key, value);
      onAcknowledged();
    } catch {
      // The outcome of this write is unknown.
      acknowledged.delete(key);
      return acknowledged;
    }
  }
}

/** Kills all nodes while clients write, and resolves with the acknowledged entries. */
async function killUnderLoad(nodes: readonly NodeProcess[]): Promise<Map<string, string>> {
  let writers: Promise<Map<string, string>>[] = [];
  let left = 500;
  const onAcknowledged = (resolve: () => void) => () => --left === 0 && resolve();
  await new Promise<void>((resolve) => {
    const names = Array.from({ length: 8 }, (_, i) => `writer-${i}`);
    writers = names.map((name, i) => write(nodes[i % nodes.length]!, name, onAcknowledged(resolve)));
  });
  for (const node of nodes) node.signal("SIGKILL");
  const acknowledged = new Map((await Promise.all(writers)).flatMap((entries) => [...entries]));
  expect(acknowledged.size).toBeGreaterThan(100);
  return acknowledged;
}

async function fill(node: NodeProcess, count: number): Promise<Map<string, string>> {
  const entries = new Map(Array.from({ length: count }, (_, i) => [`key:${i}`, `${i}`]));
  const answers = await Promise.all([...entries].map(([key, value]) => node.http.set(key, value)));
  expect(answers.filter(({ status }) => status !== 200)).toEqual([]);
  return entries;
}

/** Returns undefined if the key doesn't exist. */
async function valueAt(node: NodeProcess, key: string): Promise<unknown> {
  return ((await node.http.get(key)).body as { value?: unknown }).value;
}

async function expectAll(node: NodeProcess, entries: ReadonlyMap<string, string>): Promise<void> {
  const found = await Promise.all([...entries.keys()].map(async (key) => [key, await valueAt(node, key)]));
  expect(found).toEqual([...entries]);
}

test("acknowledged writes survive when all nodes are killed, stopped one by one, or stopped together", async () => {
  let nodes = await startTwo();
  let acknowledged = await killUnderLoad(nodes);
  nodes = await startTwo("--fsync", "always");
  await expectAll(nodes[0], acknowledged);
  acknowledged = await killUnderLoad(nodes);
  nodes = await startTwo();
  await expectAll(nodes[1], acknowledged);

  await nodes[0].http.set("changed", "before");
  await nodes[0].http.set("deleted", "before");
  await nodes[0].terminate();
  // These writes are missing from the first node's disk.
  await nodes[1].http.set("changed", "after");
  await nodes[1].http.delete("deleted");
  await nodes[1].terminate();
  const others = await startTwo();
  acknowledged.set("changed", "after");
  await expectAll(others[0], acknowledged);
  expect(await valueAt(others[0], "deleted")).toBeUndefined();

  await Promise.all(others.map((node) => node.terminate()));
  for (const node of [...nodes, ...others]) expect(node.events("copy-missing")).toEqual([]);
  const last = await startTwo();
  await expectAll(last[1], acknowledged);
  expect(await valueAt(last[1], "deleted")).toBeUndefined();
});

test("a restarted node receives a delta instead of a full replica sync", async () => {
  const nodes = await Promise.all(["node-1", "node-2", "node-3"].map((id) => startOne(id)));
  await settled(nodes);
  const value = "v".repeat(50_000);
  await Promise.all(Array.from({ length: 200 }, (_, i) => nodes[0]!.http.set(`large:${i}`, value)));
  // These later writes record on each disk that the large values are committed.
  const entries = await fill(nodes[0]!, 200);
  for (let i = 0; i < 200; i++) entries.set(`large:${i}`, value);
  await expectReports(nodes);
  // Stop a node other than the coordinator, which must learn from it that it will return.
  const { coordinator } = await nodes[0]!.status();
  const stopped = nodes.find(({ id }) => id !== coordinator)!;
  await stopped.terminate();
  const others = nodes.filter((node) => node !== stopped);
  expect((await others[0]!.status()).members.find(({ id }) => id === stopped.id)?.dead).toBe("gone");
  await others[0]!.http.set("large:0", "changed");
  await others[0]!.http.delete("large:1");
  const back = await startOne(stopped.id);
  await settled([back, ...others]);
  entries.set("large:0", "changed");
  entries.delete("large:1");
  await expectAll(back, entries);
  expect(await valueAt(back, "large:1")).toBeUndefined();
  // The node owns a third of the partitions and holds replicas of another third.
  expect(sampleOf(await metricsOf(back), "ringcache_copy_received_bytes_total")).toBeLessThan(2_000_000);
  const texts = await Promise.all(others.map(metricsOf));
  const rejoins = (by: string): number =>
    texts.reduce((sum, text) => sum + sampleOf(text, `ringcache_rejoins_total{by="${by}"}`), 0);
  expect([rejoins("delta") > 3, rejoins("fill")]).toEqual([true, 0]);
});

/**
 * Checks that status and metrics report disk usage and progress, and the number of disks that hold each
 * partition.
 */
async function expectReports(nodes: readonly NodeProcess[]): Promise<void> {
  const status = await nodes[1]!.status();
  expect([status.on_disks, status.on_one_disk_partitions]).toEqual([{ 2: partitions }, 0]);
  expect(status.members.map(({ disk }) => disk)).toEqual([true, true, true]);
  const text = await eventually(
    () => metricsOf(nodes[0]!),
    (metrics) => metrics.includes("\nringcache_disk_free_bytes "),
    "free disk space is reported",
  );
  const named = diskMetrics.map(({ name, type }) => (type === "histogram" ? `${name}_count` : name));
  expect(named.filter((name) => !new RegExp(`^${name}[ {]`, "m").test(text))).toEqual([]);
  expect(sampleOf(text, 'ringcache_disk_used_bytes{kind="journal"}')).toBeGreaterThan(1_000);
  expect(sampleOf(text, 'ringcache_cluster_partitions_on_disks{disks="2"}')).toBe(partitions);
}

test("without replicas, drain hands over persisted data, and a lost node is awaited until recover --accept-loss", async () => {
  const [first, second] = await startTwo("--backups", "0");
  const entries = await fill(first, 200);
  const drain = cluster.add(new Program(["drain", "--url", `http://127.0.0.1:${second.httpPort}`]));
  expect([(await drain.exited).code, (await second.exited).code]).toEqual([0, 0]);
  expect(drain.stdout).toMatch(/^node-2 has left: \d partitions and replicas handed over/);
  await settled([first]);
  await expectAll(first, entries);
  const again = await startOne("node-2", "--backups", "0");
  await settled([first, again]);
  await expectAll(again, entries);

  first.signal("SIGKILL");
  again.signal("SIGKILL");
  await Promise.all([first.exited, again.exited]);
  const back = await startOne("node-1", "--backups", "0");
  const isWaiting = ({ members, unowned_partitions: unowned }: StatusReport): boolean =>
    members.length === 2 && unowned === partitions / 2;
  await eventually(() => back.status(), isWaiting, "only the partitions on the missing disk have no owner");
  const url = `http://127.0.0.1:${back.httpPort}`;
  const recover = cluster.add(new PseudoTerminal(["recover", "--accept-loss", "--url", url], 100, 24));
  await recover.shows(/waiting for node-2\.[\s\S]*Give up node-2\? Type yes: $/);
  recover.type("yes\r");
  await recover.shows(/The cluster no longer waits for node-2\.\s+exit=0/);
  await settled([back]);
  const values = await Promise.all([...entries.keys()].map((key) => valueAt(back, key)));
  const found = values.filter((value) => value !== undefined).length;
  expect([found > 50, found < 150]).toEqual([true, true]);
  await back.terminate();
  await expectBar(found);
});

/**
 * Checks that a start on a terminal shows a progress bar while loading from disk, and erases it afterwards.
 */
async function expectBar(entries: number): Promise<void> {
  const args = [
    "-node",
    "node-1",
    "-nats",
    nats.url,
    "-http",
    "127.0.0.1:0",
    "--partitions",
    `${partitions}`,
  ];
  const data = ["--data", join(folder, "node-1"), "--backups", "0"];
  const terminal = cluster.add(new PseudoTerminal([...args, ...data], 100, 24));
  await terminal.shows(/serving on http/);
  const clearLine = "\r\x1b[K";
  // The bar may be drawn several times, with log lines in between.
  const parts = terminal.stdout.split(clearLine).map(stripVTControlCharacters);
  const isBar = (part: string): boolean =>
    /^\[[#.]{24}\] \d\/1 MB read from the disk, \d+ entries/.test(part);
  expect([parts.some(isBar), isBar(parts.at(-1)!)]).toEqual([true, false]);
  expect(parts.join("")).toContain(`loaded ${entries} entries in ${partitions} partitions`);
}

async function metricsOf(node: NodeProcess): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${node.httpPort}/metrics`);
  return await response.text();
}

/**
 * The value of the sample with this name, which must include the labels if the metric has several samples.
 */
function sampleOf(text: string, name: string): number {
  const line = text.split("\n").find((one) => one.startsWith(`${name} `) || one.startsWith(`${name}{`));
  return Number(line?.slice(line.lastIndexOf(" ")));
}
