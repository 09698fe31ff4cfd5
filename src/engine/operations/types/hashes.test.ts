import * as fc from "fast-check";
import { beforeEach, expect, test } from "vitest";
import type { Plain } from "../../../../tests/support/node/ask.ts";
import { byPosition } from "../../../../tests/support/node/by-position.ts";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { Type } from "../../../storage/extension.ts";
import { Code } from "../../keyspace/operation.ts";
import { PackedCursor } from "../../keyspace/packed.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const all = (...texts: string[]): Buffer[] => texts.map(bytes);

let pair: PartitionPair;
beforeEach(() => {
  pair = new PartitionPair();
});

function fields(key = "k"): Record<string, string> {
  const found: Record<string, string> = {};
  const value = bytes(pair.one(Code.members, [key], { flags: Type.hash }) as string);
  const members = new PackedCursor(Type.hash, { bytes: value, from: 0, to: value.length } as never);
  while (members.next()) {
    const { nameFrom, nameTo, valueFrom, end } = members;
    found[value.toString("latin1", nameFrom, nameTo)] = value.toString("latin1", valueFrom, end);
  }
  return found;
}

const name = fc.constantFrom("a", "b", "10", "", "c".repeat(127), "d".repeat(128), "e".repeat(3_000));
const names = fc.array(name, { minLength: 1, maxLength: 9 });

test("a hash matches a Map under random changes, on the owner and the replica", async () => {
  const change = fc.oneof(
    fc.record({ kind: fc.constant("set" as const), names, value: fc.oneof(name, fc.constant("7")) }),
    fc.record({ kind: fc.constant("remove" as const), names, value: name }),
    fc.record({ kind: fc.constant("add" as const), names, value: fc.constant("5") }),
  );
  await fc.assert(
    fc.property(fc.array(fc.array(change, { minLength: 1, maxLength: 4 }), { maxLength: 20 }), (batches) => {
      pair = new PartitionPair();
      const model = new Map<string, string>();
      for (const batch of batches) {
        const expected: Plain[] = [];
        const operations = batch.map(({ kind, names: given, value }) => {
          if (kind === "add") {
            const [field] = given as [string];
            const before = model.get(field) ?? "0";
            const sum = /^\d{1,9}$/.test(before) ? Number(before) + 5 : undefined;
            if (sum !== undefined) model.set(field, String(sum));
            expected.push(sum ?? { failure: "ERR hash value is not an integer" });
            return byPosition(Code.hashAdd, [bytes("k")], { values: all(field, value) });
          }
          const { size } = model;
          for (const field of given) kind === "set" ? model.set(field, value) : model.delete(field);
          expected.push(Math.abs(model.size - size));
          return kind === "set"
            ? byPosition(Code.hashSet, [bytes("k")], { values: given.flatMap((one) => all(one, value)) })
            : byPosition(Code.removeMembers, [bytes("k")], { flags: Type.hash, values: all(...given) });
        });
        expect(pair.run(...operations)).toEqual(expected);
        expect(fields()).toEqual(Object.fromEntries(model));
        expect(pair.one(Code.exists, ["k"])).toBe(model.size === 0 ? 0 : 1);
      }
    }),
    { numRuns: 300 },
  );
});

test("changing fields of a large hash replicates only those fields, also within a batch", () => {
  for (let i = 0; i < 500; i++) pair.one(Code.hashSet, ["k"], { values: all(`field-${i}`, "value") });
  const set = byPosition(Code.hashSet, [bytes("k")], { values: all("field-250", "another value") });
  pair.run(set);
  expect(pair.effectBytes).toBeLessThan(50);
  pair.run(set, byPosition(Code.removeMembers, [bytes("k")], { flags: Type.hash, values: all("field-3") }));
  expect(pair.effectBytes).toBeLessThan(100);
});

test("operations on a key of another type fail with WRONGTYPE, but SET overwrites it", () => {
  const wrong = { failure: "WRONGTYPE Operation against a key holding the wrong kind of value" };
  pair.one(Code.hashSet, ["k"], { values: all("a", "1") });
  pair.set("s", "text");
  for (const code of [Code.get, Code.entry, Code.getDelete, Code.length])
    expect(pair.one(code, ["k"])).toEqual(wrong);
  expect(pair.one(Code.append, ["k"], { values: all("+") })).toEqual(wrong);
  expect(pair.one(Code.add, ["k"], { numbers: [1] })).toEqual(wrong);
  expect(pair.one(Code.hashSet, ["s"], { values: all("a", "1") })).toEqual(wrong);
  expect(pair.one(Code.hashGet, ["s"], { values: all("a") })).toEqual(wrong);
  expect(pair.one(Code.members, ["k"], { flags: Type.set })).toEqual(wrong);
  expect([pair.get("s"), fields()]).toEqual(["text", { a: "1" }]);
  expect(pair.set("k", "text")).toEqual("OK");
  expect(pair.get("k")).toBe("text");
});

test("a hash keeps its expiry when it changes, and is gone with its last field", () => {
  pair.one(Code.hashSet, ["k"], { values: all("a", "1") });
  pair.one(Code.expire, ["k"], { numbers: [5_000] });
  pair.one(Code.hashSet, ["k"], { values: all("b", "2") });
  expect(pair.one(Code.expiry, ["k"], { flags: 1 })).toBe(5_000);
  pair.one(Code.removeMembers, ["k"], { flags: Type.hash, values: all("b", "a") });
  expect([pair.one(Code.exists, ["k"]), pair.owner.size]).toEqual([0, 0]);
});

test("a hash scan returns every field that exists throughout, despite concurrent changes", () => {
  const field = (i: number): string => `field-${i}`;
  const set = (i: number): Plain => pair.one(Code.hashSet, ["k"], { values: all(field(i), "v") });
  for (let i = 0; i < 5_000; i++) set(i);
  const found = new Set<string>();
  let pages = 0;
  for (let cursor = 0, step = 0; step === 0 || cursor !== 0; step++, pages++) {
    const given = { flags: Type.hash, numbers: [cursor, 10], values: all("") };
    const [next, page] = pair.one(Code.scanMembers, ["k"], given) as [number, string];
    const members = new PackedCursor(Type.hash, { bytes: bytes(page), from: 0, to: page.length } as never);
    while (members.next()) found.add(page.slice(members.nameFrom, members.nameTo));
    cursor = next;
    // Remove odd fields and add new ones during the scan.
    pair.one(Code.removeMembers, ["k"], { flags: Type.hash, values: all(field(2 * step + 1)) });
    set(10_000 + step);
  }
  expect(pages).toBeGreaterThan(5);
  for (let i = 0; i < 5_000; i += 2) expect(found.has(field(i))).toBe(true);
});
