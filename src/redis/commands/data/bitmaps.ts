/** Commands on the bits of strings. */

import { Code, operation } from "../../../engine/keyspace/operation.ts";
import {
  Action,
  encodeAccess,
  type FieldAccess,
  Overflow,
} from "../../../engine/operations/bitmaps/bit-fields.ts";
import { Logic } from "../../../engine/operations/bitmaps/bit-logic.ts";
import { BitFlag } from "../../../engine/operations/bitmaps/bit-ranges.ts";
import { integerOf } from "../../../storage/integer.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import type { Plan } from "../../execution/plan.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { keyAt, keysFrom } from "../../registry/command-metadata.ts";
import { notAnInteger, numberOf, syntaxError, wordOf } from "../../resp/numbers.ts";
import { bitCounts, bitSearches, combineBitmaps } from "./chunked/bitmaps.ts";
import { chunked, escalating, handlerOf, isOneOperation, variadic } from "./chunked/chunked.ts";

const badOffset = "ERR bit offset is not an integer or out of range";
const badType =
  "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
/** Redis's limit. Reads may go beyond the longest string. */
const offsetEnd = 2 ** 32;

const actions: Readonly<Record<string, number>> = {
  GET: Action.get,
  SET: Action.set,
  INCRBY: Action.increment,
};
const overflows: Readonly<Record<string, number>> = {
  WRAP: Overflow.wrap,
  SAT: Overflow.saturate,
  FAIL: Overflow.fail,
};
const logics: Readonly<Record<string, number>> = {
  AND: Logic.and,
  OR: Logic.or,
  XOR: Logic.xor,
  NOT: Logic.not,
};
const units: Readonly<Record<string, number>> = { BYTE: 0, BIT: BitFlag.inBits };

/** With `bits`, `#n` is the offset of the nth field of that width. */
function offsetOf(text: Buffer, bits?: number): number | undefined {
  const isIndex = bits !== undefined && text[0] === 0x23;
  const offset = (numberOf(isIndex ? text.subarray(1) : text) ?? -1) * (isIndex ? bits : 1);
  return offset >= 0 && offset < offsetEnd ? offset : undefined;
}

/** GETBIT and SETBIT. */
const oneBit: Planner = ([, key, at, bit]) => {
  const offset = offsetOf(at!);
  if (offset === undefined) return badOffset;
  const amount = bit === undefined ? 0n : integerOf(bit);
  if (amount !== 0n && amount !== 1n) return "ERR bit is not an integer or out of range";
  const [code, action] =
    bit === undefined ? [Code.getBitFields, Action.get] : [Code.setBitFields, Action.set];
  const access = encodeAccess({ action, overflow: Overflow.wrap, isSigned: false, bits: 1, offset, amount });
  return planOfOne(operation(code, [key!], { accesses: [access] }), (out, result) =>
    out.integer(Number((result as readonly bigint[])[0])),
  );
};

/** `args` holds the type, the offset and, for a write, the amount. */
function accessOf(
  action: number,
  overflow: number,
  [type, at, given]: readonly Buffer[],
): FieldAccess | string {
  const [, sign, width] = /^([iu])([1-9]\d?)$/.exec(type!.toString("latin1", 0, 4)) ?? [];
  const [isSigned, bits] = [sign === "i", Number(width)];
  if (!(bits <= (isSigned ? 64 : 63))) return badType;
  const offset = offsetOf(at!, bits);
  if (offset === undefined) return badOffset;
  const amount = given === undefined ? 0n : integerOf(given);
  return amount === undefined ? notAnInteger : { action, overflow, isSigned, bits, offset, amount };
}

function accessesOf(args: readonly Buffer[]): FieldAccess[] | string {
  const accesses: FieldAccess[] = [];
  let overflow: number | undefined = Overflow.wrap;
  for (let i = 2; i < args.length;) {
    const word = wordOf(args[i++]);
    if (word === "OVERFLOW" && i < args.length) {
      overflow = overflows[wordOf(args[i++])];
      if (overflow === undefined) return "ERR Invalid OVERFLOW type specified";
      continue;
    }
    const action = actions[word];
    const end = i + (action === Action.get ? 2 : 3);
    if (action === undefined || end > args.length) return syntaxError;
    const access = accessOf(action, overflow, args.slice(i, end));
    if (typeof access === "string") return access;
    accesses.push(access);
    i = end;
  }
  return accesses;
}

