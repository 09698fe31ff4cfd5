/** The wire format of single requests and replies between nodes. All integers are big-endian. */

import { ownsItsMemory } from "../../base/free-buffer.ts";
import { transitBuffer } from "../../base/transit-buffer.ts";
import { At } from "../../engine/arguments/fields.ts";
import {
  atomicBatchCode,
  atomicBatchOf,
  Code,
  type Operation,
  operation,
  type Request,
} from "../../engine/keyspace/operation.ts";
import { decodeOperations, operationsSizeBytes, putOperations } from "../../engine/operations/codec.ts";
import { partsOf } from "../../engine/operations/execute.ts";
import {
  decodeResult,
  isFailure,
  ok,
  putResult,
  type Result,
  resultSizeBytes,
  wrongType,
} from "../../engine/results/result.ts";
import type { EntryTuple } from "../../engine/results/tuples.ts";
import { entryTuple } from "../../engine/results/tuples.ts";
import { unknownRequest } from "../../peers/framing/frames.ts";
import { copyBytes, Key, Span } from "../../storage/span.ts";

/** Messages up to this size are encoded into one reused buffer. */
const scratchBytes = 64 * 1024;
const scratch = Buffer.allocUnsafeSlow(scratchBytes);
/**
 * The most recent view of that buffer. Sizes tend to repeat, and creating a view costs more than writing the
 * message.
 */
let lastScratch = scratch;

/** Returns a buffer for one message, valid until the next call. The link copies it before its `call` returns. */
function frameOf(sizeBytes: number): Buffer {
  if (sizeBytes > scratchBytes) return transitBuffer(sizeBytes);
  if (lastScratch.length !== sizeBytes) lastScratch = scratch.subarray(0, sizeBytes);
  return lastScratch;
}

/** A request's encoding. The most common requests have a short form, and all others are sent as an atomic batch. */
const Form = { get: 1, set: 2, delete: 3, exists: 4, compareAndSet: 5, atomicBatch: 6 } as const;
type Form = (typeof Form)[keyof typeof Form];

function formOf(request: Request): Form {
  if (request.code === atomicBatchCode || request.keys.length !== 1) return Form.atomicBatch;
  switch (request.code) {
    case Code.get:
    case Code.entry:
      return request.flags === 0 ? Form.get : Form.atomicBatch;
    case Code.set:
      return request.flags === 0 ? Form.set : Form.atomicBatch;
    case Code.delete:
      return Form.delete;
    case Code.exists:
      return Form.exists;
    case Code.compareAndSet:
      return Form.compareAndSet;
    default:
      return Form.atomicBatch;
  }
}

/**
 * A request consists of:
 * 1. The header: u8 {@link Form}, u8 {@link Has}, u16 partition, u48 sender's epoch, u32 milliseconds left,
 *    f64 expiry, u48 sequence, u48 oldest, u32 key length.
 * 2. The key.
 * 3. If present, the expected value, prefixed with a u32 length.
 * 4. If present, the trace context, the origin, an empty field for a reservation, and one field for each further bit of {@link Has} that a
 *    later release sets. Each is prefixed with a u16 length.
 * 5. The value, or the operations of an atomic batch.
 */
const requestHeaderBytes = 38;
const expectedHeaderBytes = 4;
const fieldHeaderBytes = 2;

/** Flags for the optional fields between the key and the value. */
const Has = { expected: 1, trace: 2, origin: 4, reservation: 8 } as const;

export interface RequestHeader {
  readonly partition: number;
  /** The epoch of the sender's map. A receiver with an older map waits until it has caught up. */
  readonly epoch: number;
  /** The time left until the sender's deadline, counted from the request's arrival. */
  readonly leftMs: number;
  /**
   * The sender's sequence number for this write, starting at 1. It is 0 for a read, which may safely execute
   * twice, unless the read has been sent with {@link SentRequest.keepsResult}.
   */
  readonly sequence: number;
  /** The sequence number of the sender's oldest unanswered write. */
  readonly oldest: number;
  /** The context of the sender's span: at most 64 KiB; undefined if there is none. */
  readonly trace: Buffer | undefined;
  /** The sender's earlier incarnation under which this write may have been executed; undefined: the present one. */
  readonly origin?: string | undefined;
  /** The sender has reserved the slot for this request, so it doesn't wait for reservations. */
  readonly isReserved?: boolean;
}

