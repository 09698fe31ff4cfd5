/**
 * Asks a replica when the owner is late with a library read, and takes the first answer (Dean and Barroso, "The Tail at
 * Scale", CACM 2013). While that owner stays silent, further reads go to the replica first.
 */
import type { Runtime, Timer } from "../../base/runtime.ts";
import { atomicBatchCode, Code, type Operation, type Request } from "../../engine/keyspace/operation.ts";
import { satisfies } from "../../engine/keyspace/reserved-tags.ts";
import { partsOf } from "../../engine/operations/execute.ts";
import { foundOf } from "../../engine/operations/types/entries.ts";
import { acceptsHit, hitOf, requiredTagsOf } from "../../engine/operations/types/loads.ts";
import type { Result } from "../../engine/results/result.ts";
import type { FindTuple } from "../../engine/results/tuples.ts";
import type { Ring } from "../../ring/ring.ts";
import { Type, typeOf } from "../../storage/extension.ts";
import { recordSizeBytes } from "../protocol/frame-wire.ts";
import { AnswerCode } from "../protocol/wire.ts";
import { isReplicaRead, type ReplicaReader } from "../replica-reads/replica-reader.ts";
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
/** The wait for another chance if the budget is spent or the replicas are late too. A throttled node answers within it. */
const postponedMs = 100;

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
    const isRead =
      acceptsHit(request) || isReplicaRead(request) || partsOf(request)[0]?.code === Code.nearFind;
    const hasReplicas = (this.#context.ring.map.assignments[partition]?.replicas.length ?? 0) > 0;
    if (!isRead || request.keys.length !== 1 || !hasReplicas || this.#context.replicas === undefined)
      return undefined;
    const hedge = new Hedge(this.#context, operation, nowMs);
    this.#add(hedge, nowMs);
    return hedge;
  }

  /** `nowMs` is given if the read was answered by another node. */
  ended(hedge: Hedge, nowMs: number | undefined): void {
    if (nowMs !== undefined)
      this.#medianMs += Math.sign(nowMs - hedge.readAtMs - this.#medianMs) * this.#medianMs * medianStep;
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
    const isDue = (hedge: Hedge): boolean => !hedge.areAllSilent || nowMs - hedge.readAtMs >= postponedMs;
    const { due = [], postponed } = Object.groupBy(late, (hedge) =>
      mayAsk && isDue(hedge) ? "due" : "postponed",
    );
    if (mayAsk && late.length > 0) this.#credit--;
    for (const hedge of late) hedge.isWatched = false;
    for (const hedge of due) hedge.late(true);
    for (const hedge of postponed ?? []) hedge.late(false);
    this.#watchAgain(due);
    if (postponed !== undefined) this.#context.runtime.after(postponedMs, () => this.#watchAgain(postponed));
  }

  #watchAgain(hedges: readonly Hedge[]): void {
    const nowMs = this.#context.runtime.monotonicMs();
    for (const hedge of hedges) if (!hedge.isOver && hedge.hasAlternative) this.#add(hedge, nowMs);
  }
}

/** One read's attempts at the replicas. */
export class Hedge implements Sendable {
  readonly operation: Hedged;
  readonly readAtMs: number;
  /** When the present attempt began, or was last found late. */
  sinceMs = 0;
  readonly isWrite = false;
  readonly sequence = 0;
  readonly previous: undefined;
  readonly trace: undefined;
  request!: Request;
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

  constructor(context: HedgeContext, operation: Hedged, readAtMs: number) {
    this.#context = context;
    this.operation = operation;
    this.readAtMs = readAtMs;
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
    return this.#untried === undefined || (this.frame !== undefined && this.#untried.length > 0);
  }

  /** Whether none of the nodes that could be asked is likely to answer soon. */
  get areAllSilent(): boolean {
    return this.#holders.every((id) => this.#isSilent(id));
  }

  /** A former owner is listed first, and is the likeliest to be dropped. */
  get #holders(): readonly string[] {
    const { owner, replicas } = this.#context.ring.map.assignments[this.partition]!;
    // The owner can answer a read that only waits for the caller's writes of other keys.
    return this.operation.isBehind ? [owner, ...replicas] : replicas;
  }

  /** Ends with a call of `answered` or `notAnswered`, perhaps in this tick. */
  start(): void {
    const { ring, runtime } = this.#context;
    const { request } = this.operation;
    this.request =
      request.code === atomicBatchCode
        ? { ...request, parts: request.parts.map(plainReadOf) }
        : plainReadOf(request);
    this.atReplica = this.operation.passedSelectors();
    this.deadlineAtMs = runtime.monotonicMs() + ring.config.requestDeadlineMs;
    const rankOf = (id: string): number => Number(id === ring.nodeId) - Number(this.#isSilent(id));
    const inOrder = this.#holders.toSorted((a, b) => rankOf(a) - rankOf(b));
    this.#untried = this.atReplica === undefined ? [] : inOrder;
    this.#askNext();
  }

  /** Either the owner or a replica has taken too long. */
  late(mayAsk: boolean): void {
    if (this.isOver) return;
    (this.hasStarted ? this.frame : this.operation.frame)?.markLate();
    if (mayAsk && !this.hasStarted) this.start();
    else if (mayAsk && this.hasAlternative) this.#askNext();
    this.operation.notAnswered();
  }

  done(_number: number, result: Result, node?: string): void {
    this.frame = undefined;
    if (this.isOver) return;
    const { request } = this.operation;
    if (request.code !== Code.load) this.operation.answered(result, node);
    else if (answersLoad(result, request)) this.operation.answered(hitOf(request, result), node);
    // Only the owner can let a caller load a value.
    else this.operation.notAnswered();
  }

  refused(code?: number): void {
    // The frame has used up its time or its size. Only a frame can carry this read, so it goes into the next one.
    if (code === AnswerCode.alone) this.#untried!.push(this.frame!.owner.id);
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

  #isSilent(id: string): boolean {
    return this.#context.laneTo(id)?.isSilent === true;
  }

  #askNext(): void {
    const { replicas, ring } = this.#context;
    const id = this.#untried!.pop();
    const lane = id === undefined ? undefined : this.#context.laneTo(id);
    if (id === undefined) this.operation.notAnswered();
    else if (id === ring.nodeId) replicas!.read(this.request, this.partition, this.atReplica!, this);
    else if (lane === undefined || !ring.relay.reaches(lane.owner)) this.#askNext();
    else lane.add(this, recordSizeBytes(this.request, undefined, "") + 1 + 4 * this.atReplica!.length, true);
  }
}

/** `result` is that of the `find` that replaces a load at a replica. */
function answersLoad(result: Result, load: Operation): result is FindTuple {
  const found = foundOf(result as FindTuple | null);
  if (found === undefined || found.isStale || typeOf(found.flags) !== Type.string) return false;
  return satisfies(found, requiredTagsOf(load));
}

/** The same read, without its load and its near-cache session. */
function plainReadOf({ code, keys, flags }: Operation): Operation {
  const read = { keys, values: [], numbers: [] };
  if (code === Code.load) return { ...read, code: Code.find, flags: 0 };
  return { ...read, code: code === Code.nearFind ? Code.find : code, flags };
}
