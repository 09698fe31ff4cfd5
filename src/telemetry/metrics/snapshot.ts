/** A node's state at one moment. All counters are totals since the node started, so two snapshots give rates. */
import { between, countOf, type HistogramReading, quantileMs, sumOf } from "./histogram.ts";
import type { MovesReading } from "./moves.ts";
import type { OperationsReading } from "./operations.ts";

/** The running totals of one namespace. */
export interface NamespaceReading {
  /** Empty for the root cache. `otherNamespaces` combines the namespaces that are not tracked individually. */
  readonly namespace: string;
  /** Reads that found a fresh value. Below: those that got a stale value, and those that found none. */
  readonly hits: number;
  readonly stale: number;
  readonly misses: number;
  /** The hits that the near cache served. */
  readonly nearHits: number;
  /** Factory calls and, below, those that failed or timed out. */
  readonly loads: number;
  readonly failedLoads: number;
  /** Calls of factories whose values couldn't be stored. */
  readonly unstored: number;
  /** Reads that waited for another caller's load. */
  readonly waits: number;
  readonly loadDurations: HistogramReading;
  /** The durations of the attempts to lock that succeeded and, below, of the others. */
  readonly acquiredLocks: HistogramReading;
  readonly missedLocks: HistogramReading;
}

/** The running totals of one rate limit. */
export interface LimitReading {
  /** Empty for the limits without a name. */
  readonly name: string;
  readonly allowed: number;
  readonly denied: number;
}

export const slownessCauses = ["cpu_limit", "event_loop", "paused"] as const;
export type SlownessCause = (typeof slownessCauses)[number];

export interface SlownessReading {
  /** An estimate of the time for which the node's thread couldn't run, since the node became ready. */
  readonly stalledMs: number;
  /** The likely cause, while the stalls delay other nodes. Otherwise null. */
  readonly cause: SlownessCause | null;
}

/**
 * A node's state and its counters since startup. It is plain data, so it can be sent to another node as JSON.
 */
export interface NodeSnapshot {
  readonly node: string;
  readonly platform: string;
  /** Counters are comparable only within one incarnation. */
  readonly incarnation: string;
  /** On the node's monotonic clock. */
  readonly atMs: number;
  readonly ready: boolean;
  readonly isCoordinator: boolean;
  /** Whether the node is connected to the coordination store. */
  readonly isConnected: boolean;
  /** False while the coordination store is connected but rejects this node's writes. */
  readonly isStoring: boolean;
  /** For each option that must match on all members, whether its values differ. */
  readonly differingSettings: Readonly<Record<string, boolean>>;
  /** How many milliseconds each other member's wall clock is ahead of this node's, by member ID. */
  readonly clocksAheadMs: Readonly<Record<string, number>>;
  /** The number of live nodes, members or joining, that this node can't reach at their advertised address. */
  readonly suspectedAddresses: number;
  /** The highest feature level that this release supports, and the one that the cluster uses. */
  readonly featureLevels: { readonly known: number; readonly used: number };
  /** The ringcache version. */
  readonly release: string;
  /** The number of this node's own warnings. */
  readonly warnings: number;
  /** By file, the time until its next certificate expires. */
  readonly certificatesRemainingMs: Readonly<Record<string, number>>;
  readonly slowness: SlownessReading;
  readonly epoch: number;
  /** The time since the lease was last renewed. Null before the first renewal. */
  readonly leaseAgeMs: number | null;
  /** The lease duration. */
  readonly leaseMs: number;
  /** The operations of this node's own clients. */
  readonly operations: OperationsReading;
  /** The library's usage in this process, by namespace. */
  readonly namespaces: readonly NamespaceReading[];
  readonly limits: readonly LimitReading[];
  readonly near: NearReading;
  /** Library reads, by the source that served them. Only `remote` reads need a message. */
  readonly reads: Readonly<Record<"near" | "owner" | "replica" | "remote", number>>;
  /** Lookups in this node's owned partitions and replicas that found their key, for clients of any node. */
  readonly hits: number;
  readonly misses: number;
  /** Operations that are currently waiting for their partition. */
  readonly waiting: number;
  readonly owned: Holdings;
  /** This node's replicas. The size includes those that are still syncing. */
  readonly backup: Holdings;
  /** The memory used by this node's entries. */
  readonly memoryBytes: number;
  readonly memoryMaxBytes: number;
  /** The memory used by entries that are exempt from eviction. */
  readonly exemptBytes: number;
  /** The unsaved entries of backed caches. Only `sizeBytes` includes replicas. */
  readonly unsaved: Readonly<Record<"entries" | "failing" | "ageSeconds" | "sizeBytes", number>>;
  /** The memory used by requests, replies and queues. */
  readonly buffersBytes: number;
  readonly buffersMaxBytes: number;
  /** Clients disconnected because the buffer limit was reached. */
  readonly clientsClosed: number;
  /** Requests refused because the buffer limit was reached. */
  readonly requestsRefused: number;
  readonly evicted: number;
  readonly expired: number;
  /** Partitions that this node took over without their previous data. */
  readonly partitionsLost: number;
  readonly ownedStates: OwnedStates;
  readonly copyStates: ReplicaStates;
  readonly moves: MovesReading;
  readonly hooks: HooksReading;
  /** Bytes sent for replica syncs. */
  readonly copyBytesSent: number;
  /** Bytes received for replica syncs. */
  readonly copyBytesReceived: number;
  /** Null if the node doesn't persist data. */
  readonly disk: DiskReading | null;
  /** Syncs to members that still had a replica on their disk. */
  readonly rejoins: RejoinsReading;
  /** This node's view of the whole cluster. */
  readonly cluster: ClusterReading;
  readonly peers: readonly PeerReading[];
}