export interface SentRequest extends RequestHeader {
  readonly request: Request;
  /** In a frame: the index of a request that must be executed first. */
  readonly after?: number | undefined;
  /** In a frame: a write on the same key follows, so the result must survive a failover even if nothing changes. */
  readonly keepsResult?: boolean;
  /**
   * In a frame: the read is for a replica, because the owner is late. It is refused if the entry has one of these selectors,
   * which are those of the caller's unanswered invalidations.
   */
  readonly atReplica?: readonly number[] | undefined;
}

const nothing = new Span();

/** An upper bound on the encoded size, excluding the trace context and the other optional fields. */
export function requestSizeBytes(request: Request): number {
  const key = request.keys[0] ?? nothing;
  let sizeBytes = requestHeaderBytes + key.length;
  if (formOf(request) === Form.atomicBatch) return sizeBytes + operationsSizeBytes(partsOf(request));
  for (const { length } of (request as Operation).values) sizeBytes += expectedHeaderBytes + length;
  return sizeBytes;
}

function putSpan(frame: Buffer, at: number, { bytes, from, to }: Span): void {
  copyBytes(bytes, from, to, frame, at);
}

export function encodeRequest(request: Request, sending: RequestHeader): Buffer {
  const { trace, origin, isReserved = false } = sending;
  const form = formOf(request);
  const key = request.keys[0] ?? nothing;
  const isAtomicBatch = form === Form.atomicBatch;
  const { values } = request as Operation;
  const value =
    form === Form.set
      ? values[At.set.value]!
      : form === Form.compareAndSet
        ? values[At.compareAndSet.value]!
        : nothing;
  const expected = form === Form.compareAndSet ? values[At.compareAndSet.expected] : undefined;
  const expectedBytes = expected === undefined ? 0 : expectedHeaderBytes + expected.length;
  const traceBytes = trace === undefined ? 0 : fieldHeaderBytes + trace.length;
  const originBytes = origin === undefined ? 0 : fieldHeaderBytes + Buffer.byteLength(origin);
  const reservationBytes = isReserved ? fieldHeaderBytes : 0;
  const valueBytes = isAtomicBatch ? operationsSizeBytes(partsOf(request)) : value.length;
  const frame = frameOf(
    requestHeaderBytes +
      key.length +
      expectedBytes +
      traceBytes +
      originBytes +
      reservationBytes +
      valueBytes,
  );
  frame[0] = form;
  frame[1] =
    (expected === undefined ? 0 : Has.expected) |
    (trace === undefined ? 0 : Has.trace) |
    (origin === undefined ? 0 : Has.origin) |
    (isReserved ? Has.reservation : 0);
  frame.writeUInt16BE(sending.partition, 2);
  frame.writeUIntBE(sending.epoch, 4, 6);
  frame.writeUInt32BE(Math.ceil(sending.leftMs), 10);
  frame.writeDoubleBE(isAtomicBatch ? 0 : headerNumberOf(request as Operation), 14);
  frame.writeUIntBE(sending.sequence, 22, 6);
  frame.writeUIntBE(sending.oldest, 28, 6);
  frame.writeUInt32BE(key.length, 34);
  putSpan(frame, requestHeaderBytes, key);
  let at = requestHeaderBytes + key.length;
  if (expected !== undefined) {
    at = frame.writeUInt32BE(expected.length, at);
    putSpan(frame, at, expected);
    at += expected.length;
  }
  if (trace !== undefined) {
    at = frame.writeUInt16BE(trace.length, at);
    frame.set(trace, at);
    at += trace.length;
  }
  if (origin !== undefined) {
    at = frame.writeUInt16BE(originBytes - fieldHeaderBytes, at);
    at += frame.write(origin, at);
  }
  if (isReserved) at = frame.writeUInt16BE(0, at);
  if (isAtomicBatch) putOperations(frame, at, partsOf(request));
  else putSpan(frame, at, value);
  return frame;
}

/** The one number of a short form. */
function headerNumberOf({ code, numbers }: Operation): number {
  if (code === Code.set) return numbers[At.set.expiry] ?? 0;
  if (code === Code.compareAndSet) return numbers[At.compareAndSet.expiry] ?? 0;
  return code === Code.delete ? (numbers[At.delete.deadlineMs] ?? 0) : 0;
}

