/**
 * Small writes that a router sends to one owner in one message, and their reply. Integers are big-endian.
 *
 * Message: u48 epoch, u48 sequence of the first write, u48 oldest, u32 milliseconds left (see `Sending`), then the writes.
 * Write: u8 code, u8 flags, u8 count of numbers, u8 count of values; f64 numbers; the key and each value behind a u16 length.
 * Reply: an i32 for each write, which is its result if not negative, or else an {@link Outcome}.
 */
import { copyBytes, Key, Span } from "../../storage/span.ts";
import { Code, type Operation, type Request, runCode } from "../keyspace/operation.ts";
import { ok, putResult, type Result, resultSizeBytes } from "../keyspace/result.ts";
import { table } from "../operations/table.ts";
import { SetFlag } from "../operations/types/strings.ts";

export const writeBatchLevel = 3;
export const batchHeaderBytes = 22;
/** Of one write. A larger one gains little from sharing a message. */
export const batchedBytesMax: number = 4 * 1024;
const argumentsMax = 16;

/** `result` and `answer` are followed by a u32 length and bytes: of `putResult`, or the answer to a single request. */
export const Outcome = { ok: -1, null: -2, result: -3, answer: -4 } as const;

/** These are quick, and their results are small. */
const batchable: readonly Code[] = [
  Code.set,
  Code.put,
  Code.compareAndSet,
  Code.add,
  Code.delete,
  Code.expire,
  Code.hashSet,
  Code.hashAdd,
  Code.setAdd,
  Code.sortedAdd,
  Code.removeMembers,
  Code.listPush,
];
const takesNumbers = table.map((row) => /[ni]/.test(row?.form ?? ""));

export function isBatchable(request: Request): request is Operation {
  if (request.code === runCode || request.keys.length !== 1 || !batchable.includes(request.code))
    return false;
  const { code, flags, keys, numbers, values } = request;
  if (numbers.length + values.length > argumentsMax || (code === Code.set && (flags & SetFlag.get) !== 0))
    return false;
  let sizeBytes = 6 + 8 * argumentsMax + keys[0]!.length;
  for (let i = 0; i < values.length; i++) sizeBytes += values[i]!.length;
  return sizeBytes <= batchedBytesMax;
}

/** Returns where it ends. */
export function putBatched(
  bytes: Buffer,
  from: number,
  { code, flags, keys, numbers, values }: Operation,
): number {
  const numberCount = takesNumbers[code] ? numbers.length : 0;
  bytes[from] = code;
  bytes[from + 1] = flags;
  bytes[from + 2] = numberCount;
  bytes[from + 3] = values.length;
  let at = from + 4;
  for (let i = 0; i < numberCount; i++) at = bytes.writeDoubleBE(numbers[i]!, at);
  at = putSpan(bytes, at, keys[0]!);
  for (let i = 0; i < values.length; i++) at = putSpan(bytes, at, values[i]!);
  return at;
}

function putSpan(bytes: Buffer, at: number, span: Span): number {
  const { length } = span;
  bytes[at] = length >> 8;
  bytes[at + 1] = length;
  copyBytes(span.bytes, span.from, span.to, bytes, at + 2);
  return at + 2 + length;
}

/** Where the key or value whose length is at `at` ends. */
export function spanEnd(bytes: Buffer, at: number): number {
  const end = at + 2 + ((bytes[at]! << 8) | bytes[at + 1]!);
  if (end > bytes.length) throw new RangeError("truncated write in a batch");
  return end;
}

/** Spans of `bytes`. */
export function batchedAt(bytes: Buffer, from: number): Operation {
  const numbers: number[] = [];
  const values: Span[] = [];
  let at = from + 4;
  for (; numbers.length < bytes[from + 2]!; at += 8) numbers.push(bytes.readDoubleBE(at));
  const key = new Key().of(bytes, at + 2, spanEnd(bytes, at));
  for (at = key.to; values.length < bytes[from + 3]!; at = spanEnd(bytes, at)) {
    values.push(new Span().of(bytes, at + 2, spanEnd(bytes, at)));
  }
  return { code: bytes[from] as Code, keys: [key], values, numbers, flags: bytes[from + 1]! };
}

/** A Buffer is the answer to a single request. */
export function encodeOutcomes(outcomes: readonly (Result | Buffer)[]): Buffer {
  let sizeBytes = 4 * outcomes.length;
  for (const outcome of outcomes) {
    if (codeOf(outcome) <= Outcome.result)
      sizeBytes += 4 + (Buffer.isBuffer(outcome) ? outcome.length : resultSizeBytes(outcome));
  }
  const reply = Buffer.allocUnsafe(sizeBytes);
  let at = 0;
  for (const outcome of outcomes) {
    const code = codeOf(outcome);
    at = reply.writeInt32BE(code, at);
    if (code > Outcome.result) continue;
    const end = Buffer.isBuffer(outcome)
      ? at + 4 + outcome.copy(reply, at + 4)
      : putResult(reply, at + 4, outcome);
    reply.writeUInt32BE(end - at - 4, at);
    at = end;
  }
  return reply;
}

function codeOf(outcome: Result | Buffer): number {
  if (outcome === ok) return Outcome.ok;
  if (outcome === null) return Outcome.null;
  if (typeof outcome === "number" && outcome >= 0 && outcome < 2 ** 31) return outcome;
  return Buffer.isBuffer(outcome) ? Outcome.answer : Outcome.result;
}
