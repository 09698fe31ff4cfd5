/**
 * An operation is a request on the entries of one partition, independent of the API that received it. The
 * operation table ({@link file://../operations/table.ts}) defines what each one does.
 */

import { invariant } from "../../base/invariant.ts";
import { Key, keyOf, Span, spanOf } from "../../storage/span.ts";
import type { Kind } from "../../telemetry/metrics/operations.ts";
import { type OperationFields, operationFields } from "../arguments/fields.ts";
import { type Arguments, type Bytes, type Layout, layoutOf } from "../arguments/layout.ts";
import type { OperationResults } from "../results/declared.ts";
import type { Failure, Result } from "../results/result.ts";

/** Operation codes. They are sent over the wire, so they must never change. 22 and 23 are retired. */
export const Code = {
  get: 1,
  set: 2,
  getDelete: 3,
  getExpire: 4,
  append: 5,
  length: 6,
  getRange: 7,
  setRange: 8,
  add: 9,
  addFloat: 10,
  delete: 11,
  exists: 12,
  expire: 13,
  expiry: 14,
  rename: 15,
  copy: 16,
  setAll: 17,
  version: 18,
  guard: 19,
  inspect: 20,
  scan: 21,
  size: 24,
  script: 25,
  limit: 26,
  compareAndSet: 27,
  /** Reads a value and its remaining TTL. */
  entry: 28,
  setEach: 29,
  /** Operations on entries with full metadata: see `engine/operations/types/entries.ts`. */
  put: 30,
  find: 31,
  outdate: 32,
  /** See `engine/operations/invalidate.ts`. */
  invalidate: 33,
  invalidateTags: 130,
  inPartitions: 133,
  /** See `engine/operations/types/loads.ts`. */
  load: 34,
  abandon: 35,
  /** Like `find`, for a reader that keeps the result in its near cache: see `node/near/`. */
  nearFind: 36,
  /** See `engine/operations/types/dumps.ts`. */
  dump: 37,
  restore: 38,
  /** See `engine/operations/bitmaps/`. */
  getBitFields: 39,
  setBitFields: 47,
  countBits: 48,
  findBit: 49,
  combineBits: 58,
  /** See `engine/operations/hyperloglog/`. */
  sketchAdd: 59,
  sketchCount: 65,
  sketchUnion: 66,
  sketchMerge: 67,
  /** See `engine/operations/types/field-access.ts`. */
  hashGetDelete: 68,
  hashGetExpire: 69,
  hashSetExpire: 77,
  /** See `engine/operations/types/collections.ts`. */
  members: 40,
  countMembers: 41,
  hasMembers: 42,
  removeMembers: 43,
  randomMembers: 44,
  scanMembers: 45,
  encoding: 46,
  /** See `engine/operations/types/hashes.ts`. */
  hashSet: 50,
  hashGet: 51,
  hashGetEach: 52,
  hashLength: 53,
  hashAdd: 54,
  hashAddFloat: 55,
  /** See `engine/operations/types/field-expiry.ts`. */
  hashExpire: 56,
  hashExpiry: 57,
  /** See `engine/operations/types/sets.ts`. */
  setAdd: 60,
  setPop: 61,
  setMove: 62,
  /** See `engine/operations/types/combining.ts`. */
  combineSets: 63,
  storeCombined: 64,
  /** See `engine/operations/types/sorted-sets.ts`. */
  sortedAdd: 70,
  sortedScores: 71,
  sortedRank: 72,
  /** See `engine/operations/types/sorted-ranges.ts`. */
  sortedRange: 73,
  sortedTake: 74,
  storeSortedRange: 75,
  sortedPop: 76,
  /** See `engine/operations/types/lists.ts`. */
  listPush: 80,
  listRange: 81,
  listTrim: 82,
  listTake: 83,
  listSet: 84,
  listInsert: 85,
  listRemove: 86,
  listFind: 87,
  listMove: 88,
  /** See `node/protocol/lock-wire.ts`. */
  lock: 100,
  unlock: 101,
  token: 102,
  rollback: 103,
  /**
   * Comes first in an atomic batch. If an operation exceeds a limit, the batch is rolled back and its results
   * are 0 and that failure.
   */
  atomic: 104,
  /** As `version`, but a missing key has a version too. */
  watch: 105,
  /** A Lua script. */
  evaluate: 110,
  evaluateWithoutAdding: 111,
  /** Moves a key to another database. */
  move: 115,
  /** See `engine/operations/types/label.ts`. */
  label: 120,
  /** See `engine/operations/types/describe.ts`. */
  describe: 125,
  /** See `engine/operations/types/restore-log.ts`. */
  logRestore: 126,
  /** Adds to a rate-limit counter, unless its window has ended. */
  countCalls: 127,
  /** See `engine/operations/windows.ts`. */
  openWindow: 131,
  closeWindow: 132,
  /** See `engine/operations/turns.ts`. */
  takeTurn: 134,
  putInTurn: 135,
  endTurn: 136,
  /** See `engine/operations/backed.ts`. */
  putUnsaved: 137,
  claimUnsaved: 138,
  markSaved: 139,
  markFailed: 140,
  forgetSaved: 141,
  addUnsaved: 142,
  /** Stores a record of a backup with all its metadata. */
  putRecord: 143,
  /** Like `countCalls`, but a call that exceeds the limit isn't counted. */
  countAllowed: 144,
  /** See `engine/operations/types/staging.ts`. */
  stage: 254,
  swap: 255,
} as const;
export type Code = (typeof Code)[keyof typeof Code];