/**
 * Keys and values are views of `frame`. Only authenticated peers send requests, but inconsistent lengths
 * still throw. Throws METHOD_UNKNOWN for a request of a later release.
 */
export function decodeRequest(frame: Buffer): SentRequest {
  const keyEnd = requestHeaderBytes + frame.readUInt32BE(34);
  if (keyEnd > frame.length) throw new RangeError("truncated key in a request");
  let valueStart = keyEnd;
  let expected: Span | undefined;
  let trace: Buffer | undefined;
  let origin: string | undefined;
  const has = frame[1]!;
  if ((has & Has.expected) !== 0) {
    valueStart = keyEnd + expectedHeaderBytes + frame.readUInt32BE(keyEnd);
    expected = new Span().of(frame, keyEnd + expectedHeaderBytes, valueStart);
  }
  if ((has & Has.trace) !== 0) {
    const start = valueStart + fieldHeaderBytes;
    valueStart = start + frame.readUInt16BE(valueStart);
    trace = frame.subarray(start, valueStart);
  }
  if ((has & Has.origin) !== 0) {
    const start = valueStart + fieldHeaderBytes;
    valueStart = start + frame.readUInt16BE(valueStart);
    origin = frame.toString("utf8", start, valueStart);
  }
  for (let later = has >> 3; later !== 0; later >>= 1) {
    if ((later & 1) !== 0) valueStart += fieldHeaderBytes + frame.readUInt16BE(valueStart);
  }
  if (valueStart > frame.length) throw new RangeError("truncated request");
  const partition = frame.readUInt16BE(2);
  const key = new Key().of(frame, requestHeaderBytes, keyEnd);
  const value = new Span().of(frame, valueStart);
  return {
    request: requestOf(frame[0] as Form, key, value, expected, frame.readDoubleBE(14), partition),
    partition,
    epoch: frame.readUIntBE(4, 6),
    leftMs: frame.readUInt32BE(10),
    sequence: frame.readUIntBE(22, 6),
    oldest: frame.readUIntBE(28, 6),
    trace,
    origin,
    isReserved: (has & Has.reservation) !== 0,
  };
}

function requestOf(
  form: Form,
  key: Key,
  value: Span,
  expected: Span | undefined,
  expiry: number,
  partition: number,
): Request {
  switch (form) {
    case Form.get:
      return withKey(Code.entry, key);
    case Form.set:
      return withKey(Code.set, key, [value], [expiry]);
    case Form.delete:
      return withKey(Code.delete, key, [], expiry === 0 ? [] : [expiry]);
    case Form.exists:
      return withKey(Code.exists, key);
    case Form.compareAndSet:
      return operation(Code.compareAndSet, [key], { expiry, value, expected });
    case Form.atomicBatch:
      return atomicBatchOf(decodeOperations(value.buffer), partition);
    default:
      throw unknownRequest("this node");
  }
}

function withKey(
  code: Code,
  key: Key,
  values: readonly Span[] = [],
  numbers: readonly number[] = [],
): Operation {
  return { code, keys: [key], values, numbers, flags: 0 };
}

/** The first byte of an answer. */
export const AnswerCode = {
  /**
   * Executed: the key existed, or the value was stored. Followed by the f64 TTL in milliseconds, and the
   * value or an atomic batch's results.
   */
  found: 1,
  /** Executed: the key didn't exist, or the value wasn't stored. */
  absent: 2,
  /** Not executed, because another node owns the partition. Followed by the u48 epoch of the map that shows this. */
  notOwner: 3,
  /** Not executed, because the sender's deadline has passed. */
  late: 4,
  /** Not executed, because too many requests are waiting. */
  overloaded: 5,
  /** Not executed, because the node is closing. */
  closed: 6,
  /** Executed, but possibly not committed. The sender must retry, and a write must keep its sequence number. */
  uncommitted: 7,
  /** Not executed, because memory is full. */
  full: 8,
  /** Not executed, because the request is too large for any node. */
  tooLarge: 9,
  /** Failed with an internal error on the owner. */
  failed: 10,
  /** Not executed, because a disk is full. */
  diskFull: 11,
  /** Not executed, because the key holds a collection. */
  wrongType: 12,
  /** Only in a frame. Not executed, because the request before it on its key wasn't. */
  behind: 13,
  /**
   * Only in a frame. Not executed, because the frame has used up its time or space. It must be resent in a
   * message of its own.
   */
  alone: 14,
  /** Not executed, because the share of entries that are exempt from eviction is full. */
  exemptFull: 15,
} as const;

