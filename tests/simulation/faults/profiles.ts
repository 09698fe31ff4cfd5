/** Named mixes of faults and workloads for simulator runs. */
import { type EvictionPolicy, evictionPolicies } from "../../../src/config/config.ts";
import { leaseMs, type Timing } from "../cluster.ts";
import { calmStore, hostileStore, type StoreFaults } from "../fakes/sim-store.ts";
import type { Profile } from "./schedule.ts";

export interface RunProfile extends Profile {
  /** Replica counts. Each run picks one. */
  readonly replicas: readonly number[];
  /** The probability that more nodes may fail at once than the replicas can cover. */
  readonly excessFailures: number;
  /** The probability that nodes are in zones. */
  readonly zones: number;
  /** The coordination store's behaviour during the fault phase. */
  readonly store: StoreFaults;
  /** Link delays. Each run picks one. Default: from loopback to a slow network. */
  readonly delayMs?: readonly number[];
  readonly clients?: number;
  /** The range from which each run picks the clients' maximum think time. */
  readonly thinkMs?: readonly [min: number, max: number];
  /**
   * The minimum number of initial nodes beyond the first one or two. The maximum is the replica count plus
   * one.
   */
  readonly extraNodesMin?: number;
  /** The range of the initial node count. Overrides `extraNodesMin`. */
  readonly nodes?: readonly [min: number, max: number];
  /** See `ClusterOptions`. */
  readonly timing?: Timing;
  readonly threads?: boolean;
  /** See `RequestGeneratorOptions`. */
  readonly appends: number;
  readonly longValues: number;
  readonly shortTtls: number;
  readonly invalidations: number;
  /** Whether clients also use hashes. Default: strings only. */
  readonly hashes?: boolean;
  /**
   * The probability that memory is too small for the data, so that entries are constantly evicted or writes
   * refused.
   */
  readonly lowMemory: number;
  /** The probability that the nodes' memory limits differ. */
  readonly unequalMemory?: number;
  /** The probability that applications have hooks. */
  readonly hooks: number;
  /** The probability that applications have near caches. */
  readonly nearCaches: number;
  /** The share of client calls that use the library. See `ClientsOptions` for the default. */
  readonly library?: number;
  /**
   * The probability that a client sends several requests on one key without waiting. See `ClientsOptions` for
   * the default.
   */
  readonly bursts?: number;
  /** The probability that client nodes join and leave. */
  readonly clientNodes: number;
  /** The probability that nodes have disks. Default: 0. */
  readonly disks?: number;
  /** Eviction policies. Each run picks one. */
  readonly eviction: readonly EvictionPolicy[];
}

/** Too short to count as a failure: see `health.ts`. */
const shortMs = [10, 800] as const;
/** From half a lease to three leases. */
const longMs = [2_000, 12_000] as const;

/** The default profile. */
export const everything: RunProfile = {
  faultsMs: [4_000, 12_000],
  everyMs: [250, 1_500],
  burst: 0.3,
  weights: {
    join: 14,
    leave: 10,
    kill: 9,
    restart: 8,
    "restart-all": 0.5,
    pause: 9,
    "pause-pair": 1,
    throttle: 3,
    isolate: 5,
    blackout: 4,
    deaf: 2,
    mute: 2,
    "cut-pair": 6,
    "cut-one-way": 5,
    split: 2,
    reject: 5,
    "reject-all": 3,
    misroute: 3,
    "join-misrouted": 3,
    "slow-link": 5,
    "slow-node": 2,
    "break-link": 8,
    "break-node": 3,
    "cut-store": 7,
    rewatch: 4,
    "store-gap": 2,
    "store-stop": 1,
  },
  long: 0.4,
  shortMs,
  longMs,
  outageMinute: 0.01,
  outageTenMinutes: 0.000_5,
  wipe: 0.04,
  corruptMap: 0.04,
  replicas: [0, 1, 1, 1, 2],
  excessFailures: 0.12,
  lowMemory: 0.1,
  unequalMemory: 0.25,
  hooks: 0.5,
  nearCaches: 0.4,
  clientNodes: 0.25,
  eviction: evictionPolicies,
  appends: 0.04,
  hashes: true,
  longValues: 0.05,
  shortTtls: 0.1,
  invalidations: 0.1,
  zones: 0.15,
  store: hostileStore,
};

