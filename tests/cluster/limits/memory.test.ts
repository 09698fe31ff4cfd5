/**
 * Tests `--max-memory` on real nodes: clients write far more than fits while nodes join and leave, and must
 * see no errors. Memory is measured externally, as RSS.
 */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { StatsReport } from "../../../src/reports/report.ts";
import { Cluster as SimulatedCluster } from "../../simulation/cluster.ts";
import { Simulation } from "../../simulation/fakes/sim-runtime.ts";
import { CacheLoad, rssOf } from "../../support/clients/cache-load.ts";
import { Cluster, eventually, type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const mebibyte = 1024 * 1024;
/** The factor by which a node's reported entry memory may exceed the limit. */
const tolerance = 1.1;
/** Compiled code and allocator fragmentation add 3 to 7 MB of RSS after the warm-up. */
const runtimeBytes = 10 * mebibyte;
const warmUpRequests = 3_000;
const lanes = 16;
const valueBytes = 40_000;
const value = "v".repeat(valueBytes);
/**
 * V8 may grow the young generation to three times 16 MiB. It is kept small here, so that it doesn't mask the
 * store's usage.
 */
const collector = new URL("collect-garbage.mjs", import.meta.url).href;
const launcher = ["env", `NODE_OPTIONS=--max-semi-space-size=2 --import=${collector}`];

let nats: NatsServer;
let cluster: Cluster;

beforeEach(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url);
});
afterEach(async () => {
  await cluster.end();
  await nats.stop();
});

function start(id: string, megabytes: number, ...args: string[]): Promise<NodeProcess> {
  return cluster.spawn(id, { launcher, args: ["--max-memory", `${megabytes}mb`, ...args] }).serving();
}

/** Waits until all partitions and replicas are in place. */
async function fullyReplicated(nodes: readonly NodeProcess[]): Promise<void> {
  await settled(nodes);
  await eventually(
    () => nodes[0]!.status(),
    ({ under_replicated_partitions, copying_partitions }) =>
      under_replicated_partitions + copying_partitions === 0,
    "no replica is missing",
  );
}

/** Tracks each node's peak RSS and peak reported entry memory. */
class Watch {
  readonly rss = new Map<NodeProcess, number>();
  readonly store = new Map<NodeProcess, number>();
  readonly #nodes: Set<NodeProcess>;
  readonly #timer: NodeJS.Timeout;

  constructor(nodes: readonly NodeProcess[]) {
    this.#nodes = new Set(nodes);
    this.#timer = setInterval(() => void this.#sample(), 100);
  }

  add(node: NodeProcess): void {
    this.#nodes.add(node);
  }

  /** Call this before the node exits. */
  forget(node: NodeProcess): void {
    this.#nodes.delete(node);
  }

