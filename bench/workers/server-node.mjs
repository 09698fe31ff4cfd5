/** One node with HTTP and Redis servers in its own process, with or without metrics. */

import { systemRuntime as runtime } from "../../build/base/runtime.js";
import { defaultNodeConfig } from "../../build/config/config.js";
import { MemoryCoordination, MemoryStore } from "../../build/coordination/memory.js";
import { startHttp } from "../../build/http/server.js";
import { CacheNode } from "../../build/node/node.js";
import { NodeSlot } from "../../build/node/node-slot.js";
import { tcpTransport } from "../../build/peers/tcp.js";
import { startRedisEndpoint } from "../../build/redis/server/endpoint.js";
import { silentLog as log } from "../../build/telemetry/log.js";
import { ProcessExposition } from "../../build/telemetry/metrics/process.js";
import { serve } from "../support/serve.mjs";

const address = { host: "127.0.0.1", port: 0 };
let ofProcess;
let node;

serve({
  async start(metrics) {
    const slot = new NodeSlot({ ...defaultNodeConfig, runtime, log });
    ofProcess = metrics
      ? new ProcessExposition(runtime, { log: { dropped: 0, internalErrors: { count: 0 } }, servers: [] })
      : undefined;
    const http = await startHttp({ ...address, service: slot.http, budget: slot.budget, log, runtime });
    const { requestDeadlineMs } = defaultNodeConfig;
    const redis = await startRedisEndpoint(slot, { ...address, requestDeadlineMs, log, runtime });
    const own = { node: "node-1", backups: 0, peerHost: "127.0.0.1", advertiseHost: "127.0.0.1" };
    const coordination = new MemoryCoordination(new MemoryStore(runtime));
    const config = { ...defaultNodeConfig, ...own };
    node = await CacheNode.start({
      config,
      coordination,
      runtime,
      transport: tcpTransport,
      log,
      counts: metrics,
      ...slot.nodeOptions,
    });
    slot.attach(node);
    return { http: http.port, redis: redis.port };
  },
  /** Renders the Prometheus metrics `times` times in sequence. */
  async scrape(times) {
    let text = "";
    for (let i = 0; i < times; i++) text = (await node.metrics()) + (await ofProcess.text());
    return { operations: times, bytes: text.length };
  },
});
