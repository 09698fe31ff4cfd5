import { throws } from "node:assert/strict";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { plain } from "../../../tests/support/node/ask.ts";
import { byPosition, deltaByPosition } from "../../../tests/support/node/by-position.ts";
import {
  encodedOperations as encoded,
  encodedResult,
  PartitionPair as Pair,
} from "../../../tests/support/node/partition-pair.ts";
import { DedupRecords } from "../../node/partition/deduplication.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import { Span } from "../../storage/span.ts";
import { atomicBatchOf, Code, type Operation, ofKey, setOf } from "../keyspace/operation.ts";
import { decodeResult, type Result } from "../results/result.ts";
import { decodeOperations, operationsSizeBytes, putOperations } from "./codec.ts";
import { mayAdd, mayChange } from "./execute.ts";
import { operationTable } from "./table.ts";
import { addDecimals } from "./types/decimal.ts";
import { ExpireFlag } from "./types/keys.ts";
import { SetFlag } from "./types/strings.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");

const OK = "OK";

describe("string operations", () => {
  test("a replica receives a patch of a large value if it supports patches, and otherwise the whole value", () => {
    const pair = new Pair();
    const sent = (...parts: Operation[]): number => {
      pair.run(...parts);
      return pair.effectBytes;
    };
    const append = byPosition(Code.append, [bytes("k")], { values: [bytes("+")] });
    const setRange = byPosition(Code.setRange, [bytes("k")], { numbers: [500], values: [bytes("-")] });
    pair.set("k", "v".repeat(1_000));
    expect([sent(append), sent(setRange)]).toEqual([9, 9]);
    expect(sent(append, setRange)).toBe(18);
  });

  test("set honours its conditions and options", () => {
    const pair = new Pair();
    expect(pair.set("k", "1")).toEqual(OK);
    expect(pair.set("k", "2", SetFlag.ifAbsent)).toBeNull();
    expect(pair.set("k", "2", SetFlag.ifPresent | SetFlag.get, 5_000)).toBe("1");
    expect(pair.set("n", "2", SetFlag.ifPresent)).toBeNull();
    expect(pair.set("n", "2", SetFlag.ifPresent | SetFlag.get)).toBeNull();
    expect(pair.set("k", "3", SetFlag.keepExpiry)).toEqual(OK);
    expect(pair.one(Code.expiry, ["k"], { flags: 1 })).toBe(5_000);
    expect(pair.set("k", "4", 0, 1_000)).toEqual(OK);
    expect(pair.get("k")).toBeNull();
  });

  test("append, length, getRange and setRange behave as in Redis", () => {
    const pair = new Pair();
    expect(pair.one(Code.append, ["k"], { values: [bytes("Hello")] })).toBe(5);
    expect(pair.one(Code.append, ["k"], { values: [bytes(" World")] })).toBe(11);
    expect(pair.one(Code.length, ["k"])).toBe(11);
    pair.set("e", "old", 0, 2_000);
    expect(pair.one(Code.append, ["e"], { values: [bytes("+")] })).toBe(4);
    expect(pair.one(Code.expiry, ["e"], { flags: 1 })).toBe(2_000);
    pair.nowMs = 3_000;
    expect(pair.one(Code.append, ["e"], { values: [bytes("new")] })).toBe(3);
    expect(pair.one(Code.expiry, ["e"], { flags: 1 })).toBe(-1);
    const range = (from: number, to: number) => pair.one(Code.getRange, ["k"], { numbers: [from, to] });
    expect([range(0, 4), range(-5, -1), range(0, -1), range(5, 3), range(-1, -5), range(20, 30)]).toEqual([
      "Hello",
      "World",
      "Hello World",
      "",
      "",
      "",
    ]);
    expect(pair.one(Code.setRange, ["k"], { numbers: [6], values: [bytes("Redis")] })).toBe(11);
    expect(pair.get("k")).toBe("Hello Redis");
    expect(pair.one(Code.setRange, ["n"], { numbers: [2], values: [bytes("x")] })).toBe(3);
    expect(pair.get("n")).toBe("\0\0x");
    expect(pair.one(Code.setRange, ["m"], { numbers: [2], values: [bytes("")] })).toBe(0);
    expect(pair.one(Code.setRange, ["k"], { numbers: [2 ** 29], values: [bytes("x")] })).toMatchObject({
      failure: expect.stringContaining("exceeds"),
    });
  });

  test("counters keep their expiry, and reject non-integers and 64-bit overflow", () => {
    const pair = new Pair();
    pair.set("k", "9223372036854775806", 0, 9_000);
    expect(pair.one(Code.add, ["k"], deltaByPosition(1n))).toBe(9223372036854775807n);
    expect(pair.one(Code.add, ["k"], deltaByPosition(1n))).toEqual({
      failure: "ERR increment or decrement would overflow",
    });
    expect(pair.one(Code.expiry, ["k"], { flags: 1 })).toBe(9_000);
    expect(pair.one(Code.add, ["n"], deltaByPosition(-3n))).toBe(-3);
    for (const text of ["", " 1", "1 ", "+1", "01", "1.0", "9223372036854775808", "-0"]) {
      pair.set("t", text);
      expect(pair.one(Code.add, ["t"], deltaByPosition(1n)), text).toMatchObject({
        failure: expect.any(String),
      });
    }
  });

  test("decimal sums match Redis's 80-bit floating-point arithmetic", () => {
    expect(addDecimals("0.1", "3000")).toBe("3000.10000000000000009");
    expect(addDecimals("1e17", "0.01")).toBe("100000000000000000.0078125");
    expect(addDecimals("1e4932", "1.9e4931")).toBe("infinite");
    expect(addDecimals("10.50", "0.1")).toBe("10.6");
    expect(addDecimals("0.1", "0.2")).toBe("0.3");
    expect(addDecimals("5.0e3", "2.0e2")).toBe("5200");
    expect(addDecimals("-1", "1")).toBe("0");
    expect(addDecimals("3", "-4.5")).toBe("-1.5");
    expect(addDecimals("1", "1e-30")).toBe("1");
    expect(addDecimals("1", "inf")).toBe("infinite");
    for (const text of ["", "x", "1 2", "1e", ".", "--1", " 1", "1e5000", "1e-5000"])
      expect(addDecimals(text, "1"), text).toBeUndefined();
  });
});

