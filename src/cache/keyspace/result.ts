/** What an operation results in, in memory and as bytes between nodes. All integers are big-endian. */
import { RingcacheError } from "../../base/errors.ts";
import { Span, spanOf } from "../../storage/span.ts";

/** A word such as `OK`. */
export interface Word {
  readonly word: string;
}

/** Why an operation did nothing. Begins with a code in capitals, as in Redis. */
export interface Failure {
  readonly failure: string;
}

/** `null`: there is nothing. Bytes are a span, which names them until the partition changes: see {@link kept}. */
export type Result = null | number | bigint | Span | Word | Failure | readonly Result[];

export const ok: Word = { word: "OK" };

/** Operations on values of one type answer it for those of another. */
export const wrongType: Failure = {
  failure: "WRONGTYPE Operation against a key holding the wrong kind of value",
};

export function isWrongType(result: Result): boolean {
  return isFailure(result) && result.failure === wrongType.failure;
}

/** The same for those who know values only. */
export function wrongTypeError(): RingcacheError {
  return new RingcacheError("WRONG_TYPE", "the key holds a hash, list, set or sorted set, not a plain value");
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

/** Unlike other limit failures, this one would recur under locks. */
export function isOverScriptLimit(result: Result): result is Failure {
  return isFailure(result) && result.failure.startsWith(scriptLimitPrefix);
}

/** The same result, which no later change touches. */
export function kept(result: Result): Result {
  if (result instanceof Span) {
    const own = spanOf(result.isOwn ? result.buffer : Buffer.from(result.buffer));
    own.isOwn = result.isOwn;
    return own;
  }
  return Array.isArray(result) ? result.map(kept) : result;
}

const Tag = { null: 0, number: 1, bytes: 2, word: 3, failure: 4, list: 5 } as const;

/** Of what {@link putResult} writes. */
export function resultSizeBytes(result: Result): number {
  if (result === null) return 1;
  if (typeof result === "number" || typeof result === "bigint") return 9;
  if (result instanceof Span) return 5 + result.length;
  if ("word" in result) return 5 + Buffer.byteLength(result.word);
  if ("failure" in result) return 5 + Buffer.byteLength(result.failure);
  let sizeBytes = 5;
  for (const one of result) sizeBytes += resultSizeBytes(one);
  return sizeBytes;
}

/** u8 {@link Tag}; number: i64; bytes, word and failure: u32 length and bytes; list: u32 count and its items. Returns where it ends. */
export function putResult(bytes: Buffer, at: number, result: Result): number {
  if (result === null) return bytes.writeUInt8(Tag.null, at);
  if (typeof result === "number" || typeof result === "bigint") {
    bytes[at] = Tag.number;
    return bytes.writeBigInt64BE(BigInt(result), at + 1);
  }
  if (result instanceof Span) return putTagged(bytes, at, Tag.bytes, result.buffer);
  if ("word" in result) return putTagged(bytes, at, Tag.word, Buffer.from(result.word));
  if ("failure" in result) return putTagged(bytes, at, Tag.failure, Buffer.from(result.failure));
  bytes[at] = Tag.list;
  let end = bytes.writeUInt32BE(result.length, at + 1);
  for (const one of result) end = putResult(bytes, end, one);
  return end;
}

function putTagged(bytes: Buffer, at: number, tag: number, content: Buffer): number {
  bytes[at] = tag;
  const from = bytes.writeUInt32BE(content.length, at + 1);
  bytes.set(content, from);
  return from + content.length;
}

/** Spans of `bytes`. Numbers are bigint past 2^53. Throws a RangeError if the bytes end within a result. */
export function decodeResult(bytes: Buffer): Result {
  let at = 0;
  const take = (): Result => {
    const tag = bytes.readUInt8(at);
    if (tag === Tag.null) {
      at++;
      return null;
    }
    if (tag === Tag.number) {
      const number = bytes.readBigInt64BE(at + 1);
      at += 9;
      return Number.isSafeInteger(Number(number)) ? Number(number) : number;
    }
    const length = bytes.readUInt32BE(at + 1);
    at += 5;
    if (at + length > bytes.length) throw new RangeError("truncated result in a reply");
    if (tag === Tag.list) return Array.from({ length }, take);
    const from = at;
    at += length;
    if (tag === Tag.bytes) return new Span().of(bytes, from, at);
    const text = bytes.toString("utf8", from, at);
    return tag === Tag.word ? { word: text } : { failure: text };
  };
  return take();
}