  end(): void {
    clearInterval(this.#timer);
    this.#nodes.clear();
  }

  async #sample(): Promise<void> {
    for (const node of [...this.#nodes]) {
      // The node may have been removed, and have exited, while another one was being polled.
      if (!this.#nodes.has(node)) continue;
      this.rss.set(node, Math.max(this.rss.get(node) ?? 0, rssOf(node)));
      const stats = await node.stats().catch(() => undefined);
      if (stats !== undefined) this.store.set(node, Math.max(this.store.get(node) ?? 0, stats.memory_bytes));
    }
  }
}

/** Each node's RSS after a full garbage collection. */
async function collected(nodes: readonly NodeProcess[]): Promise<Map<NodeProcess, number>> {
  const rss = new Map<NodeProcess, number>();
  for (const node of nodes) {
    const said = (): string[] => [...node.stderr.matchAll(/^collected (\d+)\n/gm)].map((match) => match[1]!);
    const before = said().length;
    node.signal("SIGUSR2");
    rss.set(node, Number(await node.until(() => said()[before], `${node.id} collects its garbage`, 15_000)));
  }
  return rss;
}

/** Each node's increase over `before`. */
function growth(
  figures: ReadonlyMap<NodeProcess, number>,
  before: ReadonlyMap<NodeProcess, number>,
): Map<NodeProcess, number> {
  return new Map([...figures].map(([node, bytes]) => [node, bytes - (before.get(node) ?? 0)]));
}

/** Runs a load on a few keys, so that the nodes allocate everything they need apart from entry memory. */
async function warmUp(nodes: readonly NodeProcess[]): Promise<void> {
  const load = new CacheLoad(nodes, { keyCount: 100, lanes, renewEvery: 2 }).run();
  await load.waitForRequests(warmUpRequests);
  await load.stop();
  expect(load.failures).toEqual([]);
}

function megabytes(figures: ReadonlyMap<NodeProcess, number>): Record<string, number> {
  return Object.fromEntries([...figures].map(([{ id }, bytes]) => [id, Math.round(bytes / 1e5) / 10]));
}

/** Waits until owners and replicas hold the same non-zero number of entries, and returns it. */
async function replicasMatch(nodes: readonly NodeProcess[]): Promise<number> {
  const [owned] = await eventually(
    async () => {
      const stats = await Promise.all(nodes.map((node) => node.stats()));
      const sum = (field: "entries" | "backup_entries"): number =>
        stats.reduce((total, one) => total + one[field], 0);
      return [sum("entries"), sum("backup_entries")] as const;
    },
    ([entries, replicaEntries]) => entries === replicaEntries && entries > 0,
    "replicas have as many entries as owners",
  );
  return owned;
}

/**
 * Waits until the node is within its limit. While receiving entries from peers, it may exceed it by up to
 * `tolerance`.
 */
async function staysWithin(node: NodeProcess, limitMebibytes: number): Promise<void> {
  await eventually(
    () => node.stats(),
    ({ memory_bytes }) => memory_bytes <= limitMebibytes * mebibyte,
    `${node.id} is within its memory limit`,
  );
}

/** Writes `count` keys with the prefix, through all nodes. */
async function fill(
  nodes: readonly NodeProcess[],
  prefix: string,
  count: number,
  ttl?: number,
): Promise<void> {
  let next = 0;
  const lane = async (): Promise<void> => {
    for (let i = next++; i < count; i = next++) {
      const { status, body } = await nodes[i % nodes.length]!.http.set(`${prefix}:${i}`, value, ttl);
      if (status !== 200) throw new Error(`set ${prefix}:${i}: ${status} ${JSON.stringify(body)}`);
    }
  };
  await Promise.all(Array.from({ length: lanes }, lane));
}

test("full nodes stay within --max-memory without client errors while nodes join, leave and die", async () => {
  const limit = 48;
  const nodes = await Promise.all(["node-1", "node-2", "node-3"].map((id) => start(id, limit)));
  const [first, leaving, dying] = nodes as [NodeProcess, NodeProcess, NodeProcess];
  await fullyReplicated(nodes);
  const idle = await collected(nodes);
  await warmUp(nodes);
  const plain = await collected(nodes);

  const watch = new Watch(nodes);
  const load = new CacheLoad(nodes, { keyCount: 13_000, lanes }).run();
  const isFull = async (): Promise<boolean> =>
    (await Promise.all(nodes.map((node) => node.stats()))).every(({ total_evicted }) => total_evicted > 0);
  await eventually(isFull, (full) => full || load.failures.length > 0, "all nodes evict entries", 90_000);
  await load.waitForRequests(1_000);
  expect(load.failures).toEqual([]);
  const grown = growth(await collected(nodes), plain);
  const mostGrown = growth(watch.rss, plain);

  const joining = await start("node-4", limit);
  watch.add(joining);
  load.addNode(joining);
  await load.waitForRequests(400);
  await load.removeNode(leaving);
  watch.forget(leaving);
  await leaving.terminate();
  await load.waitForRequests(400);
  await load.removeNode(dying);
  watch.forget(dying);
  await dying.kill();
  await load.waitForRequests(400);
  const staying = [first, joining];
  await fullyReplicated(staying);
  await load.waitForRequests(500);
  await load.stop();
  watch.end();
  const entries = await replicasMatch(staying);

  console.log(
    `memory: ${JSON.stringify({
      limit: (limit * mebibyte) / 1e6,
      plainGrowth: megabytes(growth(plain, idle)),
      growth: megabytes(grown),
      withGarbage: megabytes(mostGrown),
      withMoves: megabytes(growth(watch.rss, plain)),
      store: megabytes(watch.store),
      requests: load.requests,
      hitPercent: Math.round((100 * load.hits) / (load.hits + load.misses)),
      entries,
      failures: load.failures.length,
    })}`,
  );
  expect(load.failures).toEqual([]);
  for (const bytes of grown.values()) expect(bytes).toBeLessThan(limit * mebibyte + runtimeBytes);
  for (const bytes of watch.store.values()) expect(bytes).toBeLessThan(tolerance * limit * mebibyte);
  for (const node of staying) await staysWithin(node, limit);
  for (const node of staying) expect(node.events("partitions-lost")).toEqual([]);
});

test("a node with a lower memory limit than the others stays within it", async () => {
  const small = await start("node-1", 16);
  const nodes = [small, await start("node-2", 48), await start("node-3", 48)];
  await fullyReplicated(nodes);
  const watch = new Watch(nodes);
  await fill(nodes, "many", 1_600);
  const entries = await replicasMatch(nodes);
  watch.end();
  const stats = await Promise.all(nodes.map((node) => node.stats()));
  console.log(`memory: one of 16 MiB: ${JSON.stringify({ store: megabytes(watch.store), entries })}`);
  expect(watch.store.get(small)).toBeLessThan(tolerance * 16 * mebibyte);
  await staysWithin(small, 16);
  // The small node's memory is well used, and so is that of the others.
  expect(stats[0]!.memory_bytes).toBeGreaterThan(0.8 * 16 * mebibyte);
  for (const { memory_bytes } of stats.slice(1)) expect(memory_bytes).toBeGreaterThan(0.8 * 48 * mebibyte);
});

test("with --eviction none, a full node rejects writes with 507 and accepts them again after deletes", async () => {
  const args = ["--eviction", "none"];
  const nodes = [await start("node-1", 8, ...args), await start("node-2", 8, ...args)];
  await fullyReplicated(nodes);
  const stored: string[] = [];
  const refused = new Set<string>();
  // Continue until each node has rejected both a key that it owns and one that it forwarded.
  for (let i = 0; refused.size < 4; i++) {
    const endpoint = nodes[i % 2]!;
    const key = `key:${i}`;
    const { status, body } = await endpoint.http.set(key, value);
    if (status === 200) stored.push(key);
    else {
      expect([status, body]).toEqual([
        507,
        {
          error: {
            code: "MEMORY_FULL",
            message: expect.stringMatching(
              /^node "node-[12]" or one of its replicas is out of memory, and nothing can be evicted$/,
            ),
            outcome: "none",
          },
        },
      ]);
      const { owner } = (await endpoint.http.request("GET", `/owner?key=${key}`)).body as { owner: string };
      refused.add(`${owner} by ${endpoint.id}`);
    }
    expect(i).toBeLessThan(5_000);
  }
  for (const node of nodes) {
    const { memory_bytes, total_evicted } = await node.stats();
    expect(memory_bytes).toBeLessThan(tolerance * 8 * mebibyte);
    expect(total_evicted).toBe(0);
  }
  // No acknowledged write is missing, and reads and deletes still work.
  for (const [i, key] of stored.entries()) {
    expect((await nodes[i % 2]!.http.get(key)).body).toMatchObject({ found: true, value });
  }
  const half = stored.length >> 1;
  for (const key of stored.slice(0, half)) {
    expect((await nodes[0]!.http.delete(key)).body).toMatchObject({ deleted: true });
  }
  for (let i = 0; i < 20; i++) {
    const write = () => nodes[i % 2]!.http.set(`later:${i}`, value);
    await eventually(write, ({ status }) => status === 200, "writes are accepted again");
  }
  expect(await replicasMatch(nodes)).toBe(stored.length - half + 20);
});

test("expired entries are freed promptly on owner and replica, on a simulated clock", async () => {
  const ttlMs = 4_000;
  /** The sweeper's slack of 250 ms, its interval of 50 ms, and the replication delay. */
  const lagMsMax = 350;
  const sim = new Simulation(1);
  const simulated = new SimulatedCluster(sim, {
    ...{ partitions: 16, backups: 1, zones: [], memoryBytes: 64 * mebibyte, eviction: "s3-fifo" },
    violation: (_kind, what) => expect.soft(what).toBeUndefined(),
  });
  const nodes = ["n1", "n2"].map((id) => simulated.start(id));
  await sim.run(5_000);
  const replicaEntries = (): number =>
    nodes.map(({ cache }) => cache!.stats()).reduce((sum, one) => sum + one.entries + one.backup_entries, 0);
  // Each round ends at a different point in the sweep cycle.
  for (const round of [1, 2, 3, 4, 5]) {
    const fromMs = sim.nowMs;
    for (let i = 0; i < 100; i++)
      await sim.settle(nodes[i % 2]!.library!.set(`${round}:${i}`, "value", { ttl: ttlMs / 1_000 }), 1_000);
    const lastExpiryMs = sim.nowMs + ttlMs;
    await sim.run(fromMs + ttlMs - 50);
    expect(replicaEntries()).toBe(200);
    expect(await sim.runUntil(() => replicaEntries() === 0, 60_000)).toBe(true);
    expect(sim.nowMs - lastExpiryMs).toBeLessThan(lagMsMax);
    await sim.run(sim.nowMs + 170 * round);
  }
});

test("the memory of expired entries is reused", async () => {
  const ttl = 4;
  const count = 500;
  const nodes = [await start("node-1", 64), await start("node-2", 64)];
  await fullyReplicated(nodes);
  const ofAll = (): Promise<StatsReport[]> => Promise.all(nodes.map((node) => node.stats()));
  await warmUp(nodes);
  // The warm-up entries remain, so they are the baseline.
  const before = await ofAll();
  const rounds: { rss: number }[] = [];
  for (const round of [1, 2, 3]) {
    await fill(nodes, `round-${round}`, count, ttl);
    const rss = Math.max(...(await collected(nodes)).values());
    const left = await eventually(
      ofAll,
      (stats) => stats.every(({ entries_with_ttl }) => entries_with_ttl === 0),
      "all entries have expired and been removed",
    );
    rounds.push({ rss });
    await replicasMatch(nodes);
    for (const { total_evicted } of left) expect(total_evicted).toBe(0);
    // Each of the two nodes held every entry, as owner or replica.
    for (const [i, { memory_bytes }] of (await ofAll()).entries())
      expect(memory_bytes - before[i]!.memory_bytes).toBeLessThan(0.1 * count * valueBytes);
  }
  const rss = rounds.map((round) => Math.round(round.rss / 1e5) / 10);
  console.log(`memory: ttl: ${JSON.stringify({ rss })}`);
  // Without reuse, the growth would be twice this bound.
  expect(rounds[2]!.rss - rounds[0]!.rss).toBeLessThan(count * valueBytes);
});

test("a node frees the memory of partitions that move away", async () => {
  const nodes = [await start("node-1", 48), await start("node-2", 48)];
  await fullyReplicated(nodes);
  await fill(nodes, "key", 500);
  const before = await Promise.all(nodes.map((node) => node.stats()));
  const all = [...nodes, await start("node-3", 48)];
  await fullyReplicated(all);
  // The old owner frees a partition once the new owner serves it, which is shortly after the map changes.
  expect(await replicasMatch(all)).toBe(500);
  const after = await Promise.all(all.map((node) => node.stats()));
  for (const [i, { memory_bytes }] of before.entries()) {
    // Each node gives up a third of its data, give or take a partition.
    expect(after[i]!.memory_bytes).toBeLessThan(0.75 * memory_bytes);
    expect(after[i]!.memory_bytes).toBeGreaterThan(0.58 * memory_bytes);
  }
  expect(after.map(({ total_evicted }) => total_evicted)).toEqual([0, 0, 0]);
});

test("with --eviction none, the survivors of a crash stay within their limit, and status explains the missing replicas", async () => {
  const startOne = (id: string) => start(id, 8, "--eviction", "none");
  const nodes = await Promise.all(["node-1", "node-2", "node-3"].map(startOne));
  await fullyReplicated(nodes);
  const [first, second, dying] = nodes as [NodeProcess, NodeProcess, NodeProcess];
  const valueOfKey = (key: string): string => key.padEnd(8_000, ".");
  const stored: string[] = [];
  for (let key = "0"; (await first.http.set(key, valueOfKey(key))).status === 200; key = `${stored.length}`)
    stored.push(key);
  const watch = new Watch([first, second]);
  await dying.kill();
  for (const node of [first, second]) {
    await expect
      .poll(async () => (await node.status()).warnings)
      .toContainEqual(expect.stringContaining(`${node.id} has no room for`));
    expect((await node.status()).under_replicated_partitions).toBeGreaterThan(0);
  }
  await fullyReplicated([first, second, await startOne("node-4")]);
  watch.end();
  for (const key of stored)
    expect((await second.http.get(key)).body).toMatchObject({ value: valueOfKey(key) });
  for (const bytes of watch.store.values()) expect(bytes).toBeLessThan(tolerance * 8 * mebibyte);
  expect((await first.status()).warnings).toEqual([]);
});

test("a node of 16 MB that joins three of 100 MB causes no eviction", async () => {
  const nodes = await Promise.all(["node-1", "node-2", "node-3"].map((id) => start(id, 100)));
  await fullyReplicated(nodes);
  await fill(nodes, "key", 1_800);
  const all = [...nodes, await start("node-4", 16)];
  await expect.poll(async () => (await all[3]!.stats()).partition_count).toBe(3);
  await expect.poll(async () => (await all[0]!.status()).unsettled_partitions).toBe(0);
  expect(await replicasMatch(all)).toBe(1_800);
  for (const node of all) expect((await node.stats()).total_evicted).toBe(0);
});

test("the defaults of the server and the library follow the limit of a parent cgroup", async () => {
  const preload = `--import=${new URL("parent-cgroup.mjs", import.meta.url).href}`;
  const node = await cluster.spawn("node-1", { launcher: ["env", `NODE_OPTIONS=${preload}`] }).serving();
  expect((await node.stats()).memory_max_bytes).toBe(512 * mebibyte);

  const application = `
    import { createCache } from "${new URL("../../../dist/index.js", import.meta.url).href}";
    const cache = await createCache({ coordination: "${nats.url}", node: "application" });
    console.log(/^ringcache_memory_limit_bytes\\S* (\\d+)/m.exec(await cache.node.metrics())[1]);
    await cache.close();`;
  const args = [preload, "--input-type=module", "--eval", application];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  expect(Number(stdout)).toBe(Math.floor(102.4 * mebibyte));
});

test("full nodes with values of up to 6 MB stay within the container size that the manual gives", async () => {
  const limit = 128;
  const options = { args: ["--max-memory", `${limit}mb`, "--redis", "127.0.0.1:0"] };
  const nodes = await Promise.all(
    ["node-1", "node-2", "node-3"].map((id) => cluster.spawn(id, options).serving()),
  );
  await fullyReplicated(nodes);
  const bytes = Buffer.alloc(6 * mebibyte, "v");
  const sizesMax = [1_000, 1_000, 1_000, 30_000, 30_000, 400_000, 400_000, bytes.length];
  const below = (bound: number): number => Math.floor(Math.random() * bound);
  const client = async (_: unknown, i: number): Promise<void> => {
    const redis = new Redis(`redis://${nodes[i % 3]!.events("serving")[0]!.redis}`);
    for (let count = 0; count < 90; count++) {
      await redis.set(`key:${below(3_000)}`, bytes.subarray(0, below(sizesMax[below(sizesMax.length)]!)));
      await redis.getBuffer(`key:${below(3_000)}`);
    }
    redis.disconnect();
  };
  await Promise.all(Array.from({ length: 15 }, client));
  const peaks = nodes.map(
    ({ pid }) => /^VmHWM:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1],
  );
  console.log(`memory: large values: ${JSON.stringify({ peakKb: peaks })}`);
  for (const peak of peaks) expect(Number(peak) / 1024).toBeLessThan(1.1 * limit + 64 + 200);
  for (const node of nodes) expect((await node.stats()).total_evicted).toBeGreaterThan(0);
});
