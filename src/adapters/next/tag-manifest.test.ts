import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { untilSilent } from "../../../tests/support/library-requests.ts";
import { sharedCache } from "../../index.ts";
import { createTestCache, type TestCache } from "../../testing.ts";
import { nextCaches } from "../next.ts";
import { TagManifest } from "./tag-manifest.ts";

let cache: TestCache;
beforeEach(async () => {
  cache = await createTestCache({ defaults: { ttl: "1m", idle: "1m" } });
});
afterEach(() => cache.close());

test("instances that create the tag manifest at once expire nothing, nor does the cache's default TTL", async () => {
  const read = () => new TagManifest(cache).freshness(["a", "b"], 0);
  expect(await Promise.all([read(), read(), read()])).toEqual(["fresh", "fresh", "fresh"]);
  cache.advance("1d");
  expect(await read()).toBe("fresh");
});

test("a fetch hit with soft tags that were never revalidated makes no request", async () => {
  const coordination = await mkdtemp(join(tmpdir(), "ringcache-next-"));
  const shared = sharedCache({ coordination: pathToFileURL(coordination).href });
  onTestFinished(() => shared.close().then(() => rm(coordination, { recursive: true })));
  const handler = new (nextCaches({ cache: shared }).CacheHandler)({});
  await handler.set("key", { kind: "FETCH" }, { fetchCache: true, tags: ["tag"] });
  const softTags = ["_N_T_/layout", "_N_T_/shop/layout", "_N_T_/shop/page", "_N_T_/shop"];
  await untilSilent(async () => expect(await handler.get("key", { kind: "FETCH", softTags })).not.toBeNull());
});

test("evicting the whole tag manifest revives no entry, even for a new instance", async () => {
  await new TagManifest(cache).revalidate("a", 2_000, 0);
  const deleted = await cache.deleteMany(Array.from({ length: 128 }, (_, index) => `next-tags-1:${index}`));
  expect(new Set(deleted.values())).toEqual(new Set([true]));
  const manifest = new TagManifest(cache);
  expect(await manifest.freshness(["a"], 1_000)).toBe("expired");
  expect(await manifest.freshness(["a"], Date.now() + 1)).toBe("fresh");
});

test("a full shard of the tag manifest stays bounded and revives no entry", async () => {
  const manifest = new TagManifest(cache);
  const tags: string[] = [];
  for (let n = 0; tags.length < 140; n++) {
    if (createHash("sha256").update(String(n)).digest()[0]! % 128 === 0) tags.push(String(n));
  }
  for (const [atMs, tag] of tags.entries()) await manifest.revalidate(tag, atMs, 0);
  for (const [atMs, tag] of tags.entries()) expect(await manifest.freshness([tag], atMs)).toBe("expired");
  expect(await manifest.freshness([tags[0]!], 12)).toBe("fresh");
  expect(Object.keys(Object(await cache.get("next-tags-1:0")).tags)).toHaveLength(128);
});

test("a later stale-while-revalidate of a tag does not undo its expiry", async () => {
  const manifest = new TagManifest(cache);
  await manifest.revalidate("a", 2_000, 0);
  await manifest.revalidate("a", 4_000, Number.POSITIVE_INFINITY);
  const states = await Promise.all([1_000, 3_000, 5_000].map((ms) => manifest.freshness(["a"], ms)));
  expect(states).toEqual(["expired", "stale", "fresh"]);
});

test("expireAll expires the earlier entries of every tag, but not later ones", async () => {
  const cache = await createTestCache();
  const manifest = new TagManifest(cache);
  const beforeMs = Date.now();
  expect(await manifest.freshness(["tag"], beforeMs)).toBe("fresh");
  await manifest.expireAll();
  expect(await manifest.freshness(["tag"], beforeMs)).toBe("expired");
  expect(await manifest.freshness(["tag"], Date.now() + 1)).toBe("fresh");
  await cache.close();
});
