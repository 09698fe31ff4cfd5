/** Options of a node after validation; `bounds.ts` has their bounds. */
export interface NodeConfig {
  /**
   * The node's ID. The join fails with NODE_ID_IN_USE if a live node has this ID, so an old and a new process can't
   * share an ID. A data folder keeps the ID with which it was first used.
   */
  readonly node: string;
  /** A `"member"` stores entries. A `"client"` stores none, so no data moves when it starts or stops. */
  readonly role: Role;
  /** The cluster name. Give each application and environment its own name. If omitted, `RINGCACHE_PLATFORM` is read. */
  readonly platform: string;
  /** The number of partitions, fixed when the cluster is created. */
  readonly partitions: number;
  /** Bind address of the peer port. Empty: loopback if a loopback address is advertised, otherwise all addresses. */
  readonly peerHost: string;
  /** Listen port for peer links. 0: any free port. */
  readonly peerPort: number;
  /**
   * The host at which other nodes reach this one. Empty: derived from the bind address and the coordination store's
   * address. With a wrong host, the join fails with PORT_UNUSABLE or JOIN_REFUSED.
   */
  readonly advertiseHost: string;
  /**
   * The `host:port` of the HTTP server, or empty if there is none. Only advertised to other nodes; not a bind
   * address.
   */
  readonly advertiseHttp: string;
  /**
   * The `host:port` for Redis Cluster clients, or empty if there is none. Only advertised to other nodes; not
   * a bind address.
   */
  readonly advertiseRedisCluster: string;
  /**
   * Synchronous replicas per partition, not counting the owner, limited by the
   * available nodes. The coordinator's value wins.
   */
  readonly backups: number;
  /** Failure zone, or empty. Replicas are placed outside their owner's zone if possible. */
  readonly zone: string;
  /**
   * Name of the host machine. With one zone or none, replicas are placed on a different machine than their owner if
   * possible. Empty or absent: `advertiseHost` identifies the machine.
   */
  readonly machine?: string;
  /**
   * Memory limit for this node's entries, replicas included, measured by process size. At least
   * {@link maxMemoryBytesMin}, or 0 for half of the machine's or container's memory.
   */
  readonly maxMemoryBytes: number;
  /**
   * Memory limit for everything but entries: requests, replies and queues. 0: a quarter of
   * {@link maxMemoryBytes}, at least 64 MiB.
   */
  readonly maxBuffersBytes: number;
  readonly eviction: EvictionPolicy;
  /** Glob patterns of keys that this node never evicts, in any database. */
  readonly noEvict?: readonly string[];
  /** How long an operation may wait before it fails. */
  readonly requestDeadlineMs: number;
  /** How often a node renews its lease. */
  readonly heartbeatMs: number;
  /** How long a node may be unresponsive before it is declared dead. At least two heartbeats. May differ between nodes. */
  readonly leaseMs: number;
  /** How long startup may take, from connecting to the coordination store until the node is admitted to the cluster. */
  readonly startTimeoutMs: number;
  /** How long a drain may take before the node leaves without handing over its remaining partitions. */
  readonly drainTimeoutMs: number;
  /**
   * Restart grace period: how long the cluster waits before it replaces a stopped node that has its entries on disk, or
   * an unresponsive node that has the last copy of a partition.
   */
  readonly recoveryWaitMs: number;
  /** Default: `restart`. A ring without a cache always waits. */
  readonly membersLost?: MembersLostPolicy;
  /**
   * How long a new member waits for its share of the partitions and for missing replicas before it reports
   * ready anyway.
   */
  readonly readyTimeoutMs: number;
  /** Operations that take at least this long enter the slow log. */
  readonly slowLogThresholdMs?: number;
}

export const defaultSlowLogThresholdMs = 10;

/**
 * A `member` owns partitions and holds replicas. A `client` routes requests to the members and holds no
 * partitions: none move when it joins or leaves, and it needn't be reachable.
 */
export const roles = ["member", "client"] as const;
export type Role = (typeof roles)[number];

export const membersLostPolicies = ["restart", "wait"] as const;
/**
 * What happens when all holders of a cache's partition vanish, and none has a data folder. `restart`: the partition
 * restarts empty after two minutes, or sooner if their connections were closed. `wait`: it waits for `ringcache recover --accept-loss`.
 */
export type MembersLostPolicy = (typeof membersLostPolicies)[number];

export const evictionPolicies = ["s3-fifo", "lru", "none"] as const;
/**
 * `s3-fifo`: evicts rarely used entries, by the S3-FIFO algorithm. `lru`: evicts the least recently used entries,
 * approximated by CLOCK (second chance). `none`: rejects writes instead of evicting.
 */
export type EvictionPolicy = (typeof evictionPolicies)[number];

/** The share of a node's memory that entries which are exempt from eviction may fill, replicas included. */
export const exemptShare = 0.5;
/** The share that the unsaved entries of backed caches may fill. They are exempt, and must leave room for sessions. */
export const unsavedShare = 0.25;

/** 4 MiB. */
export const maxMemoryBytesMin = 4 * 1024 * 1024;

/** With more replicas, a map of 16,384 partitions would exceed the default NATS message limit of 1 MiB. */
export const replicasMax = 3;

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
  membersLost: "restart",
  requestDeadlineMs: 5_000,
  heartbeatMs: 1_000,
  leaseMs: 3_000,
  startTimeoutMs: 60_000,
  drainTimeoutMs: 60_000,
  recoveryWaitMs: 60_000,
  readyTimeoutMs: 300_000,
  slowLogThresholdMs: defaultSlowLogThresholdMs,
};

/**
 * What a node does when its attic is full: refuse to start, or delete the data that would be moved there. The
 * attic is the folder for replicas that can't be served but may hold the only copy of acknowledged writes.
 */
export const atticPolicies = ["refuse", "discard"] as const;
export type AtticPolicy = (typeof atticPolicies)[number];

/** The durability policies: see `disk/journal.ts`. */
export const fsyncPolicies = ["always", "everysec", "never"] as const;
export type Fsync = (typeof fsyncPolicies)[number];

/**
 * `secret`: TLS with the cluster secret. `certificate`: mutual TLS with certificates. `off`: plaintext
 * between nodes that both have TLS off. Two nodes with different modes use the secret.
 */
export const peerTlsModes = ["secret", "certificate", "off"] as const;
export type PeerTls = (typeof peerTlsModes)[number];
