/** Whole deployments with default settings: ringcache, its baselines, and applications that use them. */
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { findProgram } from "../../scripts/programs.mjs";
import { startRedisProgram } from "../redis.mjs";
import { startNats, startServer, startWorker } from "./processes.mjs";
import { settled } from "./settle.mjs";

/** @typedef {{ port: number, processes: object[], countMessages?(): Promise<number>, stop(): Promise<void> }} Deployment */

export const baselineNames = findProgram("valkey-server") === undefined ? ["Redis"] : ["Redis", "Valkey"];
/** Redis whose clients wait for the replica after each write, as ringcache does. */
export const waitingBaseline = "Redis with WAIT 1";

/**
 * @param {number} count
 * @param {string} [release] The checkout to run, by default this one.
 * @returns {Promise<Deployment & { httpPort: number }>}
 */
export async function startNodes(count, release) {
  const nats = await startNats();
  const nodes = await Promise.all(
    Array.from({ length: count }, (_, i) =>
      startServer(nats.url, `node-${i + 1}`, ["--redis", "127.0.0.1:0"], release),
    ),
  );
  if (count > 1) for (const { port } of nodes) await settled(port, count);
  const workers = nodes.map(({ worker }) => worker);
  return {
    port: nodes[0].redisPort,
    httpPort: nodes[0].port,
    processes: [nats, ...workers],
    countMessages: () => total(nodes.map(({ port }) => messagesOf(port))),
    async stop() {
      await Promise.all(workers.map((worker) => worker.exit()));
      nats.stop();
    },
  };
}

/** @param {number} httpPort */
async function messagesOf(httpPort) {
  const metrics = await (await fetch(`http://127.0.0.1:${httpPort}/metrics`)).text();
  return total(
    [...metrics.matchAll(/^ringcache_peer_sent_messages_total\S* (\d+)$/gm)].map(([, count]) =>
      Number(count),
    ),
  );
}

/** @param {(number | Promise<number>)[]} counts */
async function total(counts) {
  return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0);
}

/**
 * @param {string} name One of {@link baselineNames}.
 * @param {boolean} hasReplica
 * @returns {Promise<Deployment>}
 */
export async function startBaseline(name, hasReplica) {
  const program = `${name.toLowerCase()}-server`;
  const primary = await startRedisProgram(program, ["--repl-diskless-sync-delay", "0"]);
  const processes = [primary];
  if (hasReplica) {
    processes.push(await startRedisProgram(program, ["--replicaof", "127.0.0.1", String(primary.port)]));
    const client = new Redis(primary.port);
    while (!(await client.info("replication")).includes("state=online")) await sleep(20);
    client.disconnect();
  }
  return {
    port: primary.port,
    processes,
    async stop() {
      for (const server of processes) server.stop();
    },
  };
}

/**
 * Three application processes and their servers.
 *
 * @param {string | object} backend One of {@link baselineNames}, {@link waitingBaseline}, or options of `createCache`.
 * @param {() => object} [startStore] Starts the library's coordination store.
 */
export async function startApplications(backend, startStore = startNats) {
  const isLibrary = typeof backend === "object";
  const waits = backend === waitingBaseline;
  const server = isLibrary ? await startStore() : await startBaseline(waits ? "Redis" : backend, true);
  const address = isLibrary
    ? { options: { coordination: server.url, ...backend } }
    : { port: server.port, waits };
  const workers = [1, 2, 3].map((i) => startWorker(`application ${i}`, "zipf-application.mjs"));
  await Promise.all(workers.map((worker, i) => worker.call("open", i + 1, address)));
  const processes = [...workers, ...(isLibrary ? [server] : server.processes)];
  /** @type {(method: string, ...args: unknown[]) => Promise<number>} */
  const callAll = (method, ...args) => total(workers.map((worker) => worker.call(method, ...args)));
  return {
    /**
     * Stores the workload's keys, and returns a subject for `measure`.
     *
     * @param {import("../workers/zipf-application.mjs").Workload} workload
     */
    async prepare(workload) {
      await workers[0].call("fill", workload);
      await Promise.all(workers.map((worker) => worker.call("readAll")));
      return {
        servers: processes,
        processes,
        countMessages: isLibrary ? () => callAll("countMessages") : undefined,
        /** @param {number} seconds */
        async run(seconds) {
          const operations = await callAll("run", workload, seconds);
          return { operations, perSecond: operations / seconds };
        },
      };
    },
    async stop() {
      await Promise.all(workers.map((worker) => worker.exit()));
      await server.stop();
    },
  };
}
