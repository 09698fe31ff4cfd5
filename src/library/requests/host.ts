/** The state shared by a cache and all its namespaces: the node, the circuit breaker and the unsent requests. */

import { RingcacheError } from "../../base/errors.ts";
import { inNeutralContext } from "../../base/neutral-context.ts";
import { keptAlive, type Runtime } from "../../base/runtime.ts";
import { hasLevel11 } from "../../config/release.ts";
import { Removal } from "../../node/routing/removal.ts";
import { type ExitHandler, onProcessExit } from "../../process/process-exit.ts";
import { ShutdownSignals } from "../../process/shutdown-signals.ts";
import type { StatusReport } from "../../reports/report.ts";
import type { Span } from "../../storage/span.ts";
import { queryExpositionOf } from "../../telemetry/metrics/exposition.ts";
import type { QueryCacheStatus } from "../../telemetry/metrics/query-metrics.ts";
import { withLostWriteReport } from "../lifecycle/exit-report.ts";
import { ProcessLocks } from "../lifecycle/process-locks.ts";
import { isProcessStateful } from "../lifecycle/stateful-process.ts";
import { UnsavedWrites } from "../lifecycle/unsaved-writes.ts";
import { UnsentRequests } from "../lifecycle/unsent-requests.ts";
import type { JoinStatus } from "../node/joining.ts";
import type { NodeHandle } from "../node/node-handle.ts";
import { type CallOptions, throwIfAborted, timeoutMsOf, unlessAborted } from "../options/calls.ts";
import { LocalCounters } from "../rate-limits/local-counters.ts";
import { CircuitBreaker } from "./circuit-breaker.ts";
import { DeferredTouches } from "./deferred-touches.ts";
import { LaterWrites } from "./later-writes.ts";

export class Host {
  readonly handle: NodeHandle;
  /** Whether the host belongs to `sharedCache`, whose node is inaccessible even if it runs on this thread. */
  readonly isShared: boolean;
  readonly runtime: Runtime;
  readonly breaker: CircuitBreaker;
  readonly counters: LocalCounters;
  readonly touches: DeferredTouches;
  readonly unsent: UnsentRequests;
  readonly laterWrites: LaterWrites = new LaterWrites();
  readonly unsaved: UnsavedWrites;
  readonly locks: ProcessLocks;
  readonly closed: Promise<void>;
  /** The key prefixes of the session stores. */
  readonly sessionPrefixes: string[] = [];
  /** The open query caches, which are included in reports and closed with the node. */
  readonly queryCaches = new Set<{
    readonly id: string;
    /** Called when a factory of any of them starts. */
    beforeLoad?(): void;
    status(): QueryCacheStatus;
    close(): Promise<void>;
  }>();
  /** Requests that wait for their compression or for the check against locks, by key as Latin-1. See `Scope.store`. */
  readonly #compressing = new Map<string, Promise<void>>();
  #hasLevel11 = false;
  #signals: ShutdownSignals | undefined;
  #unfollowExit: (() => void) | undefined;
  #onClosed!: () => void;
  #closing: Promise<void> | undefined;

  constructor(handle: NodeHandle, isShared = false) {
    this.isShared = isShared;
    this.handle = handle;
    this.runtime = handle.runtime;
    this.closed = new Promise((resolve) => {
      this.#onClosed = resolve;
    });
    this.breaker = new CircuitBreaker(handle);
    this.counters = new LocalCounters(handle);
    this.touches = new DeferredTouches(handle.runtime);
    this.unsent = new UnsentRequests(handle.runtime);
    this.locks = new ProcessLocks(handle.runtime);
    this.unsaved = new UnsavedWrites(handle);
    handle.namespaces.queryCaches = async () => this.#queryStatuses();
  }

