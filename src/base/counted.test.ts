import { expect, test } from "vitest";
import { counted } from "./counted.ts";

test("only one takes the singular, and thousands are separated", () => {
  expect([0, 1, 999, 1_024, 1_000_001].map((count) => counted(count, "entry", "entries"))).toEqual([
    "0 entries",
    "1 entry",
    "999 entries",
    "1,024 entries",
    "1,000,001 entries",
  ]);
});
