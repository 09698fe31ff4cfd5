/** What a node tells about the whole cluster: the table, what each node measures of itself, and what has happened lately. */
import type { RingStats } from "../../ring/ring-options.ts";

/** What a node measures of itself once a second. The rates are of the second before. */
export interface NodeSample {
  /** When it was taken, on that node's clock: milliseconds since 1970. */
  readonly at_ms: number;
  /** Operations of its clients that ended, whichever node carried them out. Null: not counted. */
  readonly operations_per_second: number | null;
  /** Operations that it executed as the owner, whichever node received them. Absent below feature level 3. */
  readonly executed_per_second?: number | null;
  /** Failed operations of its clients. Absent below feature level 3. */
  readonly errors_per_second?: number | null;
  /** Of the reads that it carried out as the owner, from 0 to 1; null if there were none. */
  readonly hit_ratio: number | null;
  /** Of its clients' operations, from request to answer; null if there were none. */
  readonly latency_p50_seconds: number | null;
  readonly latency_p99_seconds: number | null;
  /** The most by which its event loop was late. */
  readonly event_loop_delay_seconds: number | null;
  readonly memory_bytes: number;
  readonly memory_max_bytes: number;
  /** In the partitions that it owns. */
  readonly entries: number;
  /** In the copies that it holds for others. */
  readonly backup_entries: number;
  readonly evicted_per_second: number;
  /** Of its process: where several nodes share one, of all together. */
  readonly rss_bytes: number;
  readonly uptime_seconds: number;
  /** Whether it reaches what the nodes agree through, and that stores what it writes. */
  readonly coordination: string;
  /** What is wrong for longer than a moment, in a sentence each; absent in samples of older releases. */
  readonly warnings?: readonly string[];
  /** Those of its application's cache that were read most lately; absent if none were. */
  readonly namespaces?: readonly NamespaceSample[];
  /** Of the keys that it owns those that are asked for most; absent if none stands out. */
  readonly hot_keys?: readonly HotKeySample[];
  /** Absent if it keeps nothing on a disk. */
  readonly disk?: DiskSample;
}

/** Of about the last half minute. */
export interface HotKeySample {
  /** Its first 128 bytes as text, and then `…` if it is longer. */
  readonly key: string;
  readonly operations_per_second: number;
}

/** Of about the last half minute. */
export interface NamespaceSample {
  /** Empty: the cache itself; `*`: those that aren't told apart. */
  readonly namespace: string;
  readonly reads_per_second: number;
  /** From 0 to 1; a stale value is no hit. */
  readonly hit_ratio: number;
  readonly loads_per_second: number;
}

export interface DiskSample {
  /** What its journal and its checkpoints take. */
  readonly used_bytes: number;
  /** Of the file system; null: not known yet. */
  readonly free_bytes: number | null;
  /** How long ago everything that had been written was on the disk itself; 0: all of it is. Null with `--fsync never`: nobody knows. */
  readonly lag_seconds: number | null;
  /** Of the oldest checkpoint whose partition has changed since; 0 if there is none. */
  readonly checkpoint_age_seconds: number;
}

/** The samples of one node's last minutes, oldest first, a second apart; as columns, so that they are small. */
export interface SampleHistory {
  /** When the last one was taken. */
  readonly end_ms: number;
  readonly operations_per_second: readonly (number | null)[];
  readonly hit_ratio: readonly (number | null)[];
  readonly latency_p50_seconds: readonly (number | null)[];
  readonly latency_p99_seconds: readonly (number | null)[];
  readonly memory_bytes: readonly (number | null)[];
  /** This column and the next two are absent below feature level 3. */
  readonly executed_per_second?: readonly (number | null)[];
  readonly errors_per_second?: readonly (number | null)[];
  readonly evicted_per_second?: readonly (number | null)[];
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
  /** Of the node that tells it, growing; an event that goes on is told again under its id. */
  readonly id: number;
  readonly at_ms: number;
  readonly kind: EventKind;
  /** Whom it is about; of partitions, who has them now. Empty: the whole cluster. */
  readonly node: string;
  /** Who had the partitions. */
  readonly from?: string;
  /** How many nodes beside `node`, or beside `from`. */
  readonly more_nodes?: number;
  readonly more_from?: number;
  readonly partitions?: number;
  /** Of a death: `gone`, its process is known to be; `silent`, its lease ran out. */
  readonly reason?: string;
}

/** What a node is asked for its members; in the order of {@link TableReport.members}. */
export type MemberReport = Omit<StatusReport["members"][number], "partitions" | "backups">;

/** Partitions as columns; members are named by their place in `members`, -1 is none. */
export interface TableReport {
  readonly epoch: number;
  readonly coordinator: string;
  /** Absent from reports of the first releases. */
  readonly feature_level?: number;
  readonly members: readonly MemberReport[];
  readonly owners: readonly number[];
  readonly backups: readonly (readonly number[])[];
  readonly terms: readonly number[];
  /** By partition, only where another owner is to come. */
  readonly incoming: Readonly<Record<string, number>>;
  /** By partition, only where the backups that it is to have are others than those that it has. */
  readonly wanted: Readonly<Record<string, readonly number[]>>;
}

/** From one table to a newer one: what has changed, in the terms of the newer one's members. */
export interface TableChange {
  readonly epoch: number;
  /** The table that it changes; on another one it means nothing. */
  readonly previous: number;
  readonly coordinator: string;
  readonly feature_level?: number;
  readonly members: readonly MemberReport[];
  /** Partition, owner, backups, term, incoming, wanted. */
  readonly rows: readonly RowReport[];
}

