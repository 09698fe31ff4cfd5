/** The node behind a cache and all its namespaces, and what they share. */
import { RingcacheError } from "../base/errors.ts";
import { keptAlive, type Runtime } from "../base/runtime.ts";
import type { Request } from "../cache/keyspace/operation.ts";
import type { CacheNode } from "../cache/node.ts";
import type { Done } from "../cache/protocol/answers.ts";
import type { OwnReads } from "../cache/routing/own-reads.ts";
import type { Span } from "../storage/span.ts";
import type { Log } from "../telemetry/log.ts";
import type { Namespaces } from "../telemetry/metrics/namespaces.ts";
import type { Spans } from "../telemetry/tracing.ts";
import { CircuitBreaker } from "./circuit-breaker.ts";
import { BackgroundJoin, type BackgroundJoinOptions } from "./lifecycle/background-join.ts";
import { ShutdownSignals } from "./lifecycle/shutdown-signals.ts";
import { NearCache } from "./near-cache.ts";
import { type CallOptions, throwIfAborted, timeoutMsOf, unlessAborted } from "./options/calls.ts";
import { FlightRoom } from "./shared-loads.ts";
import { Unstored } from "./unstored.ts";

export interface HostParts {
  readonly node: CacheNode;
  readonly runtime: Runtime;
  /** Absent: nothing is logged. */
  readonly log?: Log;
  /** Absent: nothing is traced. */
  readonly spans?: Spans | undefined;
  /** For values that were read, in this process; absent: none are kept. */
  readonly nearBytesMax?: number | undefined;
  /** Closes what was opened for the cache, once the node has left. */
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
  readonly flights: FlightRoom;
  readonly unstored: Unstored;
  readonly closed: Promise<void>;
  /** Undefined once the node has joined. Until then the next three are. */
  joining: BackgroundJoin<HostParts> | undefined;
  ownReads: OwnReads | undefined;
  /** Undefined: what was read isn't kept. */
  near: NearCache | undefined;
  spans: Spans | undefined;
  /** Of keys whose values are being compressed, by their bytes as Latin-1: see `Scope.store`. */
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
    this.flights = new FlightRoom(this);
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

  /** Waits for the node as long as an operation would. */
  async joined({ signal, timeout }: CallOptions = {}): Promise<void> {
    throwIfAborted(signal);
    const joined = this.joining?.joined(
      timeout === undefined ? this.requestDeadlineMs : timeoutMsOf(timeout),
    );
    if (joined !== undefined) await (signal === undefined ? joined : unlessAborted(joined, signal, "none"));
  }

  /** As `CacheNode.execute`, and may be called before the node has joined. */
  execute(request: Request, done: Done, deadlineMs?: number): void {
    if (this.#parts !== undefined) this.#parts.node.execute(request, done, deadlineMs);
    else this.#executeOnceJoined(request, done, deadlineMs ?? this.requestDeadlineMs);
  }

  /** As `CacheNode.tryRead`, and may be called before the node has joined. */
  tryRead(request: Request, done: Done, waitMs: number): void {
    if (this.#parts !== undefined) this.#parts.node.tryRead(request, done, waitMs);
    else this.#executeOnceJoined(request, done, waitMs);
  }

  get isCompressing(): boolean {
    return this.#compressing.size > 0;
  }

  /** What has to be sent before anything else about that key is; nearly always undefined. */
  before(key: Span | undefined): Promise<void> | undefined {
    return this.#compressing.size === 0 || key === undefined ? undefined : this.#compressing.get(key.latin1);
  }

  /** Whatever is asked about the key from now on is sent after that, or after it has failed. */
  sends(key: Span, sent: Promise<unknown>): void {
    const name = key.latin1;
    const ended = sent.then(ignored, ignored).then(() => {
      if (this.#compressing.get(name) === ended) this.#compressing.delete(name);
    });
    this.#compressing.set(name, ended);
  }

  /** Hands over on SIGTERM and SIGINT, until the cache closes. */
  closeOnSignals(): void {
    if (this.#closing === undefined) this.#signals ??= new ShutdownSignals(this);
  }

  /** Hands over, and keeps executing operations. A node that hasn't joined must not take partitions any more. */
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
