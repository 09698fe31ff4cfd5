import { expect, test } from "vitest";
import { drain, emptySketch, toggle } from "./set-sketch.ts";

async function difference(sizeBytes: number, from: number, count: number) {
  const sketch = emptySketch(sizeBytes);
  const items = Array.from({ length: 500 }, (_, i) => BigInt(from + i));
  const encoded = items.map((item) => Buffer.from(item.toString(16).padStart(16, "0"), "hex"));
  for (const bytes of [...encoded, ...encoded.slice(count)]) toggle(sketch, bytes);
  const found = await drain(sketch, async (visit) => encoded.forEach(visit));
  return { found, expected: new Set(items.slice(0, count)) };
}

test("a sketch of 2 KiB lists up to 150 differences", async () => {
  for (let count = 0; count <= 150; count++) {
    const { found, expected } = await difference(2_048, 1_000 * count, count);
    expect(found, `${count} differences`).toEqual(expected);
  }
});

test.each([0, 100, 2_048])("a sketch of %i bytes never lists the wrong differences", async (sizeBytes) => {
  for (let count = 0; count < 200; count += 2) {
    const { found, expected } = await difference(sizeBytes, 1_000 * count, count);
    expect([undefined, expected]).toContainEqual(found);
  }
  expect((await difference(sizeBytes, 0, 500)).found).toBeUndefined();
});
