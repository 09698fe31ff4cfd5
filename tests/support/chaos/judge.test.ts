import { expect, test } from "vitest";
import type { Operation } from "../../simulation/checks/linearizability.ts";
import { admissible, longestGap } from "./judge.ts";

function set(value: string, invokedAt: number, completedAt?: number): Operation {
  return { client: "c", key: "k", kind: "set", value, invokedAt, completedAt };
}

function remove(invokedAt: number, completedAt?: number): Operation {
  return { client: "c", key: "k", kind: "delete", result: true, invokedAt, completedAt };
}

function get(result: string, invokedAt: number, completedAt: number): Operation {
  return { client: "c", key: "k", kind: "get", result, invokedAt, completedAt };
}

test.each<[string, Operation[], (string | undefined)[]]>([
  ["never written", [], [undefined]],
  ["only read", [get("x", 1, 2)], [undefined]],
  ["one write", [set("a", 1, 2)], ["a"]],
  ["two sequential writes", [set("a", 1, 2), set("b", 3, 4)], ["b"]],
  ["a delete after a write", [set("a", 1, 2), remove(3, 4)], [undefined]],
  ["two concurrent writes", [set("a", 1, 4), set("b", 3, 5)], ["a", "b"]],
  ["two concurrent writes, of which the first completes last", [set("a", 1, 9), set("b", 3, 5)], ["a", "b"]],
  [
    "three writes, of which the first completes before the last starts",
    [set("a", 1, 2), set("b", 1, 5), set("c", 3, 6)],
    ["b", "c"],
  ],
  ["an earlier write with an unknown outcome", [set("a", 1), set("b", 3, 4)], ["a", "b"]],
  ["only a write with an unknown outcome", [set("a", 1)], ["a", undefined]],
  ["a read after the write", [set("a", 1, 2), get("a", 3, 4)], ["a"]],
])("admissible final values of a key: %s", (_, history, expected) => {
  expect([...admissible(history)].sort()).toEqual([...expected].sort());
});

test("the longest gap of any partition", () => {
  const acknowledged = new Map([
    [1, [5, 10, 20, 40]],
    [2, [12, 14, 41]],
  ]);
  expect(longestGap(acknowledged, 0, 50)).toEqual({ partition: 2, ms: 27 });
  // Only acknowledgements inside the interval count, and so do the gaps at both of its ends.
  expect(longestGap(acknowledged, 11, 21)).toEqual({ partition: 1, ms: 9 });
  expect(longestGap(acknowledged, 0, 90)).toEqual({ partition: 1, ms: 50 });
  expect(longestGap(new Map([[3, []]]), 10, 25)).toEqual({ partition: 3, ms: 15 });
});
