/** Cache defaults, namespace defaults, call options and the factory's settings, combined and compared with a model. */
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import type { FactoryContext } from "../index.ts";
import { createTestCache } from "../testing.ts";

const tags = fc.uniqueArray(fc.constantFrom("a", "b", "c", "d"));
const ttl = fc.constantFrom(0, 100, 200);
const layer = fc.record(
  { ttl, tags, jitter: fc.constantFrom(0, 10), idle: fc.constantFrom(0, 150), stale: fc.constantFrom(0, 50) },
  { requiredKeys: [] },
);
const scenario = fc.record({
  outer: layer,
  inner: layer,
  call: layer,
  factory: fc.record({ ttl, tags }, { requiredKeys: [] }),
  previousTags: tags,
  isUnmodified: fc.boolean(),
  forceFresh: fc.boolean(),
  isBatch: fc.boolean(),
});

test("a refreshed entry has the tags and lifetime that the model gives it", async () => {
  const random = vi.spyOn(Math, "random").mockReturnValue(0.5);
  onTestFinished(() => random.mockRestore());
  const defaults = { ttl: 300, jitter: 20, idle: 0, stale: 30, tags: ["root"] };
  const root = await createTestCache<string>({ defaults });
  onTestFinished(() => root.close());
  const property = fc.property(scenario, async (given) => {
    const { outer, inner, call, factory, previousTags, forceFresh } = given;
    const oldTags = [...(outer.tags ?? []), ...(inner.tags ?? []), ...previousTags];
    const lacksTag = call.tags?.some((tag) => !oldTags.includes(tag)) ?? false;
    const isUnmodified = given.isUnmodified && !lacksTag;
    const cache = root.namespace("outer", { defaults: outer }).namespace("inner", { defaults: inner });
    await cache.set("k", "old", { ttl: 1, jitter: 0, stale: 10, tags: previousTags });
    if (!forceFresh) root.advance(1);
    const load = (context: FactoryContext<string>): string => {
      if (factory.ttl !== undefined) context.ttl(factory.ttl);
      context.tags(...(factory.tags ?? []));
      expect(context.stale?.value).toBe(lacksTag ? undefined : "old");
      return isUnmodified ? context.notModified() : "new";
    };
    if (given.isBatch)
      await cache.getOrSetMany(["k"], ({ of }) => [["k", load(of("k"))]], { ...call, forceFresh });
    else await cache.getOrSet("k", load, { ...call, forceFresh });

    const model = { ...defaults, ...outer, ...inner, ...call };
    const allTags = new Set([
      ...[defaults, outer, inner, call, factory].flatMap(({ tags = [] }) => tags),
      ...(isUnmodified || lacksTag ? previousTags : []),
    ]);
    if (factory.ttl === 0) return void expect(await cache.entry("k")).toBeUndefined();
    const seconds = factory.ttl ?? model.ttl;
    const life = Math.min(seconds === 0 ? Infinity : seconds + model.jitter / 2, model.idle || Infinity);

    await root.set("clock", "", { ttl: 1, jitter: 0 });
    const nowMs = (await root.entry("clock"))!.expiresAt! - 1_000;
    const entry = (await cache.entry("k"))!;
    expect([entry.value, entry.tags.toSorted()]).toEqual([isUnmodified ? "old" : "new", [...allTags].sort()]);
    expect(entry.expiresAt ?? Infinity).toBe(nowMs + life * 1_000);
    if (life < Infinity) root.advance(life);
    const isKept = life === Infinity || model.stale > 0;
    expect((await cache.entry("k"))?.isStale).toBe(isKept ? life < Infinity : undefined);
    await cache.invalidateTag(["a", "b"]);
    expect((await cache.entry("k")) !== undefined).toBe(isKept && !allTags.has("a") && !allTags.has("b"));
  });
  await fc.assert(property, { numRuns: 400 });
});
