/** An application process with one embedded node, called through the library. */
import { setTimeout as sleep } from "node:timers/promises";
import { createCache } from "../../dist/index.js";
import { calls } from "../support/calls.mjs";
import { serve } from "../support/serve.mjs";

const keysAtOnce = 1_000;
let cache;
let loads = 0;

serve({
  async join(coordination, node, nodes) {
    cache = await createCache({ node, coordination, maxMemory: "256mb" });
    await cache.node.ring.waitForNodes(nodes);
    await cache.node.whenReady();
  },
  /** Stores `entries` entries; each thousand of them have a tag of their own. */
  async store(name, entries, value) {
    for (let from = 0; from < entries; from += keysAtOnce) {
      const part = Array.from({ length: keysAtOnce }, (_, i) => [`${name}:${from + i}`, value]);
      await cache.setMany(part, { tags: [`${name}:${from}`] });
    }
  },
  /** Sequentially reads keys written by {@link store} for which this node is neither owner nor replica. */
  get(name, seconds) {
    const keys = Array.from({ length: keysAtOnce }, (_, i) => `${name}:${i}`);
    const { nodeId, ring } = cache.node;
    const remote = keys.filter((key) => {
      const { owner, backups } = ring.table.rows[ring.partitionFor(key)];
      return owner !== nodeId && !backups.includes(nodeId);
    });
    return calls((key) => cache.get(key), remote, seconds);
  },
  /** Reads `count` stored keys per call, local or remote. */
  getMany(name, count, seconds) {
    const keys = Array.from({ length: count }, (_, i) => `${name}:${i}`);
    return calls((many) => cache.getMany(many), [keys], seconds);
  },
  /**
   * Makes `callers` concurrent `getOrSet` calls with a factory that takes `factoryMs`. Resolves with the
   * milliseconds until all have finished.
   */
  async load(key, callers, factoryMs) {
    const fromMs = performance.now();
    const factory = async () => {
      loads++;
      await sleep(factoryMs);
      return key;
    };
    await Promise.all(Array.from({ length: callers }, () => cache.getOrSet(key, factory)));
    return performance.now() - fromMs;
  },
  /** How often the factory has run in this process. */
  loads: () => loads,
  /** Resolves with the milliseconds that invalidating one tag takes. */
  async invalidate(tag) {
    await cache.set(tag, tag, { tags: [tag] });
    const fromMs = performance.now();
    await cache.invalidateTag(tag);
    return performance.now() - fromMs;
  },
});
