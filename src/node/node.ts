import { counted } from "../base/counted.ts";
import { RingcacheError } from "../base/errors.ts";
import { InFlight } from "../base/in-flight.ts";
import { keptAlive, type Runtime, settledWithin, type Timer } from "../base/runtime.ts";
import { defaultSlowLogThresholdMs, type NodeConfig } from "../config/config.ts";
import type { AtomicBatch, Request } from "../engine/keyspace/operation.ts";
import { kindOf } from "../engine/operations/execute.ts";
import { isWindowUpdate } from "../engine/operations/windows.ts";
import type { Result } from "../engine/results/result.ts";
import { ClusterView } from "../reports/cluster-view.ts";
import type { NamespaceReport } from "../reports/namespace-report.ts";
import { servePolls } from "../reports/poll.ts";
import type {
  ClusterReport,
  ClusterWatcher,
  OwnerReport,
  StatsReport,
  StatusReport,
} from "../reports/report.ts";
import { collectSlowLogs, type SlowLogReport, serveSlowLog } from "../reports/slow-log-report.ts";
import { slowOperationOf } from "../reports/slow-operations.ts";
import { statsReport, statusReport } from "../reports/status-report.ts";
import { lossOf, serveUnsaved } from "../reports/unsaved-report.ts";
import { livingMembers } from "../ring/partition-map/partition-map.ts";
import { Readiness } from "../ring/readiness.ts";
import type { Ring } from "../ring/ring.ts";
import { expositionOf } from "../telemetry/metrics/exposition.ts";
import type { Namespaces } from "../telemetry/metrics/namespaces.ts";
import { Via } from "../telemetry/metrics/operations.ts";
import type { NodeSnapshot } from "../telemetry/metrics/snapshot.ts";
import { SlowLog } from "../telemetry/slow-log.ts";
import { assemble } from "./assembly.ts";
import { Exports } from "./backup/exports.ts";
import type { CacheService, LookedUp, ScriptSetup } from "./cache-service.ts";
import { lookUp } from "./look-up.ts";
import { livenessOf, measuresOf } from "./measurements/measures.ts";
import { type Queue, queuesOf } from "./measurements/queues.ts";
import { snapshotOf } from "./measurements/snapshot.ts";
import { type StorageState, storageStateOf } from "./measurements/storage-state.ts";
import type { NearReader } from "./near/near-reader.ts";
import type { CacheNodeOptions } from "./node-options.ts";
import type { ReplicaState } from "./partition-host/cache-host.ts";
import { sharesWindow } from "./partition-host/window-handover.ts";
import { closeParts, type NodeParts } from "./parts.ts";
import type { Persistence } from "./persistence/persistence.ts";
import { defaultDiskTimeoutMs, StallGuard } from "./persistence/stall-guard.ts";
import type { Done } from "./protocol/answers.ts";
import { Batch } from "./routing/batch.ts";
import { ClientAnswer } from "./routing/client-answer.ts";
import { libraryCaller, unordered } from "./routing/key-order.ts";
import { LocalReads } from "./routing/local-reads.ts";
import { NearNeighbours } from "./routing/near-neighbours.ts";
import { sendWindowUpdate } from "./routing/removal.ts";
import { RuntimeConfig } from "./runtime-config.ts";
import { Transactions } from "./transactions/transactions.ts";
import type { Filter } from "./watches/change.ts";
import type { Watcher } from "./watches/watcher.ts";

/** How long a node that leaves without a handover waits for replicas to acknowledge its last writes. */
const commitWaitMs = 1_000;
const reviewEveryMs = 60_000;

/** The node behind a cache, available as `cache.node`. */
export class CacheNode implements CacheService {
  /** Membership, partition ownership and calls between nodes. @public */
  readonly ring: Ring;
  /** Slot locks for the Redis server. */
  readonly transactions: Transactions;
  /** The latest operations of this node's clients that took at least `slowLogThresholdMs`. @public */
  readonly slowLog: SlowLog;
  /** For CONFIG SET. */
  readonly runtimeConfig: RuntimeConfig;
  readonly #config: NodeConfig;
  readonly #parts: NodeParts;
  readonly #runtime: Runtime;
  readonly #view: ClusterView;
  readonly #readiness: Readiness;
  readonly #stalls: StallGuard;
  readonly #exports: Exports;
  #inFlight = new InFlight();
  #closed = false;
  #review: Timer;

  /** Joins the ring and resolves when this node is a member. Throws the same errors as {@link Ring.join}. */
  static async start(options: CacheNodeOptions): Promise<CacheNode> {
    return new CacheNode(options, await keptAlive(options.runtime, assemble(options)));
  }

