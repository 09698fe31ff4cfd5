/** Puts a node together: the parts that it has beside the ring, and who of them tells whom. */

import { type NearConsistency, thisRelease } from "../config/release.ts";
import { BufferBudget, buffersBytesOf } from "../net/buffer-budget.ts";
import { Ring } from "../ring/ring.ts";
import type { RingOptions } from "../ring/ring-options.ts";
import { precheckStart } from "../ring/start-gate.ts";
import { Startup } from "../ring/startup.ts";
import type { StoreMemory } from "../storage/memory.ts";
import { keyOf } from "../storage/span.ts";
import type { LogControl } from "../telemetry/log.ts";
import { Namespaces } from "../telemetry/metrics/namespaces.ts";
import { OperationCounters } from "../telemetry/metrics/operations.ts";
import type { Spans } from "../telemetry/tracing.ts";
import { CacheHost } from "./host/cache-host.ts";
import { NearReader } from "./near/near-reader.ts";
import { Readers } from "./near/readers.ts";
import { Partitions } from "./partition/partitions.ts";
import { Stores } from "./partition/stores.ts";
import { type DataOptions, Persistence } from "./persistence/persistence.ts";
import { readSavedState } from "./persistence/saved-state.ts";
import type { WriteAnswer } from "./protocol/wire.ts";
import { LeaseGrantor } from "./replica-reads/lease-grantor.ts";
import { ReplicaReader } from "./replica-reads/replica-reader.ts";
import { CertificateWatch } from "./reports/certificate-watch.ts";
import { TablesSeen } from "./reports/cluster-view.ts";
import type { CountedParts } from "./reports/snapshot.ts";
import { hashOf, libraryCaller } from "./routing/key-order.ts";
import { serveLegacyBatches } from "./routing/legacy-batches.ts";
import { serveOperations } from "./routing/responders.ts";
import { Router } from "./routing/router.ts";
import { OperationTraces } from "./routing/traces.ts";
import { Watches } from "./watches/watches.ts";

/** What a ring is joined with; the cache brings the keeper of the data itself. */
export interface CacheNodeOptions extends Omit<RingOptions, "keeper" | "closed"> {
  /** Operations are counted and timed; true if absent. For benchmarks: it says what that costs. */
  readonly counts?: boolean;
  /** From one sample of the node to the next; a second if absent. For the simulator, where nobody looks at them. */
  readonly sampleEveryMs?: number;
  /** Lets CONFIG SET change the log level; absent if the application owns the logger. */
  readonly logControl?: LogControl;
  /** Operations are traced by these; absent: they are not. */
  readonly spans?: Spans | undefined;
  /** Where it keeps its partitions; absent: in memory only. */
  readonly data?: DataOptions | undefined;
  /** It keeps near copies of what it reads: see `cache/near/`. Absent: it doesn't. */
  readonly near?: NearConsistency | undefined;
  /** Counters that the library has begun to use before the node started; absent: new ones. */
  readonly namespaces?: Namespaces;
  /** What the node and its doors may hold beside entries; absent: one of its own. */
  readonly budget?: BufferBudget;
  /** For the simulator, which raises the limit of a running node; absent: one with the configured limit. */
  readonly memory?: StoreMemory;
  /** For the simulator: how much the process can still grow. Default: what its container or machine allows. */
  readonly spareBytes?: () => number;
  /** About the secrets and certificates that the caller has opened and can't reload. */
  readonly fileWarnings?: () => readonly string[];
}

export interface Parts extends CountedParts {
  readonly watches: Watches;
  readonly tables: TablesSeen;
}

