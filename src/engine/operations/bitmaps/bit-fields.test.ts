/** What a change of a few bits costs in a large value, and how it is rolled back. */
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { Segments } from "../../../storage/segments.ts";
import { atomicBatchOf, Code, type Operation, ofKey, operation, setOf } from "../../keyspace/operation.ts";
import { fits } from "../execute.ts";
import { putOf } from "../types/entries.ts";
import { Action, encodeAccess, Overflow } from "./bit-fields.ts";

const key = Buffer.from("bits");
const mib = 1024 * 1024;
const atomic = operation(Code.atomic, []);
const expire = operation(Code.expire, [key], { expiry: 9_000 });

function setBits(...offsets: number[]): Operation {
  const one = { action: Action.set, overflow: Overflow.wrap, isSigned: false, bits: 1, amount: 1n };
  return operation(Code.setBitFields, [key], {
    accesses: offsets.map((offset) => encodeAccess({ ...one, offset })),
  });
}

test("setting a bit in a large value or at its end neither copies nor replicates the value, also in a transaction", () => {
  const pair = new PartitionPair();
  pair.run(setOf(key, Buffer.alloc(2 * mib), 5_000));
  for (const store of [pair.owner, pair.replica])
    vi.spyOn(store, "digest").mockReturnValue(pair.owner.digest());
  const parts = vi.spyOn(Segments.prototype, "partOf");
  const appends = vi.spyOn(Segments.prototype, "append");
  onTestFinished(() => void vi.restoreAllMocks());
  for (const offset of [8 * mib, 16 * mib]) {
    pair.run(atomic, setBits(offset), expire);
    expect(pair.effectBytes).toBe(10);
  }
  expect(Math.max(...parts.mock.calls.map(([, first, end]) => end - first))).toBe(1);
  expect(appends).not.toHaveBeenCalled();
  expect(
    fits(atomicBatchOf(Array.from({ length: 4_000 }, (_, i) => setBits(i))), pair.owner, pair.nowMs),
  ).toBe(true);
});

test("changes of a large value are replicated, or rolled back without a trace", async () => {
  const offsets = fc.array(fc.nat(2_400_000), { minLength: 1, maxLength: 3 });
  const others = fc.constantFrom(
    expire,
    operation(Code.expire, [key], { expiry: 0 }),
    ofKey(Code.delete, key),
  );
  const changes = fc.array(fc.oneof({ weight: 3, arbitrary: offsets.map((all) => setBits(...all)) }, others));
  await fc.assert(
    fc.property(fc.nat(200_000), changes, fc.array(offsets), (length, undone, kept) => {
      const pair = new PartitionPair();
      pair.run(setOf(key, Buffer.alloc(length, 0x11)));
      const before = pair.owner.digest();
      expect(pair.run(atomic, ...undone, setBits(2 ** 31))[0]).toBe(0);
      expect(pair.owner.digest()).toBe(before);
      const expected = Buffer.alloc(
        Math.max(length, ...kept.flat().map((offset) => (offset >>> 3) + 1)),
      ).fill(0x11, 0, length);
      for (const offset of kept.flat()) expected[offset >>> 3]! |= 0x80 >>> (offset & 7);
      for (const all of kept) pair.run(setBits(...all));
      expect(pair.get("bits") === expected.toString("latin1")).toBe(true);
    }),
    { numRuns: 40 },
  );
});

test("an entry with sliding expiry is stored once for all its fields", () => {
  const pair = new PartitionPair();
  pair.run(putOf(key, Buffer.alloc(1_000), { idleMs: 1_000 }));
  pair.run(setBits(0, 80, 8_000));
  expect(pair.effectBytes).toBeLessThan(2_000);
  expect(pair.one(Code.countBits, ["bits"], { numbers: [0, -1] })).toBe(3);
});
