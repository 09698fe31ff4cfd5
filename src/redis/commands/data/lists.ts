/** Commands on lists. Blocking commands are not supported. */

import { Code, operation } from "../../../engine/keyspace/operation.ts";
import { PackedCursor } from "../../../engine/keyspace/packed.ts";
import { ListFlag } from "../../../engine/operations/types/lists.ts";
import { poppedTuple } from "../../../engine/results/tuples.ts";
import { Type } from "../../../storage/extension.ts";
import { integerMin, integerOf } from "../../../storage/integer.ts";
import type { Span } from "../../../storage/span.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import type { Plan } from "../../execution/plan.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { ask, stepwise } from "../../execution/steps.ts";
import { writeResult } from "../../execution/write-result.ts";
import { countedKeys, keyAt } from "../../registry/command-metadata.ts";
import { notAnInteger, numberOf, syntaxError, wordOf } from "../../resp/numbers.ts";
import type { ReplyWriter } from "../../resp/writer.ts";
import { chunked, variadic } from "./chunked/chunked.ts";
import { listRemovals } from "./chunked/selections.ts";
import { notInRange, size, writeFirstName, writeMembers } from "./collections.ts";
import { multiPop } from "./multi-pop.ts";

const { last, ifPresent, toLast } = ListFlag;
const notPositive = "ERR value is out of range, must be positive";

const push =
  (flags: number): Planner =>
  ([, key, ...elements]) =>
    planOfOne(operation(Code.listPush, [key!], { flags, elements }));

/** Returns a copy of the first item. */
function firstOf(found: Span): Buffer | undefined {
  const members = new PackedCursor(Type.list, found);
  return members.next() ? Buffer.from(members.bytes.subarray(members.nameFrom, members.nameTo)) : undefined;
}

function pop(command: string, flags: number): Planner {
  return ([, key, given, ...more]) => {
    if (more.length > 0) return `ERR wrong number of arguments for '${command}' command`;
    const count = given === undefined ? 1n : integerOf(given);
    if (count === undefined || count < 0n) return notPositive;
    return planOfOne(operation(Code.listTake, [key!], { flags, count: Number(count) }), (out, result) => {
      const members = result === null ? undefined : poppedTuple.decode(result).members;
      if (given !== undefined) writeTaken(out, members, flags);
      else if (members === undefined) out.null();
      else writeFirstName(out, members, Type.list);
    });
  };
}

/** Writes the items in the order in which they were popped. */
function writeTaken(out: ReplyWriter, members: Span | undefined, flags: number): void {
  if (members === undefined) out.nullArray();
  else writeMembers(out, members, Type.list, "name", "array", flags === last);
}

/** A command whose key is followed by two indexes. */
const ranks =
  (plan: (key: Buffer, range: { first: number; last: number }) => Plan): Planner =>
  ([, key, from, to]) => {
    const [first, last] = [numberOf(from!), numberOf(to!)];
    if (first === undefined || last === undefined) return notAnInteger;
    return plan(key!, { first, last });
  };

/** A command whose key is followed by an index. The key is checked before the index is validated. */
const rank =
  (
    plan: (key: Buffer, rank: number, value?: Buffer) => Plan,
    writeNothing: (out: ReplyWriter) => void,
  ): Planner =>
  ([, key, given, value]) => {
    const number = numberOf(given!);
    if (number !== undefined) return plan(key!, number, value);
    return planOfOne(operation(Code.countMembers, [key!], { flags: Type.list }), (out, count) =>
      count === 0 ? writeNothing(out) : out.error(notAnInteger),
    );
  };

const insert: Planner = ([, key, where, pivot, element]) => {
  const word = wordOf(where);
  if (word !== "BEFORE" && word !== "AFTER") return syntaxError;
  const flags = word === "AFTER" ? last : 0;
  return planOfOne(operation(Code.listInsert, [key!], { flags, pivot: pivot!, element: element! }));
};

const remove: Planner = ([, key, given, value]) => {
  const count = integerOf(given!);
  if (count === undefined) return notAnInteger;
  if (count === integerMin) return notInRange;
  return planOfOne(operation(Code.listRemove, [key!], { count: Number(count), element: value! }));
};

