/**
 * Asks a replica when the owner is late with a library read, and takes the first answer (Dean and Barroso, "The Tail at
 * Scale", CACM 2013). While that owner stays silent, further reads go to the replica first.
 */
import type { Runtime, Timer } from "../../base/runtime.ts";
import { Code, type Operation, type Request } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/keyspace/result.ts";
import { readCodeOf } from "../../engine/operations/types/loads.ts";
import type { Ring } from "../../ring/ring.ts";
import { recordSizeBytes } from "../protocol/frame-wire.ts";
import type { ReplicaReader } from "../replica-reads/replica-reader.ts";
import type { Frame, Sendable } from "./frame.ts";
import type { Lane } from "./lane.ts";

/** A read is late after this multiple of the median round trip, within these bounds. */
const lateFactor = 4;
const lateMsMin = 3;
const lateMsMax = 1_000;
/** The fraction by which one sample moves the estimate of the median. */
const medianStep = 0.02;
/** The budget, in rounds of duplicate reads. It grows with each round of reads that needed none, and with time. */
const creditMax = 32;
const creditPerRound = 0.5;
const creditPerMs = 0.01;

/** What a hedge needs of a `RoutedOperation`. */
export interface Hedged {
  readonly request: Request;
  readonly partition: number;
  readonly frame: Frame | undefined;
  readonly isBehind: boolean;
  /** The selectors of the caller's earlier invalidations. Undefined if a write of the caller rules a replica out. */
  passedSelectors(): readonly number[] | undefined;
  /** A replica has answered. */
  answered(result: Result, node: string | undefined): void;
  /** No replica will answer soon. It may be called more than once. */
  notAnswered(): void;
}

export interface HedgeContext {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly replicas: ReplicaReader | undefined;
  /** Undefined for this node. */
  laneTo(id: string): Lane | undefined;
}

export class HedgedReads {
  readonly #context: HedgeContext;
  /** In the order of their times. Some have ended. */
  #watched: Hedge[] = [];
  #unanswered = 0;
  #timer: Timer | undefined;
  #medianMs = 0.5;
  #credit = creditMax;
  #creditedAtMs = 0;

  constructor(context: HedgeContext) {
    this.#context = context;
  }

