/** The definitions of all operations. To add one, add an entry here and the function that executes it. */
import { Kind } from "../../telemetry/metrics/operations.ts";
import { Code } from "../keyspace/operation.ts";
import { getBitFields, setBitFields } from "./bitmaps/bit-fields.ts";
import { combineBits } from "./bitmaps/bit-logic.ts";
import { countBits, findBit } from "./bitmaps/bit-ranges.ts";
import * as cost from "./cost.ts";
import * as sketches from "./hyperloglog/sketches.ts";
import { invalidate, invalidateTags, invalidateTagsLevel } from "./invalidate.ts";
import { evaluate, script } from "./scripts/scripts.ts";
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
import { countCalls, countCallsLevel } from "./types/rate-limits.ts";
import { logRestore, restoreLogLevel } from "./types/restore-log.ts";
import * as scans from "./types/scan-members.ts";
import * as sets from "./types/sets.ts";
import * as sortedRanges from "./types/sorted-ranges.ts";
import * as sortedSets from "./types/sorted-sets.ts";
import * as staging from "./types/staging.ts";
import * as strings from "./types/strings.ts";
import { closeWindow, openWindow, windowsLevel } from "./windows.ts";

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
  /**
   * The feature level needed to use it in an atomic batch; absent if every release supports it. See
   * `config/release.ts`.
   */
  readonly level?: number;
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

/** Collections are unavailable until all members support them. */
export const collectionsLevel = 2;

function ofCollection(
  may: May,
  form: string,
  execute: strings.Execute,
  of: cost.Cost = may === "read" ? cost.ofMembers : cost.ofMemberChange,
): Omit<Row, "name"> {
  return { ...row(may, form, execute, of), level: collectionsLevel };
}

/** Until all members know `invalidate`, entries are removed one by one. */
export const invalidateLevel = 2;
/** Until all members know `setEach`, each key of an MSET is an operation of its own. */
export const setEachLevel = 2;
/** Until all members know slot locks, commands across partitions are not isolated. */
export const transactionsLevel = 3;
/** Until all members know databases, there is only database 0, and no empty key. */
export const databasesLevel = 3;

/** Until all members know them, there are no bit commands, HyperLogLogs, HGETEX, HSETEX or HGETDEL. */
export const bitmapsLevel = 4;

function withBitmaps(may: May, form: string, execute: strings.Execute, of: cost.Cost): Omit<Row, "name"> {
  return { ...row(may, form, execute, of), level: bitmapsLevel };
}

/**
 * An operation that does nothing itself. It comes first in an atomic batch, and the partition or the batch
 * executor acts on it.
 */
