/** Commands on ranges of sorted sets: by rank, by score or by name. */

import { At } from "../../../engine/arguments/fields.ts";
import {
  type ArgumentsOf,
  Code,
  type CodeOf,
  layouts,
  operation,
} from "../../../engine/keyspace/operation.ts";
import { packedIn, RangeFlag } from "../../../engine/operations/types/sorted-ranges.ts";
import { Type } from "../../../storage/extension.ts";
import { integerOf, smallIntegerAt } from "../../../storage/integer.ts";
import type { Span } from "../../../storage/span.ts";
import { defineCommands, type OperationDecoder } from "../../execution/command-definition.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { countedKeys, keyAt } from "../../registry/command-metadata.ts";
import { floatOf, notAnInteger, numberOf, syntaxError, wordOf } from "../../resp/numbers.ts";
import type { ReplyWriter } from "../../resp/writer.ts";
import { chunked, escalating, handlerOf } from "./chunked/chunked.ts";
import { popSorted, rangeRemovals, sortedPops, storeRange } from "./chunked/selections.ts";
import { writeMembers } from "./collections.ts";
import { multiPop } from "./multi-pop.ts";

const { byScore, byName, reverse, count: counted } = RangeFlag;
const notFloats = "ERR min or max is not a float";
const notNames = "ERR min or max not valid string range item";

interface Limit {
  readonly offset: number;
  readonly count: number;
}
const noLimit: Limit = { offset: 0, count: -1 };

