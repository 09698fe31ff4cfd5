/** A cluster of production nodes in the simulation: everything but clock, chance, network and store is the real thing. */

import { RingcacheError } from "../../src/base/errors.ts";
import { sleep } from "../../src/base/runtime.ts";
import { fragmentation } from "../../src/cache/keyspace/fragments.ts";
import { CacheNode } from "../../src/cache/node.ts";
import { slotsOf } from "../../src/cli/node/service-slot.ts";
import {
  defaultNodeConfig,
  type EvictionPolicy,
  type NodeConfig,
  type Role,
} from "../../src/config/config.ts";
import type { About, NearConsistency } from "../../src/config/release.ts";
import type { Fsync } from "../../src/disk/journal-sync.ts";
import { Cache } from "../../src/library/cache.ts";
import { Codec } from "../../src/library/encoding/codec.ts";
import { Host } from "../../src/library/host.ts";
import { type RedisServer, startRedis } from "../../src/redis/server/server.ts";
import { StoreMemory } from "../../src/storage/memory.ts";
import type { Log } from "../../src/telemetry/log.ts";
import { Disks } from "./disks.ts";
import type { Hooks } from "./hooks.ts";
import { latin1 } from "./library.ts";
import { SimCoordination } from "./sim-coordination.ts";
import type { SimNode, Simulation } from "./sim-runtime.ts";
import { simServer } from "./sim-socket.ts";
import { SimStore } from "./sim-store.ts";
import { SimNetwork } from "./sim-transport.ts";

/** A few members make a large collection here. */
Object.assign(fragmentation, { packedBytesMax: 30, fragmentBytes: 16 });

/** Longer than the unanswered heartbeats that the store allows itself in a row, and a short pause on top of them. */
export const leaseMs = 4_000;
/**
 * Longer than it takes to be sure that a silent node has stopped serving, and to promote its backups: a lease, another if
 * whoever judges had been late itself, and a third if grants were given once more just before.
 */
export const requestDeadlineMs = 5 * leaseMs;
export const redisPort = 6379;
/** Of the door for clients of Redis Cluster. */
export const clusterPort = 16_379;
const heartbeatMs = 700;
const storeTimeoutMs = 600;
const retryStartMs = 500;
/** A node that leaves while the store is away waits for it. */
const drainTimeoutMs = 3_600_000;
/** No judge asks for samples. */
const sampleEveryMs = 10_000;
/** Some values have to go. */
const nearBytesMax = 4_096;

/** What a start may fail with while the store is hostile; it is tried again. */
const passingCodes = new Set([
  "COORDINATION_TIMEOUT",
  "COORDINATION_UNAVAILABLE",
  "DEADLINE_EXCEEDED",
  "NODE_ID_IN_USE",
  "JOIN_REFUSED",
]);

const refusalCodes = new Set(["DATA_DIR_FOREIGN", "DATA_DIR_OUT_OF_SYNC"]);

export type Timing = Pick<NodeConfig, "heartbeatMs" | "requestDeadlineMs">;

export interface ClusterOptions {
  readonly partitions: number;
  readonly backups: number;
  /** Given to the nodes in turn; empty: no node has a zone. */
  readonly zones: readonly string[];
  /** Of each node, for its entries. */
  readonly memoryBytes: number;
  /** The memory limit of each node's process, which consists of its entries. Absent: unlimited. */
  readonly containerBytes?: number;
  /** Multiply `memoryBytes`, and are given to the nodes in turn; absent: all have the same limit. */
  readonly memoryFactors?: readonly number[];
  readonly eviction: EvictionPolicy;
  /** Of the applications in the nodes' processes; absent: they have none. */
  readonly hooks?: Hooks | undefined;
  /** Libraries keep near copies; absent: they don't. */
  readonly near?: NearConsistency | undefined;
  /** Nodes have disks; absent: they have none. */
  readonly fsync?: Fsync | undefined;
  /** In place of the usual ones, which leave time for a hostile store. */
  readonly timing?: Timing | undefined;
  /** The release that the nodes claim to run; absent: this one. */
  readonly about?: About;
  /** See `RingOptions`. */
  readonly selfWatchingMax?: number;
  /** A start was refused because of its data folder, and is tried again. Absent: that is a violation. */
  refused?(id: string, message: string): void;
  /** Called with everything that must not happen. */
  violation(kind: string, what: string): void;
}

const damageEvents = new Set(["checkpoint-damaged", "journal-damaged", "writes-missing"]);

