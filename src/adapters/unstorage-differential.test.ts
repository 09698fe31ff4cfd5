/** The same calls against unstorage's memory driver and ours. `tests/adapters` repeats this file with unstorage 2. */
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { requireUpstream } from "../../tests/support/upstream.ts";
import { createTestCache } from "../testing.ts";
import ringcache from "./unstorage.ts";

const { createStorage }: typeof import("unstorage") = requireUpstream("unstorage");

const bases = { a: "app", b: "apps:", c: "/other/*/" };
const mount = fc.constantFrom("a", "b", "c");
const key = fc
  .tuple(mount, fc.constantFrom("1", "x:1", "x/y/é", "app:1", "*"))
  .map((parts) => parts.join(":"));
const value = fc.constantFrom<unknown>("text", "", 0, null, true, { a: [1] });
const rawKey = mount.map((name) => `${name}:raw`);
const call = fc.oneof(
  fc.tuple(fc.constantFrom("setItem", "setMeta"), key, value),
  fc.tuple(fc.constant("setItems"), fc.array(fc.record({ key, value }), { maxLength: 4 })),
  fc.tuple(fc.constantFrom("getItem", "hasItem", "removeItem", "getMeta"), key),
  fc.tuple(fc.constant("getItems"), fc.array(key, { maxLength: 4 })),
  fc.tuple(fc.constant("setItemRaw"), rawKey, fc.constantFrom(Buffer.of(), Buffer.of(0, 255))),
  fc.tuple(fc.constant("getItemRaw"), rawKey),
  fc.tuple(
    fc.constantFrom("getKeys", "clear"),
    fc.constantFrom("", "a", "b", "c", "a:x"),
    fc.constantFrom({}, { maxDepth: 1 }),
  ),
);

test("unstorage gets the same results from mounts with a base as from separate memory drivers", async () => {
  const cache = await createTestCache();
  onTestFinished(() => cache.close());
  const agree = fc.property(fc.array(call, { minLength: 40, maxLength: 50 }), async (calls) => {
    await cache.clear();
    const [ours, theirs] = [createStorage(), createStorage()];
    for (const [name, base] of Object.entries(bases)) {
      ours.mount(name, ringcache({ cache, base }));
      theirs.mount(name, createStorage().getMount().driver);
    }
    for (const [method, ...args] of [...calls, ["getKeys"] as const]) {
      const results = await Promise.all(
        [ours, theirs].map((storage) => Reflect.apply(storage[method], storage, args)),
      );
      if (method === "getKeys") for (const keys of results) keys.sort();
      expect(results[0], method).toEqual(results[1]);
    }
  });
  await fc.assert(agree, { numRuns: 30 });
});
