import { expect, test } from "vitest";
import { DedupRecords, keptAfterLeavingMs, LargeAnswers } from "./deduplication.ts";

test("deduplication distinguishes executed, new and obsolete writes", () => {
  const dedupRecords = new DedupRecords();
  expect(dedupRecords.find("a", 1)).toBe("new");
  dedupRecords.record("a", 1, 1, true);
  dedupRecords.record("a", 2, 1, false);
  expect([dedupRecords.find("a", 1), dedupRecords.find("a", 2), dedupRecords.find("a", 3)]).toEqual([
    true,
    false,
    "new",
  ]);
  expect(dedupRecords.find("b", 1)).toBe("new");
  dedupRecords.record("a", 5, 3, true);
  expect([1, 2, 3, 5].map((n) => dedupRecords.find("a", n))).toEqual(["over", "over", "new", true]);
});

test("a departed router's records are kept for longer than its writes may be retried", () => {
  const dedupRecords = new DedupRecords();
  dedupRecords.record("a", 1, 1, true);
  dedupRecords.record("b", 1, 1, true);
  const onlyB = (origin: string): boolean => origin === "b";
  dedupRecords.review(() => true, 0);
  dedupRecords.review(onlyB, 1_000);
  dedupRecords.review(onlyB, 1_000 + keptAfterLeavingMs - 1);
  expect(dedupRecords.find("a", 1)).toBe(true);
  dedupRecords.review(onlyB, 1_000 + keptAfterLeavingMs);
  expect([dedupRecords.find("a", 1), dedupRecords.find("b", 1)]).toEqual(["new", true]);
});

test("only the records of writes that may still be retried are kept", () => {
  const dedupRecords = new DedupRecords();
  for (let n = 1; n <= 10_000; n++) dedupRecords.record("a", n, Math.max(1, n - 63), true);
  expect(dedupRecords.size).toBe(64);
});

test("a write that executes out of order doesn't disturb the records of later writes", () => {
  const dedupRecords = new DedupRecords();
  dedupRecords.record("a", 7, 3, true);
  dedupRecords.record("a", 4, 3, false);
  dedupRecords.record("a", 8, 5, true);
  expect([4, 7, 8].map((n) => dedupRecords.find("a", n))).toEqual(["over", true, true]);
});

test("deduplication records survive encoding and decoding", () => {
  const dedupRecords = new DedupRecords();
  dedupRecords.record("one", 2 ** 40, 2 ** 40, true);
  dedupRecords.record("one", 2 ** 40 + 1, 2 ** 40, false);
  dedupRecords.record("zwei 🦊", 1, 1, false);
  const copy = new DedupRecords();
  for (const bytes of dedupRecords.encode()) copy.add(bytes);
  expect(copy.encode()).toEqual(dedupRecords.encode());
  expect(copy.find("one", 2 ** 40 - 1)).toBe("over");
  expect(copy.find("one", 2 ** 40 + 1)).toBe(false);
  expect(copy.find("zwei 🦊", 1)).toBe(false);
  expect(() => copy.add(dedupRecords.encode()[0]!.subarray(0, -1))).toThrow(RangeError);
});

test("a large result is freed when a write to any partition shows that it is obsolete", () => {
  const answers = new LargeAnswers();
  const partitions = [1, 2, 3].map(() => new DedupRecords(answers));
  const [first, second, third] = partitions as [DedupRecords, DedupRecords, DedupRecords];
  const answer = Buffer.alloc(100_000);
  first.record("a", 1, 1, answer);
  second.record("a", 2, 1, answer);
  second.record("b", 1, 1, answer);
  expect(answers.sizeBytes).toBe(300_000);
  third.record("a", 3, 2, true);
  expect([first.find("a", 1), second.find("a", 2)]).toEqual(["over", answer]);
  third.record("a", 4, 4, true);
  expect([answers.sizeBytes, second.find("b", 1)]).toEqual([100_000, answer]);
  const copy = new DedupRecords(answers);
  for (const bytes of second.encode()) copy.add(bytes);
  expect(answers.sizeBytes).toBe(200_000);
  for (const dedupRecords of [second, copy]) dedupRecords.clear();
  expect(answers.sizeBytes).toBe(0);
});

test("recording a second execution of a write violates an invariant and keeps the first result", () => {
  const records = new DedupRecords();
  records.recordExecution("a", 1, 1, true);
  expect(() => records.recordExecution("a", 1, 1, false)).toThrow("executed twice");
  expect(records.find("a", 1)).toBe(true);
});
