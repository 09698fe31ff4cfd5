/** What a paused or throttled process costs the others. All times are simulated. */
import { describe, expect, test, vi } from "vitest";
import type { Cache } from "../../src/library/cache.ts";
import { PeerKind } from "../../src/ring/rpc/peer-kinds.ts";
import type { ClusterNode, ClusterOptions } from "../simulation/cluster.ts";
import { placements, quietCluster } from "../simulation/quiet-cluster.ts";

const keys = Array.from({ length: 40 }, (_, i) => `row:${i}`);
const unexpected = () => expect.fail("a stored value was loaded");
type Read = (cache: Cache<string>, names: string[]) => Promise<unknown[]>;
const each =
  (read: (cache: Cache<string>, name: string) => Promise<unknown>): Read =>
  (cache, names) =>
    Promise.all(names.map((name) => read(cache, name)));
const reads: Record<string, Read> = {
  get: each((cache, name) => cache.get(name)),
  getMany: async (cache, names) => [...(await cache.getMany(names)).values()],
  getOrSet: each((cache, name) => cache.getOrSet(name, unexpected)),
  getOrSetMany: async (cache, names) => [...(await cache.getOrSetMany(names, unexpected)).values()],
  has: each(async (cache, name) => (await cache.has(name)) && name),
  entry: each(async (cache, name) => (await cache.entry(name))?.value),
};

async function start(size: number, options: Partial<ClusterOptions>) {
  const world = await quietCluster(size, options);
  const { cluster, settle, wait } = world;
  const store = (names: string[]) =>
    settle(
      world.caches[0].setMany(
        names.map((name) => [name, name]),
        { tags: ["rows"] },
      ),
    );
  await store(keys);
  return {
    ...world,
    store,
    async warm(cache: Cache<string>) {
      for (let i = 0; i < 6; i++) await settle(cache.getMany(keys)).then(() => wait(200));
      expect(keys.map((key) => cache.peek(key))).toEqual(keys);
    },
    async durationOf(work: () => Promise<unknown>) {
      const fromMs = cluster.sim.nowMs;
      await settle(work());
      return cluster.sim.nowMs - fromMs;
    },
    /** Counts the calls of that kind that the nodes make from now on. */
    count(nodes: ClusterNode[], kind: number, weightOf = (_payload: Uint8Array) => 1) {
      const spies = nodes.map(({ cache }) => vi.spyOn(cache!.ring.peers, "call"));
      const calls = () => spies.flatMap(({ mock }) => mock.calls).filter((call) => call[1] === kind);
      return () => calls().reduce((sum, call) => sum + weightOf(call[2]), 0);
    },
  };
}