describe("key operations", () => {
  test("expire honours its conditions", () => {
    const pair = new Pair();
    pair.set("k", "v");
    const expire = (atMs: number, flags = 0) => pair.one(Code.expire, ["k"], { numbers: [atMs], flags });
    expect(pair.one(Code.expiry, ["k"], { flags: 1 })).toBe(-1);
    expect(expire(5_000, ExpireFlag.ifAny)).toBe(0);
    expect(expire(5_000, ExpireFlag.ifLater)).toBe(0);
    expect(expire(5_000, ExpireFlag.ifSooner)).toBe(1);
    expect(expire(6_000, ExpireFlag.ifNone)).toBe(0);
    expect(expire(4_000, ExpireFlag.ifLater)).toBe(0);
    expect(expire(6_000, ExpireFlag.ifLater)).toBe(1);
    expect(expire(0)).toBe(1);
    expect(expire(0)).toBe(0);
    expect(expire(500)).toBe(1);
    expect(pair.one(Code.expiry, ["k"], { flags: 1 })).toBe(-2);
    expect(expire(9_000)).toBe(0);
  });

  test("getDelete and getExpire return the value, then remove or expire it", () => {
    const pair = new Pair();
    pair.set("k", "v");
    expect(pair.one(Code.getExpire, ["k"], { numbers: [2_000] })).toBe("v");
    pair.nowMs = 1_999;
    expect(pair.get("k")).toBe("v");
    pair.nowMs = 2_000;
    expect(pair.get("k")).toBeNull();
    pair.set("k", "w");
    expect(pair.one(Code.getDelete, ["k"])).toBe("w");
    expect(pair.one(Code.getDelete, ["k"])).toBeNull();
  });

  test("rename, copy, setAll and setEach overwrite existing keys only when allowed", () => {
    const pair = new Pair();
    pair.set("a", "1", 0, 7_000);
    expect(pair.one(Code.rename, ["x", "y"])).toMatchObject({ failure: "ERR no such key" });
    expect(pair.one(Code.rename, ["a", "a"])).toEqual(OK);
    expect(pair.one(Code.rename, ["a", "b"])).toEqual(OK);
    expect([pair.get("a"), pair.get("b"), pair.one(Code.expiry, ["b"], { flags: 1 })]).toEqual([
      null,
      "1",
      7_000,
    ]);
    pair.set("c", "2");
    expect(pair.one(Code.rename, ["b", "c"], { flags: 1 })).toBe(0);
    expect(pair.one(Code.copy, ["b", "c"])).toBe(0);
    expect(pair.one(Code.copy, ["b", "c"], { flags: 1 })).toBe(1);
    expect([pair.get("b"), pair.get("c")]).toEqual(["1", "1"]);
    expect(pair.one(Code.setAll, ["d", "c"], { values: [bytes("4"), bytes("5")] })).toBe(0);
    expect(pair.get("d")).toBeNull();
    expect(pair.one(Code.setAll, ["d", "e"], { values: [bytes("4"), bytes("5")] })).toBe(1);
    expect(pair.one(Code.delete, ["d", "e", "f"])).toBe(2);
    expect(pair.one(Code.exists, ["b", "b", "d"])).toBe(2);
    expect(pair.one(Code.setEach, ["b", "d", "d"], { values: ["6", "7", "8"].map(bytes) })).toEqual(OK);
    expect([pair.get("b"), pair.get("d")]).toEqual(["6", "8"]);
  });

  test("a guard skips the rest of its batch if a key has changed", () => {
    const pair = new Pair();
    pair.set("k", "1");
    const keys = ["k", "n"].map(bytes);
    const before = pair.one(Code.version, ["k", "n"]) as number[];
    const guarded = (numbers: number[]) =>
      pair.run(
        byPosition(Code.guard, keys, { numbers }),
        byPosition(Code.set, [bytes("k")], { values: [bytes("2")], numbers: [0] }),
      );
    // Simulates data loss, after which the same version numbers are reused.
    expect(guarded([...before.slice(0, 2), before[2]! + 1])).toEqual([0]);
    expect(guarded(before)).toEqual([1, OK]);
    expect(guarded(before)).toEqual([0]);
    expect(pair.get("k")).toBe("2");
  });

  test("scan covers all keys, page by page", () => {
    const pair = new Pair();
    pair.run(...Array.from({ length: 500 }, (_, i) => setOf(bytes(`key:${i}`), bytes("v"))));
    const seen: unknown[] = [];
    for (let cursor = 0; cursor < cursorEnd;) {
      const [next, keys] = pair.one(Code.scan, [], { numbers: [cursor, 10], values: [bytes("key:?")] }) as [
        number,
        string[],
      ];
      seen.push(...keys);
      cursor = next;
    }
    expect(seen.sort()).toEqual(Array.from({ length: 10 }, (_, i) => `key:${i}`));
    expect(pair.one(Code.size, [])).toBe(500);
  });
});