/** Returns an error message if a bound is invalid. */
function boundsOf(
  min: Buffer,
  max: Buffer,
  flags: number,
  { offset, count } = noLimit,
): ArgumentsOf<typeof Code.sortedRange> | string {
  if ((flags & byName) !== 0) {
    const isBound = (bytes: Buffer): boolean => /^([[(]|[-+]$)/s.test(bytes.toString("latin1"));
    return isBound(min) && isBound(max)
      ? { flags, min: 0, max: 0, offset, count, minName: min, maxName: max }
      : notNames;
  }
  if ((flags & byScore) !== 0) {
    const [low, isAbove] = scoreOf(min);
    const [high, isBelow] = scoreOf(max);
    if (Number.isNaN(low) || Number.isNaN(high)) return notFloats;
    const without = (isAbove ? RangeFlag.aboveMin : 0) | (isBelow ? RangeFlag.belowMax : 0);
    return { flags: flags | without, min: low, max: high, offset, count };
  }
  const [first, last] = [numberOf(min), numberOf(max)];
  if (first === undefined || last === undefined) return notAnInteger;
  return { flags, min: first, max: last, offset, count };
}

/** Parses a score bound. Returns the score (NaN if invalid) and whether the bound is exclusive. */
function scoreOf(bytes: Buffer): [score: number, isLeftOut: boolean] {
  const isExclusive = bytes[0] === 0x28;
  const score = isExclusive ? bytes.subarray(1) : bytes;
  // As in Redis, an empty string is 0.
  return [score.length === 0 ? 0 : floatOf(score), isExclusive];
}

/** `kind` and `direction` are the flags that the command's name implies, or -1 if its options choose them. */
function range(kind: number, direction: number, isStored = false): Planner {
  return (args) => {
    const from = isStored ? 3 : 2;
    const asked = optionsOf(args, from + 2, kind, direction, isStored);
    if (typeof asked === "string") return asked;
    const { flags, limit, withScores } = asked;
    const isSwapped = (flags & reverse) !== 0 && (flags & (byScore | byName)) !== 0;
    const [min, max] = isSwapped ? [args[from + 1]!, args[from]!] : [args[from]!, args[from + 1]!];
    const given = boundsOf(min, max, flags, limit);
    if (typeof given === "string") return given;
    if (isStored) return planOfOne(operation(Code.storeSortedRange, args.slice(1, 3), given));
    return planOfOne(operation(Code.sortedRange, [args[1]!], given), (out, result) =>
      writeRange(out, result, (flags & reverse) !== 0, withScores),
    );
  };
}

/** A range of ranks without options. */
function rankDecoder(flags: number): OperationDecoder<Span | number> {
  return {
    operation(key, request) {
      if (request.argc !== 4) return undefined;
      const first = smallIntegerAt(request.buffer, request.from(2), request.to(2));
      const last = smallIntegerAt(request.buffer, request.from(3), request.to(3));
      if (Number.isNaN(first + last)) return undefined;
      // Filled by position, because `operation` would look up each name on this hot path.
      const numbers = new Array<number>(layouts[Code.sortedRange]!.numbers.length);
      numbers[At.sortedRange.min] = first;
      numbers[At.sortedRange.max] = last;
      numbers[At.sortedRange.offset] = noLimit.offset;
      numbers[At.sortedRange.count] = noLimit.count;
      return { code: Code.sortedRange, keys: [key], values: [], numbers, flags };
    },
    reply: (out, result) => writeRange(out, result, flags === reverse, false),
  };
}

function writeRange(out: ReplyWriter, members: Span | number, isReverse: boolean, withScores: boolean): void {
  const part = withScores ? "both" : "name";
  writeMembers(out, packedIn(members), Type.sortedSet, part, withScores ? "pairs" : "array", isReverse);
}

interface RangeOptions {
  readonly flags: number;
  readonly limit: Limit;
  readonly withScores: boolean;
}

function optionsOf(
  args: readonly Buffer[],
  first: number,
  kind: number,
  direction: number,
  isStored: boolean,
): RangeOptions | string {
  let flags = Math.max(kind, 0) | Math.max(direction, 0);
  let [hasKind, hasDirection, withScores] = [kind >= 0, direction >= 0, false];
  let limit = noLimit;
  for (let i = first; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (word === "WITHSCORES" && !isStored) withScores = true;
    else if (word === "LIMIT" && i + 2 < args.length) {
      const [offset, count] = [numberOf(args[i + 1]!), numberOf(args[i + 2]!)];
      if (offset === undefined || count === undefined) return notAnInteger;
      limit = { offset, count };
      i += 2;
    } else if (word === "REV" && !hasDirection) {
      flags |= reverse;
      hasDirection = true;
    } else if ((word === "BYLEX" || word === "BYSCORE") && !hasKind) {
      flags |= word === "BYLEX" ? byName : byScore;
      hasKind = true;
    } else return syntaxError;
  }
  const isByRank = (flags & (byScore | byName)) === 0;
  if (limit.count !== -1 && isByRank) {
    return "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX";
  }
  if (withScores && (flags & byName) !== 0) {
    return "ERR syntax error, WITHSCORES not supported in combination with BYLEX";
  }
  return { flags, limit: isByRank ? noLimit : limit, withScores };
}

/** Bounds follow the key; the reply is a number. */
function between(code: CodeOf<"sortedRange" | "sortedTake">, kind: number): Planner {
  return ([, key, min, max]) => {
    const given = boundsOf(min!, max!, kind | counted);
    return typeof given === "string" ? given : planOfOne(operation(code, [key!], given));
  };
}

function pop(direction: number): Planner {
  return (args) => {
    const [, key, text] = args;
    if (args.length > 3) return syntaxError;
    const given = text === undefined ? 1n : integerOf(text);
    if (given === undefined || given < 0n) return "ERR value is out of range, must be positive";
    // For a count of 0, use an end rank that selects nothing: -1 would mean the last member.
    const last = given === 0n ? -Number.MAX_SAFE_INTEGER : Number(given) - 1;
    const take = operation(Code.sortedTake, [key!], { flags: direction, min: 0, max: last, ...noLimit });
    return planOfOne(take, (out, result) => {
      const header = text === undefined ? "array" : "pairs";
      writeMembers(out, packedIn(result), Type.sortedSet, "both", header, direction === reverse);
    });
  };
}

const popOfMany = multiPop({
  code: Code.sortedPop,
  inChunks: popSorted,
  ends: { MIN: 0, MAX: reverse },
  write: (out, members, direction) =>
    writeMembers(out, members, Type.sortedSet, "both", "nested", direction === reverse),
});

const storedRange = range(-1, -1, true);

const storeInPartition: Planner = (args, nowMs, ring, runtime) => {
  const plan = storedRange(args, nowMs, ring, runtime);
  if (typeof plan !== "object") return plan;
  return ring.partitionFor(args[1]!) === ring.partitionFor(args[2]!) ? escalating(plan) : undefined;
};

export const sortedRangeCommands = defineCommands("sorted-set", {
  zrange: {
    summary: "Reads the members in a rank, score or lexicographic range",
    since: "1.2.0",
    arity: -4,
    flags: "readonly",
    categories: "read sortedset slow",
    keys: [keyAt(1, "RO access")],
    plan: range(-1, -1),
    decoder: rankDecoder(0),
  },
  zrevrange: {
    summary: "Reads the members between two ranks, in descending order",
    since: "1.2.0",
    arity: -4,
    flags: "readonly",
    categories: "read sortedset slow",
    keys: [keyAt(1, "RO access")],
    plan: range(0, reverse),
    decoder: rankDecoder(reverse),
  },
  zrangebyscore: {
    summary: "Reads the members between two scores",
    since: "1.0.5",
    arity: -4,
    flags: "readonly",
    categories: "read sortedset slow",
    keys: [keyAt(1, "RO access")],
    plan: range(byScore, 0),
  },
  zrevrangebyscore: {
    summary: "Like ZRANGEBYSCORE, in descending order",
    since: "2.2.0",
    arity: -4,
    flags: "readonly",
    categories: "read sortedset slow",
    keys: [keyAt(1, "RO access")],
    plan: range(byScore, reverse),
  },
  zrangebylex: {
    summary: "Reads the members in a lexicographic range",
    since: "2.8.9",
    arity: -4,
    flags: "readonly",
    categories: "read sortedset slow",
    keys: [keyAt(1, "RO access")],
    plan: range(byName, 0),
  },
  zrevrangebylex: {
    summary: "Like ZRANGEBYLEX, in descending order",
    since: "2.8.9",
    arity: -4,
    flags: "readonly",
    categories: "read sortedset slow",
    keys: [keyAt(1, "RO access")],
    plan: range(byName, reverse),
  },
  zrangestore: {
    summary: "Like ZRANGE, but writes the result to a key",
    since: "6.2.0",
    arity: -5,
    flags: "write denyoom",
    categories: "write sortedset slow",
    keys: [keyAt(1, "OW update"), keyAt(2, "RO access")],
    runsAlone: true,
    plan: storeInPartition,
    across: handlerOf(storedRange, storeRange),
  },
  zcount: {
    summary: "Counts the members between two scores",
    since: "2.0.0",
    arity: 4,
    flags: "readonly fast",
    categories: "read sortedset fast",
    keys: [keyAt(1, "RO access")],
    plan: between(Code.sortedRange, byScore),
  },
  zlexcount: {
    summary: "Counts the members in a lexicographic range",
    since: "2.8.9",
    arity: 4,
    flags: "readonly fast",
    categories: "read sortedset fast",
    keys: [keyAt(1, "RO access")],
    plan: between(Code.sortedRange, byName),
  },
  zremrangebyrank: {
    summary: "Removes the members between two ranks",
    since: "2.0.0",
    arity: 4,
    flags: "write",
    categories: "write sortedset slow",
    keys: [keyAt(1, "RW delete")],
    ...chunked(between(Code.sortedTake, 0), rangeRemovals),
  },
  zremrangebyscore: {
    summary: "Removes the members between two scores",
    since: "1.2.0",
    arity: 4,
    flags: "write",
    categories: "write sortedset slow",
    keys: [keyAt(1, "RW delete")],
    ...chunked(between(Code.sortedTake, byScore), rangeRemovals),
  },
  zremrangebylex: {
    summary: "Removes the members in a lexicographic range",
    since: "2.8.9",
    arity: 4,
    flags: "write",
    categories: "write sortedset slow",
    keys: [keyAt(1, "RW delete")],
    ...chunked(between(Code.sortedTake, byName), rangeRemovals),
  },
  zpopmin: {
    summary: "Pops the members with the lowest scores",
    since: "5.0.0",
    arity: -2,
    flags: "write fast",
    categories: "write sortedset fast",
    keys: [keyAt(1, "RW access delete")],
    ...chunked(pop(0), sortedPops),
  },
  zpopmax: {
    summary: "Pops the members with the highest scores",
    since: "5.0.0",
    arity: -2,
    flags: "write fast",
    categories: "write sortedset fast",
    keys: [keyAt(1, "RW access delete")],
    ...chunked(pop(reverse), sortedPops),
  },
  zmpop: {
    summary: "Pops members from the first non-empty sorted set of several",
    since: "7.0.0",
    arity: -4,
    flags: "write movablekeys",
    categories: "write sortedset slow",
    keys: [countedKeys(1, "RW access delete")],
    runsAlone: true,
    ...popOfMany,
  },
});