/** Joins the ring. Throws what {@link Ring.join} throws, and closes then what it has opened. */
export async function assemble(options: CacheNodeOptions): Promise<{ ring: Ring; parts: Parts }> {
  const { config, runtime, log } = options;
  const partitions = new Partitions(runtime, config.partitions);
  const counters = options.counts === false ? undefined : new OperationCounters(runtime);
  const { spans } = options;
  const traces = spans && new OperationTraces(spans, config.node, config.platform);
  const stores = new Stores({ runtime, ...config, memory: options.memory });
  const sizeBytesMax = buffersBytesOf(config.maxBuffersBytes, stores.memory.limitBytes);
  const { budget = new BufferBudget({ sizeBytesMax, runtime, log }) } = options;
  const parts: { current: Parts | undefined } = { current: undefined };
  const { startup = new Startup({ runtime, log, timeoutMs: config.startTimeoutMs }) } = options;
  let persistence: Persistence | undefined;
  /** What may rest on a disk that has failed waits until the cluster knows. */
  const forsakeDisk = (): void =>
    void parts.current?.router.ring.withoutDisk().then(() => persistence?.forsake());
  try {
    if (options.data !== undefined) {
      const failed = (error: unknown): void => {
        forsakeDisk();
        options.data!.failed(error);
      };
      const saved = await startup.untimed(readSavedState(options.data.disk, config));
      await precheckStart({ ...options, startup, saved });
      const featureLevel = (): number | undefined => parts.current?.router.ring.table.featureLevel;
      persistence = await startup.untimed(
        Persistence.open({ ...config, ...options.data, failed, runtime, log, stores, featureLevel }),
      );
    }
    const disk = await persistence?.found();
    const ring = await Ring.join({
      ...options,
      startup,
      ...(disk !== undefined && { disk }),
      about: {
        ...(options.about ?? thisRelease),
        ...(options.near && { near: options.near }),
        ...(config.role === "member" && { memory: stores.memory.limitBytes }),
      },
      keeper: (joining) => {
        const router = new Router(joining, runtime, partitions, counters, traces, budget.sizeBytesMax / 2);
        if (persistence !== undefined) router.save = () => persistence?.flush() !== false;
        serveOperations(router);
        serveLegacyBatches(router);
        const wake = (partition: number): void => router.room.wake(partition);
        const completed = (sequence: number, answer: WriteAnswer): void =>
          router.unanswered.completed(sequence, answer);
        const readers = new Readers({
          ring: joining,
          runtime,
          used: (keys) => usedAt(partitions, joining, keys),
        });
        const { namespaces = new Namespaces() } = options;
        const isEventual = options.near === "eventual";
        const near = options.near && new NearReader({ ring: joining, runtime, isEventual, namespaces });
        readers.local = near;
        const watches = new Watches(joining, runtime, partitions);
        const keeper = new CacheHost({
          readers,
          feeds: watches.feeds,
          ring: joining,
          runtime,
          log,
          partitions,
          stores,
          spareBytes: options.spareBytes,
          saver: persistence,
          saved: persistence?.copies,
          wake,
          completed,
        });
        new LeaseGrantor(joining, runtime, partitions);
        const replicas = new ReplicaReader({
          ring: joining,
          runtime,
          partitions,
          replicas: keeper.replicas,
          near,
        });
        router.replicas = replicas;
        if (near !== undefined) {
          near.neighbours = {
            trackAtReplica: (partition, key, nowMs) => replicas.leaseFor(partition, nowMs)?.track(keyOf(key)),
            orderOf: (key) => hashOf(keyOf(key), libraryCaller),
            hasEarlier: (partition, hash) => router.hasEarlier(partition, hash),
          };
        }
        joining.on("table", (table) => {
          keeper.tableChanged();
          persistence?.saveTable(table);
        });
        joining.on("clients", () => partitions.reviewFlights(joining.departed()));
        joining.on("fenced", () => {
          keeper.fenced();
          readers.reset();
          near?.reset();
        });
        joining.on("lost", (lost) =>
          partitions.lost(lost.filter((p) => joining.nodeForPartition(p) === config.node)),
        );
        budget.include({
          get heldBytes() {
            const { queuedBytes, receivingBytes } = joining.peers.stats();
            return (
              router.room.sizeBytes +
              queuedBytes +
              receivingBytes +
              stores.answers.sizeBytes +
              stores.undo.sizeBytes +
              watches.feeds.heldBytes
            );
          },
        });
        const tables = new TablesSeen(joining);
        parts.current = {
          partitions,
          router,
          keeper,
          stores,
          counters,
          namespaces,
          tables,
          budget,
          persistence,
          readers,
          near,
          watches,
          certificates: certificateWatchOf(options),
          fileWarnings: () => options.fileWarnings?.() ?? [],
        };
        // It may have failed before there was anybody to tell.
        if (persistence?.isOn === false) runtime.soon(forsakeDisk);
        return keeper;
      },
    });
    await persistence?.commit(ring.table);
    return { ring, parts: parts.current! };
  } catch (error) {
    startup.close();
    // Before the copies leave memory: a checkpoint that missed one would drop it from the disk.
    const closed = persistence?.close();
    parts.current?.router.close();
    parts.current?.keeper.close();
    parts.current?.readers.close();
    parts.current?.near?.close();
    parts.current?.watches.close();
    partitions.close();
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

/** Readers have answered for these keys from their near copies. */
function usedAt(partitions: Partitions, ring: Ring, keys: readonly Buffer[]): void {
  for (const bytes of keys) {
    const store = partitions.find(ring.partitionFor(bytes))?.data.store;
    const key = keyOf(bytes);
    const ref = store?.access.refOf(store.hash(key), key) ?? 0;
    if (ref !== 0) store!.access.use(ref);
  }
}