const anyBytes = fc.uint8Array({ maxLength: 20 }).map((array) => Buffer.from(array));

test("operations and results survive encoding, and truncated operations throw", async () => {
  const { result } = fc.letrec<{ result: Result }>((tie) => ({
    result: fc.oneof(
      { maxDepth: 3 },
      fc.constant(null),
      fc.maxSafeInteger(),
      fc.bigInt({ min: 2n ** 53n, max: 2n ** 63n - 1n }),
      anyBytes.map((one) => new Span().of(one)),
      fc.record({ word: fc.string() }),
      fc.record({ failure: fc.string() }),
      fc.array(tie("result"), { maxLength: 4 }),
    ),
  }));
  // Generates each operation's arguments from the letters of its form.
  const given = fc.constantFrom(...Object.values(Code)).chain((code) => {
    const form = operationTable[code]!.form;
    const count = (letter: string): number => [...form].filter((one) => one === letter).length;
    return fc.record({
      code: fc.constant(code),
      keys: fc.array(anyBytes, { maxLength: 3 }),
      given:
        form === "i"
          ? fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n).map(deltaByPosition)
          : fc.record({
              numbers: fc.array(fc.integer(), { minLength: count("n"), maxLength: count("n") }),
              values: fc.array(anyBytes, { minLength: count("v"), maxLength: count("v") }),
              flags: fc.nat(count("f") * 255),
            }),
    });
  });
  const readable = ({ code, keys, values, numbers, flags }: Operation) => ({
    ...{ code, numbers, flags },
    keys: keys.map(({ buffer }) => buffer.toString("hex")),
    values: values.map(({ buffer }) => buffer.toString("hex")),
  });
  await fc.assert(
    fc.property(fc.array(given), result, (some, one) => {
      const operations = some.map((each) => byPosition(each.code, each.keys, each.given));
      const batch = encoded(operations);
      expect(decodeOperations(batch).map(readable)).toEqual(operations.map(readable));
      expect(plain(decodeResult(encodedResult(one)))).toEqual(plain(one));
      for (let end = 0; end < batch.length; end++)
        throws(() => decodeOperations(batch.subarray(0, end)), RangeError);
    }),
  );
});

