/** The same calls against Keyv's in-memory store and ours. `tests/adapters` repeats this file with Keyv 5. */
import * as fc from "fast-check";
import Keyv5 from "keyv5";
import { afterAll, beforeAll, expect, test } from "vitest";
import { requireUpstream } from "../../tests/support/upstream.ts";
import { createTestCache, type TestCache } from "../testing.ts";
import { KeyvRingcache } from "./keyv.ts";

const { Keyv }: typeof import("keyv5") = requireUpstream("keyv");

let cache: TestCache;
beforeAll(async () => {
  cache = await createTestCache();
});
afterAll(() => cache.close());

const key = fc.constantFrom("1", "users:1", "users::1", "carts:1", ":1", "é*");
const keys = fc.array(key, { maxLength: 3 });
const value = fc.constantFrom<unknown>("text", "", 0, null, { a: [1] }, Buffer.of(0, 255));
const ttl = fc.constantFrom(undefined, 0, 600_000.5, Number.POSITIVE_INFINITY, Number.MAX_SAFE_INTEGER);
const call = fc.oneof(
  fc.tuple(fc.constant("set"), key, value, ttl),
  fc.tuple(fc.constant("setMany"), fc.array(fc.record({ key, value, ttl }), { maxLength: 3 })),
  fc.tuple(fc.constantFrom("get", "has", "delete", "clear"), key),
  fc.tuple(fc.constantFrom("getMany", "deleteMany"), keys),
);

async function entriesOf(keyv: Keyv5): Promise<Map<string, unknown>> {
  const entries = new Map<string, unknown>();
  for await (const [name, found] of keyv.iterator!(undefined)) entries.set(name, found);
  return entries;
}

function pairOf(options: object): [ours: Keyv5, theirs: Keyv5] {
  return [new Keyv(new KeyvRingcache(cache), options), new Keyv(new Map(), options)];
}

test.each([
  ["its defaults", {}],
  ["useKeyPrefix: false", { useKeyPrefix: false }],
  ["serialization off", { serialization: false, serialize: undefined, deserialize: undefined }],
])("Keyv with %s gets the same results from both stores in each namespace", async (_, options) => {
  const steps = fc.array(fc.tuple(fc.nat(2), call), { minLength: 30, maxLength: 40 });
  const agree = fc.property(steps, async (calls) => {
    await cache.clear();
    const pairs = ["users", "carts", "user"].map((namespace) => pairOf({ ...options, namespace }));
    for (const [index, [method, ...args]] of calls) {
      const [ours, theirs] = await Promise.all(
        pairs[index]!.map((keyv) => Reflect.apply(keyv[method], keyv, args)),
      );
      expect(ours, method).toEqual(theirs);
    }
    for (const [ours, theirs] of pairs) expect(await entriesOf(ours)).toEqual(await entriesOf(theirs));
  });
  await fc.assert(agree, { numRuns: 25 });
});

test("Keyv treats a negative TTL alike with both stores", async () => {
  const results = pairOf({ namespace: "negative" }).map(async (keyv) => {
    await keyv.set("1", "old");
    return [await keyv.set("1", "new", -1_000), await keyv.hasMany(["1", "2"]), await keyv.get("1")];
  });
  expect(await results[0]).toEqual(await results[1]);
});

test("a TTL passed to Keyv sets the TTL of the cache entry", async () => {
  const [keyv] = pairOf({ namespace: "ttl" });
  await keyv.set("1", "value", 600_000);
  cache.advance("5m");
  expect(await keyv.get("1")).toBe("value");
  cache.advance("5m");
  expect(await keyv.get("1")).toBeUndefined();
});

test('with namespaceSeparator ":" every Keyv reads the keys of Keyv 5', async () => {
  await new Keyv5(new KeyvRingcache(cache), { namespace: "old" }).set("1", "value");
  const store = new KeyvRingcache(cache, { namespaceSeparator: ":" });
  expect(await new Keyv(store, { namespace: "old" }).get("1")).toBe("value");
});

test.each([
  ["first", "second"],
  [undefined, "second"],
])("a store of the namespace %s refuses a Keyv of %s, and keeps working", async (first, second) => {
  const store = new KeyvRingcache(cache);
  const open = (namespace?: string) => new Keyv({ store, ...(namespace && { namespace }) });
  const keyv = open(first);
  await keyv.set("1", "value");
  expect(() => open(second)).toThrow("create one KeyvRingcache for each");
  expect([await keyv.get("1"), await open(first).get("1")]).toEqual(["value", "value"]);
});

test("a Keyv without a namespace neither lists nor clears the entries of one that has a namespace", async () => {
  await cache.clear();
  const [pages, sessions] = [undefined, "sessions"].map(
    (namespace) => new Keyv({ store: new KeyvRingcache(cache), namespace } as object),
  );
  const keys = Array.from({ length: 1_500 }, (_, i) => `page:${i}`);
  await pages!.setMany(keys.map((key) => ({ key, value: 1 })));
  await sessions!.set("alice", 2);
  expect([...(await entriesOf(pages!)).values()]).toEqual(keys.map(() => 1));
  await pages!.clear();
  expect([await entriesOf(pages!), await sessions!.get("alice")]).toEqual([new Map(), 2]);
});
