import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import {
  byPosition,
  deltaByPosition,
  type OperationArguments,
} from "../../../tests/support/node/by-position.ts";
import { orphansIn } from "../../../tests/support/node/orphans.ts";
import { PartitionPair } from "../../../tests/support/node/partition-pair.ts";
import { testStores } from "../../../tests/support/node/stores.ts";
import { Type } from "../../storage/extension.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { encodeEffects } from "../keyspace/effects.ts";
import { fragmentation } from "../keyspace/fragments.ts";
import { Keyspace } from "../keyspace/keyspace.ts";
import { valueSizeBytesMax } from "../keyspace/limits.ts";
import { atomicBatchOf, Code, type Operation, ofKey, setOf } from "../keyspace/operation.ts";
import { putResult, type Result, resultSizeBytes } from "../results/result.ts";
import { encodeAccess } from "./bitmaps/bit-fields.ts";
import { atomicBatchSizeBytesMax, costOf, execute, fits } from "./execute.ts";
import { updatesOf } from "./hyperloglog/registers.ts";
import { putOf } from "./types/entries.ts";
import { SetFlag } from "./types/strings.ts";

const nowMs = 1_000;
const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const key = fc.constantFrom("a", "b", "c", "d".repeat(200)).map(bytes);
const value = fc.oneof(
  fc.constantFrom("1", "2.5", "x".repeat(300), "y".repeat(2_000)).map(bytes),
  fc.uint8Array({ maxLength: 40 }).map((array) => Buffer.from(array)),
);
const place = fc.integer({ min: -2_500, max: 2_500 });
const setFlags = fc.constantFrom(
  0,
  SetFlag.get,
  SetFlag.ifAbsent,
  SetFlag.ifPresent,
  SetFlag.ifAbsent | SetFlag.get,
);
const expiry = fc.constantFrom(0, 500, 5_000);
const flags = fc.constantFrom(0, 1);

const dumped = fc.constantFrom(
  ...["AAAAAAEAeHh4", ""].map((text) => Buffer.from(text, "base64")),
  dumpOf((pair) => pair.set("k", "value")),
  dumpOf((pair) => pair.one(Code.hashSet, ["k"], { values: [bytes("field"), bytes("value")] })),
);

function dumpOf(fill: (pair: PartitionPair) => unknown): Buffer {
  const pair = new PartitionPair();
  fill(pair);
  return bytes(pair.one(Code.dump, ["k"]) as string);
}

function any(
  code: Code,
  keys: number,
  given: fc.Arbitrary<OperationArguments> = fc.constant({}),
): fc.Arbitrary<Operation> {
  const named = fc.array(key, { minLength: keys, maxLength: keys });
  return fc.tuple(named, given).map(([bytes, what]) => byPosition(code, bytes, what));
}

const values = fc.array(value, { minLength: 1, maxLength: 1 });
const numbers = (...each: fc.Arbitrary<number>[]) => fc.tuple(...each);

const anyOperation = fc.oneof(
  any(Code.get, 1),
  any(Code.entry, 1),
  any(Code.set, 1, fc.record({ values, numbers: numbers(expiry), flags: setFlags })),
  any(
    Code.compareAndSet,
    1,
    fc.record({ values: fc.array(value, { minLength: 1, maxLength: 2 }), numbers: numbers(expiry) }),
  ),
  any(Code.getDelete, 1),
  any(Code.getExpire, 1, fc.record({ numbers: numbers(expiry) })),
  any(Code.append, 1, fc.record({ values })),
  any(Code.length, 1),
  any(Code.getRange, 1, fc.record({ numbers: numbers(place, place) })),
  any(Code.setRange, 1, fc.record({ numbers: numbers(fc.nat(2_500)), values })),
  any(Code.add, 1, fc.bigInt(-(10n ** 17n), 10n ** 17n).map(deltaByPosition)),
  any(
    Code.addFloat,
    1,
    fc.constantFrom("1.5", "1e4000", "-3").map((text) => ({ values: [bytes(text)] })),
  ),
  fc
    .tuple(key, value, fc.nat(2_000), fc.array(value.filter(({ length }) => length <= 255)))
    .map(([name, bytesOf, staleMs, tags]) =>
      putOf(name, bytesOf, { expiry: -1_000, staleMs, idleMs: staleMs, tags }),
    ),
  any(Code.find, 1),
  any(Code.outdate, 1),
  any(Code.countCalls, 1, fc.record({ numbers: fc.constant([-60_000, 0, -1, 60_000, 10, 10, 0]) })),
  any(Code.countCalls, 1, fc.record({ numbers: numbers(fc.constantFrom(0, -60_000), fc.nat(), fc.nat(1)) })),
  any(Code.delete, 2),
  any(Code.exists, 2),
  any(Code.expire, 1, fc.record({ numbers: numbers(expiry), flags })),
  any(Code.expiry, 1, fc.record({ flags })),
  any(Code.rename, 2, fc.record({ flags })),
  any(Code.copy, 2, fc.record({ flags })),
  any(Code.setEach, 2, fc.record({ values: fc.array(value, { minLength: 2, maxLength: 2 }) })),
  any(Code.setAll, 2, fc.record({ values: fc.array(value, { minLength: 2, maxLength: 2 }) })),
  any(Code.version, 2),
  any(Code.inspect, 1),
  any(Code.scan, 0, fc.constant({ numbers: [0, 9], values: [bytes("")] })),
  any(Code.size, 0),
  ...anyOfMembers(),
  ...anyOfBits(),
);

