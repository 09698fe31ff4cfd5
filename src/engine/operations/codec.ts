/** The wire encoding of an atomic batch's operations. All integers are big-endian. */
import { unknownRequest } from "../../peers/framing/frames.ts";
import { copyBytes, Key, Span } from "../../storage/span.ts";
import { At } from "../arguments/fields.ts";
import type { Code, Operation } from "../keyspace/operation.ts";
import { operationTable } from "./table.ts";
import { deltaOf, integerBytes } from "./types/strings.ts";

/** Flags in the first byte. */
const changesFlag = 1;
const addsFlag = 2;

const headerBytes = 5;
const operationBytes = 9;

/** The number of bytes that {@link putOperations} writes. */
export function operationsSizeBytes(operations: readonly Operation[]): number {
  let sizeBytes = headerBytes;
  for (const operation of operations) {
    sizeBytes += operationBytes;
    for (const key of operation.keys) sizeBytes += 4 + key.length;
    for (const { length } of operation.values) sizeBytes += 4 + length;
    const form = formOf(operation);
    // An `i` argument is held as either a number or a value; both have the same encoded size.
    if (form !== "i") sizeBytes += 12 * operation.numbers.length + (form.includes("f") ? 5 : 0);
    else if (operation.values.length === 0) sizeBytes += 12;
  }
  return sizeBytes;
}

/**
 * Writes u8 flags and the u32 operation count. Each operation is a u8 code, u32 key count and u32 argument
 * count, followed by each key and argument as a u32 length and bytes. Returns the end offset.
 */
export function putOperations(bytes: Buffer, from: number, operations: readonly Operation[]): number {
  bytes[from] = flagsOf(operations);
  let at = bytes.writeUInt32BE(operations.length, from + 1);
  for (const operation of operations) {
    const { code, keys } = operation;
    const form = formOf(operation);
    const count = countOf(operation, form);
    bytes[at++] = code;
    at = bytes.writeUInt32BE(keys.length, at);
    at = bytes.writeUInt32BE(count, at);
    for (const key of keys) at = putSpan(bytes, at, key);
    let [numbers, values] = [0, 0];
    for (let i = 0; i < count; i++) {
      const letter = letterAt(form, i);
      if (letter === "v") at = putSpan(bytes, at, operation.values[values++]!);
      else if (letter === "n")
        at = bytes.writeDoubleBE(operation.numbers[numbers++]!, bytes.writeUInt32BE(8, at));
      else if (letter === "f") at = bytes.writeUInt8(operation.flags, bytes.writeUInt32BE(1, at));
      else at = putSpan(bytes, at, deltaSpan(operation));
    }
  }
  return at;
}

function flagsOf(operations: readonly Operation[]): number {
  let flags = 0;
  for (const { code } of operations) {
    const may = operationTable[code]?.may;
    if (may === "add") return changesFlag | addsFlag;
    if (may === "free") flags = changesFlag;
  }
  return flags;
}

function formOf({ code, flags }: Operation): string {
  const { form } = operationTable[code]!;
  return form.endsWith("o") ? form.slice(0, -1) + (flags === 0 ? "" : "f") : form;
}

function letterAt(form: string, i: number): string {
  return form[Math.min(i, form.length - 1)] ?? "v";
}

function countOf({ numbers, values }: Operation, form: string): number {
  return form === "i" ? 1 : numbers.length + values.length + (form.includes("f") ? 1 : 0);
}

function deltaSpan({ numbers, values }: Operation): Span {
  return values[At.add.largeDelta] ?? new Span().of(integerBytes(BigInt(numbers[At.add.delta]!)));
}

function putSpan(bytes: Buffer, at: number, span: Span): number {
  const from = bytes.writeUInt32BE(span.length, at);
  copyBytes(span.bytes, span.from, span.to, bytes, from);
  return from + span.length;
}

/**
 * Decodes the output of {@link putOperations} as views into `bytes`. Throws a RangeError if an operation is
 * truncated, and METHOD_UNKNOWN if one comes from a later release, in which case none may be executed.
 */
export function decodeOperations(bytes: Buffer): Operation[] {
  const count = bytes.readUInt32BE(1);
  let at = headerBytes;
  const take = <S extends Span>(span: S): S => {
    const from = at + 4;
    const end = from + bytes.readUInt32BE(at);
    if (end > bytes.length) throw new RangeError("truncated operation in a batch");
    at = end;
    return span.of(bytes, from, end);
  };
  const operations: Operation[] = [];
  for (let i = 0; i < count; i++) {
    const code = bytes.readUInt8(at) as Code;
    if (operationTable[code] === undefined) throw unknownRequest("this node");
    const keyCount = bytes.readUInt32BE(at + 1);
    const argumentCount = bytes.readUInt32BE(at + 5);
    at += operationBytes;
    const keys: Key[] = [];
    for (let k = 0; k < keyCount; k++) keys.push(take(new Key()));
    const args: Span[] = [];
    for (let a = 0; a < argumentCount; a++) args.push(take(new Span()));
    operations.push(fromArguments(code, keys, args));
  }
  return operations;
}

function fromArguments(code: Code, keys: Key[], args: readonly Span[]): Operation {
  const { form } = operationTable[code]!;
  const numbers: number[] = [];
  const values: Span[] = [];
  let flags = 0;
  for (const [i, arg] of args.entries()) {
    const letter = letterAt(form, i);
    if (letter === "v") values.push(arg);
    else if (letter === "n") numbers.push(arg.buffer.readDoubleBE(0));
    else if (letter === "f" || letter === "o") flags = arg.buffer.readUInt8(0);
    else {
      const { delta, largeDelta } = deltaOf(arg.buffer.readBigInt64BE(0));
      numbers.push(delta);
      if (largeDelta !== undefined) values.push(arg);
    }
  }
  return { code, keys, values, numbers, flags };
}
