/** Two nodes in one process, with and without metrics, called directly as their servers would call them. */

import { systemRuntime as runtime } from "../../build/base/runtime.js";
import { defaultNodeConfig } from "../../build/config/config.js";
import { MemoryCoordination, MemoryStore } from "../../build/coordination/memory.js";
import { Code, ofKey, setOf } from "../../build/engine/keyspace/operation.js";
import { CacheNode } from "../../build/node/node.js";
import { tcpTransport as transport } from "../../build/peers/tcp.js";
import { silentLog as log } from "../../build/telemetry/log.js";
import { OperationCounters } from "../../build/telemetry/metrics/operations.js";
import { serve } from "../support/serve.mjs";

const redis = 1;
const keys = Array.from({ length: 1_000 }, (_, i) => Buffer.from(`key:${String(i).padStart(12, "0")}`));
const value = Buffer.alloc(100, 0x61);
const operationsAtOnce = 5_000;
const nodes = {};

function start(platform, counts) {
  const own = { platform, node: "node-1", backups: 0, peerHost: "127.0.0.1", advertiseHost: "127.0.0.1" };
  const coordination = new MemoryCoordination(new MemoryStore(runtime));
  return CacheNode.start({
    config: { ...defaultNodeConfig, ...own },
    coordination,
    runtime,
    transport,
    log,
    counts,
  });
}

function throwOnError(error) {
  if (error !== undefined) throw error;
}

/** CPU time of one operation, in nanoseconds. */
function nanosOf(work) {
  const before = process.cpuUsage();
  work();
  const { user, system } = process.cpuUsage(before);
  return ((user + system) * 1_000) / operationsAtOnce;
}

function run(node, name) {
  for (let i = 0; i < operationsAtOnce; i++) {
    const key = keys[i % keys.length];
    const request = name === "get" ? ofKey(Code.get, key) : setOf(key, value);
    node.execute(request, throwOnError, undefined, redis);
  }
}

serve({
  async start() {
    nodes.with = await start("with", true);
    nodes.without = await start("without", false);
  },
  /** Alternates `count` short slices (`a b b a`), so that background noise affects both nodes. */
  async passes(name, count) {
    const lists = { with: [], without: [] };
    for (let pass = 0; pass < count; pass++) {
      for (const kind of pass % 2 === 0 ? ["with", "without"] : ["without", "with"]) {
        lists[kind].push({ nanos: nanosOf(() => run(nodes[kind], name)) });
      }
      // Let the nodes renew their leases and do other background work.
      await new Promise((resolve) => setImmediate(resolve));
    }
    return lists;
  },
  /** The cost of counting and timing a local operation, in isolation. */
  counting(count) {
    const counters = new OperationCounters(runtime);
    const nanos = [];
    for (let pass = 0; pass < count; pass++) {
      nanos.push(
        nanosOf(() => {
          for (let i = 0; i < operationsAtOnce; i++) {
            // As the router does it.
            const fromMs = counters.takesSample() ? runtime.monotonicMs() : -1;
            counters.answered(i & 1, 1 + (i & 3));
            if (fromMs >= 0) counters.sampled(i & 1, fromMs);
          }
        }),
      );
    }
    return nanos;
  },
});
