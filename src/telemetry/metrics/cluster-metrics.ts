/** Metrics for partitions and their moves, the node's status in the cluster, and its peer links. */
import { each, flag, type Metric, ofPeers, one } from "./metric.ts";
import { slownessCauses } from "./snapshot.ts";

export const partitionMetrics: readonly Metric[] = [
  {
    name: "ringcache_partitions",
    type: "gauge",
    help: "Partitions on this node. Owner states: opening (not served yet), active, sealed (paused for a handover). Replica (backup) states: complete (can be promoted), filling (syncing).",
    labels: ["role", "state"],
    advice:
      "`opening` and `sealed` are brief. A partition stuck in `opening` is waiting for a lease or your `onOwn` hook; one stuck in `filling` is waiting for its owner. Check both nodes' logs.",
    read: ({ ownedStates, copyStates }) => [
      ...Object.entries(ownedStates).map(([state, value]) => ({ labels: { role: "owner", state }, value })),
      ...Object.entries(copyStates).map(([state, value]) => ({ labels: { role: "backup", state }, value })),
    ],
  },
  {
    name: "ringcache_hook_running_seconds",
    type: "gauge",
    help: "How long the current call of `onOwn` or `onRelease` has been running; 0 if there is none.",
    labels: ["hook"],
    advice: "Beyond the request deadline, requests for the hook's partitions time out.",
    read: ({ hooks }) =>
      Object.entries(hooks.runningMs).map(([hook, ms]) => ({ labels: { hook }, value: ms / 1_000 })),
  },
  {
    name: "ringcache_hook_failures_total",
    type: "counter",
    help: "Calls of `onOwn` or `onRelease` that threw.",
    labels: ["hook"],
    advice: "See `hook-failed` in the log.",
    read: ({ hooks }) => Object.entries(hooks.failures).map(([hook, value]) => ({ labels: { hook }, value })),
  },
  {
    name: "ringcache_partitions_lost_total",
    type: "counter",
    help: "Partitions that restarted empty on this node because no replica survived.",
    labels: [],
    advice:
      "The application must load the lost entries again. Find out why the nodes failed, and review `--backups` and `--zone`.",
    read: ({ partitionsLost }) => one(partitionsLost),
  },
  {
    name: "ringcache_failovers_total",
    type: "counter",
    help: "Replicas on this node that were promoted after their owner died.",
    labels: [],
    advice: "",
    read: ({ moves }) => one(moves.failovers),
  },
  {
    name: "ringcache_handoffs_total",
    type: "counter",
    help: "Partition handovers from this node, completed or cancelled.",
    labels: ["outcome"],
    advice:
      "Repeated `called_off` means that the target is slow or the coordination store is unavailable; see `handover-retry` in the log.",
    read: ({ moves }) =>
      each("outcome", { completed: moves.handedOver, called_off: moves.handoffsCalledOff }),
  },
  {
    name: "ringcache_handoff_duration_seconds",
    type: "histogram",
    help: "Duration of completed handovers, from assignment to change of owner, including the data transfer.",
    labels: [],
    advice: "The duration grows with the size of a partition, so it falls with a higher partition count.",
    read: ({ moves }) => one(moves.handoff),
  },
  {
    name: "ringcache_handoff_sealed_seconds",
    type: "histogram",
    help: "Time for which a handover blocked operations, including cancelled handovers.",
    labels: [],
    advice:
      "Normally milliseconds. Includes flushing writes to replicas, your `onRelease` hook and one write to the coordination store.",
    read: ({ moves }) => one(moves.sealed),
  },
  {
    name: "ringcache_copies_total",
    type: "counter",
    help: "Replica syncs from this node to other nodes, by outcome.",
    labels: ["outcome"],
    advice:
      "Repeated `failed` means that the target is unreachable or overloaded; `fill-retry` in the log names the target.",
    read: ({ moves }) => each("outcome", { completed: moves.copied, failed: moves.copiesFailed }),
  },
  {
    name: "ringcache_copy_duration_seconds",
    type: "histogram",
    help: "Duration of a replica sync.",
    labels: [],
    advice:
      "Under client load, syncs use at most half of a node's time. Until the syncs finish, another failure may lose entries.",
    read: ({ moves }) => one(moves.copy),
  },
  {
    name: "ringcache_copy_sent_bytes_total",
    type: "counter",
    help: "Bytes sent for replica syncs.",
    labels: [],
    advice: "Rises when nodes join or leave. Otherwise, check the log for flapping nodes.",
    read: ({ copyBytesSent }) => one(copyBytesSent),
  },
  {
    name: "ringcache_copy_received_bytes_total",
    type: "counter",
    help: "Bytes received for replica syncs.",
    labels: [],
    advice: "",
    read: ({ copyBytesReceived }) => one(copyBytesReceived),
  },
];

