/** Recovery cases that need a full disk, a power failure or a long wait. */
import { expect, test } from "vitest";
import { isAtRest, livingMembers } from "../../src/ring/partition-map/partition-map.ts";
import { requestRecovery } from "../../src/ring/recovery/request-recovery.ts";
import { atticFilesOf, entriesOn } from "../simulation/checks/disk-contents.ts";
import { Cluster } from "../simulation/cluster.ts";
import { SimCoordination } from "../simulation/fakes/sim-coordination.ts";
import { Simulation } from "../simulation/fakes/sim-runtime.ts";

const keys = Array.from({ length: 20 }, (_, i) => `key:${i}`);
const partitions = 4;

function world(fsync?: "everysec", refusals?: string[]) {
  const sim = new Simulation(1);
  const violations: string[] = [];
  const cluster = new Cluster(sim, {
    ...{ partitions, backups: 1, zones: [], memoryBytes: 16 * 1024 ** 2, eviction: "s3-fifo", fsync },
    ...(refusals && { refused: (_id: string, message: string) => refusals.push(message) }),
    violation: (_kind, what) => violations.push(what),
  });
  const wait = (ms: number) => sim.run(sim.nowMs + ms);
  const isSettled = () =>
    cluster.nodes.every(
      ({ cache }) =>
        cache && isAtRest(cache.ring.map) && livingMembers(cache.ring.map).length === cluster.nodes.length,
    );
  return {
    ...{ cluster, violations, wait },
    logged: (event: string) => sim.lines.some((line) => line.includes(` ${event}:`)),
    async start(...ids: string[]) {
      for (const id of ids) cluster.start(id);
      await sim.runUntil(isSettled, 20_000);
      await wait(1_500);
    },
    killAll() {
      for (const node of cluster.nodes) cluster.kill(node);
    },
    async endOneByOne(how: string) {
      for (const node of cluster.nodes) {
        if (how === "stopped" && node.state === "up") await sim.settle(cluster.leave(node, false), 60_000);
        else cluster.kill(node);
        await wait(1_000);
      }
    },
    async recover() {
      for (const node of cluster.nodes) cluster.kill(node);
      await wait(200);
      const coordination = new SimCoordination(sim.node("operator"), cluster.store, {
        requestTimeoutMs: 600,
      });
      const id = /--cluster (\w+)/.exec(refusals![0]!)![1]!;
      await sim.settle(requestRecovery(coordination, cluster.clusterName, id), 60_000);
    },
    write: (value: string) =>
      sim.settle(Promise.all(keys.map((key) => cluster.up[0]!.library!.set(key, value))), 30_000),
    read: async () => [
      ...new Set(
        await sim.settle(Promise.all(keys.map((key) => cluster.up.at(-1)!.library!.get(key))), 30_000),
      ),
    ],
  };
}

test("with everysec, a disk that lost its last second doesn't win by returning first", async () => {
  const { cluster, start, write, read, wait, killAll } = world("everysec");
  await start("n1", "n2");
  await write("old");
  await wait(2_000);
  await write("new");
  killAll();
  cluster.disks!.of("n1").cutPower(0);
  expect(await entriesOn(cluster.disks!.of("n1"), partitions)).toContain("key:0=old@0");
  cluster.start("n1");
  await wait(9_000);
  await start("n2");
  expect(await read()).toEqual(["new"]);
});

test("a partition waits for its silent last holder for --recovery-wait, then restarts empty", async () => {
  const { cluster, start, write, read, wait, logged } = world();
  await start("n1", "n2");
  await write("v");
  cluster.up[1]!.process.pause();
  cluster.kill(cluster.up[0]!);
  cluster.start("n1");
  await wait(55_000);
  expect(logged("partitions-lost")).toBe(false);
  await wait(20_000);
  expect(logged("partitions-lost")).toBe(true);
  expect(await read()).toEqual([undefined]);
});

/** A stopped node whose folder holds entries, in a cluster that has since run without it. */
async function withDivergedFolder() {
  const made = world("everysec");
  await made.start("n1");
  await made.write("v".repeat(40_000));
  made.killAll();
  made.cluster.usesDisks = false;
  await made.start("n1");
  made.killAll();
  made.cluster.usesDisks = true;
  return { ...made, disk: made.cluster.disks!.of("n1") };
}

