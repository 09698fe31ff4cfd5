/** Argument parsing and reply writing shared by the hash, set, sorted set and list commands. */
import { inRedisOrder } from "../../../engine/keyspace/integer-sets.ts";
import { noBytes } from "../../../engine/keyspace/limits.ts";
import type { OperationOf } from "../../../engine/keyspace/operation.ts";
import { Code, operation } from "../../../engine/keyspace/operation.ts";
import { countOf, offsetsOf, PackedCursor } from "../../../engine/keyspace/packed.ts";
import { memberPageTuple } from "../../../engine/results/tuples.ts";
import { patternSizeBytesMax } from "../../../input/glob.ts";
import { Type } from "../../../storage/extension.ts";
import { integerMin, integerOf } from "../../../storage/integer.ts";
import { type Key, keyOf, Span } from "../../../storage/span.ts";
import type { OperationDecoder } from "../../execution/command-definition.ts";
import type { Plan } from "../../execution/plan.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { doubleText, longPattern, notAnInteger, syntaxError, wordOf } from "../../resp/numbers.ts";
import type { ReplyWriter } from "../../resp/writer.ts";

/** The cap on a scan's COUNT, higher than any realistic page size. */
const scanCountMax = 100_000;

const cursorMax = 2 ** 32;

/** Which parts of each member a reply contains. `texts` is like `both`, but writes scores as strings even in RESP3. */
export type Part = "name" | "value" | "both" | "texts";

/** Writes a header of the given kind, followed by the packed members. */
export function writeMembers(
  out: ReplyWriter,
  span: Span,
  type: Type,
  part: Part = "name",
  header: "array" | "map" | "set" | "pairs" | "nested" = "array",
  isReverse = false,
): void {
  const count = countOf(type, span);
  // RESP2 flattens pairs into one array.
  const isNested = header === "nested" || (header === "pairs" && out.protocol === 3);
  if (header === "map") out.map(count);
  else if (header === "set") out.set(count);
  else out.array((part === "both" || part === "texts") && !isNested ? 2 * count : count);
  const members = new PackedCursor(type, span);
  const offsets = isReverse ? offsetsOf(type, span).slice(0, -1) : [];
  for (let i = count; i > 0; i--) {
    if (isReverse) members.end = offsets[i - 1]!;
    members.next();
    if (isNested) out.array(2);
    writeMember(out, members, type, part);
  }
}

export function writeMember(out: ReplyWriter, members: PackedCursor, type: Type, part: Part): void {
  if (part !== "value") out.bulkOf(members.bytes, members.nameFrom, members.nameTo);
  if (part === "name") return;
  if (type === Type.sortedSet && part === "texts") out.text(doubleText(members.score));
  else if (type === Type.sortedSet) out.double(members.score);
  else out.bulkOf(members.bytes, members.valueFrom, members.end);
}

/** A command that reads all members. */
export function all(
  type: Type,
  part?: Part,
  header?: "map" | "set",
): { plan: Planner; decoder: OperationDecoder<Span> } {
  const reply = (out: ReplyWriter, result: Span): void =>
    writeMembers(out, type === Type.set ? inRedisOrder(result) : result, type, part, header);
  const of = (key: Key): OperationOf<"members"> => ({
    code: Code.members,
    keys: [key],
    values: [],
    numbers: [],
    flags: type,
  });
  return {
    plan: ([, key]) => planOfOne(of(keyOf(key!)), reply),
    decoder: { operation: (key, { argc }) => (argc === 2 ? of(key) : undefined), reply },
  };
}

export function size(type: Type): Planner {
  return ([, key]) => planOfOne(operation(Code.countMembers, [key!], { flags: type }));
}

/** A command that removes the members named after the key. */
export function remove(type: Type): Planner {
  return ([, key, ...names]) => planOfOne(operation(Code.removeMembers, [key!], { flags: type, names }));
}

/** A command that tests for one member. */
export function has(type: Type): Planner {
  return ([, key, name]) =>
    planOfOne(operation(Code.hasMembers, [key!], { flags: type, names: [name!] }), (out, result) =>
      out.integer(result[0]!),
    );
}