export const livenessMetrics: readonly Metric[] = [
  {
    name: "ringcache_node_info",
    type: "gauge",
    help: "Always 1. `platform` is the cluster name.",
    labels: ["node", "platform", "release"],
    advice: "Use it to map `instance` to a node ID. Two releases indicate an upgrade in progress.",
    read: ({ node, platform, release }) => [{ labels: { node, platform, release }, value: 1 }],
  },
  {
    name: "ringcache_feature_level",
    type: "gauge",
    help: "The feature level that the cluster uses, and the highest that this node supports.",
    labels: ["level"],
    advice:
      "`used` rises to `known` an hour after the last older node has left. If it doesn't, run `ringcache upgrade` to see why.",
    read: ({ featureLevels }) => each("level", featureLevels),
  },
  {
    name: "ringcache_ready",
    type: "gauge",
    help: "Whether GET /ready would return 200.",
    labels: [],
    advice:
      "0 during startup, initial rebalancing and replication, and shutdown, or while both the node's store lease and its peer leases are expired.",
    read: ({ ready }) => flag(ready),
  },
  {
    name: "ringcache_coordination_connected",
    type: "gauge",
    help: "Whether this node is connected to the coordination store.",
    labels: [],
    advice: "",
    read: ({ isConnected }) => flag(isConnected),
  },
  {
    name: "ringcache_coordination_storing",
    type: "gauge",
    help: "Whether the coordination store accepts this node's writes while it is connected.",
    labels: [],
    advice:
      "If 0, check the store's free space, permissions and limits. The log event `store-refuses` has the error.",
    read: ({ isStoring }) => flag(isStoring),
  },
  {
    name: "ringcache_settings_differ",
    type: "gauge",
    help: "Whether an option that must match on all members has different values.",
    labels: ["setting"],
    advice: "",
    read: ({ differingSettings }) =>
      Object.entries(differingSettings).map(([setting, differs]) => ({
        labels: { setting },
        value: differs ? 1 : 0,
      })),
  },
  {
    name: "ringcache_warnings",
    type: "gauge",
    help: "Current warnings of this node.",
    labels: [],
    advice: "",
    read: ({ warnings }) => one(warnings),
  },
  {
    name: "ringcache_stalled_seconds_total",
    type: "counter",
    help: "Estimated time for which this node's thread couldn't run.",
    labels: [],
    advice: "",
    read: ({ slowness }) => one(slowness.stalledMs / 1_000),
  },
  {
    name: "ringcache_slow_member",
    type: "gauge",
    help: "Whether this node's stalls delay others, by likely cause: `cpu_limit`, `event_loop` or `paused`.",
    labels: ["cause"],
    advice: "",
    read: ({ slowness }) =>
      slownessCauses.map((cause) => ({ labels: { cause }, value: cause === slowness.cause ? 1 : 0 })),
  },
  {
    name: "ringcache_certificate_remaining_seconds",
    type: "gauge",
    help: "Time until the next certificate in each TLS file expires. Negative afterwards.",
    labels: ["file"],
    advice: "",
    read: ({ certificatesRemainingMs }) =>
      Object.entries(certificatesRemainingMs).map(([file, ms]) => ({
        labels: { file },
        value: Math.round(ms / 1_000),
      })),
  },
  {
    name: "ringcache_lease_age_seconds",
    type: "gauge",
    help: "Time since this node's lease was last renewed.",
    labels: [],
    advice:
      "Above one heartbeat (1 s), the coordination store or this process is slow. Past the lease duration, the node may be declared dead.",
    read: ({ leaseAgeMs }) => (leaseAgeMs === null ? [] : one(leaseAgeMs / 1_000)),
  },
  {
    name: "ringcache_lease_duration_seconds",
    type: "gauge",
    help: "Lease duration (--lease).",
    labels: [],
    advice: "",
    read: ({ leaseMs }) => one(leaseMs / 1_000),
  },
  {
    name: "ringcache_table_epoch",
    type: "gauge",
    help: "Epoch of this node's latest partition map.",
    labels: [],
    advice: "Should match on all nodes. Constant growth indicates a node that keeps joining and leaving.",
    read: ({ epoch }) => one(epoch),
  },
  {
    name: "ringcache_coordinator",
    type: "gauge",
    help: "Whether this node is the coordinator.",
    labels: [],
    advice: "",
    read: ({ isCoordinator }) => flag(isCoordinator),
  },
  {
    name: "ringcache_cluster_members",
    type: "gauge",
    help: "Live members in this node's partition map.",
    labels: [],
    advice: "Should equal the number of members that you run.",
    read: ({ cluster }) => one(cluster.members),
  },
  {
    name: "ringcache_cluster_clients",
    type: "gauge",
    help: "Client nodes known to this node.",
    labels: [],
    advice: "Should equal the number of client nodes that you run.",
    read: ({ cluster }) => one(cluster.clients),
  },
  {
    name: "ringcache_suspected_addresses",
    type: "gauge",
    help: "Live nodes, admitted or refused, that are unreachable at their advertised addresses.",
    labels: [],
    advice: "",
    read: ({ suspectedAddresses }) => one(suspectedAddresses),
  },
  {
    name: "ringcache_cluster_under_replicated_partitions",
    type: "gauge",
    help: "Under-replicated partitions, according to this node.",
    labels: [],
    advice: "Expected after a failure. If it persists, check `ringcache_copies_total` and the owners' logs.",
    read: ({ cluster }) => one(cluster.underReplicated),
  },
  {
    name: "ringcache_cluster_unowned_partitions",
    type: "gauge",
    help: "Partitions without a live owner, according to this node.",
    labels: [],
    advice: "Operations on these partitions wait or time out. Expected for up to one lease after a failure.",
    read: ({ cluster }) => one(cluster.unowned),
  },
  {
    name: "ringcache_cluster_moving_partitions",
    type: "gauge",
    help: "Partitions moving to a new owner, according to this node.",
    labels: [],
    advice: "Expected while nodes join or leave. If it persists, check `ringcache_handoffs_total`.",
    read: ({ cluster }) => one(cluster.moving),
  },
];

