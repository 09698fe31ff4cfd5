/** The definitions of all operations. `engine/arguments/fields.ts` declares their arguments, and `engine/results/declared.ts` their results. */
import { Kind } from "../../telemetry/metrics/operations.ts";
import type { Keyspace } from "../keyspace/keyspace.ts";
import type { Name, Operation, ResultOf } from "../keyspace/operation.ts";
import { Code, layouts } from "../keyspace/operation.ts";
import type { Result } from "../results/result.ts";
import * as backed from "./backed.ts";
import { getBitFields, setBitFields } from "./bitmaps/bit-fields.ts";
import { combineBits } from "./bitmaps/bit-logic.ts";
import { countBits, findBit } from "./bitmaps/bit-ranges.ts";
import * as cost from "./cost.ts";
import * as sketches from "./hyperloglog/sketches.ts";
import { invalidate, invalidateTags } from "./invalidate.ts";
import { evaluate, script } from "./scripts/scripts.ts";
import * as turns from "./turns.ts";
import * as collections from "./types/collections.ts";
import * as combining from "./types/combining.ts";
import { describe } from "./types/describe.ts";
import * as dumps from "./types/dumps.ts";
import * as entries from "./types/entries.ts";
import * as fieldAccess from "./types/field-access.ts";
import * as expiries from "./types/field-expiry.ts";
import * as hashes from "./types/hashes.ts";
import * as keys from "./types/keys.ts";
import { label } from "./types/label.ts";
import * as lists from "./types/lists.ts";
import * as loads from "./types/loads.ts";
import { randomMembers } from "./types/random-members.ts";
import { countCalls } from "./types/rate-limits.ts";
import { logRestore } from "./types/restore-log.ts";
import * as scans from "./types/scan-members.ts";
import * as sets from "./types/sets.ts";
import * as sortedRanges from "./types/sorted-ranges.ts";
import * as sortedSets from "./types/sorted-sets.ts";
import * as staging from "./types/staging.ts";
import * as strings from "./types/strings.ts";
import { closeWindow, openWindow } from "./windows.ts";

/**
 * What an operation may do to entries: only `read` them, change them without needing memory (`free`), or
 * `add` data.
 */
type May = "read" | "free" | "add";

type Implementation<R extends Result> = (keyspace: Keyspace, operation: Operation) => R;

export interface Row<R extends Result = Result> {
  readonly name: string;
  readonly may: May;
  /** See `Layout.form`. */
  readonly form: string;
  /** The kind that it is counted as in metrics. */
  readonly kind: Kind;
  readonly cost: cost.Cost;
  readonly execute: Implementation<R>;
}

type Definition<R extends Result> = Omit<Row<R>, "name" | "form">;

function row<R extends Result>(
  may: May,
  execute: Implementation<R>,
  of: cost.Cost = cost.small,
  kind: Kind = Kind.run,
): Definition<R> {
  return { may, kind, cost: of, execute };
}

function ofCollection<R extends Result>(
  may: May,
  execute: Implementation<R>,
  of: cost.Cost = may === "read" ? cost.ofMembers : cost.ofMemberChange,
): Definition<R> {
  return row(may, execute, of);
}

/**
 * An operation that does nothing itself. It comes first in an atomic batch, and the partition or the batch
 * executor acts on it.
 */
const marker = row("read", () => 1 as const);