/** The use of this process's near cache, and the cost of other processes' near caches to this node. */
export interface NearReading {
  /** Reads served from the near cache and, below, invalidations received. */
  readonly hits: number;
  readonly invalidations: number;
  /**
   * Other processes that currently cache this node's entries and, below, those that didn't acknowledge an
   * invalidation in time.
   */
  readonly readers: number;
  readonly lostReaders: number;
  /** Replies that waited for invalidations to be acknowledged. */
  readonly waits: number;
}

export interface Holdings {
  readonly entries: number;
  /** Memory used. */
  readonly sizeBytes: number;
}

/** A node's owned partitions by state: activating, serving, or sealed for a handover. */
export interface HooksReading {
  /** How long each hook's oldest call has been running; 0 if none is. */
  readonly runningMs: { readonly onOwn: number; readonly onRelease: number };
  readonly failures: { readonly onOwn: number; readonly onRelease: number };
}

export interface OwnedStates {
  readonly opening: number;
  readonly active: number;
  readonly sealed: number;
}

/** A node's replicas by state: complete, so that they could be promoted, or still syncing. */
export interface ReplicaStates {
  readonly complete: number;
  readonly filling: number;
}

/** The state of a data folder. */
export interface FolderReading {
  /** The time since all writes were last synced: 0 if they are now, or null if it is unknown. */
  readonly lagMs: number | null;
  /** How long each sync has taken. */
  readonly syncs: HistogramReading;
  /** The age of the oldest checkpoint whose partition has changed since, or 0 if there is none. */
  readonly checkpointAgeMs: number;
  readonly journalBytes: number;
  readonly checkpointBytes: number;
  /** Free space on the file system. Null until it is known. */
  readonly freeBytes: number | null;
  /** Whether writes that add data are refused because the disk is full. */
  readonly isFull: boolean;
}

export interface DiskReading extends FolderReading {
  /** Whether persistence has stopped because the disk failed. */
  readonly hasFailed: boolean;
  readonly atticBytes: number;
}

export interface Rejoins {
  readonly count: number;
  readonly sentBytes: number;
}

/**
 * Syncs by type: `delta` sent only the changes, while `fill` sent everything because the changes were no
 * longer known.
 */
export interface RejoinsReading {
  readonly delta: Rejoins;
  readonly fill: Rejoins;
}

export interface ClusterReading {
  /** Live members. */
  readonly members: number;
  /** Processes that use the cluster but hold no partitions. */
  readonly clients: number;
  readonly underReplicated: number;
  /** Partitions without a living owner. */
  readonly unowned: number;
  /** Partitions with a planned change of owner. */
  readonly moving: number;
  /** The number of partitions, keyed by how many disks they are on. Empty if no node has a disk. */
  readonly onDisks: Readonly<Record<string, number>>;
  /** Partitions that are on at most one disk, although they could be on two. */
  readonly onOneDisk: number;
}

export interface PeerReading {
  /** The peer's id; links to earlier incarnations of it count too. */
  readonly peer: string;
  /** This node's link to it is open. */
  readonly up: boolean;
  /** This node's calls that have not ended. */
  readonly inFlight: number;
  /** The peer's requests that have not been answered. */
  readonly inFlightIncoming: number;
  /** Bytes that wait to be sent. */
  readonly queuedBytes: number;
  readonly bytesIn: number;
  readonly bytesOut: number;
  /** Socket writes. Each carries everything that one tick had for the peer. */
  readonly messagesOut: number;
  /** Calls that ended without an answer. */
  readonly failedCalls: number;
  /** Links that broke after they had been open. */
  readonly lostLinks: number;
}

/** A node's activity between two snapshots, as {@link ratesBetween} returns it. */
export interface Rates {
  /** Operations of this node's own clients, over all APIs. */
  readonly operationsPerSecond: number;
  /** Those of them that failed. */
  readonly failuresPerSecond: number;
  /** 0 to 1; undefined if nothing was looked up. */
  readonly hitRatio: number | undefined;
  /** The latency of those operations, over all paths. Undefined if there were none. */
  readonly p50Ms: number | undefined;
  readonly p99Ms: number | undefined;
}

/** The fields of a snapshot from which rates are computed. */
export type Counted = Pick<NodeSnapshot, "incarnation" | "atMs" | "operations" | "hits" | "misses">;

/**
 * The rates between two snapshots of one node. Undefined if they are from different incarnations, or no time
 * has passed.
 */
export function ratesBetween(before: Counted, after: Counted): Rates | undefined {
  const seconds = (after.atMs - before.atMs) / 1_000;
  if (before.incarnation !== after.incarnation || seconds <= 0) return undefined;
  const [was, is] = [totalsOf(before), totalsOf(after)];
  const [hits, misses] = [after.hits - before.hits, after.misses - before.misses];
  const latency = between(latencyOf(before), latencyOf(after));
  const measured = countOf(latency) > 0;
  return {
    operationsPerSecond: (is.operations - was.operations) / seconds,
    failuresPerSecond: (is.failures - was.failures) / seconds,
    hitRatio: hits + misses > 0 ? hits / (hits + misses) : undefined,
    p50Ms: measured ? quantileMs(latency, 0.5) : undefined,
    p99Ms: measured ? quantileMs(latency, 0.99) : undefined,
  };
}

function totalsOf({ operations }: Counted): { operations: number; failures: number } {
  let [all, failures] = [0, 0];
  for (const [ok = 0, ...failed] of operations.counts.flat()) {
    const failedHere = failed.reduce((sum, count) => sum + count, 0);
    all += ok + failedHere;
    failures += failedHere;
  }
  return { operations: all, failures };
}

function latencyOf({ operations }: Counted): ReturnType<typeof sumOf> {
  return sumOf(operations.latency.flat());
}
