import { setImmediate as tick } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { createTestCache } from "../../testing.ts";
import { type NextCaches, nextCaches } from "../next.ts";
import { Store } from "./store.ts";

async function setUp() {
  const cache = await createTestCache();
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await cache.close();
  });
  const caches = nextCaches({ cache });
  const entry = { tags: ["tag"], timestamp: Date.now(), stale: 60, revalidate: 60, expire: 60 };
  const value = new Blob(["result"]).stream();
  return {
    caches,
    set: () => caches.useCacheHandler.set("key", Promise.resolve({ ...entry, value })),
    isHit: async () => (await caches.useCacheHandler.get("key", ["path"])) !== undefined,
  };
}

test.each<[string, (caches: NextCaches) => unknown, boolean]>([
  ["a request begins", ({ CacheHandler }) => new CacheHandler({}), true],
  ["its tag expires", ({ useCacheHandler }) => useCacheHandler.updateTags(["tag"]), false],
])("a function's set waits for its write until %s", async (_, interrupt, expected) => {
  const { caches, set, isHit } = await setUp();
  const original = Store.prototype.set;
  let resume: (() => void) | undefined;
  vi.spyOn(Store.prototype, "set").mockImplementation(async function (this: Store, ...args) {
    await new Promise<void>((resolve) => (resume = resolve));
    await original.apply(this, args);
  });
  const setting = set();
  await vi.waitUntil(() => resume);
  expect(await Promise.race([setting, tick("waiting")])).toBe("waiting");
  await interrupt(caches);
  await setting;
  const reading = isHit();
  await tick();
  resume!();
  expect(await reading).toBe(expected);
});

test.each([
  { tag: "tag", expire: 0, outcome: "miss" },
  { tag: "path", expire: 0, outcome: "miss" },
  { tag: "other", expire: 0, outcome: "hit" },
  { tag: "tag", expire: 60, outcome: "hit" },
])(
  "revalidating $tag with expire: $expire during a function's get gives a $outcome",
  async ({ tag, expire, outcome }) => {
    const { caches, set, isHit } = await setUp();
    await set();
    const original = Store.prototype.freshness;
    vi.spyOn(Store.prototype, "freshness").mockImplementation(async function (this: Store, ...args) {
      const freshness = await original.apply(this, args);
      await caches.useCacheHandler.updateTags([tag], { expire });
      return freshness;
    });
    expect(await isHit()).toBe(outcome === "hit");
  },
);
