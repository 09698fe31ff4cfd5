/** Executes the requests that other nodes' routers send, in whichever kind of message they came. */

import type { RingcacheError } from "../../base/errors.ts";
import { freeBuffer } from "../../base/free-buffer.ts";
import { invariant } from "../../base/invariant.ts";
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import {
  type AtomicBatch,
  atomicBatchCode,
  Code,
  everyPartition,
  type Request,
} from "../../engine/keyspace/operation.ts";
import { atomicBatchSizeBytesMax, costOf, kindOf, partsOf } from "../../engine/operations/execute.ts";
import { readCodeOf } from "../../engine/operations/types/loads.ts";
import { isWindowUpdate } from "../../engine/operations/windows.ts";
import type { Result } from "../../engine/results/result.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { Span } from "../../storage/span.ts";
import { WarmUp } from "../../storage/warm-up.ts";
import type { AwaitedReplica, Listener } from "../protocol/answers.ts";
import { isExemptFull } from "../protocol/refusals.ts";
import { AnswerCode, requestSizeBytes, type SentRequest } from "../protocol/wire.ts";
import { isReplicaRead } from "../replica-reads/replica-reader.ts";
import type { RoutingContext } from "./routing-context.ts";
import { serveInvalidation } from "./served-invalidation.ts";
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
  /** Whether the results have reached their size limit, so that further requests must be resent one by one. */
  readonly isFull: boolean;
  /** Exactly one of these is called for each request. `result` is valid during the call only. */
  found(index: number, result: Result, request: Request): void;
  refused(index: number, code: number, epoch: number): void;
}

export function serveRequests(router: RoutingContext, sent: readonly SentRequest[], to: Responder): void {
  for (const { partition, request } of sent) {
    const store = router.partitions.find(partition)?.data.store;
    if (store !== undefined && request.keys.length > 0)
      warmUp.add(store.access, store.hash(request.keys[0]!));
  }
  warmUp.run();
  new ServedRequests(router, sent, to).serve();
}

/** The requests of one message, by their index in it. */
class ServedRequests implements Listener {
  readonly #router: RoutingContext;
  readonly #sent: readonly SentRequest[];
  readonly #responder: Responder;
  readonly #startMs: number;
  /** Its partition has accepted it. The result may still wait for replicas. */
  readonly #isExecuted: boolean[];
  #spans: (ServerSpan | undefined)[] | undefined;

  constructor(router: RoutingContext, sent: readonly SentRequest[], responder: Responder) {
    this.#router = router;
    this.#sent = sent;
    this.#responder = responder;
    this.#startMs = router.runtime.monotonicMs();
    this.#isExecuted = new Array<boolean>(sent.length);
  }

