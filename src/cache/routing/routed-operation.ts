/** A request of this node's own clients that isn't carried out in the turn in which it is asked for, until it is done. */

import { RingcacheError } from "../../base/errors.ts";
import type { CallHandler } from "../../peers/messages.ts";
import { type Member, memberOf } from "../../ring/partition-map/partition-map.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import { Path } from "../../telemetry/metrics/operations.ts";
import type { Request } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import { mayChange, runSizeBytesMax } from "../operations/execute.ts";
import { fromAbsoluteExpiry, relativeExpiryLevel, toAbsoluteExpiry } from "../protocol/absolute-expiry.ts";
import type { Answer } from "../protocol/answers.ts";
import { type RefusalCode, refusalOf } from "../protocol/refusals.ts";
import {
  AnswerCode,
  decodeAnswer,
  decodeNotOwner,
  encodeRequest,
  originLevel,
  requestSizeBytes,
  resultOf,
  type WriteAnswer,
} from "../protocol/wire.ts";
import type { ClientAnswer } from "./client-answer.ts";
import type { RoutingContext } from "./routing-context.ts";
import type { Waiter } from "./waiting-room.ts";

/** How much longer than the operation itself a call may take: the owner answers `late` by itself. */
export const callGraceMs = 250;
/** Until the next attempt after one that failed without a newer table to explain it. */
const retryMs = 20;

export class RoutedOperation implements Waiter, CallHandler {
  readonly partition: number;
  readonly deadlineAtMs: number;
  readonly #router: RoutingContext;
  readonly #request: Request;
  /** The client's request, if {@link #request} is its rewritten form for 0.1.0. */
  readonly #original: Request | undefined;
  readonly #client: ClientAnswer;
  #target: Member | undefined;
  /** The write's number, once it was sent. */
  #sequence = 0;
  /** The incarnation of this node under which it was sent last. */
  #sentAs = "";
  /** That of an attempt that may have been carried out without an answer: only as that one's it would be recognised. */
  #unansweredAs = "";
  /** A table of at least this epoch is needed to know more. */
  #epoch = 0;
  #state: "here" | "sent" | "over" = "here";

  /** `fromMs`: when it began, on the monotonic clock; absent: now. */
  constructor(
    router: RoutingContext,
    request: Request,
    partition: number,
    client: ClientAnswer,
    fromMs?: number,
  ) {
    this.#router = router;
    const isLegacy = router.ring.featureLevel < relativeExpiryLevel;
    this.#request = isLegacy ? toAbsoluteExpiry(request, router.runtime.wallMs()) : request;
    this.#original = isLegacy ? request : undefined;
    this.partition = partition;
    this.#client = client;
    this.deadlineAtMs = client.takes(Path.routed, fromMs);
  }

  /** It was sent in a batch; {@link reply} or {@link failed} follows. */
  wasSent(target: Member, sequence: number, incarnation: string): void {
    this.#target = target;
    this.#sequence = sequence;
    this.#sentAs = incarnation;
  }

  get sizeBytes(): number {
    return requestSizeBytes(this.#request);
  }

  /** The incarnation that the write's receipt would name, if this node was fenced since. */
  get #earlierOrigin(): string | undefined {
    const origin = this.#unansweredAs;
    return origin === "" || origin === this.#router.ring.incarnation ? undefined : origin;
  }

