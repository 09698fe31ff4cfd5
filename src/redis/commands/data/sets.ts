/** Commands on sets. */

import type { OperationOf, SuccessesOf } from "../../../engine/keyspace/operation.ts";
import { Code, type Operation, operation } from "../../../engine/keyspace/operation.ts";
import { Aggregate, Combination } from "../../../engine/operations/types/combine.ts";
import { isFailure } from "../../../engine/results/result.ts";
import { Type } from "../../../storage/extension.ts";
import { integerOf } from "../../../storage/integer.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { executeAtomicBatch } from "../../execution/multi-key.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { countedKeys, keyAt, keysFrom } from "../../registry/command-metadata.ts";
import { notAnInteger, syntaxError, wordOf } from "../../resp/numbers.ts";
import { chunked, variadic } from "./chunked/chunked.ts";
import { samples, setPops } from "./chunked/selections.ts";
import { all, has, random, remove, scan, size, writeFirstName, writeMembers } from "./collections.ts";
import { combining, type Read } from "./combining.ts";

const notPositive = "ERR value is out of range, must be positive";

const pop: Planner = (args, _nowMs, _ring, runtime) => {
  const [, key, given] = args;
  if (args.length > 3) return syntaxError;
  const count = given === undefined ? 1n : integerOf(given);
  if (count === undefined || count < 0n) return notPositive;
  const take = operation(Code.setPop, [key!], { count: Number(count), seed: runtime.random() });
  return planOfOne(take, (out, result) => {
    if (given === undefined) writeFirstName(out, result, Type.set);
    else writeMembers(out, result, Type.set, "name", "set");
  });
};

const move: Planner = ([, from, to, name], _nowMs, ring) => {
  if (ring.partitionFor(from!) !== ring.partitionFor(to!)) return undefined;
  return planOfOne(operation(Code.setMove, [from!, to!], { name: name! }));
};

/** Moves a member to another partition by adding it there before removing it from the source. */
function moveAcrossPartitions(call: Call): void {
  const [, from, to, name] = call.args as [Buffer, Buffer, Buffer, Buffer];
  const given = { flags: Type.set, names: [name] };
  const ask = <const Parts extends readonly Operation[]>(
    operations: Parts,
    then: (results: SuccessesOf<Parts>) => void,
  ): void =>
    executeAtomicBatch(call, operations, (error, results) => {
      const failed = results.find(isFailure);
      if (error !== undefined) call.fail(error);
      else if (failed !== undefined) call.error(failed.failure);
      else then(results as SuccessesOf<Parts>);
    });
  const count = (key: Buffer): OperationOf<"countMembers"> =>
    operation(Code.countMembers, [key], { flags: Type.set });
  ask([operation(Code.hasMembers, [from], given), count(from)], ([has, members]) => {
    const isMember = has[0] === 1;
    if (members === 0) call.integer(0);
    // As in Redis, the destination's type is checked first.
    else if (!isMember) ask([count(to)], () => call.integer(0));
    else {
      const add = operation(Code.setAdd, [to], { names: [name] });
      const remove = operation(Code.removeMembers, [from], given);
      ask([add], () => ask([remove], () => call.integer(1)));
    }
  });
}

const ofAll =
  (kind: Combination): Read =>
  ([, ...keys]) => ({ kind, keys });
const stored =
  (kind: Combination): Read =>
  ([, to, ...keys]) => ({ kind, keys, to: to! });

/** Parses the keys and the LIMIT of SINTERCARD and ZINTERCARD. */
export function cardinality(type: Type, args: readonly Buffer[]): ReturnType<Read> {
  const count = integerOf(args[1]!);
  const isSet = type === Type.set;
  if (count === undefined && !isSet) return notAnInteger;
  if (count === undefined || count <= 0n) {
    return isSet
      ? "ERR numkeys should be greater than 0"
      : "ERR at least 1 input key is needed for 'zintercard' command";
  }
  if (count > args.length - 2) {
    return isSet ? "ERR Number of keys can't be greater than number of args" : syntaxError;
  }
  const keys = args.slice(2, 2 + Number(count));
  const limit = limitOf(args.slice(2 + keys.length));
  if (typeof limit === "string" && isSet) return limit;
  const asked = { kind: Combination.intersection, keys, ...(!isSet && { aggregate: Aggregate.sum }) };
  // ZINTERCARD checks the keys' types before its options.
  if (typeof limit === "string") return { ...asked, refusal: limit };
  return { ...asked, countMax: limit || Number.POSITIVE_INFINITY };
}

/** 0 means no limit. */
function limitOf(options: readonly Buffer[]): number | string {
  let limit = 0;
  for (let i = 0; i < options.length; i += 2) {
    const given = options[i + 1];
    if (wordOf(options[i]) !== "LIMIT" || given === undefined) return syntaxError;
    const number = integerOf(given);
    if (number === undefined || number < 0n) return "ERR LIMIT can't be negative";
    limit = Number(number);
  }
  return limit;
}

