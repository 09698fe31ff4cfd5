/** Commands on strings. */

import { fromNow } from "../../../engine/keyspace/expiry.ts";
import { Code, type Operation, ofKey, operation, setOf } from "../../../engine/keyspace/operation.ts";
import { boundedNumber, deltaOf, SetFlag } from "../../../engine/operations/types/strings.ts";
import { integerMin, integerOf, smallIntegerAt } from "../../../storage/integer.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { eachKey } from "../../execution/each-key.ts";
import { executeOnKeys, fitsOneOperation, operationOnKeys } from "../../execution/multi-key.ts";
import { forEachKey } from "../../execution/operation-list.ts";
import { executePlan, type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { writeValues } from "../../execution/write-result.ts";
import { keyAt, keysFrom } from "../../registry/command-metadata.ts";
import {
  expiryOf,
  floatOf,
  notAFloat,
  notAnInteger,
  numberOf,
  syntaxError,
  wordOf,
} from "../../resp/numbers.ts";
import { mgetOr } from "./mget.ts";

/** The unit of each expiry option, and whether its argument is a TTL rather than a timestamp. */
const expiryOptions: Readonly<Record<string, readonly [unitMs: 1 | 1_000, isFromNow: boolean]>> = {
  EX: [1_000, true],
  PX: [1, true],
  EXAT: [1_000, false],
  PXAT: [1, false],
};

/** Parses an expiry, which must be positive. Returns an error message if it is invalid. */
function positiveExpiry(
  bytes: Buffer,
  [unitMs, isFromNow]: readonly [1 | 1_000, boolean],
  command: string,
  nowMs: number,
): number | string {
  const amount = integerOf(bytes);
  if (amount === undefined) return notAnInteger;
  const expiresAtMs = amount <= 0n ? undefined : expiryOf(amount, unitMs, isFromNow, nowMs);
  return expiresAtMs ?? `ERR invalid expire time in '${command}' command`;
}

/**
 * An unparsed expiry option. The same option may be repeated and the last one wins, but different ones can't
 * be mixed.
 */
interface GivenExpiry {
  readonly word: string;
  readonly bytes: Buffer;
}

const set: Planner = (args, nowMs) => {
  let flags = 0;
  let expiry: GivenExpiry | undefined;
  for (let i = 3; i < args.length; i++) {
    const word = wordOf(args[i]);
    const next = args[i + 1];
    if (word === "NX" && (flags & SetFlag.ifPresent) === 0) flags |= SetFlag.ifAbsent;
    else if (word === "XX" && (flags & SetFlag.ifAbsent) === 0) flags |= SetFlag.ifPresent;
    else if (word === "GET") flags |= SetFlag.get;
    else if (word === "KEEPTTL" && expiry === undefined) flags |= SetFlag.keepExpiry;
    else if (mayFollow(expiry, word, next) && (flags & SetFlag.keepExpiry) === 0) {
      expiry = { word, bytes: next! };
      i++;
    } else return syntaxError;
  }
  const expiresAtMs =
    expiry === undefined ? 0 : positiveExpiry(expiry.bytes, expiryOptions[expiry.word]!, "set", nowMs);
  if (typeof expiresAtMs === "string") return expiresAtMs;
  return planOfOne(setOf(args[1]!, args[2]!, expiresAtMs, flags));
};

function mayFollow(before: GivenExpiry | undefined, word: string, next: Buffer | undefined): boolean {
  const isExpiry = expiryOptions[word] !== undefined && next !== undefined;
  return isExpiry && (before === undefined || before.word === word);
}

const setWithTtl =
  (command: string, unitMs: 1 | 1_000): Planner =>
  ([, key, ttl, value], nowMs) => {
    const expiresAtMs = positiveExpiry(ttl!, [unitMs, true], command, nowMs);
    return typeof expiresAtMs === "string" ? expiresAtMs : planOfOne(setOf(key!, value!, expiresAtMs));
  };

const getex: Planner = (args, nowMs) => {
  const key = args[1]!;
  let expiry: GivenExpiry | undefined;
  let persists = false;
  for (let i = 2; i < args.length; i++) {
    const word = wordOf(args[i]);
    const next = args[i + 1];
    if (word === "PERSIST" && expiry === undefined) persists = true;
    else if (!persists && mayFollow(expiry, word, next)) {
      expiry = { word, bytes: next! };
      i++;
    } else return syntaxError;
  }
  const expireAt = (at: number): Operation => operation(Code.getExpire, [key], { expiry: at });
  if (persists) return planOfOne(expireAt(0));
  if (expiry === undefined) return planOfOne(ofKey(Code.get, key));
  const expiresAtMs = positiveExpiry(expiry.bytes, expiryOptions[expiry.word]!, "getex", nowMs);
  if (typeof expiresAtMs === "number") return planOfOne(expireAt(expiresAtMs));
  // As in Redis, the key is checked before the expiry.
  return planOfOne(ofKey(Code.get, key), (out, found) =>
    found === null ? out.null() : out.error(expiresAtMs),
  );
};

const add =
  (sign: 1n | -1n): Planner =>
  ([, key, by]) => {
    const small = by === undefined ? 1 : smallIntegerAt(by, 0, by.length);
    // Subtracting from 0, unlike negating, never yields -0.
    if (!Number.isNaN(small))
      return planOfOne(operation(Code.add, [key!], { delta: sign === 1n ? small : 0 - small }));
    const delta = integerOf(by!);
    if (delta === undefined) return notAnInteger;
    if (sign === -1n && delta === integerMin) return "ERR decrement would overflow";
    return planOfOne(operation(Code.add, [key!], deltaOf(sign * delta)));
  };

const mset: Planner = (args) => {
  if (args.length % 2 === 0) return "ERR wrong number of arguments for 'mset' command";
  return fitsOneOperation(args, 2) ? planOfOne(operationOnKeys(Code.setEach, args, 2)) : undefined;
};

const msetAcrossPartitions = (call: Call): void =>
  executeOnKeys(call, Code.setEach, 2, (error) => (error === undefined ? call.ok() : call.fail(error)));

const msetnx: Planner = (args) => {
  if (args.length % 2 === 0) return "ERR wrong number of arguments for 'msetnx' command";
  return fitsOneOperation(args, 2) ? planOfOne(operationOnKeys(Code.setAll, args, 2)) : undefined;
};

/** For keys in several slots: checks that none of them exists, and then sets them. */
function msetnxAcrossPartitions(call: Call): void {
  executeOnKeys(call, Code.exists, 2, (error, count) => {
    if (error !== undefined) call.fail(error);
    else if (count > 0) call.integer(0);
    else
      executeOnKeys(call, Code.setEach, 2, (failed) =>
        failed === undefined ? call.integer(1) : call.fail(failed),
      );
  });
}

const getrange: Planner = ([, key, from, to]) => {
  const [first, last] = [numberOf(from!), numberOf(to!)];
  if (first === undefined || last === undefined) return notAnInteger;
  return planOfOne(operation(Code.getRange, [key!], { first, last }));
};

const setrange: Planner = ([, key, offset, value]) => {
  const place = numberOf(offset!);
  if (place === undefined) return notAnInteger;
  if (place < 0) return "ERR offset is out of range";
  return planOfOne(operation(Code.setRange, [key!], { offset: boundedNumber(place), value: value! }));
};

const mget: Planner = (args) => ({
  operations: forEachKey(args, (key) => ofKey(Code.get, key)),
  reply: "values",
});

export const stringCommands = defineCommands("string", {
  get: {
    summary: "Reads a string",
    since: "1.0.0",
    arity: 2,
    flags: "readonly fast",
    categories: "read string fast",
    keys: [keyAt(1, "RO access")],
    plan: ([, key]) => planOfOne(ofKey(Code.get, key!)),
    decoder: { code: Code.get },
  },
  set: {
    summary: "Writes a string, optionally with a TTL or a condition",
    since: "1.0.0",
    arity: -3,
    flags: "write denyoom",
    categories: "write string slow",
    keys: [keyAt(1, "RW access update variable_flags")],
    plan: set,
    decoder: { code: Code.set, values: 1, takesTtl: true },
  },
  setex: {
    summary: "Writes a string with a TTL in seconds",
    since: "2.0.0",
    arity: 4,
    flags: "write denyoom",
    categories: "write string slow",
    keys: [keyAt(1, "OW update")],
    plan: setWithTtl("setex", 1_000),
    decoder: { code: Code.set, values: 1, hasAmount: true, sign: fromNow(1_000) },
  },
  psetex: {
    summary: "Writes a string with a TTL in milliseconds",
    since: "2.6.0",
    arity: 4,
    flags: "write denyoom",
    categories: "write string slow",
    keys: [keyAt(1, "OW update")],
    plan: setWithTtl("psetex", 1),
    decoder: { code: Code.set, values: 1, hasAmount: true, sign: fromNow(1) },
  },
  setnx: {
    summary: "Writes a string unless the key is present",
    since: "1.0.0",
    arity: 3,
    flags: "write denyoom fast",
    categories: "write string fast",
    keys: [keyAt(1, "OW insert")],
    plan: ([, key, value]) =>
      planOfOne(setOf(key!, value!, 0, SetFlag.ifAbsent), (out, result) =>
        out.integer(result === null ? 0 : 1),
      ),
  },
  getset: {
    summary: "Writes a string and replies with the previous value",
    since: "1.0.0",
    arity: 3,
    flags: "write denyoom fast",
    categories: "write string fast",
    keys: [keyAt(1, "RW access update")],
    plan: ([, key, value]) => planOfOne(setOf(key!, value!, 0, SetFlag.get)),
  },
  getdel: {
    summary: "Reads a string and removes it atomically",
    since: "6.2.0",
    arity: 2,
    flags: "write fast",
    categories: "write string fast",
    keys: [keyAt(1, "RW access delete")],
    plan: ([, key]) => planOfOne(operation(Code.getDelete, [key!], {})),
  },
  getex: {
    summary: "Reads a string and can change or clear its TTL",
    since: "6.2.0",
    arity: -2,
    flags: "write fast",
    categories: "write string fast",
    keys: [keyAt(1, "RW access update")],
    plan: getex,
  },
  mget: {
    summary: "Reads several strings",
    since: "1.0.0",
    arity: -2,
    flags: "readonly fast",
    categories: "read string fast",
    tips: "request_policy:multi_shard",
    keys: [keysFrom(1, "RO access")],
    plan: mget,
    handle: mgetOr(
      eachKey({ code: Code.get, reply: writeValues, otherwise: (call) => executePlan(call, mget) }),
    ),
    decoder: { code: Code.get, repeats: true },
  },
  mset: {
    summary: "Writes several strings",
    since: "1.0.1",
    arity: -3,
    flags: "write denyoom",
    categories: "write string slow",
    tips: "request_policy:multi_shard response_policy:all_succeeded",
    keys: [keysFrom(1, "OW update", 2)],
    plan: mset,
    across: msetAcrossPartitions,
    isolation: "bulk",
    decoder: { code: Code.set, values: 1, repeats: true },
  },
  msetnx: {
    summary: "Writes several strings unless any of the keys is present",
    since: "1.0.1",
    arity: -3,
    flags: "write denyoom",
    categories: "write string slow",
    tips: "request_policy:multi_shard response_policy:agg_min",
    keys: [keysFrom(1, "OW insert", 2)],
    runsAlone: true,
    plan: msetnx,
    across: msetnxAcrossPartitions,
  },
  append: {
    summary: "Appends to a string and replies with the new length",
    since: "2.0.0",
    arity: 3,
    flags: "write denyoom fast",
    categories: "write string fast",
    keys: [keyAt(1, "RW insert")],
    plan: ([, key, tail]) => planOfOne(operation(Code.append, [key!], { value: tail! })),
  },
  strlen: {
    summary: "Measures a string in bytes",
    since: "2.2.0",
    arity: 2,
    flags: "readonly fast",
    categories: "read string fast",
    keys: [keyAt(1, "RO")],
    plan: ([, key]) => planOfOne(ofKey(Code.length, key!)),
  },
  getrange: {
    summary: "Reads the bytes of a string between two offsets",
    since: "2.4.0",
    arity: 4,
    flags: "readonly",
    categories: "read string slow",
    keys: [keyAt(1, "RO access")],
    plan: getrange,
  },
  substr: {
    summary: "Older name of GETRANGE",
    since: "1.0.0",
    arity: 4,
    flags: "readonly",
    categories: "read string slow",
    keys: [keyAt(1, "RO access")],
    plan: getrange,
  },
  setrange: {
    summary: "Writes bytes into a string at a position, padding with zeros",
    since: "2.2.0",
    arity: 4,
    flags: "write denyoom",
    categories: "write string slow",
    keys: [keyAt(1, "RW update")],
    plan: setrange,
  },
  incr: {
    summary: "Adds 1 to a counter",
    since: "1.0.0",
    arity: 2,
    flags: "write denyoom fast",
    categories: "write string fast",
    keys: [keyAt(1, "RW access update")],
    plan: add(1n),
    decoder: { code: Code.add, sign: 1 },
  },
  decr: {
    summary: "Subtracts 1 from a counter",
    since: "1.0.0",
    arity: 2,
    flags: "write denyoom fast",
    categories: "write string fast",
    keys: [keyAt(1, "RW access update")],
    plan: add(-1n),
    decoder: { code: Code.add, sign: -1 },
  },
  incrby: {
    summary: "Adds an integer to a counter",
    since: "1.0.0",
    arity: 3,
    flags: "write denyoom fast",
    categories: "write string fast",
    keys: [keyAt(1, "RW access update")],
    plan: add(1n),
    decoder: { code: Code.add, sign: 1, hasAmount: true },
  },
  decrby: {
    summary: "Subtracts an integer from a counter",
    since: "1.0.0",
    arity: 3,
    flags: "write denyoom fast",
    categories: "write string fast",
    keys: [keyAt(1, "RW access update")],
    plan: add(-1n),
    decoder: { code: Code.add, sign: -1, hasAmount: true },
  },
  incrbyfloat: {
    summary: "Adds a decimal number to a counter",
    since: "2.6.0",
    arity: 3,
    flags: "write denyoom fast",
    categories: "write string fast",
    keys: [keyAt(1, "RW access update")],
    plan: ([, key, by]) => {
      if (!Number.isNaN(floatOf(by!))) return planOfOne(operation(Code.addFloat, [key!], { delta: by! }));
      // As in Redis, the key's type is checked before the increment.
      return planOfOne(ofKey(Code.length, key!), (out) => out.error(notAFloat));
    },
  },
});
