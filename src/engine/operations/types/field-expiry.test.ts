import * as fc from "fast-check";
import { beforeEach, expect, test } from "vitest";
import type { Plain } from "../../../../tests/support/node/ask.ts";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { Type } from "../../../storage/extension.ts";
import { Code } from "../../keyspace/operation.ts";
import { persists } from "./field-expiry.ts";

const all = (...texts: string[]): Buffer[] => texts.map((text) => Buffer.from(text, "latin1"));
const hash = { flags: Type.hash };

let pair: PartitionPair;
beforeEach(() => {
  pair = new PartitionPair();
});

const expire = (atMs: number, ...fields: string[]): Plain =>
  pair.one(Code.hashExpire, ["k"], { numbers: [atMs], values: all(...fields) });
const set = (...fields: string[]): Plain =>
  pair.one(Code.hashSet, ["k"], { values: all(...fields.flatMap((field) => [field, `${field}!`])) });
const keyExpiry = (): Plain => pair.one(Code.expiry, ["k"], { flags: 1 });

const field = fc.constantFrom("a", "b", "10", "", "c".repeat(200));
const fields = fc.uniqueArray(field, { minLength: 1, maxLength: 4 });

test("a hash with field expiry matches a reference model, on the owner and the replica", async () => {
  const step = fc.oneof(
    fc.record({ kind: fc.constantFrom("set", "remove", "persist"), fields, ms: fc.constant(0) }),
    fc.record({ kind: fc.constantFrom("expire", "expire key"), fields, ms: fc.integer({ min: 1, max: 30 }) }),
    fc.record({ kind: fc.constant("wait"), fields, ms: fc.integer({ min: 1, max: 10 }) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
      pair = new PartitionPair();
      /** By field: when it expires. */
      let model = new Map<string, number>();
      let keyMs = Number.POSITIVE_INFINITY;
      for (const { kind, fields: given, ms } of steps) {
        const atMs = pair.nowMs + ms;
        const known = given.filter((one) => model.has(one));
        if (kind === "set") {
          expect(set(...given)).toBe(given.length - known.length);
          for (const one of given) model.set(one, Number.POSITIVE_INFINITY);
        } else if (kind === "remove") {
          expect(pair.one(Code.removeMembers, ["k"], { ...hash, values: all(...given) })).toBe(known.length);
          for (const one of given) model.delete(one);
        } else if (kind === "persist") {
          pair.one(Code.hashExpire, ["k"], { flags: persists, numbers: [0], values: all(...given) });
          for (const one of known) model.set(one, Number.POSITIVE_INFINITY);
        } else if (kind === "expire") {
          expect(expire(atMs, ...given)).toEqual(given.map((one) => (model.has(one) ? 1 : -2)));
          for (const one of known) model.set(one, atMs);
        } else if (kind === "expire key") {
          expect(pair.one(Code.expire, ["k"], { numbers: [atMs] })).toBe(model.size > 0 ? 1 : 0);
          if (model.size > 0) keyMs = atMs;
        } else pair.nowMs += ms;
        model = new Map([...model].filter(([, one]) => one > pair.nowMs && keyMs > pair.nowMs));
        if (model.size === 0) keyMs = Number.POSITIVE_INFINITY;
        expect(pair.one(Code.countMembers, ["k"], hash)).toBe(model.size);
        expect(pair.one(Code.exists, ["k"])).toBe(model.size > 0 ? 1 : 0);
        const values = [...model.keys()].map((one) => `${one}!`);
        expect(pair.one(Code.hashGetEach, ["k"], { values: all(...model.keys()) })).toEqual(values);
        const expiries = [...model.values()].map((one) => (Number.isFinite(one) ? one : -1));
        expect(pair.one(Code.hashExpiry, ["k"], { flags: 1, values: all(...model.keys()) })).toEqual(
          expiries,
        );
        const expected = Number.isFinite(keyMs) ? keyMs : -1;
        expect(keyExpiry()).toBe(model.size > 0 ? expected : -2);
      }
    }),
    { numRuns: 300 },
  );
});

test("adding a field without expiry makes a hash live until its key's expiry", () => {
  set("a");
  pair.one(Code.expire, ["k"], { numbers: [9_000] });
  expire(2_000, "a");
  expect(keyExpiry()).toBe(9_000);
  set("b");
  pair.nowMs = 3_000;
  expect([pair.one(Code.countMembers, ["k"], hash), keyExpiry()]).toEqual([1, 9_000]);
  pair.nowMs = 9_000;
  expect(pair.one(Code.exists, ["k"])).toBe(0);
});

test("a hash is copied and renamed with the expiries of its fields", () => {
  set("a", "b");
  expire(2_000, "a");
  pair.one(Code.copy, ["k", "l"]);
  pair.one(Code.rename, ["l", "m"]);
  expect(pair.one(Code.hashExpiry, ["m"], { flags: 1, values: all("a", "b") })).toEqual([2_000, -1]);
});
