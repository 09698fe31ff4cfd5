import { type Fields, layoutOf, type Positions, positionsOf } from "./layout.ts";

const flags = "flags";

/** Inclusive indexes, which count from the end if negative. */
const range = { first: "number", last: "number" } as const;
/** `cursor` is 0 at the start, and `count` is approximate. */
const page = { cursor: "number", count: "number" } as const;
/** `seed` is a random number from 0 to 1. */
const sample = { count: "number", seed: "number" } as const;
/** A `Version` of an entry. */
const version = { tokenEpoch: "number", lsn: "number" } as const;

const putNumbers = {
  expiry: "number",
  staleMs: "number",
  idleMs: "number",
  plainBytes: "number",
  entryFlags: "number",
  /** The expected version or, with `PutFlag.ofToken`, the token's ownership epoch and ID. */
  ...version,
} as const;
/** `expected` is present only with `PutFlag.ifValue`. Otherwise the tags begin in its place. */
const putValues = { value: "value", expected: "value?", tags: "value[]" } as const;
const putInTurn = { flags, ...putNumbers, turn: "number", ...putValues } as const;

/** See `Report`. The fields of an `EarlyReport` follow. */
const reportedCalls = { expiry: "number", calls: "number", windowId: "number" } as const;

const sortedRange = {
  flags,
  /** Ranks, which count from the end if negative, or scores. A range by name ignores them. */
  min: "number",
  max: "number",
  /** LIMIT. Default: 0 and -1, which means all. */
  offset: "number?",
  count: "number?",
  /** The bounds of a range by name, in Redis syntax. */
  minName: "value?",
  maxName: "value?",
} as const;

/** `weights`: one per source key, for sorted sets. Default: 1. */
const combination = { flags, weights: "number[]" } as const;
const hashIncrement = { field: "value", delta: "value" } as const;
const fieldExpiry = { expiry: "number", flags, fields: "value[]" } as const;
/** `sha` is the SHA-1 of `source`, in hexadecimal. */
const evaluation = { flags, sha: "value", source: "value", args: "value[]" } as const;
/** `options`: encoded `TokenOptions`. */
const heldLock = { name: "value", options: "value?" } as const;

