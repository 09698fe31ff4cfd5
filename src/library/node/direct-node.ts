/** The handle to a node on this thread. */

import { AsyncResource } from "node:async_hooks";
import { RingcacheError } from "../../base/errors.ts";
import { type Reword, rewordFor } from "../../base/option-names.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Request } from "../../engine/keyspace/operation.ts";
import { mayChange } from "../../engine/operations/execute.ts";
import { withHolder } from "../../engine/operations/types/loads.ts";
import type { Result } from "../../engine/results/result.ts";
import type { NearReader } from "../../node/near/near-reader.ts";
import type { CacheNode } from "../../node/node.ts";
import type { Done } from "../../node/protocol/answers.ts";
import type { LocalReads } from "../../node/routing/local-reads.ts";
import type { Filter } from "../../node/watches/change.ts";
import type { Watcher } from "../../node/watches/watcher.ts";
import type { StatusReport } from "../../reports/report.ts";
import { collectUnsaved, type UnsavedReport } from "../../reports/unsaved-report.ts";
import { livingMembers } from "../../ring/partition-map/partition-map.ts";
import { type Log, silentLog } from "../../telemetry/log.ts";
import type { Namespaces } from "../../telemetry/metrics/namespaces.ts";
import type { Spans } from "../../telemetry/tracing.ts";
import { DirectTracker } from "../near/direct-tracker.ts";
import { directAdmission, NearAdmission, type ReuseCounts } from "../near/near-admission.ts";
import { NearCache } from "../near/near-cache.ts";
import { PendingInvalidations } from "../near/pending-invalidations.ts";
import { UnconfirmedWrites } from "../options/unconfirmed-writes.ts";
import { BackgroundJoin, type JoinAttempt } from "./background-join.ts";
import { fitsInOneMember } from "./cache-size.ts";
import { CallBudget } from "./call-budget.ts";
import { Joining } from "./joining.ts";
import type { NodeFacts, NodeHandle } from "./node-handle.ts";

export interface StartedNode {
  readonly node: CacheNode;
  readonly runtime: Runtime;
  /** Default: no logging. */
  readonly log?: Log;
  readonly reword?: Reword;
  /** The tracer for factories. Default: no tracing. */
  readonly spans?: Spans | undefined;
  /** The memory limit of a near cache on this thread. Absent if there is none. */
  readonly nearBytesMax?: number | undefined;
  /** Whether the near cache has `consistency: "eventual"`. */
  readonly isNearEventual?: boolean;
  /** The option `near.frozen`. Default: false. */
  readonly isNearFrozen?: boolean | undefined;
  /** Replaces `CacheNode.standBy`. */
  standBy?(): Promise<void>;
  /** Called before the node drains or leaves, possibly more than once. */
  prepareToLeave?(): Promise<void>;
  /** Closes the resources that were opened for the node. Called after it has left. */
  release(): Promise<void>;
}

/** A node that starts when it is first needed. */
export interface UnstartedNode {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly requestDeadlineMs: number;
  readonly startTimeoutMs: number;
  /** The counters that the node will report. */
  readonly namespaces: Namespaces;
  /** See `BackgroundJoinOptions`. */
  start(attempt: JoinAttempt): Promise<StartedNode>;
  /** Called before the first attempt. */
  starting?(): void;
}

export class DirectNode implements NodeHandle {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly requestDeadlineMs: number;
  readonly namespaces: Namespaces;
  readonly writes: UnconfirmedWrites = new UnconfirmedWrites();
  readonly calls: CallBudget;
  joining: Joining | undefined;
  ownReads: LocalReads | undefined;
  near: NearCache | undefined;
  spans: Spans | undefined;
  /** Called when the join's status changes or the node has joined, before the waiting calls continue. */
  onJoinChange: (() => void) | undefined;
  readonly #invalidations = new PendingInvalidations();
  #started: StartedNode | undefined;
  #join: BackgroundJoin<StartedNode> | undefined;
  #unavailable: Promise<void> | undefined;