export type Name = keyof typeof Code;
export type CodeOf<N extends Name> = (typeof Code)[N];
type NameOf<C extends Code> = { [N in Name]: CodeOf<N> extends C ? N : never }[Name];

/** The result of the named operation. Any operation may fail. */
export type ResultOf<N extends Name> = OperationResults[N] | Failure;
export type OperationOf<N extends Name> = Operation<ResultOf<N>>;

/** The results of these operations if none has failed. */
export type SuccessesOf<Parts extends readonly Operation[]> = {
  readonly [I in keyof Parts]: Parts[I] extends Operation<infer R> ? Exclude<R, Failure> : never;
};

/** Exists only in types: a request carries the type of its result to the code that decodes it. */
declare const result: unique symbol;

/** The named arguments of an operation. With a union of codes, they must suit each one. */
export type ArgumentsOf<C extends Code> = {
  [N in Name]: CodeOf<N> extends C ? (given: Arguments<OperationFields[N]>) => void : never;
}[Name] extends (given: infer Given) => void
  ? Given
  : never;

/** The operations that require no arguments besides their keys. */
export type PlainCode = {
  [N in Name]: Record<never, never> extends Arguments<OperationFields[N]> ? CodeOf<N> : never;
}[Name];

/** Indexed by code. */
export const layouts: readonly (Layout | undefined)[] = Object.entries(Code).reduce<Layout[]>(
  (all, [name, code]) => {
    all[code] = layoutOf(operationFields[name as keyof typeof Code]);
    return all;
  },
  [],
);

/** The `code` of an {@link AtomicBatch}. */
export const atomicBatchCode = 0;

/** The `partition` of a request for all partitions. No cluster has one with this number. */
export const everyPartition = 0xffff;

export interface Operation<R extends Result = Result> {
  readonly [result]?: R;
  readonly code: Code;
  /** All keys belong to one partition. Each has 1 to `keySizeBytesMax` bytes, plus its database's prefix. */
  readonly keys: readonly Key[];
  /** The byte string and the numeric arguments. Index them with `At`: see `engine/arguments/fields.ts`. */
  readonly values: readonly Span[];
  readonly numbers: readonly number[];
  /** Bits for conditions and options. Their meaning depends on the code. */
  readonly flags: number;
}

/**
 * Operations that execute in order within one tick, with nothing in between. They form one write and are
 * applied at most once.
 */
export interface AtomicBatch<R extends Result = Result> {
  readonly [result]?: R;
  /** The kind that the receiving node counts it as in metrics, if not as a batch. Not sent to peers. */
  readonly kind?: Kind;
  readonly code: typeof atomicBatchCode;
  readonly parts: readonly Operation[];
  readonly keys: readonly Key[];
  /** The target partition of a batch without keys. Defaults to the first key's partition. */
  readonly partition?: number;
}

/** The unit of work that a partition executes. */
export type Request<R extends Result = Result> = Operation<R> | AtomicBatch<R>;