test("partitions that don't fit in the attic stay on disk, unserved, across a restart and until there is room", async () => {
  const { disk, start, killAll, logged, wait, read } = await withDivergedFolder();
  disk.capacityBytes = disk.usedBytes + 80_000;
  await start("n1");
  expect(logged("salvage-failed")).toBe(true);
  killAll();
  await start("n1");
  expect(await entriesOn(disk, partitions)).toHaveLength(keys.length);
  disk.capacityBytes = Number.POSITIVE_INFINITY;
  await wait(5_000);
  expect(await read()).toEqual([undefined]);
  expect(atticFilesOf(disk)).toHaveLength(partitions);
  expect(await entriesOn(disk, partitions)).toHaveLength(keys.length);
});

test("a node with a full attic refuses to start and keeps its data, unless it may discard", async () => {
  const { cluster, disk, start, killAll, logged, violations } = await withDivergedFolder();
  disk.put("attic/old.ckpt", Buffer.alloc(100));
  cluster.disks!.attic = { atticBytesMax: 100 };
  const files = () => [...disk.names.keys()].map((path) => [path, disk.content(path).toString("base64")]);
  const before = files();
  await start("n1");
  expect(violations[0]).toContain("--attic-max");
  expect(files()).toEqual(before);
  killAll();
  cluster.disks!.attic = { atticBytesMax: 100, atticFull: "discard" };
  await start("n1");
  expect([logged("entries-discarded"), atticFilesOf(disk)]).toEqual([true, ["attic/old.ckpt"]]);
});

const all = ["n1", "n2", "n3"];

test.each(["killed", "stopped"])(
  "the snapshot of the last node to be %s loses to the newer disks of former holders",
  async (how) => {
    const { cluster, start, write, read, endOneByOne, recover } = world("everysec", []);
    await start(...all);
    await write("old");
    const snapshot = cluster.disks!.of("n3").snapshot();
    await write("new");
    await endOneByOne(how);
    cluster.disks!.replace("n3", snapshot);
    await start(...all);
    if (how === "stopped") {
      await recover();
      await start(...all);
    }
    // Without `recover`, no former holder supplies a partition that the snapshot lacks.
    expect((await read()).sort()).toEqual(how === "stopped" ? ["new"] : ["new", undefined]);
  },
);

test("recover brings back yesterday's folders, although one node has joined with today's map", async () => {
  const { cluster, start, write, read, endOneByOne, recover } = world("everysec", []);
  await start(...all);
  await write("v");
  await endOneByOne("stopped");
  const folders = all.map((id) => cluster.disks!.of(id).snapshot());
  await start(...all);
  await endOneByOne("stopped");
  for (const [i, id] of all.entries()) cluster.disks!.replace(id, folders[i]);
  await start(...all);
  expect(cluster.up.length).toBeGreaterThan(0);
  await recover();
  await start(...all);
  expect(await read()).toEqual(["v"]);
});

test("a node that agrees with a rolled-back NATS serves nothing while other folders are ahead", async () => {
  const { cluster, start, write, read, wait, killAll, recover } = world("everysec", []);
  await start(...all);
  await write("old");
  const rollBack = cluster.store.snapshot();
  cluster.kill(cluster.up[0]!);
  await wait(12_000);
  await write("new");
  killAll();
  rollBack();
  await start(...all);
  expect(cluster.up).toEqual([]);
  await recover();
  await start("n1");
  expect(cluster.up).toEqual([]);
  await start("n2", "n3");
  expect(await read()).toEqual(["new"]);
});

test("a replica from a later epoch isn't deleted just because it has as many writes as the resumed one", async () => {
  const { cluster, start, write, wait, killAll } = world("everysec", []);
  await start("n1");
  await start("n2");
  cluster.network.cutOneWay("n1", "n2");
  for (const key of keys) cluster.up[0]!.library!.set(key, "unacknowledged").catch(() => undefined);
  await wait(200);
  cluster.network.reset("n1", "n2");
  cluster.kill(cluster.up[0]!);
  await wait(100);
  cluster.network.heal();
  await wait(20_000);
  await write("new");
  killAll();
  cluster.store.wipe();
  await start("n1");
  await start("n2");
  expect([...(await entriesOn(cluster.disks!.of("n2"), partitions))]).toEqual(
    expect.arrayContaining(keys.map((key) => `${key}=new@0`)),
  );
});
