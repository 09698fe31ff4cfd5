/** Several nodes of the cache in one process, each with a connection to NATS of its own, and without any entries. */
import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { systemRuntime } from "../../build/base/runtime.js";
import { defaultNodeConfig } from "../../build/config/config.js";
import { connectNats } from "../../build/coordination/nats/nats.js";
import { Code, ofKey, setOf } from "../../build/engine/keyspace/operation.js";
import { CacheNode } from "../../build/node/node.js";
import { tcpTransport as transport } from "../../build/peers/tcp.js";
import { isAtRest } from "../../build/ring/partition-map/partition-map.js";
import { silentLog as log } from "../../build/telemetry/log.js";
import { serve } from "../support/serve.mjs";

const mb = 1024 * 1024;
const nodes = [];
/** Partition map writes by this process's nodes: successes and revision conflicts. */
const published = { maps: 0, conflicts: 0 };
/** When this process last saw a new partition map, in Unix milliseconds. */
let changedAtMs = 0;
let expected = 0;
let failure;

/** A runtime whose clock runs `factor` times slower, so that many nodes can keep up on a small machine. */
function slowed(factor) {
  return {
    ...systemRuntime,
    monotonicMs: () => systemRuntime.monotonicMs() / factor,
    after: (delayMs, run) => systemRuntime.after(delayMs * factor, run),
    loopDelayMs: () => systemRuntime.loopDelayMs() / factor,
  };
}

/** Slows the idle heartbeats of NATS watches, normally one per second, by the same factor. */
async function slowServer(url, factor) {
  const connection = await connect({ servers: url });
  const { consumers } = await jetstreamManager(connection);
  const prototype = Object.getPrototypeOf(consumers);
  const { add } = prototype;
  prototype.add = function (stream, { idle_heartbeat, ...config }) {
    return add.call(this, stream, { ...config, idle_heartbeat: idle_heartbeat * factor });
  };
  await connection.close();
}

async function start(url, partitions, slowness, node) {
  const runtime = slowed(slowness);
  const requestTimeoutMs = 2_000 * slowness;
  const coordination = counted(await connectNats({ url, runtime, log, requestTimeoutMs, name: node }));
  const own = { partitions, node, maxMemoryBytes: 64 * mb, maxBuffersBytes: 64 * mb };
  const config = {
    ...{ ...defaultNodeConfig, ...own },
    ...{ peerHost: "127.0.0.1", advertiseHost: "127.0.0.1", startTimeoutMs: 300_000 },
  };
  const started = await CacheNode.start({ config, coordination, runtime, transport, log });
  started.ring.on("map", () => {
    changedAtMs = performance.timeOrigin + performance.now();
  });
  nodes.push(started);
}

/** Clients of this process's first node, each with a key of its own: it stores a number, reads it, and goes on to the next. */
const clients = 64;
/** The pause between a client's writes. It keeps the load light, because many nodes share a small machine. */
const thinkMs = 100;
let load;

function beginLoad() {
  load = { isWanted: true, operations: 0, lost: 0, errors: new Map(), longestMs: 0 };
  load.ended = Promise.all(Array.from({ length: clients }, (_, i) => use(`load:${i}`)));
}

async function use(name) {
  const key = Buffer.from(name);
  for (let number = 1; load.isWanted; number++) {
    await sleep(thinkMs);
    try {
      await ask(setOf(key, Buffer.from(String(number))));
      const found = await ask(ofKey(Code.get, key));
      if (found !== String(number)) load.lost++;
    } catch ({ code }) {
      load.errors.set(code, 1 + (load.errors.get(code) ?? 0));
    }
  }
}

async function ask(operation) {
  const fromMs = performance.now();
  const answer = await new Promise((resolve, reject) => {
    nodes[0].execute(operation, (error, value) => {
      // The value is valid only during this tick.
      if (error === undefined) resolve(value?.latin1);
      else reject(error);
    });
  });
  load.operations++;
  load.longestMs = Math.max(load.longestMs, performance.now() - fromMs);
  return answer;
}

function counted(coordination) {
  const open = coordination.openBucket.bind(coordination);
  coordination.openBucket = async (...named) => {
    const bucket = await open(...named);
    for (const method of ["create", "update"]) {
      const write = bucket[method].bind(bucket);
      bucket[method] = async (key, ...args) => {
        const result = await write(key, ...args);
        if (key === "table") published[result.written ? "maps" : "conflicts"]++;
        return result;
      };
    }
    return bucket;
  };
  return coordination;
}

serve({
  /**
   * Returns before the nodes have joined, which may take longer than the call timeout. Poll `rest` for that.
   */
  async start(url, partitions, slowness, ids) {
    if (expected === 0) await slowServer(url, slowness);
    expected += ids.length;
    for (const id of ids) start(url, partitions, slowness, id).catch((error) => (failure ??= error));
  },
  /**
   * Returns the map's epoch and the time it arrived, provided that all local nodes have the same map, it
   * lists `members` members, and every owner and replica is in place.
   */
  rest(members) {
    if (failure !== undefined) throw failure;
    const { map } = nodes[0]?.ring ?? {};
    const isKnown = nodes.length === expected && nodes.every(({ ring }) => ring.map.epoch === map.epoch);
    return isKnown && map.members.length === members && isAtRest(map)
      ? { epoch: map.epoch, sinceMs: changedAtMs }
      : undefined;
  },
  published: () => published,
  beginLoad,
  async endLoad() {
    load.isWanted = false;
    await load.ended;
    const { operations, lost, errors, longestMs } = load;
    return { operations, lost, errors: [...errors], longestMs };
  },
});