/** One node, from its first attempt to start until its process has ended. */
export class ClusterNode {
  readonly id: string;
  process: SimNode;
  coordination: SimCoordination;
  cache: CacheNode | undefined;
  memory: StoreMemory | undefined;
  library: Cache<string> | undefined;
  redis: RedisServer | undefined;
  readonly zone: string;
  state: "starting" | "up" | "leaving" | "gone" = "starting";
  /** On the common clock. */
  upSinceMs: number = Number.POSITIVE_INFINITY;
  /** Of the library, that aren't answered. */
  calls = 0;

  readonly role: Role;

  constructor(
    { id, role }: { id: string; role: Role },
    zone: string,
    process: SimNode,
    coordination: SimCoordination,
  ) {
    this.id = id;
    this.role = role;
    this.zone = zone;
    this.process = process;
    this.coordination = coordination;
  }
}

export class Cluster {
  readonly sim: Simulation;
  readonly network: SimNetwork;
  /** Between clients and nodes: its links are never cut. */
  readonly clientNetwork: SimNetwork;
  readonly store: SimStore;
  /** Of the hosts; undefined: nodes have none. */
  readonly disks: Disks | undefined;
  readonly partitions: number;
  readonly backups: number;
  readonly platform = "sim";
  /** These two apply to the nodes that start from now on. */
  memoryBytes: number;
  usesDisks = true;
  /** Incarnations whose processes outlived them, and so may still have their copies in memory. */
  readonly fenced = new Set<string>();
  /** Called in the turn in which a node is up. */
  onUp: ((node: ClusterNode) => void) | undefined;
  readonly #options: ClusterOptions;
  /** Hosts that can't reach the store, and how many times over. */
  readonly #storeCuts = new Map<string, number>();
  #nodes: ClusterNode[] = [];

  constructor(sim: Simulation, options: ClusterOptions) {
    this.sim = sim;
    this.network = new SimNetwork(sim);
    this.clientNetwork = new SimNetwork(sim);
    this.store = new SimStore(sim);
    const { fsync, violation } = options;
    this.disks = fsync && new Disks(sim, fsync, violation);
    this.partitions = options.partitions;
    this.backups = options.backups;
    this.memoryBytes = options.memoryBytes;
    this.#options = options;
  }

  /** Every member, or who wants to be one, whose process hasn't ended. */
  get nodes(): readonly ClusterNode[] {
    return this.#nodes.filter(({ role }) => role === "member");
  }

  /** The same of those that only use the members. */
  get guests(): readonly ClusterNode[] {
    return this.#nodes.filter(({ role }) => role === "client");
  }

  get hasZones(): boolean {
    return this.#options.zones.length > 0;
  }

  /** The members that answer. */
  get up(): readonly ClusterNode[] {
    return this.nodes.filter((node) => node.state === "up");
  }