  /** Starts watching a read. Undefined if no replica could answer it. */
  watch(operation: Hedged, nowMs: number): Hedge | undefined {
    const { request, partition } = operation;
    const code = readCodeOf(request);
    const isRead = code === Code.get || code === Code.find || code === Code.nearFind || code === Code.exists;
    const hasReplicas = (this.#context.ring.map.assignments[partition]?.replicas.length ?? 0) > 0;
    if (!isRead || request.keys.length !== 1 || !hasReplicas || this.#context.replicas?.isOn !== true)
      return undefined;
    const hedge = new Hedge(this.#context, operation);
    this.#add(hedge, nowMs);
    return hedge;
  }

  /** `nowMs` is given if the read was answered by another node. */
  ended(hedge: Hedge, nowMs: number | undefined): void {
    if (nowMs !== undefined)
      this.#medianMs += Math.sign(nowMs - hedge.sinceMs - this.#medianMs) * this.#medianMs * medianStep;
    hedge.isOver = true;
    if (!hedge.isWatched || --this.#unanswered > 0) return;
    this.#credit = Math.min(this.#credit + creditPerRound, creditMax);
    this.#watched.length = 0;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  close(): void {
    this.#timer?.cancel();
    for (const hedge of [...this.#watched]) if (!hedge.isOver) hedge.operation.notAnswered();
  }

  get #lateMs(): number {
    return Math.min(Math.max(lateFactor * this.#medianMs, lateMsMin), lateMsMax);
  }

  #add(hedge: Hedge, nowMs: number): void {
    hedge.sinceMs = nowMs;
    hedge.isWatched = true;
    this.#watched.push(hedge);
    this.#unanswered++;
    this.#timer ??= this.#schedule(this.#lateMs);
  }

  #schedule(delayMs: number): Timer {
    const { runtime } = this.#context;
    // After a stall of this node, replies that are ready to be read come first.
    const timer = runtime.after(delayMs, () => runtime.soon(() => this.#timer === timer && this.#sweep()));
    return timer;
  }

  #sweep(): void {
    const nowMs = this.#context.runtime.monotonicMs();
    const lateMs = this.#lateMs;
    const pending = this.#watched.filter(({ isOver }) => !isOver);
    const late = pending.filter(({ sinceMs }) => nowMs - sinceMs >= lateMs);
    this.#watched = pending.slice(late.length);
    this.#unanswered = this.#watched.length;
    const [next] = this.#watched;
    this.#timer = next && this.#schedule(Math.max(next.sinceMs + lateMs - nowMs, 1));
    const earned = (nowMs - this.#creditedAtMs) * creditPerMs + (late.length === 0 ? creditPerRound : 0);
    this.#credit = Math.min(this.#credit + earned, creditMax);
    this.#creditedAtMs = nowMs;
    const mayAsk = this.#credit >= 1;
    if (mayAsk && late.length > 0) this.#credit--;
    for (const hedge of late) hedge.isWatched = false;
    for (const hedge of late) {
      if (!hedge.isOver) hedge.late(mayAsk);
      if (!hedge.isOver && hedge.hasAlternative) this.#add(hedge, nowMs);
    }
  }
}

/** One read's attempts at the replicas, each of which is asked at most once. */
export class Hedge implements Sendable {
  readonly operation: Hedged;
  sinceMs = 0;
  readonly isWrite = false;
  readonly sequence = 0;
  readonly previous: undefined;
  readonly trace: undefined;
  request!: Operation;
  /** See `SentRequest.atReplica`. */
  atReplica: readonly number[] | undefined;
  deadlineAtMs = 0;
  frame: Frame | undefined;
  chainIndex: number | undefined;
  place = 0;
  isOver = false;
  isWatched = false;
  readonly #context: HedgeContext;
  /** The IDs of the nodes that are still to be asked, the next one last. Undefined before the first attempt. */
  #untried: string[] | undefined;

  constructor(context: HedgeContext, operation: Hedged) {
    this.#context = context;
    this.operation = operation;
  }

  get partition(): number {
    return this.operation.partition;
  }

  get dueAtMs(): number {
    return this.deadlineAtMs;
  }

  get hasStarted(): boolean {
    return this.#untried !== undefined;
  }

  /** Whether another node can be asked if the present attempt is late. */
  get hasAlternative(): boolean {
    return this.frame !== undefined && this.#untried!.length > 0;
  }

  /** Ends with a call of `answered` or `notAnswered`, perhaps in this tick. */
  start(): void {
    const { ring, runtime } = this.#context;
    const { owner, replicas } = ring.map.assignments[this.partition]!;
    this.request = plainReadOf(this.operation.request as Operation);
    this.atReplica = this.operation.passedSelectors();
    this.deadlineAtMs = runtime.monotonicMs() + ring.config.requestDeadlineMs;
    // A former owner is listed first, and is the likeliest to be dropped.
    // The owner can answer a read that only waits for the caller's writes of other keys.
    const holders = this.operation.isBehind ? [owner, ...replicas] : replicas;
    const inOrder = holders.toSorted((a, b) => Number(a === ring.nodeId) - Number(b === ring.nodeId));
    this.#untried = this.atReplica === undefined ? [] : inOrder;
    this.#askNext();
  }

  /** Either the owner or a replica has taken too long. */
  late(mayAsk: boolean): void {
    (this.hasStarted ? this.frame : this.operation.frame)?.markLate();
    if (mayAsk && !this.hasStarted) this.start();
    else if (mayAsk && this.hasAlternative) this.#askNext();
    else this.#untried = [];
    this.operation.notAnswered();
  }

  done(_number: number, result: Result, node?: string): void {
    this.frame = undefined;
    if (this.isOver) return;
    // Only the owner can let a caller load a missing value.
    if (result === null && this.operation.request.code === Code.load) this.operation.notAnswered();
    else this.operation.answered(result, node);
  }

  refused(): void {
    this.frame = undefined;
    if (!this.isOver) this.#askNext();
  }

  failed(): void {
    this.refused();
  }

  callFailed(): void {
    this.refused();
  }

  overdue(): void {
    this.refused();
  }

  deduplicate(): void {}

  close(): void {}

  #askNext(): void {
    const { replicas, ring } = this.#context;
    const id = this.#untried!.pop();
    const lane = id === undefined ? undefined : this.#context.laneTo(id);
    if (id === undefined) this.operation.notAnswered();
    else if (id === ring.nodeId) replicas!.read(this.request, this.partition, this.atReplica!, this);
    else if (lane === undefined || lane.isSilent || !ring.relay.reaches(lane.owner)) this.#askNext();
    else lane.add(this, recordSizeBytes(this.request, undefined, "") + 1 + 4 * this.atReplica!.length, true);
  }
}

/** The same read, without its load and its near-cache session. */
function plainReadOf(request: Operation): Operation {
  const code = readCodeOf(request) as Code;
  const flags = request.code === Code.load ? 0 : request.flags;
  return {
    code: code === Code.nearFind ? Code.find : code,
    keys: request.keys,
    values: [],
    numbers: [],
    flags,
  };
}
