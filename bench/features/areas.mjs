/** The cases of the `features` benchmark, and what it leaves out. A repository test checks that nothing else is missing. */
import { adapters } from "./adapters.mjs";
import { backed } from "./backed.mjs";
import { cache } from "./cache.mjs";
import { commands } from "./commands.mjs";
import { http } from "./http.mjs";
import { queries } from "./queries.mjs";
import { ring } from "./ring.mjs";

/** @type {import("./case.mjs").Area[]} */
export const areas = [cache, backed, ring, queries, adapters, http, commands];

/** @type {Record<string, string[]>} By reason, separated by spaces. A family of Redis commands has the name of its file. */
export const untimed = {
  "Runs when a process starts or stops, or the membership changes: see `start`, `neighbours` and `moves`": [
    "createCache sharedCache joinRing Cache.bindToProcess Cache.whenJoined Cache.redisUrl Cache.close",
    "CacheNode.whenReady CacheNode.drain CacheNode.evacuate Ring.bindToProcess Ring.handle Ring.onOwn Ring.onRelease",
    "Ring.waitForNodes Ring.waitForPartitions Ring.rebalance Ring.drain Ring.close Ring.stop",
    "/drain /rebalance /upgrade /forget",
  ],
  "Sets up or closes an adapter, whose methods have cases": [
    "backedCache queryCache nextCaches expressStore fastifyStore throttlerStorage default",
    "ExpressStore.init FastifyStore.child KeyvRingcache.on KeyvRingcache.disconnect RingcacheDriver.dispose QueryCache.close",
  ],
  "Changes the database's schema, once per deployment": [
    "versionsSql QueryCache.install QueryCache.installSql QueryCache.uninstall QueryCache.uninstallSql",
  ],
  "Runs the same code as a method or route that has a case": [
    "partitionOf slotOf CacheNode.stats UseCacheHandler.expireTags SharedCache.namespace",
    "HookCache.entries HookCache.getMany HookCache.setMany RingWithHandlers.callOwner",
    "RingcacheSessionStore.load RingcacheSessionStore.regenerate RingcacheSessionStore.compareAndSet",
  ],
  "Doesn't use the cluster": [
    "createTestCache TestCache.advance CacheHandler.resetRequestCache RingcacheSessionStore.createSession",
    "BackedResults.get BackedResults.has",
  ],
  "Is off by default, because it needs users or the cluster port": ["/login /logout cluster"],
  "Is internal to backups: see `import`": ["/export /import"],
};
