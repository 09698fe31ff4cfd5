/** The handle to a node on its own thread. The near cache and namespace counters stay on the application's thread. */

import type { RingcacheError } from "../../../base/errors.ts";
import { type Runtime, type Timer, untilNext, wakeEveryMs } from "../../../base/runtime.ts";
import type { NodeConfig } from "../../../config/config.ts";
import { atomicBatchCode, type Request } from "../../../engine/keyspace/operation.ts";
import { isWindowUpdate } from "../../../engine/operations/windows.ts";
import type { Result } from "../../../engine/results/result.ts";
import type { Done } from "../../../node/protocol/answers.ts";
import { OperationTraces } from "../../../node/routing/traces.ts";
import type { Filter } from "../../../node/watches/change.ts";
import type { ExitStep } from "../../../process/process-exit.ts";
import { warnAtExit } from "../../../process/process-exit.ts";
import type { StatusReport } from "../../../reports/report.ts";
import type { UnsavedReport } from "../../../reports/unsaved-report.ts";
import { partitionOf, slotOf } from "../../../ring/partition-map/slots.ts";
import type { Log } from "../../../telemetry/log.ts";
import { Namespaces } from "../../../telemetry/metrics/namespaces.ts";
import { Via } from "../../../telemetry/metrics/operations.ts";
import type { OpenSpan, Spans } from "../../../telemetry/tracing.ts";
import { NearAdmission, threadAdmission } from "../../near/near-admission.ts";
import { NearCache, type NearCacheOptions } from "../../near/near-cache.ts";
import { CallBudget } from "../../node/call-budget.ts";
import { Joining, notJoinedError } from "../../node/joining.ts";
import type { HeldLock, KeyWatcher, NodeFacts, NodeHandle, ProvisionalRole } from "../../node/node-handle.ts";
import { UnconfirmedWrites } from "../../options/unconfirmed-writes.ts";
import { type RedisAddress, redisUrlOf } from "../shared/redis-address.ts";
import { errorOf } from "../shared/sent-error.ts";
import { deliver } from "./notice-delivery.ts";
import { patientRuntime } from "./patient-runtime.ts";
import { PendingRequests } from "./pending-requests.ts";
import type { StartThread, Thread } from "./thread.ts";
import { closedError, ignoreClosedError, type NodeEvent, ThreadLink } from "./thread-link.ts";
import { ThreadTracker } from "./thread-tracker.ts";
import { ThreadWatcher } from "./thread-watcher.ts";
import { ValidityTable } from "./validity-table.ts";

/** How far the node's metrics may lag behind the application's reads. */
const usageEveryMs = 1_000;

export interface ThreadNodeOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly config: Pick<
    NodeConfig,
    "node" | "platform" | "partitions" | "requestDeadlineMs" | "startTimeoutMs"
  >;
  /** Undefined disables the near cache. */
  readonly near: Pick<NearCacheOptions, "sizeBytesMax" | "sharesValues" | "isEventual"> | undefined;
  /** Undefined without a Redis server. */
  readonly redis?: RedisAddress | undefined;
  readonly startThread: StartThread;
  /** Called before the first thread starts. */
  starting?(): void;
  /** Called before each request, and while the join is overdue. */
  needsMember?(isOverdue: boolean): void;
  /** Absent unless the role is provisional. */
  readonly provisional?: Provisional | undefined;
}

/** See {@link ProvisionalRole}. */
export interface Provisional {
  /** Resolves with false only if the cluster has had no member at some time since the call. Never rejects. */
  hasMembers(): Promise<boolean>;
  /** Makes the next thread a member, unless it must be a client. */
  settle(): void;
  isSettled(): boolean;
}

export class ThreadNode implements NodeHandle {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly requestDeadlineMs: number;
  loss: RingcacheError | undefined;
  readonly namespaces: Namespaces = new Namespaces();
  readonly writes: UnconfirmedWrites = new UnconfirmedWrites();
  readonly calls: CallBudget;
  readonly ownReads: undefined;
  readonly near: NearCache | undefined;
  readonly redisUrl: (() => Promise<string>) | undefined;
  readonly provisional: ProvisionalRole | undefined;
  /** Undefined after the first join. A replacement thread holds operations itself until its node has joined. */
  joining: Joining | undefined;
  /** Taken from the options until the node has joined. */
  facts: NodeFacts;
  nodeCount = 1;
  spans: Spans | undefined;
  isStalled = false;
  readonly #tracker: ThreadTracker;
  readonly #requests: PendingRequests;
  readonly #link: ThreadLink;
  #traces: OperationTraces | undefined;
  #usageTimer: Timer | undefined;
  #hasNewUsage = false;
  #isExiting = false;
  #lastWatch = 0;
  /** The `renewed` callbacks of {@link keepLock}, by ID. */
  readonly #keptLocks = new Map<number, (atMs: number) => void>();
  #lastLock = 0;
  readonly #startTimeoutMs: number;
  #firstDeathAtMs: number | undefined;
  readonly #needsMember: ThreadNodeOptions["needsMember"];
  #onStarted: (() => void) | undefined;
  #isStopping = false;
  #replaced: Promise<void> | undefined;
  /** Set while the first thread waits for its role. It must start even during a shutdown, to deliver the queued writes. */
  #lookup: Promise<void> | undefined;

