/** The result of each operation, if it succeeds. The comment of its implementation says what the result means. */
import type { Span } from "../../storage/span.ts";
import type { Result, Word } from "./result.ts";
import type * as tuples from "./tuples.ts";

/** 1 for yes, and 0 for no. */
type Bit = 0 | 1;
/** A bigint beyond 2^53. */
type Integer = number | bigint;
/** The members of a collection, encoded as in `engine/keyspace/packed.ts`. */
type Packed = Span;
/** One value for each name in the request, or null if it is missing. */
type Values = readonly (Span | null)[];

export interface OperationResults {
  get: Span | null;
  set: Word | Span | null;
  getDelete: Span | null;
  getExpire: Span | null;
  append: number;
  length: number;
  getRange: Span;
  setRange: number;
  add: Integer;
  addFloat: Span;
  compareAndSet: Bit;
  entry: tuples.EntryTuple | null;
  setAll: Bit;
  setEach: Word;

  delete: number;
  exists: number;
  expire: Bit;
  expiry: number;
  rename: Word | Bit;
  move: Bit;
  copy: Bit;
  version: readonly number[];
  watch: readonly number[];
  guard: Bit;
  inspect: tuples.InspectTuple | null;
  describe: tuples.DescribeTuple | null;
  dump: Span | null;
  restore: Word;
  encoding: Word | null;
  scan: tuples.ScanTuple;
  size: number;

  put: tuples.PutTuple;
  find: tuples.FindTuple | null;
  nearFind: tuples.FindTuple | null;
  outdate: Bit;
  /** The last two answer a hit of `readOrLoadOf`. */
  load: tuples.LoadTuple | tuples.FindTuple | Span;
  abandon: Bit;
  countCalls: tuples.CountTuple;
  countAllowed: tuples.CountTuple;

  invalidate: Bit;
  invalidateTags: Bit;
  inPartitions: 1;
  openWindow: 1;
  closeWindow: 1;

  takeTurn: tuples.LoadTuple;
  putInTurn: tuples.PutTuple;
  endTurn: Bit;
  putUnsaved: tuples.PutTuple;
  addUnsaved: tuples.PutTuple;
  claimUnsaved: tuples.ClaimTuple;
  markSaved: Bit;
  markFailed: Bit;
  forgetSaved: Bit;
  putRecord: Word;

  members: Packed;
  countMembers: number;
  hasMembers: readonly number[];
  removeMembers: number;
  randomMembers: Packed;
  scanMembers: tuples.MemberPageTuple;

  hashSet: number;
  hashGet: Span | null;
  hashGetEach: Values;
  hashLength: number | null;
  hashAdd: Integer;
  hashAddFloat: Span;
  hashExpire: readonly number[];
  /** The second answers `nearestExpiriesOf`. */
  hashExpiry: readonly number[] | tuples.NearestTuple;
  hashGetDelete: Values;
  hashGetExpire: Values;
  hashSetExpire: Bit;

  setAdd: number;
  setPop: Packed;
  setMove: number;
  combineSets: Packed;
  storeCombined: number;

  sortedAdd: number | Span | null;
  sortedScores: Values;
  sortedRank: number | null;
  /** These two return a number with `RangeFlag.count`. */
  sortedRange: Packed | number;
  sortedTake: Packed | number;
  storeSortedRange: number;
  sortedPop: tuples.PoppedTuple | null;

  listPush: number;
  listRange: Packed;
  listTrim: Word;
  listTake: tuples.PoppedTuple | null;
  listSet: Word;
  listInsert: number;
  listRemove: number;
  listFind: readonly number[];
  listMove: Span | null;

  getBitFields: readonly (Integer | null)[];
  setBitFields: readonly (Integer | null)[];
  countBits: number;
  findBit: number;
  combineBits: number;
  sketchAdd: Bit;
  sketchCount: Integer;
  sketchUnion: Span;
  sketchMerge: Word;

  /** A script decides what it returns. */
  script: Result;
  evaluate: Result;
  evaluateWithoutAdding: Result;

  /** `node/protocol/lock-wire.ts` explains these three. */
  lock: number;
  unlock: number;
  token: number;
  rollback: number;
  /** 0 if the batch was rolled back. */
  atomic: Bit;
  limit: null;
  label: number;
  logRestore: number;
  stage: Word;
  swap: Word;
}
