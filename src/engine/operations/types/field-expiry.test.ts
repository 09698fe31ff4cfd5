import * as fc from "fast-check";
import { beforeEach, expect, test, vi } from "vitest";
import type { Plain } from "../../../../tests/support/node/ask.ts";
import type { OperationArguments } from "../../../../tests/support/node/by-position.ts";
import { PartitionPair } from "../../../../tests/support/node/partition-pair.ts";
import { Type } from "../../../storage/extension.ts";
import { spanOf } from "../../../storage/span.ts";
import { Code, operation } from "../../keyspace/operation.ts";
import { PackedCursor, tooLarge } from "../../keyspace/packed.ts";
import { nearest, persists } from "./field-expiry.ts";
import { replaces } from "./keys.ts";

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

function fieldsIn(packed: Plain | undefined): [string, string][] {
  const buffer = Buffer.from(packed as string, "latin1");
  const found: [string, string][] = [];
  for (const one = new PackedCursor(Type.hash, spanOf(buffer)); one.next();)
    found.push([
      buffer.toString("latin1", one.nameFrom, one.nameTo),
      buffer.toString("latin1", one.valueFrom, one.end),
    ]);
  return found;
}

const namesUpTo = (count: number): string[] => Array.from({ length: count }, (_, i) => `field:${i}`);

/** Stores a hash of `count` fields, of which the first `timed` expire in an hour. */
function fill(count: number, timed: number): void {
  const names = namesUpTo(count);
  for (let from = 0; from < count; from += 4_000) set(...names.slice(from, from + 4_000));
  expire(3_600_000, ...names.slice(0, timed));
}

type Model = Map<string, { value: string; atMs: number }>;
const never = Number.POSITIVE_INFINITY;

function expectHash(model: Model, keyMs: number): void {
  const pairs = new Map([...model].map(([name, { value }]) => [name, value]));
  const names = namesUpTo(50).filter((_, i) => i % 5 === pair.nowMs % 5);
  const values = all(...names);
  expect(pair.one(Code.countMembers, ["k"], hash)).toBe(model.size);
  expect(fieldsIn(pair.one(Code.members, ["k"], hash)).sort()).toEqual([...pairs].sort());
  expect(pair.one(Code.hashGetEach, ["k"], { values })).toEqual(names.map((name) => pairs.get(name) ?? null));
  expect(pair.one(Code.hashExpiry, ["k"], { flags: 1, values })).toEqual(
    names.map((name) => model.get(name)?.atMs ?? -2).map((atMs) => (atMs === never ? -1 : atMs)),
  );
  const sample = fieldsIn(pair.one(Code.randomMembers, ["k"], { ...hash, numbers: [3, 0.5] }));
  expect(new Map(sample.filter(([name, value]) => pairs.get(name) === value)).size).toBe(
    Math.min(3, model.size),
  );
  if (model.size === 0) return;
  const times = [...model.values()].map(({ atMs }) => atMs);
  const endsAtMs = Math.min(keyMs, Math.max(...times));
  expect(pair.owner.peek(Buffer.from("k"), pair.nowMs)?.expiresAtMs).toBe(endsAtMs === never ? 0 : endsAtMs);
  const [, leftMs] = pair.one(Code.hashExpiry, ["k"], { flags: nearest }) as number[];
  expect(leftMs).toBe(Math.min(...times) === never ? -1 : Math.min(...times) - pair.nowMs);
}

test("a hash that is patched in place matches a reference model, on the owner and the replica", async () => {
  const step = fc.record({
    kind: fc.constantFrom(
      "set",
      "set",
      "remove",
      "persist",
      "expire",
      "expire key",
      "wait",
      "restore",
      "roll back",
    ),
    names: fc.array(fc.constantFrom(...namesUpTo(50)), { minLength: 1, maxLength: 8 }),
    value: fc.constantFrom("", "a".repeat(500), "b".repeat(500), "c".repeat(700)),
    ms: fc.integer({ min: 1, max: 120 }),
  });
  await fc.assert(
    fc.property(
      fc.array(step, { minLength: 20, maxLength: 50 }),
      fc.integer({ min: 39, max: 40 }),
      (steps, timed) => {
        pair = new PartitionPair();
        const first = { value: "a".repeat(500), atMs: pair.nowMs + 100 };
        let model: Model = new Map(
          namesUpTo(40).map((name, i) => [name, { ...first, ...(i >= timed && { atMs: never }) }]),
        );
        let keyMs = never;
        pair.one(Code.hashSet, ["k"], {
          values: all(...namesUpTo(40).flatMap((name) => [name, first.value])),
        });
        expire(first.atMs, ...namesUpTo(timed));
        for (const { kind, names, value, ms } of steps) {
          const atMs = pair.nowMs + ms;
          const known = names.flatMap((name) => model.get(name) ?? []);
          const setting = operation(Code.hashSet, all("k"), {
            pairs: all(...names.flatMap((name) => [name, value])),
          });
          if (kind === "set") {
            const before = model.size;
            for (const name of names) model.set(name, { value, atMs: never });
            expect(pair.run(setting)).toEqual([model.size - before]);
          } else if (kind === "remove") {
            const count = names.filter((name) => model.delete(name)).length;
            expect(pair.one(Code.removeMembers, ["k"], { ...hash, values: all(...names) })).toBe(count);
          } else if (kind === "persist" || kind === "expire") {
            if (kind === "expire") expire(atMs, ...names);
            else pair.one(Code.hashExpire, ["k"], { flags: persists, numbers: [0], values: all(...names) });
            for (const one of known) one.atMs = kind === "expire" ? atMs : never;
          } else if (kind === "expire key") {
            keyMs = atMs + 50;
            pair.one(Code.expire, ["k"], { numbers: [keyMs] });
          } else if (kind === "restore" && model.size > 0) {
            // All changes of a batch have one version, so the index must notice the new entry otherwise.
            const payload = all(pair.one(Code.dump, ["k"]) as string)[0]!;
            pair.run(
              setting,
              operation(Code.restore, all("k"), { flags: replaces, expiry: 0, payload }),
              countFields,
            );
            keyMs = never;
          } else if (kind === "roll back" && model.size > 0) {
            const atomic = operation(Code.atomic, all("k"), {});
            const large = operation(Code.hashSet, all("k"), {
              pairs: all("x", "x".repeat(6e5), "y", "y".repeat(6e5)),
            });
            const results = pair.run(atomic, setting, countFields, large);
            expect(results[0]).toBe(0);
          } else pair.nowMs += Math.ceil(ms / 8);
          model = new Map([...model].filter(([, one]) => Math.min(one.atMs, keyMs) > pair.nowMs));
          if (model.size === 0) keyMs = never;
          expectHash(model, keyMs);
        }
      },
    ),
    { numRuns: 25 },
  );
});

