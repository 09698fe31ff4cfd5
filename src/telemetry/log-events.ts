/**
 * The catalog of all log events, with the stable name, level, fields and meaning of each. The compiler checks
 * every {@link Log} call against it, and a test keeps `docs/reference/logs.md` in step with it. A field whose name ends
 * in `?` is optional.
 */
export type LogLevel = "debug" | "info" | "warn" | "error";

export interface LogEventEntry {
  readonly level: LogLevel;
  readonly fields: Readonly<Record<string, string>>;
  readonly meaning: string;
}

const error = "error message";
const err = "the error with its stack";
const epoch = "partition map epoch";
const partition = "partition number";
const peer = "the other node's id";
const requester = "requesting user; empty without users";
const api = "`http` or `redis`";
const location = "the store's URL without credentials, or its folder";

export const logEvents = {
  // Process lifecycle.
  reloading: {
    level: "info",
    fields: { signal: "`SIGHUP` or `SIGUSR2`" },
    meaning:
      "The node checks its files now, and logs `file-reloaded` or `file-refused` for each file that has changed.",
  },
  "file-reloaded": {
    level: "info",
    fields: { what: "purpose or path of the files" },
    meaning: "Changed files were reloaded.",
  },
  "file-refused": {
    level: "error",
    fields: { what: "purpose or path of the files", error },
    meaning:
      "Changed files are unreadable or invalid, or name another coordination store. The previous contents remain in use until the node restarts.",
  },
  "certificate-expiring": {
    level: "warn",
    fields: { file: "path", subject: "the certificate's subject" },
    meaning:
      "A certificate expires within 14 days, or has expired. Replace the file. Repeated daily until the expiry.",
  },
  serving: {
    level: "info",
    fields: {
      http: "`host:port` of the HTTP API",
      "redis?": "`host:port` of the Redis server",
      "redisCluster?": "`host:port` for Redis Cluster clients",
      platform: "name",
      coordination: location,
      "nats?": "as `coordination`, with NATS",
    },
    meaning: "This node has joined and is serving requests.",
  },
  protected: {
    level: "warn",
    fields: { doors: "`http`, `redis` or both" },
    meaning:
      "These servers listen on external addresses without users or a password, so remote clients are rejected. Set `--users`, or `--insecure` to allow unauthenticated access.",
  },
  "auth-failed": {
    level: "warn",
    fields: {
      door: api,
      address: "client address",
      user: "user name; empty if the user doesn't exist",
      unlogged: "failures suppressed since the last line (at most ten are logged per minute)",
    },
    meaning: "A client failed to authenticate.",
  },
  drain: {
    level: "info",
    fields: { user: requester, address: "client address" },
    meaning: "A drain was requested over HTTP.",
  },
  forget: {
    level: "info",
    fields: { dead: "the node's id", user: requester, address: "client address" },
    meaning: "A client asked to abandon a dead node, including data that exists only on its disk.",
  },
  flush: {
    level: "info",
    fields: { user: requester, address: "client address" },
    meaning: "A client ran FLUSHALL or FLUSHDB.",
  },
  "user-changed": {
    level: "info",
    fields: { user: "user name", change: "`added`, `removed` or `changed`" },
    meaning: "This user changed in the `--users` file. The user's clients must authenticate again.",
  },
  "sign-out-untold": {
    level: "warn",
    fields: { error },
    meaning:
      "A logout could not be written to the coordination store. Other nodes accept the token until the logout has been written. Retried every two seconds.",
  },
  ready: {
    level: "info",
    fields: { tookMs: "time since joining" },
    meaning:
      "This node has its partitions and the cluster is fully replicated. It is safe to stop another node.",
  },
  "ready-incomplete": {
    level: "warn",
    fields: { partitions: "number of moving or under-replicated partitions", timeoutMs: "`--ready-timeout`" },
    meaning:
      "`--ready-timeout` expired before rebalancing and replication finished. `GET /ready` succeeds as soon as no partition depends on a single node.",
  },
  "start-waits": {
    level: "warn",
    fields: { for: "the pending step", "error?": "last error of the store" },
    meaning: "Startup is blocked. The node retries until `--start-timeout` expires.",
  },
  "join-failed": {
    level: "warn",
    fields: { code: "error code", error: "cause of the failure" },
    meaning:
      'A `sharedCache`, or a cache with `join: "background"`, could not join and keeps trying. Logged once per error code.',
  },
  "thread-failed": {
    level: "error",
    fields: { error: "cause of the failure", err },
    meaning:
      "The thread of a `sharedCache` node has died. Its unanswered writes fail with outcome `unknown`, and a new thread joins the cluster.",
  },
  "writes-unconfirmed": {
    level: "warn",
    fields: { writes: "minimum number of writes" },
    meaning:
      "The process ended before these writes of the library had succeeded, so they may be lost. Await the writes, or await `close()`.",
  },
  "save-failed": {
    level: "warn",
    fields: { name: "the backed cache", err },
    meaning:
      "A backed cache's `save` has failed. Its entries stay unsaved and are retried. Logged at most once a minute.",
  },
  "flush-incomplete": {
    level: "warn",
    fields: { name: "the backed cache" },
    meaning:
      "The process is ending with unsaved entries, which are lost unless another node or a data folder keeps them.",
  },
  "thread-unavailable": {
    level: "warn",
    fields: { error: "cause of the failure", err },
    meaning: "`sharedCache` could not start a thread, so its node runs on the application's event loop.",
  },
  "redis-port-failed": {
    level: "warn",
    fields: { error: "cause of the failure" },
    meaning:
      "`sharedCache` could not open the port of `redisUrl()`. The cache works, and the port is retried.",
  },
  "id-waits": {
    level: "warn",
    fields: { address: "address of the other process" },
    meaning:
      "Another process with this node's id is unresponsive, or its record is unreadable. This node replaces that process if the process's lease expires.",
  },
  stopping: {
    level: "info",
    fields: { by: "the signal, or `drain`" },
    meaning: "This node is shutting down and handing over its partitions.",
  },
  stopped: { level: "info", fields: {}, meaning: "This node has left. The process exits with code 0." },
  "drain-incomplete": {
    level: "error",
    fields: { partitions: "number remaining", err },
    meaning:
      "`--drain-timeout` expired before the handover finished, or the coordination store is down. Replicas take over; partitions without a replica are lost.",
  },
  "stop-timeout": {
    level: "error",
    fields: { withinMs: "the timeout" },
    meaning: "Shutdown timed out. The process exits with code 1.",
  },
  killed: {
    level: "warn",
    fields: { signal: "name" },
    meaning: "A second signal stopped the process without finishing the handover.",
  },
  "log-dropped": {
    level: "warn",
    fields: { lines: "count" },
    meaning:
      "Earlier log lines were dropped because the disk was full, stdout was not being read, or the event loop of an application with `sharedCache` was blocked.",
  },
  defect: {
    level: "error",
    fields: { err },
    meaning: "An internal error terminated the process. Please report it.",
  },
  "disk-failed": {
    level: "error",
    fields: { error },
    meaning: "A write to the data folder failed.",
  },
  "folder-adopted": {
    level: "info",
    fields: { dir: "the data folder", member: "its node ID" },
    meaning:
      "No worker has taken a data folder that the cluster needs, so this process runs a second node on it for a while.",
  },
  "folder-unavailable": {
    level: "warn",
    fields: { error: "the cause" },
    meaning:
      "Partitions wait for a worker's data folder that is missing or can't be opened. Restore the folder, or run `ringcache recover --accept-loss`.",
  },
  "disk-stalled": {
    level: "error",
    fields: { stalledMs: "how long the write or sync has been pending" },
    meaning:
      "The disk doesn't complete a journal write or sync, so writes wait. After `--disk-timeout`, the disk counts as failed, unless this node is alone or most disks stall together.",
  },
  "defect-survived": {
    level: "error",
    fields: { where: "`http`, `redis`, `peers`, `routing` or `partition`", "peer?": peer, err },
    meaning: "An internal error failed one request or link. Each kind is logged once. Please report it.",
  },
  "queries-bypassed": {
    level: "warn",
    fields: { database: "URL without credentials", error: "the reason" },
    meaning:
      "A query cache runs queries without caching them, because it can't be sure that a hit would be correct. Each reason is logged at most once a minute.",
  },
  "queries-degraded": {
    level: "warn",
    fields: { database: "URL without credentials", error: "the problem and its remedy" },
    meaning:
      "A query cache has a problem, but its results are still correct. Its triggers invalidate more than necessary or can make a large write fail, `install()` has skipped a table or column that doesn't exist, or `attach` has seen no statement.",
  },
  "values-unstored": {
    level: "warn",
    fields: {
      namespace: "namespace of the last value; empty for the root cache",
      values: "count since the last line (at most one per minute)",
      error: "cause of the last failure",
    },
    meaning:
      "Loaded values were not stored because their owners are unreachable or serialization failed. The next read runs the factory again.",
  },

  // Members.
  "member-joined": {
    level: "info",
    fields: { member: "node id", members: "number of live members" },
    meaning: "A node joined the cluster.",
  },
  "member-left": {
    level: "info",
    fields: { member: "node id", members: "number of live members" },
    meaning: "A node is no longer a member: it left, or it died and its partitions were reassigned.",
  },
  "node-died": {
    level: "warn",
    fields: {
      member: "node id",
      proof: "`process` (it exited) or `lease` (its lease expired)",
    },
    meaning: "This node, as coordinator, declared another node dead.",
  },
  "peer-process-gone": {
    level: "warn",
    fields: {
      peer,
      incarnation: "incarnation of the peer",
      proof: "`refused` (connection refused) or `replaced` (another process is listening)",
    },
    meaning:
      "A peer's process has exited: its links were closed, and probes of its address and through the coordination store confirm it.",
  },
  "address-suspected": {
    level: "warn",
    fields: {
      member: "node id",
      address: "advertised `host:port`",
      found: "`refused` (connection refused) or `replaced` (another node answers)",
    },
    meaning:
      "A member responds through the coordination store but not at its advertised address. Check its `--advertise` and any firewalls.",
  },
  "member-refused": {
    level: "warn",
    fields: { member: "node id", address: "advertised `host:port`" },
    meaning:
      "A node was not admitted because of a connectivity problem or an incompatible release. Admission is retried.",
  },
  outsider: {
    level: "error",
    fields: { members: "the members that it can't reach" },
    meaning:
      "This node sees running members in the coordination store, but has a two-way connection with none of them. Until it has such a connection or the members have stopped, it neither coordinates nor founds a cluster.",
  },
  "store-copy": {
    level: "error",
    fields: { member: "a member of the original cluster" },
    meaning:
      "A member that is dead in this coordination store is running on another store, so this store is probably a copy. Stop the nodes that use this store, and run `ringcache detach`.",
  },
  "founder-yields": {
    level: "error",
    fields: { members: "the nodes that continue the cluster" },
    meaning:
      "This node leaves the cluster to nodes that it can't reach. Either those nodes have returned with the data, or this node's cluster was founded by an outsider.",
  },
  removed: {
    level: "error",
    fields: {},
    meaning:
      "An operator ran `ringcache remove`. This node hands its partitions over and leaves, until it is restarted.",
  },
  "join-refused": {
    level: "error",
    fields: {},
    meaning:
      "This node was not admitted because of a connectivity problem or an incompatible release; see the message. Admission is retried.",
  },
  "presence-unknown": {
    level: "warn",
    fields: { member: "node id" },
    meaning:
      "A member doesn't answer probes through the coordination store. It may lack the permission to subscribe to `ringcache.here.>` on NATS, or be behind a PostgreSQL transaction pooler. A crash of that member is detected only when its lease expires.",
  },
  unreachable: {
    level: "warn",
    fields: { members: "currently unreachable members", before: "previously unreachable members" },
    meaning: "The set of unreachable members changed. An empty list means that all are reachable.",
  },
  "clocks-differ": {
    level: "warn",
    fields: {
      members: "members with more than a second of clock skew; empty once resolved",
      aheadMs: "milliseconds by which each member's clock is ahead",
    },
    meaning:
      "Wall clocks differ. TTLs are unaffected, but absolute expiry times (`EXPIREAT`) are off by the skew. Synchronize the clocks, for example with NTP.",
  },
  isolated: {
    level: "error",
    fields: { members: "members that continue serving" },
    meaning:
      "This node is isolated from the serving members and holds no data that they lack. It drops its data and rejoins when it can reach them.",
  },
  fenced: {
    level: "error",
    fields: {},
    meaning: "This node was declared dead. It stops serving its partitions and rejoins.",
  },
  "fenced-again": {
    level: "error",
    fields: { address: "advertised `host:port`", waitMs: "delay before rejoining" },
    meaning: "This node was declared dead again soon after rejoining, and backs off before the next attempt.",
  },
  "loop-blocked": {
    level: "error",
    fields: { blockedMs: "duration", hook: "the hook that was running, if any" },
    meaning: "This node's lease expired because its event loop was blocked.",
  },
  "node-slow": {
    level: "warn",
    fields: {
      stalledPercent: "percentage of the last 30 s in which the node was stalled",
      cause: "as in `ringcache_slow_member`",
    },
    meaning: "This node often stalls, which delays requests on other nodes.",
  },
  "rejoin-failed": { level: "warn", fields: { error }, meaning: "Rejoining failed and will be retried." },
  "advertised-silent": {
    level: "warn",
    fields: { address: "`host:port`" },
    meaning: "This node can't reach its own advertised address.",
  },
  coordinator: {
    level: "info",
    fields: {},
    meaning: "This node became the coordinator, which plans partition placement.",
  },
  "member-unreadable": {
    level: "error",
    fields: { key: "key in the members bucket", error },
    meaning: "A member record was overwritten with invalid data. The member rewrites it if it is alive.",
  },
  "members-watch-ended": {
    level: "error",
    fields: { error },
    meaning: "This node no longer receives membership updates.",
  },
  "store-refuses": {
    level: "warn",
    fields: { error },
    meaning:
      "This node is connected to the coordination store, but its writes fail, so it can't renew its lease.",
  },
  "store-takes": {
    level: "info",
    fields: {},
    meaning: "The coordination store accepts this node's writes again.",
  },
  "settings-differ": {
    level: "warn",
    fields: { setting: "the option", values: "values by member" },
    meaning: "An option that must match on all nodes has different values.",
  },
  "settings-agree": {
    level: "info",
    fields: { setting: "the option" },
    meaning: "All nodes have the same value of the option again.",
  },
  "heartbeat-unanswered": {
    level: "warn",
    fields: { error },
    meaning:
      "The coordination store didn't confirm a heartbeat. The lease is not renewed until the next one.",
  },
  "leave-unanswered": {
    level: "warn",
    fields: { error },
    meaning:
      "The coordination store didn't confirm this node's departure. Other nodes notice when its lease expires.",
  },
  "resign-unanswered": {
    level: "warn",
    fields: { error },
    meaning:
      "The coordination store didn't confirm the coordinator's resignation. Another node takes over when the lease expires.",
  },
  "declare-dead-unanswered": {
    level: "warn",
    fields: { member: "node id", error },
    meaning: "The coordination store didn't confirm a node's death; it will be retried.",
  },
  "coordinator-claim-unanswered": {
    level: "debug",
    fields: { error },
    meaning: "The coordination store didn't answer this node's claim to become coordinator.",
  },
  // Partition maps and partitions.
  "table-published": {
    level: "info",
    fields: {
      epoch,
      members: "number of live members",
      before: "previous number of live members",
      moves: "number of partitions to move",
    },
    meaning: "This node, as coordinator, published a new partition map.",
  },
  "feature-level": {
    level: "info",
    fields: { level: "new feature level", before: "previous feature level" },
    meaning: "The feature level was raised, so older releases can no longer join.",
  },
  "config-overridden": {
    level: "info",
    fields: { overrides: "all overridden settings" },
    meaning:
      "Settings from CONFIG SET take precedence over this node's options. Logged at startup and on changes.",
  },
  "memory-limit-changed": {
    level: "info",
    fields: { maxMemoryBytes: "the new limit" },
    meaning: "CONFIG SET changed this node's memory limit, until it restarts.",
  },
  "plan-failed": { level: "error", fields: { error }, meaning: "Planning failed; it will be retried." },
  "publish-failed": {
    level: "error",
    fields: { error },
    meaning: "This node could not publish changes to its partition assignments and will retry.",
  },
  "partitions-lost": {
    level: "error",
    fields: {
      partitions: "partition numbers",
      here: "partitions that restart empty on this node",
      epoch,
    },
    meaning: "These partitions lost their owner and all replicas, and restart empty.",
  },
  "partitions-recovered": {
    level: "info",
    fields: { partitions: "count" },
    meaning: "All nodes holding these partitions had stopped. This node has restored them from its disk.",
  },
  "partitions-awaited": {
    level: "warn",
    fields: { partitions: "count", nodes: "nodes that have them on disk" },
    meaning:
      "These partitions exist only on the disks of stopped nodes. For each partition, start one of the nodes that have it. If a disk is permanently lost, run `ringcache recover --accept-loss NODE`; partitions that only that disk held restart empty.",
  },
  "partitions-handed-back": {
    level: "info",
    fields: { partitions: "count", nodes: "nodes that have them on disk" },
    meaning:
      "This node has no disk and stops last, so its partitions will resume from the disks that last held them.",
  },
  "unsaved-entries-lost": {
    level: "warn",
    fields: {},
    meaning:
      "A member without a disk stopped last. Its partitions have resumed from this disk, without the entries that were written after this node had stopped.",
  },
  "members-lost": {
    level: "error",
    fields: { members: "the members that were given up" },
    meaning:
      "These members have been missing for too long, and are given up. A partition restarts empty when all its holders have been given up. `--members-lost wait` prevents this.",
  },
  "partitions-orphaned": {
    level: "error",
    fields: { partitions: "count", silent: "unresponsive members" },
    meaning:
      "All holders of these partitions are unresponsive, but may still be serving behind a network partition. Operations fail until a holder returns, is confirmed dead or is given up (`members-lost`). If the holders are permanently lost, run `ringcache recover --accept-loss NODE` to restart the partitions empty.",
  },
  "disk-loading": {
    level: "info",
    fields: {
      entries: "entries loaded so far",
      percent: "percentage of bytes read",
      secondsLeft: "estimated time remaining",
    },
    meaning: "Progress of loading the data folder, logged every 5 s. The node joins the cluster afterwards.",
  },
  "disk-loaded": {
    level: "info",
    fields: {
      partitions: "partitions on disk",
      entries: "entries loaded",
      bytes: "bytes read",
      tookMs: "duration",
    },
    meaning: "The data folder has been loaded.",
  },
  "checkpoint-damaged": {
    level: "error",
    fields: { partition, file: "path of the preserved file, relative to `--data`" },
    meaning:
      "A partition's checkpoint is corrupt. Another replica of the partition takes its place. If there is no other replica, the partition's entries are lost.",
  },
  "journal-damaged": {
    level: "error",
    fields: {
      from: "byte offset in the journal",
      bytes: "bytes lost",
      partitions: "number of partitions that can't be served from this disk",
    },
    meaning:
      "The writes in part of the journal are lost. Other replicas take over the affected partitions, and a partition without another replica restarts empty. The journal and its intact writes go to the attic: see `entries-salvaged`.",
  },
  "journal-not-kept": {
    level: "warn",
    fields: { bytes: "size of the journal" },
    meaning:
      "The disk or `--attic-max` leaves no room for a copy of a damaged journal. The journal's intact writes are still salvaged.",
  },
  "writes-missing": {
    level: "error",
    fields: { partition },
    meaning:
      "The journal is intact, but a write to this partition is missing or unsupported by this release. Please report it. Another replica takes over the partition. If there is no other replica, the partition restarts empty. See `entries-salvaged`.",
  },
  "entries-salvaged": {
    level: "error",
    fields: {
      partitions: "count",
      entries: "entries loaded",
      file: "backup file, relative to `--data`",
    },
    meaning:
      "A replica on this disk is damaged, or its partition has continued without it. The replica was moved to `file` in the attic. `ringcache restore` brings its entries back, including any that were deleted since.",
  },
  "salvage-failed": {
    level: "error",
    fields: { partitions: "count", error },
    meaning:
      "There is no disk space for the attic. The replicas stay in place, and their partitions are blocked on this node until space is freed.",
  },
  "entries-discarded": {
    level: "error",
    fields: { partitions: "count", entries: "entries loaded" },
    meaning:
      "A replica was deleted instead of moved to the attic, because the attic is full and `--attic-full` is `discard`.",
  },
  "memory-exceeded": {
    level: "warn",
    fields: { bytes: "the excess", maxMemoryBytes: "the limit" },
    meaning:
      "The data folder holds more than `--max-memory`. The excess is evicted after the node has joined, and counted like any eviction.",
  },
  "copy-missing": {
    level: "error",
    fields: { partition, came: "`handover` or `promotion`" },
    meaning: "This node should have a replica of the partition but doesn't. The partition restarts empty.",
  },
  "partition-taken": {
    level: "debug",
    fields: { partition, state: "ownership state at the time" },
    meaning: "A partition was taken from this node without a handover.",
  },
  "partitions-handed-over": {
    level: "info",
    fields: { partitions: "count", from: "previous owner", to: "new owner" },
    meaning: "Partitions moved to a new owner with their data. Logged by both nodes.",
  },
  "partitions-promoted": {
    level: "warn",
    fields: { partitions: "count", from: "the node that died" },
    meaning: "This node promoted its replicas of a dead node's partitions.",
  },
  "copies-missing": {
    level: "info",
    fields: { partitions: "count" },
    meaning:
      "Partitions became under-replicated because a node died, or because there are now enough nodes for more replicas. Replicas are being synced. Logged by the coordinator.",
  },
  "copies-complete": {
    level: "info",
    fields: {},
    meaning: "All partitions are fully replicated again. Logged by the coordinator.",
  },
  evicting: {
    level: "info",
    fields: {},
    meaning: "This node reached its memory limit and started evicting.",
  },
  "evicting-ended": { level: "info", fields: {}, meaning: "This node hasn't evicted anything for 10 s." },
  "handover-retry": {
    level: "warn",
    fields: { partition, to: "target node", phase: "step that failed", error },
    meaning: "A partition handover failed and will be retried.",
  },
  "redis-cluster-auto": {
    level: "warn",
    fields: {},
    meaning:
      "`--redis-cluster auto` is set: a cluster client that scans every node sees each key once per node.",
  },
  "replica-refused": {
    level: "warn",
    fields: { partition, bytes: "the memory that it needs", maxMemoryBytes: "the limit" },
    meaning:
      "This node has begun to refuse replicas, because entries that can't be evicted would exceed `--max-memory`. Partitions that fit on no other node stay under-replicated.",
  },
  "exempt-memory-low": {
    level: "warn",
    fields: { maxMemoryBytes: "the node's limit" },
    meaning:
      "Entries that are exempt from eviction, such as sessions, use over 80% of the memory available to them. Add memory or shorten their TTL before writes fail with `MEMORY_FULL`. Logged at most hourly.",
  },
  "counters-evicted": {
    level: "warn",
    fields: { maxMemoryBytes: "the node's limit" },
    meaning:
      "Rate-limit counters exceed their share of memory, so the counters of the least active clients are reset early. Add memory or shorten the windows. Logged at most hourly.",
  },
  "fill-retry": {
    level: "warn",
    fields: { partition, to: "target node", error },
    meaning: "A replica sync failed. It is retried with exponential back-off, from 100 ms to 10 s.",
  },
  "open-retry": {
    level: "warn",
    fields: { partition, error },
    meaning:
      "The replicas of a newly owned partition can't be updated. The partition is unavailable until a retry succeeds.",
  },
  "transfer-invalid": {
    level: "error",
    fields: { from: "the node that sent it", error },
    meaning: "A replication message or replicated write was rejected. The replica is synced again.",
  },
  "hook-slow": {
    level: "warn",
    fields: { hook: "`onOwn` or `onRelease`", partitions: "partition numbers" },
    meaning: "An application hook has been running for 10 s and is blocking its partitions.",
  },
  "hook-failed": {
    level: "error",
    fields: { hook: "`onOwn` or `onRelease`", partitions: "partition numbers", error },
    meaning: 'An application hook threw. The hook is retried, unless `whenHookFails` is `"continue"`.',
  },
  "hook-skipped": {
    level: "warn",
    fields: { entries: "number of entries left out", error },
    meaning: "A hook's `cache` left out values that its serializer can't decode.",
  },
  "load-abandoned": {
    level: "error",
    fields: {},
    meaning: "`onOwn` has never succeeded, so this node gives its partitions back.",
  },
  "handler-slow": {
    level: "warn",
    fields: { partitions: "partition numbers" },
    meaning:
      "Handlers were still running when their partitions had to be released. Their changes may not be saved.",
  },
  "handler-stuck": {
    level: "warn",
    fields: { method: "its name", partitions: "partition numbers" },
    meaning:
      "A handler has held its key for longer than the request deadline, so other calls for that key fail.",
  },
  "release-incomplete": {
    level: "error",
    fields: { err },
    meaning:
      "The node stopped, although `onRelease` had failed, hung or not run. The state of its partitions is not saved.",
  },
  "listener-failed": {
    level: "error",
    fields: { of: "ring event name", error },
    meaning: "An application listener threw. The other listeners were still called.",
  },
  "table-refused": {
    level: "error",
    fields: { epoch, known: "epoch known to this node", revision: "epoch in the store" },
    meaning: "The coordination store holds an outdated partition map. This is handled like `table-lost`.",
  },
  "table-unreadable": {
    level: "error",
    fields: { revision: "epoch in the coordination store", error },
    meaning:
      "The partition map in the coordination store is invalid, and this newly started node has none. Members that have a map restore it; otherwise the cluster starts empty.",
  },
  "table-watch-ended": {
    level: "error",
    fields: { error },
    meaning: "This node no longer receives partition map updates.",
  },
  "table-write-unanswered": {
    level: "debug",
    fields: { error },
    meaning: "The coordination store didn't confirm a partition map write.",
  },
  "table-read-failed": {
    level: "debug",
    fields: { error },
    meaning: "The partition map can't be read at the moment.",
  },
  // The coordination store and its contents.
  "store-disconnected": {
    level: "warn",
    fields: { location, error },
    meaning:
      "The PostgreSQL connection was lost, or the coordination folder can't be read. Partitions with replicas stay available while the node retries.",
  },
  "dev-in-memory": {
    level: "warn",
    fields: { error },
    meaning:
      "`ringcache dev` can't use its temporary folder and coordinates in memory, so applications can't join it.",
  },
  "store-reconnected": {
    level: "info",
    fields: { location },
    meaning: "PostgreSQL or the coordination folder is available again.",
  },
  "store-published": {
    level: "warn",
    fields: { location },
    meaning:
      "ringcache's table is or was in a PostgreSQL publication, which can stall logical replication. The message has the SQL to run.",
  },
  "backup-denied": {
    level: "warn",
    fields: { location },
    meaning:
      "This node has created ringcache's table, which a role that may be used for backups can't read, so that role's `pg_dump` will fail. The message names the option to add to `pg_dump`.",
  },
  "nats-disconnected": {
    level: "warn",
    fields: { location },
    meaning:
      "The NATS connection was lost. Partitions with replicas stay available while the node reconnects.",
  },
  "nats-reconnected": { level: "info", fields: { location }, meaning: "The NATS connection was restored." },
  "nats-error": { level: "warn", fields: { location, error }, meaning: "NATS reported an error." },
  "nats-closed": {
    level: "error",
    fields: { location, error },
    meaning: "The NATS connection was closed permanently.",
  },
  "bucket-under-replicated": {
    level: "warn",
    fields: { bucket: "name", replicas: "replica count" },
    meaning:
      "A bucket in a NATS cluster has fewer than three replicas. Nodes try to add replicas, and `ringcache status` shows what prevents that.",
  },
  "bucket-replicated": {
    level: "info",
    fields: { bucket: "name", replicas: "replica count" },
    meaning: "An under-replicated bucket now has at least three replicas.",
  },
  "nats-old": {
    level: "warn",
    fields: { location, version: "server version", cluster: "name" },
    meaning:
      "In this version of clustered nats-server, two conflicting writes can both succeed. Upgrade nats-server.",
  },
  "watch-retry": {
    level: "debug",
    fields: { bucket: "name", error },
    meaning: "A watch couldn't be resumed; it will be retried.",
  },
  "bucket-lost": {
    level: "error",
    fields: { bucket: "name" },
    meaning: "A bucket in the coordination store lost its data and restarts empty.",
  },
  "table-recalled": {
    level: "info",
    fields: { epoch },
    meaning:
      "The coordination store has no partition map, but this node has a map on disk. That map is restored once a majority of its members are running with their disks.",
  },
  "table-lost": {
    level: "error",
    fields: { epoch },
    meaning:
      "The partition map in the coordination store was lost, deleted or overwritten. This node keeps using it until it is restored; see `table-restored`.",
  },
  "forget-failed": {
    level: "debug",
    fields: { error },
    meaning:
      "Records of departed clients could not be removed from the coordination store. Cleanup is retried later.",
  },
  "table-awaited": {
    level: "warn",
    fields: { epoch },
    meaning:
      "The coordination store lost the partition map. This client uses the last known map until a member restores it.",
  },
  "cluster-replaced": {
    level: "warn",
    fields: { epoch },
    meaning:
      "The coordination store lost the partition map, and no member known to this client remains. The client switches to the new cluster.",
  },
  "table-overheard": {
    level: "info",
    fields: { epoch, from: "member that sent the map" },
    meaning:
      "This node received a newer partition map from a peer while the coordination store is unreachable.",
  },
  "table-restored": {
    level: "warn",
    fields: { epoch },
    meaning: "This node restored the partition map in the coordination store.",
  },
  "restore-waits": {
    level: "error",
    fields: { missing: "missing members" },
    meaning:
      "The cluster doesn't restart yet, because these members have or may have a newer partition map, or still run on another coordination store.",
  },
  "restore-unanswered": {
    level: "debug",
    fields: { error },
    meaning: "The coordination store didn't confirm a write that restores lost state. It will be retried.",
  },
  "table-undone": {
    level: "error",
    fields: {},
    meaning:
      "The restored partition map conflicts with this node's state. The node fences itself and rejoins.",
  },
  "settings-overwritten": {
    level: "error",
    fields: {},
    meaning:
      "The cluster settings were restored because they were unreadable, or because a node created a new cluster while the coordination store was empty.",
  },
  "settings-refused": {
    level: "error",
    fields: { error },
    meaning: "The cluster's settings differ from this node's. Restart this node.",
  },
  "secret-replaced": {
    level: "error",
    fields: {},
    meaning: "This node started while the coordination store was empty and has adopted the cluster's secret.",
  },
  "platform-replaced": {
    level: "error",
    fields: { epoch },
    meaning:
      "This node started while the coordination store was empty and is joining the restored cluster. Writes that it accepted in the meantime are lost.",
  },
  "traces-unavailable": {
    level: "warn",
    fields: { error },
    meaning:
      "OpenTelemetry is set up in this process, but `@opentelemetry/api` can't be imported by ringcache: operations aren't traced.",
  },
  // Servers and peer links.
  "door-failed": {
    level: "error",
    fields: { door: api, err },
    meaning: "A listener failed to accept a connection, for example because file descriptors ran out.",
  },
  "door-full": {
    level: "warn",
    fields: {
      door: api,
      connectionsMax: "connection limit",
      refused: "count since the last line",
    },
    meaning:
      "The connection limit was reached, so new clients are refused or idle ones closed. Raise `ulimit -n` or look for a connection leak. Logged at most once a minute.",
  },
  "tls-failed": {
    level: "warn",
    fields: {
      door: api,
      failures: "connections since the last line",
      address: "address of the last client",
      error,
    },
    meaning:
      "TLS handshakes are failing: clients use plain text, don't trust this node's certificate, or lack a trusted client certificate. Logged at most once a minute.",
  },
  "tracking-ended": {
    level: "warn",
    fields: { error: "why" },
    meaning: "CLIENT TRACKING was interrupted. The clients that used it were disconnected.",
  },
  "notifications-ended": {
    level: "warn",
    fields: { error: "why" },
    meaning: "Keyspace notifications (`--notify`) have stopped until the next client subscribes.",
  },
  "subscribers-disconnected": {
    level: "warn",
    fields: { clients: "number of clients" },
    meaning:
      "Messages or keyspace notifications may have been lost, because a node failed or fell too far behind. The affected subscribers were disconnected.",
  },
  "pubsub-dropped": {
    level: "warn",
    fields: { peer: "the node whose subscribers miss messages" },
    meaning:
      "A node with subscribers is not accepting published messages, and its queue is full. Further messages for it are dropped until it responds.",
  },
  "redis-refused": {
    level: "warn",
    fields: {
      kind: "`command`, `database`, `script` or `limit`",
      command: "its name, if known",
      reason: "excerpt of the error reply",
    },
    meaning: "A Redis request was unsupported or exceeded a limit. Logged once per command and reason.",
  },
  "script-notice": {
    level: "info",
    fields: { sha: "the script's SHA-1", text: "the first 1,024 bytes of its message" },
    meaning:
      "A Lua script called `redis.log` with `LOG_NOTICE`. The script chooses the text, which may contain data.",
  },
  "script-warning": {
    level: "warn",
    fields: { sha: "the script's SHA-1", text: "the first 1,024 bytes of its message" },
    meaning:
      "A Lua script called `redis.log` with `LOG_WARNING`. The script chooses the text, which may contain data.",
  },
  "redis-http": {
    level: "warn",
    fields: { client: "client ID" },
    meaning: "The Redis port received an HTTP request, possibly from a browser, and closed the connection.",
  },
  "buffers-full": {
    level: "warn",
    fields: {
      closed: "clients disconnected since the last line",
      bytes: "bytes used by the last client",
      maxBuffersBytes: "the limit",
    },
    meaning:
      "Buffers exceeded `--max-buffers`, so the client using the most was disconnected. Logged at most every 10 s.",
  },
  "redis-output": {
    level: "warn",
    fields: { client: "client ID", unsent: "unread bytes" },
    meaning: "A Redis client was disconnected because it wasn't reading its replies.",
  },
  "link-closed": {
    level: "warn",
    fields: { peer, remote: "`host:port`", code: "error code" },
    meaning: "A peer link was closed after invalid data or a timeout. It will be reopened.",
  },
  "peer-outdated": {
    level: "warn",
    fields: { peer: "its id" },
    meaning:
      "A node's requests were refused, because its release doesn't support the cluster's feature level. It was paused or cut off while the level rose. Upgrade it. Logged at most once a minute.",
  },
  "peer-unknown": {
    level: "warn",
    fields: { peer: "its id" },
    meaning:
      "A node with the cluster secret was refused, because it was not found in this node's coordination store. It probably uses a copy of the store. Logged at most once a minute.",
  },
  stranger: {
    level: "debug",
    fields: { remote: "`host:port`", code: "error code" },
    meaning: "A connection to the peer port was rejected because it lacks the cluster secret.",
  },
} as const satisfies Record<string, LogEventEntry>;

export type LogEvent = keyof typeof logEvents;