const rows: { readonly [N in Name]: Definition<ResultOf<N>> } = {
  get: row("read", strings.get, cost.ofValue, Kind.get),
  set: row("add", strings.set, cost.ofSet, Kind.set),
  getDelete: row("free", strings.getDelete, cost.ofGetDelete),
  getExpire: row("free", strings.getExpire, cost.ofGetExpire),
  append: row("add", strings.append, cost.ofAppend),
  length: row("read", strings.length),
  getRange: row("read", strings.getRange, cost.ofGetRange),
  setRange: row("add", strings.setRange, cost.ofSetRange),
  add: row("add", strings.add, cost.ofKeys),
  countCalls: row("add", countCalls, cost.ofCount),
  countAllowed: row("add", countCalls, cost.ofCount),
  addFloat: row("add", strings.addFloat, cost.ofAddFloat),
  delete: row("free", keys.remove, cost.ofKeys, Kind.delete),
  exists: row("read", keys.exists, cost.small, Kind.has),
  expire: row("free", keys.expire, cost.ofExpire),
  expiry: row("read", keys.expiry),
  rename: row("add", keys.rename, cost.ofRename),
  move: row("add", keys.move, cost.ofRename),
  copy: row("add", keys.copy, cost.ofCopy),
  setAll: row("add", keys.setAll, cost.ofSetAll),
  version: row("read", keys.version, cost.ofKeys),
  guard: row("read", keys.guard),
  inspect: row("read", keys.inspect),
  describe: row("read", describe, cost.ofDescription),
  scan: row("read", keys.scan, cost.ofFound),
  size: row("read", keys.size),
  script: row("add", script, cost.ofScript),
  limit: row("read", () => null),
  compareAndSet: row("add", strings.compareAndSet, cost.ofCompareAndSet, Kind.compareAndSet),
  entry: row("read", strings.entry, cost.ofValue, Kind.get),
  setEach: row("add", keys.setEach, cost.ofSetEach),
  put: row("add", entries.put, cost.ofPut, Kind.set),
  find: row("read", entries.find, cost.ofFind, Kind.get),
  invalidate: row("free", invalidate),
  invalidateTags: row("free", invalidateTags),
  inPartitions: row("read", () => 1 as const),
  openWindow: row("read", openWindow),
  closeWindow: row("read", closeWindow),
  load: row("read", loads.load, cost.ofFind, Kind.get),
  abandon: row("read", loads.abandon),
  takeTurn: row("read", turns.takeTurn, cost.ofFind, Kind.get),
  putInTurn: row("add", turns.putInTurn, cost.ofPut, Kind.set),
  endTurn: row("read", turns.endTurn),
  putUnsaved: row("add", backed.putUnsaved, cost.ofPut, Kind.set),
  addUnsaved: row("add", backed.addUnsaved, cost.ofKeys),
  claimUnsaved: row("read", backed.claimUnsaved, cost.ofFound),
  markSaved: row("free", backed.markSaved, cost.ofFind),
  markFailed: row("read", backed.markFailed),
  forgetSaved: row("free", backed.forgetSaved, cost.ofKeys, Kind.delete),
  putRecord: row("add", entries.putRecord, cost.ofPut, Kind.set),
  outdate: row("free", entries.outdate, cost.ofKeys),
  nearFind: row("read", entries.nearFind, cost.ofFind, Kind.get),
  dump: ofCollection("read", dumps.dump),
  restore: row("add", dumps.restore, cost.ofRestore),
  members: ofCollection("read", collections.members),
  countMembers: row("read", collections.countMembers),
  hasMembers: ofCollection("read", collections.hasMembers),
  removeMembers: ofCollection("free", collections.removeMembers),
  randomMembers: row("read", randomMembers, cost.ofRandomMembers),
  scanMembers: row("read", scans.scanMembers, cost.ofMemberPage),
  encoding: row("read", scans.encoding),
  hashSet: ofCollection("add", hashes.hashSet),
  hashGet: ofCollection("read", hashes.hashGet),
  hashGetEach: ofCollection("read", hashes.hashGetEach),
  hashLength: ofCollection("read", hashes.hashLength),
  hashAdd: ofCollection("add", hashes.hashAdd),
  hashAddFloat: ofCollection("add", hashes.hashAddFloat),
  hashExpire: row("add", expiries.hashExpire, cost.ofFieldExpiry),
  hashExpiry: ofCollection("read", expiries.hashExpiry),
  hashGetDelete: row("free", fieldAccess.hashGetDelete, cost.ofFieldsTaken),
  hashGetExpire: row("add", fieldAccess.hashGetExpire, cost.ofFieldsRetimed),
  hashSetExpire: row("add", fieldAccess.hashSetExpire, cost.ofFieldsSet),
  getBitFields: row("read", getBitFields, cost.ofBitFieldsRead),
  setBitFields: row("add", setBitFields, cost.ofBitFieldsWritten),
  countBits: row("read", countBits, cost.ofBitScan),
  findBit: row("read", findBit, cost.ofBitScan),
  combineBits: row("add", combineBits, cost.ofBitLogic),
  sketchAdd: row("add", sketches.sketchAdd, cost.ofSketchChange),
  sketchCount: row("free", sketches.sketchCount, cost.ofSketchCount),
  sketchUnion: row("read", sketches.sketchUnion, cost.ofSketchUnion),
  sketchMerge: row("add", sketches.sketchMerge, cost.ofSketchMerge),
  setAdd: ofCollection("add", sets.setAdd),
  setPop: ofCollection("free", sets.setPop),
  setMove: ofCollection("add", sets.setMove),
  combineSets: ofCollection("read", combining.combineSets),
  storeCombined: ofCollection("add", combining.storeCombined),
  sortedAdd: ofCollection("add", sortedSets.sortedAdd),
  sortedScores: ofCollection("read", sortedSets.sortedScores),
  sortedRank: ofCollection("read", sortedSets.sortedRank),
  sortedRange: ofCollection("read", sortedRanges.sortedRange),
  sortedTake: ofCollection("free", sortedRanges.sortedTake),
  storeSortedRange: ofCollection("add", sortedRanges.storeSortedRange),
  sortedPop: ofCollection("free", sortedRanges.sortedPop, cost.ofSortedPop),
  listPush: ofCollection("add", lists.listPush, cost.ofListChange),
  listRange: ofCollection("read", lists.listRange),
  listTrim: ofCollection("free", lists.listTrim, cost.ofListCut),
  listTake: ofCollection("free", lists.listTake, cost.ofListTake),
  listSet: ofCollection("add", lists.listSet, cost.ofListChange),
  listInsert: ofCollection("add", lists.listInsert, cost.ofListChange),
  listRemove: ofCollection("free", lists.listRemove, cost.ofListCut),
  listFind: ofCollection("read", lists.listFind, cost.ofListFind),
  listMove: ofCollection("add", lists.listMove, cost.ofListTake),
  evaluate: row("add", evaluate, cost.ofScript),
  evaluateWithoutAdding: row("free", evaluate, cost.ofScript),
  label: row("read", label),
  logRestore: row("add", logRestore, cost.ofGiven),
  stage: row("add", staging.stage, cost.ofGiven),
  swap: row("add", staging.swap, cost.ofExpire),
  lock: marker,
  unlock: marker,
  token: marker,
  atomic: marker,
  rollback: row("free", keys.rollback),
  watch: row("read", keys.watch, cost.ofKeys),
};

/** Indexed by code. A missing code belongs to a later release, and is rejected during decoding. */
export const operationTable: readonly (Row | undefined)[] = Object.entries(Code).reduce<(Row | undefined)[]>(
  (all, [name, code]) => {
    all[code] = { name, form: layouts[code]!.form, ...rows[name as Name] };
    return all;
  },
  [undefined],
);
