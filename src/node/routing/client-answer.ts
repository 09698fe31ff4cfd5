/**
 * Counts, times and traces operations of this node's clients, and passes their results on to a listener.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Request } from "../../engine/keyspace/operation.ts";
import { keyCountOf, kindOf } from "../../engine/operations/execute.ts";
import type { Result } from "../../engine/results/result.ts";
import { Kind, type OperationCounters, Path, Via } from "../../telemetry/metrics/operations.ts";
import type { AwaitedReplica, Listener } from "../protocol/answers.ts";
import type { DeadlineExtension } from "./deadline-extension.ts";
import type { ClientSpan, OperationTraces } from "./traces.ts";

const notSaved = "the write was applied but not synced to disk: a power failure could lose it";

/** State shared by all answers of a node. */
export interface AnswerContext {
  readonly runtime: Runtime;
  readonly extension: DeadlineExtension;
  /** Undefined if counting is off. Likewise, `traces` is undefined if tracing is off. */
  readonly counters: OperationCounters | undefined;
  readonly traces: OperationTraces | undefined;
  save(): boolean;
}

/** What the router needs of a {@link ClientAnswer}. */
export type Answer = Readonly<
  Pick<ClientAnswer, "deadlineMs" | "deadlineAtMs" | "span" | "defer" | "extendDeadline" | keyof Listener>
>;

export class ClientAnswer implements Listener {
  /** How long the operation may take. */
  readonly deadlineMs: number;
  /** On the monotonic clock. Set by {@link defer}. */
  deadlineAtMs = 0;
  /** May be replaced while the result waits. */
  listener!: Listener;
  span: ClientSpan | undefined;
  /** It is executed in a batch, which flushes the journal once for all its operations. */
  isInBatch = false;
  readonly #context: AnswerContext;
  /** Undefined for the node's internal requests, which are not counted as client operations. */
  readonly #via: Via | undefined;
  #kind: Kind = Kind.run;
  #keyCount = 1;
  #path: Path = Path.local;
  /** The start time on the monotonic clock. Negative if the operation isn't timed. */
  #fromMs = -1;

  constructor(context: AnswerContext, via: Via | undefined, deadlineMs: number) {
    this.#context = context;
    this.#via = via;
    this.deadlineMs = deadlineMs;
  }

  /** Starts an operation. The object can be reused once its listener has been called. */
  begin(request: Request, partition: number, listener: Listener): this {
    const { counters, runtime, traces } = this.#context;
    const via = this.#via;
    this.#kind = kindOf(request);
    this.#keyCount = keyCountOf(request);
    this.#path = Path.local;
    this.listener = listener;
    if (via === undefined) return this;
    if (traces !== undefined) this.span = traces.begin(request, partition, via);
    this.#fromMs = counters?.takesSample() === true ? runtime.monotonicMs() : -1;
    return this;
  }

  /** The operation won't end in this tick. A routed one keeps its first deadline. */
  defer(path: Path, fromMs?: number): void {
    if (this.#path === Path.routed) return;
    this.#path = path;
    this.#fromMs = fromMs ?? this.#context.runtime.monotonicMs();
    this.deadlineAtMs = this.#fromMs + this.deadlineMs;
  }

  /** Returns false if the deadline is not extended. */
  extendDeadline(): boolean {
    if (this.#via === undefined) return false;
    const firstAtMs = this.#fromMs + this.deadlineMs;
    this.deadlineAtMs = this.#context.extension.of(firstAtMs, this.#via);
    return this.deadlineAtMs > Math.max(firstAtMs, this.#context.runtime.monotonicMs());
  }

  waits(_number: number, streams: readonly AwaitedReplica[]): number {
    this.span?.replicates(streams);
    this.defer(Path.replicated);
    return this.deadlineAtMs;
  }

  /** `nowMs`: the monotonic time, if the caller has read it. */
  done(number: number, result: Result, node?: string, nowMs?: number): void {
    if (node === undefined && !this.isInBatch && !this.#context.save()) {
      this.failed(number, new RingcacheError("DISK_FULL", notSaved, { outcome: "unknown" }));
      return;
    }
    if (this.#via === Via.library)
      this.#context.counters?.libraryRead(this.#kind, node !== undefined, this.#keyCount);
    this.#count(undefined, nowMs);
    this.span?.done(result, node);
    this.listener.done(number, result, node);
  }

  failed(number: number, error: RingcacheError): void {
    this.#count(error);
    this.span?.failed(error);
    this.listener.failed(number, error);
  }

  #count(error: RingcacheError | undefined, nowMs?: number): void {
    const { counters } = this.#context;
    const via = this.#via;
    if (counters === undefined) return;
    if (via === undefined) {
      if (error === undefined) counters.executedForPeer(this.#kind);
      return;
    }
    if (error === undefined) counters.answered(via, this.#kind, this.#keyCount);
    else counters.failed(via, this.#kind, error.code, this.#keyCount);
    if (this.#fromMs < 0) return;
    if (this.#path !== Path.local) counters.timed(via, this.#path, this.#fromMs, nowMs);
    else if (error === undefined) counters.sampled(via, this.#fromMs);
  }
}
