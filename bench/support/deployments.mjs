/** Whole deployments with default settings: ringcache, its baselines, and applications that use them. */
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { findProgram } from "../../scripts/programs.mjs";
import { startRedisProgram } from "../redis.mjs";
import { startNats, startServer, startWorker } from "./processes.mjs";
import { settled } from "./settle.mjs";

/** @typedef {{ port: number, processes: object[], stop(): Promise<void> }} Deployment */

export const baselineNames = findProgram("valkey-server") === undefined ? ["Redis"] : ["Redis", "Valkey"];

/**
 * @param {number} count
 * @returns {Promise<Deployment & { httpPort: number }>}
 */
export async function startNodes(count) {
  const nats = await startNats();
  const nodes = await Promise.all(
    Array.from({ length: count }, (_, i) =>
      startServer(nats.url, `node-${i + 1}`, ["--redis", "127.0.0.1:0"]),
    ),
  );
  if (count > 1) for (const { port } of nodes) await settled(port, count);
  const workers = nodes.map(({ worker }) => worker);
  return {
    port: nodes[0].redisPort,
    httpPort: nodes[0].port,
    processes: [nats, ...workers],
    async stop() {
      await Promise.all(workers.map((worker) => worker.exit()));
      nats.stop();
    },
  };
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
 * Three application processes and their servers, as a subject for `measure`.
 *
 * @param {string} kind "ringcache", "near", or one of {@link baselineNames}.
 */
export async function startApplications(kind) {
  const backend = baselineNames.includes(kind) ? await startBaseline(kind, true) : await startNats();
  const address = "port" in backend ? { port: backend.port } : { nats: backend.url, isNear: kind === "near" };
  const workers = [1, 2, 3].map((i) => startWorker(`application ${i}`, "zipf-application.mjs"));
  await Promise.all(workers.map((worker, i) => worker.call("open", i + 1, address)));
  await workers[0].call("fill");
  const processes = [...workers, ...("processes" in backend ? backend.processes : [backend])];
  return {
    servers: processes,
    processes,
    /** @param {number} seconds */
    async run(seconds) {
      const counts = await Promise.all(workers.map((worker) => worker.call("run", seconds)));
      const operations = counts.reduce((sum, count) => sum + count);
      return { operations, perSecond: operations / seconds };
    },
    async stop() {
      await Promise.all(workers.map((worker) => worker.exit()));
      await backend.stop();
    },
  };
}