export const notInRange =
  "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807";

/**
 * A command that returns one random member, or several if a count is given. `word` is the option that adds
 * their values or scores.
 */
export function random(type: Type, word?: string): Planner {
  return (args, _nowMs, _ring, runtime) => {
    const [, key, given, option] = args;
    if (word === undefined && option !== undefined) return syntaxError;
    const pick = (count: number, write: (out: ReplyWriter, members: Span) => void): Plan => {
      const seed = runtime.random();
      return planOfOne(operation(Code.randomMembers, [key!], { flags: type, count, seed }), write);
    };
    if (given === undefined) {
      return pick(1, (out, result) => writeFirstName(out, result, type));
    }
    const count = integerOf(given);
    if (count === undefined) return notAnInteger;
    if (count === integerMin) return notInRange;
    if (args.length > 4 || (option !== undefined && wordOf(option) !== word)) return syntaxError;
    const isBoth = option !== undefined;
    if (isBoth && (count > integerMaxHalf || count < -integerMaxHalf)) return "ERR value is out of range";
    return pick(Number(count), (out, result) =>
      writeMembers(out, result, type, isBoth ? "both" : "name", isBoth ? "pairs" : "array"),
    );
  };
}

const integerMaxHalf = 2n ** 62n - 1n;

export function writeFirstName(out: ReplyWriter, span: Span, type: Type): void {
  const members = new PackedCursor(type, span);
  if (members.next()) writeMember(out, members, type, "name");
  else out.null();
}

/** HSCAN, SSCAN and ZSCAN. */
export function scan(type: Type): Planner {
  return (args) => {
    const text = args[2]!.toString("latin1");
    if (!/^\d{1,20}$/.test(text)) return "ERR invalid cursor";
    const key = args[1]!;
    const options = scanOptions(args, type);
    if (typeof options === "string") {
      // As in Redis, the key is checked before the options.
      return planOfOne(operation(Code.countMembers, [key], { flags: type }), (out, result) => {
        if (result === 0) writePage(out, "0", new Span(), type);
        else out.error(options);
      });
    }
    const cursor = Math.min(Number(text), cursorMax);
    const { count, pattern } = options;
    const column = options.hasValues ? undefined : Buffer.from("name");
    const page = operation(Code.scanMembers, [key], { flags: type, cursor, count, pattern, column });
    return planOfOne(page, (out, result) => {
      const { cursor: next, members: found } = memberPageTuple.decode(result);
      writePage(out, String(next), found, type, options.hasValues);
    });
  };
}

function writePage(out: ReplyWriter, next: string, found: Span, type: Type, hasValues = true): void {
  out.array(2);
  out.text(next);
  if (type === Type.set) writeMembers(out, inRedisOrder(found), type);
  else writeMembers(out, found, type, hasValues ? "texts" : "name");
}

interface ScanOptions {
  readonly pattern: Buffer;
  readonly count: number;
  readonly hasValues: boolean;
}

function scanOptions(args: readonly Buffer[], type: Type): ScanOptions | string {
  let pattern: Buffer = noBytes;
  let count = 10;
  let hasValues = true;
  for (let i = 3; i < args.length; i += 2) {
    if (wordOf(args[i]) === "NOVALUES") {
      if (type !== Type.hash) return "ERR NOVALUES option can only be used in HSCAN";
      hasValues = false;
      i--;
      continue;
    }
    const value = args[i + 1];
    const word = wordOf(args[i]);
    if (value === undefined || (word !== "COUNT" && word !== "MATCH")) return syntaxError;
    if (word === "MATCH") {
      if (value.length > patternSizeBytesMax) return longPattern;
      pattern = value;
    } else {
      const given = integerOf(value);
      if (given === undefined) return notAnInteger;
      if (given < 1n) return syntaxError;
      count = Math.min(Number(given), scanCountMax);
    }
  }
  return { pattern, count, hasValues };
}