export type RowReport = readonly [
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
  /** That of the answering node, in milliseconds since 1970. */
  readonly now_ms: number;
  /** How many copies beside the owner's this node is configured with. */
  readonly backup_count: number;
  readonly table: TableReport;
  /** See {@link StatusReport.clients}. */
  readonly clients?: readonly ClientReport[];
  readonly samples: Samples;
  /** Oldest first. */
  readonly events: readonly ClusterEvent[];
}

/** What one who watches begins with. */
export interface ClusterState extends ClusterReport {
  readonly histories: Readonly<Record<string, SampleHistory>>;
  /** As in `GET /warnings`. Absent from releases before 0.4.0. */
  readonly warnings?: readonly string[];
}

export interface ClusterWatcher {
  /** The first, once. */
  began(state: ClusterState): void;
  changed(change: TableChange): void;
  /** At most once a second. */
  clientsChanged(clients: readonly ClientReport[]): void;
  warningsChanged?(warnings: readonly string[]): void;
  sampled(samples: Samples): void;
  happened(events: readonly ClusterEvent[]): void;
}

/** The body of `GET /lookup`, but for the key. */
export interface LookUpReport {
  readonly slot: number;
  readonly partition: number;
  /** Empty while no node owns it. */
  readonly owner: string;
  readonly backups: readonly string[];
  /** The owner that is to be; empty if it stays. */
  readonly incoming: string;
  readonly found: boolean;
  /** Null: it doesn't expire, or isn't there. */
  readonly ttl_seconds: number | null;
  readonly value_bytes: number | null;
  /** What it takes on each node that has it, its key and the store's header included. */
  readonly memory_bytes: number | null;
}

/** The body of `GET /owner`, but for the key. */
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
  /** Of each of {@link partitions}, in the same order: how many copies living nodes hold, this one's included. */
  readonly partition_copies: readonly number[];
  /** The partitions of which this node holds a copy for another owner. */
  readonly backup_partitions: readonly number[];
  readonly backup_partition_count: number;
  /** The entries in those copies. */
  readonly backup_entries: number;
  /** The partitions of the whole cluster that have fewer copies than they are to have. */
  readonly under_replicated: readonly number[];
  /** Memory that the entries of this node take, those of its copies included. */
  readonly memory_bytes: number;
  /** What they may take. */
  readonly memory_max_bytes: number;
  /** Keys that were asked for and there, and that were not. */
  readonly total_hits: number;
  readonly total_misses: number;
  readonly total_expired_by_ttl: number;
  /** Entries that went for want of memory. */
  readonly total_evicted: number;
  readonly total_cleaned_by_release: number;
  readonly total_partitions_lost: number;
  readonly ring: RingStats;
}

/** A process that only uses the members. */
export interface ClientReport {
  readonly id: string;
  /** Where its HTTP door is, as it says; empty if it has none. */
  readonly http: string;
  readonly release: string;
  readonly feature_level: number;
}

/** The body of `GET /status`, which `ringcache status` prints: the cluster as this node knows it. */
export interface StatusReport {
  readonly platform: string;
  readonly epoch: number;
  readonly coordinator: string;
  /** `connected`, `disconnected`, or `refusing`: connected, but it stores nothing of what this node writes. */
  readonly coordination: string;
  /** What is wrong for longer than a moment, in a sentence each. */
  readonly warnings: readonly string[];
  /** What all members know and use towards each other; absent from reports of the first releases. */
  readonly feature_level?: number;
  /** This node's Redis port; absent if it has none. */
  readonly redis_port?: number;
  /** This node's eviction policy; absent from releases before 0.4.0. */
  readonly eviction?: string;
  /** How many this node is configured with; the coordinator's counts. */
  readonly backups: number;
  readonly members: readonly {
    readonly id: string;
    readonly peer: string;
    readonly http: string;
    /** Empty if none is named. */
    readonly zone: string;
    readonly leaving: boolean;
    /** Empty while it lives; `gone`: its process is known to be; `silent`: its lease ran out. */
    readonly dead: "" | "gone" | "silent";
    /** Of ringcache. */
    readonly release?: string;
    /** The highest that it knows. */
    readonly feature_level?: number;
    /** True if it keeps its partitions on a disk; else absent. */
    readonly disk?: true;
    /** How many it owns. */
    readonly partitions: number;
    /** Of how many it holds a copy for another owner. */
    readonly backups: number;
  }[];
  /** Those that live, as far as this node knows; absent from reports of the first releases. */
  readonly clients?: readonly ClientReport[];
  /** From a number of copies on living nodes, the owner's included, to how many partitions have so many. */
  readonly copies: Readonly<Record<string, number>>;
  /**
   * From a number of disks to how many partitions are on so many: on those of their owner and backups, each of which has all that was acknowledged.
   * Absent if no node has a disk.
   */
  readonly on_disks?: Readonly<Record<string, number>>;
  /** Partitions that at most one disk has, though two could. Absent if no node has a disk. */
  readonly on_one_disk_partitions?: number;
  /** Sorted ids of the stopped nodes whose disks have partitions that no living node has. Absent if there are none. */
  readonly awaited_disks?: readonly string[];
  /** Partitions with fewer copies than they are to have, given the nodes that there are. */
  readonly under_replicated_partitions: number;
  /** Partitions of which a node is being given a copy. */
  readonly copying_partitions: number;
  /** Partitions that are to get another owner. */
  readonly moving_partitions: number;
  /** Partitions without a living owner. */
  readonly unowned_partitions: number;
  /** Partitions of which any of the four above is true. */
  readonly unsettled_partitions: number;
}
