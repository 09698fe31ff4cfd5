/**
 * Overlapping loads from three nodes, against one rule: once a change has been acknowledged, no later call returns a
 * value that was read from the source before it. Each value is the number of the step in which its factory started.
 */
import * as fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cache, createCache, Embedded, type LoadOptions } from "../../index.ts";

const caches: Cache<number>[] = [];
beforeAll(async () => {
  const common = { coordination: new Embedded(), partitions: 4, requestDeadlineMs: 60_000 };
  caches.push(await createCache({ ...common, node: "a" }));
  caches.push(await createCache({ ...common, node: "b", near: { maxMemory: "1mb" } }));
  caches.push(await createCache({ ...common, node: "c", role: "client" }));
  await caches[1]!.node.whenReady();
});
afterAll(async () => {
  for (const cache of caches.toReversed()) await cache.close();
});

const entry = { ttl: 600, idle: 600, stale: 600, tags: ["tag"] };
const modes = {
  awaited: {},
  background: { revalidate: "background" },
  // Due after one millisecond.
  eager: { eager: 0.001, ttl: 1 },
  forced: { forceFresh: true },
} satisfies Record<string, LoadOptions>;
type Mode = keyof typeof modes;
type Ending = "value" | "undefined" | "failure";

interface Running {
  readonly cache: Cache<number>;
  readonly calledIn: number;
  /** Set if the call waits for its factory. */
  readonly forced: Promise<unknown> | undefined;
  end(ending: Ending): void;
}

const nextTick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

class World {
  readonly key: string;
  readonly running: Running[] = [];
  readonly calls: Promise<unknown>[] = [];
  readonly violations: string[] = [];
  step = 0;
  /** No call that starts from now on may return a lower value. */
  floor = 0;
  /** The last step that removed the value or made it stale. */
  removedIn = 0;

  constructor(key: string) {
    this.key = key;
  }

  /** Resolves when the call has ended, has started its factory, or waits for another one. */
  async load(cache: Cache<number>, mode: Mode): Promise<void> {
    const { floor, step } = this;
    const counts = cache.node.namespaces.of("");
    const { waits } = counts;
    let hasProgressed = false;
    const factory = () =>
      new Promise<number | undefined>((resolve, reject) => {
        const value = this.step;
        const end = (ending: Ending): void =>
          ending === "failure"
            ? reject(new Error("failed"))
            : resolve(ending === "value" ? value : undefined);
        this.running.push({ cache, calledIn: step, forced: mode === "forced" ? call : undefined, end });
        hasProgressed = true;
      });
    const call: Promise<unknown> = cache
      .getOrSet(this.key, factory, { ...entry, retryAfter: 0, ...modes[mode] })
      .then(
        (value) => this.check(value, floor, mode),
        (error) => expect(error.cause.message).toBe("failed"),
      )
      .finally(() => (hasProgressed = true));
    this.calls.push(call);
    while (!hasProgressed && (mode === "forced" || counts.waits === waits)) await nextTick();
  }

  async finish(index: number, ending: Ending): Promise<void> {
    const [load] = this.running.splice(index % Math.max(this.running.length, 1), 1);
    if (load === undefined) return;
    load.end(ending);
    await load.forced;
    // A background refresh finishes with up to three requests. Each round trip here waits for one of them.
    for (let i = 0; i < 3; i++) await nextTick().then(() => load.cache.entry(this.key));
    if (ending === "undefined") this.removedIn = this.step;
    if (ending === "failure" || (ending === "value" && load.forced === undefined)) return;
    this.floor = Math.max(this.floor, load.calledIn);
    if (ending === "value" && this.removedIn < load.calledIn) {
      expect((await load.cache.entry(this.key))?.value).toBeGreaterThanOrEqual(load.calledIn);
    }
  }

  check(value: number | undefined, floor: number, what: string): void {
    if (value !== undefined && value < floor)
      this.violations.push(`${what} returned ${value} after ${floor}`);
  }
}

const changes: Record<string, (cache: Cache<number>, world: World) => Promise<unknown>> = {
  set: async (cache, world) => {
    await cache.set(world.key, world.step, entry);
    world.floor = world.step;
  },
  delete: async (cache, world) => {
    await cache.delete(world.key);
    world.floor = world.step;
  },
  touch: (cache, { key }) => cache.touch(key, 600),
  expire: (cache, { key }) => cache.expire(key),
  expireTag: (cache) => cache.invalidateTag("tag", { mode: "expire" }),
};

const step = fc.record({
  node: fc.nat(2),
  index: fc.nat(5),
  ending: fc.constantFrom<Ending>("value", "value", "undefined", "failure"),
  does: fc.constantFrom(
    ...Object.keys({ ...modes, ...changes }),
    "forced",
    "finish",
    "finish",
    "finish",
    "finish",
  ),
});

test("no load or read returns a value older than an acknowledged refresh, removal or write", async () => {
  let runs = 0;
  const property = fc.property(fc.array(step, { minLength: 15, maxLength: 30 }), async (steps) => {
    const world = new World(`key ${++runs}`);
    for (const { node, index, ending, does } of steps) {
      const cache = caches[node]!;
      world.step++;
      if (does in modes) await world.load(cache, does as Mode);
      else if (does === "finish") await world.finish(index, ending);
      else {
        if (does !== "touch") world.removedIn = world.step;
        await changes[does]!(cache, world);
      }
      world.check(await caches[1]!.get(world.key), world.floor, "get");
      world.check((await cache.entry(world.key))?.value, world.floor, "entry");
    }
    let isOver = false;
    const all = Promise.all(world.calls).finally(() => (isOver = true));
    while (!isOver || world.running.length > 0) await world.finish(0, "failure").then(nextTick);
    await all;
    expect(world.violations).toEqual([]);
  });
  await fc.assert(property, { numRuns: 80 });
});
