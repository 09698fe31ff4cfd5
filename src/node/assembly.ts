/** Builds a cache node: creates its components and connects them to each other and to the ring. */

import { Feature, supports } from "../config/features.ts";
import { type NearConsistency, thisRelease } from "../config/release.ts";
import { mediumBytesMax } from "../net/admission.ts";
import { BufferBudget, buffersBytesOf } from "../net/buffer-budget.ts";
import { RecentMaps } from "../reports/cluster-view.ts";
import { Ring } from "../ring/ring.ts";
import type { RingOptions } from "../ring/ring-options.ts";
import { PeerKind } from "../ring/rpc/calls.ts";
import { precheckStart } from "../ring/start-gate.ts";
import { Startup } from "../ring/startup.ts";
import type { StoreMemory } from "../storage/memory.ts";
import { keyOf } from "../storage/span.ts";
import { warnUnlessLogged } from "../telemetry/default-log.ts";
import type { LogControl } from "../telemetry/log.ts";
import { Namespaces } from "../telemetry/metrics/namespaces.ts";
import { OperationCounters } from "../telemetry/metrics/operations.ts";
import type { OperationSpans } from "../telemetry/tracing.ts";
import type { ScriptSetup } from "./cache-service.ts";
import { CertificateWatch } from "./measurements/certificate-watch.ts";
import type { CountedParts } from "./measurements/snapshot.ts";
import { NearReader } from "./near/near-reader.ts";
import { Readers, type ReadersOptions } from "./near/readers.ts";
import { CacheHost } from "./ownership/cache-host.ts";
import { Partitions } from "./partition/partitions.ts";
import { Stores } from "./partition/stores.ts";
import { type DataOptions, Persistence } from "./persistence/persistence.ts";
import { readSavedState } from "./persistence/saved-state.ts";
import { driftFactor, readLeaseMs } from "./protocol/leases.ts";
import type { WriteAnswer } from "./protocol/wire.ts";
import { LeaseGrantor } from "./replica-reads/lease-grantor.ts";
import { ReplicaReader } from "./replica-reads/replica-reader.ts";
import { hashOf, libraryCaller } from "./routing/key-order.ts";
import { serveLegacyBatches } from "./routing/legacy-batches.ts";
import { serveOperations } from "./routing/responders.ts";
import { Router } from "./routing/router.ts";
import { OperationTraces } from "./routing/traces.ts";
import { Watches } from "./watches/watches.ts";

const lostMessage =
  "Some partitions have restarted empty, because no disk had their latest state. " +
  'Run processes that have no `data` with `role: "client"`.';

/** The ring's options plus the cache's own. The cache supplies the partition host itself. */
export interface CacheNodeOptions extends Omit<RingOptions, "host" | "closed"> {
  /**
   * Whether operations are counted and timed. Default: true. Benchmarks turn it off to measure the overhead.
   */
  readonly counts?: boolean;
  /**
   * Interval between samples of the node. Default: one second. For the simulator, which doesn't read the
   * samples.
   */
  readonly sampleEveryMs?: number;
  /** Lets CONFIG SET change the log level; absent if the application owns the logger. */
  readonly logControl?: LogControl;
  /** Creates trace spans for operations. Default: no tracing. */
  readonly spans?: OperationSpans | undefined;
  /** Where partitions are persisted. Default: in memory only. */
  readonly data?: DataOptions | undefined;
  /** The consistency mode of the near cache (see `node/near/`). Default: no near cache. */
  readonly near?: NearConsistency | undefined;
  /** The node runs on a thread of its own, and its near cache is on the application's. Default: false. */
  readonly isThread?: boolean;
  /** From a Redis server that has started first. The node then runs scripts as soon as it is a member, and advertises that. */
  readonly scripts?: ScriptSetup | undefined;
  /** Counters that the library began to use before the node started. Default: new counters. */
  readonly namespaces?: Namespaces;
  /** The budget for the buffers of the node and its servers, excluding entries. Default: a new budget. */
  readonly budget?: BufferBudget;
  /**
   * For the simulator, which raises the limit of a running node. Default: a new one with the configured
   * limit.
   */
  readonly memory?: StoreMemory;
  /** For the simulator: how much the process can still grow. Default: what its container or machine allows. */
  readonly spareBytes?: () => number;
  /** Warnings about secret and certificate files that the caller has opened and can't reload. */
  readonly fileWarnings?: () => readonly string[];
}