  private constructor(options: CacheNodeOptions, parts: NodeParts) {
    const { config, runtime, log, sampleEveryMs } = options;
    const { ring } = parts;
    this.ring = ring;
    this.#config = config;
    this.#parts = parts;
    this.transactions = new Transactions(parts.router);
    this.slowLog = new SlowLog(runtime, config.slowLogThresholdMs ?? defaultSlowLogThresholdMs);
    serveSlowLog(ring, this.slowLog);
    servePolls(ring);
    serveUnsaved(ring, parts.unsaved);
    this.runtimeConfig = new RuntimeConfig({
      ring,
      runtime,
      log,
      logControl: options.logControl,
      slowLog: this.slowLog,
      memory: parts.stores.memory,
      memoryLimitChanged: () => parts.host.memoryLimitChanged(),
    });
    this.#runtime = runtime;
    this.#view = new ClusterView({
      ring,
      runtime,
      log,
      ...config,
      maps: parts.maps,
      measure: () => measuresOf(ring, parts, runtime),
      health: () => livenessOf(ring, parts),
      queryCaches: () => parts.namespaces.queryCaches(),
      sampleEveryMs,
    });
    this.#readiness = new Readiness(ring, runtime, log);
    void this.#readiness.first.then(() => parts.slowness.start());
    this.#stalls = new StallGuard({
      ring,
      log,
      persistence: parts.persistence,
      timeoutMs: options.data?.timeoutMs ?? defaultDiskTimeoutMs,
    });
    this.#exports = new Exports(ring, runtime, parts.partitions);
    this.#review = this.#scheduleReview();
  }

  get nodeId(): string {
    return this.ring.nodeId;
  }

  /** The library's usage counters per namespace. */
  get namespaces(): Namespaces {
    return this.#parts.namespaces;
  }

  get partitionCount(): number {
    return this.ring.map.assignments.length;
  }

  get requestDeadlineMs(): number {
    return this.#config.requestDeadlineMs;
  }

  get sharesWindow(): boolean {
    return sharesWindow(this.ring);
  }

  /** Whether `GET /ready` would succeed for this node. @public */
  get ready(): boolean {
    return this.#notReady() === undefined;
  }

  requireReady(): void {
    const why = this.#notReady();
    if (why !== undefined) throw new RingcacheError("NOT_READY", why);
  }

  /**
   * Resolves when this node has its share of the partitions and no replica is missing in the cluster, so that
   * stopping another node loses nothing. After `readyTimeoutMs`, it is enough that no partition has only one
   * copy. Never resolves if the node is closed first. @public
   */
  whenReady(): Promise<void> {
    return this.#readiness.first;
  }

  execute<R extends Result>(request: Request<R>, done: Done<R>, deadlineMs?: number, via?: Via): void;
  execute(
    request: Request,
    done: Done,
    deadlineMs: number = this.#config.requestDeadlineMs,
    via: Via = Via.library,
  ): void {
    if (isWindowUpdate(request)) {
      if (!this.#closed) sendWindowUpdate(this.#parts.router, request as AtomicBatch);
      done(undefined, null, this.nodeId);
      return;
    }
    const { nodeId } = this;
    if (this.#closed) {
      this.#parts.counters?.failed(via, kindOf(request), "CLOSED");
      done(new RingcacheError("CLOSED", "the node was closed"), null, nodeId);
      return;
    }
    const { router } = this.#parts;
    // Waits for locks and loads have their own deadline, and probes have no key. Neither should delay a shutdown.
    const isAwaited = deadlineMs === this.#config.requestDeadlineMs && request.keys.length > 0;
    const partition = router.partitionOf(request);
    // The Redis server times whole commands instead.
    const timed = via === Via.redis ? done : this.#tracked(request, via, isAwaited, done);
    const client = new ClientAnswer(router, via, deadlineMs).begin(request, partition, {
      done: (_, result, node = nodeId) => timed(undefined, result, node),
      failed: (_, error) => timed(error, null, nodeId),
    });
    router.execute(request, partition, client, 0, via === Via.library ? libraryCaller : unordered);
  }

  #tracked(request: Request, via: Via, isAwaited: boolean, done: Done): Done {
    const inFlight = isAwaited ? this.#inFlight : undefined;
    if (inFlight !== undefined) inFlight.count++;
    const startedMs = this.#runtime.monotonicMs();
    return (error, result, node) => {
      const durationMs = this.#runtime.monotonicMs() - startedMs;
      if (durationMs >= this.slowLog.thresholdMs) this.slowLog.add(slowOperationOf(request, via), durationMs);
      inFlight?.ended();
      done(error, result, node);
    };
  }

  batch(via: Via = Via.library): Batch {
    return new Batch(this.#parts.router, via);
  }

  /** Watches key changes in the whole cluster. Throws UPGRADE_INCOMPLETE. */
  watchKeys(filter: Filter): Watcher {
    return this.#parts.watches.open(filter);
  }

  /** Undefined if this node has no near cache. */
  get near(): NearReader | undefined {
    return this.#parts.near;
  }

  nearNeighbours(): NearNeighbours {
    return new NearNeighbours(this.#parts.router);
  }

  /** For library reads that can be served locally. */
  ownReads(): LocalReads {
    return new LocalReads(this.#parts.router);
  }

  serveScripts(setup: ScriptSetup): void {
    this.#parts.host.serveScripts(setup(this.ring));
  }

  owner(key: Buffer): OwnerReport {
    const partition = this.ring.partitionFor(key);
    const owner = this.ring.nodeForPartition(partition);
    return { partition, owner, is_local: owner === this.nodeId, this_node: this.nodeId };
  }

  /** This node's entries, partitions and counters. @public */
  stats(): StatsReport {
    const { partitions, host, stores } = this.#parts;
    return statsReport({
      node: this.nodeId,
      map: this.ring.map,
      owned: this.ring.ownedPartitions(),
      totals: {
        ...partitions.totals(),
        replicaEntries: host.replicaStats().entries,
        memoryBytes: stores.memory.usedBytes,
        memoryMaxBytes: stores.memory.limitBytes,
      },
      ring: this.ring.stats(),
    });
  }

  /** For the Redis server. */
  storageState(): StorageState {
    return storageStateOf(this.#parts, this.#config.eviction);
  }

  status(): StatusReport {
    const { map, coordinator, clients } = this.ring;
    const { about, backups } = this.ring.inside();
    return statusReport({
      // A client's own `backups` has no effect.
      config: this.ring.isClient && backups !== undefined ? { ...this.#config, backups } : this.#config,
      map,
      coordinator,
      clients,
      about,
      ...livenessOf(this.ring, this.#parts),
    });
  }

  cluster(): Promise<ClusterReport> {
    return keptAlive(this.#runtime, this.#view.report());
  }

  /** Reads, hits and loads per namespace, summed over all members and clients. */
  namespaceUsage(): Promise<NamespaceReport> {
    return keptAlive(this.#runtime, this.#view.namespaces());
  }

  /** The warnings of all members and clients, and the members that don't answer. */
  clusterWarnings(): Promise<readonly string[]> {
    return keptAlive(this.#runtime, this.#view.warnings());
  }

  slowOperations(): Promise<SlowLogReport> {
    return keptAlive(this.#runtime, collectSlowLogs(this.ring, this.slowLog));
  }

  watch(watcher: ClusterWatcher): Promise<void> {
    return keptAlive(this.#runtime, this.#view.watch(watcher));
  }

  unwatch(watcher: ClusterWatcher): void {
    this.#view.unwatch(watcher);
  }

  sign(text: string): readonly Buffer[] {
    return this.ring.peers.sign(text);
  }

  httpAddresses(): Iterable<string> {
    return this.#view.httpAddresses;
  }

  exportPartition(partition: number, id: string | undefined): Promise<Buffer> {
    return keptAlive(this.#runtime, this.#exports.read(partition, id));
  }

  lookUp(key: Buffer, done: LookedUp): void {
    const execute: CacheService["execute"] = (request, ended) =>
      this.execute(request, ended, undefined, Via.http);
    lookUp({ ring: this.ring, execute }, key, done);
  }

  /**
   * This node's state and its counters since startup. {@link ratesBetween} derives rates from two snapshots.
   * Visits every partition, which takes about 50 µs with 64 partitions and 0.3 ms with 1,024.
   */
  snapshot(): NodeSnapshot {
    return snapshotOf(this, this.#parts, this.#runtime);
  }

  async metrics(): Promise<string> {
    return expositionOf(this.snapshot());
  }

  /** For consistency checks: two replicas with the same owner and the same last write must be identical. */
  copy(partition: number): ReplicaState | undefined {
    return this.#parts.host.replica(partition);
  }

  /** The current length and limit of each of this node's queues. */
  queues(): readonly Queue[] {
    return queuesOf(this.#parts);
  }

  /**
   * Gives up all partitions, but keeps routing operations to their new owners. A node with a disk performs no
   * handovers: replicas take over immediately, and partitions without a replica are served until
   * the cache closes. @public
   */
  async drain(): Promise<void> {
    const { persistence } = this.#parts;
    if (persistence?.isOn !== true || this.ring.state === "leaving") await this.ring.drain();
    else if (this.ring.hasOthers) await this.#withdraw(persistence);
  }

  /**
   * Like {@link drain}, but hands everything over even if the node has a disk. For a node that won't return
   * with that disk. @public
   */
  async evacuate(): Promise<void> {
    await this.ring.drain();
  }

  /** Called by the library on a shutdown signal. Hands over what other nodes can take; with a disk, only if it `evacuates`. */
  standBy(evacuates = false): Promise<void> {
    return this.ring.standBy(evacuates || this.#parts.persistence?.isOn !== true);
  }

  /**
   * Finishes the operations in flight, drains, leaves the ring and calls {@link close}. No acknowledged write
   * is lost, unless it throws {@link loss}.
   */
  async leave(): Promise<void> {
    if (this.#closed) return;
    const { near, persistence, watches } = this.#parts;
    const earlier = this.#inFlight;
    this.#inFlight = new InFlight();
    if (earlier.count > 0) await this.#waitAtMost(earlier.idle(), this.#config.requestDeadlineMs);
    if (this.#closed) return;
    if (!this.transactions.isIdle) await this.#waitAtMost(this.transactions.finished());
    // Close the near cache before leaving: a new owner sends no invalidations to a node that isn't in the
    // map.
    near?.release();
    this.#parts.router.replicas?.close();
    let loss: RingcacheError | undefined;
    if (persistence?.isOn === true && this.ring.state === "open") await this.#withdraw(persistence);
    else {
      if (watches.handover.isNeeded) await this.ring.drain().then(() => watches.handover.flush());
      if (this.#parts.stores.memory.unsavedBytes > 0) loss = await this.ring.drain().then(() => this.loss);
      await this.ring.close().finally(() => this.close());
    }
    await this.close();
    this.ring.requireSaved();
    if (loss !== undefined) throw loss;
  }

  /** Whether this node is a member, and all others are leaving or gone. */
  get isLast(): boolean {
    const { map, nodeId, isClient } = this.ring;
    return !isClient && livingMembers(map).every(({ id, leaving }) => leaving || id === nodeId);
  }

  /** The error for the unsaved entries of backed caches that would end with this node. Undefined if there are none. */
  get loss(): RingcacheError | undefined {
    return this.isLast && this.#parts.persistence?.isOn !== true ? lossOf(this.#parts.unsaved()) : undefined;
  }

  /** Stops immediately. The other nodes see this as a crash, and data that only this node held is lost. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#review.cancel();
    this.#view.close();
    this.#readiness.close();
    await closeParts(this.#parts, this.#runtime);
  }

  async #withdraw(persistence: Persistence): Promise<void> {
    const { host, near, partitions, router, watches } = this.#parts;
    // The others take over as soon as this node has resigned, and send it no more invalidations.
    near?.release();
    router.replicas?.close();
    const drainLocks = (): Promise<void> =>
      this.#waitAtMost(Promise.all([...partitions.all()].map((owned) => owned.drainLocks())));
    await this.ring.withdraw(drainLocks, async () => {
      const committed = Promise.all(
        [...partitions.all()].map((owned) => owned.until(() => owned.isCommitted)),
      );
      await settledWithin(this.#runtime, committed, commitWaitMs);
      if (watches.handover.isNeeded) await watches.handover.withdraw([...partitions.all()]);
      // Stop accepting replicated writes first, so that this node acknowledges nothing that its disk lacks.
      host.closeReplicas();
      await persistence.close();
    });
  }

  async #waitAtMost(work: Promise<unknown>, waitMs = commitWaitMs): Promise<void> {
    await keptAlive(this.#runtime, settledWithin(this.#runtime, work, waitMs));
  }

  #notReady(): string | undefined {
    const { state, isOnStandby, mayServe } = this.ring;
    if (this.#closed || state !== "open" || isOnStandby) return "This node is leaving.";
    if (!mayServe) return "This node isn't serving: its store lease and peer leases have expired.";
    const stalledMs = this.#stalls.reportedMs;
    if (stalledMs > 0)
      return `This node's disk has not completed a write or sync for ${stalledMs / 1_000} s.`;
    const archiving = this.#parts.persistence?.archivingCount ?? 0;
    if (archiving > 0) return `This node is still moving ${counted(archiving, "partition")} to its attic.`;
    return this.#readiness.notReadyReason;
  }

  #scheduleReview(): Timer {
    return this.#runtime.after(reviewEveryMs, () => {
      this.#parts.host.reviewDedupRecords();
      this.#review = this.#scheduleReview();
    });
  }
}
