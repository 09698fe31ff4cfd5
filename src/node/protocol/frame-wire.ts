/**
 * The wire format of frames. A frame holds a node's requests for one owner in one tick. Integers are
 * big-endian.
 *
 *     frame      u48 epoch, u48 oldest (see `RequestHeader`), records
 *     record     u8 {@link Has}, u16 partition, u32 milliseconds left, u48 sequence;
 *                if present: u16 index of the record that it follows, trace context, origin,
 *                u8 count and i32 selectors;
 *                then an operation, or u8 0, u16 count and the operations of an atomic batch
 *     operation  u8 code, u8 flags, u16 counts of numbers, keys and values; f64 numbers, keys, values
 *     reply      per finished record: u16 index, u8 `AnswerCode`; the result if `found`, else u48 epoch
 *
 * Keys, values, trace contexts and origins are prefixed with a u16 length.
 */

import {
  int32At,
  putUint16,
  putUint32,
  putUint48,
  uint16At,
  uint32At,
  uint48At,
} from "../../base/big-endian.ts";
import { ownsItsMemory } from "../../base/free-buffer.ts";
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import {
  atomicBatchCode,
  atomicBatchOf,
  Code,
  type Operation,
  type Request,
} from "../../engine/keyspace/operation.ts";
import { operationTable } from "../../engine/operations/table.ts";
import { putResult, type Result, ResultReader } from "../../engine/results/result.ts";
import { unknownRequest } from "../../peers/framing/frames.ts";
import { copyBytes, Key, Span, spanOf } from "../../storage/span.ts";
import { AnswerCode, type SentRequest } from "./wire.ts";

export const frameHeaderBytes = 12;
export const frameBytesMax: number = 64 * 1024;
/** A larger request gains nothing from sharing a message. */
export const recordBytesMax: number = 32 * 1024;
export const resultHeaderBytes = 3;
export const refusalBytes = 9;

const Has = { after: 1, keepsResult: 2, trace: 4, origin: 8, reservation: 16, atReplica: 32 } as const;
const recordHeaderBytes = 13;
const operationHeaderBytes = 8;
/** Room for the predecessor's index, an atomic batch's count, and the lengths of a trace context and an origin. */
const optionalBytesMax = 9;
const none: readonly never[] = [];

export type FrameRecord = Pick<
  SentRequest,
  "request" | "partition" | "sequence" | "trace" | "origin" | "isReserved" | "atReplica"
>;

/** An upper bound. */
export function recordSizeBytes(request: Request, trace: Buffer | undefined, origin: string): number {
  let sizeBytes = recordHeaderBytes + optionalBytesMax + (trace?.length ?? 0) + origin.length;
  if (request.code !== atomicBatchCode) return sizeBytes + operationSizeBytes(request);
  for (const part of request.parts) sizeBytes += operationSizeBytes(part);
  return sizeBytes;
}

export function operationSizeBytes({ numbers, keys, values }: Operation): number {
  let sizeBytes = operationHeaderBytes + 8 * numbers.length;
  for (let i = 0; i < keys.length; i++) sizeBytes += 2 + keys[i]!.length;
  for (let i = 0; i < values.length; i++) sizeBytes += 2 + values[i]!.length;
  return sizeBytes;
}

/** This and the following writers return the offset after the written bytes. */
export function putFrameHeader(bytes: Buffer, epoch: number, oldest: number): number {
  return putUint48(bytes, putUint48(bytes, 0, epoch), oldest);
}

export function putRecord(
  bytes: Buffer,
  from: number,
  record: FrameRecord,
  leftMs: number,
  after: number | undefined,
  keepsResult: boolean,
): number {
  const { request, trace, origin, atReplica } = record;
  bytes[from] =
    (after === undefined ? 0 : Has.after) |
    (keepsResult ? Has.keepsResult : 0) |
    (trace === undefined ? 0 : Has.trace) |
    (origin === undefined ? 0 : Has.origin) |
    (atReplica === undefined ? 0 : Has.atReplica) |
    (record.isReserved === true ? Has.reservation : 0);
  let at = putUint16(bytes, from + 1, record.partition);
  at = putUint32(bytes, at, leftMs);
  at = putUint48(bytes, at, record.sequence);
  if (after !== undefined) at = putUint16(bytes, at, after);
  if (trace !== undefined) at = putSpan(bytes, at, spanOf(trace));
  if (origin !== undefined) at = putSpan(bytes, at, spanOf(Buffer.from(origin, "latin1")));
  if (atReplica !== undefined) {
    bytes[at++] = atReplica.length;
    for (const selector of atReplica) at = putUint32(bytes, at, selector);
  }
  if (request.code !== atomicBatchCode) return putOperation(bytes, at, request);
  bytes[at] = atomicBatchCode;
  at = putUint16(bytes, at + 1, request.parts.length);
  for (const part of request.parts) at = putOperation(bytes, at, part);
  return at;
}

function putOperation(
  bytes: Buffer,
  from: number,
  { code, flags, numbers, keys, values }: Operation,
): number {
  bytes[from] = code;
  bytes[from + 1] = flags;
  let at = putUint16(bytes, from + 2, numbers.length);
  at = putUint16(bytes, putUint16(bytes, at, keys.length), values.length);
  for (let i = 0; i < numbers.length; i++) at = bytes.writeDoubleBE(numbers[i]!, at);
  for (let i = 0; i < keys.length; i++) at = putSpan(bytes, at, keys[i]!);
  for (let i = 0; i < values.length; i++) at = putSpan(bytes, at, values[i]!);
  return at;
}

function putSpan(bytes: Buffer, at: number, span: Span): number {
  copyBytes(span.bytes, span.from, span.to, bytes, putUint16(bytes, at, span.length));
  return at + 2 + span.length;
}

