/**
 * Simulates applications on a cluster whose nodes join, leave and crash. They cache database rows with
 * single-flight loads, tags, stale values and locks, and `../checks/app-judge.ts` checks their results. `scenario.ts`
 * tests the cluster itself under much harsher faults.
 */

import { incompletePartitions, type PartitionMap } from "../../../src/ring/partition-map/partition-map.ts";
import { partitionOf, slotOf } from "../../../src/ring/partition-map/slots.ts";
import { Judge, Row } from "../checks/app-judge.ts";
import { publishedMap } from "../checks/published-map.ts";
import { Application, namespace } from "../clients/application.ts";
import { ClientNodes } from "../clients/client-nodes.ts";
import { Mirror } from "../clients/mirror.ts";
import { Cluster, type ClusterNode } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import { Random } from "../random.ts";

const rowsMax = 12;
const tagsMax = 3;
const nodesMax = 4;
const applicationsPerNode = 4;
const faultsMs = 8_000;
const faultEveryMs = [150, 900] as const;
const pauseMsMax = 700;
/** One seed in this many runs the nodes on threads of their own. */
const threadsEvery = 4;
const restMs = 1_000;
/** The probability that applications also run on client nodes. */
const clientNodesChance = 0.3;
const clientNodesSalt = 7_919;
/** The probability that every node has a watcher of all rows. */
const mirrorsChance = 0.3;
const mirrorsSalt = 104_729;
/** Long enough for expired entries to be removed and pending operations to finish. */
const calmMs = 4_000;
const kinds = [
  ...(["start", "start", "leave", "kill", "kill", "pause", "reset"] as const),
  ...(["kill owners", "kill owners"] as const),
];
const readyMsMax = 3_000;
/** An invalidation reaches the replicas within this time. */
const replicationMsMax = 5;
/** The delay between assigning the next owner and killing it. */
const servesMs = [2, 10] as const;
const takeOverMsMax = 10_000;
const startMsMax = 60_000;
/** Some runs have too little memory for all entries. */
const [enoughBytes, lowMemoryBytes] = [64 * 1024 * 1024, 24 * 1024];

export class AppWorld {
  readonly judge: Judge;
  readonly sim: Simulation;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #isCareful: boolean;
  readonly #clientNodes: ClientNodes;
  readonly #hasMirrors: boolean;
  readonly #mirrors: Mirror[] = [];
  #nodes = 0;
  #lastMap: { readonly bytes: Uint8Array; readonly map: PartitionMap } | undefined;
  #isOver = false;

