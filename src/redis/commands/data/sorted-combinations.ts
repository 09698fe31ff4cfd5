/** Unions, intersections and differences of sorted sets. */

import { Aggregate, Combination } from "../../../engine/operations/types/combine.ts";
import { Type } from "../../../storage/extension.ts";
import { integerOf } from "../../../storage/integer.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { countedKeys, keyAt } from "../../registry/command-metadata.ts";
import { floatOf, notAnInteger, syntaxError, wordOf } from "../../resp/numbers.ts";
import { type Combining, combining, type Read } from "./combining.ts";
import { cardinality } from "./sets.ts";

function read(command: string, kind: Combination, isStored: boolean): Read {
  return (args) => {
    const at = isStored ? 2 : 1;
    const count = integerOf(args[at]!);
    if (count === undefined) return notAnInteger;
    if (count < 1n) return `ERR at least 1 input key is needed for '${command}' command`;
    if (count > args.length - at - 1) return syntaxError;
    const end = at + 1 + Number(count);
    const asked = { kind, keys: args.slice(at + 1, end), ...(isStored && { to: args[1]! }) };
    const options = optionsOf(args, end, asked.keys.length, kind, isStored);
    if (typeof options === "string") return { ...asked, aggregate: Aggregate.sum, refusal: options };
    return { ...asked, ...options };
  };
}

interface Options extends Required<Pick<Combining, "weights" | "aggregate">> {
  readonly withScores: boolean;
}

function optionsOf(
  args: readonly Buffer[],
  from: number,
  count: number,
  kind: Combination,
  isStored: boolean,
): Options | string {
  let weights: number[] = [];
  let aggregate: Aggregate = Aggregate.sum;
  let withScores = false;
  const mayWeigh = kind !== Combination.difference;
  for (let i = from; i < args.length; i++) {
    const word = wordOf(args[i]);
    if (word === "WEIGHTS" && mayWeigh && i + count < args.length) {
      const given = args.slice(i + 1, i + 1 + count);
      weights = given.map(floatOf);
      if (weights.some(Number.isNaN)) return "ERR weight value is not a float";
      i += count;
    } else if (word === "AGGREGATE" && mayWeigh && i + 1 < args.length) {
      const how = aggregates[wordOf(args[++i])];
      if (how === undefined) return syntaxError;
      aggregate = how;
    } else if (word === "WITHSCORES" && !isStored) withScores = true;
    else return syntaxError;
  }
  return { weights, aggregate, withScores };
}

const aggregates: Readonly<Record<string, Aggregate>> = {
  SUM: Aggregate.sum,
  MIN: Aggregate.min,
  MAX: Aggregate.max,
};

const { union, intersection, difference } = Combination;

export const sortedCombinationCommands = defineCommands("sorted-set", {
  zunion: {
    summary: "Computes the members found in any of the sorted sets, combining scores",
    since: "6.2.0",
    arity: -3,
    flags: "readonly movablekeys",
    categories: "read sortedset slow",
    keys: [countedKeys(1, "RO access")],
    runsAlone: true,
    ...combining(read("zunion", union, false)),
    isolation: "reading",
  },
  zinter: {
    summary: "Computes the members that all the sorted sets share, combining scores",
    since: "6.2.0",
    arity: -3,
    flags: "readonly movablekeys",
    categories: "read sortedset slow",
    keys: [countedKeys(1, "RO access")],
    runsAlone: true,
    ...combining(read("zinter", intersection, false)),
    isolation: "reading",
  },
  zdiff: {
    summary: "Computes the members of the first sorted set that no other has",
    since: "6.2.0",
    arity: -3,
    flags: "readonly movablekeys",
    categories: "read sortedset slow",
    keys: [countedKeys(1, "RO access")],
    runsAlone: true,
    ...combining(read("zdiff", difference, false)),
    isolation: "reading",
  },
  zunionstore: {
    summary: "Like ZUNION, but writes the result to a key",
    since: "2.0.0",
    arity: -4,
    flags: "write denyoom movablekeys",
    categories: "write sortedset slow",
    keys: [keyAt(1, "OW update"), countedKeys(2, "RO access")],
    runsAlone: true,
    ...combining(read("zunionstore", union, true)),
  },
  zinterstore: {
    summary: "Like ZINTER, but writes the result to a key",
    since: "2.0.0",
    arity: -4,
    flags: "write denyoom movablekeys",
    categories: "write sortedset slow",
    keys: [keyAt(1, "OW update"), countedKeys(2, "RO access")],
    runsAlone: true,
    ...combining(read("zinterstore", intersection, true)),
  },
  zdiffstore: {
    summary: "Like ZDIFF, but writes the result to a key",
    since: "6.2.0",
    arity: -4,
    flags: "write denyoom movablekeys",
    categories: "write sortedset slow",
    keys: [keyAt(1, "OW update"), countedKeys(2, "RO access")],
    runsAlone: true,
    ...combining(read("zdiffstore", difference, true)),
  },
  zintercard: {
    summary: "Counts the members that all the sorted sets share",
    since: "7.0.0",
    arity: -3,
    flags: "readonly movablekeys",
    categories: "read sortedset slow",
    keys: [countedKeys(1, "RO access")],
    runsAlone: true,
    ...combining((args) => cardinality(Type.sortedSet, args)),
    isolation: "reading",
  },
});