/** LPOS key value [RANK rank] [COUNT count] [MAXLEN length]. */
const find: Planner = (args) => {
  const given = { RANK: 1n, COUNT: undefined as bigint | undefined, MAXLEN: 0n };
  for (let i = 3; i < args.length; i += 2) {
    const word = wordOf(args[i]);
    if ((word !== "RANK" && word !== "COUNT" && word !== "MAXLEN") || args[i + 1] === undefined)
      return syntaxError;
    const number = integerOf(args[i + 1]!);
    if (word !== "RANK" && (number === undefined || number < 0n)) return `ERR ${word} can't be negative`;
    if (number === undefined) return notAnInteger;
    if (number === integerMin) return notInRange;
    if (word === "RANK" && number === 0n) return zeroRank;
    given[word] = number;
  }
  const asked = operation(Code.listFind, [args[1]!], {
    rank: Number(given.RANK),
    count: Number(given.COUNT ?? 1n),
    seenMax: Number(given.MAXLEN),
    element: args[2]!,
  });
  if (given.COUNT !== undefined) return planOfOne(asked);
  return planOfOne(asked, (out, found) => writeResult(out, found[0] ?? null));
};

const zeroRank =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list";

/** Returns 0 for `LEFT`, `flag` for `RIGHT`, and undefined for anything else. */
function endOf(argument: Buffer | undefined, flag: number): number | undefined {
  const word = wordOf(argument);
  return word === "LEFT" ? 0 : word === "RIGHT" ? flag : undefined;
}

/** The flags for the source and destination ends of a move; undefined if the arguments are invalid. */
function directionOf([name, , , from, to]: readonly Buffer[]): number | undefined {
  if (wordOf(name) === "RPOPLPUSH") return last;
  const [taken, put] = [endOf(from, last), endOf(to, toLast)];
  return taken === undefined || put === undefined ? undefined : taken | put;
}

const move: Planner = (args, _nowMs, ring) => {
  const [, from, to] = args;
  const flags = directionOf(args);
  if (flags === undefined) return syntaxError;
  if (ring.partitionFor(from!) !== ring.partitionFor(to!)) return undefined;
  return planOfOne(operation(Code.listMove, [from!, to!], { flags }));
};

/** Pushes the item before it pops it, so that a destination of another type leaves the source intact. */
const moveAcrossPartitions = stepwise(function* (call) {
  const [, from, to] = call.args as [Buffer, Buffer, Buffer];
  const flags = directionOf(call.args)!;
  const end = (flags & last) === 0 ? 0 : -1;
  const value = firstOf(yield* ask(operation(Code.listRange, [from], { first: end, last: end })));
  if (value === undefined) return call.out.null();
  yield* ask(operation(Code.listPush, [to], { flags: (flags & toLast) === 0 ? 0 : last, elements: [value] }));
  yield* ask(operation(Code.listTake, [from], { flags: flags & last, count: 1 }));
  call.out.bulk(value);
});

const popOfMany = multiPop({
  code: Code.listTake,
  ends: { LEFT: 0, RIGHT: last },
  write: writeTaken,
});

