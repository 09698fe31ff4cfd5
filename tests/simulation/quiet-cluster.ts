/** A simulated cluster without faults, for tests that count what calls cost. No lease lapses because the machine is busy. */
import { expect } from "vitest";
import type { Cache } from "../../src/library/cache.ts";
import { isAtRest, livingMembers } from "../../src/ring/partition-map/partition-map.ts";
import { Cluster, type ClusterOptions } from "./cluster.ts";
import { Simulation } from "./fakes/sim-runtime.ts";

export const placements = [
  { name: "on the application's thread", threads: false },
  { name: "on its own thread", threads: true },
];

export async function quietCluster(size: number, options: Partial<ClusterOptions>) {
  const sim = new Simulation(1);
  const cluster = new Cluster(sim, {
    partitions: 8,
    backups: 1,
    zones: [],
    memoryBytes: 2 ** 26,
    eviction: "s3-fifo",
    near: "linearizable",
    nearBytesMax: 2 ** 25,
    blockedChance: 0,
    violation: (kind, what) => expect.fail(`${kind}: ${what}`),
    ...options,
  });
  const nodes = Array.from({ length: size }, (_, i) => cluster.start(`n${i + 1}`));
  const isSettled = () =>
    nodes.every(
      ({ cache }) => cache && isAtRest(cache.ring.map) && livingMembers(cache.ring.map).length === size,
    );
  expect(await sim.runUntil(isSettled, 60_000)).toBe(true);
  const wait = (ms: number) => sim.run(sim.nowMs + ms);
  await wait(2_000);
  return {
    cluster,
    nodes,
    caches: nodes.map(({ library }) => library!) as [Cache<string>, Cache<string>, ...Cache<string>[]],
    wait,
    settle: <T>(work: Promise<T>) => sim.settle(work, 600_000),
    /** The number of writes that the owners have executed. */
    writes: () =>
      nodes
        .flatMap(({ cache }) => cache!.ring.ownedPartitions().map((partition) => cache!.copy(partition)!.lsn))
        .reduce((sum, lsn) => sum + lsn, 0),
  };
}
