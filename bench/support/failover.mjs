/** Three servers with default settings, and the gap that clients see when one of them is killed. */
import { setTimeout as sleep } from "node:timers/promises";
import { root } from "../../scripts/setup.mjs";
import { startServer } from "./processes.mjs";
import { getJson, settled } from "./settle.mjs";

const nodeCount = 3;
/** The average pause of a client between two operations. */
export const thinkMs = 20;
/** Extra load before the kill and after the recovery, so that both ends of the gap are observed. */
const marginMs = 200;

/** Three servers, of which any can be killed and followed by another of the same id. `folder` is the checkout to run. */
export async function startCluster(store, load, folder = root) {
  const start = async (id) => ({ id, ...(await startServer(store.url, id, [], folder)) });
  let servers = [];
  for (let i = 1; i <= nodeCount; i++) servers.push(await start(`node-${i}`));
  const whole = async () => {
    for (const { port } of servers) await settled(port, servers.length);
  };
  await whole();
  return {
    load,
    get servers() {
      return servers;
    },
    whole,
    async kill(victim) {
      servers = servers.filter((server) => server !== victim);
      await victim.worker.kill();
    },
    async restart(victim) {
      servers = [...servers, await start(victim.id)];
      await whole();
    },
  };
}

/** Measures `quietMs` without a fault, then kills the coordinator or another node, and restarts it. */
export async function measureFailover(cluster, killsCoordinator, quietMs) {
  const { load } = cluster;
  const { victim, endpoints } = await chooseVictim(cluster, killsCoordinator);
  await load.call("start", endpoints, thinkMs);
  await sleep(quietMs);
  const quiet = await load.call("stop");
  await load.call("start", endpoints, thinkMs);
  await sleep(marginMs);
  await cluster.kill(victim);
  await cluster.whole();
  await sleep(marginMs);
  const killed = await load.call("stop");
  await cluster.restart(victim);
  return { quiet, killed };
}

/**
 * Like {@link measureFailover}, but under the saturating load of `busy-load.mjs`.
 *
 * @param {Awaited<ReturnType<typeof startCluster>>} cluster
 * @param {boolean} killsCoordinator
 * @param {number} loadMs How long the load runs before the kill.
 * @returns {Promise<number>} The milliseconds from the kill until all keys have been written again.
 */
export async function measureBusyFailover(cluster, killsCoordinator, loadMs) {
  const { load } = cluster;
  const { victim, endpoints } = await chooseVictim(cluster, killsCoordinator);
  await load.call("start", endpoints);
  await sleep(loadMs);
  const killedAtMs = performance.now();
  await cluster.kill(victim);
  await load.call("writeAll");
  const tookMs = performance.now() - killedAtMs;
  await load.call("stop");
  await cluster.whole();
  await cluster.restart(victim);
  return tookMs;
}

/**
 * @param {Awaited<ReturnType<typeof startCluster>>} cluster
 * @param {boolean} isCoordinator
 * @returns {Promise<{ victim: object, endpoints: number[] }>} A server, and the ports of the others.
 */
async function chooseVictim({ servers }, isCoordinator) {
  const { coordinator } = await getJson(servers[0].port, "/status");
  const victim = servers.find(({ id }) => (id === coordinator) === isCoordinator);
  return { victim, endpoints: servers.filter((server) => server !== victim).map(({ port }) => port) };
}