  constructor(given: StartedNode | UnstartedNode) {
    this.runtime = given.runtime;
    this.calls = new CallBudget(given.runtime);
    this.log = given.log ?? silentLog;
    this.requestDeadlineMs = ("node" in given ? given.node.ring.config : given).requestDeadlineMs;
    this.namespaces = ("node" in given ? given.node : given).namespaces;
    if ("node" in given) this.#attach(given);
    else this.joining = new Joining(this.runtime, () => this.#start(given));
  }

  get node(): CacheNode {
    if (this.#started === undefined) throw this.joining!.status.error;
    return this.#started.node;
  }

  get facts(): NodeFacts {
    const { ring, nodeId, sharesWindow, isLast, slowLog } = this.node;
    return {
      nodeId,
      clusterName: ring.config.platform,
      clusterId: ring.map.history?.id ?? ring.incarnation,
      partitionCount: ring.config.partitions,
      featureLevel: ring.featureLevel,
      sharesWindow,
      isLast,
      drainTimeoutMs: ring.config.drainTimeoutMs,
      slowLogThresholdMs: slowLog.thresholdMs,
      stranded: ring.stranded,
    };
  }

  get loss(): RingcacheError | undefined {
    return this.#started?.node.loss;
  }

  get nodeCount(): number {
    const { map, clients, nodeId } = this.node.ring;
    return 1 + [...livingMembers(map), ...clients].filter(({ id }) => id !== nodeId).length;
  }

  get isStalled(): boolean {
    return this.#started?.node.ring.isStalled === true;
  }

  /** Grows while partitions are being copied or reassigned. */
  get progress(): number {
    const snapshot = this.#started?.node.snapshot();
    return snapshot === undefined ? 0 : snapshot.epoch + snapshot.copyBytesSent;
  }

  execute<R extends Result>(request: Request<R>, done: Done<R>, deadlineMs?: number): void;
  execute(request: Request, done: Done, deadlineMs?: number): void {
    const node = this.#started?.node;
    this.near?.lapsedHits.precede(request);
    if (node === undefined)
      this.onceJoined(deadlineMs, done, (leftMs) => this.execute(request, done, leftMs));
    else if (request.keys.length === 0 && mayChange(request)) this.#invalidate(request, done, deadlineMs);
    else node.execute(withHolder(request, node.ring.incarnation), done, deadlineMs);
  }

  /** Calls `proceed` with the remaining deadline when the node joins, or else `done` with an error. */
  onceJoined(deadlineMs: number | undefined, done: Done, proceed: (leftMs: number) => void): void {
    const waitMs = deadlineMs ?? this.requestDeadlineMs;
    const untilMs = this.runtime.monotonicMs() + waitMs;
    // The operation's span needs its caller's context.
    const context = new AsyncResource("ringcache.join");
    this.joining!.wait(waitMs, (error) => {
      if (error !== undefined) done(error, null, "");
      else context.runInAsyncScope(proceed, undefined, Math.max(untilMs - this.runtime.monotonicMs(), 1));
    });
  }

  /** Does nothing, because no messages are queued for a node on this thread. */
  poll(): void {}

  watchKeys(filter: Filter): Watcher {
    return this.node.watchKeys(filter);
  }

  async areMembersDown(timeoutMs: number): Promise<boolean> {
    const { config, peers, map } = this.node.ring;
    if (config.role !== "client") return false;
    const results = await Promise.all(livingMembers(map).map((member) => peers.probe(member, timeoutMs)));
    return !results.includes("alive");
  }

  logSlow(command: string, key: Uint8Array, durationMs: number): void {
    this.node.slowLog.add({ interface: "library", command, database: 0, key }, durationMs);
  }

  async whenReady(): Promise<void> {
    // A thread that replaces a dead one can receive this call before its node has joined.
    await this.joining?.joinedOrStuck();
    if (this.joining !== undefined) return;
    this.#unavailable ??= new Promise((resolve) => this.node.ring.once("unavailable", resolve));
    await Promise.race([this.node.whenReady(), this.#unavailable]);
  }

  async status(): Promise<StatusReport> {
    const status = this.node.status();
    return { ...status, warnings: status.warnings.map(this.#started?.reword ?? rewordFor()) };
  }

  metrics(): Promise<string> {
    return this.node.metrics();
  }

  unsaved(): Promise<readonly UnsavedReport[]> {
    return collectUnsaved(this.node.ring);
  }

  async drain(): Promise<void> {
    if (this.joining !== undefined)
      await this.#stopJoining(new RingcacheError("NOT_READY", "the process is shutting down"));
    await (this.#started?.standBy?.() ?? this.#started?.node.standBy());
    await this.#started?.node.ring.releaseOnStandby();
  }

  /** Gives up the partitions for good, because the application has finished. Operations are still routed. */
  async handOver(): Promise<void> {
    await this.#prepareToLeave();
    await this.#started?.node.drain();
  }

  async leave(): Promise<void> {
    if (this.joining !== undefined)
      await this.#stopJoining(new RingcacheError("CLOSED", "the cache was closed"));
    const prepared = this.#prepareToLeave();
    if (prepared !== undefined) await prepared;
    try {
      await this.#started?.node.leave();
    } finally {
      await this.#started?.release();
    }
  }

  #prepareToLeave(): Promise<void> | undefined {
    if (this.#started === undefined) return undefined;
    const { node, prepareToLeave } = this.#started;
    if (!node.ring.isOnStandby) return prepareToLeave?.();
    return node.ring.awaitStandbys(fitsInOneMember(node)).then(prepareToLeave);
  }

  #invalidate(request: Request, done: Done, deadlineMs: number | undefined): void {
    this.#invalidations.count(request, 1);
    const ended: Done = (error, result, node) => {
      this.#invalidations.count(request, -1);
      done(error, result, node);
    };
    this.node.execute(request, ended, deadlineMs);
  }

  #start({ runtime, log, startTimeoutMs, start, starting }: UnstartedNode): void {
    starting?.();
    this.#join = new BackgroundJoin({
      runtime,
      log,
      startTimeoutMs,
      start,
      joined: (started) => this.#attach(started),
      changed: (status) => {
        this.joining!.update(status);
        this.onJoinChange?.();
      },
    });
  }

  async #stopJoining(reason: RingcacheError): Promise<void> {
    this.joining!.stop(reason);
    this.onJoinChange?.();
    await this.#join?.stop();
  }

  #attach(started: StartedNode): void {
    const { joining, runtime } = this;
    const { node, spans, nearBytesMax } = started;
    this.#started = started;
    this.joining = undefined;
    this.ownReads = node.ownReads();
    this.spans = spans;
    if (node.near !== undefined && nearBytesMax !== undefined) {
      const neighbours = node.nearNeighbours();
      this.near = new NearCache({
        tracker: new DirectTracker({ reader: node.near, neighbours, runtime, pending: this.#invalidations }),
        admission: new NearAdmission(directAdmission, reuseCountsOf(node.near), runtime),
        runtime,
        sizeBytesMax: nearBytesMax,
        sharesValues: started.isNearFrozen ?? false,
        isEventual: started.isNearEventual === true,
      });
    }
    this.onJoinChange?.();
    joining?.succeed();
  }
}

function reuseCountsOf(reader: NearReader): ReuseCounts {
  return {
    get invalidations(): number {
      return reader.invalidations;
    },
    get reused(): number {
      return reader.hits;
    },
  };
}
