import * as fc from "fast-check";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { deltaByPosition } from "../../../../tests/support/node/by-position.ts";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { Type } from "../../../storage/extension.ts";
import { spanOf } from "../../../storage/span.ts";
import { fragmentation } from "../../keyspace/fragments.ts";
import { valueSizeBytesMax } from "../../keyspace/limits.ts";
import { Code } from "../../keyspace/operation.ts";
import { PackedCursor, scoreBytes, tooMany, writeScore } from "../../keyspace/packed.ts";
import { RangeFlag } from "./sorted-ranges.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const usual = { ...fragmentation };
let pair: PartitionPair;

beforeAll(() => {
  Object.assign(fragmentation, { packedBytesMax: 60, fragmentBytes: 40 });
});
afterAll(() => {
  Object.assign(fragmentation, usual);
});
beforeEach(() => {
  pair = new PartitionPair();
});

const name = fc.integer({ min: 0, max: 300 }).map((n) => `field:${n}`);
const fields = fc.array(fc.tuple(name, fc.string({ maxLength: 20 })), { minLength: 1, maxLength: 12 });
const names = fc.uniqueArray(name, { minLength: 1, maxLength: 12 });
const step = fc.oneof(
  { weight: 3, arbitrary: fc.record({ set: fields }) },
  { weight: 1, arbitrary: fc.record({ remove: names }) },
  { weight: 1, arbitrary: fc.record({ get: names }) },
);

function pairsOf(packed: unknown): Map<string, string> {
  const all = new Map<string, string>();
  const buffer = Buffer.from(packed as string, "latin1");
  for (let at = 0; at < buffer.length;) {
    const take = (): string => {
      const length = buffer[at]!;
      at += 1 + length;
      return buffer.toString("latin1", at - length, at);
    };
    const field = take();
    all.set(field, take());
  }
  return all;
}

test("a hash of any size matches a model on the owner and the replica, and leaks no fragments", async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 60 }), (steps) => {
      pair = new PartitionPair();
      const model = new Map<string, string>();
      for (const one of steps) {
        if ("set" in one) {
          const before = model.size;
          for (const [field, value] of one.set) model.set(field, value);
          const values = one.set.flat().map(bytes);
          expect(pair.one(Code.hashSet, ["h"], { values })).toBe(model.size - before);
        } else if ("remove" in one) {
          const removed = one.remove.filter((field) => model.delete(field)).length;
          const given = { values: one.remove.map(bytes), flags: Type.hash };
          expect(pair.one(Code.removeMembers, ["h"], given)).toBe(removed);
        } else {
          const values = one.get.map(bytes);
          const expected = one.get.map((field) => model.get(field) ?? null);
          expect(pair.one(Code.hashGetEach, ["h"], { values })).toEqual(expected);
        }
        expect(pair.one(Code.countMembers, ["h"], { flags: Type.hash })).toBe(model.size);
        expect(pairsOf(pair.one(Code.members, ["h"], { flags: Type.hash }))).toEqual(model);
        expect([pair.owner.count(0), pair.one(Code.exists, ["h"])]).toEqual(model.size > 0 ? [1, 1] : [0, 0]);
      }
      pair.one(Code.delete, ["h"]);
      expect([pair.owner.size, pair.replica.size]).toEqual([0, 0]);
    }),
    { numRuns: 60 },
  );
});

const score = fc.integer({ min: -5, max: 40 });
const scored = fc.array(fc.tuple(name, score), { minLength: 1, maxLength: 12 });
const sortedStep = fc.oneof(
  { weight: 4, arbitrary: fc.record({ add: scored }) },
  { weight: 1, arbitrary: fc.record({ remove: names }) },
  { weight: 1, arbitrary: fc.record({ take: fc.tuple(score, score) }) },
);

function encoded(score: number): Buffer {
  const buffer = Buffer.alloc(scoreBytes);
  writeScore(buffer, 0, score);
  return buffer;
}