  constructor(options: ThreadNodeOptions) {
    const { runtime: given, log, config, near, redis, startThread, starting, provisional } = options;
    this.#needsMember = options.needsMember;
    const runtime = patientRuntime(given);
    this.runtime = runtime;
    this.calls = new CallBudget(runtime);
    this.log = log;
    this.requestDeadlineMs = config.requestDeadlineMs;
    this.facts = {
      nodeId: config.node,
      clusterName: config.platform,
      clusterId: "",
      partitionCount: config.partitions,
      featureLevel: 0,
      sharesWindow: false,
      isLast: false,
      drainTimeoutMs: 0,
      slowLogThresholdMs: Number.POSITIVE_INFINITY,
    };
    const tracker = new ThreadTracker(
      runtime,
      () => this.#recordUsage(),
      (partition) => this.#link.call("renewLease", partition),
    );
    const requests = new PendingRequests(runtime, tracker, config.requestDeadlineMs);
    this.#tracker = tracker;
    this.#requests = requests;
    this.near =
      near &&
      new NearCache({
        ...near,
        tracker,
        admission: new NearAdmission(threadAdmission, tracker, runtime),
        runtime,
      });
    this.#link = new ThreadLink({
      ...{ runtime, log, requests, startThread },
      received: (event, thread) => this.#receive(event, thread),
      died: (error) => this.#died(error),
    });
    this.#startTimeoutMs = config.startTimeoutMs;
    this.redisUrl = redis && (() => this.#redisUrlOf(redis));
    this.provisional = provisional && {
      started: new Promise((resolve) => (this.#onStarted = resolve)),
      isSettled: provisional.isSettled,
      isAlone: async () => this.joining !== undefined && !(await provisional.hasMembers()),
      settle: async () => {
        provisional.settle();
        await this.#replaced;
      },
    };
    const begin = (): void => {
      starting?.();
      if (provisional?.isSettled() !== false) {
        this.#onStarted?.();
        this.#link.start();
      } else
        this.#lookup = provisional.hasMembers().then((hasMembers) => {
          this.#lookup = undefined;
          if (!hasMembers) provisional.settle();
          if (!this.#link.isClosed) this.#link.start();
        });
    };
    // The members that a provisional client has found may never return.
    this.joining = new Joining(runtime, begin, provisional?.settle);
  }

  /** Replaces a client's thread, if one is running. The next one's join counts as a first join. */
  replaceThread(): void {
    this.#onStarted?.();
    this.#replaced = this.#link.replace(
      () => !this.#isStopping,
      () => {
        this.#dropTable();
        this.joining ??= new Joining(this.runtime, ignored);
      },
    );
  }

  get backgroundProgress(): number | undefined {
    return this.#link.backgroundProgress;
  }

  execute<R extends Result>(request: Request<R>, done: Done<R>, deadlineMs?: number): void;
  execute(request: Request, done: Done, deadlineMs = 0): void {
    if (this.#link.isClosed) {
      done(closedError(), null, "");
      return;
    }
    this.near?.lapsedHits.precede(request);
    this.joining?.start();
    this.#needsMember?.(false);
    this.#recordUsage();
    const span = this.spans && this.#spanOf(request, this.spans);
    this.#requests.add(request, done, deadlineMs, span);
  }

  poll(): void {
    this.#link.poll();
  }

  keepLock(lock: HeldLock, renewed: (atMs: number) => void): () => void {
    const id = ++this.#lastLock;
    this.#keptLocks.set(id, renewed);
    this.#link.post({ type: "keepLock", id, lock, sentAtMs: this.runtime.monotonicMs() });
    return () => {
      if (this.#keptLocks.delete(id)) this.#link.post({ type: "dropLock", id });
    };
  }

  watchKeys(filter: Filter): KeyWatcher {
    return new ThreadWatcher(this.#link, ++this.#lastWatch, filter);
  }

  areMembersDown(timeoutMs: number): Promise<boolean> {
    return this.#link.call("areMembersDown", timeoutMs).catch(() => false);
  }

  logSlow(command: string, key: Uint8Array, durationMs: number): void {
    // Cloning a slice of Node's buffer pool would copy the whole pool.
    this.#link.call("logSlow", command, Uint8Array.from(key), durationMs).catch(ignored);
  }

  async whenReady(): Promise<void> {
    await this.#link.call("whenReady").catch(ignored);
  }

  status(): Promise<StatusReport> {
    return this.#link.call("status");
  }

  metrics(): Promise<string> {
    this.#reportUsage();
    return this.#link.call("metrics");
  }

  unsaved(): Promise<readonly UnsavedReport[]> {
    return this.#link.call("unsaved");
  }

  async drain(): Promise<void> {
    if (this.#lookup !== undefined) await this.#lookup;
    const hasJoined = this.joining === undefined;
    this.#isStopping = true;
    // A cache that has joined must work during the application's shutdown, so a dead thread is still replaced.
    if (!hasJoined) this.#stopRestarting();
    try {
      await this.#link.call("drain", hasJoined).catch(ignoreClosedError);
    } finally {
      this.#stopRestarting();
    }
  }

  async leave(): Promise<void> {
    if (this.#lookup !== undefined) await this.#lookup;
    this.#isStopping = true;
    this.#stopRestarting();
    try {
      await this.#link.call("leave").catch(ignoreClosedError);
    } finally {
      this.joining?.stop(closedError());
      this.#dropTable();
      this.#usageTimer?.cancel();
      this.#link.close();
    }
  }

  /** See `ThreadLink.exit`. */
  exit(step: ExitStep, timeoutMs: number): void {
    this.#isExiting = true;
    const isDone = this.#link.exit(step, timeoutMs) && !this.isStalled;
    if (isDone || step !== "leave" || this.nodeCount === 1) return;
    warnAtExit({
      message:
        "the process is ending before its node has left the cluster, so any entries that only it holds may be lost",
    });
  }

  async #redisUrlOf(address: RedisAddress): Promise<string> {
    this.joining?.start();
    address.port ||= await this.#link.call("redisPort");
    return redisUrlOf(address);
  }

  #stopRestarting(): void {
    this.#link.stopRestarting();
    // Otherwise the next call would start a node that nothing stops.
    if (this.#link.isClosed) this.joining?.stop(closedError());
  }

  /** Starts the span on this thread, which has the caller's trace context. The node's thread reports its end. */
  #spanOf(request: Request, spans: Spans): OpenSpan | undefined {
    if (isWindowUpdate(request)) return undefined;
    const { nodeId, clusterName, partitionCount } = this.facts;
    this.#traces ??= new OperationTraces(spans, nodeId, clusterName);
    const named = request.code === atomicBatchCode ? request.partition : undefined;
    const partition = named ?? partitionOf(slotOf(request.keys[0]!.buffer), partitionCount);
    return this.#traces.open(request, partition, Via.library);
  }

  #receive(event: NodeEvent, thread: Thread): void {
    switch (event.type) {
      case "joining": {
        const { isStuck, error, refusal, obstacle } = event;
        thread.updateNetworkDefaults();
        this.#needsMember?.(true);
        this.joining?.update({
          isOverdue: true,
          isStuck,
          error: errorOf(error),
          refusal: refusal && errorOf(refusal),
          obstacle: obstacle && errorOf(obstacle),
        });
        break;
      }
      case "joined": {
        const { joining } = this;
        this.joining = undefined;
        this.#tracker.table = event.table && new ValidityTable(event.table);
        this.#updateFacts(event.facts, event.nodeCount);
        joining?.succeed();
        this.#onStarted?.();
        break;
      }
      case "facts":
        this.#updateFacts(event.facts, event.nodeCount);
        break;
      case "queryCachesWanted":
        this.namespaces
          .queryCaches()
          .then((statuses) => thread.post({ type: "queryCaches", statuses }))
          .catch(ignored);
        break;
      case "lockRenewed":
        this.#keptLocks.get(event.id)?.(event.atMs);
        break;
      case "lost":
        this.loss = errorOf(event.error);
        break;
      case "stalled":
        this.isStalled = event.isStalled;
        break;
      default:
        if (this.#isExiting && event.type === "warning") warnAtExit(event);
        else deliver(event, thread.flags, this.log, this.spans);
    }
  }

  #updateFacts(facts: NodeFacts, nodeCount: number): void {
    this.facts = facts;
    this.nodeCount = nodeCount;
    this.#traces = undefined;
  }

  #died(cause: RingcacheError): void {
    // Drop the near cache before the next thread joins, which tells the cluster that the old node is gone.
    this.#dropTable();
    const error = notJoinedError(cause);
    const nowMs = this.runtime.monotonicMs();
    this.#firstDeathAtMs ??= nowMs;
    // Threads that keep dying before they have joined need an operator.
    const obstacle = nowMs - this.#firstDeathAtMs >= this.#startTimeoutMs ? error : undefined;
    this.joining?.update({ isOverdue: true, isStuck: true, error, obstacle });
  }

  #dropTable(): void {
    this.#tracker.table?.dropAll();
    this.#tracker.table = undefined;
  }

  #recordUsage(): void {
    this.#hasNewUsage = true;
    this.#usageTimer ??= this.#scheduleUsage();
  }

  /**
   * One more report follows the last use, because a call is counted when it ends. Reports are offset from the node's samples,
   * or a sample would include none or two of them at random.
   */
  #scheduleUsage(): Timer {
    return this.runtime.after(untilNext(this.runtime, usageEveryMs, 2 * wakeEveryMs), () => {
      this.#reportUsage();
      this.#link.updateNetworkDefaults();
      this.#usageTimer = this.#hasNewUsage ? this.#scheduleUsage() : undefined;
      this.#hasNewUsage = false;
    });
  }

  #reportUsage(): void {
    this.#link.post({ type: "usage", readings: this.namespaces.read(), ...this.#tracker.takeUsed() });
  }
}

function ignored(): void {}
