/** Calls with many keys: their order, and what they cost in requests, writes, bytes in flight and events. */
import { afterEach, describe, expect, test, vi } from "vitest";
import { KeyvRingcache } from "../../src/adapters/keyv.ts";
import { partsOf } from "../../src/engine/operations/execute.ts";
import type { Cache } from "../../src/library/cache.ts";
import { DirectNode } from "../../src/library/node/direct-node.ts";
import type { Change } from "../../src/library/watching.ts";
import { requestSizeBytes } from "../../src/node/protocol/wire.ts";
import { Segments } from "../../src/storage/segments.ts";
import { placements, quietCluster } from "../simulation/quiet-cluster.ts";
import { Random } from "../simulation/random.ts";
import { testSeeds } from "../support/seed.ts";

afterEach(() => void vi.restoreAllMocks());

const range = (length: number) => Array.from({ length }, (_, i) => i);
const keysOf = (length: number, prefix = "row:") => range(length).map((i) => prefix + i);
const entriesOf = (keys: string[], value = "") => keys.map((key) => [key, value || key] as const);

/** Records what reaches the nodes, and the most that they have had unanswered. */
function watchRequests() {
  const seen = { requests: 0, bytes: 0, bytesMax: 0, keys: 0, keysMax: 0 };
  const { execute } = DirectNode.prototype;
  vi.spyOn(DirectNode.prototype, "execute").mockImplementation(function (
    this: DirectNode,
    request,
    done,
    ms,
  ) {
    const sizeBytes = requestSizeBytes(request);
    const count = (change: number) => {
      seen.bytes += change * sizeBytes;
      seen.keys += change * partsOf(request).length;
      seen.bytesMax = Math.max(seen.bytesMax, seen.bytes);
      seen.keysMax = Math.max(seen.keysMax, seen.keys);
    };
    seen.requests++;
    count(1);
    const ended: typeof done = (...outcome) => {
      count(-1);
      done(...outcome);
    };
    execute.call(this, request, ended, ms);
  });
  return seen;
}

/** Starts a random call, and returns its result with the one that the model expects. */
function randomCall(cache: Cache<string>, model: Map<string, string>, random: Random, step: number) {
  const names = keysOf(60);
  const keys = [...new Set(range(random.pick([1, 3, 50])).map(() => random.pick(names)))];
  const [key] = keys as [string];
  const value = `${step}`.padEnd(random.pick([1, 1, 1, 20_000]));
  const calls: (() => [Promise<unknown>, unknown])[] = [
    () => [cache.get(key), model.get(key)],
    () => [cache.delete(key), model.delete(key)],
    () => [cache.set(key, value, { tags: ["all"] }), void model.set(key, value)],
    () => [
      cache.getMany(keys).then((found) => [...found]),
      keys.flatMap((one) => (model.has(one) ? [[one, model.get(one)]] : [])),
    ],
    () => [cache.deleteMany(keys).then((found) => [...found]), keys.map((one) => [one, model.delete(one)])],
    () => [
      cache.setMany(entriesOf(keys, value), { tags: ["all"] }).then(({ size }) => size),
      keys.map((one) => model.set(one, value)).length,
    ],
  ];
  return random.chance(0.02) ? [cache.invalidateTag("all"), model.clear()] : random.pick(calls)();
}

