import { expect, test } from "vitest";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { fromNow } from "../../keyspace/expiry.ts";
import { Code, type Operation, ofKey, operation, setOf } from "../../keyspace/operation.ts";
import { putOf } from "./entries.ts";
import { ExpireFlag } from "./keys.ts";
import { countOf } from "./rate-limits.ts";

const key = Buffer.from("counter");
const expiry = fromNow(60_000);
const text = (value: string) => Buffer.from(value);
/** The basic operations that are equivalent to counting a call. */
const batch = [
  putOf(key, text("0"), { expiry, isCounter: true, if: "absent" }),
  operation(Code.add, [key], { delta: 1 }),
  operation(Code.expire, [key], { expiry: expiry, flags: ExpireFlag.ifNone }),
  ofKey(Code.expiry, key),
];

test.each<[string, Operation[]]>([
  ["no entry", []],
  ["a counter", batch],
  ["a number without an expiry", [setOf(key, text("7"), 0)]],
  ["a number with another expiry", [setOf(key, text("7"), fromNow(5_000))]],
  ["a number with an idle timeout", [putOf(key, text("7"), { idleMs: 5_000 })]],
  ["a stale number", [putOf(key, text("7"), { expiry, staleMs: 5_000 }), ofKey(Code.outdate, key)]],
  ["the largest integer", [setOf(key, text("9223372036854775807"), expiry)]],
  ["text", [setOf(key, text("seven"), 0)]],
  ["a set", [operation(Code.setAdd, [key], { names: [text("7")] })]],
])("a call that finds %s has the result and effect of the basic operations", (_, before) => {
  const [basic, current] = [new PartitionPair(), new PartitionPair()];
  for (const pair of [basic, current]) {
    for (const part of before) pair.run(part);
    pair.nowMs += 1_000;
  }
  const [, sum, , ttlMs] = basic.run(...batch);
  expect(current.run(countOf(key, expiry))).toEqual([[sum, ttlMs, basic.nowMs + Number(ttlMs), 0]]);
  expect(current.run(ofKey(Code.find, key))).toEqual(basic.run(ofKey(Code.find, key)));
});
