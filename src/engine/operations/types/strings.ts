/** Operations on string values. Results and failures match the corresponding Redis commands. */

import { Type } from "../../../storage/extension.ts";
import { integerBytesMax, sumOf } from "../../../storage/integer.ts";
import { type Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { datedBytes } from "../../keyspace/entry.ts";
import { expiryAt } from "../../keyspace/expiry.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { expiresAtMsMax, noBytes, valueSizeBytesMax } from "../../keyspace/limits.ts";
import {
  type ArgumentsOf,
  beforeLoad,
  type Code,
  type Name,
  type Operation,
  onlyUnversioned,
  type ResultOf,
} from "../../keyspace/operation.ts";
import { existsForWrite, hasSchema } from "../../keyspace/reserved-tags.ts";
import type { Failure } from "../../results/result.ts";
import { ok, stringTooLong, wrongType } from "../../results/result.ts";
import { entryTuple } from "../../results/tuples.ts";
import { addDecimals, decimalBytesMax } from "./decimal.ts";

/** The implementation of the named operation. */
export type Execute<N extends Name> = (keyspace: Keyspace, operation: Operation) => ResultOf<N>;

/** Conditions and options of {@link set}. `dated` is as `Put.isDated` with `Put.isWithinSchema`, and can be combined only with `ifAbsent`. */
export const SetFlag = { ifAbsent: 1, ifPresent: 2, get: 4, keepExpiry: 8, dated: 16 } as const;

const notAnInteger: Failure = { failure: "ERR value is not an integer or out of range" };
const notAFloat: Failure = { failure: "ERR value is not a valid float" };

/** Returns the value, or null. */
export const get: Execute<"get"> = (keyspace, { keys, flags }) => {
  const value = keyspace.read(keys[0]!);
  if (keyspace.type !== Type.string) return wrongType;
  if (value === null && (flags & beforeLoad) !== 0) keyspace.misses--;
  return (flags & onlyUnversioned) !== 0 && keyspace.isVersioned ? null : value;
};

/** Returns the value and its TTL in milliseconds (0 for none), or null. */
export const entry: Execute<"entry"> = (keyspace, { keys }) => {
  const value = keyspace.read(keys[0]!);
  if (keyspace.type !== Type.string) return wrongType;
  return value === null ? null : entryTuple.encode({ value, ttlMs: keyspace.ttlMs });
};

/**
 * Flags: {@link SetFlag}. Returns OK, or null if a condition isn't met. With `SetFlag.get`, returns the
 * previous value.
 */
export const set: Execute<"set"> = (keyspace, { keys, values, numbers, flags }) => {
  const key = keys[0]!;
  const value = values[At.set.value]!;
  if (flags === 0) {
    keyspace.set(key, value, expiryAt(numbers[At.set.expiry]!, keyspace.nowMs));
    return ok;
  }
  if ((flags & SetFlag.dated) !== 0) {
    const before = (flags & SetFlag.ifAbsent) === 0 ? undefined : keyspace.peek(key);
    if (before !== undefined && existsForWrite(before, undefined)) return null;
    keyspace.setFlagged(
      key,
      datedBytes(Math.floor(keyspace.nowMs), value),
      expiryAt(numbers[At.set.expiry]!, keyspace.nowMs),
    );
    return ok;
  }
  const before = keyspace.peek(key);
  if ((flags & SetFlag.get) !== 0 && before !== undefined && before.type !== Type.string) return wrongType;
  const old = (flags & SetFlag.get) === 0 ? null : copyOf(before?.value);
  const missed =
    ((flags & SetFlag.ifAbsent) !== 0 && before !== undefined) ||
    ((flags & SetFlag.ifPresent) !== 0 && before === undefined);
  if (missed) return old;
  const keeps = (flags & SetFlag.keepExpiry) !== 0;
  keyspace.set(
    key,
    value,
    keeps ? (before?.expiresAtMs ?? 0) : expiryAt(numbers[At.set.expiry]!, keyspace.nowMs),
  );
  return (flags & SetFlag.get) === 0 ? ok : old;
};

/** Returns 1 if stored, else 0. */
export const compareAndSet: Execute<"compareAndSet"> = (keyspace, { keys, values, numbers }) => {
  const value = values[At.compareAndSet.value]!;
  const expected = values[At.compareAndSet.expected];
  const before = keyspace.peek(keys[0]!);
  const holds = expected === undefined ? before === undefined : before?.holds(expected.buffer) === true;
  if (!holds) return 0;
  keyspace.set(keys[0]!, value, expiryAt(numbers[At.compareAndSet.expiry]!, keyspace.nowMs));
  return 1;
};

/** Returns the deleted value, or null. With `schemaTag`, it keeps another version's entry, unless that is a loaded value. */
export const getDelete: Execute<"getDelete"> = (keyspace, { keys, values }) => {
  const schemaTag = values[At.getDelete.schemaTag]?.buffer;
  const entry = schemaTag && keyspace.peek(keys[0]!);
  if (
    entry?.extension.isLoaded === false &&
    !hasSchema(entry, schemaTag!.length === 0 ? undefined : schemaTag)
  )
    return null;
  const value = copyOf(keyspace.read(keys[0]!)?.buffer);
  if (keyspace.type !== Type.string) return wrongType;
  if (value !== null) keyspace.delete(keys[0]!);
  return value;
};

/** An expiry of 0 removes it. Returns the value, or null. */
export const getExpire: Execute<"getExpire"> = (keyspace, { keys, numbers }) => {
  const value = copyOf(keyspace.read(keys[0]!)?.buffer);
  if (keyspace.type !== Type.string) return wrongType;
  if (value === null) return null;
  const expiresAtMs = expiryAt(numbers[At.getExpire.expiry]!, keyspace.nowMs);
  if (expiresAtMs !== keyspace.peek(keys[0]!)!.expiresAtMs) keyspace.touch(keys[0]!, expiresAtMs);
  return value;
};

/** Returns the new length. */
export const append: Execute<"append"> = (keyspace, { keys, values }) => {
  const value = values[At.append.value]!;
  const length = keyspace.lookUp(keys[0]!) ? keyspace.valueBytes : undefined;
  if (keyspace.isOpaque) return wrongType;
  if ((length ?? 0) + value.length > valueSizeBytesMax) return stringTooLong;
  if (length !== undefined) return keyspace.patch(keys[0]!, length, 0, value);
  keyspace.set(keys[0]!, value, 0);
  return value.length;
};

export const length: Execute<"length"> = (keyspace, { keys }) => {
  if (!keyspace.lookUp(keys[0]!)) return 0;
  return keyspace.isOpaque ? wrongType : keyspace.valueBytes;
};

export const getRange: Execute<"getRange"> = (keyspace, { keys, numbers }) => {
  if (!keyspace.lookUp(keys[0]!)) return spanOf(noBytes);
  if (keyspace.isOpaque) return wrongType;
  const { from, to } = rangeOf(keyspace.valueBytes, numbers[At.getRange.first]!, numbers[At.getRange.last]!);
  return keyspace.part(from, to);
};

/** Converts the indexes of {@link getRange} to the half-open range `[from, to)` in a value of `size` bytes. */
export function rangeOf(size: number, first: number, last: number): { from: number; to: number } {
  if (first < 0 && last < 0 && first > last) return { from: 0, to: 0 };
  if (first < 0) first = Math.max(size + first, 0);
  if (last < 0) last = Math.max(size + last, 0);
  last = Math.min(last, size - 1);
  return first > last ? { from: 0, to: 0 } : { from: first, to: last + 1 };
}

/** The offset must not be negative. Returns the new length. */
export const setRange: Execute<"setRange"> = (keyspace, { keys, values, numbers }) => {
  const place = numbers[At.setRange.offset]!;
  const bytes = values[At.setRange.value]!;
  const before = keyspace.lookUp(keys[0]!) ? keyspace.valueBytes : undefined;
  if (keyspace.isOpaque) return wrongType;
  const length = before ?? 0;
  if (bytes.length === 0) return length;
  if (place + bytes.length > valueSizeBytesMax) return stringTooLong;
  if (before !== undefined && place <= length) {
    return keyspace.patch(keys[0]!, place, Math.min(bytes.length, length - place), bytes);
  }
  // Pad the gap with zeros.
  const added = Buffer.alloc(place - length + bytes.length);
  added.set(bytes.buffer, place - length);
  if (before !== undefined) return keyspace.patch(keys[0]!, length, 0, spanOf(added));
  keyspace.set(keys[0]!, spanOf(added), 0);
  return added.length;
};

/** Returns the sum. */
export const add: Execute<"add"> = (keyspace, { keys, values, numbers }) => {
  const large = values[At.add.largeDelta];
  if (large === undefined) {
    const sum = keyspace.addSmall(keys[0]!, numbers[At.add.delta]!);
    if (!Number.isNaN(sum)) return sum;
  }
  const delta = large?.buffer.readBigInt64BE(0) ?? BigInt(numbers[At.add.delta]!);
  const before = keyspace.peek(keys[0]!);
  if (before?.isOpaque === true) return wrongType;
  if ((before?.storedBytes ?? 0) > integerBytesMax) return notAnInteger;
  const sum = sumOf(before?.value, delta);
  if (typeof sum === "bigint") keyspace.setValue(keys[0]!, before, Buffer.from(`${sum}`, "latin1"));
  if (sum === "out-of-range") return { failure: "ERR increment or decrement would overflow" };
  return sum === "not-an-integer" ? notAnInteger : sum;
};

/** Builds the arguments of {@link add}. An increment of more than 15 digits is passed as an i64 value. */
export function deltaOf(delta: bigint): ArgumentsOf<typeof Code.add> {
  const number = Number(delta);
  return Math.abs(number) < 1e15 ? { delta: number } : { delta: 0, largeDelta: integerBytes(delta) };
}

export function integerBytes(value: bigint): Buffer {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeBigInt64BE(value, 0);
  return bytes;
}

/** `delta` is a decimal number. Returns the sum as a string. */
export const addFloat: Execute<"addFloat"> = (keyspace, { keys, values }) => {
  keyspace.lookUp(keys[0]!);
  const before = keyspace.peek(keys[0]!);
  if (before?.isOpaque === true) return wrongType;
  if ((before?.storedBytes ?? 0) > decimalBytesMax) return notAFloat;
  const sum = addDecimals(before?.value.toString("latin1") ?? "0", values[At.addFloat.delta]!.latin1);
  if (sum === undefined) return notAFloat;
  if (sum === "infinite") return { failure: "ERR increment would produce NaN or Infinity" };
  const value = Buffer.from(sum, "latin1");
  keyspace.setValue(keys[0]!, before, value);
  return spanOf(value);
};

export function copyOf(value: Uint8Array | undefined): Span | null {
  return value === undefined ? null : spanOf(Buffer.from(value));
}

/** Clamps a number to {@link expiresAtMsMax}, the largest that the wire accepts. */
export function boundedNumber(value: number): number {
  return Math.min(value, expiresAtMsMax);
}
