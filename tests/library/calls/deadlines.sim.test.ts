/** Calls that wait for several things in turn still end by one deadline. All times are simulated. */
import { describe, expect, test } from "vitest";
import { backedCache } from "../../../src/adapters/store.ts";
import type { Cache } from "../../../src/library/cache.ts";
import { defaultTiming } from "../../simulation/cluster.ts";
import { placements, quietCluster } from "../../simulation/quiet-cluster.ts";

const keysOf = (length: number, prefix = "row:") => Array.from({ length }, (_, i) => prefix + i);
const entriesOf = (keys: string[]) => keys.map((key) => [key, key] as const);

async function start(size: number, threads: boolean) {
  // A reader prefers a sponsor on another machine.
  const configOf = (id: string) => ({ ...defaultTiming, machine: id === "n4" ? "b" : "a" });
  const world = await quietCluster(size, { threads, configOf, zones: ["x", "y"] });
  const { cluster, nodes, settle } = world;
  return {
    ...world,
    /** Without the store, no paused node is declared dead. */
    hang(...hung: typeof nodes) {
      for (const { id } of [...cluster.nodes, ...cluster.clientNodes]) cluster.cutFromStore(id);
      for (const { process } of hung) process.pause();
    },
    /** The duration of the slowest call, and the distinct error codes. */
    async endsOf(calls: Promise<unknown>[]) {
      const fromMs = cluster.sim.nowMs;
      const ends = await settle(Promise.allSettled(calls));
      const errors = ends.flatMap((end) => (end.status === "rejected" ? [end.reason] : []));
      const codes = errors
        .flatMap((error) => [...(error.results?.errors.values() ?? [error])])
        .map(({ code }) => code);
      return { ms: cluster.sim.nowMs - fromMs, codes: [...new Set(codes)] };
    },
  };
}

describe.each(placements)("with the node $name", ({ threads }) => {
  test("an owner's write ends by its deadline while a reader, its sponsor and the store hang", async () => {
    const { caches, cluster, endsOf, hang, nodes, settle, wait } = await start(4, threads);
    const client = cluster.start("c1", "client");
    const { ring } = nodes[0]!.cache!;
    const keys = keysOf(800).filter((key) => ring.serves(ring.partitionFor(key)));
    await settle(caches[0].setMany(entriesOf(keys)));
    await wait(3_000);
    for (let i = 0; i < 6; i++) await settle(client.library!.getMany(keys)).then(() => wait(200));
    expect(keys.map((key) => client.library!.peek(key))).toEqual(keys);
    hang(client, nodes[3]!);
    await wait(100);
    const { ms, codes } = await endsOf(keys.map((key) => caches[0].set(key, "new")));
    expect([ms < 5_300, codes]).toEqual([true, ["DEADLINE_EXCEEDED"]]);
  });

  test("calls on a key that looks like a lock don't wait for each other's deadlines", async () => {
    const { caches, endsOf, hang, nodes } = await start(2, threads);
    hang(nodes[1]!);
    const keys = keysOf(8, "door:lock:");
    const calls = keysOf(5).flatMap((value) => keys.map((key) => caches[0].set(key, value)));
    const limited = await endsOf(keys.map((key) => caches[0].delete(key, { timeout: "100ms" })));
    const { ms, codes } = await endsOf(calls);
    expect([limited.ms < 150, ms < 6_300, codes]).toEqual([true, true, ["DEADLINE_EXCEEDED"]]);
  });

  test("an update that waits behind a failing one ends by its own deadline", async () => {
    const { caches, endsOf, hang, nodes, wait } = await start(2, threads);
    hang(nodes[1]!);
    const updateAll = () => keysOf(8).map((key) => caches[0].update(key, () => key));
    const first = Promise.allSettled(updateAll());
    await wait(100);
    expect((await endsOf([...updateAll(), first])).ms).toBeLessThan(6_700);
  });

  test("getMany of a backed cache takes one deadline for all its chunks", async () => {
    const { cluster, endsOf, hang, nodes, wait } = await start(2, threads);
    const client = cluster.start("c1", "client");
    await wait(3_000);
    const rows = backedCache(client.library as Cache, "rows", { load: () => new Map() });
    hang(...nodes);
    const { ms, codes } = await endsOf([rows.getMany(keysOf(2_000))]);
    expect([ms < 6_300, codes]).toEqual([true, ["DEADLINE_EXCEEDED"]]);
  });

  test.each(["getMany", "setMany", "deleteMany"] as const)(
    "%s of many chunks takes one deadline if an owner hangs",
    async (method) => {
      const { caches, cluster, endsOf, hang, nodes, wait } = await start(3, threads);
      const client = cluster.start("c1", "client");
      await wait(3_000);
      hang(nodes[1]!, nodes[2]!);
      const keys = keysOf(10_000);
      for (const cache of [caches[0], client.library!]) {
        const call = method === "setMany" ? cache.setMany(entriesOf(keys)) : cache[method](keys);
        const { ms, codes } = await endsOf([call]);
        // A write whose link has broken meanwhile ends as LINK_LOST.
        expect([ms < 6_300, codes.filter((code) => code !== "LINK_LOST")]).toEqual([
          true,
          ["DEADLINE_EXCEEDED"],
        ]);
      }
    },
  );

  test("the wait for a read lease counts towards the read's deadline", async () => {
    const { caches, cluster, endsOf, hang, nodes, settle, wait } = await start(10, threads);
    const client = cluster.start("c1", "client");
    const keys = keysOf(20);
    await settle(caches[0].setMany(entriesOf(keys)));
    await wait(3_000);
    const cache = client.library!;
    for (let i = 0; i < 6; i++) await settle(cache.getMany(keys)).then(() => wait(200));
    hang(...nodes);
    await wait(600);
    const calls = [cache.getMany(keys), cache.get(keys[0]!), cache.has(keys[1]!), cache.entry(keys[2]!)];
    const { ms, codes } = await endsOf(calls);
    expect([ms < 6_300, codes]).toEqual([true, ["DEADLINE_EXCEEDED"]]);
  });
});
