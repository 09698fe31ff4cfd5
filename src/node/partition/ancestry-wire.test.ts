import { expect, test } from "vitest";
import { ancestorFromWire, ancestorToWire, positionToWire } from "./ancestry-wire.ts";

test("positions and ancestors keep the JSON of 0.3.0", () => {
  const ancestor = { committedLsn: 3, lsn: 5, epoch: 2, replicationId: "ab" };
  const stored = '{"lineage":"ab","epoch":2,"lsn":5,"settled":3}';
  expect(JSON.stringify(positionToWire(ancestor))).toBe('{"lineage":"ab","epoch":2,"lsn":5}');
  expect(JSON.stringify(ancestorToWire(ancestor))).toBe(stored);
  expect(ancestorFromWire(JSON.parse(stored))).toEqual(ancestor);
});
