import { expect, test } from "vitest";
import { nameOf } from "./key-name.ts";

test("each key gets a unique name that is short enough for V8 to hash fully", () => {
  const long = [16_383, 16_384, 65_536].flatMap((size) =>
    ["k", "l"].map((last) => Buffer.alloc(size, "k").fill(last, size - 1)),
  );
  // Also test keys whose bytes equal the names of the long keys.
  const encodings = ["latin1", "utf8"] as const;
  const meant = long.slice(2).flatMap((buffer) => encodings.map((as) => Buffer.from(nameOf({ buffer }), as)));
  const names = [...long, ...meant].map((buffer) => nameOf({ buffer }));
  expect(new Set(names).size).toBe(names.length);
  expect(Math.max(...names.map(({ length }) => length))).toBeLessThan(16_384);
});