describe.each(placements)("with the node $name", ({ threads }) => {
  test.each([0, 1, 2, 3])("hits continue in members and clients while member %i is paused", async (index) => {
    const { cluster, nodes, wait, warm } = await start(4, { threads });
    const client = cluster.start("c1", "client");
    await wait(3_000);
    const caches = [...nodes.toSpliced(index, 1), client].map(({ library }) => library!);
    for (const cache of caches) await warm(cache);
    nodes[index]!.process.pause();
    for (let ms = 0; ms < 2_000; ms += 50) {
      await wait(50);
      for (const cache of caches) expect(keys.filter((key) => cache.peek(key) === undefined)).toEqual([]);
    }
  });

  test("hits continue while the only member on another machine is paused", async () => {
    const configOf = (id: string) => ({ machine: id === "n4" ? "b" : "a" });
    const { cluster, nodes, wait, warm } = await start(4, { threads, configOf });
    const client = cluster.start("c1", "client");
    await wait(3_000);
    const caches = [...nodes.slice(0, 3), client].map(({ library }) => library!);
    for (const cache of caches) await warm(cache);
    nodes[3]!.process.pause();
    for (let ms = 0; ms < 2_000; ms += 50) {
      await wait(50);
      for (const cache of caches) expect(keys.filter((key) => cache.peek(key) === undefined)).toEqual([]);
    }
  });

  test.each(Object.keys(reads))(
    "%s reads stored values while their owner or replica is paused",
    async (method) => {
      const { cluster, durationOf, nodes, settle, store, wait } = await start(4, { threads });
      const client = cluster.start("c1", "client");
      await wait(3_000);
      const rounds = Array.from({ length: 20 }, (_, round) => keys.map((key) => `${key}:${round}`));
      await store(rounds.flat());
      await settle(client.library!.getMany(keys));
      await wait(100);
      nodes[3]!.process.pause();
      for (const [round, names] of rounds.entries()) {
        const library = (round % 2 === 0 ? nodes[round % 3]! : client).library!;
        // Each key twice, behind writes and an invalidation that wait for the paused member.
        for (const key of keys) library.set(`other:${key}:${round}`, "").catch(() => {});
        if (round % 5 === 4) library.invalidateTag("others").catch(() => {});
        const read = async () => expect(await reads[method]!(library, names)).toEqual(names);
        expect(await durationOf(() => Promise.all([read(), read()])), `round ${round}`).toBeLessThan(25);
        await wait(80);
      }
    },
  );

  test("replicas answer a batch of values that don't fit in one reply", async () => {
    const { caches, cluster, durationOf, nodes, settle, wait } = await start(3, { threads });
    const client = cluster.start("c1", "client");
    await settle(caches[0].setMany(keys.map((key) => [key, "v".repeat(300_000)])));
    await wait(3_000);
    nodes[2]!.process.pause();
    expect(await durationOf(() => client.library!.getMany(keys))).toBeLessThan(500);
  });

  test("a replica that was late is still asked while the owner is paused", async () => {
    const { cluster, durationOf, nodes, settle, wait } = await start(3, { threads, near: undefined });
    const client = cluster.start("c1", "client");
    await wait(3_000);
    await settle(client.library!.getMany(keys));
    for (const { process } of nodes.slice(1)) process.pause();
    const { map } = nodes[0]!.cache!.ring;
    const reading: Promise<unknown>[] = [];
    for (const key of keys) {
      reading.push(client.library!.get(key));
      await wait(5);
    }
    nodes[1]!.process.resume();
    expect(await durationOf(() => Promise.all(reading))).toBeLessThan(120);
    expect(nodes[0]!.cache!.ring.map).toBe(map);
  });

  test.each([
    { kind: "a value that is due for an eager refresh", options: { ttl: "1h", eager: 0.001 }, value: "v" },
    { kind: "a cached miss", options: { negativeTtl: "1h" }, value: undefined },
  ] as const)("getOrSet returns $kind while its owner is paused", async ({ options, value }) => {
    const { caches, durationOf, nodes, settle, wait } = await start(3, { threads });
    const { ring } = nodes[2]!.cache!;
    // The refresh of any other key is a write, which the paused member may hold up as its replica.
    const names = keys.map((key) => `other:${key}`).filter((name) => ring.serves(ring.partitionFor(name)));
    expect(names.length).toBeGreaterThan(5);
    const readAll = (cache: Cache<string>) =>
      Promise.all(names.map((name) => cache.getOrSet(name, () => value, options)));
    await settle(readAll(caches[2]!));
    await wait(4_000);
    nodes[2]!.process.pause();
    for (const cache of [caches[0], caches[1]!, caches[0]]) {
      const read = async () => expect(await readAll(cache)).toEqual(names.map(() => value));
      expect(await durationOf(read)).toBeLessThan(25);
    }
  });

  test("the last write before a pause is readable at the replica", async () => {
    const { caches, durationOf, nodes, store, wait, warm } = await start(4, { threads });
    await warm(caches[1]);
    await store(keys);
    await wait(60);
    nodes[3]!.process.pause();
    expect(await durationOf(() => caches[2]!.getMany(keys))).toBeLessThan(25);
  });

  test("a paused reader delays writes for one lease, once, and keeps its other entries", async () => {
    const { caches, cluster, count, durationOf, settle, wait, warm } = await start(4, { threads });
    const reader = cluster.start("c1", "client");
    await wait(3_000);
    await warm(reader.library!);
    reader.process.pause();
    const write = (names: string[]) =>
      durationOf(() => caches[0].setMany(names.map((name) => [name, "new"])));
    expect(await write(keys.slice(0, 20))).toBeLessThan(520);
    expect(await write(keys.slice(20, 24))).toBeLessThan(10);
    await wait(1_000);
    const frames = count([reader], PeerKind.operations);
    const kept = reader.library!.getMany(keys.slice(24));
    reader.process.resume();
    expect([...(await settle(kept)).values()]).toEqual(keys.slice(24));
    expect(frames()).toBe(0);
    expect(await settle(reader.library!.get(keys[21]!))).toBe("new");
  });

  test("hits wait for late renewals instead of asking for their keys", async () => {
    const { caches, cluster, count, nodes, settle, wait, warm } = await start(4, { threads });
    await warm(caches[0]);
    const { peers } = nodes[0]!.cache!.ring;
    const request = peers.requestPromise.bind(peers);
    vi.spyOn(peers, "requestPromise").mockImplementation(async (...args) => {
      const reply = await request(...args);
      if (args[1] === PeerKind.renewal)
        await new Promise<void>((deliver) => cluster.sim.schedule(700, deliver));
      return reply;
    });
    const frames = count([nodes[0]!], PeerKind.operations);
    const found: Promise<unknown>[] = [];
    for (let i = 0; i < 100; i++) {
      found.push(reads.getOrSet!(caches[0], keys));
      await wait(25);
    }
    expect(await settle(Promise.all(found))).toEqual(found.map(() => keys));
    expect(frames()).toBe(0);
  });

  test.each([
    { method: "getMany", count: 20, fault: "killed" },
    { method: "getMany", count: 20, fault: "paused" },
    { method: "getOrSetMany", count: 40, fault: "killed" },
    { method: "getOrSetMany", count: 40, fault: "paused" },
  ])(
    "$method of near-cached keys returns each key's own value when the only other member is $fault",
    async ({ method, count, fault }) => {
      const { caches, cluster, nodes, settle, wait, warm } = await start(2, { threads });
      await warm(caches[0]);
      const names = keys.slice(0, count);
      const found: Promise<unknown>[] = [];
      for (let i = 0; i < 300; i++) {
        if (i === 10 && fault === "killed") cluster.kill(nodes[1]!);
        if (i === 10) nodes[1]!.process.pause();
        if (i === 160) nodes[1]!.process.resume();
        found.push(reads[method]!(caches[0], names));
        await wait(10);
      }
      expect(await settle(Promise.all(found))).toEqual(found.map(() => names));
    },
  );

  test("a fleet in which all are throttled sends less than half as many reads again", async () => {
    const bytesWith = async (runMs: number) => {
      const { caches, count, nodes, settle, wait } = await start(6, {
        threads,
        near: undefined,
        partitions: 24,
      });
      if (runMs < 100) for (const { process } of nodes) process.throttle(runMs);
      const bytes = count(nodes, PeerKind.operations, (payload) => payload.length);
      const found: Promise<unknown>[] = [];
      for (let i = 0; i < 3_000; i++) {
        found.push(caches[i % 6]!.get(`missing:${i}`));
        await wait(1);
      }
      await settle(Promise.all(found));
      return bytes();
    };
    expect(await bytesWith(30)).toBeLessThan(1.5 * (await bytesWith(100)));
  });
});

test("a process renews as often in a large fleet as in a small one", async () => {
  const callsWith = async (size: number) => {
    const { caches, count, nodes, wait, warm } = await start(size, { threads: true, partitions: 32 });
    await warm(caches[0]);
    const counts = [PeerKind.renewal, PeerKind.near].map((kind) => count([nodes[0]!], kind));
    await wait(10_000);
    return counts.map((calls) => calls());
  };
  expect([await callsWith(4), await callsWith(16)]).toEqual([
    [60, 0],
    [60, 0],
  ]);
});
