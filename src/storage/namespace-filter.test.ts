import { expect, test } from "vitest";
import { testStores } from "../../tests/support/node/stores.ts";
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
