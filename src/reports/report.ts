/** The JSON types of a node's reports on the cluster: the partition map, each node's samples, and recent events. */

import type { RingStats } from "../ring/ring-options.ts";
import type { QueryCacheStatus } from "../telemetry/metrics/query-metrics.ts";

/** A node's own measurements, taken once a second. Rates cover the preceding second. */
export interface NodeSample {
  /** When the sample was taken, in milliseconds since 1970 on that node's clock. */
  readonly at_ms: number;
  /** Completed operations of the node's clients, whichever node executed them. Null if they are not counted. */
  readonly operations_per_second: number | null;
  /** Operations that it executed as the owner, whichever node received them. */
  readonly executed_per_second: number | null;
  /** Failed operations of its clients. */
  readonly errors_per_second: number | null;
  /** Reads that it served as an owner, as a replica or from its near cache. */
  readonly reads_per_second: number;
  /** The hit ratio of those reads, from 0 to 1. Null if there were none. */
  readonly hit_ratio: number | null;
  /** The latency of its clients' operations, from request to reply. Null if there were none. */
  readonly latency_p50_seconds: number | null;
  readonly latency_p99_seconds: number | null;
  /** The maximum event loop delay. */
  readonly event_loop_delay_seconds: number | null;
  readonly memory_bytes: number;
  readonly memory_max_bytes: number;
  /** Entries in the node's owned partitions. */
  readonly entries: number;
  /** Entries in the node's replicas. */
  readonly backup_entries: number;
  readonly evicted_per_second: number;
  /** For the whole process, which several nodes may share. */
  readonly rss_bytes: number;
  readonly uptime_seconds: number;
  /** The state of the connection to the coordination store: see {@link StatusReport.coordination}. */
  readonly coordination: string;
  /** Persistent problems, one sentence each. */
  readonly warnings: readonly string[];
  /** The library's most read namespaces. Absent if none was read recently. */
  readonly namespaces?: readonly NamespaceSample[];
  /** The most requested keys that the node serves. Absent if none stands out. */
  readonly hot_keys?: readonly HotKeySample[];
  /** Absent if the node doesn't persist data. */
  readonly disk?: DiskSample;
  /** The backed caches with unsaved entries in the node's owned partitions. Absent if there are none. */
  readonly backed_caches?: readonly BackedCacheStatus[];
}

/** The entries of a backed cache (`ringcache/store`) that its database may not have yet. */
export interface BackedCacheStatus {
  readonly name: string;
  readonly unsaved_entries: number;
  /** The memory that the unsaved entries use on their owners. */
  readonly unsaved_bytes: number;
  /**
   * The unsaved entries that `save` has rejected in a batch of one. During a database outage, only some entries are
   * tried singly, so more may be affected.
   */
  readonly failing_entries: number;
  /** The age of the oldest unsaved write, or 0. */
  readonly oldest_unsaved_seconds: number;
  /** The latest error among the failing entries, with the first 200 characters of the key. */
  readonly last_error?: { readonly key: string; readonly message: string; readonly at_ms: number };
}

/** Covers roughly the last 30 seconds. */
export interface HotKeySample {
  /** Its first 128 bytes as text, and then `…` if it is longer. */
  readonly key: string;
  readonly operations_per_second: number;
}

/** Covers roughly the last 30 seconds. */
export interface NamespaceSample {
  /** Empty for the root cache. `*` combines the namespaces that are not tracked individually. */
  readonly namespace: string;
  readonly reads_per_second: number;
  /** From 0 to 1. A stale value doesn't count as a hit. */
  readonly hit_ratio: number;
  readonly loads_per_second: number;
}

export interface DiskSample {
  /** The size of the journal and the checkpoints. */
  readonly used_bytes: number;
  /** Free space on the file system. Null until it is known. */
  readonly free_bytes: number | null;
  /**
   * The time since all writes were last synced, or 0 if they are now. Null with `--fsync never`, where it is
   * unknown.
   */
  readonly lag_seconds: number | null;
  /** The age of the oldest checkpoint whose partition has changed since, or 0 if there is none. */
  readonly checkpoint_age_seconds: number;
}

/** One node's samples of the last few minutes, oldest first and a second apart. Stored as columns to save space. */
export interface SampleHistory {
  /** When the last sample was taken. */
  readonly end_ms: number;
  readonly operations_per_second: readonly (number | null)[];
  readonly reads_per_second: readonly (number | null)[];
  readonly hit_ratio: readonly (number | null)[];
  readonly latency_p50_seconds: readonly (number | null)[];
  readonly latency_p99_seconds: readonly (number | null)[];
  readonly memory_bytes: readonly (number | null)[];
  readonly executed_per_second: readonly (number | null)[];
  readonly errors_per_second: readonly (number | null)[];
  readonly evicted_per_second: readonly (number | null)[];
}

