/** The parts of a cache node, from the bottom up. A part is constructed with those below it, and reports upwards by events. */
import { RingcacheError } from "../base/errors.ts";
import { cpuThrottling, threadCpuMs } from "../base/machine.ts";
import { keptAlive, type Runtime } from "../base/runtime.ts";
import { mediumBytesMax } from "../net/admission.ts";
import { BufferBudget, buffersBytesOf } from "../net/buffer-budget.ts";
import { RecentMaps } from "../reports/cluster-view.ts";
import type { UnsavedReport } from "../reports/unsaved-report.ts";
import { livingMembers } from "../ring/partition-map/partition-map.ts";
import type { Ring } from "../ring/ring.ts";
import { PeerKind } from "../ring/rpc/peer-kinds.ts";
import { warnUnlessLogged } from "../telemetry/default-log.ts";
import { Namespaces } from "../telemetry/metrics/namespaces.ts";
import { OperationCounters } from "../telemetry/metrics/operations.ts";
import { ReaderLease } from "./leases/reader-lease.ts";
import { Revocations } from "./leases/revocations.ts";
import { Sponsor } from "./leases/sponsor.ts";
import { CertificateWatch } from "./measurements/certificate-watch.ts";
import { SlownessWatch } from "./measurements/slowness-watch.ts";
import type { CountedParts } from "./measurements/snapshot.ts";
import { unsavedOf } from "./measurements/unsaved.ts";
import { NearReader } from "./near/near-reader.ts";
import { ReadHints } from "./near/read-hints.ts";
import { Readers } from "./near/readers.ts";
import type { CacheNodeOptions } from "./node-options.ts";
import { Partitions } from "./partition/partitions.ts";
import { CacheHost } from "./partition-host/cache-host.ts";
import { ReplicaReader } from "./replica-reads/replica-reader.ts";
import { RightGrantor } from "./replica-reads/right-grantor.ts";
import { serveOperations } from "./routing/responders.ts";
import { Router } from "./routing/router.ts";
import { OperationTraces } from "./routing/traces.ts";
import { ReservationGrantor } from "./transactions/reservation-grantor.ts";
import { Watches } from "./watches/watches.ts";

const lostMessage =
  "Some partitions have restarted empty, because no disk had their latest state. " +
  'Run processes that have no `data` with `role: "client"`.';

export interface NodeParts extends CountedParts {
  readonly ring: Ring;
  readonly watches: Watches;
  readonly maps: RecentMaps;
  readonly reservations: ReservationGrantor;
  readonly lease: ReaderLease;
  readonly revocations: Revocations;
  readonly hints: ReadHints;
}

/** `base`: the parts that exist first: the ring needs the disk, and the disk needs the stores. */
export function createParts(
  options: CacheNodeOptions,
  base: Pick<NodeParts, "ring" | "stores" | "persistence">,
): NodeParts {
  const { config, runtime, log, spans, spareBytes, isThread = false } = options;
  const { ring, stores, persistence } = base;
  const sizeBytesMax = buffersBytesOf(config.maxBuffersBytes, stores.memory.limitBytes);
  const { budget = new BufferBudget({ sizeBytesMax, runtime, log }) } = options;
  const counters = options.counts === false ? undefined : new OperationCounters(runtime);
  const traces = spans && new OperationTraces(spans, config.node, config.platform);
  const isEventual = options.near === "eventual";
  const lease = new ReaderLease(ring, runtime, isThread);
  const revocations = new Revocations(ring, runtime, new Sponsor(ring, runtime));
  const hints = new ReadHints(ring, runtime);
  const near = options.near && new NearReader({ ring, runtime, lease, hints, isEventual });
  const partitions = new Partitions(runtime, config.partitions, near);
  const context = { ring, runtime, log, partitions, stores, saver: persistence, lease, revocations, hints };
  const readers = new Readers({
    ...context,
    local: near,
    cached: (hash) => partitions.remoteReads.cached(hash),
  });
  const watches = new Watches(ring, runtime, partitions, budget);
  const buffersBytes = budget.sizeBytesMax;
  const saved = persistence?.replicas;
  const host = new CacheHost({ ...context, readers, watches, saved, buffersBytes, spareBytes });
  const replicas = new ReplicaReader({ ...context, replicas: host.replicas, near, isThrifty: isThread });
  const router = new Router({ ...context, counters, traces, buffersBytes, replicas, windows: host.windows });
  serveOperations(router);
  const reservations = new ReservationGrantor(router);
  new RightGrantor(ring, runtime, partitions);
  const maps = new RecentMaps(ring);
  const certificates = certificateWatchOf(options);
  const slowness = slownessWatchOf(options, ring, partitions);
  const { fileWarnings = () => [], namespaces = new Namespaces() } = options;
  const unsaved = (): readonly UnsavedReport[] =>
    stores.memory.unsavedBytes === 0 ? [] : unsavedOf(partitions, runtime.wallMs());
  const reported = { budget, counters, namespaces, maps, certificates, slowness, fileWarnings, unsaved };
  const reading = { lease, revocations, hints, near, readers };
  const parts = { ...base, ...reported, ...reading, partitions, watches, host, router, reservations };
  connect(parts, options);
  limitBuffers(parts);
  return parts;
}