/** The results of these operations. A batch that ends early has fewer. */
export type ResultsOf<Parts extends readonly Operation[]> = {
  readonly [I in keyof Parts]: Parts[I] extends Operation<infer R> ? R : never;
};

const noSpans: readonly Span[] = [];
const noNumbers: readonly number[] = [];

type Given = Readonly<Record<string, unknown>>;
const noArguments: Given = {};

/** Builds an operation from the fields that `engine/arguments/fields.ts` declares for it. */
export function operation<C extends PlainCode>(
  code: C,
  keys: readonly (Uint8Array | Key)[],
): OperationOf<NameOf<C>>;
export function operation<C extends Code>(
  code: C,
  keys: readonly (Uint8Array | Key)[],
  given: ArgumentsOf<C>,
): OperationOf<NameOf<C>>;
export function operation(code: Code, keys: readonly (Uint8Array | Key)[], given = noArguments): Operation {
  const { numbers, values } = layouts[code]!;
  return {
    code,
    keys: keys.map(asKey),
    values: values.length === 0 ? noSpans : valuesOf(values, given),
    numbers: numbers.length === 0 ? noNumbers : numbersOf(numbers, given),
    flags: (given.flags as number | undefined) ?? 0,
  };
}

const afterGap = "an operation's field follows an absent one";

/** Separate from {@link valuesOf}, because an array that is allocated where spans are would box its numbers. */
function numbersOf(names: readonly string[], given: Given): readonly number[] {
  const numbers = new Array<number>(names.length);
  let count = 0;
  for (let i = 0; i < names.length; i++) {
    const field = given[names[i]!] as number | readonly number[] | undefined;
    if (typeof field === "number") {
      invariant(count === i, afterGap);
      numbers[count++] = field;
    } else if (field !== undefined) for (const number of field) numbers[count++] = number;
  }
  return count < numbers.length ? numbers.slice(0, count) : numbers;
}

function valuesOf(names: readonly string[], given: Given): readonly Span[] {
  const values = new Array<Span>(names.length);
  let count = 0;
  for (let i = 0; i < names.length; i++) {
    const field = given[names[i]!] as Bytes | Bytes[] | undefined;
    if (Array.isArray(field)) for (const bytes of field) values[count++] = asSpan(bytes);
    else if (field !== undefined) {
      invariant(count === i, afterGap);
      values[count++] = asSpan(field);
    }
  }
  return count < values.length ? values.slice(0, count) : values;
}

function asKey(key: Uint8Array | Key): Key {
  return key instanceof Key ? key : keyOf(key);
}

function asSpan(bytes: Bytes): Span {
  return bytes instanceof Span ? bytes : spanOf(bytes);
}

/** An operation whose only argument is a key. */
export function ofKey<C extends PlainCode>(code: C, key: Uint8Array): OperationOf<NameOf<C>> {
  return { code, keys: [keyOf(key)], values: noSpans, numbers: noNumbers, flags: 0 };
}

/** The flag of `get` with which an entry that has a schema version is missing. */
export const onlyUnversioned = 1;

/** The flag of `get`, `find` and `nearFind` with which a miss isn't counted, because a load will count it. */
export const beforeLoad = 8;

/** The flag of `scan` that leaves out locks. */
export const hidesLocks = 1;

export function getOf(key: Key, flags = 0): OperationOf<"get"> {
  return { code: Code.get, keys: [key], values: noSpans, numbers: noNumbers, flags };
}

/** Like {@link operation}, without looking up fields by name. `expiry`: see `expiry.ts`; 0: never. */
export function setOf(key: Uint8Array, value: Uint8Array, expiry = 0, flags = 0): OperationOf<"set"> {
  return { code: Code.set, keys: [keyOf(key)], values: [spanOf(value)], numbers: [expiry], flags };
}

/** `partition` is the target if the operations have no keys. */
export function atomicBatchOf<const Parts extends readonly Operation[]>(
  parts: Parts,
  partition?: number,
): AtomicBatch<ResultsOf<Parts>> {
  const keys = parts.find((part) => part.keys.length > 0)?.keys ?? [];
  return partition === undefined
    ? { code: atomicBatchCode, parts, keys }
    : { code: atomicBatchCode, parts, keys, partition };
}
