/**
 * The format of operations and results between the threads, which always run the same build. Integers are big-endian.
 *
 *     requests   f64 the application's monotonic time; then per request: u32 ID, f64 deadline,
 *                u32 length and bytes of the trace context, and an operation or a batch
 *     operation  u8 code, u32 flags, and three lists, each after a u32 count: keys, values (u32 length and bytes
 *                each) and numbers (f64)
 *     batch      u8 0, u32 kind, u32 partition + 1, u32 count, operations
 *     results    per result: u32 ID, u8 isError, and a result as between peers; an error is JSON in a `Failure`
 */

import { putUint32, uint32At } from "../../../base/big-endian.ts";
import type { RingcacheError } from "../../../base/errors.ts";
import {
  atomicBatchCode,
  atomicBatchOf,
  type Code,
  type Operation,
  type Request,
} from "../../../engine/keyspace/operation.ts";
import {
  type Failure,
  putResult,
  type Result,
  ResultReader,
  resultSizeBytes,
} from "../../../engine/results/result.ts";
import { copyBytes, Key, Span, spanOf } from "../../../storage/span.ts";
import type { Kind } from "../../../telemetry/metrics/operations.ts";
import type { ThreadOutbox } from "./outbox.ts";
import { errorOf, type SentError, sentErrorOf } from "./sent-error.ts";

export interface SentRequest {
  readonly id: number;
  readonly request: Request;
  /** 0 for the node's default. */
  readonly deadlineMs: number;
  /** Undefined unless the operation is traced. */
  readonly trace: Buffer | undefined;
}

export const requestsHeadBytes = 8;
const requestHeadBytes = 16;
/** The fixed part of an operation or a batch. */
const operationHeadBytes = 17;
const batchHeadBytes = 13;
const resultHeadBytes = 5;
const noTrace = new Span();

/** The number of bytes that {@link writeRequest} writes. */
export function sentSizeBytes(request: Request, trace: Buffer | undefined): number {
  const headBytes = requestHeadBytes + (trace?.length ?? 0);
  if (request.code !== atomicBatchCode) return headBytes + operationSizeBytes(request);
  return request.parts.reduce((sum, part) => sum + operationSizeBytes(part), headBytes + batchHeadBytes);
}

function operationSizeBytes({ keys, values, numbers }: Operation): number {
  let sizeBytes = operationHeadBytes + 8 * numbers.length;
  for (const key of keys) sizeBytes += 4 + key.length;
  for (const value of values) sizeBytes += 4 + value.length;
  return sizeBytes;
}

export function writeRequest(outbox: ThreadOutbox, sent: SentRequest, sizeBytes: number): void {
  const { id, request, deadlineMs, trace } = sent;
  let at = outbox.reserve(sizeBytes);
  const { bytes } = outbox;
  at = putUint32(bytes, at, id);
  at = putSpan(bytes, bytes.writeDoubleBE(deadlineMs, at), trace === undefined ? noTrace : spanOf(trace));
  if (request.code !== atomicBatchCode) {
    putOperation(bytes, at, request);
    return;
  }
  bytes[at] = atomicBatchCode;
  at = putUint32(bytes, at + 1, request.kind ?? 0);
  at = putUint32(bytes, at, (request.partition ?? -1) + 1);
  at = putUint32(bytes, at, request.parts.length);
  for (const part of request.parts) at = putOperation(bytes, at, part);
}

function putOperation(
  bytes: Buffer,
  from: number,
  { code, flags, keys, values, numbers }: Operation,
): number {
  bytes[from] = code;
  let at = putUint32(bytes, putUint32(bytes, from + 1, flags), keys.length);
  for (const key of keys) at = putSpan(bytes, at, key);
  at = putUint32(bytes, at, values.length);
  for (const value of values) at = putSpan(bytes, at, value);
  at = putUint32(bytes, at, numbers.length);
  for (const number of numbers) at = bytes.writeDoubleBE(number, at);
  return at;
}

function putSpan(bytes: Buffer, at: number, span: Span): number {
  const from = putUint32(bytes, at, span.length);
  copyBytes(span.bytes, span.from, span.to, bytes, from);
  return from + span.length;
}

/** Parses a message of requests. Their keys and values are views of the message, not copies. */
export class RequestReader {
  readonly sentAtMs: number;
  readonly #bytes: Buffer;
  #at = requestsHeadBytes;

  constructor(message: ArrayBuffer) {
    this.#bytes = Buffer.from(message);
    this.sentAtMs = this.#bytes.readDoubleBE(0);
  }

  /** Undefined at the end of the message. */
  next(): SentRequest | undefined {
    if (this.#at === this.#bytes.length) return undefined;
    const id = this.#integer();
    const deadlineMs = this.#number();
    const trace = this.#span(new Span());
    const request = this.#bytes[this.#at] === atomicBatchCode ? this.#batch() : this.#operation();
    return { id, request, deadlineMs, trace: trace.length === 0 ? undefined : trace.buffer };
  }

  #batch(): Request {
    this.#at++;
    const kind = this.#integer() as Kind | 0;
    const partition = this.#integer() - 1;
    const parts = new Array<Operation>(this.#integer());
    for (let i = 0; i < parts.length; i++) parts[i] = this.#operation();
    const batch = atomicBatchOf(parts, partition < 0 ? undefined : partition);
    return kind === 0 ? batch : { ...batch, kind };
  }

  #operation(): Operation {
    const code = this.#bytes[this.#at++] as Code;
    const flags = this.#integer();
    // Pushing would allocate room for many more elements.
    const keys = new Array<Key>(this.#integer());
    for (let i = 0; i < keys.length; i++) keys[i] = this.#span(new Key());
    const values = new Array<Span>(this.#integer());
    for (let i = 0; i < values.length; i++) values[i] = this.#span(new Span());
    const numbers = new Array<number>(this.#integer());
    for (let i = 0; i < numbers.length; i++) numbers[i] = this.#number();
    return { code, keys, values, numbers, flags };
  }

  #span<S extends Span>(span: S): S {
    const length = this.#integer();
    this.#at += length;
    return span.of(this.#bytes, this.#at - length, this.#at);
  }

  #integer(): number {
    this.#at += 4;
    return uint32At(this.#bytes, this.#at - 4);
  }

  #number(): number {
    this.#at += 8;
    return this.#bytes.readDoubleBE(this.#at - 8);
  }
}

/** Returns the size of the record. */
export function writeResult(
  outbox: ThreadOutbox,
  id: number,
  error: RingcacheError | undefined,
  result: Result,
): number {
  const content = error === undefined ? result : { failure: JSON.stringify(sentErrorOf(error)) };
  const sizeBytes = resultHeadBytes + resultSizeBytes(content);
  const at = outbox.reserve(sizeBytes);
  const { bytes } = outbox;
  bytes[putUint32(bytes, at, id)] = error === undefined ? 0 : 1;
  putResult(bytes, at + resultHeadBytes, content);
  return sizeBytes;
}

export function readResults(
  message: ArrayBuffer,
  visit: (id: number, error: RingcacheError | undefined, result: Result) => void,
): void {
  const bytes = Buffer.from(message);
  const reader = new ResultReader(bytes);
  while (reader.at < bytes.length) {
    const id = uint32At(bytes, reader.at);
    const isError = bytes[reader.at + 4] === 1;
    reader.at += resultHeadBytes;
    const content = reader.next();
    if (isError) visit(id, errorOf(JSON.parse((content as Failure).failure) as SentError), null);
    else visit(id, undefined, content);
  }
}