  constructor(seed: number) {
    const sim = new Simulation(seed);
    const random = sim.random.fork();
    this.sim = sim;
    this.#random = random;
    this.#isCareful = random.chance(0.5);
    const rows = Array.from({ length: random.integer(2, rowsMax) }, (_, i) => {
      return new Row(`row-${i}`, `tag-${i % tagsMax}`);
    });
    const nowMs = (): number => sim.nowMs;
    this.judge = new Judge(rows, nowMs, (row) => this.#ownershipEpochOf(row));
    this.#cluster = new Cluster(sim, {
      partitions: random.integer(1, 4),
      backups: random.pick([1, 2]),
      zones: [],
      memoryBytes: random.chance(0.15) ? lowMemoryBytes : enoughBytes,
      eviction: "s3-fifo",
      near: seed % 2 === 0 ? "linearizable" : undefined,
      threads: seed % threadsEvery === 0,
      violation: (kind, what) => this.judge.violation(kind, what),
    });
    this.#cluster.network.lossAtCrash = 0.5;
    this.#cluster.onUp = (node) => this.#begin(node);
    this.#hasMirrors = new Random(seed + mirrorsSalt).chance(mirrorsChance);
    this.#clientNodes = new ClientNodes({
      cluster: this.#cluster,
      random: new Random(seed + clientNodesSalt),
      published: () => this.#map,
      violation: (kind, what) => this.judge.violation(kind, what),
    });
  }

  /** Resolves with the violations found. */
  async run(): Promise<readonly string[]> {
    const { sim } = this;
    for (let i = 0; i < 3; i++) this.#start();
    const isUp = (): boolean => this.#cluster.up.length === 3 && this.#isFullyReplicated();
    if (!(await sim.runUntil(isUp, startMsMax))) this.judge.violation("start", "the nodes did not start");
    if (new Random(sim.seed + clientNodesSalt).chance(clientNodesChance)) this.#clientNodes.begin();
    const untilMs = sim.nowMs + faultsMs;
    while (sim.nowMs < untilMs && this.judge.violations.length === 0) {
      await sim.run(sim.nowMs + this.#random.between(...faultEveryMs));
      await this.#injectFault();
    }
    await sim.run(sim.nowMs + restMs);
    this.#isOver = true;
    if (this.#mirrors.length > 0 && this.judge.violations.length === 0) await this.#judgeMirrors();
    return this.judge.violations;
  }

  #start(): void {
    this.#cluster.start(`n${++this.#nodes}`);
  }

  #begin(node: ClusterNode): void {
    for (let i = 0; i < applicationsPerNode; i++) void this.#applicationOf(node).run();
    if (!this.#hasMirrors) return;
    const mirror = new Mirror(
      node,
      this.judge.rows.map(({ name }) => name),
    );
    this.#mirrors.push(mirror);
    void mirror.run();
  }

  async #judgeMirrors(): Promise<void> {
    const { sim } = this;
    this.#clientNodes.end();
    // A new owner reports its gap only when it begins to serve. The first comparison waits for that.
    await this.#compareMirrors();
    await sim.run(sim.nowMs + calmMs);
    for (const found of await this.#compareMirrors()) this.judge.violation("mirror", found);
  }

  async #compareMirrors(): Promise<string[]> {
    const all = new Map<Mirror, string>();
    for (const mirror of this.#mirrors) void mirror.differences().then((found) => all.set(mirror, found));
    // A client node may be killed during its comparison.
    const isDone = await this.sim.runUntil(
      () => this.#mirrors.every((one) => all.has(one) || !one.isUp),
      startMsMax,
    );
    return isDone
      ? [...all.values()].filter((found) => found !== "")
      : ["timed out comparing the mirrors with the cache"];
  }

  #applicationOf(node: ClusterNode): Application {
    return new Application(node, {
      judge: this.judge,
      random: this.#random.fork(),
      isCareful: this.#isCareful,
      isOver: () => this.#isOver,
    });
  }

  async #injectFault(): Promise<void> {
    const cluster = this.#cluster;
    const { nodes, up } = cluster;
    const node = up.length > 1 ? this.#random.pick(up) : undefined;
    const kind = this.#random.pick(kinds);
    if (kind === "kill owners") return await this.#killOwners(this.#random.pick(this.judge.rows));
    if (kind === "start") {
      if (nodes.length < nodesMax) this.#start();
      return;
    }
    if (node === undefined || node.process.isPaused) return;
    this.sim.trace("fault", `${kind} ${node.id}`);
    if (kind === "leave") void cluster.leave(node);
    else if (kind === "kill") {
      if (!this.#isCareful || (this.#isFullyReplicated() && nodes.length === up.length)) cluster.kill(node);
    } else if (kind === "reset") cluster.network.reset(node.id, this.#random.pick(up).id);
    else {
      node.process.pause();
      this.sim.schedule(this.#random.between(10, pauseMsMax), () => node.process.resume());
    }
  }

  /**
   * Kills the row's owner when an invalidation has reached only one of its two replicas, then kills the
   * successor soon after it takes over.
   */
  async #killOwners(row: Row): Promise<void> {
    const { sim } = this;
    const cluster = this.#cluster;
    const isReady = (): boolean =>
      cluster.up.length > 2 && cluster.nodes.length === cluster.up.length && this.#isFullyReplicated();
    if (cluster.replicaCount < 2) return;
    for (let missing = 3 - cluster.nodes.length; missing > 0; missing--) this.#start();
    if (!(await sim.runUntil(isReady, readyMsMax))) return;
    const { up } = cluster;
    const ownershipEpoch = this.#ownershipEpochOf(row);
    const others = up.filter(({ id }) => id !== ownerIn(ownershipEpoch));
    void this.#applicationOf(this.#random.pick(others)).invalidateTag(row);
    const partition = this.#partitionOf(row);
    const lastWrites = (): Set<number | undefined> =>
      new Set(others.map(({ cache }) => cache!.copy(partition)?.lsn));
    if (!(await sim.runUntil(() => lastWrites().size > 1, replicationMsMax))) return;
    this.#killOwner(row);
    if (!(await sim.runUntil(() => this.#ownershipEpochOf(row) !== ownershipEpoch, takeOverMsMax))) return;
    await sim.run(sim.nowMs + this.#random.between(...servesMs));
    this.#killOwner(row);
  }

  #killOwner(row: Row): void {
    const owner = ownerIn(this.#ownershipEpochOf(row));
    const node = this.#cluster.up.find(({ id }) => id === owner);
    this.sim.trace("fault", `kill ${owner}, the owner of ${row.name}`);
    if (node !== undefined) this.#cluster.kill(node);
  }

  /** The latest published partition map. */
  get #map(): PartitionMap | undefined {
    const bucket = `${this.#cluster.clusterName}-ring`;
    const get = (key: string): Uint8Array | undefined => this.#cluster.store.peek(bucket, key);
    const bytes = get("table");
    if (bytes === undefined) return undefined;
    if (bytes !== this.#lastMap?.bytes) this.#lastMap = { bytes, map: publishedMap(bytes, get) };
    return this.#lastMap.map;
  }

  #isFullyReplicated(): boolean {
    const map = this.#map;
    return map !== undefined && map.assignments.length > 0 && incompletePartitions(map).length === 0;
  }

  #partitionOf({ name }: Row): number {
    return partitionOf(slotOf(Buffer.from(`${namespace}:${name}`)), this.#cluster.partitions);
  }

  #ownershipEpochOf(of: Row): string {
    const assignment = this.#map?.assignments[this.#partitionOf(of)];
    return `${assignment?.owner} ${assignment?.ownershipEpoch}`;
  }
}

/** Extracts the node ID from an "owner epoch" string. */
function ownerIn(ownershipEpoch: string): string {
  return ownershipEpoch.slice(0, ownershipEpoch.indexOf(" "));
}
