/** Memory limits of whole clusters, on the simulator's clock: replicas need room, and shares follow the limits. */
import { describe, expect, test } from "vitest";
import { isComplete } from "../../../src/cli/terminal/status-view.ts";
import { TransferStage, yes } from "../../../src/node/replication/transfer-wire.ts";
import { holds, isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import { PeerKind } from "../../../src/ring/rpc/peer-kinds.ts";
import { Cluster, type ClusterNode, type ClusterOptions } from "../../simulation/cluster.ts";
import { Simulation } from "../../simulation/fakes/sim-runtime.ts";

const limitBytes = 2 * 1024 ** 2;
/** A missing replica may take a node slightly over its limit. */
const peakBytesMax = 1.05 * limitBytes;
const valueFor = (key: string): string => key.padEnd(10_000, ".");

function world(options: Partial<ClusterOptions> = {}) {
  const sim = new Simulation(1);
  const cluster = new Cluster(sim, {
    ...{ partitions: 32, backups: 1, zones: [], memoryBytes: limitBytes, eviction: "none" },
    ...options,
    violation: (_kind, what) => expect.soft(what).toBeUndefined(),
  });
  const keys: string[] = [];
  const node = (id: string): ClusterNode => cluster.nodes.find((one) => one.id === id)!;
  const library = (evictable = true) => cluster.up[0]!.library!.namespace("test", { evict: evictable });
  const wait = (ms: number) => sim.run(sim.nowMs + ms);
  const isSettled = (): boolean =>
    cluster.nodes.every(
      ({ cache }) =>
        cache && isAtRest(cache.ring.map) && livingMembers(cache.ring.map).length === cluster.nodes.length,
    );
  const settled = async (): Promise<void> => {
    expect(await sim.runUntil(isSettled, 30_000), "all partitions are replicated").toBe(true);
    await wait(1_500);
  };
  return {
    ...{ sim, cluster, keys, node, wait, settled },
    status: () => cluster.up[0]!.cache!.status(),
    warnings: () =>
      cluster.nodes
        .flatMap(({ cache }) => cache!.status().warnings)
        .filter((text) => text.includes("--max-memory")),
    peakBytes: () => Math.max(...cluster.nodes.map(({ memory }) => memory!.peakBytes)),
    async start(...ids: string[]) {
      for (const id of ids) cluster.start(id);
      await settled();
    },
    /** Writes `count` keys, or until 20 writes have been refused. */
    async fill(count = Number.POSITIVE_INFINITY, { evictable = true, prefix = "key" } = {}) {
      for (let i = 0, refused = 0; i < count && refused < 20; i++) {
        const key = `${prefix}:${i}`;
        const written = library(evictable).set(key, valueFor(key));
        const code = await sim.settle(
          written.then(
            () => "",
            (error) => error.code,
          ),
          30_000,
        );
        expect(["", "MEMORY_FULL"]).toContain(code);
        if (code === "") keys.push(key);
        else refused++;
      }
    },
    async remove(share: number) {
      const removed = keys.splice(0, Math.floor(share * keys.length));
      await sim.settle(Promise.all(removed.map((key) => library().delete(key))), 30_000);
    },
    async lostKeys() {
      const values = await sim.settle(Promise.all(keys.map((key) => library().get(key))), 30_000);
      return keys.filter((key, i) => values[i] !== valueFor(key));
    },
  };
}

async function fullAfterCrash(options: Partial<ClusterOptions> = {}) {
  const all = world(options);
  await all.start("n1", "n2", "n3");
  await all.fill();
  all.cluster.kill(all.node("n3"));
  await all.wait(15_000);
  return all;
}

describe("with --eviction none", () => {
  test("full survivors keep to their limits, lose nothing, and say why replicas are missing", async () => {
    const { sim, status, warnings, peakBytes, lostKeys, wait } = await fullAfterCrash();
    expect(peakBytes()).toBeLessThan(peakBytesMax);
    expect(await lostKeys()).toEqual([]);
    expect(isComplete(status())).toBe(false);
    expect(status().unowned_partitions).toBe(0);
    expect(warnings()).toEqual([
      expect.stringMatching(/^n1 has no room for \d+ more replicas .* within --max-memory \(2 MB\)/),
      expect.stringMatching(/^n2 has no room for/),
    ]);
    expect(sim.lines.filter((line) => / (replica-refused|fill-retry):/.test(line))).toHaveLength(2);
    const { epoch } = status();
    await wait(20_000);
    expect(status().epoch).toBe(epoch);
  });

  test("the missing replicas are built once entries are deleted", async () => {
    const { remove, settled, warnings, peakBytes, lostKeys } = await fullAfterCrash();
    await remove(0.5);
    await settled();
    expect(warnings()).toEqual([]);
    expect(peakBytes()).toBeLessThan(peakBytesMax);
    expect(await lostKeys()).toEqual([]);
  });

  test.each([undefined, "everysec"] as const)(
    "the missing replicas are built once the node is back (fsync: %s)",
    async (fsync) => {
      const { start, warnings, peakBytes, lostKeys } = await fullAfterCrash({ fsync });
      await start("n3");
      expect(warnings()).toEqual([]);
      expect(peakBytes()).toBeLessThan(peakBytesMax);
      expect(await lostKeys()).toEqual([]);
    },
  );

  test("survivors with room for some replicas build those", async () => {
    const { cluster, node, start, fill, wait, status, peakBytes, lostKeys } = world();
    await start("n1", "n2", "n3");
    await fill(240);
    cluster.kill(node("n3"));
    await wait(15_000);
    for (const { memory } of cluster.nodes) expect(memory!.costBytes).toBeGreaterThan(0.95 * limitBytes);
    expect(status().under_replicated_partitions).toBeGreaterThan(0);
    expect(peakBytes()).toBeLessThan(peakBytesMax);
    expect(await lostKeys()).toEqual([]);
  });

  test("a full cluster with disks survives a rolling restart with all its replicas", async () => {
    const { sim, cluster, node, start, fill, peakBytes, lostKeys } = world({ fsync: "everysec" });
    await start("n1", "n2", "n3");
    await fill();
    for (const id of ["n1", "n2", "n3"]) {
      await sim.settle(cluster.leave(node(id), false), 60_000);
      await start(id);
    }
    expect(peakBytes()).toBeLessThan(peakBytesMax);
    expect(await lostKeys()).toEqual([]);
  });

  test("a partition that is too large for a new node stays where it is, and others move", async () => {
    const { cluster, node, start, fill, keys, warnings, lostKeys } = world();
    await start("n1", "n2");
    const { ring } = node("n1").cache!;
    // Of each owner's partitions, the last is the first to move.
    const tags = Array.from({ length: 1_000 }, (_, i) => `{${i}}`);
    await fill(120, { prefix: tags.find((tag) => ring.partitionFor(tag) === 31)! });
    expect(keys).toHaveLength(120);
    cluster.memoryBytes = limitBytes / 2;
    await start("n3");
    expect(node("n3").cache!.ring.ownedPartitions().length).toBeGreaterThan(0);
    expect(holds(ring.map.assignments[31]!, "n3")).toBe(false);
    expect(ring.map.members.at(-1)!.about!.refused).toEqual([31]);
    expect(warnings()).toEqual([]);
    expect(await lostKeys()).toEqual([]);
  });

  test("replicas that one node has no room for go to another", async () => {
    const { cluster, node, start, fill, wait, settled, warnings, lostKeys } = world();
    await start("n1", "n2", "n3", "n4");
    await fill(150);
    const memory = node("n1").memory!;
    memory.limitBytes = memory.costBytes;
    cluster.kill(node("n4"));
    await wait(15_000);
    await settled();
    expect(memory.peakBytes).toBeLessThan(1.05 * memory.limitBytes);
    expect(warnings()).toEqual([]);
    expect(await lostKeys()).toEqual([]);
  });

  test("a draining node hands its partitions to their replicas, and waits for room for the rest", async () => {
    const { sim, cluster, node, start, fill, wait, remove, warnings, peakBytes, lostKeys } = world();
    await start("n1", "n2", "n3");
    await fill();
    const leaver = node("n3");
    const left = cluster.leave(leaver);
    await wait(10_000);
    expect(leaver.state).toBe("leaving");
    expect(leaver.cache!.ring.ownedPartitions()).toEqual([]);
    expect(warnings()).toContainEqual(expect.stringContaining("has no room for"));
    expect(peakBytes()).toBeLessThan(peakBytesMax);
    await remove(0.5);
    await sim.settle(left, 30_000);
    expect(await lostKeys()).toEqual([]);
  });

  test("the last copy of a leaving node's partition is taken even beyond the limit, with a warning", async () => {
    const { sim, cluster, node, start, fill, warnings, peakBytes, lostKeys } = world({ backups: 0 });
    await start("n1", "n2", "n3");
    await fill();
    await sim.settle(cluster.leave(node("n3")), 30_000);
    expect(await lostKeys()).toEqual([]);
    expect(peakBytes()).toBeLessThan(1.7 * limitBytes);
    expect(warnings()).toContainEqual(expect.stringMatching(/^n1 exceeds --max-memory/));
  });

  test("a last copy that would outgrow the container waits on the leaving node until there is room", async () => {
    const containerBytes = 64 * 1024 ** 2 + 1.2 * limitBytes;
    const all = world({ backups: 0, containerBytes });
    await all.start("n1", "n2", "n3");
    await all.fill();
    const leaver = all.node("n3");
    const left = all.cluster.leave(leaver);
    await all.wait(10_000);
    expect(leaver.state).toBe("leaving");
    expect(all.peakBytes()).toBeLessThan(1.25 * limitBytes);
    expect(all.warnings()).toContainEqual(expect.stringContaining("has no room for"));
    all.cluster.start("n4");
    await all.sim.settle(left, 30_000);
    expect(await all.lostKeys()).toEqual([]);
  });

  test("a last copy goes to a node with room, if there is one", async () => {
    const { sim, cluster, node, start, fill, lostKeys } = world({ backups: 0 });
    await start("n1", "n2", "n3");
    await fill(240);
    const memory = node("n1").memory!;
    memory.limitBytes = memory.costBytes;
    await sim.settle(cluster.leave(node("n3")), 30_000);
    expect(memory.peakBytes).toBeLessThan(1.05 * memory.limitBytes);
    expect(await lostKeys()).toEqual([]);
  });

  test("a sync without a reservation is aborted at the limit", async () => {
    const { cluster, node, start, fill, wait, remove, settled, status, warnings, peakBytes, lostKeys } =
      world({});
    await start("n1", "n2", "n3");
    for (const { peers } of ["n1", "n2"].map((id) => node(id).cache!.ring)) {
      const request = peers.requestPromise.bind(peers);
      peers.requestPromise = async (to, kind, payload, timeoutMs) =>
        kind === PeerKind.handoff && payload[0] === TransferStage.reserve
          ? yes
          : request(to, kind, payload, timeoutMs);
    }
    await fill(240);
    cluster.kill(node("n3"));
    await wait(15_000);
    expect(peakBytes()).toBeLessThan(1.1 * limitBytes);
    expect(isComplete(status())).toBe(false);
    expect(warnings()).toContainEqual(expect.stringContaining("has no room for"));
    await remove(0.5);
    await settled();
    expect(await lostKeys()).toEqual([]);
  });
});

test("replicas of exempt entries are built only where there is room", async () => {
  const { cluster, node, start, fill, wait, status, warnings, peakBytes, lostKeys } = world({
    eviction: "s3-fifo",
  });
  await start("n1", "n2", "n3", "n4", "n5", "n6");
  await fill(Number.POSITIVE_INFINITY, { evictable: false });
  for (const id of ["n6", "n5", "n4"]) {
    cluster.kill(node(id));
    await wait(15_000);
    if (id !== "n4") expect(isComplete(status())).toBe(true);
  }
  expect(peakBytes()).toBeLessThan(peakBytesMax);
  expect(isComplete(status())).toBe(false);
  expect(warnings()).toContainEqual(expect.stringContaining("has no room for"));
  expect(await lostKeys()).toEqual([]);
});

describe("with unequal limits", () => {
  test.each(["s3-fifo", "none"] as const)("a small node that joins evicts nothing (%s)", async (eviction) => {
    const { cluster, node, start, fill, warnings, lostKeys } = world({ eviction, partitions: 64 });
    await start("n1", "n2", "n3");
    await fill(240);
    cluster.memoryBytes = Math.round(0.16 * limitBytes);
    await start("n4");
    const { assignments } = node("n4").cache!.ring.map;
    expect(assignments.filter((assignment) => holds(assignment, "n4"))).toHaveLength(6);
    expect(await lostKeys()).toEqual([]);
    expect(warnings()).toEqual([]);
  });

  test("a small node that must hold every replica says that it limits the cache, once it is full", async () => {
    const { start, fill, warnings } = world({ eviction: "s3-fifo", memoryFactors: [0.5, 4] });
    await start("n1", "n2");
    expect(warnings()).toEqual([]);
    await fill(150);
    expect(warnings()).toEqual([expect.stringMatching(/^n2 limits the size of the cache/)]);
  });

  test.each([
    { replicaCount: 1, shares: [1, 0.7] },
    { replicaCount: 2, shares: [1, 1, 0.4] },
  ])(
    "a node that is only somewhat smaller also warns that it limits the cache: $shares",
    async ({ replicaCount, shares }) => {
      const { cluster, start, fill, warnings } = world({
        eviction: "s3-fifo",
        backups: replicaCount,
        partitions: 64,
      });
      for (const [i, share] of shares.entries()) {
        cluster.memoryBytes = Math.round(share * limitBytes);
        await start(`n${i + 1}`);
      }
      await fill(200);
      expect(warnings()).toEqual([expect.stringMatching(`^n${shares.length} limits the size of the cache`)]);
    },
  );

  test("full nodes whose shares are in proportion don't warn", async () => {
    const { start, fill, warnings } = world({
      eviction: "s3-fifo",
      memoryFactors: [1, 0.75, 0.5, 0.25],
      partitions: 64,
    });
    await start("n1", "n2", "n3", "n4");
    await fill(400);
    expect(warnings()).toEqual([]);
  });
});
