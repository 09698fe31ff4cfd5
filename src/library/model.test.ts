/** Compares the cache with a Map-based model, under a manual clock. */
import * as fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Cache, EntryOptions } from "../index.ts";
import { createTestCache, type TestCache } from "../testing.ts";

/** All durations are multiples of this step. */
const stepMinutes = 10;

interface Expected {
  readonly value: number;
  readonly tags: readonly string[];
  /** In steps: `lifeEnds` is the end of the TTL, and `ends` is when the entry expires unless it is read again. */
  readonly lifeEnds: number;
  ends: number;
  readonly idle: number;
  readonly stale: number;
  /** When a tag invalidation made the entry stale. */
  expiredAt?: number;
}

interface Times {
  readonly ttl: number;
  readonly idle: number;
  readonly stale: number;
  readonly tags: string[];
}

/** The expected contents of the cache. */
class Model {
  now = 0;
  readonly #entries = new Map<string, Expected>();

  store(key: string, value: number, { ttl = 0, idle = 0, stale = 0, tags = [] }: Partial<Times> = {}): void {
    const lifeEnds = ttl === 0 ? Number.POSITIVE_INFINITY : this.now + ttl;
    this.#put(key, { value, tags, lifeEnds, idle, stale, ends: 0 });
  }

  /** Replaces the value and keeps the metadata, or creates the entry. */
  change(key: string, to: (value: number) => number): number {
    const entry = this.live(key);
    const value = to(entry?.value ?? 0);
    if (entry === undefined) this.store(key, value);
    else this.#put(key, { ...entry, value });
    return value;
  }

  peek(key: string): Expected | undefined {
    const entry = this.#entries.get(key);
    return entry === undefined || entry.expiredAt !== undefined || entry.ends <= this.now ? undefined : entry;
  }

  /** Like `peek`, but renews the idle timeout, with a slack of an eighth. */
  live(key: string): Expected | undefined {
    const entry = this.peek(key);
    if (entry === undefined) return undefined;
    if (entry.idle > 0 && entry.ends < this.now + entry.idle)
      entry.ends = Math.min(entry.lifeEnds, this.now + (entry.idle * 9) / 8);
    return entry;
  }

  /** Returns the entry only if it is certain to be in its stale period. */
  stale(key: string): Expected | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    const from = entry.expiredAt ?? entry.ends;
    return from <= this.now && this.now < from + entry.stale ? entry : undefined;
  }

  touch(key: string, ttl: number): boolean {
    const entry = this.peek(key);
    if (entry === undefined) return false;
    const lifeEnds = ttl === 0 ? Number.POSITIVE_INFINITY : this.now + ttl;
    this.#put(key, { ...entry, lifeEnds, idle: 0 });
    return true;
  }

  expire(key: string): boolean {
    const entry = this.peek(key);
    if (entry !== undefined) entry.ends = this.now;
    return entry !== undefined;
  }

  delete(key: string): boolean {
    const wasThere = this.peek(key) !== undefined;
    this.#entries.delete(key);
    return wasThere;
  }

  invalidate(tag: string, mode: "delete" | "expire"): void {
    for (const [key, entry] of this.#entries) {
      if (!entry.tags.includes(tag)) continue;
      if (mode === "delete") this.#entries.delete(key);
      else if (this.peek(key) !== undefined) entry.expiredAt = this.now;
    }
  }

  clear(): void {
    this.#entries.clear();
  }

  #put(key: string, entry: Expected): void {
    const ends = entry.idle === 0 ? entry.lifeEnds : Math.min(entry.lifeEnds, this.now + entry.idle);
    this.#entries.set(key, { ...entry, ends });
  }
}

const minutes = (count: number) => `${count * stepMinutes}m` as const;
const optionsOf = ({ ttl, idle, stale, tags }: Times): EntryOptions => ({
  ...{ ttl: minutes(ttl), stale: minutes(stale), tags },
  ...(idle > 0 && { idle: minutes(idle) }),
});

interface Step extends Times {
  readonly does: string;
  readonly key: string;
  readonly tag: string;
  readonly mode: "delete" | "expire";
  readonly by: number;
}

type Both = readonly [actual: unknown, expected: unknown];

