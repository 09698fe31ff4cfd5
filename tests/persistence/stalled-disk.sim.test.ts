/** Disks that stop completing syncs without reporting an error. */
import { expect, test } from "vitest";
import type { Fsync } from "../../src/config/config.ts";
import { Cluster } from "../simulation/cluster.ts";
import { calmDisk } from "../simulation/fakes/sim-disk.ts";
import { Simulation } from "../simulation/fakes/sim-runtime.ts";

const keys = Array.from({ length: 20 }, (_, i) => `key:${i}`);

async function running(ids: readonly string[], fsync: Fsync = "everysec") {
  const violations: string[] = [];
  const failed: string[] = [];
  const sim = new Simulation(1);
  const cluster = new Cluster(sim, {
    ...{ partitions: 8, backups: 1, zones: [], memoryBytes: 16 * 1024 ** 2, eviction: "s3-fifo", fsync },
    violation: (_kind, what) => violations.push(what),
  });
  const start = async (id: string) => {
    const node = cluster.start(id);
    await sim.runUntil(() => node.state === "up", 20_000);
    return node;
  };
  const nodes = [];
  for (const id of ids) nodes.push(await start(id));
  await sim.run(sim.nowMs + 5_000);
  const { library } = nodes.at(-1)!;
  return {
    ...{ sim, nodes, start, failed, violations },
    /** Syncs that begin from now on take that long. */
    stall(id: string, ms: number) {
      cluster.disks!.fail(id, () => failed.push(id));
      cluster.disks!.of(id).faults = { ...calmDisk, syncMs: [ms, ms] };
    },
    heal: (id: string) => Object.assign(cluster.disks!.of(id), { faults: calmDisk }),
    wait: (ms: number) => sim.run(sim.nowMs + ms),
    write: (value: string) => Promise.all(keys.map((key) => library!.set(key, value))),
    read: () => sim.settle(Promise.all(keys.map((key) => library!.get(key))), 10_000),
    logged: (event: string) => sim.lines.filter((line) => line.includes(` ${event}:`)).length,
  };
}

test.each(["everysec", "always"] as const)(
  "with --fsync %s, one stalled disk of three is reported, then counts as failed, and writes succeed again",
  async (fsync) => {
    const { sim, nodes, stall, wait, write, read, failed, logged, violations } = await running(
      ["n1", "n2", "n3"],
      fsync,
    );
    stall("n1", 3_600_000);
    write("during").catch(() => {});
    await wait(8_000);
    expect([logged("disk-stalled"), failed]).toEqual([1, []]);
    expect(() => nodes[0]!.cache!.requireReady()).toThrow(/disk has not completed/);
    await wait(5_000);
    expect(failed).toEqual(["n1"]);
    await sim.settle(write("after"), 1_000);
    expect(await read()).toEqual(keys.map(() => "after"));
    await sim.settle(nodes[0]!.cache!.leave(), 10_000);
    expect(await read()).toEqual(keys.map(() => "after"));
    expect(violations).toEqual([]);
  },
);

test.each([[["n1"]], [["n1", "n2"]], [["n1", "n2", "n3"]]])(
  "no disk is marked as failed if all of %j stall together",
  async (ids) => {
    const { sim, nodes, stall, heal, wait, write, read, failed, logged } = await running(ids);
    for (const id of ids) stall(id, 40_000);
    await sim.settle(write("before"), 1_000);
    await wait(30_000);
    for (const id of ids) heal(id);
    await wait(15_000);
    expect([logged("disk-stalled"), failed]).toEqual([ids.length, []]);
    expect(nodes.map(({ cache }) => cache!.ready)).toEqual(ids.map(() => true));
    expect(await read()).toEqual(keys.map(() => "before"));
  },
);

test("a new node isn't ready after its timeout while a partition still has a single copy", async () => {
  const { sim, start, stall, heal, wait, write, logged } = await running(["n1"]);
  await sim.settle(write("value"), 1_000);
  const { cache } = await start("n2");
  // It becomes a replica only once its disk has the partition.
  stall("n2", 3_000);
  let isReady = false;
  void cache!.whenReady().then(() => {
    isReady = true;
  });
  await wait(2_000);
  expect([logged("ready-incomplete") > 0, isReady]).toEqual([true, false]);
  expect(() => cache!.requireReady()).toThrow(/partitions have a single copy/);
  heal("n2");
  await sim.runUntil(() => isReady, 30_000);
  expect([cache!.ready, cache!.status().copies["1"]]).toEqual([true, undefined]);
});