  /** `leftMs`: until its deadline. */
  retry(leftMs: number = this.deadlineAtMs - this.#router.runtime.monotonicMs()): void {
    const { ring } = this.#router;
    const { table } = ring;
    const target = memberOf(table, ring.nodeForPartition(this.partition));
    // An older owner would look for the receipt under the new incarnation, and execute the write twice.
    const mayDuplicate = this.#earlierOrigin !== undefined && ring.featureLevel < originLevel;
    if (table.epoch < this.#epoch || mayDuplicate) this.#wait();
    else if (ring.serves(this.partition)) this.#submit();
    else if (target === undefined || target.id === ring.nodeId || leftMs <= 0) this.#wait();
    // Its bytes are made once it is certain that they can be sent.
    else if (this.sizeBytes > runSizeBytesMax) this.#refuse("OPERATION_TOO_LARGE", target.id);
    else this.#send(target, leftMs);
  }

  /** The partition has come here. */
  #submit(): void {
    const { ring, runtime, partitions, unanswered } = this.#router;
    const owned = partitions.get(this.partition);
    if (owned.locks.blocks(this.#request)) {
      this.#wait();
      return;
    }
    const receipt =
      this.#unansweredAs === ""
        ? undefined
        : { origin: this.#unansweredAs, sequence: this.#sequence, oldest: unanswered.oldest };
    const answer: Answer = {
      waits: (streams) => {
        this.#client.trace?.replicates(streams);
        return this.deadlineAtMs;
      },
      done: (result) => this.#finish(result, ring.nodeId),
      failed: ({ code, message, outcome }) => this.#fail(code, message, outcome),
    };
    owned.submit(this.#request, answer, runtime.wallMs(), receipt);
  }

  #send(target: Member, leftMs: number): void {
    const { ring } = this.#router;
    this.#router.flushWrites(target);
    this.#target = target;
    const origin = this.#earlierOrigin;
    this.#sentAs = origin ?? ring.incarnation;
    if (this.#sequence === 0 && mayChange(this.#request)) this.#sequence = this.#router.unanswered.add(this);
    const frame = encodeRequest(this.#request, {
      partition: this.partition,
      epoch: ring.table.epoch,
      leftMs,
      sequence: this.#sequence,
      oldest: this.#sequence === 0 ? 0 : this.#router.unanswered.oldest,
      trace: this.#client.trace?.context,
      origin,
    });
    this.#state = "sent";
    ring.relay.call(target, PeerKind.command, frame, leftMs + callGraceMs, this);
  }

  /** The answer of the owner, or what happened to the question, says nothing new after this. */
  completed(answer: WriteAnswer): void {
    if (this.#state !== "sent") return;
    this.#state = "over";
    this.#finish(resultOf(this.#request, answer), this.#target!.id);
  }

  reply(answer: Buffer): void {
    if (this.#state === "over") return;
    this.#state = "here";
    const node = this.#target!.id;
    switch (answer[0]) {
      case AnswerCode.found:
      case AnswerCode.absent:
      case AnswerCode.wrongType:
        this.#finish(decodeAnswer(this.#request, answer), node);
        break;
      case AnswerCode.notOwner: {
        const epoch = decodeNotOwner(answer);
        // A table that this node has too can't explain it; then it looks again shortly.
        const explained = epoch > this.#router.ring.table.epoch;
        if (explained) this.#epoch = epoch;
        this.#wait(explained ? undefined : retryMs);
        break;
      }
      case AnswerCode.late:
        this.expire();
        break;
      case AnswerCode.unsettled:
        if (mayChange(this.#request)) this.#unansweredAs = this.#sentAs;
        this.#wait(retryMs);
        break;
      case AnswerCode.full:
        this.#refuse("MEMORY_FULL", node);
        break;
      case AnswerCode.diskFull:
        this.#refuse("DISK_FULL", node);
        break;
      case AnswerCode.tooLarge:
        this.#refuse("OPERATION_TOO_LARGE", node);
        break;
      case AnswerCode.failed: {
        const outcome = mayChange(this.#request) ? "unknown" : "none";
        this.#fail("INTERNAL", `internal error on node "${node}"; see its log`, outcome);
        break;
      }
      case AnswerCode.overloaded:
        this.#fail("OVERLOADED", `node "${node}" has too many operations waiting`);
        break;
      default:
        this.#wait(retryMs);
    }
  }

  failed(error: RingcacheError): void {
    if (this.#state === "over") return;
    this.#state = "here";
    const unknown = error.outcome === "unknown" && mayChange(this.#request);
    // The owner is of an older release than this node: no later attempt changes that.
    if (error.code === "METHOD_UNKNOWN") {
      this.#fail("UPGRADE_INCOMPLETE", error.message);
      return;
    }
    if (error.code === "VALUE_TOO_LARGE" || (unknown && error.code === "DEADLINE_EXCEEDED")) {
      this.#end();
      this.#client.failed(error);
      return;
    }
    // Not the present one: a link breaks because this node has just become another incarnation.
    if (unknown) this.#unansweredAs = this.#sentAs;
    this.#wait(retryMs);
  }

  expire(): void {
    const owner = this.#router.ring.nodeForPartition(this.partition);
    const what = `partition ${this.partition} (owner "${owner}") could not serve the operation in time`;
    if (this.#unansweredAs === "") this.#fail("DEADLINE_EXCEEDED", `${what}; it was not executed`);
    else this.#fail("LINK_LOST", `${what}; an attempt whose link broke may have been executed`);
  }

  close(): void {
    this.#fail("CLOSED", "the node was closed");
  }

  #wait(retryInMs?: number): void {
    const { room, runtime } = this.#router;
    if (runtime.monotonicMs() >= this.deadlineAtMs) this.expire();
    else if (!room.enter(this, retryInMs))
      this.#fail("OVERLOADED", "too many operations are waiting on this node");
  }

  #refuse(code: RefusalCode, node: string): void {
    this.#fail(code, refusalOf(code, node));
  }

  #fail(code: RingcacheError["code"], message: string, outcome: RingcacheError["outcome"] = "none"): void {
    this.#end();
    const told = this.#unansweredAs === "" ? outcome : "unknown";
    this.#client.failed(new RingcacheError(code, message, { outcome: told }));
  }

  #finish(result: Result, node: string): void {
    this.#end();
    if (this.#original === undefined) this.#client.done(result, node);
    else this.#client.done(fromAbsoluteExpiry(this.#original, result, this.#router.runtime.wallMs()), node);
  }

  #end(): void {
    if (this.#sequence > 0) this.#router.unanswered.answered(this.#sequence);
  }
}