export const operationFields = {
  get: { flags: "addedFlags" },
  set: { flags, value: "value", expiry: "number" },
  /** `schemaTag` needs feature level 11, and is empty for version 0. */
  getDelete: { schemaTag: "value?" },
  getExpire: { expiry: "number" },
  append: { value: "value" },
  length: {},
  getRange: range,
  setRange: { offset: "number", value: "value" },
  /** `deltaOf` builds these. */
  add: { delta: "integer", largeDelta: "largeInteger?" },
  addFloat: { delta: "value" },
  /** Without `expected`, the key must be missing. */
  compareAndSet: { expiry: "number", value: "value", expected: "value?" },
  entry: {},
  /** These two have one value per key. */
  setAll: { values: "value[]" },
  setEach: { values: "value[]" },

  /** The deadline of a removal. */
  delete: { deadlineMs: "number?" },
  exists: {},
  expire: { expiry: "number", flags },
  expiry: { flags },
  rename: { flags },
  move: {},
  copy: { flags },
  version: {},
  watch: {},
  /** A result of `version` or `watch`, whose final epoch is optional. */
  guard: { versions: "number[]" },
  inspect: {},
  /** How many bytes of a string to return, and the `State`s to find. Default: fresh. */
  describe: { valueBytes: "number", states: "number?" },
  dump: {},
  restore: { flags, expiry: "number", payload: "value" },
  encoding: {},

  scan: {
    ...page,
    /** A glob pattern; empty matches all. */
    pattern: "value",
    /** One byte each. Absent or empty: any `Type`, database 0, and the fresh `State`. */
    type: "value?",
    database: "value?",
    states: "value?",
    /** Empty. Its presence leaves out unrestorable entries. */
    hidesUnrestorable: "value?",
  },
  /** One byte. Default: 0. */
  size: { database: "value?" },

  put: { flags, ...putNumbers, ...putValues },
  find: { flags: "addedFlags" },
  /** `reader` is the session of a near cache. */
  nearFind: { reader: "number", flags: "addedFlags" },
  outdate: {},
  /** See `LoadRequest`. `reader` is -1 if there is none. */
  load: {
    flags,
    call: "number",
    lifeMs: "number",
    waitMs: "number",
    eager: "number",
    reader: "number",
    holder: "value",
    tags: "value[]",
  },
  abandon: {
    flags,
    ownershipEpoch: "number",
    id: "number",
    backoffMs: "number",
    message: "value",
  },
  countCalls: { ...reportedCalls, windowMs: "number?", startAgeMs: "number?", agesMs: "number[]" },
  countAllowed: {
    ...reportedCalls,
    windowMs: "number",
    startAgeMs: "number",
    cost: "number",
    limit: "number",
    agesMs: "number[]",
  },

  invalidate: {
    flags,
    /** A tag, a database, or a key prefix (empty for all keys). */
    name: "value",
    /** Empty. Its presence tells watchers of a clear even if the partition is empty. */
    isReported: "value?",
    /** One byte, a `ClearRule`. */
    rule: "value?",
  },
  invalidateTags: { flags, tags: "value[]" },
  inPartitions: { bitmap: "value" },
  openWindow: { id: "number", deadlineMs: "number", selectors: "number[]" },
  /** `slots`, for routing: those that the removal has reached, or none if it has reached all. */
  closeWindow: { id: "number", slots: "number[]" },

  takeTurn: { ticket: "number", lifeMs: "number", waitMs: "number" },
  putInTurn,
  endTurn: { ticket: "number", ...version },
  /** `expiry` is a write time that this write's must exceed. */
  putUnsaved: putInTurn,
  /** `sumMax` limits the sum's absolute value. */
  addUnsaved: { delta: "number", sumMax: "number?" },
  claimUnsaved: {
    flags,
    ownershipEpoch: "number",
    after: "number",
    upTo: "number",
    count: "number",
    name: "value",
    /** Limits the claim to entries that haven't failed, and became unsaved by this write time. */
    untilUs: "number?",
  },
  markSaved: { ...version, expiry: "number" },
  markFailed: { message: "value" },
  forgetSaved: {},
  /** `shiftMs` is added to each of the record's times. */
  putRecord: { recordFlags: "number", expiresAtMs: "number", shiftMs: "number", record: "value" },

  members: { flags },
  countMembers: { flags },
  hasMembers: { flags, names: "value[]" },
  removeMembers: { flags, names: "value[]" },
  /** A negative `count` allows repeats. */
  randomMembers: { flags, ...sample },
  /** `column` is the one `Column` of a hash to return. */
  scanMembers: { flags, ...page, pattern: "value", column: "value?" },

  /** `pairs`: fields alternating with their values. */
  hashSet: { flags, pairs: "value[]" },
  hashGet: { field: "value" },
  hashGetEach: { fields: "value[]" },
  hashLength: { field: "value" },
  hashAdd: hashIncrement,
  hashAddFloat: hashIncrement,
  hashExpire: fieldExpiry,
  hashExpiry: { flags, fields: "value[]" },
  hashGetDelete: { fields: "value[]" },
  hashGetExpire: fieldExpiry,
  hashSetExpire: { expiry: "number", flags, pairs: "value[]" },

  setAdd: { names: "value[]" },
  setPop: sample,
  setMove: { name: "value" },
  combineSets: combination,
  storeCombined: combination,

  /** `pairs`: names alternating with their encoded scores. */
  sortedAdd: { flags, pairs: "value[]" },
  sortedScores: { names: "value[]" },
  sortedRank: { flags, name: "value" },
  sortedRange,
  sortedTake: sortedRange,
  storeSortedRange: sortedRange,
  sortedPop: { flags, count: "number" },

  listPush: { flags, elements: "value[]" },
  listRange: range,
  listTrim: range,
  listTake: { flags, count: "number" },
  listSet: { index: "number", element: "value" },
  listInsert: { flags, pivot: "value", element: "value" },
  /** A `count` of 0 removes all occurrences, and a negative one starts at the tail. */
  listRemove: { count: "number", element: "value" },
  /** RANK, COUNT and MAXLEN of LPOS. For the last two, 0 means all. */
  listFind: { rank: "number", count: "number", seenMax: "number", element: "value" },
  listMove: { flags },

  /** `accesses`: each encoded by `encodeAccess`. */
  getBitFields: { accesses: "value[]" },
  setBitFields: { accesses: "value[]" },
  countBits: { flags, ...range },
  findBit: { flags, ...range },
  combineBits: { flags },
  /** `updates`: see `engine/operations/hyperloglog/registers.ts`. */
  sketchAdd: { updates: "value" },
  sketchCount: {},
  sketchUnion: {},
  sketchMerge: { sketches: "value[]" },

  script: { sha: "value", args: "value[]" },
  evaluate: evaluation,
  evaluateWithoutAdding: evaluation,

  /** `slots`: a u16 each. */
  lock: { flags, leaseMs: "number", name: "value", slots: "value" },
  unlock: heldLock,
  token: { token: "number", ...heldLock },
  /** Default: all keys at once. */
  rollback: { keysPerPage: "number?" },
  atomic: {},
  limit: { sizeBytes: "number" },
  /** Both event names, or neither. */
  label: { ifWritten: "value?", ifDeleted: "value?" },
  logRestore: { version: "number", tokenEpoch: "number", log: "value" },
  stage: { flags, offset: "number", page: "value" },
  swap: { count: "number", expiry: "number" },
} as const satisfies Readonly<Record<string, Fields>>;
export type OperationFields = typeof operationFields;

/**
 * Each field's index in `Operation.numbers` or `Operation.values`; for a list, that of its first item. These are
 * constants because accessor functions would share one inline cache among all operations, and make it megamorphic.
 */
export const At = Object.fromEntries(
  Object.entries(operationFields).map(([name, fields]) => [name, positionsOf(layoutOf(fields))]),
) as { readonly [N in keyof OperationFields]: Positions<OperationFields[N]> };