export const setCommands = defineCommands("set", {
  sinter: {
    summary: "Computes the members that all the sets share",
    since: "1.0.0",
    arity: -2,
    flags: "readonly",
    categories: "read set slow",
    tips: "nondeterministic_output_order",
    keys: [keysFrom(1, "RO access")],
    runsAlone: true,
    ...combining(ofAll(Combination.intersection)),
    isolation: "reading",
  },
  sunion: {
    summary: "Computes the members found in any of the sets",
    since: "1.0.0",
    arity: -2,
    flags: "readonly",
    categories: "read set slow",
    tips: "nondeterministic_output_order",
    keys: [keysFrom(1, "RO access")],
    runsAlone: true,
    ...combining(ofAll(Combination.union)),
    isolation: "reading",
  },
  sdiff: {
    summary: "Computes the members of the first set that no other set has",
    since: "1.0.0",
    arity: -2,
    flags: "readonly",
    categories: "read set slow",
    tips: "nondeterministic_output_order",
    keys: [keysFrom(1, "RO access")],
    runsAlone: true,
    ...combining(ofAll(Combination.difference)),
    isolation: "reading",
  },
  sinterstore: {
    summary: "Like SINTER, but writes the result to a key",
    since: "1.0.0",
    arity: -3,
    flags: "write denyoom",
    categories: "write set slow",
    keys: [keyAt(1, "RW update"), keysFrom(2, "RO access")],
    runsAlone: true,
    ...combining(stored(Combination.intersection)),
  },
  sunionstore: {
    summary: "Like SUNION, but writes the result to a key",
    since: "1.0.0",
    arity: -3,
    flags: "write denyoom",
    categories: "write set slow",
    keys: [keyAt(1, "OW update"), keysFrom(2, "RO access")],
    runsAlone: true,
    ...combining(stored(Combination.union)),
  },
  sdiffstore: {
    summary: "Like SDIFF, but writes the result to a key",
    since: "1.0.0",
    arity: -3,
    flags: "write denyoom",
    categories: "write set slow",
    keys: [keyAt(1, "OW update"), keysFrom(2, "RO access")],
    runsAlone: true,
    ...combining(stored(Combination.difference)),
  },
  sintercard: {
    summary: "Counts the members that all the sets share",
    since: "7.0.0",
    arity: -3,
    flags: "readonly movablekeys",
    categories: "read set slow",
    keys: [countedKeys(1, "RO access")],
    runsAlone: true,
    ...combining((args) => cardinality(Type.set, args)),
    isolation: "reading",
  },
  sadd: {
    summary: "Adds members to a set and counts the new ones",
    since: "1.0.0",
    arity: -3,
    flags: "write denyoom fast",
    categories: "write set fast",
    keys: [keyAt(1, "RW insert")],
    ...variadic(([, key, ...names]) => planOfOne(operation(Code.setAdd, [key!], { names }))),
    decoder: { code: Code.setAdd, values: 1 },
  },
  srem: {
    summary: "Removes the named members of a set",
    since: "1.0.0",
    arity: -3,
    flags: "write fast",
    categories: "write set fast",
    keys: [keyAt(1, "RW delete")],
    ...variadic(remove(Type.set)),
  },
  sismember: {
    summary: "Checks whether a set has a member",
    since: "1.0.0",
    arity: 3,
    flags: "readonly fast",
    categories: "read set fast",
    keys: [keyAt(1, "RO")],
    plan: has(Type.set),
  },
  smismember: {
    summary: "Like SISMEMBER, for several members",
    since: "6.2.0",
    arity: -3,
    flags: "readonly fast",
    categories: "read set fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(([, key, ...names]) =>
      planOfOne(operation(Code.hasMembers, [key!], { flags: Type.set, names })),
    ),
  },
  smembers: {
    summary: "Reads a whole set",
    since: "1.0.0",
    arity: 2,
    flags: "readonly",
    categories: "read set slow",
    tips: "nondeterministic_output_order",
    keys: [keyAt(1, "RO access")],
    ...all(Type.set, "name", "set"),
  },
  scard: {
    summary: "Counts a set's members",
    since: "1.0.0",
    arity: 2,
    flags: "readonly fast",
    categories: "read set fast",
    keys: [keyAt(1, "RO")],
    plan: size(Type.set),
  },
  spop: {
    summary: "Pops random members from a set",
    since: "1.0.0",
    arity: -2,
    flags: "write fast",
    categories: "write set fast",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RW access delete")],
    ...chunked(pop, setPops),
  },
  srandmember: {
    summary: "Samples a set's members at random",
    since: "1.0.0",
    arity: -2,
    flags: "readonly",
    categories: "read set slow",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RO access")],
    ...chunked(random(Type.set), samples),
  },
  smove: {
    summary: "Moves a member between two sets",
    since: "1.0.0",
    arity: 4,
    flags: "write fast",
    categories: "write set fast",
    keys: [keyAt(1, "RW access delete"), keyAt(2, "RW insert")],
    runsAlone: true,
    plan: move,
    across: moveAcrossPartitions,
  },
  sscan: {
    summary: "Pages through a set with a cursor",
    since: "2.8.0",
    arity: -3,
    flags: "readonly",
    categories: "read set slow",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RO access")],
    plan: scan(Type.set),
  },
});
