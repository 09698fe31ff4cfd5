/** Client nodes that constantly join and leave the cluster. This must never move a partition. */
import type { PartitionMap } from "../../../src/ring/partition-map/partition-map.ts";
import type { Cluster, ClusterNode } from "../cluster.ts";
import type { Random } from "../random.ts";

const clientNodesMax = 3;
const betweenMs = [200, 2_000] as const;
const staysMs = [300, 9_000] as const;
const disturbedMs = [10, 1_500] as const;
const ends = ["leave", "leave", "kill"] as const;
const disturbances = ["none", "none", "pause", "reset", "cut from the store"] as const;

export interface ClientNodesOptions {
  readonly cluster: Cluster;
  readonly random: Random;
  readonly published: () => PartitionMap | undefined;
  violation(kind: string, what: string): void;
}

export class ClientNodes {
  readonly #options: ClientNodesOptions;
  #count = 0;
  #isOver = false;

  constructor(options: ClientNodesOptions) {
    this.#options = options;
  }

  /** Keeps starting client nodes until {@link end} is called. */
  begin(): void {
    const { cluster, random } = this.#options;
    cluster.sim.schedule(random.between(...betweenMs), () => {
      if (this.#isOver) return;
      if (cluster.clientNodes.length < clientNodesMax) this.#startOne();
      this.begin();
    });
  }

  /** Stops starting client nodes. Running ones stay until their scheduled exit. */
  end(): void {
    this.#isOver = true;
  }

  #startOne(): void {
    const { cluster, random } = this.#options;
    const { sim } = cluster;
    const client = cluster.start(`g${++this.#count}`, "client");
    const stayMs = random.between(...staysMs);
    sim.schedule(random.between(0, stayMs), () => this.#disturb(client));
    const isKilled = random.pick(ends) === "kill";
    sim.schedule(stayMs, () => this.#stopOne(client, isKilled));
  }

  #stopOne(client: ClusterNode, isKilled: boolean): void {
    const { cluster, published, violation } = this.#options;
    if (published()?.members.some(({ id }) => id === client.id)) {
      violation("client-node", `${client.id} is a client node, but the partition map lists it as a member`);
    }
    if (isKilled || client.state !== "up") {
      cluster.sim.trace("fault", `kill ${client.id}`);
      cluster.kill(client);
      return;
    }
    cluster.leave(client).catch((error: unknown) => {
      violation("leave", `${client.id} failed to leave: ${String(error)}`);
    });
  }

  #disturb(client: ClusterNode): void {
    const { cluster, random } = this.#options;
    const { sim, network, up } = cluster;
    const what = random.pick(disturbances);
    const forMs = random.between(...disturbedMs);
    if (what === "none" || client.state === "gone" || client.process.isPaused) return;
    sim.trace("fault", `${what} ${client.id}`);
    if (what === "reset") {
      if (up.length > 0) network.reset(client.id, random.pick(up).id);
    } else if (what === "pause") {
      const { process } = client;
      process.pause();
      sim.schedule(forMs, () => process.resume());
    } else sim.schedule(forMs, cluster.cutFromStore(client.id));
  }
}
