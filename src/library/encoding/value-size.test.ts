import { describe, expect, test } from "vitest";
import { valueSizeBytesMax } from "../../engine/keyspace/limits.ts";
import { Codec } from "./codec.ts";
import { jsonSerializer, plainJsonSerializer, structuredSerializer } from "./serializers.ts";

const megabyte = "v".repeat(1e6);
const tooLarge = expect.objectContaining({ code: "VALUE_TOO_LARGE" });

describe.each([
  ["json", jsonSerializer],
  ["plain JSON", plainJsonSerializer],
  ["structured", structuredSerializer],
])("the %s serializer", (_, serializer) => {
  const codec = new Codec({ serializer });

  // Encoding these would take gigabytes, or exceed the longest string.
  test.each([
    ["elements", () => Array(5_000).fill(megabyte)],
    ["fields", () => Array.from({ length: 5_000 }, () => ({ text: megabyte }))],
    ["field names", () => Array.from({ length: 5_000 }, () => ({ [megabyte]: 1 }))],
    ["bytes", () => ({ bytes: Buffer.allocUnsafeSlow(1e9) })],
  ])("refuses a value with too many bytes in its %s", (_, make) => {
    expect(() => codec.encode(make())).toThrow(tooLarge);
  });

  test("accepts a value just below the limit, and counts its UTF-8 bytes", () => {
    expect(codec.encode(["v".repeat(valueSizeBytesMax - 16)]).bytes.length).toBeLessThan(valueSizeBytesMax);
    expect(() => codec.encode("€".repeat(valueSizeBytesMax / 2))).toThrow(tooLarge);
  });
});

test("JSON of exactly the largest size is accepted", () => {
  const digits = Array(valueSizeBytesMax / 2 - 1).fill(1);
  digits[0] = 10;
  expect(jsonSerializer.encode(digits).length).toBe(valueSizeBytesMax);
});

test("a structured value counts a shared or circular part once", () => {
  const part: Record<string, unknown> = { megabyte };
  part.self = part;
  expect(structuredSerializer.encode(Array(100).fill(part)).length).toBeLessThan(2e6);
  part.more = new Set([Array(100).fill(megabyte)]);
  expect(() => structuredSerializer.encode(part)).toThrow(tooLarge);
});
