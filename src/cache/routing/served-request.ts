/** Executes the requests that other nodes' routers send, in whichever kind of message they came. */

import type { RingcacheError } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import { WarmUp } from "../../storage/warm-up.ts";
import { batchOperationsMax } from "../keyspace/limits.ts";
import { Code, type Request } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import { atomicBatchSizeBytesMax, costOf, kindOf, partsOf } from "../operations/execute.ts";
import { exemptLevel } from "../operations/types/entries.ts";
import type { Answer, AwaitedReplica } from "../protocol/answers.ts";
import { isExemptFull } from "../protocol/refusals.ts";
import { AnswerCode, requestSizeBytes, type SentRequest } from "../protocol/wire.ts";
import type { RoutingContext } from "./routing-context.ts";
import type { ServerSpan } from "./traces.ts";
import type { Waiter } from "./waiting-room.ts";

/** How often a request rechecks whether the link has room for its reply. */
const roomMs = 10;
/**
 * The time limit for executing one message. The remaining requests must be resent one by one, and the link
 * spreads those over ticks.
 */
const messageMs = 10;

const warmUp = new WarmUp(batchOperationsMax);

/** Encodes and sends the answers to the requests of one message. It flushes the journal before any result leaves. */
export interface Responder {
  readonly message: IncomingRequest;
  /**
   * Whether the results have reached their size limit, so that further requests must be resent one by one.
   */
  readonly isFull: boolean;
  /** Exactly one of these is called for each request. `result` is valid during the call only. */
  found(index: number, result: Result, request: Request): void;
  refused(index: number, code: number, epoch: number): void;
}

export function serveRequests(
  router: RoutingContext,
  requests: readonly SentRequest[],
  responder: Responder,
): void {
  const { partitions, ring, runtime } = router;
  for (const { partition, request } of requests) {
    const store = partitions.find(partition)?.data.store;
    if (store !== undefined && request.keys.length > 0)
      warmUp.add(store.access, store.hash(request.keys[0]!));
  }
  warmUp.run();
  const startMs = runtime.monotonicMs();
  const leaseEndsAtMs = startMs + ring.leaseLeftMs;
  let nowMs = startMs;
  const wallMs = runtime.wallMs();
  const served = new Array<ServedRequest | undefined>(requests.length);
  for (let i = 0; i < requests.length; i++) {
    const sent = requests[i]!;
    // Reading the clock costs a good part of a small read, and `isFull` bounds the large ones.
    if (i > 0 && requests[i - 1]!.request.code !== Code.get) nowMs = runtime.monotonicMs();
    const isBehind = sent.after !== undefined && served[sent.after]?.isExecuted !== true;
    if (isBehind) responder.refused(i, AnswerCode.behind, 0);
    else if (responder.isFull || nowMs - startMs > messageMs) responder.refused(i, AnswerCode.alone, 0);
    else {
      const request = new ServedRequest(router, responder, i, sent, startMs + sent.leftMs);
      served[i] = request;
      request.retry(nowMs < leaseEndsAtMs || mutants.batchWithoutLease, wallMs);
    }
  }
}

class ServedRequest implements Waiter, Answer {
  readonly deadlineAtMs: number;
  /** Its partition has accepted it. The answer may still wait for replicas. */
  isExecuted = false;
  /**
   * The estimated reply size for {@link #hasRoom}. Cached because thousands of requests may be waiting and
   * retrying.
   */
  #costBytes = 0;
  readonly #router: RoutingContext;
  readonly #responder: Responder;
  readonly #index: number;
  readonly #sent: SentRequest;
  readonly #span: ServerSpan | undefined;

  constructor(
    router: RoutingContext,
    responder: Responder,
    index: number,
    sent: SentRequest,
    deadlineAtMs: number,
  ) {
    this.#router = router;
    this.#responder = responder;
    this.#index = index;
    this.#sent = sent;
    this.deadlineAtMs = deadlineAtMs;
    this.#span = sent.trace && router.traces?.serve(sent, responder.message.from.id);
  }

  get partition(): number {
    return this.#sent.partition;
  }

  get sizeBytes(): number {
    return requestSizeBytes(this.#sent.request);
  }

  /** `isLeased`: this node's lease is known to hold at this moment. */
  retry(isLeased = false, wallMs: number = this.#router.runtime.wallMs()): void {
    const { partitions, ring, room } = this.#router;
    const { partition, epoch, request } = this.#sent;
    if (ring.serves(partition, isLeased) && !partitions.get(partition).locks.blocks(request)) {
      if (this.#hasRoom(wallMs)) this.#submit(wallMs);
      else if (!room.enter(this, roomMs)) this.#refuse(AnswerCode.overloaded);
    } else if (
      ring.map.epoch >= epoch &&
      !ring.holds(partition) &&
      ring.nodeForPartition(partition) !== ring.nodeId
    ) {
      this.#refuse(AnswerCode.notOwner);
    } else if (!room.enter(this)) this.#refuse(AnswerCode.overloaded);
  }

  expire(): void {
    this.#refuse(AnswerCode.late);
  }

  close(): void {
    this.#refuse(AnswerCode.closed);
  }

  waits(streams: readonly AwaitedReplica[]): number {
    this.#span?.replicates(streams);
    return this.deadlineAtMs;
  }

  done(result: Result): void {
    this.#span?.done(result);
    this.#responder.found(this.#index, result, this.#sent.request);
  }

  failed(error: RingcacheError): void {
    this.isExecuted = false;
    const isExempt = isExemptFull(error) && this.#router.ring.featureLevel >= exemptLevel;
    this.#refuse(isExempt ? AnswerCode.exemptFull : answerCodeOf(error));
  }

  /** Whether the link has room for the reply. If not, the request waits before it reads anything. */
  #hasRoom(wallMs: number): boolean {
    const { message } = this.#responder;
    if (this.#costBytes === 0) {
      // The common case: no large replies are queued.
      if (message.hasRoom(atomicBatchSizeBytesMax) && message.hasRoom(0)) return true;
      const { store } = this.#router.partitions.get(this.partition).data;
      this.#costBytes = costOf(partsOf(this.#sent.request), store, wallMs);
    }
    return message.hasRoom(this.#costBytes);
  }

  #submit(wallMs: number): void {
    const { partitions, counters } = this.#router;
    const {
      request,
      sequence,
      oldest,
      keepsResult,
      origin = this.#responder.message.from.incarnation,
    } = this.#sent;
    const dedupRecord = sequence === 0 ? undefined : { origin, sequence, oldest, keepsResult };
    counters?.executedForPeer(kindOf(request));
    this.isExecuted = true;
    partitions.get(this.partition).submit(request, this, wallMs, dedupRecord);
  }

  #refuse(code: number): void {
    this.#span?.refused(code);
    this.#responder.refused(this.#index, code, this.#router.ring.map.epoch);
  }
}

/** The reply codes for errors that occur before anything is executed. */
const answerCodes: Readonly<Partial<Record<RingcacheError["code"], number>>> = {
  MEMORY_FULL: AnswerCode.full,
  OPERATION_TOO_LARGE: AnswerCode.tooLarge,
  OVERLOADED: AnswerCode.overloaded,
  DEADLINE_EXCEEDED: AnswerCode.late,
  INTERNAL: AnswerCode.failed,
  DISK_FULL: AnswerCode.diskFull,
};

function answerCodeOf({ code, outcome }: RingcacheError): number {
  if (outcome === "unknown" && code !== "INTERNAL") return AnswerCode.uncommitted;
  return answerCodes[code] ?? AnswerCode.overloaded;
}
