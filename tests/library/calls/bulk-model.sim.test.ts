/** A bulk call gives each key the result that its single call would get. */
import { describe, expect, test } from "vitest";
import { atomicBatchOf, Code, operation } from "../../../src/engine/keyspace/operation.ts";
import type { Cache } from "../../../src/library/cache.ts";
import { settledBatch } from "../../../src/library/encoding/results.ts";
import { defaultTiming } from "../../simulation/cluster.ts";
import { placements, quietCluster } from "../../simulation/quiet-cluster.ts";
import { Random } from "../../simulation/random.ts";
import { testSeeds } from "../../support/seed.ts";

const keysOf = (length: number, prefix: string) => Array.from({ length }, (_, i) => prefix + i);
const textOf = (key: string, step = 0) => `${key}@${step}`.padEnd(300);
const codeOf = (error: unknown) => ({ error: (error as { code: string }).code });

/** A cluster whose share for the exempt keys `kept:*` is full. Every node has all keys, so none has room left. */
async function start(threads: boolean, partitions = 4) {
  const configOf = () => ({ ...defaultTiming, noEvict: ["kept:*"] });
  const world = await quietCluster(3, { threads, partitions, backups: 2, memoryBytes: 2 ** 21, configOf });
  const { caches, nodes, settle, wait } = world;
  const stored: string[] = [];
  for (let round = 0, isFull = false; !isFull; round++) {
    const keys = keysOf(100, `kept:${round}:`);
    const sizeBytes = round < 2 ? 300 : Math.max(10_000 >> (round >> 1), 100);
    const ends = await settle(
      Promise.allSettled(keys.map((key) => caches[0].set(key, key.padEnd(sizeBytes)))),
    );
    if (round < 2) stored.push(...keys);
    isFull = sizeBytes === 100 && ends.every(({ status }) => status === "rejected");
    await wait(200);
  }
  return {
    ...world,
    /** Exempt keys that exist, and can be overwritten. */
    stored,
    /** Stores a set of about `count / 2` fragments. */
    async addSet(key: string, count: number) {
      const members = keysOf(count, "member-").map((member) => Buffer.from(member));
      const request = atomicBatchOf([operation(Code.setAdd, [Buffer.from(key)], { names: members })]);
      await settle(
        new Promise((resolve, reject) =>
          nodes[0]!.handle!.execute(request, (error) => (error ? reject(error) : resolve(0))),
        ),
      );
    },
  };
}

interface Pair {
  bulk(cache: Cache<string>, keys: string[], step: number): Promise<Map<string, unknown>>;
  single(cache: Cache<string>, key: string, step: number): Promise<unknown>;
}

const pairs: Record<string, Pair> = {
  getMany: { bulk: (cache, keys) => cache.getMany(keys), single: (cache, key) => cache.get(key) },
  setMany: {
    bulk: (cache, keys, step) => cache.setMany(keys.map((key) => [key, textOf(key, step)])),
    single: (cache, key, step) => cache.set(key, textOf(key, step)).then(() => true),
  },
  deleteMany: { bulk: (cache, keys) => cache.deleteMany(keys), single: (cache, key) => cache.delete(key) },
  getOrSetMany: {
    bulk: (cache, keys, step) =>
      cache.getOrSetMany(keys, ({ keys }) => keys.map((key) => [key, textOf(key, step)] as const)),
    single: (cache, key, step) => cache.getOrSet(key, () => textOf(key, step)),
  },
};

async function inBulk({ bulk }: Pair, cache: Cache<string>, keys: string[], step: number) {
  const results = await settledBatch(bulk(cache, keys, step) as ReturnType<Cache["getMany"]>);
  return keys.map((key) => [
    key,
    results.errors.has(key) ? codeOf(results.errors.get(key)) : results.get(key),
  ]);
}

function singly({ single }: Pair, cache: Cache<string>, keys: string[], step: number) {
  return Promise.all(keys.map(async (key) => [key, await single(cache, key, step).catch(codeOf)]));
}

