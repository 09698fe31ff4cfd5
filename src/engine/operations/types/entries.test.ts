import { deflateRawSync } from "node:zlib";
import { beforeEach, expect, test } from "vitest";
import { byPosition, type OperationArguments } from "../../../../tests/support/node/by-position.ts";
import { testStores } from "../../../../tests/support/node/stores.ts";
import type { Partition } from "../../../node/partition/partition.ts";
import { applyEffects, isApplicable } from "../../../node/replication/apply.ts";
import { Flag } from "../../../storage/extension.ts";
import { decodeEffects, encodeEffects } from "../../keyspace/effects.ts";
import { Compression } from "../../keyspace/entry.ts";
import { Keyspace } from "../../keyspace/keyspace.ts";
import { Code, type Operation, ofKey } from "../../keyspace/operation.ts";
import { detached, type Result, succeeded } from "../../results/result.ts";
import { execute } from "../execute.ts";
import { type Found, foundOf, type Put, putOf, storedOf } from "./entries.ts";
import { replaces } from "./keys.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const owner = testStores();
let keyspace: Keyspace;
let replica: Partition;
let nowMs = 0;
let lsn = 0;

beforeEach(() => {
  keyspace = new Keyspace(owner.create(), 7);
  replica = { store: owner.create() } as Partition;
  nowMs = 1_000_000;
  lsn = 0;
});

/** Executes the operation, replicates its effects, and checks that the replica matches. */
function run<R extends Result>(request: Operation<R>): R {
  keyspace.begin(nowMs, lsn + 1, true);
  const result = detached(execute(keyspace, request));
  if (keyspace.changes > 0) lsn++;
  const { effects } = decodeEffects(encodeEffects(Buffer.alloc(0), keyspace.effects));
  for (const effect of effects) expect(isApplicable(replica, effect, true)).toBe(true);
  applyEffects(replica, effects, lsn);
  expect(replica.store.digest()).toBe(keyspace.store.digest());
  return result as R;
}

const one = (code: Code, given: OperationArguments = {}, ...keys: string[]): Result =>
  run(byPosition(code, (keys.length > 0 ? keys : ["k"]).map(bytes), given));
const put = (value: string, given: Put = {}): ReturnType<typeof storedOf> =>
  storedOf(succeeded(run(putOf(bytes("k"), bytes(value), given))));
const find = (key = "k"): Found | undefined => foundOf(succeeded(run(ofKey(Code.find, bytes(key)))));
const get = (key = "k"): string | undefined => {
  const found = run(ofKey(Code.get, bytes(key))) as { buffer: Buffer } | null;
  return found?.buffer.toString("latin1");
};

test("a version still matches once its text has carried the LSN into the token epoch", () => {
  keyspace.host = { tokenBase: () => 4e11 };
  lsn = 12e12;
  const { tokenEpoch, lsn: written } = put("one");
  const carried = { tokenEpoch: tokenEpoch + 2, lsn: written - 10e12 };
  expect(one(Code.guard, { numbers: [carried.lsn, carried.tokenEpoch] })).toBe(1);
  for (const wrong of [
    { ...carried, tokenEpoch },
    { tokenEpoch: tokenEpoch - 1, lsn: written + 5e12 },
  ]) {
    expect(one(Code.guard, { numbers: [wrong.lsn, wrong.tokenEpoch] })).toBe(0);
    expect(put("two", { if: wrong }).stored).toBe(false);
  }
  expect(put("two", { if: carried }).stored).toBe(true);
});

test("string operations keep an entry's tags and see only its value", () => {
  put("one", { tags: [bytes("red"), bytes("blue")], expiry: -5_000 });
  nowMs += 1_000;
  expect(find()).toMatchObject({ ageMs: 1_000, ttlMs: 4_000, isStale: false });
  expect(find()?.tags.map(String)).toEqual(["red", "blue"]);
  expect([get(), one(Code.length), one(Code.expiry)]).toEqual(["one", 3, 4_000]);
  expect(one(Code.append, { values: [bytes("+two")] })).toBe(7);
  expect(one(Code.setRange, { numbers: [0], values: [bytes("O")] })).toBe(7);
  one(Code.rename, {}, "k", "l");
  one(Code.copy, { flags: replaces }, "l", "k");
  expect([get("k"), get("l")]).toEqual(["One+two", "One+two"]);
  expect(find("k")?.tags).toHaveLength(2);
  expect(find("l")?.ttlMs).toBe(4_000);
});