/** Too little memory: entries must be evicted from the owner and its replicas alike, and never come back. */
const lowMemory: RunProfile = { ...everything, lowMemory: 1 };

/** Too little memory and no eviction, so writes are refused. */
const noEviction: RunProfile = { ...lowMemory, eviction: ["none"], longValues: 0.5 };

/**
 * Many appends and atomic batches. A write that executes twice stays visible, and replies carry more than a
 * boolean.
 */
const atomicBatches: RunProfile = { ...everything, appends: 0.4, excessFailures: 0 };

const noRareConditions = {
  ...{ outageMinute: 0, outageTenMinutes: 0, wipe: 0, corruptMap: 0 },
  ...{ excessFailures: 0, lowMemory: 0, clientNodes: 0 },
};

/** Client nodes join and leave in every run. */
const clientNodes: RunProfile = { ...everything, clientNodes: 1 };

/** Entries that expire while their partitions move between owners with different clocks. */
const shortTtls: RunProfile = {
  ...everything,
  ...noRareConditions,
  weights: { join: 10, leave: 8, kill: 3, restart: 3 },
  everyMs: [200, 1_000],
  replicas: [1, 2],
  shortTtls: 0.8,
  clients: 12,
  thinkMs: [20, 80],
};

/** Constant handovers, with delayed or lost store responses and lagging watches. */
const handovers: RunProfile = {
  ...everything,
  ...noRareConditions,
  weights: { join: 10, leave: 8 },
  faultsMs: [8_000, 14_000],
  everyMs: [200, 1_000],
  long: 0,
  replicas: [1],
  thinkMs: [20, 60],
  store: { ...hostileStore, delayMs: [0.1, 60], lostAnswer: 0.4, watchLagMsMax: 800 },
};

/** Nodes that lose the store, and sometimes their peers too, on high-latency links. */
const blackouts: RunProfile = {
  ...everything,
  ...noRareConditions,
  weights: { join: 2, blackout: 3, "cut-store": 6 },
  everyMs: [500, 1_500],
  long: 1,
  longMs: [6_000, 10_000],
  replicas: [1],
  extraNodesMin: 1,
  delayMs: [100],
};

/**
 * Isolated nodes that many clients still reach. They must not return values that have been overwritten
 * elsewhere.
 */
const isolatedNodes: RunProfile = {
  ...blackouts,
  weights: { blackout: 1 },
  everyMs: [2_000, 4_000],
  delayMs: [0.5],
  clients: 16,
  thinkMs: [20, 80],
};

/** Owners that die while writes are in flight to their replicas. */
const failovers: RunProfile = {
  ...everything,
  ...noRareConditions,
  weights: { join: 6, kill: 8, restart: 6, "slow-link": 8, "cut-one-way": 8, "cut-pair": 6, "break-link": 4 },
  faultsMs: [6_000, 10_000],
  everyMs: [200, 600],
  burst: 0.5,
  long: 0.1,
  replicas: [1, 2],
  clients: 16,
  thinkMs: [20, 80],
};

/** Pipelined requests on one key, while links break, partitions move and owners die. */
const pipelines: RunProfile = {
  ...failovers,
  weights: { join: 8, leave: 4, kill: 10, restart: 6, "slow-link": 8, "break-link": 8 },
  delayMs: [5, 20],
  bursts: 0.7,
  clients: 8,
};

/**
 * Applications that read from near caches while others write, partitions move, and owners and readers hang,
 * are cut off and die.
 */
const nearCaches: RunProfile = {
  ...failovers,
  weights: {
    join: 8,
    leave: 6,
    kill: 6,
    restart: 4,
    pause: 8,
    "cut-one-way": 4,
    "cut-pair": 4,
    "break-link": 6,
    isolate: 2,
    "cut-store": 3,
  },
  long: 0.2,
  nearCaches: 1,
  clientNodes: 0.5,
  library: 0.8,
  appends: 0,
  delayMs: [0.5, 5, 20],
};

/** Applications that read from their replicas, while replicas and owners hang, are cut off, dropped and promoted. */
const replicaReads: RunProfile = {
  ...nearCaches,
  nearCaches: 0.3,
  clientNodes: 0,
  library: 0.9,
  bursts: 0.15,
  shortTtls: 0.3,
  thinkMs: [10, 40],
  faultsMs: [4_000, 8_000],
};