export class ReceivedRecord implements SentRequest {
  request!: Request;
  partition = 0;
  epoch = 0;
  leftMs = 0;
  sequence = 0;
  oldest = 0;
  trace: Buffer | undefined;
  origin: string | undefined;
  after: number | undefined;
  keepsResult = false;
  isReserved = false;
  atReplica: readonly number[] | undefined;
}

/**
 * Keys and values are views of `frame`. The result is the beginning of `records`, whose objects are overwritten. Throws a
 * RangeError if the frame is malformed, and METHOD_UNKNOWN for an operation of a later release.
 */
export function decodeFrame(frame: Buffer, records: ReceivedRecord[]): SentRequest[] {
  const reader = new OperationReader(frame);
  const epoch = uint48At(frame, reader.skip(frameHeaderBytes));
  const oldest = uint48At(frame, 6);
  let count = 0;
  for (; reader.at < frame.length; count++) {
    if (count === batchOperationsMax) throw new RangeError("too many records in a frame");
    if (count === records.length) records.push(new ReceivedRecord());
    const record = records[count]!;
    const at = reader.skip(recordHeaderBytes);
    const has = frame[at]!;
    record.epoch = epoch;
    record.oldest = oldest;
    record.partition = uint16At(frame, at + 1);
    record.leftMs = uint32At(frame, at + 3);
    record.sequence = uint48At(frame, at + 7);
    record.keepsResult = (has & Has.keepsResult) !== 0;
    record.isReserved = (has & Has.reservation) !== 0;
    record.after = (has & Has.after) === 0 ? undefined : reader.uint16();
    record.trace = (has & Has.trace) === 0 ? undefined : reader.span(new Span()).buffer;
    record.origin = (has & Has.origin) === 0 ? undefined : reader.span(new Span()).latin1;
    record.atReplica =
      (has & Has.atReplica) === 0
        ? undefined
        : Array.from({ length: frame[reader.skip(1)]! }, () => int32At(frame, reader.skip(4)));
    record.request = reader.request(record.partition, record.request);
  }
  return records.slice(0, count);
}

export class OperationReader {
  at = 0;
  readonly #bytes: Buffer;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** Returns where the skipped bytes begin. */
  skip(sizeBytes: number): number {
    this.at += sizeBytes;
    if (this.at > this.#bytes.length) throw new RangeError("truncated request in a frame");
    return this.at - sizeBytes;
  }

  uint16(): number {
    return uint16At(this.#bytes, this.skip(2));
  }

  span<S extends Span>(span: S): S {
    return span.of(this.#bytes, this.skip(this.uint16()), this.at);
  }

  /** If both this request and `spare` are a GET with the same flags, `spare` is given the new key. */
  request(partition: number, spare?: Request): Request {
    const isGet = spare?.code === Code.get && this.#bytes[this.at] === Code.get;
    if (isGet && this.#bytes[this.at + 1] === spare.flags) {
      this.skip(operationHeaderBytes);
      this.span(spare.keys[0]!);
      return spare;
    }
    if (this.#bytes[this.at] !== atomicBatchCode) return this.#operation();
    this.skip(1);
    const parts = new Array<Operation>(this.uint16());
    for (let i = 0; i < parts.length; i++) parts[i] = this.#operation();
    return atomicBatchOf(parts, partition);
  }

  /** Reads the part of an operation that follows its header. */
  body(code: number, flags: number, numberCount: number, keyCount: number, valueCount: number): Operation {
    if (operationTable[code] === undefined) throw unknownRequest("this node");
    const numbers = numberCount === 0 ? undefined : new Array<number>(numberCount);
    for (let i = 0; i < numberCount; i++) numbers![i] = this.#bytes.readDoubleBE(this.skip(8));
    const keys = new Array<Key>(keyCount);
    for (let i = 0; i < keyCount; i++) keys[i] = this.span(new Key());
    const values = valueCount === 0 ? undefined : new Array<Span>(valueCount);
    for (let i = 0; i < valueCount; i++) values![i] = this.span(new Span());
    return { code: code as Code, keys, values: values ?? none, numbers: numbers ?? none, flags };
  }

  #operation(): Operation {
    const at = this.skip(2);
    return this.body(this.#bytes[at]!, this.#bytes[at + 1]!, this.uint16(), this.uint16(), this.uint16());
  }
}

export function putFound(bytes: Buffer, at: number, index: number, result: Result): number {
  bytes[putUint16(bytes, at, index)] = AnswerCode.found;
  return putResult(bytes, at + resultHeaderBytes, result);
}

export function putRefusal(bytes: Buffer, at: number, index: number, code: number, epoch: number): number {
  bytes[putUint16(bytes, at, index)] = code;
  return putUint48(bytes, at + resultHeaderBytes, epoch);
}

export interface FrameResults {
  /** `result` is valid during the call only. */
  found(index: number, result: Result): void;
  refused(index: number, code: number, epoch: number): void;
}

export function readResults(reply: Buffer, to: FrameResults): void {
  const reader = new ResultReader(reply);
  while (reader.at < reply.length) {
    const { at } = reader;
    const code = reply[at + 2]!;
    reader.at += code === AnswerCode.found ? resultHeaderBytes : refusalBytes;
    if (code !== AnswerCode.found) {
      to.refused(uint16At(reply, at), code, uint48At(reply, at + resultHeaderBytes));
      continue;
    }
    const result = reader.next();
    // A large result is the only one in its reply.
    if (result instanceof Span && at === 0 && reader.at === reply.length) result.isOwn = ownsItsMemory(reply);
    to.found(uint16At(reply, at), result);
  }
}
