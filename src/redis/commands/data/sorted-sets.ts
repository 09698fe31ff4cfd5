/** Commands on sorted sets, except for ranges and combinations. */

import type { ResultOf } from "../../../engine/keyspace/operation.ts";
import { Code, operation } from "../../../engine/keyspace/operation.ts";
import { scoreAt, scoreBytes, writeScore } from "../../../engine/keyspace/packed.ts";
import { AddFlag } from "../../../engine/operations/types/sorted-sets.ts";
import { isFailure, succeeded } from "../../../engine/results/result.ts";
import { Type } from "../../../storage/extension.ts";
import { allocate, Span, spanOf } from "../../../storage/span.ts";
import { defineCommands, type OperationDecoder } from "../../execution/command-definition.ts";
import type { Plan } from "../../execution/plan.ts";
import { type Planner, planOfAll, planOfOne } from "../../execution/reply-plan.ts";
import { keyAt } from "../../registry/command-metadata.ts";
import { floatOf, notAFloat, smallFloatAt, syntaxError, wordOf } from "../../resp/numbers.ts";
import type { ReplyWriter } from "../../resp/writer.ts";
import { chunked, variadic } from "./chunked/chunked.ts";
import { samples } from "./chunked/selections.ts";
import { random, remove, scan, size } from "./collections.ts";

const decodedNameBytesMax = 1_024;

/** Writes the result's score, or null. */
function writeScoreOf(out: ReplyWriter, result: Span | number | null): void {
  if (result instanceof Span) out.double(scoreAt(result.bytes, result.from));
  else out.null();
}

const options: Readonly<Record<string, number>> = {
  NX: AddFlag.ifAbsent,
  XX: AddFlag.ifPresent,
  GT: AddFlag.ifGreater,
  LT: AddFlag.ifLess,
  CH: AddFlag.changed,
  INCR: AddFlag.add,
};

const add: Planner = (args) => {
  let flags = 0;
  let from = 2;
  for (let option = options[wordOf(args[from])]; option !== undefined; option = options[wordOf(args[from])]) {
    flags |= option;
    from++;
  }
  const pairs = args.slice(from);
  if (pairs.length === 0 || pairs.length % 2 === 1) return syntaxError;
  const isNew = (flags & AddFlag.ifAbsent) !== 0;
  const orders = flags & (AddFlag.ifGreater | AddFlag.ifLess);
  if (isNew && (flags & AddFlag.ifPresent) !== 0) {
    return "ERR XX and NX options at the same time are not compatible";
  }
  if ((isNew && orders !== 0) || orders === (AddFlag.ifGreater | AddFlag.ifLess)) {
    return "ERR GT, LT, and/or NX options at the same time are not compatible";
  }
  if ((flags & AddFlag.add) !== 0 && pairs.length > 2) {
    return "ERR INCR option supports a single increment-element pair";
  }
  return addPairs(args[1]!, pairs, flags);
};

/** `pairs` holds alternating scores and names. */
function addPairs(key: Buffer, pairs: readonly Buffer[], flags: number): Plan | string {
  const scores = Buffer.allocUnsafe((pairs.length / 2) * scoreBytes);
  const values: Span[] = [];
  for (let i = 0; i < pairs.length; i += 2) {
    const score = floatOf(pairs[i]!);
    if (Number.isNaN(score)) return notAFloat;
    const at = (i / 2) * scoreBytes;
    writeScore(scores, at, score);
    values.push(spanOf(pairs[i + 1]!), new Span().of(scores, at, at + scoreBytes));
  }
  const sortedAdd = operation(Code.sortedAdd, [key], { flags, pairs: values });
  return planOfOne(sortedAdd, (flags & AddFlag.add) === 0 ? undefined : writeScoreOf);
}

/** One short member without options. */
function addDecoder(flags: number): OperationDecoder["operation"] {
  return (key, request) => {
    if (request.argc !== 4) return undefined;
    const given = smallFloatAt(request.buffer, request.from(2), request.to(2));
    const name = new Span().of(request.buffer, request.from(3), request.to(3));
    if (Number.isNaN(given) || name.length > decodedNameBytesMax) return undefined;
    const score = allocate(new Span(), scoreBytes);
    writeScore(score.bytes, score.from, given);
    return { code: Code.sortedAdd, keys: [key], values: [name, score], numbers: [], flags };
  };
}

