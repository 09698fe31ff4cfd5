/** The definitions of all operations. To add one, add an entry here and the function that executes it. */
import { Feature } from "../../config/features.ts";
import { Kind } from "../../telemetry/metrics/operations.ts";
import { Code } from "../keyspace/operation.ts";
import * as backed from "./backed.ts";
import { getBitFields, setBitFields } from "./bitmaps/bit-fields.ts";
import { combineBits } from "./bitmaps/bit-logic.ts";
import { countBits, findBit } from "./bitmaps/bit-ranges.ts";
import * as cost from "./cost.ts";
import * as sketches from "./hyperloglog/sketches.ts";
import { invalidate, invalidateTags } from "./invalidate.ts";
import { randomKey } from "./legacy-random-key.ts";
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

export interface Row {
  readonly name: string;
  readonly may: May;
  /**
   * The arguments after the keys, in wire order: `f` is the flags (u8), `n` a number (f64), `v` a value, and
   * `i` the increment of `add` (i64). The last letter applies to all further arguments. A final `o` is flags that a
   * later release has added, which are omitted if they are 0.
   */
  readonly form: string;
  /** The kind that it is counted as in metrics. */
  readonly kind: Kind;
  readonly cost: cost.Cost;
  readonly execute: strings.Execute;
  /** What it needs in an atomic batch; absent if every release supports it. */
  readonly feature?: Feature;
}

function row(
  may: May,
  form: string,
  execute: strings.Execute,
  of: cost.Cost = cost.small,
  kind: Kind = Kind.run,
): Omit<Row, "name"> {
  return { may, form, kind, cost: of, execute };
}

function ofCollection(
  may: May,
  form: string,
  execute: strings.Execute,
  of: cost.Cost = may === "read" ? cost.ofMembers : cost.ofMemberChange,
): Omit<Row, "name"> {
  return { ...row(may, form, execute, of), feature: Feature.collections };
}

function rowNeeding(feature: Feature): typeof row {
  return (...args) => ({ ...row(...args), feature });
}

const ofTurn = rowNeeding(Feature.turns);
const ofBacked = rowNeeding(Feature.backedCaches);
const ofBitmap = rowNeeding(Feature.bitmaps);
const ofHyperLogLog = rowNeeding(Feature.hyperLogLogs);
const ofFieldAccess = rowNeeding(Feature.hashFieldAccess);

/**
 * An operation that does nothing itself. It comes first in an atomic batch, and the partition or the batch
 * executor acts on it.
 */
function marker(form: string): Omit<Row, "name"> {
  return { ...row("read", form, () => 1), feature: Feature.transactions };
}

