import { expect, test } from "vitest";
import { KeyAdmission } from "./key-admission.ts";

function setUp() {
  const counts = { invalidations: 0, reused: 0 };
  const admission = new KeyAdmission(counts);
  /** The number of reads that are refused before the key is admitted. */
  const refusals = (name: string): number => {
    let count = 0;
    while (!admission.admits("", name)) count++;
    return count;
  };
  let next = 0;
  const admittedOfNew = (reads: number): number =>
    Array.from({ length: reads }, () => admission.admits("", `session:${next++}`)).filter(Boolean).length;
  return { admission, counts, refusals, admittedOfNew };
}

test("a key whose entries are invalidated unread is bypassed for up to 64 reads, until one has a hit", () => {
  const { admission, refusals } = setUp();
  const bypasses = Array.from({ length: 13 }, () => {
    admission.invalidated("", "counter", 0);
    return refusals("counter");
  });
  expect([bypasses, refusals("other")]).toEqual([[0, 0, 0, 0, 0, 0, 0, 8, 16, 32, 64, 64, 64], 0]);
  admission.invalidated("", "counter", 1);
  admission.invalidated("", "counter", 0);
  expect(refusals("counter")).toBe(0);
});

test("while most entries are invalidated unread, a key is admitted at its second read, and afterwards at its first", () => {
  const { counts, refusals, admittedOfNew } = setUp();
  counts.invalidations = 500;
  expect(admittedOfNew(511)).toBe(511);
  // A few keys share a counter with a recent one.
  expect(admittedOfNew(500)).toBeLessThan(20);
  expect(refusals("repeated")).toBe(1);
  admittedOfNew(12);
  expect(admittedOfNew(500)).toBe(500);
});

test("invalidations of entries that have had hits don't restrict admission", () => {
  const { counts, admittedOfNew } = setUp();
  Object.assign(counts, { invalidations: 500, reused: 200 });
  expect(admittedOfNew(1_000)).toBe(1_000);
});