describe.each(placements)("with the node $name", ({ threads }) => {
  test.each(testSeeds(4))(
    "unawaited calls take effect in their order through a pause, a crash and a join: seed %i",
    async (seed) => {
      const { caches, cluster, nodes, settle, wait } = await quietCluster(4, { threads, partitions: 4 });
      const random = new Random(seed);
      const model = new Map<string, string>();
      const calls: unknown[][] = [];
      for (const step of range(900)) {
        if (step === 150) nodes[1]!.process.pause();
        if (step === 250) nodes[1]!.process.resume();
        if (step === 400) cluster.kill(nodes[2]!);
        if (step === 700) cluster.start("n5");
        calls.push(randomCall(caches[0], model, random, step));
        if (random.chance(0.2)) await wait(random.pick([0.1, 1, 20, 100]));
      }
      const results = await settle(Promise.all(calls.map(([result]) => result)));
      for (const [step, [, expected]] of calls.entries())
        expect(results[step], `step ${step}`).toEqual(expected);
    },
  );

  test("10,000 keys take a request and a write per partition and chunk", async () => {
    const { caches, nodes, settle, writes } = await quietCluster(3, { threads });
    const keys = keysOf(10_000);
    const seen = watchRequests();
    const before = writes();
    await settle(caches[0].setMany(entriesOf(keys)));
    expect([...(await settle(caches[1].getMany(keys))).values()]).toEqual(keys);
    expect([...(await settle(caches[1].deleteMany([...keys, "absent"]))).values()]).toEqual([
      ...keys.map(() => true),
      false,
    ]);
    expect(seen.requests).toBeLessThan(250);
    expect(writes() - before).toBeLessThan(160);
    expect(await settle(nodes[1]!.cache!.metrics())).toMatch(
      /"library",operation="get",outcome="ok"\} 10000\n/,
    );
  });

  test("a long list enters the near cache at its second read, and a short one at its first", async () => {
    const { caches, settle, wait } = await quietCluster(3, { threads });
    const [long, short] = [keysOf(500), keysOf(32, "short:")];
    await settle(caches[0].setMany(entriesOf([...long, ...short, "first"])));
    const keptAfter = async (keys: string[]) => {
      await settle(caches[1].getMany(keys)).then(() => wait(50));
      return keys.filter((key) => caches[1].peek(key) === key).length;
    };
    // The sessions with the owners begin.
    for (const _ of range(3)) await keptAfter(keysOf(32, "absent:"));
    expect([await keptAfter(short), await keptAfter(long), await keptAfter(long)]).toEqual([32, 0, 500]);
    await settle(caches[0].deleteMany(long));
    expect(long.filter((key) => caches[1].peek(key) !== undefined)).toEqual([]);
  });

  test("a long getOrSetMany shares the requests of its hits, and counts each miss once", async () => {
    const { caches, nodes, settle } = await quietCluster(3, { threads });
    const [stored, missing] = [keysOf(1_000), keysOf(100, "missing:")];
    await settle(caches[0].setMany(entriesOf(stored), { tags: ["rows"] }));
    const load = vi.fn(({ keys }: { keys: readonly string[] }) => entriesOf([...keys]));
    const seen = watchRequests();
    for (const options of [{}, { tags: ["rows"] }])
      expect([...(await settle(caches[1].getOrSetMany(stored, load, options))).values()]).toEqual(stored);
    expect([seen.requests < 100, load.mock.calls.length]).toEqual([true, 0]);
    const misses = () => nodes.reduce((sum, { cache }) => sum + cache!.snapshot().misses, 0);
    const before = misses();
    const found = await settle(caches[2]!.getOrSetMany([...missing, ...stored], load));
    expect([found.size, load.mock.calls.length, misses() - before]).toEqual([1_100, 1, 100]);
  });

  test("a failed key doesn't fail the others of its partition", async () => {
    const { caches, settle } = await quietCluster(3, { threads, partitions: 1 });
    await settle(caches[0].lock("a", { ttl: "1m" }));
    const entries = [
      ["a", "1"],
      ["lock:a", "2"],
      ["", "3"],
      ["b", "4"],
      ["a", "5"],
    ] as const;
    const { results } = await settle(caches[0].setMany(entries).catch((error) => error));
    expect([[...results.keys()], [...results.errors.keys()].sort()]).toEqual([
      ["a", "b"],
      ["", "lock:a"],
    ]);
    expect([...(await settle(caches[1].getMany(["a", "b"]))).values()]).toEqual(["5", "4"]);
  });

  test("getMany reads a partition's values although they exceed the limit of one request", async () => {
    const { caches, settle } = await quietCluster(1, {
      threads,
      partitions: 1,
      backups: 0,
      memoryBytes: 2 ** 28,
    });
    const keys = keysOf(34);
    await settle(caches[0].setMany(entriesOf(keys, "v".repeat(2_000_000))));
    expect((await settle(caches[0].getMany(keys))).size).toBe(34);
  });

  test("bulk writes bound the bytes and keys that they have in flight", async () => {
    const { caches, settle } = await quietCluster(1, { threads, backups: 0, memoryBytes: 2 ** 27 });
    const seen = watchRequests();
    await settle(caches[0].setMany(entriesOf(keysOf(20), "v".repeat(2_000_000))));
    const store = new KeyvRingcache(caches[0]);
    const keys = keysOf(10_000);
    await settle(store.setMany(keys.map((key, i) => ({ key, value: key, ttl: 60_000 + 1_000 * i }))));
    const raw = caches[0].namespace("keyv", { serializer: "string" });
    const [first, last] = await settle(Promise.all([raw.entry("row:0"), raw.entry("row:9999")]));
    expect(Math.round((last!.expiresAt! - first!.expiresAt!) / 1_000)).toBe(9_999);
    expect(await settle(store.hasMany(keys))).not.toContain(false);
    expect(await settle(store.deleteMany(keys))).toBe(true);
    expect([seen.bytesMax < 11_000_000, seen.keysMax < 2_200]).toEqual([true, true]);
  });

  test("keys() of a small namespace reads few other records, with a request per partition", async () => {
    const { caches, settle } = await quietCluster(3, { threads });
    const few = caches[0].namespace<string>("few");
    await settle(caches[0].setMany(entriesOf(keysOf(30_000))));
    await settle(few.setMany(entriesOf(keysOf(10))));
    const seen = watchRequests();
    const records = vi.spyOn(Segments.prototype, "placeOf");
    expect((await settle(Array.fromAsync(few.keys()))).sort()).toEqual(keysOf(10));
    expect([seen.requests, records.mock.calls.length < 3_000]).toEqual([8, true]);
    records.mockRestore();
    const some = await settle(Array.fromAsync(caches[0].keys({ prefix: "row:1" })));
    expect(some.sort()).toEqual(
      keysOf(30_000)
        .filter((key) => key.startsWith("row:1"))
        .sort(),
    );
  });

  test("keys() leaves out locks without a request per key that looks like one", async () => {
    const { caches, settle } = await quietCluster(3, { threads });
    const keys = keysOf(300, "gate:lock:");
    await settle(caches[0].setMany(entriesOf(keys)));
    await settle(caches[0].namespace("gate").lock("real", { ttl: "1m" }));
    const seen = watchRequests();
    expect((await settle(Array.fromAsync(caches[1].keys()))).sort()).toEqual(keys.sort());
    expect(seen.requests).toBe(8);
  });

  test("watchers get no event from an invalidation that removes nothing", async () => {
    const { caches, settle, wait, writes } = await quietCluster(3, { threads });
    await settle(caches[0].setMany(entriesOf(keysOf(100)), { tags: ["other"] }));
    await settle(caches[0].set("row:used", "", { tags: ["used"] }));
    const events: Change[] = [];
    void (async () => {
      for await (const change of caches[1].watch({ prefix: "row:" })) events.push(change);
    })();
    await wait(1_000);
    const before = writes();
    await settle(caches[0].invalidateTag("unused"));
    await settle(caches[0].namespace("unused").clear());
    expect(writes()).toBe(before);
    for (const _ of range(2)) await settle(caches[0].invalidateTag("used"));
    await wait(1_000);
    expect(events).toEqual([{ type: "gap" }, { type: "invalidate", tag: "used", mode: "delete" }]);
  });
});

test("the refusal of a watch names the limit", async () => {
  const { caches, settle } = await quietCluster(1, { partitions: 1 });
  const first = (i: number) => caches[0].watch({ prefix: `${i}:` }).next();
  await settle(Promise.all(range(4_096).map(first)));
  await expect(settle(first(4_096))).rejects.toThrow("limit of 4,096 watchers");
});
