/** Three servers with default settings, and the gap that clients see when one of them is killed. */
import { setTimeout as sleep } from "node:timers/promises";
import { startServer } from "./processes.mjs";
import { getJson, settled } from "./settle.mjs";

const nodeCount = 3;
/** The average pause of a client between two operations. */
export const thinkMs = 20;
/** Extra load before the kill and after the recovery, so that both ends of the gap are observed. */
const marginMs = 200;

/** Three servers, of which any can be killed and followed by another of the same id. */
export async function startCluster(store, load) {
  const start = async (id) => ({ id, ...(await startServer(store.url, id)) });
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
  const { coordinator } = await getJson(cluster.servers[0].port, "/status");
  const victim = cluster.servers.find(({ id }) => (id === coordinator) === killsCoordinator);
  const endpoints = cluster.servers.filter((server) => server !== victim).map(({ port }) => port);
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
