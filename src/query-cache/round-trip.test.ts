import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { structuredSerializer } from "../library/encoding/serializers.ts";
import { alterationOf } from "./round-trip.ts";

test.each<[string, unknown]>([
  ["a null prototype", new Map([[1, Object.create(null)]])],
  ["inherited fields", Object.create({ currency: "EUR" })],
  ["a subclass with its parent's name", runInNewContext("new (class Date extends globalThis.Date {})")],
  ["a symbol key", { [Symbol("meta")]: 1 }],
  ["a hidden field", Object.defineProperty({}, "note", { value: undefined })],
  ["a field of a Date", Object.assign(new Date(0), { zone: "UTC" })],
  ["a field of a Map", Object.assign(new Map(), { total: 1 })],
  ["a field of a Buffer", Object.assign(Buffer.of(1), { type: "png" })],
])("the loss of %s is an alteration", (_, value) => {
  expect(alterationOf([{ value }], structuredSerializer)).toMatch("would change");
});

test.each<[unknown, unknown]>([
  [{ note: undefined }, {}],
  [{}, { added: 1 }],
  [[-0], [0]],
  [/a/i, /a/],
  [Object(1), Object(2)],
  [Uint8Array.of(1).buffer, Uint8Array.of(2).buffer],
])("a custom serializer that turns %o into %o alters it", (value, copy) => {
  expect(alterationOf(value, { ...structuredSerializer, decode: () => copy })).toMatch("would change");
});

test("built-in types, cycles and objects of another realm are unaltered", () => {
  const source = `[{ constructor: 1, note: undefined }, [, NaN, -0], new Date(NaN), /a/i, Object(1n), new Set([{}]),
    new Map([[1, []]]), Float64Array.of(NaN), new ArrayBuffer(1), new DataView(new ArrayBuffer(1)), new TypeError("a")]`;
  const value: unknown[] = [runInNewContext(source), Buffer.of(1), Object.freeze({ id: 7 })];
  value.push(value);
  expect(alterationOf(value, structuredSerializer)).toBeUndefined();
});
