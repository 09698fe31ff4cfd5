/**
 * A simulated cluster of production nodes. Only the clock, randomness, network, disks and coordination store
 * are replaced.
 */

import { RingcacheError } from "../../src/base/errors.ts";
import { sleep } from "../../src/base/runtime.ts";
import type { Fsync } from "../../src/config/config.ts";
import {
  defaultNodeConfig,
  type EvictionPolicy,
  type NodeConfig,
  type Role,
} from "../../src/config/config.ts";
import type { NearConsistency } from "../../src/config/release.ts";
import { fragmentation } from "../../src/engine/keyspace/fragments.ts";
import { Cache } from "../../src/library/cache.ts";
import { Codec } from "../../src/library/encoding/codec.ts";
import { DirectNode } from "../../src/library/node/direct-node.ts";
import type { NodeHandle } from "../../src/library/node/node-handle.ts";
import { Host } from "../../src/library/requests/host.ts";
import { CacheNode } from "../../src/node/node.ts";
import { ServiceSlot } from "../../src/node/service-slot.ts";
import { type RedisServer, startRedis } from "../../src/redis/server/server.ts";
import { StoreMemory } from "../../src/storage/memory.ts";
import type { Log } from "../../src/telemetry/log.ts";
import { Via } from "../../src/telemetry/metrics/operations.ts";
import type { Hooks } from "./checks/hooks.ts";
import { latin1 } from "./clients/library.ts";
import { Disks } from "./disks.ts";
import { SimCoordination } from "./fakes/sim-coordination.ts";
import type { SimNode, Simulation } from "./fakes/sim-runtime.ts";
import { simServer } from "./fakes/sim-socket.ts";
import { SimStore } from "./fakes/sim-store.ts";
import { behindThread } from "./fakes/sim-thread.ts";
import { SimNetwork } from "./fakes/sim-transport.ts";

/** Lower the thresholds so that a few members already make a large, fragmented collection. */
Object.assign(fragmentation, { packedBytesMax: 30, fragmentBytes: 16 });

/**
 * Outlasts the longest series of heartbeats that the simulated store may leave unanswered, plus a short
 * pause.
 */
export const leaseMs = 4_000;
/**
 * Longer than it takes to be sure that a silent node has stopped serving, and to promote its replicas. That
 * is one lease, a second if the detecting node was itself delayed, and a third if peer leases had just been
 * renewed.
 */
export const requestDeadlineMs = 5 * leaseMs;
export const redisPort = 6379;
/** The port for Redis Cluster clients. */
export const clusterPort = 16_379;
const heartbeatMs = 700;
const storeTimeoutMs = 600;
const retryStartMs = 500;
/** Effectively unlimited, because a node that leaves during a store outage must wait for the store. */
const drainTimeoutMs = 3_600_000;
/** Rare, because no checker uses the samples. */
const sampleEveryMs = 10_000;
/** Small enough to force near-cache evictions. */
const smallNearBytes = 4_096;
const applicationsMax = 8;

/** Transient startup errors that store faults can cause. The start is retried. */
const transientCodes = new Set([
  "COORDINATION_TIMEOUT",
  "COORDINATION_UNAVAILABLE",
  "DEADLINE_EXCEEDED",
  "NODE_ID_IN_USE",
  "JOIN_REFUSED",
]);

const refusalCodes = new Set(["DATA_DIR_FOREIGN", "DATA_DIR_OUT_OF_SYNC"]);

/** For {@link ClusterOptions.configOf}: the timing that users get. */
export const defaultTiming: Partial<NodeConfig> = {
  leaseMs: defaultNodeConfig.leaseMs,
  heartbeatMs: defaultNodeConfig.heartbeatMs,
  requestDeadlineMs: defaultNodeConfig.requestDeadlineMs,
};

export type Timing = Pick<NodeConfig, "heartbeatMs" | "requestDeadlineMs">;

