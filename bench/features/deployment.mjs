/** The processes on which the `features` benchmark runs a case. */
import { startBaseline, startNodes } from "../support/deployments.mjs";
import { startNats, startWorker } from "../support/processes.mjs";
import { statusSettled } from "../support/settle.mjs";

/**
 * @typedef {ReturnType<typeof startWorker>} Worker
 *
 * @typedef {object} Deployment
 * @property {Worker} caller
 * @property {Worker} [reader] Reads other keys. An application does that itself, because its own reads wait for its event loop.
 * @property {{ pid: number, cpuMicros(): number | Promise<number> }[]} processes Those whose CPU time and memory count.
 * @property {() => Promise<void>} stop
 */

const processCount = 3;

/** @type {(kind: "applications" | "servers" | "Redis", area: string, plan: object) => Promise<Deployment>} */
export async function startDeployment(kind, area, { release, seed, seconds, postgresUrl }) {
  /** @type {(count: number, address: object) => Promise<Worker[]>} */
  const open = async (count, address) => {
    const workers = Array.from({ length: count }, (_, i) =>
      startWorker(`${kind} ${i + 1}`, "features-application.mjs"),
    );
    const settings = { ...address, isRedis: kind === "Redis", release, seed, postgresUrl };
    await Promise.all(workers.map((worker) => worker.call("open", area, settings)));
    return workers;
  };
  let servers;
  let workers;
  if (kind === "applications") {
    const nats = await startNats();
    workers = await open(processCount, { coordination: nats.url });
    await statusSettled(() => workers[0].call("status"), processCount);
    servers = { processes: [nats, ...workers.slice(1)], stop: nats.stop };
  } else {
    servers = await (kind === "Redis" ? startBaseline(kind, true) : startNodes(processCount, release));
    workers = await open(kind === "Redis" ? 1 : 2, { port: servers.port, httpPort: servers.httpPort });
  }
  const [caller] = workers;
  await caller.call("compile", 50_000 * seconds);
  return {
    caller,
    reader: kind === "applications" ? caller : workers[1],
    processes: [caller, ...servers.processes],
    async stop() {
      await Promise.allSettled(workers.map((worker) => worker.exit()));
      await servers.stop();
    },
  };
}