  /** Starts a node on a host of its own name, again and again until the store lets it. */
  start(id: string, role: Role = "member"): ClusterNode {
    const { zones } = this.#options;
    // Of its id, so that a node that starts again is where it was.
    const zone = zones[Number(id.slice(1)) % Math.max(zones.length, 1)] ?? "";
    const node = new ClusterNode({ id, role }, zone, ...this.#newProcess(id));
    this.#nodes.push(node);
    void this.#start(node);
    return node;
  }

  /**
   * As SIGTERM does: drains, answers what it was asked, leaves, exits. A node with a disk hands nothing over then, unless it is `forGood`: after `ringcache
   * drain`.
   */
  async leave(node: ClusterNode, forGood = true): Promise<void> {
    const { cache, process, coordination } = node;
    if (cache === undefined || node.state !== "up") return;
    node.state = "leaving";
    this.sim.trace(node.id, "leaves");
    // In its own process: one that is stopped gets the signal later.
    await sleep(process.runtime, 0);
    await (forGood ? cache.evacuate() : cache.drain());
    while (node.calls > 0) await sleep(process.runtime, 5);
    await node.redis!.close();
    await cache.leave();
    await coordination.close();
    node.state = "gone";
    process.crash();
    this.#nodes = this.#nodes.filter((other) => other !== node);
  }

  /** As `kill -9` does. */
  kill(node: ClusterNode): void {
    node.state = "gone";
    node.process.crash();
    this.#nodes = this.#nodes.filter((other) => other !== node);
  }

  /** Cuts the host off from the store, whatever process runs there, until what is returned has been called. */
  cutFromStore(host: string): () => void {
    this.#storeCuts.set(host, (this.#storeCuts.get(host) ?? 0) + 1);
    this.#nodes.find((node) => node.id === host)?.coordination.cutOff();
    return () => {
      const left = this.#storeCuts.get(host)! - 1;
      this.#storeCuts.set(host, left);
      if (left === 0) this.#nodes.find((node) => node.id === host)?.coordination.reconnect();
    };
  }

  async #start(node: ClusterNode): Promise<void> {
    while (node.state === "starting") {
      const { id, process, coordination } = node;
      const { runtime } = process;
      const log = this.#log(id);
      try {
        const doors = slotsOf(id);
        // As in production: the door is open before the node has joined.
        node.redis = await startRedis({
          ...{ host: id, port: redisPort, cluster: { host: id, port: clusterPort } },
          ...{ door: doors.redis, ring: () => node.cache?.ring, runtime, log },
          // Every client has a machine of its own.
          isInsecure: true,
          createServer: simServer(this.clientNetwork.transportOf(process)),
        });
        const { about, selfWatchingMax } = this.#options;
        const config = this.#config(node);
        node.memory = new StoreMemory(config.maxMemoryBytes);
        node.cache = await CacheNode.start({
          spareBytes: () =>
            (this.#options.containerBytes ?? Number.POSITIVE_INFINITY) - node.memory!.costBytes,
          ...{ config, memory: node.memory, coordination, runtime, log },
          transport: this.network.transportOf(process),
          ...this.#options.hooks?.of(node),
          data: node.role === "client" || !this.usesDisks ? undefined : this.disks?.mount(process),
          near: this.#options.near,
          sampleEveryMs,
          ...(about !== undefined && { about }),
          ...(selfWatchingMax !== undefined && { selfWatchingMax }),
        });
        const host = { node: node.cache, runtime, nearBytesMax, release: async () => {} };
        node.library = new Cache(new Host(host), {
          codec: new Codec({ serializer: latin1 }),
        });
        const { ring } = node.cache;
        ring.on("fenced", () => this.fenced.add(ring.incarnation));
        doors.fill(node.cache);
        node.state = "up";
        node.upSinceMs = this.sim.nowMs;
        this.onUp?.(node);
        this.sim.trace(node.id, "is up");
      } catch (error) {
        const code = error instanceof RingcacheError ? error.code : "";
        this.sim.trace(node.id, `start failed: ${code} ${String(error)}`);
        if (refusalCodes.has(code) && this.#options.refused) this.#options.refused(id, String(error));
        else if (!passingCodes.has(code))
          this.#options.violation("start", `${node.id} failed to start: ${String(error)}`);
        await sleep(process.runtime, retryStartMs);
        await coordination.close();
        process.crash();
        [node.process, node.coordination] = this.#newProcess(node.id);
      }
    }
  }

  #newProcess(host: string): [SimNode, SimCoordination] {
    const process = this.sim.node(host, { wallSkewMs: this.disks?.wallSkewMs.get(host) });
    this.disks?.wallSkewMs.set(host, process.wallSkewMs);
    const coordination = new SimCoordination(process, this.store, { requestTimeoutMs: storeTimeoutMs });
    if ((this.#storeCuts.get(host) ?? 0) > 0) coordination.cutOff();
    return [process, coordination];
  }

  #config({ id, role, zone }: ClusterNode): NodeConfig {
    const { memoryFactors = [1] } = this.#options;
    return {
      ...defaultNodeConfig,
      node: id,
      role,
      zone,
      backups: this.backups,
      maxMemoryBytes: this.memoryBytes * (memoryFactors[Number(id.slice(1)) % memoryFactors.length] ?? 1),
      eviction: this.#options.eviction,
      drainTimeoutMs,
      readyTimeoutMs: 0,
      platform: this.platform,
      partitions: this.partitions,
      advertiseHost: id,
      advertiseRedisCluster: `${id}:${clusterPort}`,
      peerPort: 7000,
      requestDeadlineMs,
      heartbeatMs,
      leaseMs,
      ...this.#options.timing,
    };
  }

  #log(id: string): Log {
    const write =
      (level: string) =>
      (fields: object, message: string): void => {
        const { event, error, incarnation } = fields as Record<string, string | undefined>;
        this.sim.trace(id, `${level} ${event ?? ""}: ${message}${error === undefined ? "" : ` (${error})`}`);
        // None of these disks rots.
        if (event !== undefined && damageEvents.has(event))
          this.#options.violation("disk", `${id}: ${message}`);
        if (event === "defect-survived")
          this.#options.violation("defect", `${id}: ${message}: ${(fields as { err?: Error }).err?.stack}`);
        const lives = ({ state, cache }: ClusterNode): boolean =>
          state === "up" && cache?.ring.incarnation === incarnation;
        if (event === "peer-process-gone" && this.#nodes.some(lives))
          this.#options.violation("proof", `${id}: ${message}, but it lives`);
      };
    return { debug() {}, info: write("info"), warn: write("warn"), error: write("error") };
  }
}