export const eventKinds = [
  "joined",
  "leaving",
  "left",
  "died",
  "coordinator",
  "assigned",
  "handed-over",
  "promoted",
  "recovered",
  "lost",
  "degraded",
  "restored",
  "evicting",
  "evicting-ended",
  "disconnected",
  "reconnected",
  "fenced",
] as const;
export type EventKind = (typeof eventKinds)[number];

export interface ClusterEvent {
  /** An increasing ID, assigned by the reporting node. An event that is updated is sent again with the same ID. */
  readonly id: number;
  readonly at_ms: number;
  readonly kind: EventKind;
  /** The node concerned, or the new owner if partitions moved. Empty for a cluster-wide event. */
  readonly node: string;
  /** The previous owner of the partitions. */
  readonly from?: string;
  /** The number of further nodes besides `node` and, below, besides `from`. */
  readonly more_nodes?: number;
  readonly more_from?: number;
  readonly partitions?: number;
  /** For `died`: `gone` if the process is known to have ended, or `silent` if its lease expired. */
  readonly reason?: string;
}

/** One element of {@link MapReport.members}. */
export type MemberReport = Omit<StatusReport["members"][number], "partitions" | "backups">;

/** The partition map as columns. Members are referenced by their index in `members`, and -1 means none. */
export interface MapReport {
  readonly epoch: number;
  readonly coordinator: string;
  readonly feature_level: number;
  readonly members: readonly MemberReport[];
  readonly owners: readonly number[];
  readonly backups: readonly (readonly number[])[];
  readonly terms: readonly number[];
  /** The planned owner, only for partitions that have one. */
  readonly incoming: Readonly<Record<string, number>>;
  /** The planned replicas, only for partitions where they differ from the current ones. */
  readonly wanted: Readonly<Record<string, readonly number[]>>;
}

/** The difference between two partition maps. Member indexes refer to the newer map. */
export interface MapChange {
  readonly epoch: number;
  /** The epoch of the map that this change applies to. It is invalid for any other. */
  readonly previous: number;
  readonly coordinator: string;
  readonly feature_level: number;
  readonly members: readonly MemberReport[];
  /** The changed assignments. */
  readonly rows: readonly AssignmentReport[];
}

export type AssignmentReport = readonly [
  partition: number,
  owner: number,
  backups: readonly number[],
  term: number,
  incoming: number,
  wanted: readonly number[],
];

/** By node. A node that didn't answer in time is left out. */
export type Samples = Readonly<Record<string, NodeSample>>;

/** The body of `GET /cluster`. */
export interface ClusterReport {
  /** The node that answers. */
  readonly node: string;
  readonly platform: string;
  /** The responding node's time, in milliseconds since 1970. */
  readonly now_ms: number;
  /** The number of replicas per partition that this node is configured with. */
  readonly backup_count: number;
  readonly table: MapReport;
  /** See {@link StatusReport.clients}. */
  readonly clients: readonly ClientReport[];
  readonly samples: Samples;
  /** Of the reads that all members and the clients' near caches served in the last second. Null if there were none. */
  readonly hit_ratio: number | null;
  /** Oldest first. */
  readonly events: readonly ClusterEvent[];
}

/** The initial state sent to a watcher. */
export interface ClusterState extends ClusterReport {
  readonly histories: Readonly<Record<string, SampleHistory>>;
  /** The history of `hit_ratio`, oldest first and a second apart. */
  readonly hit_ratios: readonly (number | null)[];
  /** As in `GET /warnings`. */
  readonly warnings: readonly string[];
}

export interface ClusterWatcher {
  /** Called once, before any other method. */
  began(state: ClusterState): void;
  changed(change: MapChange): void;
  /** At most once a second. */
  clientsChanged(clients: readonly ClientReport[]): void;
  warningsChanged?(warnings: readonly string[]): void;
  sampled(samples: Samples): void;
  /** Once a second, with {@link ClusterReport.hit_ratio}. */
  hitRatioSampled?(ratio: number | null): void;
  happened(events: readonly ClusterEvent[]): void;
}

/** The body of `GET /lookup`, without the key. */
export interface LookUpReport {
  readonly slot: number;
  readonly partition: number;
  /** Empty while no node owns it. */
  readonly owner: string;
  readonly backups: readonly string[];
  /** The planned owner, or empty if no move is planned. */
  readonly incoming: string;
  readonly found: boolean;
  /** Null if the key doesn't expire or doesn't exist. */
  readonly ttl_seconds: number | null;
  readonly value_bytes: number | null;
  /** The entry's memory use on each node that holds it, including its key and header. */
  readonly memory_bytes: number | null;
}

