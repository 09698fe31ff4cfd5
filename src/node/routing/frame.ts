/** One message to an owner. It has the state of its operations' current attempt, and watches their deadlines. */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import type { Runtime } from "../../base/runtime.ts";
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import { atomicBatchOf, Code, everyPartition } from "../../engine/keyspace/operation.ts";
import { sizeOf } from "../../engine/operations/databases.ts";
import { invalidationIn } from "../../engine/operations/invalidate.ts";
import { mayBlock } from "../../engine/operations/types/loads.ts";
import { isWindowUpdate } from "../../engine/operations/windows.ts";
import type { Result } from "../../engine/results/result.ts";
import type { CallHandler } from "../../peers/messages.ts";
import type { Member } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { Deadlines, Pending } from "../protocol/deadlines.ts";
import * as wire from "../protocol/frame-wire.ts";
import {
  AnswerCode,
  decodeAnswer,
  encodeRequest,
  epochOfRefusal,
  isInScratchBuffer,
} from "../protocol/wire.ts";
import type { Ordered } from "./key-order.ts";
import type { UnansweredWrites } from "./unanswered-writes.ts";

/** How much longer than its operations a call may take: the owner answers `late` by itself. */
export const callGraceMs = 250;

/** The link copies a frame before `call` returns. */
const scratch = Buffer.allocUnsafeSlow(wire.frameBytesMax);
/** By record, while a frame is encoded: 1 if a write on its key follows. */
const keepsResult = new Uint8Array(batchOperationsMax);

/** What a frame needs of a `RoutedOperation`. */
export interface Sendable extends wire.FrameRecord, Pending {
  readonly isWrite: boolean;
  readonly deadlineAtMs: number;
  /** The operation before it on its key, if that hasn't ended. */
  readonly previous: Pick<Ordered, "isWrite" | "frame" | "chainIndex"> | undefined;
  /** The frame of its current attempt, and its index there if all operations before it on its key are in that frame. */
  frame: Frame | undefined;
  chainIndex: number | undefined;
  /** Gives it a sequence number, so that the owner saves its result. */
  deduplicate(): void;
  done(number: number, result: Result, node: string, nowMs: number): void;
  failed(number: number, error: RingcacheError): void;
  refused(code: number, epoch: number): void;
  callFailed(error: RingcacheError): void;
}

export interface FrameContext {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly unanswered: UnansweredWrites;
  readonly deadlines: Deadlines;
  internalError(thrown: unknown): void;
}

export interface FrameSender {
  isSilent: boolean;
  /** Called before a frame's first result or failure. */
  answered(): void;
}

export class Frame implements CallHandler, wire.FrameResults, Pending {
  readonly owner: Member;
  /** False: it has one operation, which is sent as a `command`. */
  readonly isShared: boolean;
  /** This node's incarnation when the frame was sent; empty until then. */
  sentAs = "";
  dueAtMs: number = Number.POSITIVE_INFINITY;
  place = 0;
  readonly #context: FrameContext;
  /** An element becomes undefined once it is answered. */
  readonly #operations: (Sendable | undefined)[] = [];
  #sizeBytes = wire.frameHeaderBytes;
  #repliedAtMs = 0;
  /** Undefined once the frame has had an answer. */
  #sender: FrameSender | undefined;

  constructor(context: FrameContext, owner: Member, isShared: boolean, sender: FrameSender | undefined) {
    this.#context = context;
    this.owner = owner;
    this.isShared = isShared;
    this.#sender = sender;
    context.deadlines.add(this);
  }

  /** Whether it has at most one operation whose answer is due soon, and that is a write. */
  get isLoneWrite(): boolean {
    let writes = 0;
    return (this.#operations as Sendable[]).every(({ isWrite, request }) =>
      isWrite ? ++writes === 1 : isWindowUpdate(request) || mayBlock(request),
    );
  }