function marker(form: string): Omit<Row, "name"> {
  return { ...row("read", form, () => 1), level: transactionsLevel };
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
  countCalls: { ...row("add", "n", countCalls, cost.ofCount), level: countCallsLevel },
  addFloat: row("add", "v", strings.addFloat, cost.ofAddFloat),
  delete: row("free", "", keys.remove, cost.ofKeys, Kind.delete),
  exists: row("read", "", keys.exists, cost.small, Kind.has),
  expire: row("free", "nf", keys.expire, cost.ofExpire),
  expiry: row("read", "f", keys.expiry),
  rename: row("add", "f", keys.rename, cost.ofRename),
  move: { ...row("add", "", keys.move, cost.ofRename), level: databasesLevel },
  copy: row("add", "f", keys.copy, cost.ofCopy),
  setAll: row("add", "v", keys.setAll, cost.ofSetAll),
  version: row("read", "", keys.version, cost.ofKeys),
  guard: row("read", "n", keys.guard),
  inspect: row("read", "", keys.inspect),
  describe: { ...row("read", "n", describe, cost.ofDescription), level: 3 },
  scan: row("read", "nnv", keys.scan, cost.ofFound),
  flush: row("free", "nn", keys.flush, cost.ofFound),
  randomKey: row("read", "n", keys.randomKey, cost.ofFound),
  size: row("read", "v", keys.size),
  script: row("add", "v", script, cost.ofScript),
  limit: row("read", "n", () => null),
  // Outside a batch, these two have their own, older wire formats.
  compareAndSet: {
    ...row("add", "nv", strings.compareAndSet, cost.ofCompareAndSet, Kind.compareAndSet),
    level: 2,
  },
  entry: { ...row("read", "", strings.entry, cost.ofValue, Kind.get), level: 2 },
  setEach: { ...row("add", "v", keys.setEach, cost.ofSetEach), level: setEachLevel },
  put: { ...row("add", "fnnnnnnnv", entries.put, cost.ofPut, Kind.set), level: 2 },
  find: { ...row("read", "o", entries.find, cost.ofFind, Kind.get), level: 2 },
  invalidate: { ...row("free", "fv", invalidate), level: invalidateLevel },
  invalidateTags: { ...row("free", "fv", invalidateTags), level: invalidateTagsLevel },
  openWindow: { ...row("read", "n", openWindow), level: windowsLevel },
  closeWindow: { ...row("read", "n", closeWindow), level: windowsLevel },
  load: { ...row("read", "fnnnnnv", loads.load, cost.ofFind, Kind.get), level: 2 },
  abandon: { ...row("read", "fnnnv", loads.abandon), level: 2 },
  outdate: { ...row("free", "", entries.outdate, cost.ofKeys), level: 2 },
  nearFind: { ...row("read", "no", entries.nearFind, cost.ofFind, Kind.get), level: 2 },
  dump: ofCollection("read", "", dumps.dump),
  restore: { ...row("add", "fnv", dumps.restore, cost.ofRestore), level: collectionsLevel },
  members: ofCollection("read", "f", collections.members),
  countMembers: { ...row("read", "f", collections.countMembers), level: collectionsLevel },
  hasMembers: ofCollection("read", "fv", collections.hasMembers),
  removeMembers: ofCollection("free", "fv", collections.removeMembers),
  randomMembers: {
    ...row("read", "fnn", randomMembers, cost.ofRandomMembers),
    level: collectionsLevel,
  },
  scanMembers: { ...row("read", "fnnv", scans.scanMembers, cost.ofMemberPage), level: collectionsLevel },
  encoding: { ...row("read", "", scans.encoding), level: collectionsLevel },
  hashSet: ofCollection("add", "fv", hashes.hashSet),
  hashGet: ofCollection("read", "v", hashes.hashGet),
  hashGetEach: ofCollection("read", "v", hashes.hashGetEach),
  hashLength: ofCollection("read", "v", hashes.hashLength),
  hashAdd: ofCollection("add", "v", hashes.hashAdd),
  hashAddFloat: ofCollection("add", "v", hashes.hashAddFloat),
  hashExpire: { ...row("add", "nfv", expiries.hashExpire, cost.ofFieldExpiry), level: collectionsLevel },
  hashExpiry: ofCollection("read", "fv", expiries.hashExpiry),
  hashGetDelete: withBitmaps("free", "v", fieldAccess.hashGetDelete, cost.ofFieldsTaken),
  hashGetExpire: withBitmaps("add", "nfv", fieldAccess.hashGetExpire, cost.ofFieldsRetimed),
  hashSetExpire: withBitmaps("add", "nfv", fieldAccess.hashSetExpire, cost.ofFieldsSet),
  getBitFields: withBitmaps("read", "v", getBitFields, cost.ofBitFieldsRead),
  setBitFields: withBitmaps("add", "v", setBitFields, cost.ofBitFieldsWritten),
  countBits: withBitmaps("read", "fn", countBits, cost.ofBitScan),
  findBit: withBitmaps("read", "fn", findBit, cost.ofBitScan),
  combineBits: withBitmaps("add", "f", combineBits, cost.ofBitLogic),
  sketchAdd: withBitmaps("add", "v", sketches.sketchAdd, cost.ofSketchChange),
  sketchCount: withBitmaps("free", "", sketches.sketchCount, cost.ofSketchCount),
  sketchUnion: withBitmaps("read", "", sketches.sketchUnion, cost.ofSketchUnion),
  sketchMerge: withBitmaps("add", "v", sketches.sketchMerge, cost.ofSketchMerge),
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
  evaluate: { ...row("add", "fv", evaluate, cost.ofScript), level: transactionsLevel },
  evaluateWithoutAdding: { ...row("free", "fv", evaluate, cost.ofScript), level: transactionsLevel },
  label: { ...row("read", "v", label), level: transactionsLevel },
  logRestore: { ...row("add", "nnv", logRestore, cost.ofGiven), level: restoreLogLevel },
  stage: { ...row("add", "fnv", staging.stage, cost.ofGiven), level: staging.stagingLevel },
  swap: { ...row("add", "nn", staging.swap, cost.ofExpire), level: staging.stagingLevel },
  lock: marker("fnv"),
  unlock: marker("v"),
  token: marker("nv"),
  atomic: marker(""),
  rollback: { ...row("free", "n", keys.rollback), level: transactionsLevel },
  watch: { ...row("read", "", keys.watch, cost.ofKeys), level: transactionsLevel },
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
  Code.openWindow,
  Code.closeWindow,
];

/** The feature level from which every operation of a Redis command is available. */
export const operationsLevelMax: number = operationTable.reduce(
  (max, row, code) => (libraryCodes.includes(code) ? max : Math.max(max, row?.level ?? 0)),
  0,
);