function anyOfBits(): fc.Arbitrary<Operation>[] {
  const access = fc
    .record({
      action: fc.nat(2),
      overflow: fc.nat(2),
      isSigned: fc.boolean(),
      bits: fc.integer({ min: 1, max: 63 }),
      offset: fc.nat(40_000),
      amount: fc.bigInt(-9n, 9n),
    })
    .map(encodeAccess);
  const accesses = fc.record({ values: fc.array(access, { maxLength: 5 }) });
  const updates = fc.constantFrom(0, 3, 3_000).map((length) => ({
    values: [updatesOf(Array.from({ length }, (_, i) => bytes(`${i}`)))],
  }));
  return [
    ...[Code.getBitFields, Code.setBitFields, Code.setBitFields].map((code) => any(code, 1, accesses)),
    ...[Code.countBits, Code.findBit].map((code) =>
      any(code, 1, fc.record({ numbers: numbers(place, place) })),
    ),
    any(Code.combineBits, 3, fc.record({ flags: fc.nat(2) })),
    any(Code.sketchAdd, 1, updates),
    any(Code.sketchCount, 1),
    any(Code.sketchUnion, 2),
    any(Code.sketchMerge, 2),
  ];
}

function anyOfMembers(): fc.Arbitrary<Operation>[] {
  const names = fc.array(value, { minLength: 1, maxLength: 4 });
  const pairs = fc.array(fc.tuple(value, value), { minLength: 1, maxLength: 4 }).map((all) => all.flat());
  const type = fc.constantFrom(Type.hash, Type.set, Type.sortedSet);
  const scored = value.map((name) => [name, Buffer.alloc(8, 0x81)]);
  return [
    any(Code.members, 1, fc.record({ flags: fc.oneof(type, fc.constant(Type.list)) })),
    any(Code.hasMembers, 1, fc.record({ flags: type, values: names })),
    any(Code.removeMembers, 1, fc.record({ flags: type, values: names })),
    any(
      Code.randomMembers,
      1,
      fc.record({ flags: type, numbers: numbers(fc.constantFrom(-9, 2), fc.constant(0.3)) }),
    ),
    any(Code.scanMembers, 1, fc.constant({ flags: Type.hash, numbers: [0, 9], values: [bytes("")] })),
    ...[0, 1, 2].map(() => any(Code.hashSet, 1, fc.record({ values: pairs }))),
    ...[0, 1].map(() => any(Code.setAdd, 1, fc.record({ values: names }))),
    any(Code.setPop, 1, fc.constant({ numbers: [2, 0.5] })),
    any(Code.setMove, 2, fc.record({ values })),
    any(Code.combineSets, 3, fc.record({ flags: fc.constantFrom(0, 1, 2, 4, 5, 6) })),
    any(Code.storeCombined, 3, fc.record({ flags: fc.constantFrom(0, 1, 2, 4, 5, 6) })),
    ...[0, 1].map(() => any(Code.sortedAdd, 1, fc.record({ values: scored }))),
    any(Code.sortedScores, 1, fc.record({ values: names })),
    any(Code.sortedRank, 1, fc.record({ values })),
    any(Code.sortedRange, 1, fc.constant({ numbers: [0, -1, 0, -1] })),
    any(Code.sortedTake, 1, fc.constant({ numbers: [0, 1, 0, -1] })),
    any(
      Code.sortedPop,
      2,
      fc.record({ flags: fc.constantFrom(0, 4), numbers: numbers(fc.integer({ min: 1, max: 9 })) }),
    ),
    any(Code.storeSortedRange, 2, fc.constant({ numbers: [0, 1, 0, -1] })),
    ...[0, 1, 2].map(() => any(Code.listPush, 1, fc.record({ flags, values: names }))),
    any(Code.listRange, 1, fc.constant({ numbers: [0, -1] })),
    any(Code.listTrim, 1, fc.record({ numbers: numbers(fc.nat(3), fc.constant(-2)) })),
    any(Code.listTake, 2, fc.record({ flags, numbers: numbers(fc.nat(9)) })),
    any(Code.listSet, 1, fc.record({ numbers: numbers(fc.nat(5)), values })),
    any(Code.listInsert, 1, fc.record({ flags, values: fc.tuple(value, value) })),
    any(Code.listRemove, 1, fc.record({ numbers: numbers(fc.constantFrom(-1, 0, 2)), values })),
    any(Code.listFind, 1, fc.record({ numbers: fc.constant([1, 0, 0]), values })),
    any(Code.listMove, 2, fc.record({ flags: fc.constantFrom(0, 1, 4, 5) })),
    any(
      Code.hashExpire,
      1,
      fc.record({ numbers: numbers(fc.constantFrom(1, nowMs + 1_000)), values: names }),
    ),
    any(Code.hashGetDelete, 1, fc.record({ values: names })),
    any(Code.hashGetExpire, 1, fc.record({ numbers: numbers(fc.constantFrom(1, 5_000)), values: names })),
    any(Code.hashSetExpire, 1, fc.record({ numbers: numbers(expiry), values: pairs, flags: fc.nat(2) })),
    any(Code.hashExpiry, 1, fc.record({ values: names })),
    any(Code.dump, 1),
    any(Code.restore, 1, fc.record({ flags, numbers: numbers(expiry), values: fc.tuple(dumped) })),
    any(Code.hashGet, 1, fc.record({ values })),
    any(Code.hashGetEach, 1, fc.record({ values: names })),
    any(Code.hashAdd, 1, fc.record({ values: fc.tuple(value, fc.constant(bytes("5"))) })),
    any(Code.hashAddFloat, 1, fc.record({ values: fc.tuple(value, fc.constant(bytes("1e40"))) })),
  ];
}

