/**
 * Nodes keep joining and leaving by SIGTERM while clients on every node write, read and delete. No
 * acknowledged write may be lost, and no client may see an error.
 */
import { expect, test } from "vitest";
import { type NodeProcess, settled, spread } from "../../support/processes/node-process.ts";
import { shareCluster } from "../../support/processes/shared-cluster.ts";
import { LoadClient } from "./load-client.ts";

/**
 * The number of membership changes; some steps combine a join and a leave. Set `SOAK_STEPS=100` for a longer
 * run.
 */
const steps = Number(process.env.SOAK_STEPS || 6);
const nodesMin = 3;
const nodesMax = 5;
/** Clients pinned to each node. */
const clientsPerNode = 2;
/** Additional clients on the node that never leaves. */
const stayingClients = 2;

const shared = shareCluster();

/** Drives the membership changes and the clients. `running[0]` never leaves. */
class Soak {
  readonly running: NodeProcess[];
  readonly clients: LoadClient[] = [];
  joins = 0;
  leaves = 0;
  coordinatorsLeft = 0;
  #idle = ["node-4", "node-5", "node-6"];
  #growing = true;
  #turn = 0;

  constructor(running: NodeProcess[]) {
    this.running = running;
    const addClients = (node: NodeProcess, count: number): void => {
      for (let i = 0; i < count; i++)
        this.clients.push(new LoadClient(`client-${this.clients.length}`, node, () => this.#another()));
    };
    addClients(running[0]!, stayingClients);
    for (const node of running) addClients(node, clientsPerNode);
  }

  /** A node joins, a node leaves, or both at once, which forces replanning while partitions are moving. */
  async step(): Promise<void> {
    if (this.running.length >= nodesMax) this.#growing = false;
    if (this.running.length <= nodesMin) this.#growing = true;
    if ((this.joins + this.leaves) % 4 === 3) await Promise.all([this.#leave(), this.#join()]);
    else if (this.#growing) await this.#join();
    else await this.#leave();
  }

  #another(): NodeProcess {
    return this.running[this.#turn++ % this.running.length]!;
  }

  async #join(): Promise<void> {
    // Ids that have left come back as new incarnations.
    const node = await shared.cluster.start(this.#idle.shift()!);
    this.running.push(node);
    this.joins++;
    // Move some clients to the new node, so that every node receives requests.
    const movable = this.clients.slice(stayingClients);
    for (const client of movable.filter((_, i) => i % this.running.length === 0)) await client.moveTo(node);
  }

  async #leave(): Promise<void> {
    // Prefer the coordinator, so that a leader election coincides with the handover of its partitions.
    const { coordinator } = await this.running[0]!.status();
    const coordinatorAt = this.running.findIndex((node) => node.id === coordinator);
    const at = Math.max(coordinatorAt, 1);
    if (at === coordinatorAt) this.coordinatorsLeft++;
    const [node] = this.running.splice(at, 1);
    // Some clients are moved beforehand, as a load balancer would do. The others find out from the node's
    // responses.
    const reported = this.clients.filter((client, i) => client.node === node && i % 2 === 0);
    for (const client of reported) await client.moveTo(this.#another());
    await node!.terminate();
    this.leaves++;
    this.#idle.push(node!.id);
  }
}

test("nodes join and leave under load, and nothing is lost", {
  timeout: 120_000 + steps * 10_000,
}, async () => {
  // The first node to start becomes the coordinator, so it must be one that can leave.
  const others = [await shared.cluster.start("node-2"), await shared.cluster.start("node-3")];
  const first = await shared.cluster.start("node-1");
  const soak = new Soak([first, ...others]);
  const { running, clients } = soak;
  for (const client of clients) client.run();
  const startEpoch = (await first.status()).epoch;

  for (let i = 0; i < steps; i++) await soak.step();
  await Promise.all(clients.map((client) => client.stop()));
  const byNode = await settled(running);
  const epochs = (await first.status()).epoch - startEpoch;
  const lost: string[] = [];
  // Read back through one node at a time, because a busy machine would time out under all reads at once.
  for (const node of running)
    lost.push(...(await Promise.all(clients.map((client) => client.readBack(node)))).flat());

  const errors = clients.flatMap((client) => client.errors);
  const { joins, leaves, coordinatorsLeft } = soak;
  const figures = {
    operations: clients.reduce((sum, client) => sum + client.operations, 0),
    keys: clients.reduce((sum, client) => sum + client.keyCount, 0),
    joins,
    leaves,
    coordinatorsLeft,
    clientsSentAway: clients.reduce((sum, client) => sum + client.movedAway, 0),
    epochs,
    lost: lost.length,
    errors: errors.length,
    longestWaitMs: Math.round(Math.max(...clients.map((client) => client.longestMs))),
    partitionsByNode: byNode,
  };
  console.log(`soak: ${JSON.stringify(figures)}`);
  expect(errors.slice(0, 10)).toEqual([]);
  expect(lost.slice(0, 10)).toEqual([]);
  expect(spread(byNode)).toBeLessThanOrEqual(1);
  expect(joins + leaves).toBeGreaterThanOrEqual(steps);
  expect(coordinatorsLeft).toBeGreaterThan(0);
  // Every join and every leave publishes a plan and at least one switch.
  expect(epochs).toBeGreaterThan(joins + leaves);
  for (const node of running) expect(node.events("partitions-lost")).toEqual([]);
});