function rank(command: string, isReverse: boolean): Planner {
  return ([, key, name, option, ...more]) => {
    if (more.length > 0) return `ERR wrong number of arguments for '${command}' command`;
    const asked = operation(Code.sortedRank, [key!], { flags: isReverse ? 1 : 0, name: name! });
    if (option === undefined) return planOfOne(asked);
    if (wordOf(option) !== "WITHSCORE") return syntaxError;
    return planOfAll([asked, operation(Code.sortedScores, [key!], { names: [name!] })], writeRankAndScore);
  };
}

function writeRankAndScore(
  out: ReplyWriter,
  [place, scores]: readonly [ResultOf<"sortedRank">, ResultOf<"sortedScores">],
): void {
  if (place === null) out.nullArray();
  else if (isFailure(place)) out.error(place.failure);
  else {
    out.array(2);
    out.integer(place);
    writeScoreOf(out, succeeded(scores)[0]!);
  }
}

export const sortedSetCommands = defineCommands("sorted-set", {
  zadd: {
    summary: "Adds members to a sorted set or updates their scores",
    since: "1.2.0",
    arity: -4,
    flags: "write denyoom fast",
    categories: "write sortedset fast",
    keys: [keyAt(1, "RW update")],
    ...variadic(add),
    decoder: { operation: addDecoder(0) },
  },
  zincrby: {
    summary: "Adds a number to a member's score",
    since: "1.2.0",
    arity: 4,
    flags: "write denyoom fast",
    categories: "write sortedset fast",
    keys: [keyAt(1, "RW access update")],
    plan: ([, key, by, name]) => addPairs(key!, [by!, name!], AddFlag.add),
    decoder: { operation: addDecoder(AddFlag.add), reply: writeScoreOf },
  },
  zrem: {
    summary: "Removes the named members of a sorted set",
    since: "1.2.0",
    arity: -3,
    flags: "write fast",
    categories: "write sortedset fast",
    keys: [keyAt(1, "RW delete")],
    ...variadic(remove(Type.sortedSet)),
  },
  zcard: {
    summary: "Counts a sorted set's members",
    since: "1.2.0",
    arity: 2,
    flags: "readonly fast",
    categories: "read sortedset fast",
    keys: [keyAt(1, "RO")],
    plan: size(Type.sortedSet),
  },
  zscore: {
    summary: "Reads one member's score",
    since: "1.2.0",
    arity: 3,
    flags: "readonly fast",
    categories: "read sortedset fast",
    keys: [keyAt(1, "RO access")],
    plan: ([, key, name]) =>
      planOfOne(operation(Code.sortedScores, [key!], { names: [name!] }), (out, scores) =>
        writeScoreOf(out, scores[0]!),
      ),
  },
  zmscore: {
    summary: "Reads the scores of several members",
    since: "6.2.0",
    arity: -3,
    flags: "readonly fast",
    categories: "read sortedset fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(([, key, ...names]) =>
      planOfOne(operation(Code.sortedScores, [key!], { names }), (out, all) => {
        out.array(all.length);
        for (const score of all) writeScoreOf(out, score);
      }),
    ),
  },
  zrank: {
    summary: "Reports a member's position in score order",
    since: "2.0.0",
    arity: -3,
    flags: "readonly fast",
    categories: "read sortedset fast",
    keys: [keyAt(1, "RO access")],
    plan: rank("zrank", false),
  },
  zrevrank: {
    summary: "Like ZRANK, in descending order",
    since: "2.0.0",
    arity: -3,
    flags: "readonly fast",
    categories: "read sortedset fast",
    keys: [keyAt(1, "RO access")],
    plan: rank("zrevrank", true),
  },
  zscan: {
    summary: "Pages through a sorted set with a cursor",
    since: "2.8.0",
    arity: -3,
    flags: "readonly",
    categories: "read sortedset slow",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RO access")],
    plan: scan(Type.sortedSet),
  },
  zrandmember: {
    summary: "Samples a sorted set's members at random",
    since: "6.2.0",
    arity: -2,
    flags: "readonly",
    categories: "read sortedset slow",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RO access")],
    ...chunked(random(Type.sortedSet, "WITHSCORES"), samples),
  },
});
