import { expect, test } from "vitest";
import { operationFields } from "../arguments/fields.ts";
import type { Fields } from "../arguments/layout.ts";
import { operationTable } from "./table.ts";

const putInTurn =
  "flags expiry staleMs idleMs plainBytes entryFlags tokenEpoch lsn turn value expected? tags[]";

/** What released versions send and expect. Add a row for a new operation, and never change one. */
const released: readonly (readonly [code: number, name: string, form: string, fields: string])[] = [
  [1, "get", "o", "flags"],
  [2, "set", "fvn", "flags value expiry"],
  [3, "getDelete", "v", "schemaTag?"],
  [4, "getExpire", "n", "expiry"],
  [5, "append", "v", "value"],
  [6, "length", "", ""],
  [7, "getRange", "nn", "first last"],
  [8, "setRange", "nv", "offset value"],
  [9, "add", "i", "delta largeDelta?"],
  [10, "addFloat", "v", "delta"],
  [11, "delete", "n", "deadlineMs?"],
  [12, "exists", "", ""],
  [13, "expire", "nf", "expiry flags"],
  [14, "expiry", "f", "flags"],
  [15, "rename", "f", "flags"],
  [16, "copy", "f", "flags"],
  [17, "setAll", "v", "values[]"],
  [18, "version", "", ""],
  [19, "guard", "n", "versions[]"],
  [20, "inspect", "", ""],
  [21, "scan", "nnv", "cursor count pattern type? database? states? hidesUnrestorable?"],
  [24, "size", "v", "database?"],
  [25, "script", "v", "sha args[]"],
  [26, "limit", "n", "sizeBytes"],
  [27, "compareAndSet", "nv", "expiry value expected?"],
  [28, "entry", "", ""],
  [29, "setEach", "v", "values[]"],
  [
    30,
    "put",
    "fnnnnnnnv",
    "flags expiry staleMs idleMs plainBytes entryFlags tokenEpoch lsn value expected? tags[]",
  ],
  [31, "find", "o", "flags"],
  [32, "outdate", "", ""],
  [33, "invalidate", "fv", "flags name isReported? rule?"],
  [34, "load", "fnnnnnv", "flags call lifeMs waitMs eager reader holder tags[]"],
  [35, "abandon", "fnnnv", "flags ownershipEpoch id backoffMs message"],
  [36, "nearFind", "no", "reader flags"],
  [37, "dump", "", ""],
  [38, "restore", "fnv", "flags expiry payload"],
  [39, "getBitFields", "v", "accesses[]"],
  [40, "members", "f", "flags"],
  [41, "countMembers", "f", "flags"],
  [42, "hasMembers", "fv", "flags names[]"],
  [43, "removeMembers", "fv", "flags names[]"],
  [44, "randomMembers", "fnn", "flags count seed"],
  [45, "scanMembers", "fnnv", "flags cursor count pattern column?"],
  [46, "encoding", "", ""],
  [47, "setBitFields", "v", "accesses[]"],
  [48, "countBits", "fn", "flags first last"],
  [49, "findBit", "fn", "flags first last"],
  [50, "hashSet", "fv", "flags pairs[]"],
  [51, "hashGet", "v", "field"],
  [52, "hashGetEach", "v", "fields[]"],
  [53, "hashLength", "v", "field"],
  [54, "hashAdd", "v", "field delta"],
  [55, "hashAddFloat", "v", "field delta"],
  [56, "hashExpire", "nfv", "expiry flags fields[]"],
  [57, "hashExpiry", "fv", "flags fields[]"],
  [58, "combineBits", "f", "flags"],
  [59, "sketchAdd", "v", "updates"],
  [60, "setAdd", "v", "names[]"],
  [61, "setPop", "nn", "count seed"],
  [62, "setMove", "v", "name"],
  [63, "combineSets", "fn", "flags weights[]"],
  [64, "storeCombined", "fn", "flags weights[]"],
  [65, "sketchCount", "", ""],
  [66, "sketchUnion", "", ""],
  [67, "sketchMerge", "v", "sketches[]"],
  [68, "hashGetDelete", "v", "fields[]"],
  [69, "hashGetExpire", "nfv", "expiry flags fields[]"],
  [70, "sortedAdd", "fv", "flags pairs[]"],
  [71, "sortedScores", "v", "names[]"],
  [72, "sortedRank", "fv", "flags name"],
  [73, "sortedRange", "fnnnnv", "flags min max offset? count? minName? maxName?"],
  [74, "sortedTake", "fnnnnv", "flags min max offset? count? minName? maxName?"],
  [75, "storeSortedRange", "fnnnnv", "flags min max offset? count? minName? maxName?"],
  [76, "sortedPop", "fn", "flags count"],
  [77, "hashSetExpire", "nfv", "expiry flags pairs[]"],
  [80, "listPush", "fv", "flags elements[]"],
  [81, "listRange", "n", "first last"],
  [82, "listTrim", "n", "first last"],
  [83, "listTake", "fn", "flags count"],
  [84, "listSet", "nv", "index element"],
  [85, "listInsert", "fv", "flags pivot element"],
  [86, "listRemove", "nv", "count element"],
  [87, "listFind", "nnnv", "rank count seenMax element"],
  [88, "listMove", "f", "flags"],
  [100, "lock", "fnv", "flags leaseMs name slots"],
  [101, "unlock", "v", "name options?"],
  [102, "token", "nv", "token name options?"],
  [103, "rollback", "n", "keysPerPage?"],
  [104, "atomic", "", ""],
  [105, "watch", "", ""],
  [110, "evaluate", "fv", "flags sha source args[]"],
  [111, "evaluateWithoutAdding", "fv", "flags sha source args[]"],
  [115, "move", "", ""],
  [120, "label", "v", "ifWritten? ifDeleted?"],
  [125, "describe", "n", "valueBytes states?"],
  [126, "logRestore", "nnv", "version tokenEpoch log"],
  [127, "countCalls", "n", "expiry calls windowId windowMs? startAgeMs? agesMs[]"],
  [130, "invalidateTags", "fv", "flags tags[]"],
  [131, "openWindow", "n", "id deadlineMs selectors[]"],
  [132, "closeWindow", "n", "id slots[]"],
  [133, "inPartitions", "v", "bitmap"],
  [134, "takeTurn", "n", "ticket lifeMs waitMs"],
  [135, "putInTurn", "fnnnnnnnnv", putInTurn],
  [136, "endTurn", "n", "ticket tokenEpoch lsn"],
  [137, "putUnsaved", "fnnnnnnnnv", putInTurn],
  [138, "claimUnsaved", "fnnnnvn", "flags ownershipEpoch after upTo count name untilUs?"],
  [139, "markSaved", "n", "tokenEpoch lsn expiry"],
  [140, "markFailed", "v", "message"],
  [141, "forgetSaved", "", ""],
  [142, "addUnsaved", "nn", "delta sumMax?"],
  [143, "putRecord", "nnnv", "recordFlags expiresAtMs shiftMs record"],
  [144, "countAllowed", "n", "expiry calls windowId windowMs startAgeMs cost limit agesMs[]"],
  [254, "stage", "fnv", "flags offset page"],
  [255, "swap", "nn", "count expiry"],
];

/** The last letter of a form applies to all further arguments, so repeating it changes no byte. */
const shortest = (form: string): string => form.replace(/(.)\1+$/, "$1");

test("every operation keeps its code and its wire format", () => {
  expect(operationTable.flatMap((row, code) => (row ? [[code, row.name, shortest(row.form)]] : []))).toEqual(
    released.map(([code, name, form]) => [code, name, shortest(form)]),
  );
});

test("every operation keeps the order of its fields, and which of them are optional or lists", () => {
  const described = (fields: Fields): string =>
    Object.entries(fields)
      .map(([name, type]) => name + type.replace(/^\w+/, ""))
      .join(" ");
  expect(
    Object.fromEntries(Object.entries(operationFields).map(([name, fields]) => [name, described(fields)])),
  ).toEqual(Object.fromEntries(released.map(([, name, , fields]) => [name, fields])));
});
