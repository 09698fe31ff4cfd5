import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { beforeEach, expect, test } from "vitest";
import type { Plain } from "../../../../tests/support/node/ask.ts";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { Type } from "../../../storage/extension.ts";
import { Code } from "../../keyspace/operation.ts";
import { writeScore } from "../../keyspace/packed.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const all = (...texts: string[]): Buffer[] => texts.map(bytes);
const score = (value: number): Buffer => {
  const encoded = Buffer.alloc(8);
  writeScore(encoded, 0, value);
  return encoded;
};

let pair: PartitionPair;
beforeEach(() => {
  pair = new PartitionPair();
  pair.set("string", "value");
  pair.one(Code.hashSet, ["hash"], { values: all("a", "1", "b", "2") });
  pair.one(Code.setAdd, ["set"], { values: all("a", "b", "") });
  pair.one(Code.sortedAdd, ["zset"], {
    values: [bytes("a"), score(2), bytes("b"), score(-1), bytes("c"), score(2)],
  });
  pair.one(Code.hashSet, ["timed"], { values: all("a", "1", "b", "2") });
  pair.one(Code.hashExpire, ["timed"], { numbers: [5_000], values: all("a") });
  pair.one(Code.expire, ["timed"], { numbers: [9_000] });
});

const keys = ["string", "hash", "set", "zset", "timed"];
const dump = (key: string): Buffer => bytes(pair.one(Code.dump, [key]) as string);
const restore = (payload: Buffer, flags = 0, expiresAtMs = 0): Plain =>
  pair.one(Code.restore, ["copy"], { flags, numbers: [expiresAtMs], values: [payload] });

test.each(keys)("RESTORE reproduces a dumped value: %s", (key) => {
  const payload = dump(key);
  expect(restore(payload)).toBe("OK");
  expect(dump("copy")).toEqual(payload);
  expect(pair.one(Code.expiry, ["copy"])).toBe(-1);
  expect(restore(payload)).toEqual({ failure: "BUSYKEY Target key name already exists." });
  expect(restore(payload, 1, 3_000)).toBe("OK");
  expect(pair.one(Code.expiry, ["copy"], { flags: 1 })).toBe(3_000);
});

test("RESTORE keeps field expiries and skips fields that have expired", () => {
  const payload = dump("timed");
  restore(payload);
  expect(pair.one(Code.hashExpiry, ["copy"], { flags: 1, values: all("a", "b") })).toEqual([5_000, -1]);
  pair.nowMs = 6_000;
  restore(payload, 1);
  expect(pair.one(Code.hashExpiry, ["copy"], { flags: 1, values: all("a", "b") })).toEqual([-2, -1]);
});

/** Sets a valid checksum, which any client could compute. */
function sealed(payload: Buffer): Buffer {
  const copy = Buffer.from(payload);
  copy.writeUInt32BE(crc32(copy.subarray(4)), 0);
  return copy;
}

test("RESTORE either rejects a corrupted payload or stores a usable value", async () => {
  const change = fc.record({ at: fc.nat(40), byte: fc.nat(255), cut: fc.nat(6), isSealed: fc.boolean() });
  await fc.assert(
    fc.property(
      fc.constantFrom(...keys),
      fc.array(change, { minLength: 1, maxLength: 4 }),
      (key, changes) => {
        let payload = dump(key);
        for (const { at, byte, cut } of changes) {
          payload[at % payload.length] = byte;
          if (payload.length > 8 + cut) payload = payload.subarray(0, payload.length - cut);
        }
        const result = restore(changes[0]!.isSealed ? sealed(payload) : payload, 1);
        if (result !== "OK") {
          expect((result as { failure: string }).failure).toMatch(/^ERR (DUMP payload|Bad data)/);
          return;
        }
        // Gone at once if all its fields have expired.
        if (pair.one(Code.exists, ["copy"]) === 0) return;
        const again = dump("copy");
        expect(restore(again, 1)).toBe("OK");
        const word = pair.one(Code.encoding, ["copy"]);
        expect(word).toEqual(expect.any(String));
        const [, , , type] = pair.one(Code.inspect, ["copy"]) as number[];
        if (type === Type.string) return;
        const count = pair.one(Code.countMembers, ["copy"], { flags: type! });
        expect(count).toBeGreaterThan(0);
      },
    ),
    { numRuns: 2_000 },
  );
});