/** The body of `GET /owner`, without the key. */
export interface OwnerReport {
  readonly partition: number;
  /** Empty while no node owns it. */
  readonly owner: string;
  readonly is_local: boolean;
  readonly this_node: string;
}

/** The body of `GET /stats`. */
export interface StatsReport {
  readonly node_id: string;
  readonly entries: number;
  readonly entries_with_ttl: number;
  readonly partitions: readonly number[];
  readonly partition_count: number;
  /** For each of {@link partitions}, in the same order: the number of copies on live nodes, including this node's. */
  readonly partition_copies: readonly number[];
  /** The partitions of which this node holds a replica. */
  readonly backup_partitions: readonly number[];
  readonly backup_partition_count: number;
  /** The entries in those replicas. */
  readonly backup_entries: number;
  /** All partitions in the cluster that have fewer replicas than planned. */
  readonly under_replicated: readonly number[];
  /** The memory used by this node's entries, including replicas. */
  readonly memory_bytes: number;
  /** The limit on `memory_bytes`. */
  readonly memory_max_bytes: number;
  /** The number of lookups that found their key. */
  readonly total_hits: number;
  readonly total_misses: number;
  readonly total_expired_by_ttl: number;
  /** Entries evicted to free memory. */
  readonly total_evicted: number;
  readonly total_cleaned_by_release: number;
  readonly total_partitions_lost: number;
  readonly ring: RingStats;
}

/** A process that uses the cluster but holds no partitions. */
export interface ClientReport {
  readonly id: string;
  /** The client's advertised HTTP address, or empty if it has none. */
  readonly http: string;
  readonly release: string;
  readonly feature_level: number;
}

/** The body of `GET /status`, which `ringcache status` prints: the cluster as this node knows it. */
export interface StatusReport {
  readonly platform: string;
  readonly epoch: number;
  readonly coordinator: string;
  /**
   * The state of the coordination store: `connected`, `disconnected`, or `refusing` if it is connected but
   * rejects this node's writes.
   */
  readonly coordination: string;
  /** Persistent problems, one sentence each. */
  readonly warnings: readonly string[];
  /** The process's own query caches. Only `Cache.status` reports them, and only if there are any. */
  readonly query_caches?: readonly QueryCacheStatus[];
  /** The process's backed caches, summed over the members that answer. Only `Cache.status` reports them, and only if there are any. */
  readonly backed_caches?: readonly BackedCacheStatus[];
  /** The feature level that all members support and use. */
  readonly feature_level: number;
  /** This node's Redis port; absent if it has none. */
  readonly redis_port?: number;
  /** This node's eviction policy; absent if it stores no entries. */
  readonly eviction?: string;
  /** The replica count that this node is configured with. The coordinator's value is the one that applies. */
  readonly backups: number;
  readonly members: readonly {
    readonly id: string;
    readonly peer: string;
    readonly http: string;
    /** Empty if no zone is configured. */
    readonly zone: string;
    readonly leaving: boolean;
    /**
     * Empty while the member is alive, `gone` if its process is known to have ended, or `silent` if its lease
     * expired.
     */
    readonly dead: "" | "gone" | "silent";
    /** The member's ringcache version. */
    readonly release: string;
    /** The highest feature level that the member supports. */
    readonly feature_level: number;
    /** True if it keeps its partitions on a disk; else absent. */
    readonly disk?: true;
    /** The number of partitions that the member owns. */
    readonly partitions: number;
    /** The number of replicas that the member holds. */
    readonly backups: number;
  }[];
  /** The live clients that this node knows of. */
  readonly clients: readonly ClientReport[];
  /** The number of partitions, keyed by how many copies they have on live nodes, including the owner's. */
  readonly copies: Readonly<Record<string, number>>;
  /**
   * The number of partitions, keyed by how many disks they are on. This counts the disks of the owner and the
   * replicas, each of which has all acknowledged writes. Absent if no node has a disk.
   */
  readonly on_disks?: Readonly<Record<string, number>>;
  /** Partitions that are on at most one disk, although they could be on two. Absent if no node has a disk. */
  readonly on_one_disk_partitions?: number;
  /** Sorted ids of the stopped nodes whose disks have partitions that no living node has. Absent if there are none. */
  readonly awaited_disks?: readonly string[];
  /** Partitions with fewer replicas than planned for the current nodes. */
  readonly under_replicated_partitions: number;
  /** Partitions with a pending replica sync. */
  readonly copying_partitions: number;
  /** Partitions with a planned change of owner. */
  readonly moving_partitions: number;
  /** Partitions without a living owner. */
  readonly unowned_partitions: number;
  /** Partitions in any of the four states above. */
  readonly unsettled_partitions: number;
}
