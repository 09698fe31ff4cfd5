/** A fleet: application processes that use the same cache, and the servers that it needs. */
import { startBaseline } from "../support/deployments.mjs";
import { profileFolder, startNats, startWorker } from "../support/processes.mjs";
import { statusSettled } from "../support/settle.mjs";

/**
 * @typedef {import("../workers/fleet-application.mjs").Subject} Subject
 * @typedef {import("../workers/fleet-application.mjs").Workload} Workload
 * @typedef {ReturnType<typeof startWorker>} Application
 * @typedef {Awaited<ReturnType<typeof startFleet>>} Fleet
 */

/** @type {Workload} */
export const readMostly = { read: "getOrSet", writes: 0.01, exponent: 1, perSecond: 500 };

/** Each poll takes time on an application's event loop. */
const polling = { everyMs: 50 };

/** @param {Subject} subject */
async function startServers(subject) {
  if (subject === "no cache") return { address: {}, processes: [], stop() {} };
  if (subject === "Redis" || subject === "bentocache") {
    const { port, processes, stop } = await startBaseline("Redis", true);
    return { address: { port }, processes, stop };
  }
  const nats = await startNats();
  return { address: { coordination: nats.url }, processes: [nats], stop: nats.stop };
}

/**
 * Resolves when all applications are ready and every partition is in place.
 *
 * @param {Subject} subject
 * @param {number} count
 * @param {string} program The applications' file in `../workers`.
 * @param {object} settings Passed to each application with the servers' address.
 */
export async function startFleet(subject, count, program = "fleet-application.mjs", settings = {}) {
  const { address, processes: servers, stop: stopServers } = await startServers(subject);
  /** @type {Application[]} Oldest first. */
  const applications = [];
  let started = 0;
  const fleet = {
    applications,
    servers,
    /** @type {(method: string, ...args: unknown[]) => Promise<unknown[]>} */
    callAll: (method, ...args) => Promise.all(applications.map((one) => one.call(method, ...args))),
    /** Starts a process, which has yet to {@link join}. */
    async spawn() {
      const application = startWorker(`${subject} application ${++started}`, program);
      application.stdout.resume();
      // Any call is answered only after the modules have loaded.
      await application.rssBytes();
      return application;
    },
    /** @param {Application} application */
    async join(application) {
      await application.call("open", subject, { ...address, ...settings });
      applications.push(application);
    },
    async settled() {
      if (address.coordination === undefined) return;
      for (const one of applications)
        await statusSettled(() => one.call("status"), applications.length, polling);
    },
    /**
     * Stores every key, and gives each application a sequence of keys of its own.
     *
     * @param {Workload} workload
     */
    async prepare(workload) {
      await applications[0].call("fill");
      await Promise.all(applications.map((one, i) => one.call("chooseKeys", workload, i + 1)));
    },
    async stop() {
      // A normal exit waits for a handover, and is only needed to write profiles.
      await Promise.all(applications.map((one) => (profileFolder === undefined ? one.kill() : one.exit())));
      await stopServers();
    },
  };
  const spawned = await Promise.all(Array.from({ length: count }, fleet.spawn));
  await Promise.all(spawned.map(fleet.join));
  await fleet.settled();
  return fleet;
}
