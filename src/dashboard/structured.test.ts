import * as fc from "fast-check";
import { expect, test } from "vitest";
import { structuredSerializer } from "../library/encoding/serializers.ts";
import { charsMax, structuredText } from "./page/structured/text.js";

function rendered(bytes: Uint8Array, sizeBytes = bytes.length): ReturnType<typeof structuredText> {
  const data = Buffer.from(bytes.subarray(0, sizeBytes)).toString("hex");
  return structuredText({ encoding: "hex", data, truncated: sizeBytes < bytes.length });
}

function textOf(value: unknown, sizeBytes?: number): string {
  const result = rendered(structuredSerializer.encode(value), sizeBytes);
  expect(result).toHaveProperty("text");
  return (result as { text: string }).text;
}

const anything = fc.anything({
  ...{ withBigInt: true, withBoxedValues: true, withDate: true, withMap: true, withSet: true },
  ...{ withSparseArray: true, withTypedArray: true, withUnicodeString: true },
});

test.each<[unknown, string]>([
  [[undefined, null, true, false], "[ undefined, null, true, false ]"],
  [[-0, -7, 2 ** 31 - 1, 2 ** 32, 0.5, Number.NaN], "[ -0, -7, 2147483647, 4294967296, 0.5, NaN ]"],
  [[0n, -(2n ** 70n)], "[ 0n, -1180591620717411303424n ]"],
  [["é\x80", "€\n\ud800"], '[ "é\x80", "€\\n\\ud800" ]'],
  [{ a: 1, "b c": 2, 3: 4 }, '{ 3: 4, a: 1, "b c": 2 }'],
  [new Map([["a", 1]]), 'Map(1) { "a" => 1 }'],
  [new Set([1, "1"]), 'Set(2) { 1, "1" }'],
  [new Date(0), "Date(1970-01-01T00:00:00.000Z)"],
  [new Date(Number.NaN), "Date(invalid)"],
  [/a\/b/dgimsuy, "/a\\/b/dgimsuy"],
  [Object.assign(new Array(1e6), { 5: "x" }), 'Array(1000000) [ 5: "x" ]'],
  [new Array(2).fill("x"), '[ "x", "x" ]'],
  [[Object(1), Object("s"), Object(2n)], '[ Number(1), String("s"), BigInt(2n) ]'],
  [Buffer.from("hi"), "Buffer(2) <68 69>"],
  [Uint8Array.of(1, 255).buffer, "ArrayBuffer(2) <01 ff>"],
  [new DataView(new ArrayBuffer(1)), "DataView(1) <00>"],
  [BigInt64Array.of(-1n), "BigInt64Array(1) [-1n]"],
  [BigUint64Array.of(-1n), "BigUint64Array(1) [18446744073709551615n]"],
  [new Uint8Array(101), `Uint8Array(101) [${"0, ".repeat(100)}… 1 more]`],
  [Object.assign(new TypeError("no"), { stack: "s" }), 'TypeError { message: "no", stack: "s" }'],
])("a structured value is printed as text: %#", (value, text) => {
  expect(textOf(value)).toBe(text);
});

test.each([
  ...[Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array],
  ...[Int32Array, Uint32Array, Float32Array, Float64Array],
])("a $name is printed with its name and elements", (Type) => {
  const array = new Type([-1.5, 70_000]);
  expect(textOf(array)).toBe(`${Type.name}(2) [${array.join(", ")}]`);
});

test("a circular reference names its target, and a shared object is repeated", () => {
  const shared = [new Date(0)];
  const value: Record<string, unknown> = { bytes: Buffer.of(1), pattern: /a/, a: shared, b: shared };
  value.self = value;
  const date = "[ Date(1970-01-01T00:00:00.000Z) ]";
  expect(textOf(value)).toBe(
    `<ref *1> {\n  bytes: Buffer(1) <01>,\n  pattern: /a/,\n  a: ${date},\n  b: ${date},\n  self: [Circular *1]\n}`,
  );
});

test("every structured value can be printed, whole or truncated at any byte", async () => {
  await fc.assert(
    fc.property(anything, fc.nat(), (value, cut) => {
      const { length } = structuredSerializer.encode(value);
      textOf(value);
      expect(textOf(value, 2 + (cut % (length - 2)))).toMatch(/…$/);
    }),
    { numRuns: 1_000 },
  );
  expect(textOf({ text: "abcdef" }, 15)).toBe('{ text: "abc…');
});

test("arrays of JSON scalars are printed as JSON", async () => {
  const scalar = fc.oneof(
    fc.integer(),
    fc.double({ noNaN: true, noDefaultInfinity: true }),
    fc.string({ unit: "binary" }),
  );
  await fc.assert(
    fc.property(fc.array(scalar), (value) => void expect(JSON.parse(textOf(value))).toEqual(value)),
  );
});

test("exponential sharing and deep nesting give bounded text", () => {
  let [wide, deep]: unknown[] = ["x", "x"];
  for (let i = 0; i < 100; i++) wide = [wide, wide];
  for (let i = 0; i < 1_000; i++) deep = [deep];
  for (const value of [wide, deep]) {
    expect(rendered(structuredSerializer.encode(value))).toMatchObject({ isShortened: true });
    expect(textOf(value).length).toBeLessThanOrEqual(charsMax + 1);
  }
});

test("a corrupt structured value is reported with a reason, whatever lengths it claims", async () => {
  const problemOf = (hex: string): unknown => rendered(Buffer.from(`c1ff${hex}`, "hex"));
  for (const tag of ["41", "22", "42", "5a", "5c01"])
    expect(problemOf(`0f${tag}ffffffff0f`)).toEqual({ problem: "it ends too early" });
  expect(problemOf("0f5e05")).toEqual({ problem: "a reference has no target" });
  expect(problemOf("0f3030")).toEqual({ problem: "bytes follow its end" });
  expect(problemOf("63")).toEqual({ problem: "format version 99 is unknown" });
  await fc.assert(
    fc.property(anything, fc.nat(), fc.nat(255), (value, at, byte) => {
      const bytes = structuredSerializer.encode(value);
      bytes[2 + (at % (bytes.length - 2))] = byte;
      expect(rendered(bytes)).toBeDefined();
    }),
    { numRuns: 1_000 },
  );
  expect(rendered(Buffer.of(0xc1, 0))).toBeUndefined();
});
