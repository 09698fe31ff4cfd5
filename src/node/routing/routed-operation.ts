/**
 * The state machine of a client request that this node can't execute immediately. It owns the request's
 * ordering, retries and deadline.
 */

import { RingcacheError } from "../../base/errors.ts";
import { Code, type Request } from "../../engine/keyspace/operation.ts";
import { atomicBatchSizeBytesMax, mayChange } from "../../engine/operations/execute.ts";
import { selectorsIn } from "../../engine/operations/invalidate.ts";
import type { Result } from "../../engine/results/result.ts";
import { Path } from "../../telemetry/metrics/operations.ts";
import type { AwaitedReplica, Listener } from "../protocol/answers.ts";
import { recordBytesMax, recordSizeBytes } from "../protocol/frame-wire.ts";
import { errorCodeOf, type RefusalCode, refusalOf } from "../protocol/refusals.ts";
import { AnswerCode, requestSizeBytes, resultOf, type WriteAnswer } from "../protocol/wire.ts";
import type { Answer } from "./client-answer.ts";
import { callGraceMs, type Frame, type Sendable } from "./frame.ts";
import type { Hedge, Hedged } from "./hedged-reads.ts";
import { FurtherKey, type Ordered, type PartitionOrder, wake } from "./key-order.ts";
import type { RoutingContext } from "./routing-context.ts";
import { UnwantedLoad } from "./unwanted-load.ts";
import type { Waiter } from "./waiting-room.ts";

/** The delay before retrying an attempt whose failure no newer map explains. */
const retryMs = 20;
/** A replica is asked only for a read with at most this many operations, and selectors, before it. */
const passedMax = 128;
const refusals: Readonly<Partial<Record<number, RefusalCode>>> = {
  [AnswerCode.full]: "MEMORY_FULL",
  [AnswerCode.exemptFull]: "EXEMPT_FULL",
  [AnswerCode.diskFull]: "DISK_FULL",
  [AnswerCode.tooLarge]: "OPERATION_TOO_LARGE",
};

/**
 * - `behind`: it waits for earlier operations on its key.
 * - `waiting`: it is in the waiting room, until its partition can be served.
 * - `framed`: it is in a frame for the owner.
 * - `hedged`: it waits for a replica, and hasn't been sent to its owner.
 * - `over`: it has ended, or a partition of this node has taken it over.
 */
type State = "new" | "behind" | "waiting" | "framed" | "hedged" | "over";

export class RoutedOperation implements Waiter, Sendable, Ordered, Listener, Hedged {
  readonly request: Request;
  readonly partition: number;
  readonly isWrite: boolean;
  readonly hash: number | undefined;
  readonly furtherKeys: readonly FurtherKey[] | undefined;
  isReserved = false;
  sequence = 0;
  frame: Frame | undefined;
  chainIndex: number | undefined;
  isBeforeWrite = false;
  queue = 0;
  previous: Ordered | undefined;
  next: Ordered | undefined;
  isOvertaken = false;
  place = 0;
  readonly #router: RoutingContext;
  #client: Answer;
  readonly #number: number;
  /** Undefined if the operation is unordered. */
  #order: PartitionOrder | undefined;
  #mayReadReplica: boolean;
  /** Undefined unless a replica may answer in place of a late owner. */
  #hedge: Hedge | undefined;
  #wasFramed = false;
  #state: State = "new";
  /** The owner has asked for a message of its own. */
  #isAlone = false;
  /**
   * The incarnation of an unanswered attempt that may have executed. Its deduplication record is stored under
   * this origin.
   */
  #unansweredAs = "";
  /** The next attempt waits for a map of at least this epoch. */
  #epoch = 0;
  /** See {@link inherit} and {@link hold}. */
  #hasInherited = false;
  #isHeld = false;

  /** {@link retry} starts it. `hash`: see {@link Ordered}. */
  constructor(
    router: RoutingContext,
    request: Request,
    partition: number,
    client: Answer,
    number: number,
    order: PartitionOrder | undefined,
    hash: number | undefined,
    mayReadReplica: boolean,
    furtherHashes?: readonly number[],
  ) {
    this.request = request;
    this.partition = partition;
    this.isWrite = mayChange(request);
    this.hash = hash;
    this.furtherKeys = furtherHashes?.map((further) => new FurtherKey(this, further));
    this.#router = router;
    this.#client = client;
    this.#number = number;
    this.#order = order;
    this.#mayReadReplica = mayReadReplica;
    order?.add(this);
    client.defer(Path.routed);
  }

