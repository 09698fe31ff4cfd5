import { expect, test } from "vitest";
import { NearAdmission, usefulHits } from "./near-admission.ts";

function setUp() {
  const due: (() => void)[] = [];
  const reader = { hits: 0 };
  const after = (_ms: number, run: () => void) => {
    due.push(run);
    return { cancel() {} };
  };
  const admission = new NearAdmission({ after }, reader);
  const invalidate = (count: number, hits: number, name = (_i: number) => "hot") => {
    for (let i = 0; i < count; i++) admission.invalidated("", name(i), hits);
  };
  const admitted = (name: string, reads: number) =>
    Array.from({ length: reads }, () => admission.admits("", name)).filter(Boolean).length;
  return { admission, invalidate, admitted, due, reader };
}

test("near-cache admission is unaffected by occasional writes and by entries with enough hits", () => {
  const { invalidate, admitted } = setUp();
  invalidate(100, 0);
  invalidate(10_000, usefulHits);
  expect(admitted("hot", 10)).toBe(10);
});

test("a key that is written too often bypasses the near cache for a while, and others don't", () => {
  const { invalidate, admitted } = setUp();
  invalidate(101, 1);
  expect([admitted("hot", 1_000), admitted("stable", 10), admitted("hot", 1)]).toEqual([0, 10, 1]);
});

test("a key whose entries usually get enough hits stays admitted when some are invalidated early", () => {
  const { invalidate, admitted, reader } = setUp();
  for (let i = 0; i < 1_000; i++) {
    invalidate(1, 100);
    reader.hits += 100;
    invalidate(3, 0);
  }
  expect(admitted("hot", 10)).toBe(10);
});

test("wasted entries on many keys reduce near-cache admission until the waste stops", () => {
  const { invalidate, admitted, due } = setUp();
  invalidate(3_000, 1, (i) => `key:${i}`);
  expect(admitted("stable", 2_048)).toBe(2);
  while (due.length > 0) due.pop()!();
  expect([admitted("stable", 10), admitted("key:2000", 10)]).toEqual([10, 10]);
});

test("admission keeps falling while waste outweighs hits, at any request rate, and recovers with the hits", () => {
  const { invalidate, admitted, due, reader } = setUp();
  invalidate(101, 1);
  for (let second = 0; second < 10; second++) {
    invalidate(20, 1);
    reader.hits += 20;
    due.pop()!();
  }
  expect(admitted("stable", 2_048)).toBe(2);
  for (let second = 0; second < 10; second++) {
    invalidate(20, 1);
    reader.hits += 1_000;
    admitted("stable", 1);
    due.pop()!();
  }
  expect(admitted("stable", 10)).toBe(10);
});

test("values that are evicted before they are read again reduce admission", () => {
  const { admission, admitted } = setUp();
  for (let i = 0; i < 3_000; i++) admission.ended(0);
  expect(admitted("next", 2_048)).toBe(2);
});

test("waste that many hits outweigh doesn't reduce admission of other keys", () => {
  const { invalidate, admitted, reader } = setUp();
  invalidate(1, 1);
  reader.hits += 100_000;
  invalidate(3_000, 1);
  expect(admitted("stable", 10)).toBe(10);
});