  /** One of its reads has taken too long. */
  markLate(): void {
    if (this.#sender !== undefined) this.#sender.isSilent = true;
  }

  hasRoom(recordBytes: number): boolean {
    const fits = recordBytes <= wire.recordBytesMax && this.#sizeBytes + recordBytes <= wire.frameBytesMax;
    return fits && this.isShared && this.#operations.length < batchOperationsMax;
  }

  /** `recordBytes` is an upper bound. `isChained`: all operations before it on its key, if any, are in this frame. */
  add(operation: Sendable, recordBytes: number, isChained: boolean): void {
    operation.frame = this;
    operation.chainIndex = isChained ? this.#operations.length : undefined;
    this.#operations.push(operation);
    this.#sizeBytes += recordBytes;
  }

  send(): void {
    const operations = this.#operations as Sendable[];
    if (operations.length === 0) return;
    this.sentAs = this.#context.ring.incarnation;
    try {
      this.#checkOrder(operations);
      this.#watchDeadlines();
      if (this.isShared) this.#sendShared(operations);
      else this.#sendAlone(operations[0]!);
    } catch (cause) {
      this.#context.internalError(cause);
      this.#abort(new RingcacheError("INTERNAL", messageOf(cause), { cause }));
    }
  }

  #checkOrder(operations: readonly Sendable[]): void {
    for (const { previous, chainIndex, isWrite } of operations) {
      if (chainIndex === undefined) {
        const areReads = !isWrite && previous?.isWrite !== true;
        invariant(areReads, "only reads of a key may overtake each other");
      } else if (previous !== undefined) {
        const follows = previous.frame === this && previous.chainIndex! < chainIndex;
        invariant(follows, "an operation must follow its predecessor in the same frame");
      }
    }
  }