export interface Parts extends CountedParts {
  readonly watches: Watches;
  readonly maps: RecentMaps;
}

/** Joins the ring. Throws the same errors as {@link Ring.join}, after closing everything that it opened. */
export async function assemble(options: CacheNodeOptions): Promise<{ ring: Ring; parts: Parts }> {
  const { config, runtime, log, isThread = false } = options;
  const partitions = new Partitions(runtime, config.partitions);
  const counters = options.counts === false ? undefined : new OperationCounters(runtime);
  const { spans } = options;
  const traces = spans && new OperationTraces(spans, config.node, config.platform);
  const stores = new Stores({ runtime, ...config, memory: options.memory });
  const sizeBytesMax = buffersBytesOf(config.maxBuffersBytes, stores.memory.limitBytes);
  const { budget = new BufferBudget({ sizeBytesMax, runtime, log }) } = options;
  const parts: { current: Parts | undefined } = { current: undefined };
  const { startup = new Startup({ runtime, log, timeoutMs: config.startTimeoutMs }) } = options;
  let opening: Promise<Persistence> | undefined;
  let persistence: Persistence | undefined;
  /** Writes that may depend on the failed disk wait until the cluster knows that this node is diskless. */
  const abandonDisk = (): void =>
    void parts.current?.router.ring.withoutDisk().then(() => persistence?.abandonDisk());
  try {
    if (options.data !== undefined) {
      const failed = (error: unknown): void => {
        abandonDisk();
        options.data!.failed(error);
      };
      const saved = await startup.untimed(readSavedState(options.data.disk, config));
      await precheckStart({ ...options, startup, saved });
      const featureLevel = (): number | undefined => parts.current?.router.ring.map.featureLevel;
      opening = Persistence.open({ ...config, ...options.data, failed, runtime, log, stores, featureLevel });
      persistence = await startup.untimed(opening);
    }
    const disk = await persistence?.found();
    const ring = await Ring.join({
      ...options,
      startup,
      ...(disk !== undefined && { disk }),
      about: {
        ...(options.about ?? thisRelease),
        ...(options.near && { near: options.near }),
        ...(options.near && isThread && { lingersMs: Math.ceil(readLeaseMs * driftFactor) }),
        ...(options.scripts && { runsScripts: true }),
        ...(config.role === "member" && { memory: stores.memory.limitBytes }),
      },
      host: (joining) => {
        const router = new Router(joining, runtime, partitions, counters, traces, budget.sizeBytesMax / 2);
        if (persistence !== undefined) router.save = () => persistence?.flush() !== false;
        router.internalError = (err) =>
          log.error({ event: "defect-survived", where: "routing", err }, "a frame could not be sent");
        serveOperations(router);
        serveLegacyBatches(router);
        const wake = (partition: number): void => router.room.wake(partition);
        const completed = (sequence: number, answer: WriteAnswer): void =>
          router.unanswered.completed(sequence, answer);
        const used = partitions.markUsed;
        const readers = new Readers({ ring: joining, runtime, usage: usageOf(partitions, joining) });
        const { namespaces = new Namespaces() } = options;
        const isEventual = options.near === "eventual";
        const near = options.near && new NearReader({ ring: joining, runtime, isEventual, isThread, used });
        readers.local = near;
        partitions.remoteReads.hasLocalHit = (hash) => near?.observer?.hasUnreportedHit(hash) === true;
        const watches = new Watches(joining, runtime, partitions, budget);
        const host = new CacheHost({
          buffersBytes: budget.sizeBytesMax,
          readers,
          watches,
          ring: joining,
          runtime,
          log,
          partitions,
          stores,
          spareBytes: options.spareBytes,
          saver: persistence,
          saved: persistence?.replicas,
          wake,
          completed,
        });
        new LeaseGrantor(joining, runtime, partitions);
        const replicas = new ReplicaReader({
          ring: joining,
          runtime,
          partitions,
          replicas: host.replicas,
          near,
          isThrifty: isThread,
        });
        router.replicas = replicas;
        router.windows = host.windows;
        // Entries on another thread are tracked by their owners alone, so they need no second lease.
        if (near !== undefined && !isThread) {
          near.neighbours = {
            trackAtReplica: (partition, key, nowMs) => replicas.leaseFor(partition, nowMs)?.track(keyOf(key)),
            orderOf: (key) => hashOf(keyOf(key), libraryCaller),
            hasEarlier: (partition, hash) => router.hasEarlierOnKey(partition, hash),
          };
        }
        joining.on("map", (map) => {
          host.mapChanged();
          persistence?.saveMap(map);
        });
        joining.on("clients", () => partitions.reviewLoads(joining.departed()));
        joining.on("fenced", () => {
          host.fenced();
          readers.reset();
          near?.reset();
        });
        joining.on("lost", (lost) =>
          partitions.lost(lost.filter((p) => joining.nodeForPartition(p) === config.node)),
        );
        if (persistence !== undefined)
          joining.once("lost", () => warnUnlessLogged(log, lostMessage, "RINGCACHE_DATA"));
        limitPeerLinks(router, budget);
        budget.include({
          get heldBytes() {
            return (
              router.room.sizeBytes +
              stores.answers.sizeBytes +
              stores.undo.sizeBytes +
              watches.feeds.heldBytes
            );
          },
        });
        const maps = new RecentMaps(joining);
        parts.current = {
          partitions,
          router,
          host,
          stores,
          counters,
          namespaces,
          maps,
          budget,
          persistence,
          readers,
          near,
          watches,
          certificates: certificateWatchOf(options),
          fileWarnings: () => options.fileWarnings?.() ?? [],
        };
        // The disk may have failed before the ring existed to announce it.
        if (persistence?.isOn === false) runtime.soon(abandonDisk);
        return host;
      },
    });
    if (options.scripts !== undefined) parts.current!.host.serveScripts(options.scripts(ring));
    await persistence?.commit(ring.map);
    return { ring, parts: parts.current! };
  } catch (error) {
    startup.close();
    // An aborted start doesn't stop the loading, and a caller must not release its lock while that can write.
    if (options.data?.lock !== undefined) persistence ??= await opening?.catch(() => undefined);
    // Close before the replicas leave memory: a checkpoint that missed one would drop it from the disk.
    const closed = persistence?.close();
    parts.current?.router.close();
    parts.current?.host.close();
    parts.current?.readers.close();
    parts.current?.near?.close();
    parts.current?.watches.close();
    partitions.close();
    budget.excludeQueues();
    await parts.current?.router.ring.stop();
    await closed;
    throw error;
  }
}

