/** Metrics for operations and stored data. */
import { countOf } from "./histogram.ts";
import { each, type Metric, one } from "./metric.ts";
import { namespacesMax, otherNamespaces } from "./namespaces.ts";
import { apis, operationKinds, outcomes, paths, sampleShare } from "./operations.ts";

export const operationMetrics: readonly Metric[] = [
  {
    name: "ringcache_operations_total",
    type: "counter",
    help: "Operations from this node's clients, wherever they were executed, by API and outcome.",
    labels: ["door", "operation", "outcome"],
    advice:
      "Any `outcome` other than `ok` is an [error](errors.md) returned to a client. `deadline_exceeded` and `link_lost` indicate failures of nodes or of the coordination store, and `overloaded` indicates excess load.",
    read: ({ operations }) =>
      apis.flatMap((api, i) =>
        operationKinds.flatMap((operation, kind) =>
          kind === 0
            ? []
            : outcomes.map((outcome, j) => ({
                labels: { door: api, operation, outcome },
                value: operations.counts[i]![kind]![j]!,
              })),
        ),
      ),
  },
  {
    name: "ringcache_operation_duration_seconds",
    type: "histogram",
    help: `Operation latency by path: local (executed immediately; 1 in ${sampleShare} is sampled, with weight ${sampleShare}), replicated (executed here and waited for replicas), routed (executed elsewhere, or waited for its partition).`,
    labels: ["door", "path"],
    advice:
      "If `local` rises, check event loop lag. `replicated` reflects the slowest replica. `routed` reflects the owner, the network and partition moves.",
    read: ({ operations }) =>
      apis.flatMap((api, i) =>
        paths.map((path, j) => ({ labels: { door: api, path }, value: operations.latency[i]![j]! })),
      ),
  },
  {
    name: "ringcache_library_reads_total",
    type: "counter",
    help: "Library reads by what answered them: this process's `near` cache, a partition that it is the `owner` of, its `replica`, or a `remote` owner.",
    labels: ["source"],
    advice:
      "Only `remote` reads need a message. With n nodes, expect a share of `(backups + 1) / n` of the reads to need no message; a much lower share means that keys change often.",
    read: ({ reads }) => Object.entries(reads).map(([source, value]) => ({ labels: { source }, value })),
  },
  {
    name: "ringcache_peer_operations_total",
    type: "counter",
    help: "Operations forwarded by other nodes and executed here.",
    labels: ["operation"],
    advice:
      "Behind a load balancer, most operations are forwarded. A node far above the others owns a hot key.",
    read: ({ operations }) =>
      operationKinds.flatMap((operation, kind) =>
        kind === 0 ? [] : [{ labels: { operation }, value: operations.forPeers[kind]! }],
      ),
  },
  {
    name: "ringcache_hits_total",
    type: "counter",
    help: "Successful key lookups on this node, as an owner or a replica.",
    labels: [],
    advice:
      "`hits / (hits + misses)` is the hit ratio. If it falls while evictions rise, the cache is too small for the working set.",
    read: ({ hits }) => one(hits),
  },
  {
    name: "ringcache_misses_total",
    type: "counter",
    help: "Lookups of missing keys on this node, as an owner or a replica.",
    labels: [],
    advice: "High after partitions are lost, until the cache is warm again.",
    read: ({ misses }) => one(misses),
  },
  {
    name: "ringcache_waiting_operations",
    type: "gauge",
    help: "Operations waiting for a partition that is moving, activating or without a serving owner.",
    labels: [],
    advice:
      "If it stays above 0, check `ringcache_cluster_unowned_partitions`, the lease and the connection to the coordination store.",
    read: ({ waiting }) => one(waiting),
  },
];

