/** Releases before 0.3.0 don't announce whether they are caches or plain rings. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createCache } from "../../src/index.ts";
import { joinRing } from "../../src/ring/index.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { releasesOfTier } from "../support/tier.ts";
import { folderOf, releases } from "./releases.ts";

test.each(releasesOfTier(releases))(
  "clusters of $version admit their own kind, and a ring can't join a cache",
  async ({ commit, level }) => {
    const server = await startNatsServer();
    onTestFinished(() => server.stop());
    const dist = join(folderOf(commit), "dist");
    const released: { createCache: typeof createCache; joinRing: typeof joinRing } = {
      ...(await import(join(dist, "index.js"))),
      ...(await import(join(dist, "ring", "index.js"))),
    };
    const caches = { coordination: server.url, platform: "caches", partitions: 8 };
    const rings = { ...caches, platform: "rings" };
    const oldCache = await released.createCache(caches);
    const oldRing = await released.joinRing(rings);
    await oldCache.set("k", 1);
    await expect(joinRing(caches)).rejects.toMatchObject({ code: "JOIN_REFUSED" });
    const [cache, ring] = [await createCache(caches), await joinRing(rings)];
    await Promise.all([oldCache.close(), oldRing.close()]);
    expect([await cache.get("k"), ring.nodeFor("k")]).toEqual([1, ring.nodeId]);
    const forced = cache.getOrSet("k", () => 2, { forceFresh: true });
    if (level >= 3) expect(await forced).toBe(2);
    else await expect(forced).rejects.toMatchObject({ code: "UPGRADE_INCOMPLETE" });
    await Promise.all([cache.close(), ring.close()]);
  },
);
