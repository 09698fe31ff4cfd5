/**
 * Sends this node's requests to one owner: those of a tick in one frame, whichever API they came from. A message costs as
 * much as dozens of the operations in it.
 *
 * A request travels alone, as a `command`, if it is large or the owner asked for that, if the owner's release knows no
 * frames, or if it has to be relayed.
 */
import type { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { CallHandler } from "../../peers/messages.ts";
import { aboutOf, type Member } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import { batchOperationsMax } from "../keyspace/limits.ts";
import { atomicBatchOf, Code, type Operation } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import {
  type FrameRecord,
  type FrameResults,
  frameBytesMax,
  frameHeaderBytes,
  frameLevel,
  frameProtocol,
  putFrameHeader,
  putRecord,
  readResults,
  recordBytesMax,
} from "../protocol/frame-wire.ts";
import {
  AnswerCode,
  decodeAnswer,
  encodeRequest,
  epochOfRefusal,
  isInScratchBuffer,
} from "../protocol/wire.ts";
import type { UnansweredWrites } from "./unanswered-writes.ts";

/** How much longer than its operations a call may take: the owner answers `late` by itself. */
export const callGraceMs = 250;
/** While a frame is unanswered the next one grows, for at most this long. An idle link adds no delay. */
const heldMsMax = 2;

/** The link copies a frame before `call` returns. */
const scratch = Buffer.allocUnsafeSlow(frameBytesMax);

/** What a lane needs of an operation. */
export interface Sendable extends FrameRecord {
  readonly isWrite: boolean;
  /** An upper bound on its size in a frame. Infinite if it must be sent alone. */
  readonly recordBytes: number;
  /** The lane where it waits to be sent, if any. */
  readonly lane: Lane | undefined;
  /** The operation before it on its key, if that hasn't ended. */
  readonly previous: Sendable | undefined;
  /** Its index in the frame that is being built, if all operations before it on its key are in that frame too. */
  chainIndex: number | undefined;
  after: number | undefined;
  keepsResult: boolean;
  /** See `PartitionOrder`. */
  readonly isFirst: boolean;
  readonly isIndependent: boolean;
  /** It can't be sent before earlier operations have ended. */
  fallBehind(): void;
  /** Prepares the record for sending. One of the three methods below is called afterwards. */
  sending(nowMs: number): void;
  found(result: Result): void;
  refused(code: number, epoch: number): void;
  failed(error: RingcacheError): void;
}

export interface LaneContext {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly unanswered: UnansweredWrites;
}

export class Lane {
  readonly owner: Member;
  readonly #context: LaneContext;
  #queued: Sendable[] = [];
  #isScheduled = false;
  #isBusy = false;
  #hasTimer = false;
  /** The frame that is being built. */
  #records: Sendable[] = [];
  #sizeBytes = frameHeaderBytes;

  constructor(context: LaneContext, owner: Member) {
    this.#context = context;
    this.owner = owner;
  }

  add(operation: Sendable): void {
    this.#queued.push(operation);
    if (!this.#isBusy || this.#queued.length >= batchOperationsMax) this.#flushSoon();
    else if (!this.#hasTimer) {
      this.#hasTimer = true;
      this.#context.runtime.after(heldMsMax, () => {
        this.#hasTimer = false;
        this.#flushSoon();
      });
    }
  }

  /** The owner has answered. */
  answered(): void {
    this.#isBusy = false;
    this.#flushSoon();
  }

  #flushSoon(): void {
    if (this.#isScheduled || this.#queued.length === 0) return;
    this.#isScheduled = true;
    this.#context.ring.peers.atTickEnd(this.owner, this.#flush);
  }

  readonly #flush = (): void => {
    const { ring, runtime } = this.#context;
    const { owner } = this;
    const takesFrames =
      aboutOf(owner).protocols[1] >= frameProtocol &&
      ring.featureLevel >= frameLevel &&
      ring.relay.reaches(owner);
    const nowMs = runtime.monotonicMs();
    const queued = this.#queued;
    this.#queued = [];
    this.#isScheduled = false;
    for (const operation of queued) {
      if (operation.lane !== this) continue;
      const isAlone = !takesFrames || operation.recordBytes > recordBytesMax;
      const isFull =
        this.#records.length === batchOperationsMax ||
        this.#sizeBytes + operation.recordBytes > frameBytesMax;
      if (isAlone || isFull) this.#sendFrame(nowMs);
      const after = operation.previous?.chainIndex;
      if (after === undefined && !operation.isIndependent) operation.fallBehind();
      else if (isAlone) this.#sendAlone(operation, nowMs);
      else this.#addRecord(operation, after);
    }
    this.#sendFrame(nowMs);
  };

  #addRecord(operation: Sendable, after: number | undefined): void {
    const records = this.#records;
    operation.after = after;
    operation.keepsResult = false;
    if (after !== undefined || operation.isFirst) operation.chainIndex = records.length;
    records.push(operation);
    this.#sizeBytes += operation.recordBytes;
    if (!operation.isWrite) return;
    // Earlier requests on this key must keep their results: if retried after this write, they would have a
    // different result or effect.
    for (let i = after; i !== undefined && !records[i]!.keepsResult; i = records[i]!.after)
      records[i]!.keepsResult = true;
  }

  #sendFrame(nowMs: number): void {
    const records = this.#records;
    if (records.length === 0) return;
    this.#records = [];
    this.#sizeBytes = frameHeaderBytes;
    const { ring, unanswered } = this.#context;
    let at = frameHeaderBytes;
    let timeoutMs = 0;
    for (const record of records) {
      record.chainIndex = undefined;
      record.sending(nowMs);
      at = putRecord(scratch, at, record);
      timeoutMs = Math.max(timeoutMs, record.leftMs + callGraceMs);
    }
    putFrameHeader(scratch, ring.map.epoch, unanswered.oldest);
    // Don't hold the next frame behind a lone write: it is a sign of light load, and its answer takes two
    // round trips (to the owner, and from there to the replicas).
    this.#isBusy = records.length > 1 || !records[0]!.isWrite;
    ring.peers.call(
      this.owner,
      PeerKind.operations,
      scratch.subarray(0, at),
      timeoutMs,
      new SentFrame(this, records),
    );
  }

  #sendAlone(operation: Sendable, nowMs: number): void {
    const { ring, unanswered } = this.#context;
    operation.keepsResult = false;
    operation.sending(nowMs);
    const { partition, leftMs, sequence, trace, origin } = operation;
    // For a plain read, an older owner would keep only whether the key exists in its deduplication record.
    const isAtomicBatch =
      sequence > 0 && (operation.request.code === Code.get || operation.request.code === Code.entry);
    const request = isAtomicBatch
      ? atomicBatchOf([operation.request as Operation], partition)
      : operation.request;
    const oldest = sequence === 0 ? 0 : unanswered.oldest;
    const message = encodeRequest(request, {
      partition,
      epoch: ring.map.epoch,
      leftMs,
      sequence,
      oldest,
      trace,
      origin,
    });
    const handler: CallHandler = {
      reply(answer) {
        const code = answer[0]!;
        const hasResult =
          code === AnswerCode.found || code === AnswerCode.absent || code === AnswerCode.wrongType;
        if (!hasResult) return operation.refused(code, epochOfRefusal(answer));
        const result = decodeAnswer(request, answer);
        operation.found(isAtomicBatch ? (result as readonly Result[])[0]! : result);
      },
      failed: (error) => operation.failed(error),
    };
    ring.relay.call(
      this.owner,
      PeerKind.command,
      message,
      leftMs + callGraceMs,
      handler,
      !isInScratchBuffer(message),
    );
  }
}

/** Hands the results of a frame to its operations, as they arrive. */
class SentFrame implements CallHandler, FrameResults {
  readonly #lane: Lane;
  /** An element becomes undefined once its request is answered. */
  readonly #records: (Sendable | undefined)[];
  #isAnswered = false;

  constructor(lane: Lane, records: Sendable[]) {
    this.#lane = lane;
    this.#records = records;
  }

  partial(payload: Buffer): void {
    this.#answered();
    readResults(payload, this);
  }

  reply(payload: Buffer): void {
    this.partial(payload);
  }

  failed(error: RingcacheError): void {
    this.#answered();
    for (const record of this.#records) record?.failed(error);
  }

  found(index: number, result: Result): void {
    this.#take(index)?.found(result);
  }

  refused(index: number, code: number, epoch: number): void {
    this.#take(index)?.refused(code, epoch);
  }

  #take(index: number): Sendable | undefined {
    const record = this.#records[index];
    this.#records[index] = undefined;
    return record;
  }

  #answered(): void {
    if (!this.#isAnswered) this.#lane.answered();
    this.#isAnswered = true;
  }
}