export const linkMetrics: readonly Metric[] = [
  {
    name: "ringcache_clock_skew_seconds",
    type: "gauge",
    help: "How far the peer's wall clock is ahead, measured by pings.",
    labels: ["peer"],
    advice: "",
    read: ({ clocksAheadMs }) =>
      Object.entries(clocksAheadMs).map(([peer, aheadMs]) => ({ labels: { peer }, value: aheadMs / 1_000 })),
  },
  {
    name: "ringcache_peer_up",
    type: "gauge",
    help: "Whether this node's link to the peer is open.",
    labels: ["peer"],
    advice: "",
    read: (snapshot) => ofPeers(snapshot, ({ up }) => (up ? 1 : 0)),
  },
  {
    name: "ringcache_peer_calls_in_flight",
    type: "gauge",
    help: "In-flight calls to the peer.",
    labels: ["peer"],
    advice: "Grows when the peer is slow, up to 65,536.",
    read: (snapshot) => ofPeers(snapshot, ({ inFlight }) => inFlight),
  },
  {
    name: "ringcache_peer_requests_in_flight",
    type: "gauge",
    help: "Pending requests from the peer.",
    labels: ["peer"],
    advice: "Grows when this node is slow.",
    read: (snapshot) => ofPeers(snapshot, ({ inFlightIncoming }) => inFlightIncoming),
  },
  {
    name: "ringcache_peer_queued_bytes",
    type: "gauge",
    help: "Bytes queued for sending to the peer.",
    labels: ["peer"],
    advice: "Grows if the network or the peer is slow. Calls are rejected at 64 MiB.",
    read: (snapshot) => ofPeers(snapshot, ({ queuedBytes }) => queuedBytes),
  },
  {
    name: "ringcache_peer_sent_bytes_total",
    type: "counter",
    help: "Bytes sent to the peer, including replica syncs.",
    labels: ["peer"],
    advice: "",
    read: (snapshot) => ofPeers(snapshot, ({ bytesOut }) => bytesOut),
  },
  {
    name: "ringcache_peer_sent_messages_total",
    type: "counter",
    help: "Socket writes to the peer. Operations, replies and replication of one tick share a write.",
    labels: ["peer"],
    advice:
      "A message costs as much CPU time as dozens of operations, so fewer messages per operation mean less CPU time.",
    read: (snapshot) => ofPeers(snapshot, ({ messagesOut }) => messagesOut),
  },
  {
    name: "ringcache_peer_received_bytes_total",
    type: "counter",
    help: "Bytes received from the peer.",
    labels: ["peer"],
    advice: "",
    read: (snapshot) => ofPeers(snapshot, ({ bytesIn }) => bytesIn),
  },
  {
    name: "ringcache_peer_call_errors_total",
    type: "counter",
    help: "Calls to the peer that failed without a reply.",
    labels: ["peer"],
    advice:
      "Operations are retried, so clients may be unaffected. A burst means that the peer is dead, stalled or unreachable.",
    read: (snapshot) => ofPeers(snapshot, ({ failedCalls }) => failedCalls),
  },
  {
    name: "ringcache_peer_link_losses_total",
    type: "counter",
    help: "Links to the peer that were lost.",
    labels: ["peer"],
    advice: "Unless the peer restarted, check the network.",
    read: (snapshot) => ofPeers(snapshot, ({ lostLinks }) => lostLinks),
  },
];