test("whether an operation may write or add data is known before it executes", () => {
  const may = (code: Code): boolean[] => {
    const one = byPosition(code, [bytes("k")]);
    expect([mayChange(atomicBatchOf([one])), mayAdd(atomicBatchOf([one]))]).toEqual([
      mayChange(one),
      mayAdd(one),
    ]);
    return [mayChange(one), mayAdd(one)];
  };
  expect([may(Code.get), may(Code.delete), may(Code.append)]).toEqual([
    [false, false],
    [true, false],
    [true, true],
  ]);
});

test("deduplication records keep a batch's result and survive transfer to another node", () => {
  const dedupRecords = new DedupRecords();
  dedupRecords.record("a", 1, 1, true);
  dedupRecords.record("a", 2, 1, bytes("an answer"));
  const other = new DedupRecords();
  for (const encoded of dedupRecords.encode()) {
    other.add(encoded);
    expect(() => new DedupRecords().add(encoded.subarray(0, encoded.length - 1))).toThrow(RangeError);
  }
  expect([other.find("a", 1), other.find("a", 2), other.find("a", 3)]).toEqual([
    true,
    bytes("an answer"),
    "new",
  ]);
});

test("an atomic batch with an operation from a later release is rejected entirely", () => {
  const batch = encoded([setOf(bytes("k"), bytes("v")), ofKey(Code.delete, bytes("k"))]);
  batch[batch.lastIndexOf(Code.delete)] = 200;
  expect(() => decodeOperations(batch)).toThrow(expect.objectContaining({ code: "METHOD_UNKNOWN" }));
});

test.each([0, 3])("a find keeps the flags %i in a message of its own, as when it is relayed", (flags) => {
  const finds = [
    byPosition(Code.find, [bytes("k")], { flags }),
    byPosition(Code.nearFind, [bytes("k")], { flags, numbers: [7] }),
  ];
  const encoded = Buffer.alloc(operationsSizeBytes(finds));
  // Flags of 0 are left out.
  expect([putOperations(encoded, 0, finds), encoded.length]).toEqual(flags === 0 ? [45, 45] : [55, 55]);
  expect(decodeOperations(encoded)).toMatchObject([
    { flags, numbers: [] },
    { flags, numbers: [7] },
  ]);
});
