/**
 * An invalidation whose tag matches nothing on the owner, or seems to: the entry was removed a moment ago by a write that
 * a slow node hasn't seen, or the owner got it in a replica sync. Random faults rarely produce these.
 */
import { isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import { Cluster, type ClusterNode } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";

const rounds = 6;
const timeoutMs = 60_000;

/** Resolves with the violations found. */
export async function tagRaces(seed: number): Promise<string[]> {
  const sim = new Simulation(seed);
  const random = sim.random.fork();
  const violations: string[] = [];
  const cluster = new Cluster(sim, {
    partitions: 1,
    backups: 1,
    zones: [],
    memoryBytes: 2 ** 24,
    eviction: "s3-fifo",
    near: "linearizable",
    threads: random.chance(0.5),
    violation: (kind, what) => violations.push(`${kind}: ${what}`),
  });
  let started = 0;
  const replenish = async (): Promise<void> => {
    while (cluster.nodes.length < 4) cluster.start(`n${++started}`);
    const isSettled = ({ cache }: ClusterNode): boolean =>
      cache !== undefined &&
      isAtRest(cache.ring.map) &&
      livingMembers(cache.ring.map).every(({ id }) => cluster.up.some((node) => node.id === id));
    if (!(await sim.runUntil(() => cluster.nodes.every(isSettled), timeoutMs)))
      violations.push("not settled");
  };
  const readEverywhere = (key: string): Promise<(string | undefined)[]> =>
    Promise.all(cluster.up.map(({ library }) => library!.get(key)));
  const store = (key: string, tag: string): Promise<unknown> =>
    sim.settle(cluster.up[0]!.library!.set(key, "old", { tags: [tag] }), timeoutMs);

  await replenish();
  const keys = Array.from({ length: rounds }, (_, i) => `key-${i}`);
  for (const key of keys) await store(key, key);
  for (const key of keys) {
    // The invalidation then has a write of its own, which must not end its wait.
    if (random.chance(0.3)) await store("unread", key);
    for (let reads = random.pick([0, 3]); reads > 0; reads--) {
      await sim.settle(readEverywhere(key), timeoutMs);
      await sim.run(sim.nowMs + 20);
    }
    const owner = cluster.up.find(({ cache }) => cache!.ring.serves(0))!;
    const slow = random.pick(cluster.up.filter((node) => node !== owner));
    cluster.network.cutOneWay(owner.id, slow.id);
    const healsAtMs = sim.nowMs + 200;
    sim.schedule(200, () => void (owner.state === "up" && cluster.network.heal()));
    if (random.chance(0.7))
      void (random.chance(0.5) ? owner.library!.delete(key) : owner.library!.set(key, "new"));
    await sim.run(sim.nowMs + random.between(0, 3));
    await sim.settle(random.pick(cluster.up).library!.invalidateTag(key), timeoutMs);
    if (random.chance(0.6)) cluster.kill(owner);
    if ((await sim.settle(readEverywhere(key), timeoutMs)).includes("old"))
      violations.push(`stale-read: ${key} has survived the invalidation of its tag`);
    await sim.run(Math.max(healsAtMs, sim.nowMs));
    await replenish();
  }
  return violations;
}