  /** Waits for the node to join, with the same deadline as an operation. */
  async joined({ signal, timeout }: CallOptions = {}): Promise<void> {
    throwIfAborted(signal);
    const { joining, requestDeadlineMs } = this.handle;
    const joined = joining?.joined(timeout === undefined ? requestDeadlineMs : timeoutMsOf(timeout));
    if (joined !== undefined) await (signal === undefined ? joined : unlessAborted(joined, signal, "none"));
  }

  /** See `Cache.status`. */
  async status(): Promise<StatusReport> {
    let report = await this.#report((handle) => handle.status());
    if (this.unsaved.savers.size > 0) report = { ...report, backed_caches: await this.unsaved.statuses() };
    const query_caches = this.#queryStatuses();
    if (query_caches.length === 0) return report;
    const warnings = [report, ...query_caches].flatMap((status) => status.warnings);
    return { ...report, warnings, query_caches };
  }

  /** See `Cache.metrics`. */
  async metrics(): Promise<string> {
    return (await this.#report((handle) => handle.metrics())) + queryExpositionOf(this.#queryStatuses());
  }

  #queryStatuses(): QueryCacheStatus[] {
    return Array.from(this.queryCaches, (queries) => queries.status());
  }

  /** Asks the node for a report once it has joined. Throws NOT_READY and CLOSED. */
  async #report<T>(ask: (handle: NodeHandle) => Promise<T>): Promise<T> {
    await this.joined();
    if (this.isClosing) throw new RingcacheError("CLOSED", "the cache was closed");
    return await ask(this.handle);
  }

  /** See `Cache.redisUrl`. */
  async redisUrl(): Promise<string> {
    if (this.isClosing) throw new RingcacheError("CLOSED", "the cache was closed");
    if (this.handle.redisUrl !== undefined) return await this.handle.redisUrl();
    throw new RingcacheError(
      "OPTION_INVALID",
      "redisUrl() needs the option redis: true in this process's first sharedCache call for the cluster",
    );
  }

  /** Runs a call that removes entries in several partitions. `work` starts synchronously. */
  async removing<T>(call: CallOptions | undefined, work: (removal: Removal) => Promise<T>): Promise<T> {
    const deadlineMs = call?.timeout === undefined ? undefined : timeoutMsOf(call.timeout);
    const { handle } = this;
    const sharesWindow = handle.joining === undefined && handle.facts.sharesWindow;
    const removal = new Removal(handle, this.runtime, sharesWindow, deadlineMs);
    try {
      return await work(removal);
    } finally {
      removal.end();
    }
  }

  /** False before the join, when the level is unknown. */
  get hasLevel11(): boolean {
    this.#hasLevel11 ||= this.handle.joining === undefined && hasLevel11(this.handle.facts.featureLevel);
    return this.#hasLevel11;
  }

  get isCompressing(): boolean {
    return this.#compressing.size > 0;
  }

  /** The pending write that must be sent before any other request for the key. Nearly always undefined. */
  pendingWrite(key: Span | undefined): Promise<void> | undefined {
    return this.#compressing.size === 0 || key === undefined ? undefined : this.#compressing.get(key.latin1);
  }

  /** Holds back later requests for the key until `sent` resolves or rejects. */
  trackPendingWrite(key: Span, sent: Promise<unknown>): void {
    this.handle.near?.lapsedHits.release(key);
    const name = key.latin1;
    const ended = sent.then(ignored, ignored).then(() => {
      if (this.#compressing.get(name) === ended) this.#compressing.delete(name);
    });
    this.#compressing.set(name, ended);
  }

  /** See `Cache.bindToProcess`. */
  async bind(): Promise<void> {
    const { handle } = this;
    this.closeOnSignals();
    if (handle.provisional !== undefined) await handle.provisional.settle();
    await handle.joining?.joinedOrStuck();
    if (handle.joining !== undefined && !this.#mayStartWithout(handle.joining.status)) {
      await handle.joining.joinedUnlessBlocked().catch((error) => {
        if (!this.isClosing) throw error;
      });
    }
    if (handle.joining === undefined)
      await inNeutralContext(() => Promise.race([handle.whenReady(), this.closed]));
  }

  /** Whether the process may report ready although its join is stuck. Its supervisor then stops the old processes. */
  #mayStartWithout({ error, refusal, obstacle }: JoinStatus): boolean {
    // The old process frees the folder only when it stops, and leaves its entries there.
    if (Object(error.cause).code === "DATA_DIR_LOCKED") return true;
    if (isProcessStateful() || this.handle.redisUrl !== undefined) return false;
    // Without a private network, a new process can join only once the old one has stopped.
    return (
      (refusal ?? obstacle) === undefined || obstacle?.code === "JOIN_REFUSED" || this.unsaved.isStopping
    );
  }

  /** Hands over the node's partitions on SIGTERM and SIGINT, until the cache closes. */
  closeOnSignals(): void {
    if (this.#closing === undefined) this.#signals ??= inNeutralContext(() => new ShutdownSignals(this));
  }

  /**
   * Until the cache closes, calls `finish` when the process exits, and reports the writes that haven't arrived by then.
   * A further call replaces this one.
   */
  followExit(finish?: ExitHandler): void {
    this.#unfollowExit?.();
    const report = withLostWriteReport(this, finish);
    this.#unfollowExit = onProcessExit((step, timeoutMs) => {
      report(step, timeoutMs);
      if (step === "leave") this.unsaved.reportExit();
    });
  }

  /** Makes every ending of the process save the entries of backed caches, or report that it hasn't. */
  saveBeforeExit(): void {
    if (this.#closing !== undefined || !this.unsaved.followProcess()) return;
    // A shared node follows the signals once it has started.
    if (!this.isShared) this.closeOnSignals();
    if (this.#unfollowExit === undefined) this.followExit();
  }

  /** Sends the deferred touches and rate-limit reports now. Later ones are no longer deferred. */
  stopDeferring(): void {
    this.touches.close();
    this.counters.close();
  }

  /** See `NodeHandle.drain`. */
  drain(): Promise<void> {
    // The process may end at any moment after the handover.
    this.stopDeferring();
    const saving = this.unsaved.stop();
    return this.#closing ?? this.handle.drain().finally(() => saving);
  }

  /**
   * See `Stoppable.terminate`. A lock may be released only once its work can't run. A node on its own thread therefore stays
   * until the exit, which blocks this thread while the node releases the locks and leaves.
   */
  async terminate(): Promise<void> {
    const mustStay = (): boolean => this.locks.calls.size > 0 && this.handle.backgroundProgress !== undefined;
    if (mustStay()) await keptAlive(this.runtime, this.locks.stopAll());
    await (mustStay() ? this.drain() : this.close());
  }

  get isSaving(): boolean {
    return this.unsaved.isFlushing;
  }

  get isClosing(): boolean {
    return this.#closing !== undefined;
  }

  close(): Promise<void> {
    this.#closing ??= keptAlive(this.runtime, this.#leave());
    return this.#closing;
  }

  async #leave(): Promise<void> {
    this.handle.near?.lapsedHits.release();
    this.stopDeferring();
    for (const queries of this.queryCaches) void queries.close();
    if (this.locks.calls.size > 0) await this.locks.stopAll();
    const saving = this.unsaved.stop();
    if (saving !== undefined) await saving;
    // Only the wait for chunks needs a limit: during an outage, each of them takes a whole deadline.
    if (!this.unsent.isEmpty) await this.unsent.sent(this.handle.requestDeadlineMs);
    if (this.#compressing.size > 0) await Promise.all(this.#compressing.values());
    try {
      await this.handle.leave();
    } catch (error) {
      throw this.unsaved.reported(error);
    } finally {
      this.#signals?.close();
      this.#unfollowExit?.();
      this.unsaved.close();
      this.#onClosed();
    }
  }
}

function ignored(): void {}