/** Runs each method on the cache and on the model, and returns both results. */
const methods: Record<string, (users: Cache<number>, model: Model, step: Step) => Promise<Both>> = {
  get: async (users, model, { key }) => [await users.get(key), model.live(key)?.value],
  has: async (users, model, { key }) => [await users.has(key), model.live(key) !== undefined],
  entry: async (users, model, { key }) => {
    const found = await users.entry(key);
    const expected = model.live(key) ?? model.stale(key);
    // It is unspecified how long an entry is kept after a tag has made it stale.
    if (expected === undefined) return [found?.isStale ?? true, true];
    return [
      [found?.value, [...(found?.tags ?? [])].sort()],
      [expected.value, [...expected.tags].sort()],
    ];
  },
  getMany: async (users, model) => {
    const found = await users.getMany(keys);
    return [keys.map((key) => found.get(key)), keys.map((key) => model.live(key)?.value)];
  },
  set: async (users, model, step) => {
    model.store(step.key, step.by, step);
    return [await users.set(step.key, step.by, optionsOf(step)), undefined];
  },
  "set if absent": async (users, model, step) => {
    const isAbsent = model.peek(step.key) === undefined;
    if (isAbsent) model.store(step.key, step.by, step);
    const { stored } = await users.set(step.key, step.by, { ...optionsOf(step), if: "absent" });
    return [stored, isAbsent];
  },
  getOrSet: async (users, model, step) => {
    const previous = model.live(step.key) ?? model.stale(step.key);
    const lacksTag = previous !== undefined && step.tags.some((tag) => !previous.tags.includes(tag));
    const there = lacksTag ? undefined : model.peek(step.key)?.value;
    // It is unspecified how long an entry is kept after a tag has made it stale, and so whether it passes its tags on.
    if (model.peek(step.key) === undefined && previous === undefined) await users.delete(step.key);
    const tags = [...new Set([...step.tags, ...(lacksTag ? previous.tags : [])])];
    if (there === undefined) model.store(step.key, step.by, { ...step, tags });
    return [await users.getOrSet(step.key, () => step.by, optionsOf(step)), there ?? step.by];
  },
  compareAndSet: async (users, model, step) => {
    const holds = model.peek(step.key)?.value === 1;
    if (holds) model.store(step.key, step.by, step);
    return [await users.compareAndSet(step.key, 1, step.by, optionsOf(step)), holds];
  },
  update: async (users, model, { key, by }) => {
    const next = (value = 0): number => value + by;
    return [await users.update(key, next), model.change(key, next)];
  },
  increment: async (users, model, step) => {
    const { key, by, ttl } = step;
    const before = model.peek(key);
    if (before === undefined) model.store(key, by, step);
    else model.change(key, (value) => value + by);
    // An increment with a TTL sets it on a counter that has no expiry.
    if (before?.ends === Number.POSITIVE_INFINITY && ttl > 0) model.touch(key, ttl);
    return [await users.increment(key, by, optionsOf(step)), model.peek(key)?.value];
  },
  touch: async (users, model, { key, ttl }) => [await users.touch(key, minutes(ttl)), model.touch(key, ttl)],
  expire: async (users, model, { key }) => [await users.expire(key), model.expire(key)],
  delete: async (users, model, { key }) => [await users.delete(key), model.delete(key)],
  invalidateTag: async (users, model, { tag, mode }) => {
    model.invalidate(tag, mode);
    return [await users.invalidateTag(tag, { mode }), undefined];
  },
  clear: async (users, model) => {
    model.clear();
    return [await users.clear(), undefined];
  },
};

let cache: TestCache;
beforeAll(async () => {
  cache = await createTestCache();
});
afterAll(() => cache.close());

const keys = ["a", "b"];
const steps = fc.constantFrom(0, 1, 2, 5);
const tag = fc.constantFrom("red", "blue");
const step: fc.Arbitrary<Step> = fc.record({
  does: fc.constantFrom("wait", "wait", "wait", ...Object.keys(methods)),
  ...{
    key: fc.constantFrom("a", "a", "a", "b"),
    ttl: steps,
    idle: steps,
    stale: steps,
    tags: fc.uniqueArray(tag),
    tag,
  },
  mode: fc.constantFrom("delete", "expire"),
  by: fc.integer({ min: 1, max: 3 }),
});

test("every cache method agrees with a Map-based model of expiry and tags", async () => {
  let runs = 0;
  await fc.assert(
    fc.property(fc.array(step, { minLength: 20, maxLength: 40 }), async (all) => {
      const users = cache.namespace<number>(`run ${++runs}`);
      const model = new Model();
      for (const [i, one] of all.entries()) {
        if (one.does === "wait") {
          cache.advance(minutes(one.by));
          model.now += one.by;
          continue;
        }
        const [actual, expected] = await methods[one.does]!(users, model, one);
        expect(actual, `step ${i}: ${one.does} ${one.key}`).toEqual(expected);
      }
    }),
    { numRuns: 300 },
  );
});
