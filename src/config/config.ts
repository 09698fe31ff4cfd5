/** Options of a node after validation; `src/cli/args/options.ts` holds the table of defaults, units and bounds. */
export interface NodeConfig {
  /** Unique in its platform: 1 to 64 letters, digits, `-`, `_` or `.`. */
  readonly node: string;
  /** See {@link roles}. */
  readonly role: Role;
  /** Prefix of the buckets: 1 to 64 letters, digits, `-` or `_`. */
  readonly platform: string;
  /** 1 to 16384, fixed at the platform's creation. */
  readonly partitions: number;
  /** Where the peer port listens; empty: on loopback if that is advertised, else on every address. */
  readonly peerHost: string;
  /** 0: any free port. */
  readonly peerPort: number;
  /** The host that other nodes reach this one at; empty: chosen by where it listens and where the coordination store is. */
  readonly advertiseHost: string;
  /** Where the HTTP door is reached, `host:port`; empty if there is none. Told to other nodes, not listened on here. */
  readonly advertiseHttp: string;
  /** Where clients of Redis Cluster reach this node, `host:port`; empty: nowhere. Told to other nodes, not listened on here. */
  readonly advertiseRedisCluster: string;
  /**
   * Synchronous copies of every partition beside the owner's, as many as the other nodes allow: 0 to {@link backupsMax}.
   * The coordinator's own is what counts.
   */
  readonly backups: number;
  /** Failure zone: no backup is in its owner's. Empty if none is named. */
  readonly zone: string;
  /** Without zones, backups prefer another machine than their owner's. Empty or absent: `advertiseHost` identifies it. */
  readonly machine?: string;
  /**
   * For the entries of this node, those of its backup copies included, as measured by the process's size: at least
   * {@link maxMemoryBytesMin}; 0: half of what the machine or its container has.
   */
  readonly maxMemoryBytes: number;
  /** For everything else: requests, answers, queues; 0: a quarter of {@link maxMemoryBytes}, at least 64 MiB. */
  readonly maxBuffersBytes: number;
  readonly eviction: EvictionPolicy;
  /** Glob patterns of keys that this node never evicts, in any database. */
  readonly noEvict?: readonly string[];
  /** How long an operation may wait before it fails. */
  readonly requestDeadlineMs: number;
  /** How often a node renews its member record. */
  readonly heartbeatMs: number;
  /** For how long a node may trust its last renewal; at least two heartbeats. */
  readonly leaseMs: number;
  /** How long a start may take, from the connection to the coordination store until the cluster has taken the node in. */
  readonly startTimeoutMs: number;
  /** How long a drain may take before the node leaves with what it still holds. */
  readonly drainTimeoutMs: number;
  /** For so long nobody takes the place of a node that was stopped and has its entries on a disk. */
  readonly recoveryWaitMs: number;
  /** How long a new member may wait for its share of the partitions, and for missing copies, before it is ready all the same. */
  readonly readyTimeoutMs: number;
  /** Operations that take at least this long enter the slow log. */
  readonly slowLogThresholdMs?: number;
}

export const defaultSlowLogThresholdMs = 10;

/**
 * A `member` owns partitions and holds copies. A `client` uses the members and holds nothing: it comes and goes without moving a
 * partition, and nobody needs to reach it.
 */
export const roles = ["member", "client"] as const;
export type Role = (typeof roles)[number];

/**
 * What goes when memory is short. `s3-fifo`: what was asked for least, by S3-FIFO. `lru`: least recently used, approximated by a
 * second chance for what was asked for (CLOCK). `none`: nothing, writes are refused.
 */
export const evictionPolicies = ["s3-fifo", "lru", "none"] as const;
export type EvictionPolicy = (typeof evictionPolicies)[number];

/** The share of a node's memory that entries which are exempt from eviction may fill, replicas included. */
export const exemptShare = 0.5;

/** Patterns travel in member records. */
export const noEvictPatternsMax = 32;
export const noEvictPatternBytesMax = 128;

/** 4 MiB. */
export const maxMemoryBytesMin = 4 * 1024 * 1024;

/** With more, a table of 16,384 partitions would outgrow the 1 MiB that a NATS message has by default. */
export const backupsMax = 3;

/** As long as a DNS name, so that the name of any Kubernetes node fits. */
export const machinePattern: RegExp = /^[A-Za-z0-9_.-]{0,253}$/;

export const defaultNodeConfig: NodeConfig = {
  node: "node-1",
  role: "member",
  platform: "cache-platform",
  partitions: 64,
  peerHost: "",
  peerPort: 0,
  advertiseHost: "",
  advertiseHttp: "",
  advertiseRedisCluster: "",
  backups: 1,
  zone: "",
  machine: "",
  maxMemoryBytes: 0,
  maxBuffersBytes: 0,
  eviction: "s3-fifo",
  requestDeadlineMs: 5_000,
  heartbeatMs: 1_000,
  leaseMs: 3_000,
  startTimeoutMs: 60_000,
  drainTimeoutMs: 60_000,
  recoveryWaitMs: 60_000,
  readyTimeoutMs: 300_000,
  slowLogThresholdMs: defaultSlowLogThresholdMs,
};

/** What a node does when its attic is full: refuse to start, or delete the copies that would go there. */
export const atticPolicies = ["refuse", "discard"] as const;
export type AtticPolicy = (typeof atticPolicies)[number];
