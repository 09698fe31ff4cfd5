/** An application process with a near cache. */
import { setTimeout as sleep } from "node:timers/promises";
import { usefulHits } from "../../build/library/near/near-admission.js";
import { createCache } from "../../dist/index.js";
import { serve } from "../support/serve.mjs";

const value = { id: 17, name: "Alice", mail: "alice@example.org" };
let cache;

serve({
  async join(coordination, node, isNear) {
    const near = isNear ? { maxMemory: "16mb" } : false;
    cache = await createCache({ node, coordination, backups: 1, maxMemory: "64mb", near });
  },
  async ready(nodes) {
    await cache.node.ring.waitForNodes(nodes);
    await cache.node.whenReady();
  },
  /** Reads the key until it is in the near cache. */
  async read(key) {
    await cache.get(key);
    while (cache.peek(key) === undefined) {
      await sleep(1);
      await cache.get(key);
    }
    // With fewer hits, the key would count as written too often.
    for (let i = 0; i < 2 * usefulHits; i++) cache.peek(key);
  },
  async readMany(keys) {
    for (const key of keys) await cache.get(key);
  },
  ownKeys: (keys) => keys.filter((key) => cache.node.ring.nodeFor(key) === cache.node.nodeId),
  /** Resolves with how many milliseconds it takes. */
  async write(key) {
    const fromMs = performance.now();
    await cache.set(key, value);
    return performance.now() - fromMs;
  },
  /** Blocks the event loop for `forMs` every `everyMs`, `times` times. */
  async stall(forMs, everyMs, times) {
    for (let i = 0; i < times; i++) {
      const untilMs = performance.now() + forMs;
      while (performance.now() < untilMs);
      await sleep(everyMs - forMs);
    }
  },
});
