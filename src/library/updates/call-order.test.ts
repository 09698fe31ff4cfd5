/** Calls that aren't awaited take effect as they would on a `Map`. */
import * as fc from "fast-check";
import { beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { entryPoints, type TestCluster } from "../../../tests/support/entry-points.ts";
import { backedCache } from "../../adapters/store.ts";
import type { Cache } from "../../index.ts";
import { createTestCache } from "../../testing.ts";
import { Host } from "../requests/host.ts";

const keys = Array.from({ length: 20 }, (_, i) => `key ${i}`);
const tick = () => new Promise(setImmediate);
const callbacks = { sync: (value = 0) => value + 1, async: (value = 0) => tick().then(() => value + 1) };

/** Starts an update, and resolves once its callback is waiting for `finish`. */
async function suspendedUpdate(cache: Cache<number>, key: string) {
  const [started, finished] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const result = cache.update(key, async (value = 0) => {
    started.resolve();
    await finished.promise;
    return value + 1;
  });
  await started.promise;
  return { result, finish: finished.resolve };
}

interface Step {
  readonly does: string;
  readonly key: string;
  readonly value: number;
  readonly isAwaited: boolean;
}

type Store = Map<string, number>;
const modelKeys = ["a", "b"];
const put = (map: Store, key: string, value: number): number => map.set(key, value).get(key)!;
const putIf = (holds: boolean, map: Store, { key, value }: Step): boolean => holds && !!map.set(key, value);

/** Each method on the cache, and on a `Map`. */
const methods: Record<
  string,
  [(cache: Cache<number>, step: Step) => Promise<unknown>, (map: Store, step: Step) => unknown]
> = {
  get: [(cache, { key }) => cache.get(key), (map, { key }) => map.get(key)],
  has: [(cache, { key }) => cache.has(key), (map, { key }) => map.has(key)],
  getMany: [(cache) => cache.getMany(modelKeys).then((found) => new Map(found)), (map) => new Map(map)],
  set: [(cache, { key, value }) => cache.set(key, value), (map, { key, value }) => void map.set(key, value)],
  "set if absent": [
    (cache, { key, value }) => cache.set(key, value, { if: "absent" }).then(({ stored }) => stored),
    (map, step) => putIf(!map.has(step.key), map, step),
  ],
  "set if present": [
    (cache, { key, value }) => cache.set(key, value, { if: "present" }).then(({ stored }) => stored),
    (map, step) => putIf(map.has(step.key), map, step),
  ],
  compareAndSet: [
    (cache, { key, value }) => cache.compareAndSet(key, 1, value),
    (map, step) => putIf(map.get(step.key) === 1, map, step),
  ],
  // Updates of a key may overtake each other, so these two commute, and only their effect is compared.
  update: [
    (cache, { key }) => cache.update(key, callbacks.sync).then(() => {}),
    (map, { key }) => void put(map, key, callbacks.sync(map.get(key))),
  ],
  "update async": [
    (cache, { key }) => cache.update(key, callbacks.async).then(() => {}),
    (map, { key }) => void put(map, key, callbacks.sync(map.get(key))),
  ],
  increment: [
    (cache, { key, value }) => cache.increment(key, value),
    (map, { key, value }) => put(map, key, (map.get(key) ?? 0) + value),
  ],
  delete: [(cache, { key }) => cache.delete(key), (map, { key }) => map.delete(key)],
  pull: [(cache, { key }) => cache.pull(key), (map, { key }) => [map.get(key), map.delete(key)][0]],
  setMany: [
    (cache, { value }) => cache.setMany(modelKeys.map((key) => [key, value])).then(() => {}),
    (map, { value }) => void modelKeys.map((key) => map.set(key, value)),
  ],
  deleteMany: [
    (cache) => cache.deleteMany(modelKeys).then((existed) => [...existed.values()]),
    (map) => modelKeys.map((key) => map.delete(key)),
  ],
  clear: [(cache) => cache.clear(), (map) => map.clear()],
};

const step: fc.Arbitrary<Step> = fc.record({
  does: fc.constantFrom("update", "update async", ...Object.keys(methods)),
  key: fc.constantFrom("a", ...modelKeys),
  value: fc.integer({ min: 1, max: 3 }),
  isAwaited: fc.constantFrom(false, false, true),
});

/** Runs the program on the cache and on a `Map`, and compares every result and the final contents. */
async function compare(cache: Cache<number>, steps: readonly Step[]): Promise<void> {
  const map: Store = new Map();
  const actual: Promise<unknown>[] = [];
  const expected: unknown[] = [];
  /** Each key's updates since its last write. A read doesn't wait for them, so a correct program does. */
  const updates = new Map(modelKeys.map((key) => [key, [] as Promise<unknown>[]]));
  for (const one of steps) {
    const isRead = /^(get|has)/.test(one.does);
    const touched = /Many|clear/.test(one.does) ? modelKeys : [one.key];
    const earlier = touched.flatMap((key) => updates.get(key)!);
    if (isRead && earlier.length > 0) await Promise.all(earlier);
    const [onCache, onMap] = methods[one.does]!;
    const result = onCache(cache, one);
    if (one.does.startsWith("update")) updates.get(one.key)!.push(result);
    else for (const key of touched) updates.set(key, []);
    actual.push(result);
    expected.push(onMap(map, one));
    if (one.isAwaited) await result;
  }
  expect(await Promise.all(actual)).toEqual(expected);
  expect(new Map(await cache.getMany(modelKeys))).toEqual(map);
}

const openers = [
  { name: "createTestCache", cluster: (): Pick<TestCluster, "open"> => ({ open: () => createTestCache() }) },
  ...entryPoints,
];

describe.each(openers)("$name", ({ cluster }) => {
  const { open } = cluster();
  let root: Cache;
  let runs = 0;
  const fresh = () => root.namespace<number>(`run ${++runs}`);
  beforeAll(async () => {
    root = await open({ partitions: 8 });
    await open({ partitions: 8 });
  });

  test.each([11, 10])(
    "at level %i, any sequence of calls, awaited or not, has the results that it has on a Map",
    async (level) => {
      const spy = vi.spyOn(Host.prototype, "hasLevel11", "get").mockReturnValue(level === 11);
      onTestFinished(() => spy.mockRestore());
      const program = fc.array(step, { minLength: 5, maxLength: 25 });
      await fc.assert(
        fc.property(program, (steps) => compare(fresh(), steps)),
        { numRuns: 100, seed: 1 },
      );
    },
  );

  describe.each(Object.entries(callbacks))("after an update with a %s callback", (_, next) => {
    test.each<[string, (cache: Cache<number>, key: string) => Promise<unknown>, number?]>([
      ["delete", (cache, key) => cache.delete(key)],
      ["delete through the parent", (_, key) => root.delete(`run ${runs}:${key}`)],
      ["expire", (cache, key) => cache.expire(key)],
      ["clear of the parent", () => root.clear()],
      ["invalidateTag", (cache) => cache.invalidateTag("tag")],
      ["a forced load", (cache, key) => cache.getOrSet(key, () => 7, { forceFresh: true }), 7],
      [
        "a forced batch",
        (cache, key) => cache.getOrSetMany([key], () => [[key, 7]], { forceFresh: true }),
        7,
      ],
    ])("that isn't awaited, %s has the last word", async (_, write, value) => {
      const cache = fresh();
      for (const key of keys) {
        await cache.set(key, 1, { tags: ["tag"] });
        await Promise.all([cache.update(key, next), write(cache, key)]);
        expect(await cache.get(key)).toBe(value);
      }
    });

    test("that isn't awaited, the writes of a backed cache take effect in order", async () => {
      const rows = backedCache<number>(root, `rows ${++runs}`, { load: () => new Map(), save: () => {} });
      for (const key of keys) {
        await Promise.all([rows.increment(key), rows.delete(key)]);
        expect(await rows.get(key)).toBeUndefined();
        const calls = [rows.update(key, next), rows.delete(key), rows.get(key), rows.update(key, next)];
        const later = [rows.increment(key, 5), rows.set(key, 3), rows.get(key)];
        expect(await Promise.all([...calls, ...later])).toEqual([
          1,
          undefined,
          undefined,
          1,
          6,
          undefined,
          3,
        ]);
      }
    });
  });

  test("reads, other updates, other keys and other tags don't wait for an update", async () => {
    const cache = fresh();
    await cache.set("k", 1, { tags: ["own"] });
    const { result, finish } = await suspendedUpdate(cache, "k");
    expect([await cache.get("k"), await cache.update("k", () => 5)]).toEqual([1, 5]);
    await Promise.all([cache.set("other", 1), cache.invalidateTag("other"), fresh().clear()]);
    finish();
    expect(await result).toBe(6);
  });

  test("calls inside a callback wait neither for its update, nor for a write behind it", async () => {
    const cache = fresh();
    const updated = cache.update("k", async (value) => {
      await tick();
      if (value === undefined) await cache.set("k", 10);
      return (await cache.get("k"))! + 1;
    });
    expect(await Promise.all([updated, cache.pull("k")])).toEqual([11, 11]);
  });

  test("a waiting write stores the value as it was at the call, and a load sees that write", async () => {
    const cache = fresh().namespace<number[]>("lists");
    const list = [1];
    const calls = [cache.update("k", () => []), cache.set("k", list), cache.getOrSet("k", () => [3])];
    list.push(2);
    expect(await Promise.all(calls)).toEqual([[], undefined, [1]]);
  });

  test("a waiting write ends at its timeout or abort without an effect, and later writes still wait", async () => {
    const cache = fresh();
    const { result, finish } = await suspendedUpdate(cache, "k");
    const controller = new AbortController();
    const ended = [cache.set("k", 7, { timeout: "20ms" }), cache.delete("k", { signal: controller.signal })];
    const later = cache.increment("k", 10);
    controller.abort();
    expect(await Promise.allSettled(ended)).toMatchObject([
      { reason: { code: "DEADLINE_EXCEEDED", outcome: "none" } },
      { reason: { code: "ABORTED", outcome: "none" } },
    ]);
    finish();
    expect([await result, await later]).toEqual([1, 11]);
  });
});
