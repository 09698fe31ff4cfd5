/**
 * The state shared by a cache and all its namespaces: the node, circuit breaker, near cache and loads in
 * progress.
 */
import { RingcacheError } from "../base/errors.ts";
import { keptAlive, type Runtime } from "../base/runtime.ts";
import type { Request } from "../cache/keyspace/operation.ts";
import type { CacheNode } from "../cache/node.ts";
import type { Done } from "../cache/protocol/answers.ts";
import type { LocalReads } from "../cache/routing/local-reads.ts";
import type { Span } from "../storage/span.ts";
import type { Log } from "../telemetry/log.ts";
import type { Namespaces } from "../telemetry/metrics/namespaces.ts";
import type { Spans } from "../telemetry/tracing.ts";
import { CircuitBreaker } from "./circuit-breaker.ts";
import { BackgroundJoin, type BackgroundJoinOptions } from "./lifecycle/background-join.ts";
import { ShutdownSignals } from "./lifecycle/shutdown-signals.ts";
import { NearCache } from "./near-cache.ts";
import { type CallOptions, throwIfAborted, timeoutMsOf, unlessAborted } from "./options/calls.ts";
import { SharedLoads } from "./shared-loads.ts";
import { Unstored } from "./unstored.ts";

export interface HostParts {
  readonly node: CacheNode;
  readonly runtime: Runtime;
  /** Absent: nothing is logged. */
  readonly log?: Log;
  /** Absent: nothing is traced. */
  readonly spans?: Spans | undefined;
  /** The near cache's memory limit. Absent if it is disabled. */
  readonly nearBytesMax?: number | undefined;
  /** Closes the resources that were opened for the cache. Called after the node has left. */
  release(): Promise<void>;
}

/** For a cache that is used before its node has joined. */
export interface JoiningParts extends BackgroundJoinOptions<HostParts> {
  readonly requestDeadlineMs: number;
  /** The counters that the node will report. */
  readonly namespaces: Namespaces;
}

export class Host {
  readonly runtime: Runtime;
  readonly requestDeadlineMs: number;
  readonly namespaces: Namespaces;
  readonly breaker: CircuitBreaker;
  readonly loads: SharedLoads;
  readonly unstored: Unstored;
  readonly closed: Promise<void>;
  /** Undefined once the node has joined. The next three fields are undefined until then. */
  joining: BackgroundJoin<HostParts> | undefined;
  ownReads: LocalReads | undefined;
  /** Undefined if the near cache is disabled. */
  near: NearCache | undefined;
  spans: Spans | undefined;
  /** Writes whose values are still being compressed, by key as Latin-1. See `Scope.store`. */
  readonly #compressing = new Map<string, Promise<void>>();
  #parts: HostParts | undefined;
  #signals: ShutdownSignals | undefined;
  #onClosed!: () => void;
  #closing: Promise<void> | undefined;

  constructor(parts: HostParts | JoiningParts) {
    const { runtime, log } = parts;
    this.runtime = runtime;
    this.requestDeadlineMs = ("node" in parts ? parts.node.ring.config : parts).requestDeadlineMs;
    this.namespaces = ("node" in parts ? parts.node : parts).namespaces;
    this.closed = new Promise((resolve) => {
      this.#onClosed = resolve;
    });
    this.breaker = new CircuitBreaker(this);
    this.loads = new SharedLoads(this);
    this.unstored = new Unstored(runtime, log);
    if ("node" in parts) this.#attach(parts);
    else {
      this.joining = new BackgroundJoin(parts);
      this.joining.run((started) => this.#attach(started));
    }
  }

  /** Throws NOT_READY until the node has joined. */
  get node(): CacheNode {
    if (this.#parts === undefined) throw this.joining!.error();
    return this.#parts.node;
  }

  /** Waits for the node to join, with the same deadline as an operation. */
  async joined({ signal, timeout }: CallOptions = {}): Promise<void> {
    throwIfAborted(signal);
    const joined = this.joining?.joined(
      timeout === undefined ? this.requestDeadlineMs : timeoutMsOf(timeout),
    );
    if (joined !== undefined) await (signal === undefined ? joined : unlessAborted(joined, signal, "none"));
  }

  /** Like `CacheNode.execute`, but may be called before the node has joined. */
  execute(request: Request, done: Done, deadlineMs?: number): void {
    if (this.#parts !== undefined) this.#parts.node.execute(request, done, deadlineMs);
    else this.#executeOnceJoined(request, done, deadlineMs ?? this.requestDeadlineMs);
  }

  /** Like `CacheNode.tryRead`, but may be called before the node has joined. */
  tryRead(request: Request, done: Done, waitMs: number): void {
    if (this.#parts !== undefined) this.#parts.node.tryRead(request, done, waitMs);
    else this.#executeOnceJoined(request, done, waitMs);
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
    const name = key.latin1;
    const ended = sent.then(ignored, ignored).then(() => {
      if (this.#compressing.get(name) === ended) this.#compressing.delete(name);
    });
    this.#compressing.set(name, ended);
  }

  /** Hands over the node's partitions on SIGTERM and SIGINT, until the cache closes. */
  closeOnSignals(): void {
    if (this.#closing === undefined) this.#signals ??= new ShutdownSignals(this);
  }

  /**
   * Hands over the node's partitions but keeps executing operations. A node that is still joining is stopped,
   * so that it takes none.
   */
  async drain(): Promise<void> {
    await this.joining?.stop(new RingcacheError("NOT_READY", "the process is shutting down"));
    await (this.#closing ?? this.#parts?.node.drain());
  }

  get isStalled(): boolean {
    const ring = this.#parts?.node.ring;
    return ring?.state === "leaving" && !ring.isMember;
  }

  close(): Promise<void> {
    this.#closing ??= keptAlive(this.runtime, this.#leave());
    return this.#closing;
  }

  #attach(parts: HostParts): void {
    const { node, spans, nearBytesMax = 0 } = parts;
    this.#parts = parts;
    this.joining = undefined;
    this.ownReads = node.ownReads();
    this.near = node.near && new NearCache(node.near, this.runtime, nearBytesMax);
    this.spans = spans;
  }

  #executeOnceJoined(request: Request, done: Done, deadlineMs: number): void {
    const untilMs = this.runtime.monotonicMs() + deadlineMs;
    this.joining!.wait(deadlineMs, (error) => {
      if (error !== undefined) done(error, null, "");
      else this.node.execute(request, done, Math.max(untilMs - this.runtime.monotonicMs(), 1));
    });
  }

  async #leave(): Promise<void> {
    if (this.#compressing.size > 0) await Promise.all(this.#compressing.values());
    if (this.joining !== undefined)
      await this.joining.stop(new RingcacheError("CLOSED", "the cache was closed"));
    await this.#parts?.node.leave();
    await this.#parts?.release();
    this.#signals?.close();
    this.#onClosed();
  }
}

function ignored(): void {}
