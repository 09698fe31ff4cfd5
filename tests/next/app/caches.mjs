// CACHE selects the handlers when a server starts, so that one build serves all tests.
import { createRequire } from "node:module";
import { nextCaches } from "ringcache/next";

const load = createRequire(import.meta.url);
const builtIn = () => ({
  CacheHandler: load("next/dist/server/lib/incremental-cache/file-system-cache.js").default,
  useCacheHandler: load("next/dist/server/lib/cache-handlers/default.js").createDefaultCacheHandler(1e6),
});
const caches = {
  next: builtIn,
  redis: async () => ({ ...builtIn(), CacheHandler: (await import("./redis-cache-handler.mjs")).default }),
  ringcache: () => nextCaches({ coordination: process.env.COORDINATION }),
};

export const { CacheHandler, useCacheHandler } = await caches[process.env.CACHE ?? "ringcache"]();