function membersOf(packed: unknown): [string, number][] {
  const found: [string, number][] = [];
  const all = new PackedCursor(Type.sortedSet, spanOf(bytes(packed as string)));
  while (all.next()) {
    found.push([Buffer.from(all.bytes).toString("latin1", all.nameFrom, all.nameTo), all.score]);
  }
  return found;
}

test("a sorted set of any size keeps its members in order and reports their ranks", async () => {
  await fc.assert(
    fc.property(fc.array(sortedStep, { minLength: 1, maxLength: 50 }), (steps) => {
      pair = new PartitionPair();
      const model = new Map<string, number>();
      const sorted = (): [string, number][] =>
        [...model].sort(([a, one], [b, other]) => one - other || (a < b ? -1 : 1));
      for (const one of steps) {
        const { size } = model;
        if ("add" in one) {
          for (const [member, its] of one.add) model.set(member, its);
          const values = one.add.flatMap(([member, its]) => [bytes(member), encoded(its)]);
          expect(pair.one(Code.sortedAdd, ["z"], { values })).toBe(model.size - size);
        } else if ("remove" in one) {
          for (const member of one.remove) model.delete(member);
          const given = { values: one.remove.map(bytes), flags: Type.sortedSet };
          expect(pair.one(Code.removeMembers, ["z"], given)).toBe(size - model.size);
        } else {
          const taken = sorted().filter(([, its]) => its >= one.take[0] && its <= one.take[1]);
          for (const [member] of taken) model.delete(member);
          const given = { numbers: [...one.take, 0, -1], flags: RangeFlag.byScore };
          expect(membersOf(pair.one(Code.sortedTake, ["z"], given))).toEqual(taken);
        }
        const all = sorted();
        expect(membersOf(pair.one(Code.members, ["z"], { flags: Type.sortedSet }))).toEqual(all);
        const [first, last] = [Math.floor(all.length / 3), Math.floor((2 * all.length) / 3)];
        const range = pair.one(Code.sortedRange, ["z"], { numbers: [first, last, 0, -1] });
        expect(membersOf(range)).toEqual(all.slice(first, last + 1));
        const [member] = all[first] ?? ["nobody"];
        const rank = all.length === 0 ? null : first;
        expect(pair.one(Code.sortedRank, ["z"], { values: [bytes(member)] })).toBe(rank);
        expect(pair.owner.count(0)).toBe(model.size > 0 ? 1 : 0);
      }
      pair.one(Code.delete, ["z"]);
      expect([pair.owner.size, pair.replica.size]).toEqual([0, 0]);
    }),
    { numRuns: 60 },
  );
});

test.for([
  ["ascending", (i: number): number => i],
  ["descending", (i: number): number => -i],
  ["scattered", (i: number): number => (i * 7_919) % 97],
] as const)(
  "members with %s scores that share a leaf are added, moved and removed with one patch",
  ([, scoreOf], context) => {
    const small = { ...fragmentation };
    Object.assign(fragmentation, usual);
    context.onTestFinished(() => void Object.assign(fragmentation, small));
    const model = new Map<string, number>();
    const add = (first: number, shift: number): void => {
      const added = Array.from(
        { length: 2_000 },
        (_, i) => [`member:${first + i}`, scoreOf(first + i) + shift] as const,
      );
      for (const [member, its] of added) model.set(member, its);
      pair.one(Code.sortedAdd, ["z"], {
        values: added.flatMap(([member, its]) => [bytes(member), encoded(its)]),
      });
    };
    const remove = (): void => {
      const removed = [...model.keys()].filter((_, i) => i % 3 === 0 || i < 500);
      for (const member of removed) model.delete(member);
      pair.one(Code.removeMembers, ["z"], { values: removed.map(bytes), flags: Type.sortedSet });
    };
    for (const change of [() => add(0, 0), () => add(2_000, 0), () => add(1_000, 0.5), remove]) {
      change();
      expect(pair.effectCount).toBeLessThan(800);
      const sorted = [...model].sort(([a, one], [b, other]) => one - other || (a < b ? -1 : 1));
      expect(membersOf(pair.one(Code.members, ["z"], { flags: Type.sortedSet }))).toEqual(
        sorted.map(([member, its]) => [member, its + 0]),
      );
      expect(pair.one(Code.sortedRank, ["z"], { values: [bytes(sorted[1_234]![0])] })).toBe(1_234);
    }
  },
);

