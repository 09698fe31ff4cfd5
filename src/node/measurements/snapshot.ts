/** Collects a snapshot of a node's state and counters. It only reads them; the counting happens elsewhere. */

import type { Runtime } from "../../base/runtime.ts";
import { thisRelease } from "../../config/release.ts";
import type { BufferBudget } from "../../net/buffer-budget.ts";
import type { StatusReport } from "../../reports/report.ts";
import type { UnsavedReport } from "../../reports/unsaved-report.ts";
import { livingMembers } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import type { Namespaces } from "../../telemetry/metrics/namespaces.ts";
import { OperationCounters } from "../../telemetry/metrics/operations.ts";
import type { NodeSnapshot } from "../../telemetry/metrics/snapshot.ts";
import type { NearReader } from "../near/near-reader.ts";
import type { Readers } from "../near/readers.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Stores } from "../partition/stores.ts";
import type { CacheHost } from "../partition-host/cache-host.ts";
import type { Persistence } from "../persistence/persistence.ts";
import type { Router } from "../routing/router.ts";
import type { CertificateWatch } from "./certificate-watch.ts";
import type { SlownessWatch } from "./slowness-watch.ts";

/** The node's components, apart from the ring, that reports read from. */
export interface CountedParts {
  readonly partitions: Partitions;
  readonly router: Router;
  readonly host: CacheHost;
  readonly stores: Stores;
  readonly budget: BufferBudget;
  /** Undefined if the node doesn't persist data. */
  readonly persistence: Persistence | undefined;
  /** Undefined if nothing is counted. */
  readonly counters: OperationCounters | undefined;
  readonly namespaces: Namespaces;
  readonly readers: Readers;
  /** Undefined if the node has no near cache. */
  readonly near: NearReader | undefined;
  readonly certificates: CertificateWatch;
  readonly slowness: SlownessWatch;
  fileWarnings(): readonly string[];
  unsaved(): readonly UnsavedReport[];
}

interface Node {
  readonly nodeId: string;
  readonly ready: boolean;
  readonly ring: Ring;
  status(): StatusReport;
}

export function snapshotOf(node: Node, parts: CountedParts, runtime: Runtime): NodeSnapshot {
  const { ring, nodeId, ready } = node;
  const { partitions, host, router, stores, counters, namespaces, budget, persistence, readers, near } =
    parts;
  const { map } = ring;
  const {
    leaseAgeMs,
    owned: ownedStates,
    moves,
    hooks,
    isStoring,
    differing,
    clocksAheadMs,
    suspectedAddresses,
  } = ring.inside();
  const totals = partitions.totals();
  const { namespaces: namespaceReadings, limits } = namespaces.read();
  const nearHits = namespaceReadings.reduce((sum, reading) => sum + reading.nearHits, 0);
  const { complete, filling, entries, sizeBytes } = host.replicaStats();
  const status = node.status();
  const unsaved = parts.unsaved();
  return {
    node: nodeId,
    platform: ring.config.platform,
    incarnation: ring.incarnation,
    atMs: runtime.monotonicMs(),
    ready,
    isCoordinator: ring.coordinator === nodeId,
    isConnected: ring.coordination.status === "connected",
    isStoring,
    differingSettings: differing,
    clocksAheadMs,
    suspectedAddresses,
    warnings: status.warnings.length,
    certificatesRemainingMs: parts.certificates.remainingMs(),
    slowness: parts.slowness.read(),
    featureLevels: { known: thisRelease.level, used: ring.featureLevel },
    release: thisRelease.release,
    epoch: map.epoch,
    leaseAgeMs: Number.isFinite(leaseAgeMs) ? leaseAgeMs : null,
    leaseMs: ring.config.leaseMs,
    operations: (counters ?? new OperationCounters(runtime)).read(),
    namespaces: namespaceReadings,
    limits,
    near: { hits: nearHits, invalidations: near?.invalidations ?? 0, ...readers.read() },
    reads: {
      near: nearHits,
      owner: Math.max((counters?.localReads ?? 0) - partitions.replicaReads, 0),
      replica: partitions.replicaReads,
      remote: counters?.remoteReads ?? 0,
    },
    hits: totals.hits,
    misses: totals.misses,
    waiting: router.room.count,
    owned: { entries: totals.entries, sizeBytes: totals.sizeBytes },
    backup: { entries, sizeBytes },
    memoryBytes: stores.memory.usedBytes,
    memoryMaxBytes: stores.memory.limitBytes,
    exemptBytes: stores.memory.exemptBytes,
    unsaved: {
      entries: unsaved.reduce((sum, one) => sum + one.unsaved_entries, 0),
      failing: unsaved.reduce((sum, one) => sum + one.failing_entries, 0),
      ageSeconds: unsaved.reduce((max, one) => Math.max(max, one.oldest_unsaved_seconds), 0),
      sizeBytes: stores.memory.unsavedBytes,
    },
    buffersBytes: budget.heldBytes,
    buffersMaxBytes: budget.sizeBytesMax,
    clientsClosed: budget.closed,
    requestsRefused: budget.refused,
    evicted: totals.evicted,
    expired: totals.expired,
    partitionsLost: totals.lost,
    ownedStates,
    copyStates: { complete, filling },
    moves,
    hooks,
    copyBytesSent: host.traffic.sentBytes,
    copyBytesReceived: host.traffic.receivedBytes,
    disk: persistence?.read() ?? null,
    rejoins: host.traffic.rejoins,
    cluster: {
      members: livingMembers(map).length,
      clients: ring.clients.length,
      underReplicated: status.under_replicated_partitions,
      unowned: status.unowned_partitions,
      moving: status.moving_partitions,
      onDisks: status.on_disks ?? {},
      onOneDisk: status.on_one_disk_partitions ?? 0,
    },
    peers: ring.peers.byPeer(),
  };
}