/** Replicas that are dropped from their partitions while they still answer reads. */
const droppedReplicas: RunProfile = {
  ...replicaReads,
  weights: { join: 6, "cut-one-way": 8, "cut-pair": 8, "break-link": 4 },
};

/** Writes that reach one of two replicas long before the other. */
const unevenReplicas: RunProfile = {
  ...replicaReads,
  weights: { "slow-link": 8, "break-link": 4, "cut-one-way": 4, kill: 1 },
  replicas: [2],
  extraNodesMin: 2,
  invalidations: 0.02,
  delayMs: [20],
};

/** Failovers that end well within a near-cache lease. */
const quickFailovers: RunProfile = {
  ...nearCaches,
  weights: { join: 8, kill: 8 },
  delayMs: [0.5],
  store: calmStore,
  hooks: 0,
  thinkMs: [5, 20],
  faultsMs: [3_000, 4_000],
};

/** Quick failovers with client nodes, which a new owner knows only if the previous owner introduced them. */
const clientNearCaches: RunProfile = {
  ...quickFailovers,
  clientNodes: 1,
  library: 1,
  weights: { join: 8, leave: 6, kill: 6 },
};

/** Links that break while invalidations are in flight. */
const lostInvalidations: RunProfile = {
  ...quickFailovers,
  weights: { "break-link": 1 },
  delayMs: [5, 20],
  library: 1,
};

/** As `nearCaches`, with each node on a thread of its own. Its application is often blocked, and survives it. */
const threads: RunProfile = { ...nearCaches, threads: true, bursts: 0.2, hooks: 0 };

/** Threads that die, and failovers that would end well within a near-cache lease. */
const deadThreads: RunProfile = {
  ...quickFailovers,
  threads: true,
  weights: { join: 8, kill: 6, restart: 3 },
};

/** Threads under all other faults, and sometimes with disks. */
const threadsAndEverything: RunProfile = {
  ...everything,
  threads: true,
  hooks: 0,
  library: 0.7,
  weights: { ...everything.weights, stop: 4 },
  disks: 0.3,
};

/** Processes that are throttled or paused, alone and in pairs, during moves, failovers and outages of the store. */
const slowProcesses: RunProfile = {
  ...nearCaches,
  weights: {
    ...{ throttle: 8, "throttle-pair": 4, pause: 8, "pause-pair": 4 },
    ...{
      join: 8,
      leave: 5,
      kill: 4,
      restart: 2,
      "cut-pair": 2,
      "cut-store": 2,
      "store-stop": 1,
      "store-gap": 1,
    },
  },
  nearCaches: 0.8,
  bursts: 0.2,
  extraNodesMin: 2,
};

/** The same, with each node on a thread of its own. */
const slowThreads: RunProfile = { ...slowProcesses, threads: true, hooks: 0 };

/** Plans that change while owners still introduce their near-cache clients to new replicas. */
const replans: RunProfile = {
  ...nearCaches,
  weights: { join: 10, leave: 6, "slow-link": 4 },
  delayMs: [100],
  store: calmStore,
  clientNodes: 1,
  hooks: 0,
};

/** Frequent tagging and invalidation while partitions move and owners die. */
const tags: RunProfile = {
  ...failovers,
  weights: { join: 10, leave: 8, kill: 6, restart: 4, "cut-one-way": 4 },
  appends: 0,
  invalidations: 0.4,
};

/** Owners that come back after others have taken over. */
const returningOwners: RunProfile = {
  ...everything,
  ...noRareConditions,
  weights: { join: 4, kill: 8, blackout: 6, "cut-one-way": 8, "cut-pair": 4 },
  faultsMs: [8_000, 12_000],
  everyMs: [300, 1_000],
  burst: 0.4,
  long: 0.3,
  longMs: [4_500, 7_000],
  replicas: [2],
  extraNodesMin: 2,
  clients: 16,
  thinkMs: [20, 80],
};

/**
 * Nodes that hang, one at a time, for longer than the request deadline, with the default ratio of heartbeat
 * to lease. No request may wait much longer than a lease: 3.9 s with default settings.
 */