test("the only remaining member of a large sorted set can be rescored and removed", () => {
  const names = Array.from({ length: 30 }, (_, i) => `member ${i}`);
  const values = names.flatMap((one, i) => [bytes(one), encoded(i)]);
  pair.one(Code.sortedAdd, ["z"], { values });
  expect(pair.owner.fragments).toBeGreaterThan(20);
  pair.one(Code.removeMembers, ["z"], { values: names.slice(1).map(bytes), flags: Type.sortedSet });
  pair.one(Code.sortedAdd, ["z"], { values: [bytes("member 0"), encoded(7)] });
  expect(membersOf(pair.one(Code.members, ["z"], { flags: Type.sortedSet }))).toEqual([["member 0", 7]]);
  pair.one(Code.removeMembers, ["z"], { values: [bytes("member 0")], flags: Type.sortedSet });
  expect([pair.owner.size, pair.replica.size]).toEqual([0, 0]);
});

test("a large collection's fragments follow it when it is overwritten, renamed, copied, deleted or expired", () => {
  const fill = (key: string): void => {
    const values = Array.from({ length: 30 }, (_, i) => bytes(`member ${i}`));
    expect(pair.one(Code.setAdd, [key], { values })).toBe(30);
    expect(pair.owner.fragments).toBeGreaterThan(5);
  };
  const count = (key: string) => pair.one(Code.countMembers, [key], { flags: Type.set });
  fill("a");
  pair.set("a", "text");
  expect(pair.owner.size).toBe(1);
  fill("b");
  fill("c");
  const one = pair.owner.size;
  pair.one(Code.rename, ["b", "c"]);
  expect([count("b"), count("c"), pair.owner.size < one]).toEqual([0, 30, true]);
  pair.one(Code.copy, ["c", "d"]);
  pair.one(Code.delete, ["c"]);
  expect([count("c"), count("d")]).toEqual([0, 30]);
  pair.one(Code.expire, ["d"], { numbers: [pair.nowMs + 5] });
  pair.nowMs += 10;
  // An expired collection stays in the store until it is swept or overwritten.
  expect(pair.one(Code.add, ["d"], deltaByPosition(1n))).toBe(1);
  expect([pair.owner.size, pair.replica.size]).toEqual([2, 2]);
});

test("clients can't use fragment keys", () => {
  const key = Buffer.concat([Buffer.from("ff72696e67667267", "hex"), Buffer.alloc(14)]).toString("latin1");
  expect(pair.set(key, "x")).toMatchObject({ failure: expect.stringContaining("reserved for internal use") });
});

test("a hash field can hold a value close to the maximum size", () => {
  const small = Array.from({ length: 30 }, (_, i) => bytes(`field ${i}`));
  pair.one(Code.hashSet, ["h"], { values: small.flatMap((field) => [field, field]) });
  const value = Buffer.alloc(valueSizeBytesMax - 1_024, "v");
  expect(pair.one(Code.hashSet, ["h"], { values: [bytes("big"), value] })).toBe(1);
  expect(pair.one(Code.countMembers, ["h"], { flags: Type.hash })).toBe(31);
  expect(pair.one(Code.hashLength, ["h"], { values: [bytes("big")] })).toBe(value.length);
  const larger = { values: [bytes("larger"), Buffer.alloc(valueSizeBytesMax, "v")] };
  expect(pair.one(Code.hashSet, ["h"], larger)).toMatchObject({
    failure: expect.stringContaining("TOO_LARGE"),
  });
  expect(pair.one(Code.countMembers, ["h"], { flags: Type.hash })).toBe(31);
});

test("a read that repeats one field of a large hash beyond the reply limit fails with the limit error", () => {
  const field = bytes("field");
  pair.one(Code.hashSet, ["h"], { values: [field, Buffer.alloc(100_000)] });
  expect(pair.one(Code.hashGetEach, ["h"], { values: Array(200).fill(field) })).toEqual(tooMany);
});
