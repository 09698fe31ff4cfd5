/** Decides which log events an application without a logger must hear of: those that need its operator. */
import type { LogFields } from "./log.ts";
import type { LogEvent } from "./log-events.ts";

export interface LastingFault {
  /** The code of the process warning. */
  readonly code: `RINGCACHE_${"CLUSTER" | "DATA" | "INTERNAL" | "MEMORY" | "OPTION" | "REDIS" | "STORE"}`;
  /** Absent if the message has one. */
  readonly remedy?: string;
  /** The fault counts only if this event doesn't follow soon. If that is the same event, it then lists no `members`. */
  readonly endsWith?: LogEvent;
  /** The fault counts only if it keeps being logged, at intervals of at most this. */
  readonly recursWithinMs?: number;
}

/** The cluster recovers by itself, or another event follows. */
type Transient =
  | `${"heartbeat" | "leave" | "resign" | "declare-dead"}-unanswered`
  | `table-${"refused" | "unreadable" | "lost" | "awaited" | "restored" | "undone"}`
  | "ready-incomplete"
  | "start-waits"
  | "id-waits"
  | "node-died"
  | "peer-process-gone"
  | "partitions-promoted"
  | "fenced"
  | "member-unreadable"
  | "journal-not-kept"
  | "bucket-lost"
  | "cluster-replaced"
  | "settings-overwritten"
  | "secret-replaced"
  | "link-closed"
  | "tracking-ended"
  | "subscribers-disconnected"
  | "pubsub-dropped"
  | "log-dropped";

/** The code that logs it emits a warning of its own, or the caller or the refused node gets an error. */
type ReportedOtherwise =
  | "queries-bypassed"
  | "queries-degraded"
  | "join-failed"
  | "join-refused"
  | "member-refused"
  | "outsider"
  | "founder-yields"
  | "thread-failed"
  | "thread-unavailable"
  | "writes-unconfirmed"
  | "save-failed"
  | "flush-incomplete"
  | "redis-port-failed"
  | "folder-unavailable"
  | "partitions-awaited"
  | "partitions-orphaned"
  | "entries-salvaged"
  | "auth-failed"
  | "redis-refused"
  | "redis-http";

/** Normal in a supported setup, such as a transaction pooler, or a restart of a cache without a disk. */
type Expected = "presence-unknown" | "partitions-lost" | "members-lost" | "script-warning";

type OnlyInServers =
  | "protected"
  | "sign-out-untold"
  | "stop-timeout"
  | "killed"
  | "defect"
  | "redis-cluster-auto"
  | "dev-in-memory"
  | "notifications-ended";

type FaultEvent = Exclude<
  LogFields<"warn" | "error">["event"],
  Transient | ReportedOtherwise | Expected | OnlyInServers
>;

/** Longer than the longest backoff. */
const retried = { recursWithinMs: 15_000 };
const loggedEachMinute = { recursWithinMs: 70_000 };

const bug = { code: "RINGCACHE_INTERNAL", remedy: "This is a bug in ringcache. Please report it." } as const;
const network = {
  code: "RINGCACHE_CLUSTER",
  remedy: "Check advertiseHost and the firewalls between the processes.",
} as const;
const silence = {
  code: "RINGCACHE_CLUSTER",
  remedy: "Check whether a process is overloaded or paused, then advertiseHost and the firewalls.",
} as const;
const store = {
  code: "RINGCACHE_STORE",
  remedy: "Check that the coordination store is running and accepts this process.",
} as const;
const restart = {
  code: "RINGCACHE_STORE",
  remedy: "Check the coordination store, and restart this process.",
} as const;
const disk = {
  code: "RINGCACHE_DATA",
  remedy: "Check the health and the free space of the data folder's disk.",
} as const;
const memory = { code: "RINGCACHE_MEMORY", remedy: "Raise maxMemory, or add a process." } as const;
const descriptors = {
  code: "RINGCACHE_REDIS",
  remedy: "Raise `ulimit -n`, or look for a connection leak.",
} as const;
const replies = { code: "RINGCACHE_REDIS", remedy: "Send fewer or smaller commands at once." } as const;
const thrown = {
  code: "RINGCACHE_OPTION",
  remedy: "Handle the error in that function, which is not called again for it.",
} as const;