const rows: Readonly<Record<keyof typeof Code, Omit<Row, "name">>> = {
  get: row("read", "", strings.get, cost.ofValue, Kind.get),
  set: row("add", "fvn", strings.set, cost.ofSet, Kind.set),
  getDelete: row("free", "", strings.getDelete, cost.ofGetDelete),
  getExpire: row("free", "n", strings.getExpire, cost.ofGetExpire),
  append: row("add", "v", strings.append, cost.ofAppend),
  length: row("read", "", strings.length),
  getRange: row("read", "nn", strings.getRange, cost.ofGetRange),
  setRange: row("add", "nv", strings.setRange, cost.ofSetRange),
  add: row("add", "i", strings.add, cost.ofKeys),
  countCalls: { ...row("add", "n", countCalls, cost.ofCount), feature: Feature.countCalls },
  addFloat: row("add", "v", strings.addFloat, cost.ofAddFloat),
  delete: row("free", "n", keys.remove, cost.ofKeys, Kind.delete),
  exists: row("read", "", keys.exists, cost.small, Kind.has),
  expire: row("free", "nf", keys.expire, cost.ofExpire),
  expiry: row("read", "f", keys.expiry),
  rename: row("add", "f", keys.rename, cost.ofRename),
  move: { ...row("add", "", keys.move, cost.ofRename), feature: Feature.databases },
  copy: row("add", "f", keys.copy, cost.ofCopy),
  setAll: row("add", "v", keys.setAll, cost.ofSetAll),
  version: row("read", "", keys.version, cost.ofKeys),
  guard: row("read", "n", keys.guard),
  inspect: row("read", "", keys.inspect),
  describe: { ...row("read", "n", describe, cost.ofDescription), feature: Feature.describe },
  scan: row("read", "nnv", keys.scan, cost.ofFound),
  flush: row("free", "nn", keys.flush, cost.ofFound),
  randomKey: row("read", "n", randomKey, cost.ofFound),
  size: row("read", "v", keys.size),
  script: row("add", "v", script, cost.ofScript),
  limit: row("read", "n", () => null),
  // Outside a batch, these two have their own, older wire formats.
  compareAndSet: {
    ...row("add", "nv", strings.compareAndSet, cost.ofCompareAndSet, Kind.compareAndSet),
    feature: Feature.batchedVersions,
  },
  entry: { ...row("read", "", strings.entry, cost.ofValue, Kind.get), feature: Feature.batchedVersions },
  setEach: { ...row("add", "v", keys.setEach, cost.ofSetEach), feature: Feature.setEach },
  put: { ...row("add", "fnnnnnnnv", entries.put, cost.ofPut, Kind.set), feature: Feature.entryMetadata },
  find: { ...row("read", "o", entries.find, cost.ofFind, Kind.get), feature: Feature.entryMetadata },
  invalidate: { ...row("free", "fv", invalidate), feature: Feature.invalidation },
  invalidateTags: { ...row("free", "fv", invalidateTags), feature: Feature.invalidateTags },
  inPartitions: { ...row("read", "v", () => 1), feature: Feature.ownerInvalidations },
  openWindow: { ...row("read", "n", openWindow), feature: Feature.removalWindows },
  closeWindow: { ...row("read", "n", closeWindow), feature: Feature.removalWindows },
  load: { ...row("read", "fnnnnnv", loads.load, cost.ofFind, Kind.get), feature: Feature.singleFlightLoads },
  abandon: { ...row("read", "fnnnv", loads.abandon), feature: Feature.singleFlightLoads },
  takeTurn: ofTurn("read", "n", turns.takeTurn, cost.ofFind, Kind.get),
  putInTurn: ofTurn("add", "fnnnnnnnnv", turns.putInTurn, cost.ofPut, Kind.set),
  endTurn: ofTurn("read", "n", turns.endTurn),
  putUnsaved: ofBacked("add", "fnnnnnnnnv", backed.putUnsaved, cost.ofPut, Kind.set),
  addUnsaved: ofBacked("add", "n", backed.addUnsaved, cost.ofKeys),
  claimUnsaved: ofBacked("read", "fnnnnv", backed.claimUnsaved, cost.ofFound),
  markSaved: ofBacked("free", "n", backed.markSaved, cost.ofFind),
  markFailed: ofBacked("read", "v", backed.markFailed),
  forgetSaved: ofBacked("free", "", backed.forgetSaved, cost.ofKeys, Kind.delete),
  outdate: { ...row("free", "", entries.outdate, cost.ofKeys), feature: Feature.entryMetadata },
  nearFind: { ...row("read", "no", entries.nearFind, cost.ofFind, Kind.get), feature: Feature.nearCache },
  dump: ofCollection("read", "", dumps.dump),
  restore: { ...row("add", "fnv", dumps.restore, cost.ofRestore), feature: Feature.collections },
  members: ofCollection("read", "f", collections.members),
  countMembers: { ...row("read", "f", collections.countMembers), feature: Feature.collections },
  hasMembers: ofCollection("read", "fv", collections.hasMembers),
  removeMembers: ofCollection("free", "fv", collections.removeMembers),
  randomMembers: {
    ...row("read", "fnn", randomMembers, cost.ofRandomMembers),
    feature: Feature.collections,
  },
  scanMembers: { ...row("read", "fnnv", scans.scanMembers, cost.ofMemberPage), feature: Feature.collections },
  encoding: { ...row("read", "", scans.encoding), feature: Feature.collections },
  hashSet: ofCollection("add", "fv", hashes.hashSet),
  hashGet: ofCollection("read", "v", hashes.hashGet),
  hashGetEach: ofCollection("read", "v", hashes.hashGetEach),
  hashLength: ofCollection("read", "v", hashes.hashLength),
  hashAdd: ofCollection("add", "v", hashes.hashAdd),
  hashAddFloat: ofCollection("add", "v", hashes.hashAddFloat),
  hashExpire: { ...row("add", "nfv", expiries.hashExpire, cost.ofFieldExpiry), feature: Feature.collections },
  hashExpiry: ofCollection("read", "fv", expiries.hashExpiry),
  hashGetDelete: ofFieldAccess("free", "v", fieldAccess.hashGetDelete, cost.ofFieldsTaken),
  hashGetExpire: ofFieldAccess("add", "nfv", fieldAccess.hashGetExpire, cost.ofFieldsRetimed),
  hashSetExpire: ofFieldAccess("add", "nfv", fieldAccess.hashSetExpire, cost.ofFieldsSet),
  getBitFields: ofBitmap("read", "v", getBitFields, cost.ofBitFieldsRead),
  setBitFields: ofBitmap("add", "v", setBitFields, cost.ofBitFieldsWritten),
  countBits: ofBitmap("read", "fn", countBits, cost.ofBitScan),
  findBit: ofBitmap("read", "fn", findBit, cost.ofBitScan),
  combineBits: ofBitmap("add", "f", combineBits, cost.ofBitLogic),
  sketchAdd: ofHyperLogLog("add", "v", sketches.sketchAdd, cost.ofSketchChange),
  sketchCount: ofHyperLogLog("free", "", sketches.sketchCount, cost.ofSketchCount),
  sketchUnion: ofHyperLogLog("read", "", sketches.sketchUnion, cost.ofSketchUnion),
  sketchMerge: ofHyperLogLog("add", "v", sketches.sketchMerge, cost.ofSketchMerge),
  setAdd: ofCollection("add", "v", sets.setAdd),
  setPop: ofCollection("free", "nn", sets.setPop),
  setMove: ofCollection("add", "v", sets.setMove),
  combineSets: ofCollection("read", "fn", combining.combineSets),
  storeCombined: ofCollection("add", "fn", combining.storeCombined),
  sortedAdd: ofCollection("add", "fv", sortedSets.sortedAdd),
  sortedScores: ofCollection("read", "v", sortedSets.sortedScores),
  sortedRank: ofCollection("read", "fv", sortedSets.sortedRank),
  sortedRange: ofCollection("read", "fnnnnv", sortedRanges.sortedRange),
  sortedTake: ofCollection("free", "fnnnnv", sortedRanges.sortedTake),
  storeSortedRange: ofCollection("add", "fnnnnv", sortedRanges.storeSortedRange),
  sortedPop: ofCollection("free", "fn", sortedRanges.sortedPop, cost.ofSortedPop),
  listPush: ofCollection("add", "fv", lists.listPush, cost.ofListChange),
  listRange: ofCollection("read", "n", lists.listRange),
  listTrim: ofCollection("free", "n", lists.listTrim, cost.ofListCut),
  listTake: ofCollection("free", "fn", lists.listTake, cost.ofListTake),
  listSet: ofCollection("add", "nv", lists.listSet, cost.ofListChange),
  listInsert: ofCollection("add", "fv", lists.listInsert, cost.ofListChange),
  listRemove: ofCollection("free", "nv", lists.listRemove, cost.ofListCut),
  listFind: ofCollection("read", "nnnv", lists.listFind, cost.ofListFind),
  listMove: ofCollection("add", "f", lists.listMove, cost.ofListTake),
  evaluate: { ...row("add", "fv", evaluate, cost.ofScript), feature: Feature.transactions },
  evaluateWithoutAdding: { ...row("free", "fv", evaluate, cost.ofScript), feature: Feature.transactions },
  label: { ...row("read", "v", label), feature: Feature.transactions },
  logRestore: { ...row("add", "nnv", logRestore, cost.ofGiven), feature: Feature.restoreLog },
  stage: { ...row("add", "fnv", staging.stage, cost.ofGiven), feature: Feature.staging },
  swap: { ...row("add", "nn", staging.swap, cost.ofExpire), feature: Feature.staging },
  lock: marker("fnv"),
  unlock: marker("v"),
  token: marker("nv"),
  atomic: marker(""),
  rollback: { ...row("free", "n", keys.rollback), feature: Feature.transactions },
  watch: { ...row("read", "", keys.watch, cost.ofKeys), feature: Feature.transactions },
};

/** Indexed by code. A missing code belongs to a later release, and is rejected during decoding. */
export const operationTable: readonly (Row | undefined)[] = Object.entries(Code).reduce<(Row | undefined)[]>(
  (all, [name, code]) => {
    all[code] = { name, ...rows[name as keyof typeof Code] };
    return all;
  },
  [undefined],
);

/** No Redis command depends on these, so the Redis server batches requests without waiting for their feature level. */
const libraryCodes: readonly number[] = [
  Code.countCalls,
  Code.invalidateTags,
  Code.inPartitions,
  Code.openWindow,
  Code.closeWindow,
  Code.takeTurn,
  Code.putInTurn,
  Code.endTurn,
  Code.putUnsaved,
  Code.addUnsaved,
  Code.claimUnsaved,
  Code.markSaved,
  Code.markFailed,
  Code.forgetSaved,
];

/** A cluster with this feature has the operations of all Redis commands. */
export const newestRedisFeature = operationTable.reduce(
  (max, row, code) => (libraryCodes.includes(code) ? max : Math.max(max, row?.feature ?? 0)),
  0,
) as Feature;
