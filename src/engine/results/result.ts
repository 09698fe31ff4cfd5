/** The results of operations, and their wire encoding between nodes. All integers are big-endian. */

import { int32At, putUint32, uint32At } from "../../base/big-endian.ts";
import { RingcacheError } from "../../base/errors.ts";
import { allocate, copyBytes, equalBytes, Span, spanOf } from "../../storage/span.ts";

/** A status reply such as `OK`. */
export interface Word {
  readonly word: string;
}

/** Why an operation did nothing. Begins with a code in capitals, as in Redis. */
export interface Failure {
  readonly failure: string;
}

/** `null` means no value. A span is valid only until the partition changes: see {@link detached}. */
export type Result = null | number | bigint | Span | Word | Failure | readonly Result[];

export const ok: Word = { word: "OK" };

/** Returned when an operation finds a value of another type. */
export const wrongType: Failure = {
  failure: "WRONGTYPE Operation against a key holding the wrong kind of value",
};

export function isWrongType(result: Result): boolean {
  return isFailure(result) && result.failure === wrongType.failure;
}

/** {@link wrongType} as an error, for APIs that support only plain values. */
export function wrongTypeError(): RingcacheError {
  return new RingcacheError("WRONG_TYPE", "the key holds a hash, list, set or sorted set, not a plain value");
}

export function failureErrorOf(result: Failure): RingcacheError {
  if (isWrongType(result)) return wrongTypeError();
  return new RingcacheError("FIELD_INVALID", result.failure.replace(/^[A-Z]+ /, ""));
}

/** Returns the result, or throws its failure as WRONG_TYPE or FIELD_INVALID. */
export function succeeded<R extends Result>(result: R | Failure): R {
  if (isFailure(result)) throw failureErrorOf(result);
  return result;
}

export function isFailure(result: Result): result is Failure {
  return result !== null && typeof result === "object" && "failure" in result;
}

export const limitPrefix = "ERR OPERATION_TOO_LARGE ";
export const stringTooLong: Failure = {
  failure: "ERR string exceeds maximum allowed size (proto-max-bulk-len)",
};

/** Whether the error is about a limit that Redis doesn't have. Applications don't expect it, so it rolls back their transaction. */
export function isLimitError(text: string): boolean {
  return text.startsWith(limitPrefix) || text === stringTooLong.failure;
}

export function isOverLimit(result: Result): boolean {
  return isFailure(result) && isLimitError(result.failure);
}

export const scriptLimitPrefix = `${limitPrefix}the script exceeded its `;

/** The script itself needs too much time or memory, as opposed to one of its commands. */
export function isOverScriptLimit(result: Result): result is Failure {
  return isFailure(result) && result.failure.startsWith(scriptLimitPrefix);
}

/** Copies a result so that it stays valid when the partition changes. */
export function detached<R extends Result>(result: R): R;
export function detached(result: Result): Result {
  if (!(result instanceof Span)) return Array.isArray(result) ? result.map(detached) : result;
  const { bytes, from, to, length, isOwn } = result;
  const own = isOwn ? spanOf(result.buffer) : allocate(new Span(), length);
  if (!isOwn) copyBytes(bytes, from, to, own.bytes, own.from);
  own.isOwn = isOwn;
  return own;
}

const okBytes = spanOf(Buffer.from(ok.word));
const Tag = { null: 0, number: 1, bytes: 2, word: 3, failure: 4, list: 5 } as const;

/** The number of bytes that {@link putResult} writes. */
export function resultSizeBytes(result: Result): number {
  if (result === null) return 1;
  if (typeof result === "number" || typeof result === "bigint") return 9;
  if (result instanceof Span) return 5 + result.length;
  if (result === ok) return 5 + okBytes.length;
  if ("word" in result) return 5 + Buffer.byteLength(result.word);
  if ("failure" in result) return 5 + Buffer.byteLength(result.failure);
  let sizeBytes = 5;
  for (const one of result) sizeBytes += resultSizeBytes(one);
  return sizeBytes;
}

/**
 * Writes a u8 {@link Tag}, followed by an i64 for a number; a u32 length and the bytes for a span, word or
 * failure; or a u32 count and the items for a list. Returns the end offset.
 */
export function putResult(bytes: Buffer, at: number, result: Result): number {
  if (result === null) return bytes.writeUInt8(Tag.null, at);
  if (typeof result === "number" || typeof result === "bigint") {
    bytes[at] = Tag.number;
    if (typeof result === "bigint") return bytes.writeBigInt64BE(result, at + 1);
    return putUint32(bytes, putUint32(bytes, at + 1, Math.floor(result / 2 ** 32)), result);
  }
  if (result instanceof Span) return putTagged(bytes, at, Tag.bytes, result);
  if (result === ok) return putTagged(bytes, at, Tag.word, okBytes);
  if ("word" in result) return putTagged(bytes, at, Tag.word, spanOf(Buffer.from(result.word)));
  if ("failure" in result) return putTagged(bytes, at, Tag.failure, spanOf(Buffer.from(result.failure)));
  bytes[at] = Tag.list;
  let end = putUint32(bytes, at + 1, result.length);
  for (const one of result) end = putResult(bytes, end, one);
  return end;
}

function putTagged(bytes: Buffer, at: number, tag: number, content: Span): number {
  bytes[at] = tag;
  const from = putUint32(bytes, at + 1, content.length);
  copyBytes(content.bytes, content.from, content.to, bytes, from);
  return from + content.length;
}

/** Reads what {@link putResult} wrote. Results are spans of `bytes`, and numbers are bigint past 2^53. */
export class ResultReader {
  readonly #bytes: Buffer;
  /** Where the next result begins. */
  at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** Throws a RangeError if the bytes end within the result. */
  next(): Result {
    const bytes = this.#bytes;
    const tag = bytes[this.#skip(1)];
    if (tag === Tag.null) return null;
    if (tag === Tag.number) {
      const at = this.#skip(8);
      const number = int32At(bytes, at) * 2 ** 32 + uint32At(bytes, at + 4);
      return Number.isSafeInteger(number) ? number : bytes.readBigInt64BE(at);
    }
    const length = uint32At(bytes, this.#skip(4));
    if (tag === Tag.list) {
      const items: Result[] = [];
      while (items.length < length) items.push(this.next());
      return items;
    }
    const content = new Span().of(bytes, this.#skip(length), this.at);
    if (tag === Tag.bytes) return content;
    if (tag !== Tag.word) return { failure: content.text };
    return length === okBytes.length && equalBytes(bytes, content.from, okBytes)
      ? ok
      : { word: content.text };
  }

  /** Returns where the skipped bytes begin. */
  #skip(sizeBytes: number): number {
    this.at += sizeBytes;
    if (this.at > this.#bytes.length) throw new RangeError("truncated result in a reply");
    return this.at - sizeBytes;
  }
}

export function decodeResult(bytes: Buffer): Result {
  return new ResultReader(bytes).next();
}