function bitFields(mayWrite: boolean): Planner {
  return (args) => {
    const accesses = accessesOf(args);
    if (typeof accesses === "string") return accesses;
    const writes = accesses.some(({ action }) => action !== Action.get);
    if (writes && !mayWrite) return "ERR BITFIELD_RO only supports the GET subcommand";
    const code = writes ? Code.setBitFields : Code.getBitFields;
    return planOfOne(operation(code, [args[1]!], { accesses: accesses.map(encodeAccess) }));
  };
}

const count: Planner = (args) => {
  if (args.length === 3 || args.length > 5) return syntaxError;
  const [, key, start, end, unit] = args;
  const [first, last] = start === undefined ? [0, -1] : [numberOf(start), numberOf(end!)];
  if (first === undefined || last === undefined) return notAnInteger;
  const flags = unit === undefined ? 0 : units[wordOf(unit)];
  if (flags === undefined) return syntaxError;
  return planOfOne(operation(Code.countBits, [key!], { flags, first, last }));
};

const position: Planner = (args) => {
  const [, key, wanted, start, end, unit] = args;
  const bit = numberOf(wanted!);
  if (bit === undefined) return notAnInteger;
  if (bit !== 0 && bit !== 1) return "ERR The bit argument must be 1 or 0.";
  if (args.length > 6) return syntaxError;
  const first = start === undefined ? 0 : numberOf(start);
  if (first === undefined) return notAnInteger;
  const inBits = unit === undefined ? 0 : units[wordOf(unit)];
  if (inBits === undefined) return syntaxError;
  const last = end === undefined ? -1 : numberOf(end);
  if (last === undefined) return notAnInteger;
  const flags = inBits | (bit === 1 ? BitFlag.one : 0) | (end === undefined ? 0 : BitFlag.hasEnd);
  return planOfOne(operation(Code.findBit, [key!], { flags, first, last }));
};

function combination([, name, ...keys]: readonly Buffer[]): Plan | string {
  const flags = logics[wordOf(name)];
  if (flags === undefined) return syntaxError;
  if (flags === Logic.not && keys.length !== 2)
    return "ERR BITOP NOT must be called with a single source key.";
  return planOfOne(operation(Code.combineBits, keys, { flags }));
}

export const bitmapCommands = defineCommands("bitmap", {
  setbit: {
    summary: "Writes one bit of a string and returns the old one",
    since: "2.2.0",
    arity: 4,
    flags: "write denyoom",
    categories: "write bitmap slow",
    keys: [keyAt(1, "RW access update")],
    plan: oneBit,
  },
  getbit: {
    summary: "Reads one bit of a string",
    since: "2.2.0",
    arity: 3,
    flags: "readonly fast",
    categories: "read bitmap fast",
    keys: [keyAt(1, "RO access")],
    plan: oneBit,
  },
  bitcount: {
    summary: "Counts the set bits in a string or a range of it",
    since: "2.6.0",
    arity: -2,
    flags: "readonly",
    categories: "read bitmap slow",
    keys: [keyAt(1, "RO access")],
    ...chunked(count, bitCounts),
  },
  bitpos: {
    summary: "Finds the first set or clear bit in a string or a range of it",
    since: "2.8.7",
    arity: -3,
    flags: "readonly",
    categories: "read bitmap slow",
    keys: [keyAt(1, "RO access")],
    ...chunked(position, bitSearches),
  },
  bitop: {
    summary: "Writes the AND, OR, XOR or NOT of strings to a key",
    since: "2.6.0",
    arity: -4,
    flags: "write denyoom",
    categories: "write bitmap slow",
    keys: [keyAt(2, "OW update"), keysFrom(3, "RO access")],
    runsAlone: true,
    plan: (args, _nowMs, ring) => {
      const plan = combination(args);
      if (typeof plan === "string") return plan;
      return isOneOperation(args.slice(2), ring) ? escalating(plan) : undefined;
    },
    across: handlerOf(combination, combineBitmaps),
  },
  bitfield: {
    summary: "Reads, writes and increments integers of any width within a string",
    since: "3.2.0",
    arity: -2,
    flags: "write denyoom",
    categories: "write bitmap slow",
    keys: [keyAt(1, "RW access update variable_flags")],
    ...variadic(bitFields(true)),
  },
  bitfield_ro: {
    summary: "Like BITFIELD, but only reads",
    since: "6.0.0",
    arity: -2,
    flags: "readonly fast",
    categories: "read bitmap fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(bitFields(false)),
  },
});