const countFields = operation(Code.countMembers, all("k"), hash);

test.for([1, 20_000])(
  "with %i expiries among 20,000 fields, operations read and replicate only their fields",
  (timed) => {
    fill(20_000, timed);
    pair.run(countFields);
    const later = { numbers: [7_200_000] };
    const operations: [Code, OperationArguments][] = [
      [Code.hashGet, { values: all("field:7") }],
      [Code.hashGetEach, { values: all("field:7", "absent") }],
      [Code.hasMembers, { ...hash, values: all("field:7") }],
      [Code.countMembers, hash],
      [Code.hashExpiry, { values: all("field:7") }],
      [Code.hashExpiry, { flags: nearest }],
      [Code.randomMembers, { ...hash, numbers: [5, 0.5] }],
      [Code.hashExpire, { ...later, values: all("field:7") }],
      [Code.hashSet, { values: all("field:0", "a longer value", "field:7", "1", "new", "1") }],
      [Code.hashAdd, { values: all("field:7", "100") }],
      [Code.hashSetExpire, { ...later, values: all("field:8", "2") }],
      [Code.hashGetExpire, { ...later, values: all("field:9") }],
      [Code.hashGetDelete, { values: all("field:10") }],
      [Code.removeMembers, { ...hash, values: all("field:11") }],
      [Code.expire, later],
    ];
    // The pair compares digests, which reads everything.
    for (const store of [pair.owner, pair.replica])
      vi.spyOn(store, "digest").mockReturnValue(pair.owner.digest());
    const reads = vi.spyOn(pair.owner.access.segments, "partOf");
    for (const [code, given] of operations) {
      reads.mockClear();
      pair.one(code, ["k"], given);
      expect(reads.mock.calls.reduce((sum, [, from, to]) => sum + to - from, 0)).toBeLessThan(1_000);
      expect(pair.effectBytes).toBeLessThan(200);
    }
  },
);

test("a scan of a patched hash returns each live field once", () => {
  fill(3_000, 1);
  pair.one(Code.removeMembers, ["k"], { ...hash, values: all("field:1") });
  pair.one(Code.hashSet, ["k"], { values: all("field:2", "moved") });
  const found: string[] = [];
  let cursor = 0;
  do {
    const [next, page] = pair.one(Code.scanMembers, ["k"], {
      ...hash,
      numbers: [cursor, 10],
      values: all(""),
    }) as Plain[];
    found.push(...fieldsIn(page).map(([name]) => name));
    cursor = next as number;
  } while (cursor !== 0);
  expect(found.sort()).toEqual(namesUpTo(3_000).toSpliced(1, 1).sort());
});

test("removed fields leave no name or value, and never more than a quarter of unused bytes", () => {
  fill(1_000, 1);
  const stored = (): Buffer => pair.owner.peek(Buffer.from("k"), pair.nowMs)!.value;
  const sizeBytes = stored().length;
  pair.one(Code.removeMembers, ["k"], { ...hash, values: all("field:999") });
  expect(stored().includes("field:999")).toBe(false);
  for (let i = 0; i < 300; i++) {
    pair.one(Code.hashSet, ["k"], { values: all("field:1", "x".repeat(100 + (i % 2))) });
    expect(stored().length).toBeLessThan((4 / 3) * sizeBytes + 300);
  }
});

test("the size limit of a hash with field expiry ends with its last expiry", () => {
  fill(1_000, 1);
  const grow = (name: string): Plain =>
    pair.one(Code.hashSet, ["k"], { values: all(name, "x".repeat(600_000)) });
  expect([grow("a"), grow("b")]).toEqual([1, tooLarge]);
  set("field:0");
  expect([grow("b"), pair.one(Code.countMembers, ["k"], hash)]).toEqual([1, 1_002]);
});