function certificateWatchOf({
  config,
  transport,
  coordination,
  runtime,
  log,
}: CacheNodeOptions): CertificateWatch {
  return new CertificateWatch({
    node: config.node,
    runtime,
    log,
    certificates: () => [...(transport.certificates?.() ?? []), ...(coordination.certificates?.() ?? [])],
  });
}

function usageOf(partitions: Partitions, ring: Ring): ReadersOptions["usage"] {
  return {
    cached: (hash) => partitions.remoteReads.cached(hash),
    used: partitions.markUsed,
    hintOf(key) {
      const partition = ring.partitionFor(key);
      return { partition, hash: partitions.find(partition)?.data.store.hash(keyOf(key)) ?? 0 };
    },
  };
}

function limitPeerLinks({ ring, room, extension }: Router, budget: BufferBudget): void {
  const isEnabled = (): boolean => supports(ring.featureLevel, Feature.flowControl);
  const transitBytes = (): number => {
    const { queuedBytes, receivingBytes } = ring.peers.stats();
    return queuedBytes + receivingBytes;
  };
  budget.includeTransit(() => (isEnabled() ? transitBytes() : 0));
  budget.include({
    get heldBytes() {
      return isEnabled() ? 0 : transitBytes();
    },
  });
  ring.peers.controlFlow({
    isEnabled,
    requestKinds: [PeerKind.command],
    replyKinds: [PeerKind.command, PeerKind.operations],
    requests: budget.peers,
    replies: budget.clients,
    isBlocked: () => room.sizeBytes > mediumBytesMax,
    delayed: () => extension.renewForMemory(),
  });
}
