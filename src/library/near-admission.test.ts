import { expect, test } from "vitest";
import { NearAdmission } from "./near-admission.ts";

function setUp() {
  const due: (() => void)[] = [];
  const admission = new NearAdmission({
    after(_ms, run) {
      due.push(run);
      return { cancel() {} };
    },
  });
  const invalidate = (count: number, hits: number, name = (_i: number) => "hot") => {
    for (let i = 0; i < count; i++) admission.invalidated("", name(i), hits);
  };
  const admitted = (name: string, reads: number) =>
    Array.from({ length: reads }, () => admission.admits("", name)).filter(Boolean).length;
  return { invalidate, admitted, due };
}

test("occasional writes, and values that were used enough, change nothing", () => {
  const { invalidate, admitted } = setUp();
  invalidate(100, 0);
  invalidate(10_000, 8);
  expect(admitted("hot", 10)).toBe(10);
});

test("a key that is written too often bypasses the near cache for a while, and others don't", () => {
  const { invalidate, admitted } = setUp();
  invalidate(101, 1);
  expect([admitted("hot", 1_000), admitted("stable", 10), admitted("hot", 1)]).toEqual([0, 10, 1]);
});

test("waste on many keys reduces admission, until it stops", () => {
  const { invalidate, admitted, due } = setUp();
  invalidate(3_000, 1, (i) => `key:${i}`);
  expect(admitted("stable", 512)).toBe(2);
  while (due.length > 0) due.pop()!();
  expect([admitted("stable", 10), admitted("key:2000", 10)]).toEqual([10, 10]);
});