export interface ClusterOptions {
  readonly partitions: number;
  readonly backups: number;
  /** Assigned to nodes round-robin. Empty means no zones. */
  readonly zones: readonly string[];
  /** Each node's memory limit for entries. */
  readonly memoryBytes: number;
  /** The memory limit of each node's process, which consists of its entries. Absent: unlimited. */
  readonly containerBytes?: number;
  /** Multipliers of `memoryBytes`, assigned to nodes round-robin. Default: equal limits. */
  readonly memoryFactors?: readonly number[];
  readonly eviction: EvictionPolicy;
  /** The applications' `onOwn` and `onRelease` hooks. Default: none. */
  readonly hooks?: Hooks | undefined;
  /** Enables near caches with this consistency. Default: disabled. */
  readonly near?: NearConsistency | undefined;
  /** Nodes run on threads of their own, with near caches, as those of `sharedCache` do. Default: false. */
  readonly threads?: boolean | undefined;
  /** Default: so little that entries are evicted. */
  readonly nearBytesMax?: number;
  /** See `behindThread`. */
  readonly blockedChance?: number;
  /** Enables persistence with this fsync policy. Default: no disks. */
  readonly fsync?: Fsync | undefined;
  /** The skew of all wall clocks. Default: random for each host. */
  readonly wallSkewMs?: number;
  /** Overrides the default timing, which leaves room for store faults. */
  readonly timing?: Timing | undefined;
  /** Overrides any setting of the node with this ID. */
  configOf?(id: string): Partial<NodeConfig>;
  /** See `RingOptions`. */
  readonly selfWatchingMax?: number;
  /** A start was refused because of its data folder, and is tried again. Absent: that is a violation. */
  refused?(id: string, message: string): void;
  /** Reports a violated invariant. */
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
  /** The library's handle to the node. */
  handle: NodeHandle | undefined;
  redis: RedisServer | undefined;
  readonly zone: string;
  state: "starting" | "up" | "leaving" | "gone" = "starting";
  /** On the simulation's global clock. */
  upSinceMs: number = Number.POSITIVE_INFINITY;
  /** Library calls in flight. */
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
  /** The hosts' disks, or undefined without persistence. */
  readonly disks: Disks | undefined;
  readonly partitions: number;
  readonly replicaCount: number;
  readonly clusterName = "sim";
  /** These two apply to the nodes that start from now on. */
  memoryBytes: number;
  usesDisks = true;
  /** Incarnations that were fenced while their process kept running, so their data may still be in memory. */
  readonly fenced = new Set<string>();
  /** With `threads`: the latest nodes to come up. Their applications outlive them. */
  readonly applications: ClusterNode[] = [];
  /** Called in the tick in which a node comes up. */
  onUp: ((node: ClusterNode) => void) | undefined;
  readonly #options: ClusterOptions;
  /** By host, the number of active faults that cut it off from the store. */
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
    this.replicaCount = options.backups;
    this.memoryBytes = options.memoryBytes;
    this.#options = options;
  }

  /** All running nodes with the member role, including those still joining. */
  get nodes(): readonly ClusterNode[] {
    return this.#nodes.filter(({ role }) => role === "member");
  }

  /** All running client nodes. */
  get clientNodes(): readonly ClusterNode[] {
    return this.#nodes.filter(({ role }) => role === "client");
  }

  get hasZones(): boolean {
    return this.#options.zones.length > 0;
  }

  /** The members that are serving. */
  get up(): readonly ClusterNode[] {
    return this.nodes.filter((node) => node.state === "up");
  }

  /** Starts a node on a host with the same name, retrying until it succeeds. */
  start(id: string, role: Role = "member"): ClusterNode {
    const { zones } = this.#options;
    // Derived from the ID, so that a restarted node stays in its zone.
    const zone = zones[Number(id.slice(1)) % Math.max(zones.length, 1)] ?? "";
    const node = new ClusterNode({ id, role }, zone, ...this.#newProcess(id));
    this.#nodes.push(node);
    void this.#start(node);
    return node;
  }

  /**
   * Simulates SIGTERM: the node drains, finishes pending requests, leaves and exits. A node with a disk hands
   * nothing over unless `isPermanent` is set, which simulates `ringcache drain`.
   */
  async leave(node: ClusterNode, isPermanent = true): Promise<void> {
    const { cache, process, coordination } = node;
    if (cache === undefined || node.state !== "up") return;
    node.state = "leaving";
    this.sim.trace(node.id, "leaves");
    // Run in the node's process, so that a paused node handles the signal only when it resumes.
    await sleep(process.runtime, 0);
    await (isPermanent ? cache.evacuate() : cache.drain());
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

  /** Cuts every process on the host off from the store. Returns a function that reconnects it. */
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
        const service = new ServiceSlot(id, Via.redis);
        // As in production, the server listens before the node has joined.
        node.redis = await startRedis({
          ...{ host: id, port: redisPort, cluster: { host: id, port: clusterPort } },
          ...{ service, ring: () => node.cache?.ring, runtime, log },
          // Clients connect from other hosts, without a password.
          isInsecure: true,
          createServer: simServer(this.clientNetwork.transportOf(process)),
        });
        const { selfWatchingMax, threads = false } = this.#options;
        const config = this.#config(node);
        node.memory = new StoreMemory(config.maxMemoryBytes);
        node.cache = await CacheNode.start({
          scripts: service.scripts,
          spareBytes: () =>
            (this.#options.containerBytes ?? Number.POSITIVE_INFINITY) - node.memory!.costBytes,
          ...{ config, memory: node.memory, coordination, runtime, log },
          transport: this.network.transportOf(process),
          ...this.#options.hooks?.of(node),
          data: node.role === "client" || !this.usesDisks ? undefined : this.disks?.mount(process),
          near: threads ? "linearizable" : this.#options.near,
          isThread: threads,
          sampleEveryMs,
          ...(selfWatchingMax !== undefined && { selfWatchingMax }),
        });
        this.#openLibrary(node, node.cache);
        const { ring } = node.cache;
        ring.on("fenced", () => this.fenced.add(ring.incarnation));
        service.attach(node.cache);
        node.state = "up";
        node.upSinceMs = this.sim.nowMs;
        this.onUp?.(node);
        this.sim.trace(node.id, "is up");
      } catch (error) {
        const code = error instanceof RingcacheError ? error.code : "";
        this.sim.trace(node.id, `start failed: ${code} ${String(error)}`);
        if (refusalCodes.has(code) && this.#options.refused) this.#options.refused(id, String(error));
        else if (!transientCodes.has(code))
          this.#options.violation("start", `${node.id} failed to start: ${String(error)}`);
        await sleep(process.runtime, retryStartMs);
        await coordination.close();
        process.crash();
        [node.process, node.coordination] = this.#newProcess(node.id);
      }
    }
  }

  #openLibrary(node: ClusterNode, cache: CacheNode): void {
    const { process } = node;
    const { nearBytesMax = smallNearBytes, blockedChance } = this.#options;
    const started = { node: cache, runtime: process.runtime, release: async () => {} };
    if (this.#options.threads === true) {
      node.handle = behindThread(this.sim, process, new DirectNode(started), nearBytesMax, blockedChance);
      if (this.applications.push(node) > applicationsMax) this.applications.shift();
    } else
      node.handle = new DirectNode({
        ...started,
        nearBytesMax,
        isNearEventual: this.#options.near === "eventual",
      });
    node.library = new Cache(new Host(node.handle), { codec: new Codec({ serializer: latin1 }) });
  }

  #newProcess(host: string): [SimNode, SimCoordination] {
    const process = this.sim.node(host, {
      wallSkewMs: this.#options.wallSkewMs ?? this.disks?.wallSkewMs.get(host),
    });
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
      backups: this.replicaCount,
      maxMemoryBytes: this.memoryBytes * (memoryFactors[Number(id.slice(1)) % memoryFactors.length] ?? 1),
      eviction: this.#options.eviction,
      drainTimeoutMs,
      readyTimeoutMs: 0,
      platform: this.clusterName,
      partitions: this.partitions,
      advertiseHost: id,
      advertiseRedisCluster: `${id}:${clusterPort}`,
      peerPort: 7000,
      requestDeadlineMs,
      heartbeatMs,
      leaseMs,
      ...this.#options.timing,
      ...this.#options.configOf?.(id),
    };
  }

  #log(id: string): Log {
    const write =
      (level: string) =>
      (fields: object, message: string): void => {
        const { event, error, incarnation } = fields as Record<string, string | undefined>;
        this.sim.trace(id, `${level} ${event ?? ""}: ${message}${error === undefined ? "" : ` (${error})`}`);
        // These disks never corrupt data, so reported damage is a bug.
        if (event !== undefined && damageEvents.has(event))
          this.#options.violation("disk", `${id}: ${message}`);
        if (event === "defect-survived")
          this.#options.violation("internal", `${id}: ${message}: ${(fields as { err?: Error }).err?.stack}`);
        const lives = ({ state, cache }: ClusterNode): boolean =>
          state === "up" && cache?.ring.incarnation === incarnation;
        if (event === "peer-process-gone" && this.#nodes.some(lives))
          this.#options.violation("crash-detector", `${id}: ${message}, but that process is still running`);
      };
    return { debug() {}, info: write("info"), warn: write("warn"), error: write("error") };
  }
}
