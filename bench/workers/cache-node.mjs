/** A cache node in its own process, called through the same entry points that the client APIs use. */

import { systemRuntime as runtime } from "../../build/base/runtime.js";
import { Code, ofKey, setOf } from "../../build/engine/keyspace/operation.js";
import { createCache } from "../../build/index.js";
import { startRedis } from "../../build/redis/server/server.js";
import { silentLog as log } from "../../build/telemetry/log.js";
import { Via } from "../../build/telemetry/metrics/operations.js";
import { closedLoop } from "../support/closed-loop.mjs";
import { serve } from "../support/serve.mjs";

/** No TLS, because the baselines have none. `bench -- tls` measures its cost. */
const plain = { peerTls: "off" };
let cache;
let keys;
let keyTexts;
let valueBytes;

serve({
  /** `options` are passed on to `createCache`. */
  async join(coordination, node, options = {}) {
    cache = await createCache({ node, coordination, serializer: "bytes", ...plain, ...options });
  },
  /** Further nodes in this process, which only serve. */
  async host(coordination, names, options = {}) {
    await Promise.all(names.map((node) => createCache({ node, coordination, ...plain, ...options })));
  },
  /** Starts a Redis server and resolves with its port. */
  async openRedis() {
    const address = { host: "127.0.0.1", port: 0 };
    const ring = () => cache.node.ring;
    return (await startRedis({ ...address, service: cache.node, ring, log, runtime })).port;
  },
  /** Waits until every partition is in place and fully replicated. */
  async settled(nodes) {
    await cache.node.ring.waitForNodes(nodes);
    const giveUpAt = performance.now() + 30_000;
    for (;;) {
      await cache.node.ring.waitForPartitions();
      const { under_replicated_partitions, copying_partitions } = cache.node.status();
      if (under_replicated_partitions === 0 && copying_partitions === 0) return;
      if (performance.now() > giveUpAt) throw new Error("replicas are still missing after 30 s");
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  },
  /**
   * Stores `count` keys owned by `owner`, or by any other node if `owner` is null. {@link run} reads these
   * keys.
   */
  async fill(owner, count, sizeBytes) {
    keys = [];
    valueBytes = sizeBytes;
    const { ring, nodeId } = cache.node;
    for (let i = 0; keys.length < count; i++) {
      const key = `user:${String(i).padStart(8, "0")}`;
      const at = ring.nodeFor(key);
      if (owner === null ? at === nodeId : at !== owner) continue;
      await cache.set(key, Buffer.alloc(sizeBytes, 0x61));
      keys.push(Buffer.from(key));
    }
    keyTexts = keys.map(String);
    return keys[0].length;
  },
  /** Chooses keys that other nodes own, for {@link runSets}. */
  chooseRemote(count) {
    keys = [];
    for (let i = 0; keys.length < count; i++) {
      const key = `user:${String(i).padStart(8, "0")}`;
      if (cache.node.ring.nodeFor(key) !== cache.node.nodeId) keys.push(Buffer.from(key));
    }
  },
  /** Issues sets as the HTTP and Redis servers do. */
  runSets(inFlight, seconds, sizeBytes) {
    const value = Buffer.alloc(sizeBytes, 0x61);
    let next = 0;
    const issue = (done) => {
      const key = keys[next];
      next = next + 1 === keys.length ? 0 : next + 1;
      cache.node.execute(setOf(key, value), (error) => done(error), undefined, Via.http);
    };
    return closedLoop(issue, inFlight, seconds);
  },
  /** Issues gets as the HTTP and Redis servers do. */
  run(inFlight, seconds) {
    let next = 0;
    const issue = (done) => {
      const key = keys[next];
      next = next + 1 === keys.length ? 0 : next + 1;
      const check = (error, value) => {
        if (error === undefined && value.length !== valueBytes)
          done(new Error("the value read differs from the one stored"));
        else done(error);
      };
      cache.node.execute(ofKey(Code.get, key), check, undefined, Via.http);
    };
    return closedLoop(issue, inFlight, seconds);
  },
  /** Gets as an application does: with strings and promises. */
  runLibrary(inFlight, seconds) {
    let next = 0;
    const issue = (done) => {
      const key = keyTexts[next];
      next = next + 1 === keyTexts.length ? 0 : next + 1;
      cache.get(key).then((value) => {
        done(
          value?.length === valueBytes ? undefined : new Error("the value read differs from the one stored"),
        );
      }, done);
    };
    return closedLoop(issue, inFlight, seconds);
  },
  /** Like `runLibrary`, with `keysAtOnce` keys per call. */
  async runGetMany(inFlight, seconds, keysAtOnce) {
    let next = 0;
    const issue = (done) => {
      const from = next;
      next = next + 2 * keysAtOnce > keyTexts.length ? 0 : next + keysAtOnce;
      cache.getMany(keyTexts.slice(from, from + keysAtOnce)).then((found) => {
        done(found.size === keysAtOnce ? undefined : new Error("the values read differ from those stored"));
      }, done);
    };
    return closedLoop(issue, inFlight, seconds);
  },
  keys: () => keyTexts,
});