export const listCommands = defineCommands("list", {
  lpush: {
    summary: "Adds items at a list's head",
    since: "1.0.0",
    arity: -3,
    flags: "write denyoom fast",
    categories: "write list fast",
    keys: [keyAt(1, "RW insert")],
    ...variadic(push(0)),
  },
  rpush: {
    summary: "Adds items at a list's tail",
    since: "1.0.0",
    arity: -3,
    flags: "write denyoom fast",
    categories: "write list fast",
    keys: [keyAt(1, "RW insert")],
    ...variadic(push(last)),
  },
  lpushx: {
    summary: "Like LPUSH, but never creates the list",
    since: "2.2.0",
    arity: -3,
    flags: "write denyoom fast",
    categories: "write list fast",
    keys: [keyAt(1, "RW insert")],
    ...variadic(push(ifPresent)),
  },
  rpushx: {
    summary: "Like RPUSH, but never creates the list",
    since: "2.2.0",
    arity: -3,
    flags: "write denyoom fast",
    categories: "write list fast",
    keys: [keyAt(1, "RW insert")],
    ...variadic(push(last | ifPresent)),
  },
  lpop: {
    summary: "Pops items from a list's head",
    since: "1.0.0",
    arity: -2,
    flags: "write fast",
    categories: "write list fast",
    keys: [keyAt(1, "RW access delete")],
    plan: pop("lpop", 0),
  },
  rpop: {
    summary: "Pops items from a list's tail",
    since: "1.0.0",
    arity: -2,
    flags: "write fast",
    categories: "write list fast",
    keys: [keyAt(1, "RW access delete")],
    plan: pop("rpop", last),
  },
  llen: {
    summary: "Counts a list's items",
    since: "1.0.0",
    arity: 2,
    flags: "readonly fast",
    categories: "read list fast",
    keys: [keyAt(1, "RO")],
    plan: size(Type.list),
  },
  lrange: {
    summary: "Reads the list items between two positions",
    since: "1.0.0",
    arity: 4,
    flags: "readonly",
    categories: "read list slow",
    keys: [keyAt(1, "RO access")],
    plan: ranks((key, range) =>
      planOfOne(operation(Code.listRange, [key], range), (out, result) =>
        writeMembers(out, result, Type.list),
      ),
    ),
  },
  ltrim: {
    summary: "Keeps only the list items between two positions",
    since: "1.0.0",
    arity: 4,
    flags: "write",
    categories: "write list slow",
    keys: [keyAt(1, "RW delete")],
    plan: ranks((key, range) => planOfOne(operation(Code.listTrim, [key], range))),
  },
  lindex: {
    summary: "Reads the list item at a position",
    since: "1.0.0",
    arity: 3,
    flags: "readonly",
    categories: "read list slow",
    keys: [keyAt(1, "RO access")],
    plan: rank(
      (key, at) =>
        planOfOne(operation(Code.listRange, [key], { first: at, last: at }), (out, result) =>
          writeFirstName(out, result, Type.list),
        ),
      (out) => out.null(),
    ),
  },
  lset: {
    summary: "Replaces the list item at a position",
    since: "1.0.0",
    arity: 4,
    flags: "write denyoom",
    categories: "write list slow",
    keys: [keyAt(1, "RW update")],
    plan: rank(
      (key, at, value) => planOfOne(operation(Code.listSet, [key], { index: at, element: value! })),
      (out) => out.error("ERR no such key"),
    ),
  },
  linsert: {
    summary: "Inserts a list item before or after the first occurrence of a pivot",
    since: "2.2.0",
    arity: 5,
    flags: "write denyoom",
    categories: "write list slow",
    keys: [keyAt(1, "RW insert")],
    plan: insert,
  },
  lrem: {
    summary: "Removes occurrences of a value from a list",
    since: "1.0.0",
    arity: 4,
    flags: "write",
    categories: "write list slow",
    keys: [keyAt(1, "RW delete")],
    ...chunked(remove, listRemovals),
  },
  lpos: {
    summary: "Finds the positions of a value in a list",
    since: "6.0.6",
    arity: -3,
    flags: "readonly",
    categories: "read list slow",
    keys: [keyAt(1, "RO access")],
    plan: find,
  },
  lmove: {
    summary: "Moves an item from either end of one list to either end of another",
    since: "6.2.0",
    arity: 5,
    flags: "write denyoom",
    categories: "write list slow",
    keys: [keyAt(1, "RW access delete"), keyAt(2, "RW insert")],
    runsAlone: true,
    plan: move,
    across: moveAcrossPartitions,
  },
  rpoplpush: {
    summary: "Same as LMOVE with RIGHT LEFT",
    since: "1.2.0",
    arity: 3,
    flags: "write denyoom",
    categories: "write list slow",
    keys: [keyAt(1, "RW access delete"), keyAt(2, "RW insert")],
    runsAlone: true,
    plan: move,
    across: moveAcrossPartitions,
  },
  lmpop: {
    summary: "Pops items from the first non-empty list of several",
    since: "7.0.0",
    arity: -4,
    flags: "write movablekeys",
    categories: "write list slow",
    keys: [countedKeys(1, "RW access delete")],
    runsAlone: true,
    ...popOfMany,
  },
});
