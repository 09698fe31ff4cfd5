import { expect, test } from "vitest";
import { DedupRecords, keptAfterLeavingMs, LargeAnswers } from "./deduplication.ts";

test("deduplication distinguishes executed, new and obsolete writes", () => {
  const receipts = new DedupRecords();
  expect(receipts.find("a", 1)).toBe("new");
  receipts.record("a", 1, 1, true);
  receipts.record("a", 2, 1, false);
  expect([receipts.find("a", 1), receipts.find("a", 2), receipts.find("a", 3)]).toEqual([true, false, "new"]);
  expect(receipts.find("b", 1)).toBe("new");
  receipts.record("a", 5, 3, true);
  expect([1, 2, 3, 5].map((n) => receipts.find("a", n))).toEqual(["over", "over", "new", true]);
});

test("a departed router's records are kept for longer than its writes may be retried", () => {
  const receipts = new DedupRecords();
  receipts.record("a", 1, 1, true);
  receipts.record("b", 1, 1, true);
  const onlyB = (origin: string): boolean => origin === "b";
  receipts.review(() => true, 0);
  receipts.review(onlyB, 1_000);
  receipts.review(onlyB, 1_000 + keptAfterLeavingMs - 1);
  expect(receipts.find("a", 1)).toBe(true);
  receipts.review(onlyB, 1_000 + keptAfterLeavingMs);
  expect([receipts.find("a", 1), receipts.find("b", 1)]).toEqual(["new", true]);
});

test("only the records of writes that may still be retried are kept", () => {
  const receipts = new DedupRecords();
  for (let n = 1; n <= 10_000; n++) receipts.record("a", n, Math.max(1, n - 63), true);
  expect(receipts.size).toBe(64);
});

test("a write that executes out of order doesn't disturb the records of later writes", () => {
  const receipts = new DedupRecords();
  receipts.record("a", 7, 3, true);
  receipts.record("a", 4, 3, false);
  receipts.record("a", 8, 5, true);
  expect([4, 7, 8].map((n) => receipts.find("a", n))).toEqual(["over", true, true]);
});

test("deduplication records survive encoding and decoding", () => {
  const receipts = new DedupRecords();
  receipts.record("one", 2 ** 40, 2 ** 40, true);
  receipts.record("one", 2 ** 40 + 1, 2 ** 40, false);
  receipts.record("zwei 🦊", 1, 1, false);
  const copy = new DedupRecords();
  for (const bytes of receipts.encode()) copy.add(bytes);
  expect(copy.encode()).toEqual(receipts.encode());
  expect(copy.find("one", 2 ** 40 - 1)).toBe("over");
  expect(copy.find("one", 2 ** 40 + 1)).toBe(false);
  expect(copy.find("zwei 🦊", 1)).toBe(false);
  expect(() => copy.add(receipts.encode()[0]!.subarray(0, -1))).toThrow(RangeError);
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
  for (const receipts of [second, copy]) receipts.clear();
  expect(answers.sizeBytes).toBe(0);
});
