/**
 * The answer to an operation of this node's clients. It counts, times and traces the operation, then calls
 * its listener.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { Kind, type OperationCounters, Path, Via } from "../../telemetry/metrics/operations.ts";
import type { Request } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import { kindOf } from "../operations/execute.ts";
import type { Answer, AwaitedReplica, Listener } from "../protocol/answers.ts";
import type { ClientSpan, OperationTraces } from "./traces.ts";

const notSaved = "the write was applied but not synced to disk: a power failure could lose it";

/** State shared by all answers of a node. */
export interface AnswerContext {
  readonly nodeId: string;
  readonly runtime: Runtime;
  /** Undefined if counting is off. Likewise, `traces` is undefined if tracing is off. */
  readonly counters: OperationCounters | undefined;
  readonly traces: OperationTraces | undefined;
  save(): boolean;
}

export class ClientAnswer implements Answer {
  /** How long the operation may take. */
  readonly deadlineMs: number;
  /** A read that its caller can do without: it gets one attempt, and a failure isn't counted. */
  readonly isOptional: boolean;
  span: ClientSpan | undefined;
  /** It is executed in a batch, which flushes the journal once for all its operations. */
  isInBatch = false;
  readonly #context: AnswerContext;
  /** Undefined for the node's internal requests, which are not counted as client operations. */
  readonly #via: Via | undefined;
  #kind: Kind = Kind.run;
  #listener!: Listener;
  #number = 0;
  #path: Path = Path.local;
  /** The start time on the monotonic clock. Negative if the operation isn't timed. */
  #fromMs = -1;

  constructor(context: AnswerContext, via: Via | undefined, deadlineMs: number, isOptional = false) {
    this.#context = context;
    this.#via = via;
    this.deadlineMs = deadlineMs;
    this.isOptional = isOptional;
  }

  get isRedis(): boolean {
    return this.#via === Via.redis;
  }

  /** Starts an operation. The object can be reused once its listener has been called. */
  begin(request: Request, partition: number, listener: Listener, number: number): this {
    const { counters, runtime, traces } = this.#context;
    const via = this.#via;
    this.#kind = kindOf(request);
    this.#path = Path.local;
    this.redirect(listener, number);
    if (via === undefined) return this;
    if (traces !== undefined) this.span = traces.begin(request, partition, via);
    this.#fromMs = counters?.takesSample() === true ? runtime.monotonicMs() : -1;
    return this;
  }

  /** Replaces the listener. */
  redirect(listener: Listener, number: number): void {
    this.#listener = listener;
    this.#number = number;
  }

  /** The operation won't end in this tick. Returns its deadline, on the monotonic clock. */
  defer(path: Path): number {
    this.#path = path;
    this.#fromMs = this.#context.runtime.monotonicMs();
    return this.#fromMs + this.deadlineMs;
  }

  waits(streams: readonly AwaitedReplica[]): number {
    this.span?.replicates(streams);
    return this.defer(Path.replicated);
  }

  /** `node` is set if another node executed the operation. */
  done(result: Result, node?: string): void {
    if (node === undefined && !this.isInBatch && !this.#context.save()) {
      this.failed(new RingcacheError("DISK_FULL", notSaved, { outcome: "unknown" }));
      return;
    }
    if (this.#via === Via.library) this.#context.counters?.libraryRead(this.#kind, node !== undefined);
    this.#count(undefined);
    this.span?.done(result, node);
    this.#listener.done(this.#number, result, node);
  }

  failed(error: RingcacheError): void {
    if (this.isOptional) this.span?.end("abandoned");
    else {
      this.#count(error);
      this.span?.failed(error);
    }
    this.#listener.failed(this.#number, error);
  }

  #count(error: RingcacheError | undefined): void {
    const { counters } = this.#context;
    const via = this.#via;
    if (counters === undefined) return;
    if (via === undefined) {
      if (error === undefined) counters.executedForPeer(this.#kind);
      return;
    }
    if (error === undefined) counters.answered(via, this.#kind);
    else counters.failed(via, this.#kind, error.code);
    if (this.#fromMs < 0) return;
    if (this.#path !== Path.local) counters.timed(via, this.#path, this.#fromMs);
    else if (error === undefined) counters.sampled(via, this.#fromMs);
  }
}