  get deadlineAtMs(): number {
    return this.#client.deadlineAtMs;
  }

  get trace(): Buffer | undefined {
    return this.#client.span?.context;
  }

  get sizeBytes(): number {
    return requestSizeBytes(this.request);
  }

  get isBehind(): boolean {
    return this.#state === "behind";
  }

  get dueAtMs(): number {
    return this.frame !== undefined && this.isWrite ? this.deadlineAtMs + callGraceMs : this.deadlineAtMs;
  }

  /** The incarnation that its deduplication record would name, if this node was fenced since. */
  get origin(): string | undefined {
    const origin = this.#unansweredAs;
    return origin === "" || origin === this.#router.ring.incarnation ? undefined : origin;
  }

  /** Continues the attempt of an `OwnerInvalidation`, whose caller releases the number. See {@link #unansweredAs}. */
  inherit(sequence: number, unansweredAs: string): void {
    this.sequence = sequence;
    this.#unansweredAs = unansweredAs;
    this.#hasInherited = true;
  }

  /** Starts it after a delay, in which the inherited attempt may succeed. */
  hold(): void {
    this.#isHeld = true;
    this.#wait(retryMs);
  }

  /** The inherited attempt has succeeded. An attempt of its own must still be answered, or it could follow a later write. */
  endIfHeld(): void {
    if (this.#isHeld && this.#state !== "over") this.done(0, null);
  }

  /** Lets a replica answer if the owner is late. Call it before the first {@link retry}. */
  hedge(): void {
    this.#hedge = this.#router.hedges.watch(this, this.deadlineAtMs - this.#client.deadlineMs);
  }

  passedSelectors(): readonly number[] | undefined {
    const selectors = new Set<number | undefined>();
    for (const place of [this, ...(this.furtherKeys ?? [])]) {
      let count = 0;
      for (const { hash, isWrite, request } of this.#order!.earlier(place)) {
        if (request === this.request) continue;
        if (++count > passedMax || (hash === place.hash && isWrite)) return undefined;
        if (hash === undefined) for (const selector of selectorsIn(request)) selectors.add(selector);
      }
    }
    const isUnknown = selectors.has(undefined) || selectors.size > passedMax;
    return isUnknown || this.isOvertaken ? undefined : ([...selectors] as number[]);
  }

  answered(result: Result, node: string | undefined): void {
    const client = this.#client;
    if (this.isOvertaken) this.notAnswered();
    else if (this.request.code === Code.load && this.#wasFramed) {
      // The load goes on without its caller.
      this.#client = new UnwantedLoad(this.#router, this.request);
      this.#mayReadReplica = false;
      this.#endHedge();
      this.#order!.remove(this);
      this.#order = undefined;
      if (this.isBehind || this.#state === "hedged") this.retry();
      client.done(this.#number, result, node);
    } else this.done(0, result, node);
  }

  notAnswered(): void {
    if (this.#state === "hedged") this.retry();
  }

  retry(): void {
    if (this.#state === "over") return;
    this.#isHeld = false;
    const isFirst = this.#order?.isFirst(this) !== false;
    if (this.#mayReadReplica && this.#triesReplica(isFirst)) return;
    const { ring, unanswered } = this.#router;
    const { previous } = this;
    const lane = this.#router.laneFor(this.partition);
    const recordBytes = this.#isAlone
      ? recordBytesMax + 1
      : recordSizeBytes(this.request, this.trace, this.#unansweredAs);
    const mayFollow = previous?.chainIndex !== undefined && this.furtherKeys === undefined;
    const isChained = isFirst || (mayFollow && previous.frame === lane?.frameFor(recordBytes));
    if (lane?.isSilent === true && this.#asksReplica()) return;
    if (!isChained && this.#order!.hasWrites(this)) this.#fallBehind();
    else if (ring.map.epoch < this.#epoch) this.#wait();
    else if (lane === undefined) this.#submit();
    else if (this.#client.deadlineMs <= 0) this.expire();
    else if (this.isWrite && this.sequence === 0 && unanswered.isFull) this.#wait(retryMs);
    // Check the size first, so that a request is encoded only if it can be sent.
    else if (recordBytes > recordBytesMax && this.sizeBytes > atomicBatchSizeBytesMax)
      this.#refuse("OPERATION_TOO_LARGE", ring.nodeId);
    else {
      this.#enter("framed");
      this.#wasFramed = true;
      if (previous !== undefined && this.isWrite) this.#overtake();
      lane.add(this, recordBytes, isChained);
      wake(this.next);
    }
  }

  /** Asks a replica before the owner, if that is still to be tried. */
  #asksReplica(): boolean {
    if (this.#hedge?.isWatched !== true || this.#hedge.hasStarted || this.#hedge.areAllSilent) return false;
    this.#enter("hedged");
    this.#hedge.start();
    return true;
  }

  /** This write is sent with the earlier operations on its key. An earlier write has marked those before itself. */
  #overtake(): void {
    for (let one = this.previous; one !== undefined; one = one.previous) {
      if (this.hash !== undefined && one.hash !== this.hash) continue;
      if (one.isOvertaken && one.hash === this.hash) return;
      one.isOvertaken = true;
    }
  }

  #endHedge(nowMs?: number): void {
    if (this.#hedge !== undefined) this.#router.hedges.ended(this.#hedge, nowMs);
    this.#hedge = undefined;
  }

  /**
   * Reads from this node's replica, or waits until that wouldn't overtake earlier operations. Returns false
   * if the read must go to the owner.
   */
  #triesReplica(isFirst: boolean): boolean {
    const { replicas, runtime } = this.#router;
    // It was sent with a later write, which the replica may have by now. Only the owner has kept its result.
    if (this.sequence > 0) return false;
    if (isFirst) {
      // For a new operation, `Router.execute` has just tried the replica.
      const replica = this.#state === "new" ? undefined : replicas?.find(this.request, this.partition);
      if (replica === undefined) return false;
      this.#leave();
      replica.submit(this.request, this, 0);
      return true;
    }
    // Wait for the earlier operations, or overlapping reads of a popular key would keep forcing each other to
    // the owner. But don't delay a later write, and join an earlier read that is already queued for the
    // owner.
    const mustGoToOwner =
      this.isBeforeWrite || (this.previous?.frame?.sentAs === "" && !this.previous.isWrite);
    if (mustGoToOwner || replicas?.leased(this.partition, runtime.monotonicMs()) === undefined) return false;
    this.#fallBehind();
    return true;
  }

  #fallBehind(): void {
    if (this.isBehind) return;
    if (this.#router.room.reserve(this.sizeBytes)) this.#enter("behind");
    else this.#overloaded();
  }

  /** The waiting room and frames watch the deadlines of their operations. One that is behind watches its own. */
  #enter(state: State): void {
    if (this.isBehind) {
      this.#router.room.release(this.sizeBytes);
      this.#router.deadlines.remove(this);
    }
    this.#state = state;
    this.frame = undefined;
    this.chainIndex = undefined;
    if (this.isBehind) this.#router.deadlines.add(this);
  }

  /** The partition is on this node, or has no owner. */
  #submit(): void {
    const { ring, runtime, partitions, unanswered } = this.#router;
    const owned = ring.serves(this.partition) ? partitions.get(this.partition) : undefined;
    if (owned === undefined || owned.locks.blocks(this.request, this.isReserved)) {
      this.#wait();
      return;
    }
    const { sequence } = this;
    const dedupRecord =
      this.#unansweredAs === ""
        ? undefined
        : { origin: this.#unansweredAs, sequence, oldest: unanswered.oldest };
    this.#leave();
    owned.submit(this.request, this, 0, runtime.wallMs(), { dedupRecord });
  }

  waits(_number: number, streams: readonly AwaitedReplica[]): number {
    return this.#client.waits(this.#number, streams);
  }

  deduplicate(): void {
    if (this.sequence === 0) this.sequence = this.#router.unanswered.add(this);
  }

  /**
   * Completes a write that this node's replica has received. The owner's later reply, or a failure of the
   * call, is ignored.
   */
  completed(answer: WriteAnswer): void {
    const { frame } = this;
    if (frame !== undefined && frame.sentAs !== "")
      this.done(0, resultOf(this.request, answer), frame.owner.id);
  }

  refused(code: number, epoch: number): void {
    const node = this.frame!.owner.id;
    switch (code) {
      case AnswerCode.notOwner:
        this.#epoch = Math.max(this.#epoch, epoch);
        // Wait for the newer map. If this node already has that epoch, retry shortly instead.
        this.#wait(epoch > this.#router.ring.map.epoch ? undefined : retryMs);
        break;
      case AnswerCode.behind:
        this.retry();
        break;
      case AnswerCode.alone:
        this.#isAlone = true;
        this.retry();
        break;
      case AnswerCode.late:
        this.expire();
        break;
      case AnswerCode.uncommitted:
        this.#mayBeExecuted();
        this.#wait(retryMs);
        break;
      case AnswerCode.failed:
        this.#fail(
          "INTERNAL",
          `internal error on node "${node}"; see its log`,
          this.isWrite ? "unknown" : "none",
        );
        break;
      case AnswerCode.overloaded:
        this.#fail("OVERLOADED", `node "${node}" has too many operations waiting`);
        break;
      default:
        if (refusals[code] === undefined) this.#wait(retryMs);
        else this.#refuse(refusals[code], node);
    }
  }

  callFailed({ code, message, outcome }: RingcacheError): void {
    // The owner is of an older release than this node: no later attempt changes that.
    if (code === "METHOD_UNKNOWN") this.#fail("UPGRADE_INCOMPLETE", message);
    else if (
      code === "VALUE_TOO_LARGE" ||
      (code === "DEADLINE_EXCEEDED" &&
        outcome === "unknown" &&
        this.isWrite &&
        !this.#client.extendDeadline())
    ) {
      this.#fail(code, message, outcome);
    } else {
      if (outcome === "unknown") this.#mayBeExecuted();
      this.#wait(retryMs);
    }
  }

  #mayBeExecuted(): void {
    // Don't use the current incarnation: the link may have broken because this node was just fenced and got a
    // new one.
    if (this.sequence > 0) this.#unansweredAs ||= this.frame!.sentAs;
  }

  overdue(): void {
    // The owner still has the old deadline, and answers `late`.
    if (this.#client.extendDeadline()) return;
    if (this.frame === undefined || !this.isWrite) this.expire();
    else this.#fail("DEADLINE_EXCEEDED", `${this.frame.owner.id} didn't answer in time`, "unknown");
  }

  expire(): void {
    if (this.#state === "over") return;
    if (this.#client.extendDeadline()) {
      this.retry();
      return;
    }
    const owner = this.#router.ring.nodeForPartition(this.partition);
    const what = `partition ${this.partition} (owner "${owner}") could not serve the operation in time`;
    if (!this.#isInDoubt) this.#fail("DEADLINE_EXCEEDED", `${what}; it was not executed`);
    else this.#fail("LINK_LOST", `${what}; an attempt whose link broke may have been executed`);
  }

  close(): void {
    if (this.#state !== "over") this.#fail("CLOSED", "the node was closed");
  }

  get #isInDoubt(): boolean {
    return this.isWrite && this.#unansweredAs !== "";
  }

  #wait(retryInMs?: number): void {
    const { room, runtime } = this.#router;
    if (this.#asksReplica()) return;
    this.#enter("waiting");
    if (runtime.monotonicMs() >= this.deadlineAtMs) this.expire();
    else if (!room.enter(this, retryInMs)) this.#overloaded();
  }

  #overloaded(): void {
    this.#fail("OVERLOADED", "too many operations are waiting on this node");
  }

  #refuse(code: RefusalCode, node: string): void {
    this.#fail(errorCodeOf(code), refusalOf(code, node));
  }

  #fail(code: RingcacheError["code"], message: string, outcome: RingcacheError["outcome"] = "none"): void {
    this.#end();
    const error = new RingcacheError(code, message, { outcome: this.#isInDoubt ? "unknown" : outcome });
    this.#client.failed(this.#number, error);
  }

  failed(_number: number, { code, message, outcome }: RingcacheError): void {
    this.#fail(code, message, outcome);
  }

  done(_number: number, result: Result, node?: string, nowMs?: number): void {
    this.#endHedge(nowMs);
    this.#end();
    this.#client.done(this.#number, result, node, nowMs);
  }

  #end(): void {
    this.#leave();
    if (this.sequence > 0 && !this.#hasInherited) this.#router.unanswered.answered(this.sequence);
  }

  #leave(): void {
    if (this.#state === "over") return;
    this.#enter("over");
    this.#endHedge();
    this.#order?.remove(this);
  }
}
