/** Starts the databases and workers of the `applications` benchmark. */
import { createInterface } from "node:readline";
import pg from "pg";
import { calls } from "../support/calls.mjs";
import { postgresCpuMicros, startPostgres } from "../support/postgres.mjs";
import { freePort, startNats, startWorker } from "../support/processes.mjs";
import { say } from "../support/progress.mjs";
import { statusSettled } from "../support/settle.mjs";

/**
 * @typedef {(stop: () => unknown) => void} Defer
 * @typedef {ReturnType<typeof startWorker> & { port: number }} Worker
 * @typedef {import("../../tests/support/servers/postgres.ts").PostgresServer} PostgresServer
 * @typedef {Awaited<ReturnType<typeof deploy>>} Deployment
 */

/** @type {<T>(work: (defer: Defer) => Promise<T>) => Promise<T>} Finally makes the deferred calls, newest first. */
export async function withCleanup(work) {
  const stops = [];
  try {
    return await work((stop) => stops.unshift(stop));
  } finally {
    for (const stop of stops) await stop();
  }
}

/** @type {(worker: Worker) => Promise<void>} Waits for the line "ready", and prints all others. */
function ready(worker) {
  return new Promise((resolve, reject) => {
    createInterface(worker.stdout)
      .on("line", (line) => (line === "ready" ? resolve() : say(line)))
      .on("close", () => reject(new Error("a worker exited before it was ready")));
  });
}

/** @type {(options: { program: string, count: number, url: string, isAttached: boolean, usesNats?: boolean, preloads?: string[] }, defer: Defer) => Promise<Worker[]>} */
export async function startWorkers(
  { program, count, url, isAttached, usesNats = true, preloads = ["./attach.mjs"] },
  defer,
) {
  const env = { NODE_ENV: "production", DATABASE_URL: url };
  const execArgv = ["--import", import.meta.resolve("../support/serve.mjs")];
  if (isAttached && usesNats) {
    const nats = await startNats();
    defer(nats.stop);
    env.RINGCACHE_COORDINATION = nats.url;
  }
  if (isAttached) for (const preload of preloads) execArgv.push("--import", import.meta.resolve(preload));
  const workers = await Promise.all(
    Array.from({ length: count }, async () => {
      const port = await freePort();
      const worker = startWorker(program, program, execArgv, { ...env, PORT: port });
      defer(() => worker.kill());
      await ready(worker);
      return Object.assign(worker, { port });
    }),
  );
  // All at once, because a worker that hasn't used `pg` yet starts its node only for this call.
  if (isAttached)
    await Promise.all(workers.map((worker) => statusSettled(() => worker.call("status"), count)));
  return workers;
}

/** @param {string} url */
async function roundTripMs(url) {
  const client = new pg.Client(url);
  await client.connect();
  const { perSecond } = await calls((sql) => client.query(sql), ["SELECT 1"], 0.3);
  await client.end();
  return 1000 / perSecond;
}

/** @type {(url: string, defer: Defer) => Promise<string>} Returns the URL that leads through the proxy. */
async function startDelayProxy(url, defer) {
  const proxy = startWorker("delay proxy", "delay-proxy.mjs");
  defer(() => proxy.kill());
  const delayed = new URL(url);
  delayed.port = await proxy.call("forwardTo", Number(delayed.port));
  const addedMs = (await roundTripMs(delayed.href)) - (await roundTripMs(url));
  say(`The proxy adds ${addedMs.toFixed(2)} ms to a round trip.`);
  return delayed.href;
}

/**
 * Starts one side of a comparison: a seeded database and its workers.
 *
 * @param {{ program: string, count: number, seed: (postgres: PostgresServer) => Promise<unknown>, isAttached: boolean, usesNats?: boolean, isDelayed?: boolean }} options
 * @param {Defer} defer
 */
export async function deploy({ program, count, seed, isAttached, usesNats, isDelayed }, defer) {
  const postgres = await startPostgres([
    "shared_buffers = 128MB",
    "shared_preload_libraries = pg_stat_statements",
  ]);
  defer(() => postgres.stop());
  await seed(postgres);
  const admin = await postgres.admin("postgres");
  defer(() => admin.end());
  await admin.query("CREATE EXTENSION pg_stat_statements");
  const url = isDelayed ? await startDelayProxy(postgres.url, defer) : postgres.url;
  const preloads = ["ringcache/postgres/register", "./report-status.mjs"];
  return {
    isAttached,
    workers: await startWorkers({ program, count, url, isAttached, usesNats, preloads }, defer),
    database: { cpuMicros: () => postgresCpuMicros(postgres) },
    /** Includes ringcache's own statements, except those inside triggers. */
    async countStatements() {
      const sql = "SELECT sum(calls) FROM pg_stat_statements(false) WHERE userid = 'app'::regrole";
      return Number((await admin.query(sql)).rows[0].sum);
    },
  };
}
