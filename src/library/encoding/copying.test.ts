import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import { copyableBytesOf, deepCopy } from "./copying.ts";

test("a copy equals a structured clone", async () => {
  const values = fc.anything({
    withDate: true,
    withBigInt: true,
    withMap: true,
    withSparseArray: true,
    withBoxedValues: true,
  });
  await fc.assert(
    fc.property(values, (given) => {
      const value = structuredClone(given);
      fc.pre(copyableBytesOf(value) < Infinity);
      expect(deepCopy(value)).toEqual(value);
    }),
  );
  expect(JSON.stringify(deepCopy(JSON.parse('{"__proto__":{"a":1}}')))).toBe('{"__proto__":{"a":1}}');
});

test("repeated references, deep nesting, named properties of arrays and other types are not copied", () => {
  const shared = {};
  const deep = JSON.parse("[".repeat(100) + "]".repeat(100));
  for (const value of [[shared, shared], deep, Object.assign(new Array(1), { n: 1 }), [Buffer.of(1)], /a/])
    expect(copyableBytesOf(value)).toBe(Infinity);
});

describe.each(entryPoints)("with $name", ({ cluster }) => {
  const { open } = cluster();

  test("changing a structured value doesn't affect later near-cache hits", async () => {
    const rows = () => [{ id: 1n, at: new Date(5), tags: ["a"] }];
    const root = await open({ near: { maxMemory: "1mb" }, partitions: 4 });
    const cache = root.namespace<ReturnType<typeof rows>>("rows", { serializer: "structured" });
    await cache.set("k", rows());
    for (let nearHits = 0; nearHits < 3; nearHits += cache.peek("k") === undefined ? 0 : 1) {
      const found = (await cache.get("k"))!;
      expect(found).toStrictEqual(rows());
      found[0]!.at.setTime(0);
      found.pop()!.tags.pop();
      await new Promise(setImmediate);
    }
  });
});
