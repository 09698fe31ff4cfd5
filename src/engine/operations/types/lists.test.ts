import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { OperationArguments } from "../../../../tests/support/node/by-position.ts";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { Type } from "../../../storage/extension.ts";
import { spanOf } from "../../../storage/span.ts";
import { firstNodeNumber, fragmentation, newId } from "../../keyspace/fragments.ts";
import { Keyspace } from "../../keyspace/keyspace.ts";
import { Code } from "../../keyspace/operation.ts";
import { PackedCursor } from "../../keyspace/packed.ts";
import { Ranks } from "../../keyspace/ranks.ts";
import { wrongType } from "../../results/result.ts";
import { ListFlag } from "./lists.ts";

const { last, ifPresent, toLast } = ListFlag;
const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const usual = { ...fragmentation };
let pair: PartitionPair;

beforeEach(() => {
  pair = new PartitionPair();
});
afterEach(() => {
  Object.assign(fragmentation, usual);
});

function textsOf(packed: unknown): string[] {
  const buffer = bytes(packed as string);
  const all = new PackedCursor(Type.list, spanOf(buffer));
  const texts: string[] = [];
  while (all.next()) texts.push(buffer.toString("latin1", all.nameFrom, all.nameTo));
  return texts;
}

const ask = (code: Code, given: OperationArguments = {}, keys = ["l"]): unknown =>
  pair.one(code, keys, given);
const all = (key = "l"): string[] => textsOf(ask(Code.listRange, { numbers: [0, -1] }, [key]));

/** Few distinct values, so that duplicates occur, and one that is larger than a fragment. */
const value = fc.oneof(
  { weight: 9, arbitrary: fc.constantFrom("", "a", "b", "some more", "as long as a name may be") },
  { weight: 1, arbitrary: fc.constant("long".repeat(40)) },
);
const values = fc.array(value, { minLength: 1, maxLength: 12 });
const place = fc.integer({ min: -40, max: 40 });
const end = fc.constantFrom(0, last);

/** A random list operation, applied to both the list and an array model. */
const step: fc.Arbitrary<(model: string[]) => void> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.tuple(values, end).map(([given, flags]) => (model: string[]) => {
      if (flags === last) model.push(...given);
      else model.unshift(...[...given].reverse());
      expect(ask(Code.listPush, { values: given.map(bytes), flags })).toBe(model.length);
    }),
  },
  fc.tuple(fc.nat(30), end).map(([count, flags]) => (model: string[]) => {
    const first = flags === last ? Math.max(model.length - count, 0) : 0;
    const isThere = model.length > 0;
    const expected = model.splice(first, count);
    const taken = ask(Code.listTake, { numbers: [count], flags }) as [number, string] | null;
    expect(taken && textsOf(taken[1])).toEqual(isThere ? expected : null);
  }),
  fc.tuple(fc.nat(5), fc.integer({ min: -6, max: -1 })).map(([from, to]) => (model: string[]) => {
    model.splice(0, model.length, ...model.slice(from, to === -1 ? undefined : to + 1));
    expect(ask(Code.listTrim, { numbers: [from, to] })).toBe("OK");
  }),
  fc.tuple(place, value).map(([at, text]) => (model: string[]) => {
    const isThere = model.at(at) !== undefined;
    if (isThere) model.splice(at, 1, text);
    const result = ask(Code.listSet, { numbers: [at], values: [bytes(text)] });
    expect(result === "OK").toBe(isThere);
  }),
  fc.tuple(value, value, end).map(([pivot, text, flags]) => (model: string[]) => {
    const at = model.indexOf(pivot);
    const expected = model.length === 0 ? 0 : at < 0 ? -1 : model.length + 1;
    if (at >= 0) model.splice(flags === last ? at + 1 : at, 0, text);
    expect(ask(Code.listInsert, { values: [bytes(pivot), bytes(text)], flags })).toBe(expected);
  }),
  fc.tuple(value, fc.integer({ min: -3, max: 3 })).map(([text, count]) => (model: string[]) => {
    const ranks = [...model.keys()].filter((rank) => model[rank] === text);
    const chosen = count < 0 ? ranks.slice(count) : ranks.slice(0, count || undefined);
    for (const rank of chosen.reverse()) model.splice(rank, 1);
    expect(ask(Code.listRemove, { numbers: [count], values: [bytes(text)] })).toBe(chosen.length);
  }),
  fc.tuple(end, fc.constantFrom(0, toLast)).map(([from, to]) => (model: string[]) => {
    const moved = from === last ? model.pop() : model.shift();
    if (moved !== undefined && to === toLast) model.push(moved);
    else if (moved !== undefined) model.unshift(moved);
    expect(ask(Code.listMove, { flags: from | to }, ["l", "l"])).toBe(moved ?? null);
  }),
);

