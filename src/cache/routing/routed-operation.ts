/**
 * The state machine of a client request that this node can't execute immediately. It owns the request's
 * ordering, retries and deadline.
 */

import { RingcacheError } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import { Path } from "../../telemetry/metrics/operations.ts";
import { batchOperationsMax } from "../keyspace/limits.ts";
import type { Request } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import { atomicBatchSizeBytesMax, mayChange } from "../operations/execute.ts";
import { fromAbsoluteExpiry, relativeExpiryLevel, toAbsoluteExpiry } from "../protocol/absolute-expiry.ts";
import type { Answer } from "../protocol/answers.ts";
import { recordBytesMax, recordSizeBytes } from "../protocol/frame-wire.ts";
import { errorCodeOf, type RefusalCode, refusalOf } from "../protocol/refusals.ts";
import { AnswerCode, originLevel, requestSizeBytes, resultOf, type WriteAnswer } from "../protocol/wire.ts";
import type { ClientAnswer } from "./client-answer.ts";
import type { Pending } from "./deadlines.ts";
import { type Ordered, type PartitionOrder, wake } from "./key-order.ts";
import { callGraceMs, type Lane, type Sendable } from "./lane.ts";
import type { RoutingContext } from "./routing-context.ts";
import type { Waiter } from "./waiting-room.ts";

/** The delay before retrying an attempt whose failure no newer map explains. */
const retryMs = 20;
const refusals: Readonly<Partial<Record<number, RefusalCode>>> = {
  [AnswerCode.full]: "MEMORY_FULL",
  [AnswerCode.exemptFull]: "EXEMPT_FULL",
  [AnswerCode.diskFull]: "DISK_FULL",
  [AnswerCode.tooLarge]: "OPERATION_TOO_LARGE",
};

/**
 * - `behind`: it waits for earlier operations on its key.
 * - `waiting`: it is in the waiting room, until its partition can be served.
 * - `queued`: it is in a lane, and leaves with the next frame.
 * - `sent`: an owner's answer is due.
 * - `over`: it has ended, or a partition of this node has taken it over.
 */
type State = "new" | "behind" | "waiting" | "queued" | "sent" | "over";

export class RoutedOperation implements Waiter, Sendable, Ordered, Pending {
  readonly request: Request;
  readonly partition: number;
  readonly isWrite: boolean;
  readonly hash: number | undefined;
  /** See {@link #extendDeadline}. */
  deadlineAtMs: number;
  readonly trace: Buffer | undefined;
  recordBytes: number;
  // Fields of the current attempt: see `SentRequest`.
  leftMs = 0;
  sequence = 0;
  origin: string | undefined;
  after: number | undefined;
  keepsResult = false;
  chainIndex: number | undefined;
  lane: Lane | undefined;
  isBeforeWrite = false;
  queue = 0;
  previous: this | undefined;
  next: this | undefined;
  place = 0;
  readonly #firstDeadlineAtMs: number;
  readonly #router: RoutingContext;
  readonly #client: ClientAnswer;
  /** Undefined if the operation is unordered. */
  readonly #order: PartitionOrder | undefined;
  /** The client's request, if {@link request} is its rewritten form for 0.1.0. */
  readonly #original: Request | undefined;
  readonly #mayReadReplica: boolean;
  #state: State = "new";
  /**
   * While queued: the number of queued operations on its key, up to this one. 0 if an earlier one isn't
   * queued.
   */
  #chainLength = 0;
  /** The node that it was last sent to and, below, the incarnation that it was sent under. */
  #sentTo = "";
  #sentAs = "";
  /**
   * The incarnation of an unanswered attempt that may have executed. Its deduplication record is stored under
   * this origin.
   */
  #unansweredAs = "";
  /** The next attempt waits for a map of at least this epoch. */
  #epoch = 0;

  /** {@link retry} starts it. `hash`: see {@link Ordered}. */
  constructor(
    router: RoutingContext,
    request: Request,
    partition: number,
    client: ClientAnswer,
    order: PartitionOrder | undefined,
    hash: number | undefined,
    mayReadReplica: boolean,
  ) {
    const isLegacy = router.ring.featureLevel < relativeExpiryLevel;
    this.request = isLegacy ? toAbsoluteExpiry(request, router.runtime.wallMs()) : request;
    this.#original = isLegacy ? request : undefined;
    this.partition = partition;
    this.isWrite = mayChange(request);
    this.hash = hash;
    this.deadlineAtMs = client.defer(Path.routed);
    this.#firstDeadlineAtMs = this.deadlineAtMs;
    this.trace = client.span?.context;
    this.recordBytes = recordSizeBytes(this.request, this.trace);
    this.#router = router;
    this.#client = client;
    this.#order = order;
    this.#mayReadReplica = mayReadReplica;
    order?.add(this);
    router.deadlines.add(this);
  }