const hangs: RunProfile = {
  ...everything,
  ...noRareConditions,
  weights: { pause: 1 },
  faultsMs: [30_000, 40_000],
  everyMs: [8_000, 16_000],
  burst: 0,
  long: 1,
  longMs: [22_000, 26_000],
  replicas: [1, 2],
  clients: 12,
  thinkMs: [20, 200],
  store: calmStore,
  timing: { heartbeatMs: leaseMs / 3, requestDeadlineMs: 1.3 * leaseMs },
  // Hooks would add to the clients' wait.
  hooks: 0,
};

/**
 * Long cuts between two nodes that all others can reach. Clients barely notice, and replicas move elsewhere.
 */
const pairCuts: RunProfile = {
  ...everything,
  ...noRareConditions,
  weights: { join: 2, "cut-pair": 6, "cut-one-way": 4 },
  faultsMs: [20_000, 30_000],
  everyMs: [4_000, 12_000],
  burst: 0,
  long: 1,
  longMs: [8_000, 14_000],
  replicas: [1, 2],
  extraNodesMin: 2,
};

/** These four profiles apply a condition that is rare in `everything` to every run. */
const storeWipes: RunProfile = { ...everything, wipe: 1, corruptMap: 0.3 };
const corruptMaps: RunProfile = { ...everything, wipe: 0, corruptMap: 1 };
const excessFailures: RunProfile = { ...everything, excessFailures: 1 };
const inZones: RunProfile = { ...everything, replicas: [1, 1, 2], excessFailures: 0, zones: 1 };

/** One or all nodes stop, crash or lose power, and restart from their disks. */
const disks: RunProfile = {
  ...everything,
  ...noRareConditions,
  weights: {
    join: 8,
    leave: 3,
    kill: 4,
    restart: 8,
    "restart-all": 3,
    stop: 6,
    "stop-all": 3,
    power: 8,
    "power-all": 3,
    pause: 4,
    isolate: 3,
    blackout: 3,
    "cut-pair": 2,
    "cut-store": 4,
    "break-link": 2,
    "slow-link": 2,
    "store-gap": 1,
  },
  wipe: 0.1,
  replicas: [0, 1, 1, 2],
  disks: 1,
};

/** A disk fails shortly before all nodes stop, and its node restarts first. */
const failingDisks: RunProfile = {
  ...disks,
  wipe: 0,
  weights: { join: 4, "disk-fail": 10, "restart-all": 8, restart: 2, "power-all": 2 },
  faultsMs: [6_000, 12_000],
  everyMs: [400, 1_500],
  burst: 0.6,
  replicas: [1],
  clients: 12,
  thinkMs: [10, 40],
  hashes: false,
};

/** Watches that deliver renewals more than a lease late. */
const lateWatches: RunProfile = {
  ...everything,
  ...noRareConditions,
  weights: { join: 4, "break-link": 2 },
  replicas: [1],
  extraNodesMin: 2,
  store: { ...hostileStore, watchLagMsMax: 9_000 },
};

/** Clusters in which most members don't watch the store themselves. */
const largeClusters: RunProfile = {
  ...everything,
  ...noRareConditions,
  nodes: [20, 60],
  replicas: [1, 2],
  faultsMs: [4_000, 8_000],
  everyMs: [400, 1_500],
  clients: 4,
};

/** Clusters large enough that the coordinator publishes the owners' map changes. */
const mediumClusters: RunProfile = { ...everything, nodes: [9, 12] };

export const profiles = {
  everything,
  clientNodes,
  atomicBatches,
  shortTtls,
  lowMemory,
  noEviction,
  storeWipes,
  corruptMaps,
  excessFailures,
  inZones,
  handovers,
  blackouts,
  isolatedNodes,
  hangs,
  pairCuts,
  failovers,
  pipelines,
  nearCaches,
  replicaReads,
  droppedReplicas,
  unevenReplicas,
  quickFailovers,
  clientNearCaches,
  lostInvalidations,
  threads,
  deadThreads,
  threadsAndEverything,
  slowProcesses,
  slowThreads,
  replans,
  tags,
  returningOwners,
  disks,
  failingDisks,
  lateWatches,
  mediumClusters,
  largeClusters,
} as const satisfies Record<string, RunProfile>;
export type ProfileName = keyof typeof profiles;