test("incrementing a tagged entry keeps its tags", () => {
  put("41", { tags: [bytes("t")] });
  expect([Number(one(Code.add, { numbers: [1] })), get()]).toEqual([42, "42"]);
  one(Code.addFloat, { values: [bytes("0.5")] });
  expect([get(), find()?.tags.length]).toEqual(["42.5", 1]);
});

test("a stale entry is visible only to operations that accept stale values", () => {
  put("old", { expiry: -100, staleMs: 1_000 });
  nowMs += 100;
  expect([get(), one(Code.exists), one(Code.expiry), one(Code.expire, { numbers: [-9] })]).toEqual([
    undefined,
    0,
    -2,
    0,
  ]);
  expect(find()).toMatchObject({ isStale: true, ttlMs: 1_000, ageMs: 100 });
  expect(put("new", { if: "present" }).stored).toBe(false);
  nowMs += 1_000;
  expect(find()).toBeUndefined();
});

test("outdate makes an entry stale, or removes it if it has no stale period", () => {
  put("a", { staleMs: 500 });
  expect([one(Code.outdate), get(), find()?.ttlMs]).toEqual([1, undefined, 500]);
  put("b");
  expect([one(Code.outdate), find()]).toEqual([1, undefined]);
});

test("a negative entry is visible to find, but not to get or exists", () => {
  put("", { flags: Flag.nothing, expiry: -100 });
  expect([get(), one(Code.exists), find()?.flags]).toEqual([undefined, 0, Flag.nothing]);
});

test("a condition on the version holds until the entry changes", () => {
  const { tokenEpoch, lsn: first } = put("a");
  expect(tokenEpoch).toBe(7);
  const second = put("b", { if: { tokenEpoch, lsn: first } });
  expect(second).toEqual({ stored: true, tokenEpoch, lsn: first + 1 });
  expect(put("c", { if: { tokenEpoch, lsn: first } })).toEqual({ ...second, stored: false });
  expect(put("c", { if: { tokenEpoch: tokenEpoch - 1, lsn: second.lsn } }).stored).toBe(false);
  expect([put("c", { if: "absent" }).stored, get()]).toEqual([false, "b"]);
});

test("reads renew a sliding expiry up to the absolute TTL, without changing the version", () => {
  put("a", { idleMs: 800, expiry: -2_000 });
  const version = find()!.version;
  const used: number[] = [];
  for (const afterMs of [50, 100, 550, 700, 500]) {
    nowMs += afterMs;
    expect(get()).toBe("a");
    for (const { key, expiresAtMs } of keyspace.used.splice(0)) {
      used.push(expiresAtMs - nowMs);
      keyspace.begin(nowMs, ++lsn, true);
      keyspace.retime(key, expiresAtMs);
      applyEffects(replica, keyspace.effects, lsn);
    }
  }
  expect(used).toEqual([900, 900, 600]);
  expect(find()!.version).toEqual(version);
});

test("each write to an entry with sliding expiry raises its version and renews it", () => {
  const changes: [name: string, change: () => unknown, value: string][] = [
    ["add", () => one(Code.add, { numbers: [1] }), "2"],
    ["addFloat", () => one(Code.addFloat, { values: [bytes("0.5")] }), "2.5"],
    ["append", () => one(Code.append, { values: [bytes("7")] }), "2.57"],
    ["setRange", () => one(Code.setRange, { numbers: [0], values: [bytes("3")] }), "3.57"],
    ["copy", () => one(Code.copy, { flags: replaces }, "other", "k"), "other"],
  ];
  run(putOf(bytes("other"), bytes("other"), { idleMs: 10_000 }));
  put("1", { idleMs: 1_000 });
  for (const [name, change, value] of changes) {
    const { lsn: before } = find()!.version;
    nowMs += 900;
    change();
    expect([find()!.version.lsn > before, get()], name).toEqual([true, value]);
  }
});

test("a compressed value can be read whole, but byte-level operations fail with WRONGTYPE", () => {
  const value = "x".repeat(5_000);
  const stored = deflateRawSync(value);
  run(putOf(bytes("k"), stored, { flags: Compression.deflate << 24, plainBytes: 5_000, tags: [bytes("t")] }));
  expect(get()).toBe(value);
  expect(find()?.value.equals(stored)).toBe(true);
  const wrongType = { failure: expect.stringMatching(/^WRONGTYPE /) };
  for (const [code, given] of [
    [Code.append, { values: [bytes("y")] }],
    [Code.setRange, { numbers: [1], values: [bytes("y")] }],
    [Code.getRange, { numbers: [0, 1] }],
    [Code.add, { numbers: [1] }],
    [Code.addFloat, { values: [bytes("1")] }],
    [Code.length, {}],
  ] as const) {
    expect(one(code, given)).toEqual(wrongType);
  }
});