/** A new event of level `warn` or `error` doesn't compile until it is listed here or in one of the types above. */
export const lastingFaults: Partial<Record<LogEvent, LastingFault>> = {
  "defect-survived": bug,
  "writes-missing": bug,
  "transfer-invalid": { ...bug, ...retried },
  "copy-missing": { code: "RINGCACHE_DATA" },
  "unsaved-entries-lost": { code: "RINGCACHE_DATA" },
  "platform-replaced": { code: "RINGCACHE_DATA" },
  "drain-incomplete": { code: "RINGCACHE_DATA" },
  "disk-failed": disk,
  "disk-stalled": disk,
  "checkpoint-damaged": disk,
  "journal-damaged": disk,
  "salvage-failed": disk,
  "entries-discarded": disk,
  "restore-waits": { code: "RINGCACHE_DATA", ...loggedEachMinute },
  "memory-exceeded": memory,
  "replica-refused": memory,
  "exempt-memory-low": { code: "RINGCACHE_MEMORY" },
  "counters-evicted": { code: "RINGCACHE_MEMORY" },
  "address-suspected": network,
  "advertised-silent": network,
  isolated: silence,
  "fenced-again": silence,
  unreachable: { ...silence, endsWith: "unreachable" },
  "handover-retry": { ...silence, ...retried },
  "fill-retry": { ...silence, ...retried },
  "open-retry": { ...silence, ...retried },
  "values-unstored": {
    code: "RINGCACHE_CLUSTER",
    remedy: "See the warnings of cache.status().",
    ...loggedEachMinute,
  },
  "tls-failed": {
    code: "RINGCACHE_CLUSTER",
    remedy: "Check the certificates of all processes.",
    ...loggedEachMinute,
  },
  "peer-outdated": { code: "RINGCACHE_CLUSTER", ...loggedEachMinute },
  "peer-unknown": { code: "RINGCACHE_CLUSTER", ...loggedEachMinute },
  "clocks-differ": { code: "RINGCACHE_CLUSTER", endsWith: "clocks-differ" },
  "node-slow": { code: "RINGCACHE_CLUSTER" },
  removed: { code: "RINGCACHE_CLUSTER" },
  "settings-differ": { code: "RINGCACHE_CLUSTER", endsWith: "settings-agree" },
  "settings-refused": { code: "RINGCACHE_CLUSTER" },
  "store-disconnected": { ...store, endsWith: "store-reconnected" },
  "nats-disconnected": { ...store, endsWith: "nats-reconnected" },
  "store-refuses": { ...store, endsWith: "store-takes" },
  "nats-error": { ...store, ...retried },
  "rejoin-failed": { ...store, ...retried },
  "plan-failed": { ...store, ...retried },
  "publish-failed": { ...store, ...retried },
  "nats-closed": restart,
  "members-watch-ended": restart,
  "table-watch-ended": restart,
  "store-copy": { code: "RINGCACHE_STORE" },
  "store-published": { code: "RINGCACHE_STORE" },
  "backup-denied": { code: "RINGCACHE_STORE" },
  "nats-old": { code: "RINGCACHE_STORE" },
  "bucket-under-replicated": {
    code: "RINGCACHE_STORE",
    remedy: "See the warnings of cache.status().",
    endsWith: "bucket-replicated",
  },
  "file-refused": {
    code: "RINGCACHE_OPTION",
    remedy: "Correct the file before the next start.",
    endsWith: "file-reloaded",
  },
  "certificate-expiring": { code: "RINGCACHE_OPTION" },
  "traces-unavailable": { code: "RINGCACHE_OPTION", remedy: "Install @opentelemetry/api beside ringcache." },
  "hook-slow": { code: "RINGCACHE_OPTION", remedy: "Do long work outside the hook." },
  "hook-failed": { code: "RINGCACHE_OPTION" },
  "hook-skipped": {
    code: "RINGCACHE_DATA",
    remedy: "To save all entries, use cache.entries({ backup: partition }).",
  },
  "load-abandoned": { code: "RINGCACHE_OPTION", remedy: "It tries again with a backoff." },
  "loop-blocked": {
    code: "RINGCACHE_OPTION",
    remedy: "Split the work or move it to a worker thread, or set leaseMs to twice that time on all members.",
  },
  "handler-slow": { code: "RINGCACHE_DATA", remedy: "Shorten the handlers, or raise requestDeadlineMs." },
  "handler-stuck": { code: "RINGCACHE_OPTION", remedy: "Give whatever it awaits a timeout." },
  "release-incomplete": { code: "RINGCACHE_DATA" },
  "listener-failed": thrown,
  "door-failed": descriptors,
  "door-full": descriptors,
  "buffers-full": replies,
  "redis-output": replies,
} satisfies Record<FaultEvent, LastingFault>;
