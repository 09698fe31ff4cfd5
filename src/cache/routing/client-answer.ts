/** Answers to clients: each counts and times its operation, then tells whoever has asked for it. */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { Kind, type OperationCounters, Path, type Via } from "../../telemetry/metrics/operations.ts";
import type { Request } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import { kindOf } from "../operations/execute.ts";
import type { Answer, AwaitedReplica, Done, Listener } from "../protocol/answers.ts";
import type { OperationTrace } from "./traces.ts";

const notSaved = "the write was applied but not synced to disk: a power failure could lose it";

/** What all answers of a node share. */
export interface AnswerContext {
  readonly nodeId: string;
  readonly runtime: Runtime;
  /** Undefined: nothing is counted. */
  readonly counters: OperationCounters | undefined;
  save(): boolean;
}

export abstract class CountedAnswer {
  protected readonly context: AnswerContext;
  /** How long it may take at most. */
  readonly deadlineMs: number;
  /** Undefined: it is of another node's client. */
  readonly #via: Via | undefined;
  #kind: Kind = Kind.run;
  #path: Path = Path.local;
  /** When it began, on the monotonic clock; below 0: it isn't timed. */
  #fromMs = -1;

  constructor(context: AnswerContext, via: Via | undefined, deadlineMs: number) {
    this.context = context;
    this.#via = via;
    this.deadlineMs = deadlineMs;
  }

  protected begin(request: Request): void {
    const { counters, runtime } = this.context;
    this.#kind = kindOf(request);
    this.#path = Path.local;
    const isTimed = this.#via !== undefined && counters?.takesSample() === true;
    this.#fromMs = isTimed ? runtime.monotonicMs() : -1;
  }

  /** It takes another way than to be carried out here in this turn. Returns until when it may take. */
  takes(path: Path, nowMs: number = this.context.runtime.monotonicMs()): number {
    this.#path = path;
    this.#fromMs = nowMs;
    return nowMs + this.deadlineMs;
  }

  protected ended(error: RingcacheError | undefined): void {
    const { counters } = this.context;
    if (counters === undefined) return;
    const via = this.#via;
    if (via === undefined) {
      if (error === undefined) counters.carriedOut(this.#kind);
      return;
    }
    if (error === undefined) counters.answered(via, this.#kind);
    else counters.failed(via, this.#kind, error.code);
    if (this.#fromMs < 0) return;
    if (this.#path !== Path.local) counters.timed(via, this.#path, this.#fromMs);
    else if (error === undefined) counters.sampled(via, this.#fromMs);
  }
}

/** To a front door. */
export class ClientAnswer extends CountedAnswer implements Answer {
  readonly #done: Done;
  readonly trace: OperationTrace | undefined;

  constructor(
    context: AnswerContext,
    request: Request,
    via: Via | undefined,
    deadlineMs: number,
    done: Done,
    trace?: OperationTrace,
  ) {
    super(context, via, deadlineMs);
    this.#done = done;
    this.trace = trace;
    this.begin(request);
  }

  waits(streams: readonly AwaitedReplica[]): number {
    this.trace?.replicates(streams);
    return this.takes(Path.replicated);
  }

  /** `node`: who has carried it out. */
  done(result: Result, node: string = this.context.nodeId): void {
    if (!this.context.save()) {
      this.failed(new RingcacheError("DISK_FULL", notSaved, { outcome: "unknown" }));
      return;
    }
    this.ended(undefined);
    this.#done(undefined, result, node);
  }

  failed(error: RingcacheError): void {
    this.ended(error);
    this.#done(error, null, this.context.nodeId);
  }
}

/** To whoever has asked for one of many. It is used again. */
export class PreparedAnswer extends CountedAnswer implements Answer {
  #listener: Listener | undefined;
  #number = 0;
  #batchMs = 0;
  readonly #spare: PreparedAnswer[];

  /** `spare`: where it is kept between two uses. */
  constructor(context: AnswerContext, via: Via | undefined, deadlineMs: number, spare: PreparedAnswer[]) {
    super(context, via, deadlineMs);
    this.#spare = spare;
  }

  /** `nowMs`: when its batch began, on the monotonic clock. */
  of(request: Request, listener: Listener, number: number, nowMs: number): void {
    this.#batchMs = nowMs;
    this.redirect(listener, number);
    this.begin(request);
  }

  /** Somebody else is to be told. */
  redirect(listener: Listener, number: number): void {
    this.#listener = listener;
    this.#number = number;
  }

  waits(): number {
    return this.takes(Path.replicated, this.#batchMs);
  }

  done(result: Result): void {
    this.ended(undefined);
    const listener = this.#listener!;
    const number = this.#number;
    // First: the listener may ask for more.
    this.#free();
    listener.done(number, result);
  }

  failed(error: RingcacheError): void {
    this.ended(error);
    const listener = this.#listener!;
    const number = this.#number;
    this.#free();
    listener.failed(number, error);
  }

  #free(): void {
    this.#listener = undefined;
    if (this.#spare.length < spareMax) this.#spare.push(this);
  }
}

const spareMax = 1_024;