/** The application chooses these label values, so their number is limited to {@link namespacesMax}. */
export const namespaceMetrics: readonly Metric[] = [
  {
    name: "ringcache_namespace_reads_total",
    type: "counter",
    help: `Library reads in this process, by namespace. "" is the root cache, a nested namespace counts under its root, and "${otherNamespaces}" groups the application's namespaces after the first ${namespacesMax}.`,
    labels: ["namespace", "outcome"],
    advice:
      "A low share of `hit` means that the TTL is too short or keys are rarely reused. Many `stale` reads indicate a slow or failing factory.",
    read: ({ namespaces }) =>
      namespaces.flatMap(({ namespace, hits, stale, misses }) =>
        Object.entries({ hit: hits, stale, miss: misses }).map(([outcome, value]) => ({
          labels: { namespace, outcome },
          value,
        })),
      ),
  },
  {
    name: "ringcache_namespace_near_hits_total",
    type: "counter",
    help: "Hits in this process that its near cache served, by namespace.",
    labels: ["namespace"],
    advice:
      "A low share of the namespace's hits means that its values change often or `near.maxMemory` is too small.",
    read: ({ namespaces }) =>
      namespaces.map(({ namespace, nearHits }) => ({ labels: { namespace }, value: nearHits })),
  },
  {
    name: "ringcache_namespace_loads_total",
    type: "counter",
    help: "Factory calls by `getOrSet` and `getOrSetMany` in this process, by outcome.",
    labels: ["namespace", "outcome"],
    advice:
      "This is the load on your backend. For `failed`, check your application's errors. For `unstored`, see `values-unstored` in the log.",
    read: ({ namespaces }) =>
      namespaces.flatMap(({ namespace, loads, failedLoads, unstored }) =>
        Object.entries({ made: loads - failedLoads - unstored, failed: failedLoads, unstored }).map(
          ([outcome, value]) => ({ labels: { namespace, outcome }, value }),
        ),
      ),
  },
  {
    name: "ringcache_namespace_waits_total",
    type: "counter",
    help: "Reads in this process that waited for another caller's load.",
    labels: ["namespace"],
    advice: "Each wait saved a factory call. If waits grow faster than reads, factories have slowed down.",
    read: ({ namespaces }) =>
      namespaces.map(({ namespace, waits }) => ({ labels: { namespace }, value: waits })),
  },
  {
    name: "ringcache_namespace_load_duration_seconds",
    type: "histogram",
    help: "Duration of factory calls in this process, including those that failed.",
    labels: ["namespace"],
    advice: "If one process is slower than the others, check its connection pool.",
    read: ({ namespaces }) =>
      namespaces.flatMap(({ namespace, loadDurations: value }) =>
        countOf(value) === 0 ? [] : [{ labels: { namespace }, value }],
      ),
  },
  {
    name: "ringcache_lock_wait_seconds",
    type: "histogram",
    help: "Time that `lock` and `withLock` waited in this process, by outcome: `acquired`, or `missed` if the lock stayed held or the call failed.",
    labels: ["namespace", "outcome"],
    advice: "Long waits mean that the work under a lock is slow, or that one name covers too much.",
    read: ({ namespaces }) =>
      namespaces.flatMap(({ namespace, acquiredLocks: acquired, missedLocks: missed }) =>
        countOf(acquired) + countOf(missed) === 0
          ? []
          : Object.entries({ acquired, missed }).map(([outcome, value]) => ({
              labels: { namespace, outcome },
              value,
            })),
      ),
  },
  {
    name: "ringcache_rate_limit_calls_total",
    type: "counter",
    help: `Rate-limited calls in this process, by the limit's name and outcome. "${otherNamespaces}" groups the names after the first ${namespacesMax}.`,
    labels: ["limit", "outcome"],
    advice:
      "Many `denied` calls mean abuse, or a limit that is too low. An express-rate-limit limiter is counted only if its `limit` is a positive number.",
    read: ({ limits }) =>
      limits.flatMap(({ name, allowed, denied }) =>
        Object.entries({ allowed, denied }).map(([outcome, value]) => ({
          labels: { limit: name, outcome },
          value,
        })),
      ),
  },
];

export const storageMetrics: readonly Metric[] = [
  {
    name: "ringcache_entries",
    type: "gauge",
    help: "Entries on this node, in owned partitions and in replicas.",
    labels: ["role"],
    advice: "",
    read: ({ owned, backup: replica }) => each("role", { owner: owned.entries, backup: replica.entries }),
  },
  {
    name: "ringcache_entry_memory_bytes",
    type: "gauge",
    help: "Memory used by entries and their index.",
    labels: ["role"],
    advice:
      "Should be similar on all nodes. A node that uses more memory in the role `backup` than the other nodes owns fewer partitions.",
    read: ({ owned, backup: replica }) => each("role", { owner: owned.sizeBytes, backup: replica.sizeBytes }),
  },
  {
    name: "ringcache_memory_used_bytes",
    type: "gauge",
    help: "Memory counted against --max-memory.",
    labels: [],
    advice: "A full cache is normal. With `--eviction none`, writes are rejected at the limit.",
    read: ({ memoryBytes }) => one(memoryBytes),
  },
  {
    name: "ringcache_memory_limit_bytes",
    type: "gauge",
    help: "Memory limit for entries (--max-memory).",
    labels: [],
    advice: "",
    read: ({ memoryMaxBytes }) => one(memoryMaxBytes),
  },
  {
    name: "ringcache_memory_exempt_bytes",
    type: "gauge",
    help: "Memory used by entries that are exempt from eviction, including replicas.",
    labels: [],
    advice:
      "At half of `ringcache_memory_limit_bytes`, writes that add exempt data are rejected, unless `--eviction` is `none`.",
    read: ({ exemptBytes }) => one(exemptBytes),
  },
  {
    name: "ringcache_buffers_used_bytes",
    type: "gauge",
    help: "Memory used by incoming requests, pending replies and queues.",
    labels: [],
    advice: "Normally a few megabytes. Near the limit, look for slow readers or very large requests.",
    read: ({ buffersBytes }) => one(buffersBytes),
  },
  {
    name: "ringcache_buffers_limit_bytes",
    type: "gauge",
    help: "Memory limit for buffers (--max-buffers).",
    labels: [],
    advice: "",
    read: ({ buffersMaxBytes }) => one(buffersMaxBytes),
  },
  {
    name: "ringcache_buffers_clients_closed_total",
    type: "counter",
    help: "Clients disconnected because buffers exceeded --max-buffers.",
    labels: [],
    advice: "Look for slow readers or raise `--max-buffers`. See `buffers-full` in the log.",
    read: ({ clientsClosed }) => one(clientsClosed),
  },
  {
    name: "ringcache_buffers_requests_refused_total",
    type: "counter",
    help: "Requests rejected because they or their replies didn't fit in --max-buffers.",
    labels: [],
    advice: "Clients receive `OVERLOADED` and can retry.",
    read: ({ requestsRefused }) => one(requestsRefused),
  },
  {
    name: "ringcache_evictions_total",
    type: "counter",
    help: "Entries evicted from this node's partitions because of memory pressure here or on a replica.",
    labels: [],
    advice: "Add memory or nodes if the hit ratio suffers.",
    read: ({ evicted }) => one(evicted),
  },
  {
    name: "ringcache_expirations_total",
    type: "counter",
    help: "Entries removed from this node's partitions because their TTL expired.",
    labels: [],
    advice: "",
    read: ({ expired }) => one(expired),
  },
];