test.each([
  ["one entry", usual],
  ["many", { packedBytesMax: 60, fragmentBytes: 40 }],
])(
  "a list stored in %s matches an array on the owner and the replica, and leaks no fragments",
  async (_, sizes) => {
    Object.assign(fragmentation, sizes);
    await fc.assert(
      fc.property(fc.array(step, { minLength: 1, maxLength: 50 }), value, (steps, wanted) => {
        pair = new PartitionPair();
        const model: string[] = [];
        for (const one of steps) {
          one(model);
          expect(all()).toEqual(model);
          expect(ask(Code.countMembers, { flags: Type.list })).toBe(model.length);
          const found = [...model.keys()].filter((rank) => model[rank] === wanted);
          const given = { values: [bytes(wanted)] };
          expect(ask(Code.listFind, { ...given, numbers: [1, 0, 0] })).toEqual(found);
          expect(ask(Code.listFind, { ...given, numbers: [-2, 1, 0] })).toEqual(found.slice(-2, -1));
          const near = found.filter((rank) => rank >= model.length - 9);
          expect(ask(Code.listFind, { ...given, numbers: [-1, 0, 9] })).toEqual(near.reverse());
          expect(pair.owner.count(0)).toBe(model.length > 0 ? 1 : 0);
        }
        ask(Code.delete);
        expect([pair.owner.size, pair.replica.size]).toEqual([0, 0]);
      }),
      { numRuns: 100 },
    );
  },
);

test("pushing to and popping from a large list replicate only the changed bytes", () => {
  const given = { values: Array.from({ length: 20_000 }, (_, i) => bytes(`member ${i}`)) };
  ask(Code.listPush, given);
  ask(Code.listPush, { values: [bytes("one more")], flags: last });
  expect(pair.effectBytes).toBeLessThan(200);
  expect(ask(Code.listTake, { numbers: [1] })).toEqual([0, "\x0cmember 19999"]);
  expect(pair.effectBytes).toBeLessThan(200);
  expect(textsOf(ask(Code.listRange, { numbers: [-2, -1] }))).toEqual(["member 0", "one more"]);
});

test.for([1, 2, 7, 1_000])(
  "removing one in %i of 50,000 elements changes each leaf once at most",
  (every) => {
    const texts = Array.from({ length: 50_000 }, (_, i) => (i % every === 0 ? "same" : `member ${i}`));
    ask(Code.listPush, { values: ["first", ...texts].map(bytes), flags: last });
    const entries = pair.owner.size;
    const kept = texts.filter((text) => text !== "same");
    expect(ask(Code.listRemove, { numbers: [0], values: [bytes("same")] })).toBe(texts.length - kept.length);
    expect(pair.effectCount).toBeLessThanOrEqual(entries);
    expect(all()).toEqual(["first", ...kept]);
  },
);

test("a search that ends early reads only that end of a large list", () => {
  ask(Code.listPush, { values: Array.from({ length: 20_000 }, (_, i) => bytes(`member ${i}`)), flags: last });
  const lookups = vi.spyOn(pair.owner.access, "locate");
  expect(ask(Code.listFind, { numbers: [-1, 1, 0], values: [bytes("member 19998")] })).toEqual([19_998]);
  expect(lookups.mock.calls.length).toBeLessThan(10);
});

test("listMove moves an element, and leaves the source unchanged if the destination isn't a list", () => {
  ask(Code.listPush, { values: ["a", "b", "c"].map(bytes), flags: last });
  expect(ask(Code.listMove, { flags: last }, ["l", "m"])).toBe("c");
  expect(ask(Code.listMove, { flags: toLast }, ["l", "m"])).toBe("a");
  expect([all(), all("m")]).toEqual([["b"], ["c", "a"]]);
  pair.set("s", "text");
  expect(ask(Code.listMove, {}, ["l", "s"])).toEqual(wrongType);
  expect(all()).toEqual(["b"]);
  expect(ask(Code.listPush, { values: [bytes("x")], flags: ifPresent }, ["none"])).toBe(0);
  expect(ask(Code.listTake, { numbers: [1] }, ["none", "m", "l"])).toEqual([1, "\x01c"]);
});

test("a large list keeps its elements when copied, dumped and restored, or renamed", () => {
  Object.assign(fragmentation, { packedBytesMax: 60, fragmentBytes: 40 });
  const texts = Array.from({ length: 50 }, (_, i) => `member ${i % 7}`);
  ask(Code.listPush, { values: texts.map(bytes), flags: last });
  expect(ask(Code.copy, {}, ["l", "copy"])).toBe(1);
  const dumped = ask(Code.dump) as string;
  expect(ask(Code.restore, { numbers: [0], values: [bytes(dumped)] }, ["restored"])).toBe("OK");
  expect(ask(Code.rename, {}, ["l", "renamed"])).toBe("OK");
  for (const key of ["copy", "restored", "renamed"]) expect(all(key)).toEqual(texts);
});

test("a list keeps working when its fragment numbers wrap around", () => {
  const keyspace = new Keyspace(pair.owner);
  keyspace.begin(0, 1, false);
  const next = 2 ** 32 - 2;
  const head = { id: newId(1, 0), count: 0, sizeBytes: 0, fragments: 0, root: 0, height: 0, next };
  const ranks = new Ranks(keyspace, head, Type.list);
  const text = "a member of some length".repeat(5);
  const packed = spanOf(Buffer.concat([Buffer.of(text.length), bytes(text)]));
  ranks.build(packed);
  for (let i = 1; i < 200; i++) ranks.insert(i, packed);
  expect(head.next).toBeLessThan(next);
  expect(head.next).toBeGreaterThan(firstNodeNumber);
  expect(textsOf(ranks.slice(0, 200).latin1)).toEqual(new Array(200).fill(text));
});
