/**
 * A node whose disk fails keeps serving from memory. Writes acknowledged after that must not depend on the
 * failed disk.
 */
import { expect, test } from "vitest";
import { Cluster } from "../simulation/cluster.ts";
import { Simulation } from "../simulation/fakes/sim-runtime.ts";

const keys = Array.from({ length: 20 }, (_, i) => `key:${i}`);

test.each(["everysec", "always"] as const)(
  "with --fsync %s, a disk failure delays writes only briefly, and no partition later resumes from that disk",
  async (fsync) => {
    const wrong: string[] = [];
    const sim = new Simulation(1);
    const cluster = new Cluster(sim, {
      ...{ partitions: 8, backups: 1, zones: [], memoryBytes: 16 * 1024 ** 2, eviction: "s3-fifo", fsync },
      violation: (_kind, what) => wrong.push(what),
    });
    const start = async (id: string) => {
      const node = cluster.start(id);
      await sim.runUntil(() => node.state === "up", 10_000);
      return node;
    };
    const [one, two] = [await start("n1"), await start("n2")];
    await sim.settle(one.cache!.whenReady(), 10_000);
    const write = (value: string) => Promise.all(keys.map((key) => two.library!.set(key, value)));
    await sim.settle(write("before"), 5_000);
    let isNoticed = false;
    cluster.disks!.fail("n1", () => {
      isNoticed = true;
    });
    const failedAtMs = sim.nowMs;
    await sim.settle(write("after"), 5_000);
    expect(sim.nowMs - failedAtMs).toBeLessThan(300);
    expect(isNoticed).toBe(true);
    for (const node of [one, two]) cluster.kill(node);
    // Wait longer than n1 would wait for n2's disk if its own were complete.
    await start("n1");
    await sim.run(sim.nowMs + 100_000);
    const back = await start("n2");
    const found = Promise.all(keys.map((key) => back.library!.get(key)));
    expect(await sim.settle(found, 30_000)).toEqual(keys.map(() => "after"));
    expect(wrong).toEqual([]);
  },
);