  #sendShared(operations: readonly Sendable[]): void {
    const { ring, runtime, unanswered } = this.#context;
    markKeptResults(operations);
    const nowMs = runtime.monotonicMs();
    let at = wire.frameHeaderBytes;
    let timeoutMs = 0;
    for (let i = 0; i < operations.length; i++) {
      const operation = operations[i]!;
      const leftMs = leftMsOf(operation, nowMs);
      if (operation.isWrite || keepsResult[i] === 1) operation.deduplicate();
      at = wire.putRecord(scratch, at, operation, leftMs, predecessorOf(operation), keepsResult[i] === 1);
      timeoutMs = Math.max(timeoutMs, leftMs + callGraceMs);
    }
    wire.putFrameHeader(scratch, ring.map.epoch, unanswered.oldest);
    ring.peers.call(this.owner, PeerKind.operations, scratch.subarray(0, at), timeoutMs, this);
  }

  #sendAlone(operation: Sendable): void {
    const { ring, runtime, unanswered } = this.#context;
    if (operation.isWrite) operation.deduplicate();
    const { request: given, partition, sequence, trace, origin, isReserved = false } = operation;
    // The short form doesn't distinguish these two reads, so its deduplication record might not suit a retry in a frame.
    const isWrapped = sequence > 0 && (given.code === Code.get || given.code === Code.entry);
    const request = isWrapped ? atomicBatchOf([given], partition) : given;
    const { epoch } = ring.map;
    const leftMs = leftMsOf(operation, runtime.monotonicMs());
    const oldest = sequence === 0 ? 0 : unanswered.oldest;
    const header = { partition, epoch, leftMs, sequence, oldest, trace, origin, isReserved };
    const message = encodeRequest(request, header);
    const reply = (answer: Buffer): void => {
      const code = answer[0]!;
      this.#answered();
      const hasResult =
        code === AnswerCode.found || code === AnswerCode.absent || code === AnswerCode.wrongType;
      if (hasResult && operation.frame === this) {
        const result = decodeAnswer(request, answer);
        this.found(0, isWrapped ? (result as readonly Result[])[0]! : result);
      } else this.refused(0, code, epochOfRefusal(answer));
      this.#watchDeadlines();
    };
    // A write that timed out before it was sent must not overwrite a later one. A read takes its place and ends the call.
    const readAt = partition === everyPartition ? 0 : partition;
    const replacement = (): Buffer | undefined =>
      operation.frame === this
        ? undefined
        : Buffer.from(
            encodeRequest(atomicBatchOf([sizeOf(0)], readAt), { ...header, partition: readAt, sequence: 0 }),
          );
    const handler: CallHandler = { reply, replacement, failed: (error) => this.failed(error) };
    const isOwn = !isInScratchBuffer(message);
    ring.relay.call(this.owner, PeerKind.command, message, leftMs + callGraceMs, handler, isOwn);
  }

  partial(payload: Buffer): void {
    this.#answered();
    wire.readResults(payload, this);
  }

  reply(payload: Buffer): void {
    this.partial(payload);
    this.#watchDeadlines();
  }

  failed(error: RingcacheError): void {
    this.#answered();
    for (let i = 0; i < this.#operations.length; i++) this.#take(i)?.callFailed(error);
    this.#watchDeadlines();
  }

  found(index: number, result: Result): void {
    this.#take(index)?.done(0, result, this.owner.id, this.#repliedAtMs);
  }

  refused(index: number, code: number, epoch: number): void {
    this.#take(index)?.refused(code, epoch);
  }

  overdue(): void {
    const nowMs = this.#context.runtime.monotonicMs();
    for (const one of this.#operations) if (one?.frame === this && one.dueAtMs <= nowMs) one.overdue();
    this.#watchDeadlines();
  }

  close(): void {
    // The link ends a frame that was sent, and knows its outcome.
    if (this.sentAs === "") this.#abort(new RingcacheError("CLOSED", "the node was closed"));
  }

  #abort(error: RingcacheError): void {
    this.#answered();
    for (const operation of this.#operations.splice(0)) operation?.failed(0, error);
    this.#watchDeadlines();
  }

  /** Undefined if the operation has ended without this answer. */
  #take(index: number): Sendable | undefined {
    const operation = this.#operations[index];
    this.#operations[index] = undefined;
    return operation?.frame === this ? operation : undefined;
  }

  #answered(): void {
    this.#repliedAtMs = this.#context.runtime.monotonicMs();
    this.#sender?.answered();
    this.#sender = undefined;
  }

  /** Makes the frame due with its earliest unanswered operation, if there is one. */
  #watchDeadlines(): void {
    const { deadlines } = this.#context;
    deadlines.remove(this);
    this.dueAtMs = Number.POSITIVE_INFINITY;
    for (const one of this.#operations)
      if (one?.frame === this) this.dueAtMs = Math.min(this.dueAtMs, one.dueAtMs);
    if (this.dueAtMs < Number.POSITIVE_INFINITY) deadlines.add(this);
  }
}

/**
 * Requests before a write on their key must keep their results: if retried after that write, they would have a different
 * result or effect. That costs a replicated write, which is needless among invalidations, because their order doesn't matter.
 */
function markKeptResults(operations: readonly Sendable[]): void {
  keepsResult.fill(0);
  for (let i = operations.length - 1; i > 0; i--) {
    const { isWrite, request } = operations[i]!;
    const after = predecessorOf(operations[i]!);
    if (after === undefined) continue;
    const commutes =
      invalidationIn(request) !== undefined && invalidationIn(operations[after]!.request) !== undefined;
    if (keepsResult[i] === 1 || (isWrite && !commutes)) keepsResult[after] = 1;
  }
}

/** The index of the record that the owner must have executed before this one. */
function predecessorOf({ chainIndex, previous }: Sendable): number | undefined {
  return chainIndex === undefined ? undefined : previous?.chainIndex;
}

function leftMsOf({ deadlineAtMs }: Sendable, nowMs: number): number {
  return Math.max(Math.ceil(deadlineAtMs - nowMs), 1);
}
