import { expect, test } from "vitest";
import type { Plain } from "../../../../tests/support/node/ask.ts";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { Code } from "../../keyspace/operation.ts";

const sha = {
  fastify: "b8a19d47785922bb04e7a9fdb49e90d89be1b8af",
  throttler: "f1e0da9c495676ab6904eb80db1f2811d5347f58",
  acquireSliding: "e8ac2a60cb040b0dbb56815a1e9c6fd032ce62e7",
  readSliding: "e7a0a27d4101baabb124af209bb0245197a359a1",
  renewOrRetake: "15c8f9866a66624fdde522d8ee86a463c6a7b821",
  extend: "a4e8783852e6b949f9ef3a97212805108459a890",
  lock: "149c5a8bf18676fd99e9e6e24923bd64d9b62f94",
  unlock: "6866459238a13a701d42f4971f12d9f3a50e2442",
} as const;

/** Returns a function that runs a script `atMs` after the start of the test. */
function runner(...keys: string[]): (atMs: number, ...args: (string | number)[]) => Plain {
  const pair = new PartitionPair();
  const startMs = pair.nowMs;
  return (atMs, ...args) => {
    pair.nowMs = startMs + atMs;
    return pair.one(Code.script, keys, { values: args.map((arg) => Buffer.from(String(arg))) });
  };
}

test("a fixed window doubles with each excess hit and resets when it expires", () => {
  const run = runner("counter");
  const hit = (atMs: number): Plain => run(atMs, sha.fastify, 100, 2, "false", "true");
  expect([0, 40, 50, 60, 260].map(hit)).toEqual([
    [1, 100],
    [2, 60],
    [3, 100],
    [4, 200],
    [1, 100],
  ]);
});

test("a throttler block outlasts the window and then expires", () => {
  const run = runner("counter", "marker");
  const hit = (atMs: number): Plain => run(atMs, sha.throttler, "default", 100, 1, 500);
  expect([0, 10, 200, 510].map(hit)).toEqual([
    [1, 100, 0, 0],
    [2, 90, 1, 500],
    [1, 100, 1, 310],
    [1, 100, 0, 0],
  ]);
});

test("a sliding window rolls over and weights the previous count by its overlap, rounded down", () => {
  const run = runner("previous", "current");
  expect(run(0, sha.acquireSliding, 5, 1, 5)).toBe(1);
  expect(run(1_000, sha.readSliding, 1)).toEqual([null, -2, "5", 1_000]);
  expect(run(1_500, sha.readSliding, 1)).toEqual(["5", 500, "0", 1_500]);
  expect(run(1_500, sha.acquireSliding, 5, 1, 4)).toBeNull();
  expect(run(1_500, sha.acquireSliding, 5, 1, 3)).toBe(1);
});

test("an extended lock can be retaken only after the added time", () => {
  const run = runner("lock");
  expect(run(0, sha.renewOrRetake, "a", 100)).toBe(1);
  expect(run(60, sha.extend, "a", 100, "0")).toBe(1);
  expect([199, 200].map((atMs) => run(atMs, sha.renewOrRetake, "b", 100))).toEqual([0, 1]);
});

test("a retried unlock releases no further hold until its recorded reply expires", () => {
  const run = runner("lock", "channel", "reply");
  run(0, sha.lock, 1_000, "a");
  run(0, sha.lock, 1_000, "a");
  const unlock = (atMs: number): Plain => run(atMs, sha.unlock, 0, 1_000, "a", "PUBLISH", 100);
  expect([0, 99, 100, 200].map(unlock)).toEqual([0, 0, 1, null]);
});
