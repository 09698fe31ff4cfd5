import { expect, expectTypeOf, test } from "vitest";
import { byPosition } from "../../../tests/support/node/by-position.ts";
import { keyOf, spanOf } from "../../storage/span.ts";
import type { At } from "../arguments/fields.ts";
import { putOf } from "../operations/types/entries.ts";
import { readOrLoadOf } from "../operations/types/loads.ts";
import { type ArgumentsOf, Code, type CodeOf, operation, type PlainCode, setOf } from "./operation.ts";

const [key, a, b, c] = ["key", "a", "b", "c"].map((text) => Buffer.from(text)) as [
  Buffer,
  Buffer,
  Buffer,
  Buffer,
];

test("fields take their declared positions, whatever their order in the call", () => {
  expect(operation(Code.listFind, [key], { element: a, seenMax: 3, count: 2, rank: 1 })).toEqual(
    byPosition(Code.listFind, [key], { numbers: [1, 2, 3], values: [a] }),
  );
});

test("a list follows the other fields, and may mix buffers and spans", () => {
  expect(operation(Code.script, [keyOf(key)], { args: [spanOf(b), c], sha: a })).toEqual(
    byPosition(Code.script, [key], { values: [a, b, c] }),
  );
  expect(operation(Code.closeWindow, [], { slots: [2, 3], id: 1 }).numbers).toEqual([1, 2, 3]);
});

test("absent fields and empty lists are left out", () => {
  expect(operation(Code.describe, [key], { valueBytes: 0, states: undefined }).numbers).toEqual([0]);
  expect(operation(Code.closeWindow, [], { id: 1, slots: [] }).numbers).toEqual([1]);
  expect(operation(Code.unlock, [], { name: a }).values).toEqual([spanOf(a)]);
});

test("a field that would move into the place of an absent one is refused", () => {
  expect(() => operation(Code.sortedRange, [key], { min: 0, max: 1, count: 1 })).toThrow("absent");
  expect(() => operation(Code.scan, [], { cursor: 0, count: 1, pattern: a, database: b })).toThrow("absent");
});

test("the builders of hot paths agree with the declared fields", () => {
  expect(setOf(key, a, 5, 1)).toEqual(operation(Code.set, [key], { flags: 1, value: a, expiry: 5 }));

  const times = { expiry: 1, staleMs: 2, idleMs: 3, plainBytes: 4 };
  const fields = { ...times, entryFlags: 256, tokenEpoch: 0, lsn: 0, value: a, tags: [c] };
  const put = { ...times, flags: 256, tags: [c] };
  expect(putOf(key, a, put)).toEqual(operation(Code.put, [key], fields));
  expect(putOf(key, a, { ...put, if: { value: b } })).toEqual(
    operation(Code.put, [key], { ...fields, flags: 64, expected: b }),
  );
  for (const code of [Code.putInTurn, Code.putUnsaved]) {
    const isUnsaved = code === Code.putUnsaved;
    expect(putOf(key, a, { ...put, if: { tokenEpoch: 6, lsn: 7 }, turn: 8, isUnsaved })).toEqual(
      operation(code, [key], { ...fields, flags: 4, tokenEpoch: 6, lsn: 7, turn: 8 }),
    );
  }

  const terms = { call: 1, lifeMs: 2, eager: 3, tags: [a] };
  expect(readOrLoadOf(operation(Code.nearFind, [key], { reader: 4 }), terms)).toEqual(
    operation(Code.load, [key], { ...terms, flags: 5, waitMs: 0, reader: 4, holder: Buffer.alloc(0) }),
  );
});

test("a missing, foreign or mistyped field does not compile", () => {
  type Range = ArgumentsOf<CodeOf<"getRange">>;
  expectTypeOf<keyof Range>().toEqualTypeOf<"first" | "last">();
  expectTypeOf<keyof typeof At.getRange>().toEqualTypeOf<"first" | "last">();
  expectTypeOf<{ first: 0; last: 1 }>().toExtend<Range>();
  expectTypeOf<{ first: 0 }>().not.toExtend<Range>();
  expectTypeOf<{ first: 0; last: Buffer }>().not.toExtend<Range>();
  expectTypeOf<{ first: 0; last: 1 }>().not.toExtend<ArgumentsOf<CodeOf<"getRange" | "sortedRange">>>();
  expectTypeOf<{ flags: 1 }>().not.toExtend<ArgumentsOf<CodeOf<"exists">>>();
  expectTypeOf<CodeOf<"getRange">>().not.toExtend<PlainCode>();
});
