import * as fc from "fast-check";
import { expect, test } from "vitest";
import { orphansIn } from "../../../tests/support/node/orphans.ts";
import { freeInvalidated } from "../../node/backup/exported-partition.ts";
import { HotKeys } from "../../node/partition/hot-keys.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { clientKey, databaseCount, databaseOf, storedKey } from "../../storage/databases.ts";
import { Type } from "../../storage/extension.ts";
import { Invalidation, invalidationsMax } from "../../storage/invalidations.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { spanOf } from "../../storage/span.ts";
import { Keyspace } from "../keyspace/keyspace.ts";
import { Code, type Operation, ofKey, operation, setOf } from "../keyspace/operation.ts";
import type { Result } from "../results/result.ts";
import { clearAll, clearOf, sizeOf } from "./databases.ts";
import { execute } from "./execute.ts";

const key = (database: number, name = "k"): Buffer => storedKey(database, Buffer.from(name));

function partition(): { store: PartitionStore; run(one: Operation): Result } {
  const store = new PartitionStore({ seed: { low: 1, high: 2 } });
  const keyspace = new Keyspace(store);
  const run = (one: Operation): Result => {
    keyspace.begin(1, keyspace.version + 1, false);
    return execute(keyspace, one);
  };
  return { store, run };
}

test("a key keeps its name and slot in every database", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom("{", "}", "a", "é") }), (name) => {
      for (let database = 0; database < databaseCount; database++) {
        const stored = key(database, name);
        expect([databaseOf(stored), String(clientKey(stored)), slotOf(stored)]).toEqual([
          database,
          name,
          slotOf(Buffer.from(name)),
        ]);
      }
    }),
  );
});

test("the counters of each database match its entries, also after a replica sync", async () => {
  const anyKey = fc
    .tuple(fc.nat(2), fc.constantFrom("", "a", "b"))
    .map(([database, name]) => key(database, name));
  const expiry = fc.constantFrom(0, 5_000);
  const write = fc.oneof(
    fc
      .tuple(anyKey, fc.constantFrom(1, 20_000), expiry)
      .map(([k, size, at]) => setOf(k, Buffer.alloc(size), at)),
    fc.tuple(anyKey, expiry).map(([k, at]) => operation(Code.expire, [k], { expiry: at })),
    fc.tuple(anyKey, anyKey).map((keys) => operation(Code.move, keys)),
    anyKey.map((k) => ofKey(Code.delete, k)),
  );
  await fc.assert(
    fc.property(fc.array(write, { maxLength: 60, size: "max" }), (writes) => {
      const { store, run } = partition();
      for (const one of writes) run(one);
      const replica = partition().store;
      for (let cursor = 0; cursor < cursorEnd;) {
        const { image, next } = store.image(cursor, 65_536);
        replica.apply(image);
        cursor = next;
      }
      for (const database of [0, 1, 2]) {
        const entries = ["", "a", "b"].flatMap((name) => store.peek(key(database, name), 1) ?? []);
        const size = {
          keys: entries.length,
          withTtl: entries.filter((entry) => entry.expiresAtMs > 0).length,
        };
        expect([store.sizeOf(database), replica.sizeOf(database)]).toEqual([size, size]);
      }
    }),
  );
});

test.each([
  [0, 1],
  [1, 0],
  [1, 2],
])("flushing database %i frees its fragments and keeps those of database %i", (flushed, other) => {
  const { store, run } = partition();
  const values = Array.from({ length: 2_000 }, (_, i) => Buffer.from(`member ${i}`));
  run(operation(Code.setAdd, [key(other)], { names: values }));
  const { fragments } = store;
  expect(fragments).toBeGreaterThan(1);
  run(operation(Code.setAdd, [key(flushed)], { names: values }));
  run(clearOf(flushed));
  expect([run(sizeOf(flushed)), run(sizeOf(other))]).toEqual([0, 1]);
  freeInvalidated(store, 3, 1);
  expect([store.fragments, orphansIn(store)]).toEqual([fragments, 0]);
  expect(run(operation(Code.hasMembers, [key(other)], { flags: Type.set, names: values }))).toEqual(
    values.map(() => 1),
  );
  run(clearAll);
  freeInvalidated(store, 5, 1);
  expect(store.size).toBe(0);
});

test("too many cleared namespaces empty only database 0", () => {
  const { run } = partition();
  const clear = (name: string): Result =>
    run(operation(Code.invalidate, [], { flags: Invalidation.clear, name: Buffer.from(name) }));
  for (const database of [0, 1]) run(setOf(key(database), Buffer.from("v")));
  for (let i = 0; i <= invalidationsMax; i++) {
    run(setOf(Buffer.from(`${i}:key`), Buffer.from("v")));
    clear(`${i}:`);
  }
  expect([run(sizeOf(0)), run(sizeOf(1))]).toEqual([0, 1]);
  run(setOf(key(0), Buffer.from("v")));
  clear("another:");
  expect(run(sizeOf(0))).toBe(1);
});

test("hot keys name their database", () => {
  const hotKeys = new HotKeys(0);
  for (let i = 0; i < 40; i++) hotKeys.add(spanOf(key(i % 2)));
  expect(hotKeys.read(1_000).map((hot) => hot.key)).toEqual(["k", "[db1] k"]);
});