/** Stops every part immediately. */
export async function closeParts(parts: NodeParts, runtime: Runtime): Promise<void> {
  parts.near?.close();
  parts.watches.close();
  parts.slowness.close();
  // Nothing is persisted after this tick, so replies must stop in this tick too. The data leaves memory only
  // afterwards: a checkpoint that missed a replica would drop it from the disk.
  const saved = parts.persistence?.close();
  parts.router.close();
  parts.reservations.close();
  parts.partitions.removeAll(new RingcacheError("CLOSED", "the node was closed", { outcome: "unknown" }));
  parts.host.close();
  parts.readers.reset();
  parts.revocations.close();
  parts.hints.close();
  await parts.ring.stop();
  if (saved !== undefined) await keptAlive(runtime, saved);
  parts.partitions.close();
}

function connect(parts: NodeParts, { log, runtime }: CacheNodeOptions): void {
  const { host, lease, near, partitions, persistence, readers, ring, router } = parts;
  const revoke = (revoked: readonly number[]): void => {
    near?.dropPartitions(revoked);
    router.replicas?.revoke(revoked);
  };
  readers.on("revoked", revoke);
  lease.on("note", (note) => revoke(note.partitions));
  near?.on("used", partitions.markUsed);
  host.on("wake", (partition) => router.room.wake(partition));
  host.on("sealed", (partition) => router.replicas?.sealed(partition));
  host.on("handed", (partition, visible) => router.replicas?.handed(partition, visible));
  host.on("completed", (sequence, answer) => router.unanswered.completed(sequence, answer));
  ring.on("map", (map, previous) => {
    host.mapChanged();
    persistence?.saveMap(map);
    if (map.tokenBase === previous.tokenBase || previous.epoch === 0) return;
    // Every version has risen, so those in near caches would fail each conditional write.
    for (const partition of map.assignments.keys()) {
      if (partitions.find(partition) === undefined) near?.dropPartitions([partition]);
      else void readers.begin(partition);
    }
  });
  ring.on("clients", () => partitions.reviewLoads(ring.departed()));
  ring.on("fenced", () => {
    host.fenced();
    readers.reset();
    near?.reset();
    router.replicas?.revoke(ring.map.assignments.keys());
    lease.reset();
  });
  ring.on("lost", (lost) =>
    partitions.lost(lost.filter((one) => ring.nodeForPartition(one) === ring.nodeId)),
  );
  if (persistence === undefined) return;
  ring.once("lost", () => warnUnlessLogged(log, lostMessage, "RINGCACHE_DATA"));
  // Writes that may depend on the failed disk wait until the cluster knows that this node is diskless.
  const abandonDisk = (): void => void ring.withoutDisk().then(() => persistence.abandonDisk());
  if (persistence.isOn) persistence.on("failed", abandonDisk);
  else runtime.soon(abandonDisk);
}

function certificateWatchOf(options: CacheNodeOptions): CertificateWatch {
  const { config, transport, coordination, runtime, log } = options;
  return new CertificateWatch({
    node: config.node,
    runtime,
    log,
    certificates: () => [...(transport.certificates?.() ?? []), ...(coordination.certificates?.() ?? [])],
  });
}

function slownessWatchOf(options: CacheNodeOptions, ring: Ring, partitions: Partitions): SlownessWatch {
  return new SlownessWatch({
    node: options.config.node,
    runtime: options.runtime,
    log: options.log,
    throttling: cpuThrottling,
    threadCpuMs,
    executed: () => partitions.hotKeys.operations,
    isShared: () => livingMembers(ring.map).length + ring.clients.length > 1,
  });
}

function limitBuffers({ budget, ring, router, stores, watches }: NodeParts): void {
  const { room, extension } = router;
  budget.includeTransit(() => {
    const { queuedBytes, receivingBytes } = ring.peers.stats();
    return queuedBytes + receivingBytes;
  });
  budget.include({
    get heldBytes() {
      return room.sizeBytes + stores.answers.sizeBytes + stores.undo.sizeBytes + watches.feeds.heldBytes;
    },
  });
  ring.peers.controlFlow({
    requestKinds: [PeerKind.command],
    replyKinds: [PeerKind.command, PeerKind.operations],
    requests: budget.peers,
    replies: budget.clients,
    isBlocked: () => room.sizeBytes > mediumBytesMax,
    delayed: () => extension.renewForMemory(),
  });
}