  get sizeBytes(): number {
    return requestSizeBytes(this.request);
  }

  get isBehind(): boolean {
    return this.#state === "behind";
  }

  get isFirst(): boolean {
    return this.#order?.isFirst(this) !== false;
  }

  get isIndependent(): boolean {
    return this.#order?.isIndependent(this) !== false || mutants.overtakeOnRetry;
  }

  get dueAtMs(): number {
    return this.#state === "sent" && this.isWrite ? this.deadlineAtMs + callGraceMs : this.deadlineAtMs;
  }

  /** The incarnation that its deduplication record would name, if this node was fenced since. */
  get #earlierOrigin(): string | undefined {
    const origin = this.#unansweredAs;
    return origin === "" || origin === this.#router.ring.incarnation ? undefined : origin;
  }

  retry(): void {
    if (this.#state === "over" || (this.#mayReadReplica && this.#triesReplica())) return;
    const { ring, unanswered } = this.#router;
    const lane = this.#router.laneFor(this.partition);
    const before = lane !== undefined && this.previous?.lane === lane ? this.previous.#chainLength : 0;
    const joinsChain = before > 0 && before < batchOperationsMax;
    // An older owner would look for the deduplication record under the new incarnation, and execute the write twice.
    const mayDuplicate = this.#earlierOrigin !== undefined && ring.featureLevel < originLevel;
    if (!joinsChain && !this.isIndependent) this.fallBehind();
    else if (ring.map.epoch < this.#epoch || mayDuplicate) this.#wait();
    else if (lane === undefined) this.#submit();
    else if (this.#client.deadlineMs <= 0) this.expire();
    else if (this.isWrite && this.sequence === 0 && unanswered.isFull) this.#wait(retryMs);
    // Check the size first, so that a request is encoded only if it can be sent.
    else if (this.recordBytes > recordBytesMax && this.sizeBytes > atomicBatchSizeBytesMax)
      this.#refuse("OPERATION_TOO_LARGE");
    else {
      this.#enter("queued", lane);
      this.#chainLength = joinsChain || this.isFirst ? before + 1 : 0;
      lane.add(this);
      wake(this.next);
    }
  }

  /**
   * Reads from this node's replica, or waits until that wouldn't overtake earlier operations. Returns false
   * if the read must go to the owner.
   */
  #triesReplica(): boolean {
    const { replicas, runtime } = this.#router;
    // It was sent with a later write, which the replica may have by now. Only the owner has kept its result.
    if (this.sequence > 0) return false;
    if (this.isFirst) {
      // For a new operation, `Router.execute` has just tried the replica.
      const lease = this.#state === "new" ? undefined : replicas?.find(this.request, this.partition);
      if (lease === undefined) return false;
      this.#leave();
      lease.submit(this.request, this.#localAnswer());
      return true;
    }
    // Wait for the earlier operations, or overlapping reads of a popular key would keep forcing each other to
    // the owner. But don't delay a later write, and join an earlier read that is already queued for the
    // owner.
    const mustGoToOwner = this.isBeforeWrite || (this.previous?.lane !== undefined && !this.previous.isWrite);
    if (mustGoToOwner || replicas?.leaseFor(this.partition, runtime.monotonicMs()) === undefined)
      return false;
    this.fallBehind();
    return true;
  }

  fallBehind(): void {
    if (this.isBehind) return;
    if (this.#router.room.reserve(this.sizeBytes)) this.#enter("behind");
    else this.#overloaded();
  }

  #enter(state: State, lane?: Lane): void {
    if (this.isBehind) this.#router.room.release(this.sizeBytes);
    this.#state = state;
    this.lane = lane;
  }

  /** The partition is on this node, or has no owner. */
  #submit(): void {
    const { ring, runtime, partitions, unanswered } = this.#router;
    const owned = ring.serves(this.partition) ? partitions.get(this.partition) : undefined;
    if (owned === undefined || owned.locks.blocks(this.request)) {
      this.#wait();
      return;
    }
    const { sequence } = this;
    const dedupRecord =
      this.#unansweredAs === ""
        ? undefined
        : { origin: this.#unansweredAs, sequence, oldest: unanswered.oldest };
    this.#leave();
    owned.submit(this.request, this.#localAnswer(), runtime.wallMs(), dedupRecord);
  }

  #localAnswer(): Answer {
    return {
      waits: (streams) => {
        this.#client.span?.replicates(streams);
        return this.deadlineAtMs;
      },
      done: (result) => this.#finish(result, undefined),
      failed: ({ code, message, outcome }) => this.#fail(code, message, outcome),
    };
  }

  sending(nowMs: number): void {
    const { ring, unanswered } = this.#router;
    this.#sentTo = this.lane!.owner.id;
    this.#enter("sent");
    this.leftMs = Math.max(Math.ceil(this.deadlineAtMs - nowMs), 1);
    this.origin = this.#earlierOrigin;
    this.#sentAs = this.origin ?? ring.incarnation;
    if (this.sequence === 0 && (this.isWrite || this.keepsResult)) this.sequence = unanswered.add(this);
  }

  /**
   * Completes a write that this node's replica has received. The owner's later reply, or a failure of the
   * call, is ignored.
   */
  completed(answer: WriteAnswer): void {
    if (this.#state === "sent") this.found(resultOf(this.request, answer));
  }

  found(result: Result): void {
    if (this.#state === "sent") this.#finish(result, this.#sentTo);
  }

  refused(code: number, epoch: number): void {
    if (this.#state !== "sent") return;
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
        this.recordBytes = Number.POSITIVE_INFINITY;
        if (this.#client.isOptional) this.expire();
        else this.retry();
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
          `internal error on node "${this.#sentTo}"; see its log`,
          this.isWrite ? "unknown" : "none",
        );
        break;
      case AnswerCode.overloaded:
        this.#fail("OVERLOADED", `node "${this.#sentTo}" has too many operations waiting`);
        break;
      default:
        if (refusals[code] === undefined) this.#wait(retryMs);
        else this.#refuse(refusals[code]);
    }
  }

  failed({ code, message, outcome }: RingcacheError): void {
    if (this.#state !== "sent") return;
    // The owner is of an older release than this node: no later attempt changes that.
    if (code === "METHOD_UNKNOWN") this.#fail("UPGRADE_INCOMPLETE", message);
    else if (
      code === "VALUE_TOO_LARGE" ||
      (code === "DEADLINE_EXCEEDED" && outcome === "unknown" && this.isWrite && !this.#extendDeadline())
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
    if (this.sequence > 0) this.#unansweredAs = this.#sentAs;
  }

  /** Returns false if the deadline is not extended. */
  #extendDeadline(): boolean {
    const { extension, runtime } = this.#router;
    if (!this.#client.isRedis || this.#client.isOptional) return false;
    this.deadlineAtMs = extension.of(this.#firstDeadlineAtMs);
    return this.deadlineAtMs > Math.max(this.#firstDeadlineAtMs, runtime.monotonicMs());
  }

  overdue(): void {
    // The waiting room or the owner still has the old deadline, and calls `expire`.
    if (this.#extendDeadline()) return;
    if (this.#state !== "sent" || !this.isWrite) this.expire();
    else this.#fail("DEADLINE_EXCEEDED", `${this.#sentTo} didn't answer in time`, "unknown");
  }

  expire(): void {
    if (this.#state === "over") return;
    if (this.#extendDeadline()) {
      this.retry();
      return;
    }
    const owner = this.#router.ring.nodeForPartition(this.partition);
    const what = `partition ${this.partition} (owner "${owner}") could not serve the operation in time`;
    if (!this.#isInDoubt) this.#fail("DEADLINE_EXCEEDED", `${what}; it was not executed`);
    else this.#fail("LINK_LOST", `${what}; an attempt whose link broke may have been executed`);
  }

  closing(): void {
    // The link ends an operation that was sent, and knows its outcome.
    if (this.#state !== "sent") this.close();
  }

  close(): void {
    if (this.#state !== "over") this.#fail("CLOSED", "the node was closed");
  }

  get #isInDoubt(): boolean {
    return this.isWrite && this.#unansweredAs !== "";
  }

  #wait(retryInMs?: number): void {
    const { room, runtime } = this.#router;
    this.#enter("waiting");
    if (this.#client.isOptional || runtime.monotonicMs() >= this.deadlineAtMs) this.expire();
    else if (!room.enter(this, retryInMs)) this.#overloaded();
  }

  #overloaded(): void {
    this.#fail("OVERLOADED", "too many operations are waiting on this node");
  }

  #refuse(code: RefusalCode): void {
    this.#fail(errorCodeOf(code), refusalOf(code, this.#sentTo));
  }

  #fail(code: RingcacheError["code"], message: string, outcome: RingcacheError["outcome"] = "none"): void {
    this.#end();
    this.#client.failed(
      new RingcacheError(code, message, { outcome: this.#isInDoubt ? "unknown" : outcome }),
    );
  }

  #finish(result: Result, node: string | undefined): void {
    this.#end();
    if (this.#original === undefined) this.#client.done(result, node);
    else this.#client.done(fromAbsoluteExpiry(this.#original, result, this.#router.runtime.wallMs()), node);
  }

  #end(): void {
    this.#leave();
    if (this.sequence > 0) this.#router.unanswered.answered(this.sequence);
  }

  #leave(): void {
    if (this.#state === "over") return;
    this.#enter("over");
    this.#order?.remove(this);
    this.#router.deadlines.remove(this);
  }
}
