// CACHE selects the handlers when a server starts, so that one build serves all tests.
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";
import { sharedCache } from "ringcache";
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
  "slow-writes": () => {
    const cache = sharedCache({ coordination: process.env.COORDINATION });
    const prototype = Object.getPrototypeOf(cache.namespace("next"));
    const { set } = prototype;
    prototype.set = async function (key, ...rest) {
      if (key.startsWith("function:")) await setTimeout(300);
      return await set.call(this, key, ...rest);
    };
    return nextCaches({ cache });
  },
};

export const { CacheHandler, useCacheHandler } = await caches[process.env.CACHE ?? "ringcache"]();
