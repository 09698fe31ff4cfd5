import { deepStrictEqual } from "node:assert/strict";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { JsonFields, jsonDepthMax } from "./json-fields.ts";

const sizes = new Map([
  ["key", 100],
  ["value", 100_000],
  ["ttl", 100],
]);

/** Parses `bytes` in chunks that are split at the offsets in `cuts`. */
function read(bytes: Buffer, cuts: readonly number[] = []): JsonFields {
  const fields = new JsonFields(sizes);
  let start = 0;
  for (const cut of [...cuts].sort((a, b) => a - b)) {
    // Copy each chunk, as a socket would, so that the parser can't rely on the bytes after it.
    fields.add(Buffer.from(bytes.subarray(start, cut)));
    start = Math.max(start, Math.min(cut, bytes.length));
  }
  fields.add(bytes.subarray(start));
  fields.end();
  return fields;
}

type Shown = Record<string, string | number | undefined>;

function shown(fields: JsonFields): Shown | string {
  if (fields.error !== undefined) return "refused";
  const entries = [...sizes.keys()].map((name) => {
    const field = fields.get(name);
    const text = field?.bytes.bytes().toString("utf8");
    return [name, field?.type === "number" ? Number(text) : field?.type === "string" ? text : field?.type];
  });
  return Object.fromEntries(entries) as Shown;
}

/** The reference result, computed with `JSON.parse`. */
function expected(text: string): Shown | string {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    return "refused";
  }
  if (typeof parsed !== "object" || parsed === null || Array.isArray(parsed)) return "refused";
  const entries = [...sizes.keys()].map((name) => {
    if (!Object.hasOwn(parsed, name)) return [name, undefined];
    const value = (parsed as Record<string, unknown>)[name];
    if (typeof value === "string") return [name, Buffer.from(value).toString("utf8")];
    return [name, typeof value === "number" ? value : "other"];
  });
  return Object.fromEntries(entries) as Shown;
}

const space = fc.constantFrom("", "", " ", "\n\t\r ");
const escaped = fc
  .string({
    unit: fc.integer({ min: 0, max: 0xffff }).map((unit) => String.fromCharCode(unit)),
    maxLength: 8,
  })
  .map(
    (text) =>
      `"${[...text].map((char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`).join("")}"`,
  );
const surrogates = fc
  .array(fc.constantFrom("\\ud83d", "\\uDE00", "a", "\\n", "é", "😀"), { maxLength: 6 })
  .map((parts) => `"${parts.join("")}"`);
const value = fc.oneof(fc.json({ maxDepth: 3 }), escaped, surrogates, fc.double().map(String));
const name = fc.oneof(
  fc.constantFrom('"key"', '"value"', '"ttl"', '"\\u006bey"', '"va\\u006C\\u0075e"', '"__proto__"', '""'),
  fc.json({ maxDepth: 0 }).filter((text) => text.startsWith('"')),
);
const field = fc
  .tuple(space, name, space, space, value, space)
  .map(([a, n, b, c, v, d]) => `${a}${n}${b}:${c}${v}${d}`);
const object = fc
  .tuple(space, fc.array(field, { maxLength: 6 }), space)
  .map(([a, all, b]) => `${a}{${all.join()}}${b}`);
const cuts = fc.array(fc.nat(200), { maxLength: 8 });

describe("the streaming JSON parser", () => {
  it("finds the same fields as JSON.parse, wherever the input is split", async () => {
    await fc.assert(
      fc.property(object, cuts, (text, ends) => {
        deepStrictEqual(shown(read(Buffer.from(text), ends)), expected(text));
      }),
      { numRuns: 500 },
    );
  });

  it("rejects exactly the inputs that JSON.parse rejects, after one or two random edits", async () => {
    const change = fc.tuple(fc.nat(120), fc.nat(2), fc.constantFrom(...'{}[],:"\\ 0123.eE+-utfn\n\0x', ""));
    await fc.assert(
      fc.property(object, fc.array(change, { minLength: 1, maxLength: 2 }), cuts, (text, changes, ends) => {
        let changed = text;
        for (const [at, removed, added] of changes) {
          changed = changed.slice(0, at) + added + changed.slice(at + removed);
        }
        // An edit can leave an unescaped lone surrogate, which UTF-8 can't encode.
        changed = Buffer.from(changed).toString("utf8");
        deepStrictEqual(shown(read(Buffer.from(changed), ends)), expected(changed));
      }),
      { numRuns: 1_500 },
    );
  });

  it("rejects invalid UTF-8 at any position, wherever the input is split", () => {
    const some = Buffer.from('{"é":["ü€😀"],"value":"ü€😀"}');
    for (let i = 0; i < some.length; i++) {
      for (const byte of [0x80, 0xc0, 0xc3, 0xe2, 0xed, 0xf0, 0xf5, 0xff]) {
        const bytes = Buffer.from(some);
        bytes[i] = byte;
        const isUtf8 = Buffer.from(bytes.toString("utf8")).equals(bytes);
        const wanted = isUtf8 ? expected(bytes.toString("utf8")) : "refused";
        for (let cut = 0; cut < some.length; cut += 3)
          deepStrictEqual(shown(read(bytes, [cut, cut + 1])), wanted);
      }
    }
  });

  it("keeps a field up to its size limit and counts the rest", () => {
    const fields = read(
      Buffer.from(`{"key":"${"é".repeat(60)}","value":"${"v".repeat(200_000)}"}`),
      [90, 50_000],
    );
    expect([fields.get("key")?.bytes.sizeBytes, fields.get("key")?.bytes.isTruncated]).toEqual([120, true]);
    expect(fields.get("value")?.bytes.sizeBytes).toBe(200_000);
    expect(fields.heldBytes).toBe(100 + 100_000);
  });

  it("accepts nesting up to the depth limit and rejects anything deeper", () => {
    const nested = (depth: number): string => `{"x":${"[".repeat(depth - 1)}${"]".repeat(depth - 1)}}`;
    expect(read(Buffer.from(nested(jsonDepthMax))).error).toBeUndefined();
    expect(read(Buffer.from(nested(jsonDepthMax + 1))).error).toContain("nested");
  });

  it.each([
    ["arrays", "[],"],
    ["objects", '{"":{}},'],
    ["numbers", "1,"],
    ["strings", '"",'],
    ["escapes", '"\\u0000",'],
  ])("skips millions of %s without retaining memory", (_what, part) => {
    const fields = new JsonFields(sizes);
    const chunk = Buffer.from(part.repeat(20_000));
    fields.add(Buffer.from('{"key":"k","x":['));
    const before = process.memoryUsage().heapUsed;
    for (let i = 0; i < 100; i++) fields.add(chunk);
    expect(process.memoryUsage().heapUsed - before).toBeLessThan(50_000_000);
    fields.add(Buffer.from('0],"value":"v"}'));
    fields.end();
    expect(shown(fields)).toEqual({ key: "k", value: "v" });
  });
});