  serve(): void {
    const { ring, runtime, traces } = this.#router;
    const responder = this.#responder;
    const leaseEndsAtMs = this.#startMs + ring.leaseLeftMs;
    const wallMs = runtime.wallMs();
    let nowMs = this.#startMs;
    for (let i = 0; i < this.#sent.length; i++) {
      const sent = this.#sent[i]!;
      invariant(sent.after === undefined || sent.after < i, "a record must follow its predecessor");
      // Reading the clock costs a good part of a small read, and `isFull` bounds the large ones.
      if (i > 0 && readCodeOf(this.#sent[i - 1]!.request) !== Code.get) nowMs = runtime.monotonicMs();
      if (sent.after !== undefined && !this.#isExecuted[sent.after]) this.#refuse(i, AnswerCode.behind);
      else if (responder.isFull || nowMs - this.#startMs > messageMs) this.#refuse(i, AnswerCode.alone);
      else {
        if (sent.trace !== undefined) {
          this.#spans ??= [];
          this.#spans[i] = traces?.serve(sent, responder.message.from.id);
        }
        this.#attempt(i, nowMs < leaseEndsAtMs, wallMs, 0);
      }
    }
  }

  /**
   * `isLeased`: this node's lease is known to hold at this moment. `knownBytes`: the reply's size, if an earlier attempt
   * has estimated it. Thousands of requests may be waiting and retrying.
   */
  #attempt(i: number, isLeased: boolean, wallMs: number, knownBytes: number): void {
    const { partitions, ring } = this.#router;
    const { partition, epoch, request, isReserved, atReplica } = this.#sent[i]!;
    const { message } = this.#responder;
    if (partition === everyPartition) {
      this.#submit(i, wallMs);
      return;
    }
    const owned = ring.serves(partition, isLeased) ? partitions.get(partition) : undefined;
    if (atReplica !== undefined) this.#readReplica(i, atReplica);
    else if (owned === undefined || owned.locks.blocks(request, isReserved)) {
      const isElsewhere = !ring.holds(partition) && ring.nodeForPartition(partition) !== ring.nodeId;
      if (isElsewhere && ring.map.epoch >= epoch) this.#refuse(i, AnswerCode.notOwner);
      else this.#wait(i, knownBytes);
    } else if (message.hasRoom(atomicBatchSizeBytesMax) && message.hasRoom(0)) this.#submit(i, wallMs);
    else {
      // Large replies are queued on the link, so the request may have to wait before it reads anything.
      const costBytes = knownBytes || replyBytesOf(request, owned.data.store, wallMs);
      if (message.hasRoom(costBytes)) this.#submit(i, wallMs);
      else this.#wait(i, costBytes, roomMs);
    }
  }

  #readReplica(i: number, selectors: readonly number[]): void {
    const { partition, request } = this.#sent[i]!;
    const refused = (): void => this.#refuse(i, AnswerCode.notOwner);
    const done = (_: number, result: Result): void => this.done(i, result);
    if (!isReplicaRead(request)) refused();
    else if (!this.#responder.message.hasRoom(atomicBatchSizeBytesMax)) this.#wait(i, 0, roomMs);
    else this.#router.replicas!.read(request, partition, selectors, { done, refused });
  }

  #wait(i: number, costBytes: number, retryInMs?: number): void {
    const { partition, leftMs, request } = this.#sent[i]!;
    const waiter: Waiter = {
      partition,
      deadlineAtMs: this.#startMs + leftMs,
      sizeBytes: requestSizeBytes(request),
      retry: () => this.#attempt(i, false, this.#router.runtime.wallMs(), costBytes),
      expire: () => this.#refuse(i, AnswerCode.late),
      close: () => this.#refuse(i, AnswerCode.closed),
    };
    if (!this.#router.room.enter(waiter, retryInMs)) this.#refuse(i, AnswerCode.overloaded);
  }

  #submit(i: number, wallMs: number): void {
    const { request, partition, sequence, oldest, keepsResult, origin: earlier } = this.#sent[i]!;
    const origin = earlier ?? this.#responder.message.from.incarnation;
    const dedupRecord = sequence === 0 ? undefined : { origin, sequence, oldest, keepsResult };
    if (!isWindowUpdate(request)) this.#router.counters?.executedForPeer(kindOf(request));
    this.#isExecuted[i] = true;
    if (partition === everyPartition)
      serveInvalidation(this.#router, request as AtomicBatch, this, i, dedupRecord);
    else this.#router.partitions.get(partition).submit(request, this, i, wallMs, { dedupRecord });
  }

  waits(i: number, streams: readonly AwaitedReplica[]): number {
    this.#spans?.[i]?.replicates(streams);
    return this.#startMs + this.#sent[i]!.leftMs;
  }

  done(i: number, result: Result): void {
    this.#spans?.[i]?.done(result);
    const { request } = this.#sent[i]!;
    this.#responder.found(i, result, request);
    freeValues(request, result);
  }

  failed(i: number, error: RingcacheError): void {
    this.#isExecuted[i] = false;
    this.#refuse(i, isExemptFull(error) ? AnswerCode.exemptFull : answerCodeOf(error));
  }

  #refuse(i: number, code: number): void {
    this.#spans?.[i]?.refused(code);
    this.#responder.refused(i, code, this.#router.ring.map.epoch);
  }
}

/** An upper bound. The `limit` of an atomic batch may be far above what it reads. */
function replyBytesOf(request: Request, store: PartitionStore, wallMs: number): number {
  const parts = partsOf(request);
  const unlimited = parts.filter(({ code }) => code !== Code.limit);
  return Math.min(costOf(parts, store, wallMs), costOf(unlimited, store, wallMs));
}

/** Frees the large values that GETs have gathered from storage, once the reply has copied them. */
function freeValues(request: Request, result: Result | undefined): void {
  if (readCodeOf(request) === Code.get && result instanceof Span && result.isOwn) freeBuffer(result.buffer);
  if (request.code !== atomicBatchCode || !Array.isArray(result)) return;
  const parts = partsOf(request);
  for (let i = 0; i < parts.length; i++) freeValues(parts[i]!, result[i]);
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