const foundHeaderBytes = 9;

/**
 * A write's result in deduplication records and on the wire: whether the key existed, or an atomic batch's
 * encoded results.
 */
export type WriteAnswer = boolean | Buffer;

/**
 * Encodes the request's result. A returned buffer is newly allocated. `isWhole` forces the full encoding even
 * if a boolean would do.
 */
export function writeAnswerOf(request: Request, result: Result, isWhole = false): WriteAnswer {
  const form = formOf(request);
  // A read has a deduplication record once it was sent along with a later write.
  if (!isWhole && form !== Form.atomicBatch && form !== Form.get) return result !== 0 && result !== null;
  const results = resultsOf(request, result);
  const bytes = Buffer.allocUnsafe(resultSizeBytes(results));
  putResult(bytes, 0, results);
  return bytes;
}

/** The reverse of {@link writeAnswerOf}. */
export function resultOf(request: Request, answer: WriteAnswer): Result {
  if (Buffer.isBuffer(answer)) {
    const results = decodeResult(answer) as Result[];
    return request.code === atomicBatchCode ? results : (results[0] ?? null);
  }
  if (request.code === Code.set) return ok;
  return answer ? 1 : 0;
}

/** On the wire and in deduplication records, an operation without a short form is an atomic batch of one. */
function resultsOf(request: Request, result: Result): Result {
  return request.code === atomicBatchCode ? result : [result];
}

/** Whether an encoded request or reply is in the shared buffer, which the next message overwrites. */
export function isInScratchBuffer(message: Buffer): boolean {
  return message.buffer === scratch.buffer;
}

export function encodeAnswer(request: Request, result: Result): Buffer {
  const form = formOf(request);
  if (form === Form.atomicBatch) {
    const results = resultsOf(request, result);
    const frame = foundFrame(0, resultSizeBytes(results));
    putResult(frame, foundHeaderBytes, results);
    return frame;
  }
  if (result === null || result === 0) return absentAnswer;
  if (form !== Form.get) return foundFrame(0, 0);
  if (isFailure(result)) return wrongTypeAnswer;
  const { value, ttlMs } =
    result instanceof Span ? { value: result, ttlMs: 0 } : entryTuple.decode(result as EntryTuple);
  const frame = foundFrame(ttlMs, value.length);
  putSpan(frame, foundHeaderBytes, value);
  return frame;
}

function foundFrame(ttlMs: number, valueBytes: number): Buffer {
  const frame = frameOf(foundHeaderBytes + valueBytes);
  frame[0] = AnswerCode.found;
  frame.writeDoubleBE(ttlMs, 1);
  return frame;
}

/** Decodes a `found`, `absent` or `wrongType` reply. Values are views of `frame`. */
export function decodeAnswer(request: Request, frame: Buffer): Result {
  const isFound = frame[0] === AnswerCode.found;
  const form = formOf(request);
  if (form === Form.atomicBatch) return resultOf(request, frame.subarray(foundHeaderBytes));
  if (form !== Form.get) return resultOf(request, isFound);
  if (frame[0] === AnswerCode.wrongType) return wrongType;
  if (!isFound) return null;
  const value = new Span().of(frame, foundHeaderBytes);
  value.isOwn = ownsItsMemory(frame);
  return request.code === Code.entry ? entryTuple.encode({ value, ttlMs: frame.readDoubleBE(1) }) : value;
}

export const absentAnswer: Buffer = Buffer.from([AnswerCode.absent]);

const wrongTypeAnswer: Buffer = Buffer.from([AnswerCode.wrongType]);

/** Encodes a reply without a result. `epoch` is used only with `notOwner`. */
export function encodeRefusal(code: number, epoch: number): Buffer {
  if (code !== AnswerCode.notOwner) return Buffer.of(code);
  const frame = Buffer.allocUnsafe(7);
  frame[0] = code;
  frame.writeUIntBE(epoch, 1, 6);
  return frame;
}

/** The epoch that {@link encodeRefusal} was given. */
export function epochOfRefusal(frame: Buffer): number {
  return frame[0] === AnswerCode.notOwner ? frame.readUIntBE(1, 6) : 0;
}