/** Makes the seed's calls under the seed's faults, and returns the results by step and key. */
async function resultsOf(seed: number, threads: boolean, call: typeof inBulk | typeof singly) {
  const { addSet, caches, cluster, nodes, settle, stored, wait } = await start(threads);
  const random = new Random(seed);
  const [cache] = caches;
  const sets = keysOf(3, "set:");
  for (const key of sets) await addSet(key, 50);
  await settle(cache.lock("held", { ttl: "1h" }));
  const ordinary = keysOf(60, "row:");
  const odd = [...sets, "lock:held", "lock:free", "", "k".repeat(70_000)];
  const results: unknown[] = [];
  for (let step = 0; step < 40; step++) {
    const name = random.pick(Object.keys(pairs));
    // A deleted exempt entry would make room for whichever key comes first.
    const exempt = name === "deleteMany" ? [] : [...stored.slice(0, 20), ...keysOf(20, "kept:new:")];
    const share = random.pick([0.05, 0.3, 1]);
    const keys = [...ordinary, ...exempt, ...odd].filter(() => random.chance(share));
    const { process } = random.pick(nodes.slice(1));
    if (step === 30) cluster.kill(nodes[2]!);
    if (step < 30 && random.chance(0.3)) {
      // Without the store, the paused member keeps its partitions.
      const reconnects = nodes.map(({ id }) => cluster.cutFromStore(id));
      process.pause();
      cluster.sim.schedule(1_500, () => {
        process.resume();
        for (const reconnect of reconnects) reconnect();
      });
    }
    await wait(random.pick([0, 600]));
    const calling = call(
      pairs[name]!,
      cache,
      step < 30 ? keys : keys.filter((key) => !exempt.includes(key)),
      step,
    );
    results.push([step, name, await settle(calling)]);
    await wait(3_000);
  }
  return results;
}

describe.each(placements)("with the node $name", ({ threads }) => {
  test.each(testSeeds(3))(
    "bulk and single calls agree under faults and full memory: seed %i",
    async (seed) => {
      const expected = await resultsOf(seed, threads, singly);
      expect(JSON.stringify(expected)).toContain("MEMORY_FULL");
      for (const [step, results] of (await resultsOf(seed, threads, inBulk)).entries())
        expect(results).toEqual(expected[step]);
    },
  );

  test("setMany stores its ordinary keys although the exempt share is full", async () => {
    const { caches, settle } = await start(threads, 64);
    const [ordinary, exempt] = [keysOf(300, "row:"), keysOf(300, "kept:new:")];
    const entries = ordinary.flatMap((key, i) => [key, exempt[i]!]).map((key) => [key, textOf(key)] as const);
    const results = await settle(settledBatch(caches[0].setMany(entries)));
    expect([[...results.keys()], [...results.errors.keys()]]).toEqual([ordinary, exempt]);
    expect((await settle(caches[1].getMany(ordinary))).size).toBe(300);
  });

  test("a key of a refused batch isn't written after a later write or invalidation", async () => {
    const { caches, settle } = await start(threads, 1);
    for (const cache of caches) {
      const entries = ["a", "b", "c", "kept:new"].map((key) => [key, textOf(key)] as const);
      const first = settledBatch(cache.setMany(entries));
      await settle(Promise.all([first, cache.set("a", "later"), cache.delete("b")]));
      expect([...(await settle(cache.getMany(["a", "b", "c"])))]).toEqual([["a", "later"], entries[2]]);
      await settle(Promise.all([settledBatch(cache.setMany(entries)), cache.clear()]));
      expect((await settle(cache.getMany(["a", "b", "c"]))).size).toBe(0);
    }
  });

  test("the last value of a repeated key is stored although its batches are refused", async () => {
    const { caches, settle } = await start(threads, 1);
    const entries = keysOf(600, "").map((i) => [Number(i) % 2 ? "a" : `kept:new:${i}`, textOf(i)] as const);
    const results = await settle(settledBatch(caches[0].setMany(entries)));
    expect([results.errors.has("a"), await settle(caches[0].get("a"))]).toEqual([false, textOf("599")]);
  });

  test("deleteMany removes collections that are too large for one request", async () => {
    const { caches, nodes, settle } = await quietCluster(2, { threads, partitions: 1 });
    const keys = keysOf(20, "set:");
    const members = keysOf(4_000, "member-").map((member) => Buffer.from(member));
    for (const key of keys) {
      const request = operation(Code.setAdd, [Buffer.from(key)], { names: members });
      await settle(new Promise((resolve) => nodes[0]!.handle!.execute(request, resolve)));
    }
    const deleted = await settle(caches[1].deleteMany([...keys, "absent"]));
    expect([...deleted.values()]).toEqual([...keys.map(() => true), false]);
  });
});
