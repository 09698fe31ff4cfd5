import * as fc from "fast-check";
import { expect, test } from "vitest";
import { byPosition } from "../../../../tests/support/node/by-position.ts";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { Type } from "../../../storage/extension.ts";
import { spanOf } from "../../../storage/span.ts";
import { Code } from "../../keyspace/operation.ts";
import { PackedCursor, scoreAt, scoreBytes, writeScore } from "../../keyspace/packed.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");

function scoreOf(score: number): Buffer {
  const encoded = Buffer.alloc(scoreBytes);
  writeScore(encoded, 0, score);
  return encoded;
}

function membersOf(pair: PartitionPair, type: Type): [name: string, score: number][] {
  const value = pair.owner.peek(bytes("k"), pair.nowMs)?.value ?? Buffer.alloc(0);
  const members = new PackedCursor(type, spanOf(value));
  const found: [string, number][] = [];
  while (members.next()) {
    const name = value.toString("latin1", members.nameFrom, members.nameTo);
    found.push([name, type === Type.set ? 1 : members.score]);
  }
  return found;
}

const number = fc.oneof(fc.double({ noNaN: true }), fc.integer({ min: -3, max: 3 }));

test("scores survive encoding, and their bytes sort in numeric order", async () => {
  await fc.assert(
    fc.property(number, number, (a, b) => {
      const [one, other] = [scoreOf(a), scoreOf(b)];
      expect([scoreAt(one, 0), scoreAt(other, 0)]).toEqual([a + 0, b + 0]);
      expect(Math.sign(one.compare(other))).toBe(a < b ? -1 : a > b ? 1 : 0);
    }),
    { numRuns: 2_000 },
  );
});

const name = fc.constantFrom("a", "b", "aa", "", "c".repeat(200), "d", "e");

test("a sorted set stays ordered by score and name under random changes, on the owner and the replica", async () => {
  const step = fc.oneof(
    fc.record({
      kind: fc.constant("add" as const),
      given: fc.array(fc.tuple(name, number), { minLength: 1, maxLength: 8 }),
    }),
    fc.record({
      kind: fc.constant("remove" as const),
      given: fc.array(name, { minLength: 1, maxLength: 3 }),
    }),
    fc.record({
      kind: fc.constant("take" as const),
      given: fc.tuple(fc.integer({ min: -4, max: 4 }), fc.nat(3)),
    }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 25 }), (steps) => {
      const pair = new PartitionPair();
      let model: [string, number][] = [];
      for (const { kind, given } of steps) {
        const { length } = model;
        if (kind === "add") {
          const values = given.flatMap(([one, score]) => [bytes(one), scoreOf(score)]);
          const next = new Map([
            ...model,
            ...given.map(([one, score]): [string, number] => [one, score + 0]),
          ]);
          model = [...next].sort(([a, s], [b, t]) => (s === t ? bytes(a).compare(bytes(b)) : s - t));
          expect(pair.one(Code.sortedAdd, ["k"], { values })).toBe(model.length - length);
        } else if (kind === "remove") {
          model = model.filter(([one]) => !given.includes(one));
          const removed = pair.one(Code.removeMembers, ["k"], {
            flags: Type.sortedSet,
            values: given.map(bytes),
          });
          expect(removed).toBe(length - model.length);
        } else {
          const [first, more] = given;
          const from = Math.max(first < 0 ? length + first : first, 0);
          const last = first < 0 && first + more >= 0 ? -1 : first + more;
          const end = last < 0 ? length + last + 1 : last + 1;
          model = model.filter((_, i) => i < from || i >= end);
          pair.run(byPosition(Code.sortedTake, [bytes("k")], { numbers: [first, last, 0, -1] }));
        }
        expect(membersOf(pair, Type.sortedSet)).toEqual(model);
      }
    }),
    { numRuns: 400 },
  );
});

test("a set holds no duplicates, and pops the requested number of members", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.array(name, { minLength: 1, maxLength: 9 }), { minLength: 1, maxLength: 9 }),
      fc.nat(5),
      fc.double({ min: 0, max: 0.99, noNaN: true }),
      (adds, count, drawn) => {
        const pair = new PartitionPair();
        const model = new Set<string>();
        for (const names of adds) {
          const { size } = model;
          for (const one of names) model.add(one);
          expect(pair.one(Code.setAdd, ["k"], { values: names.map(bytes) })).toBe(model.size - size);
        }
        expect(membersOf(pair, Type.set).map(([one]) => one)).toEqual([...model]);
        pair.one(Code.setPop, ["k"], { numbers: [count, drawn] });
        const left = membersOf(pair, Type.set).map(([one]) => one);
        expect(left).toHaveLength(Math.max(model.size - count, 0));
        expect(left.every((one) => model.has(one))).toBe(true);
      },
    ),
    { numRuns: 300 },
  );
});
