import { expect, test } from "vitest";
import { PartitionStore } from "./partition-store.ts";
import { keyOf, Span } from "./span.ts";

const seed = { low: 1, high: 2 };
const name = Buffer.from("key");

test("a key's remembered record follows moves and deletions, and doesn't carry over to another store", () => {
  const [store, other] = [new PartitionStore({ seed }), new PartitionStore({ seed })];
  const key = keyOf(name);
  const read = (from: PartitionStore) => {
    const ref = from.access.locate(from.hash(key), key);
    return ref === 0 ? undefined : from.access.valueInto(new Span(), ref).text;
  };
  store.set(Buffer.from("neighbor"), name, 0);
  expect(read(store)).toBeUndefined();
  for (const value of ["short", "too long for the same record"]) {
    store.set(name, Buffer.from(value), 0);
    expect([read(store), read(other), read(store)]).toEqual([value, undefined, value]);
  }
  store.delete(name, 0);
  expect(read(store)).toBeUndefined();
});

test.each([1_000, 9_000])(
  "an entry that is overwritten in place is swept at its new expiry: %i",
  (expiresAtMs) => {
    const store = new PartitionStore({ seed });
    store.set(name, name, 5_000);
    store.set(name, name, expiresAtMs);
    store.sweep(expiresAtMs - 500, 100, () => {});
    expect(store.size).toBe(1);
    store.sweep(expiresAtMs, 100, () => {});
    expect(store.size).toBe(0);
  },
);
