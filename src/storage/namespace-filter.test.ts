import * as fc from "fast-check";
import { expect, test } from "vitest";
import { testStores } from "../../tests/support/node/stores.ts";
import { testSeed } from "../../tests/support/seed.ts";
import { cursorEnd } from "./key-index.ts";
import { spanOf } from "./span.ts";

const has = (store: { mayHavePrefix(prefix: ReturnType<typeof spanOf>): boolean }, prefix: string) =>
  store.mayHavePrefix(spanOf(Buffer.from(prefix)));

test.each([1, 100_000, 3_000_000])(
  "a store knows the namespaces of its keys, with values of %i bytes",
  (size) => {
    const [store, replica] = [testStores().create(), testStores().create()];
    const [key, other] = [Buffer.from("shop:rows:1"), Buffer.from("plain")];
    for (const one of [key, key, other]) store.set(one, Buffer.alloc(size), 0, 1);
    for (let cursor = 0; cursor < cursorEnd;) {
      const { image, next } = store.image(cursor, 1_000);
      replica.apply(image);
      cursor = next;
    }
    for (const one of [store, replica]) {
      const prefixes = ["shop:", "shop:rows:", "rows:", "", "sh"];
      expect(prefixes.map((prefix) => has(one, prefix))).toEqual([true, true, false, true, true]);
      one.delete(key, 0);
      expect([has(one, "shop:"), has(one, "shop:rows:")]).toEqual([false, false]);
    }
  },
);

test("a scan with a prefix visits each of its keys once, whatever was removed before", () => {
  const text = fc.string({ unit: fc.constantFrom("a", "b", ":"), minLength: 1, maxLength: 5 });
  const steps = fc.array(fc.tuple(text, fc.nat(400), fc.boolean()), { maxLength: 20 });
  const property = fc.property(steps, text, fc.constantFrom(1, 10, 1_000), (changes, prefix, limit) => {
    const store = testStores().create();
    const keys = new Set<string>();
    for (const [start, count, isAdded] of changes) {
      for (const key of Array.from({ length: count }, (_, i) => start + i)) {
        if (isAdded) store.set(Buffer.from(key), Buffer.alloc(0), 0, 1);
        else store.delete(Buffer.from(key), 0);
        keys[isAdded ? "add" : "delete"](key);
      }
    }
    const found: string[] = [];
    for (let cursor = 0; cursor < cursorEnd;)
      cursor = store.scan(cursor, limit, 0, (key) => found.push(`${key}`), 0, spanOf(Buffer.from(prefix)));
    expect(found.sort()).toEqual([...keys].filter((key) => key.startsWith(prefix)).sort());
  });
  fc.assert(property, { seed: testSeed });
});
