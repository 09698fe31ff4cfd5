import { expect, test } from "vitest";
import { mergeWarnings } from "./cluster-warnings.ts";

function merged(byNode: Record<string, string[]>, disconnected = ""): string[] {
  const reported = Object.entries(byNode).map(
    ([node, warnings]) =>
      [node, { warnings, coordination: node === disconnected ? "disconnected" : "connected" }] as const,
  );
  return mergeWarnings(new Map(reported));
}

test("a warning is listed once, and it is clear which nodes report it", () => {
  expect(
    merged({
      b: ["shared", "some", "the disk of b is full"],
      a: ["shared", "some"],
      c: ["shared", "pooler"],
    }),
  ).toEqual(["shared", "a, b: some", "the disk of b is full", "c: pooler"]);
});

test("a node without a connection to the store is a warning", () => {
  expect(merged({ a: [], b: [] }, "b")).toEqual(["b: no connection to the coordination store"]);
});

test("at most five nodes are named", () => {
  const many = Object.fromEntries([..."abcdefg"].map((node) => [node, ["pooler"]]));
  expect(merged({ ...many, h: [] })).toEqual(["a, b, c, d, e and 2 more: pooler"]);
});
