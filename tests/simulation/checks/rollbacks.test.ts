import { expect, test } from "vitest";
import { checkLinearizability, type Operation } from "./linearizability.ts";
import { historiesOf } from "./rollbacks.ts";

/** Power failed at 5,000 ms, and the partition resumed at 6,000 ms. */
const rollbacks = [{ partition: 0, atMs: 5_000, untilMs: 6_000 }];
const miss: Operation = {
  client: "c",
  key: "k",
  kind: "has",
  result: false,
  invokedAt: 7_000,
  completedAt: 7_001,
};

test.each([
  ["more than a second before a power failure must survive", 3_000, 3_900, false],
  ["in the last second may be lost", 3_000, 4_500, true],
  ["before power failed may be lost, though its answer arrived later", 4_900, 5_100, true],
  ["after the partition resumed must survive", 4_900, 6_100, false],
])("a write that was acknowledged %s", (_, invokedAt, completedAt, isFine) => {
  const write: Operation = { client: "c", key: "k", kind: "set", value: "v", invokedAt, completedAt };
  const verdicts = historiesOf([write, miss], rollbacks, () => 0).map((one) => checkLinearizability(one).ok);
  expect(verdicts.every(Boolean)).toBe(isFine);
});