function executeBatch(
  store: PartitionStore,
  lsn: number,
  parts: readonly Operation[],
): { keyspace: Keyspace; results: Result } {
  const keyspace = new Keyspace(store);
  keyspace.begin(nowMs, lsn, true);
  return { keyspace, results: execute(keyspace, atomicBatchOf(parts)) };
}

test.each([
  ["few", fragmentation],
  ["many", { packedBytesMax: 200, fragmentBytes: 100 }],
])(
  "an atomic batch never writes and returns more than its estimated cost, with %s large collections",
  async (_, sizes) => {
    const usual = { ...fragmentation };
    Object.assign(fragmentation, sizes);
    onTestFinished(() => {
      Object.assign(fragmentation, usual);
    });
    await fc.assert(
      fc.property(
        fc.array(anyOperation),
        fc.array(anyOperation, { minLength: 1, maxLength: 30 }),
        (before, batch) => {
          const store = testStores().create();
          executeBatch(store, 1, before);
          const cost = costOf(batch, store, nowMs);
          const { keyspace, results } = executeBatch(store, 2, batch);
          const answer = Buffer.alloc(resultSizeBytes(results));
          expect(putResult(answer, 0, results)).toBe(answer.length);
          expect(encodeEffects(answer, keyspace.effects).length).toBeLessThanOrEqual(cost);
          expect(orphansIn(store)).toBe(0);
        },
      ),
      { numRuns: 500 },
    );
  },
);

test("the largest value with the longest key fits in a request, but a batch larger than a message doesn't", () => {
  const store = testStores().create();
  const longest = Buffer.alloc(65_536, "k");
  const largest = Buffer.alloc(valueSizeBytesMax, "v");
  const set = setOf(longest, largest);
  const get = ofKey(Code.get, longest);
  expect([fits(set, store, nowMs), costOf([set], store, nowMs) <= atomicBatchSizeBytesMax]).toEqual([
    true,
    true,
  ]);
  executeBatch(store, 1, [set]);
  expect(fits(get, store, nowMs)).toBe(true);
  const times = Math.ceil(atomicBatchSizeBytesMax / valueSizeBytesMax) + 1;
  expect(fits(atomicBatchOf(new Array<Operation>(times).fill(get)), store, nowMs)).toBe(false);
  const append = byPosition(Code.append, [bytes("n")], { values: [largest.subarray(0, 1_000_000)] });
  expect(fits(atomicBatchOf(new Array<Operation>(16).fill(append)), store, nowMs)).toBe(false);
});
