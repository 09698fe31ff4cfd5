import { isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { createCache, Embedded } from "../index.ts";
import { createTestCache } from "../testing.ts";
import { digestOf } from "./encoding/argument-digest.ts";

class Filter {
  status = "open";
  page?: number;
}

async function counter() {
  const cache = await createTestCache();
  let calls = 0;
  return cache.memoize((..._: unknown[]) => ++calls, { name: "count" });
}

test.each<[unknown[], unknown[]]>([
  [[{ a: 1, b: { c: 2, d: 3 } }], [{ b: { d: 3, c: 2 }, a: 1 }]],
  [
    [{ dir: "asc", page: 1, order: { id: 1, total: 2 } }],
    [{ order: { total: 2, id: 1 }, page: 1, dir: "asc" }],
  ],
  [[new Filter()], [{ status: "open" }]],
  [[1, undefined], [1]],
  [[new Set([1, 2])], [new Set([2, 1])]],
  [[new URL("https://example.com/a")], ["https://example.com/a"]],
  [[Buffer.of(1)], [Uint8Array.of(1)]],
  [[runInNewContext("({ at: new Date(0), list: [1] })")], [{ at: new Date(0), list: [1] }]],
  [[Object.assign(Object.create(null), { a: 1 })], [{ a: 1 }]],
])("the arguments %o and %o share a result", async (one, other) => {
  const count = await counter();
  expect([await count(...one), await count(...other)]).toEqual([1, 1]);
});

test("arguments of different types, and long ones that differ at the end, have their own results", async () => {
  const long = "x".repeat(1_000_000);
  const values = [
    1,
    "1",
    1n,
    true,
    "true",
    null,
    "null",
    Number.NaN,
    undefined,
    [1],
    [[1]],
    { 0: 1 },
    {},
    [],
    new Date(1),
    new Date(1).toISOString(),
    new Set([1]),
    new Map([[1, 1]]),
    new Set([[1, 1]]),
    Buffer.of(1),
    /1/,
    "\ud800",
    "\ud801",
    `${long}a`,
    `${long}b`,
  ];
  const all = [...values.map((value) => [value]), ["a,b"], ["a", "b"], [undefined, 1]];
  const count = await counter();
  for (const [i, args] of all.entries()) expect(await count(...args)).toBe(i + 1);
});

test.each([
  [{ order: { name: "ASC", age: "desc" } }, { order: { age: "desc", name: "ASC" } }],
  [
    { user: { name: "ASC" }, age: { direction: "DESC", nulls: "LAST" } },
    { age: { direction: "DESC", nulls: "LAST" }, user: { name: "ASC" } },
  ],
  [{ sort: { name: 1, age: -1 } }, { sort: { age: -1, name: 1 } }],
])("the sort orders %j and %j have their own results", async (one, other) => {
  const count = await counter();
  expect([await count(one), await count(other)]).toEqual([1, 2]);
});

test("a result whose class the serializer would drop is returned as it is, and not cached", async () => {
  const cache = await createTestCache();
  const onError = vi.fn();
  const find = cache.memoize(() => [new Filter()], { name: "find", onError });
  for (const rows of await Promise.all([find(), find()])) expect(rows[0]).toBeInstanceOf(Filter);
  expect([await Array.fromAsync(cache.keys()), onError.mock.calls[0]![0].message]).toEqual([
    [],
    expect.stringContaining("instance of Filter"),
  ]);
});

test("two JSON values have the same key only if they are equal", () => {
  const value = fc.jsonValue({ maxDepth: 2, stringUnit: fc.constantFrom("a", '"', ",", ":", "1") });
  const plain = (given: unknown) => JSON.parse(JSON.stringify(given));
  fc.assert(
    fc.property(
      value,
      value,
      (one, other) =>
        void expect(digestOf(one) === digestOf(other)).toBe(isDeepStrictEqual(plain(one), plain(other))),
    ),
    { numRuns: 2_000 },
  );
});

test("keys stay the same between releases, or one release could not invalidate the other's results", async () => {
  const cache = await createTestCache();
  await cache.memoize((..._: unknown[]) => 1, { name: "list" })({ status: "open" }, "t7");
  // The SHA-256 of [{"status":"open"},"t7"].
  expect(await Array.fromAsync(cache.keys())).toEqual(["list:IV3-IasBZ8oFTEJCAF4eijjvQJ7e3c4q-2e3_ID4M-4"]);
});

class Tenant {
  readonly #id = Math.random();
  get id() {
    return this.#id;
  }
}
const circular: unknown[] = [];
circular.push(circular);

test.each([
  [() => 1],
  [Symbol("a")],
  [new Tenant()],
  [new URLSearchParams("a=1")],
  [Promise.resolve()],
  [{ [Symbol("gt")]: 1 }],
  [circular],
])(
  "the argument %o is refused, because a key could not tell it from others",
  async (argument) =>
    await expect((await counter())({ argument })).rejects.toMatchObject({ code: "KEY_INVALID" }),
);

test("one call, the calls with a tag, or all calls can be invalidated", async () => {
  const cache = await createTestCache();
  const fn = vi.fn(async (tenant: string, page: number, _log: () => void) => `${tenant} ${page}`);
  const list = cache.memoize(fn, {
    name: "list",
    ttl: "1m",
    key: (tenant, page) => [tenant, page],
    tags: (tenant) => [tenant],
  });
  expectTypeOf(list).returns.toEqualTypeOf<Promise<string>>();
  const loadedAfter = async (change: () => unknown) => {
    await change();
    fn.mockClear();
    for (const [tenant, page] of [
      ["a", 1],
      ["a", 2],
      ["b", 1],
    ] as const)
      expect(await list(tenant, page, () => {})).toBe(`${tenant} ${page}`);
    return fn.mock.calls.length;
  };
  const changes = [
    () => {},
    () => {},
    () => list.invalidate("a", 2, () => {}),
    () => cache.invalidateTag("a"),
    list.clear,
    () => cache.advance("1m"),
  ];
  const loads = [];
  for (const change of changes) loads.push(await loadedAfter(change));
  expect(loads).toEqual([3, 0, 1, 2, 3, 3]);
});

test("a memoized function throws its own errors, and has a version", async () => {
  const cache = await createTestCache();
  const error = new RangeError("no row");
  await cache.memoize(() => "old", { name: "find" })();
  await expect(cache.memoize(() => Promise.reject(error), { name: "find", version: 2 })()).rejects.toBe(
    error,
  );
});

test("memoize refuses options that would mix up results", async () => {
  const cache = await createTestCache();
  for (const options of [
    undefined,
    {},
    { name: "" },
    { name: "{a}" },
    { name: "a", tll: 1 },
    { name: "a", key: "id" },
  ])
    expect(() => cache.memoize(() => 1, options as never)).toThrow(
      expect.objectContaining({ code: "OPTION_INVALID" }),
    );
  await expect(cache.memoize(() => 1, { name: "a", key: () => {} })()).rejects.toMatchObject({
    code: "KEY_MISSING",
  });
});

test("memoized keys spread, and the status names the partition that keys with JSON share", async () => {
  const cache = await createCache({ coordination: new Embedded() });
  onTestFinished(() => cache.close());
  const calls = Array.from({ length: 1_000 }, (_, i) => [{ status: "open" }, `t${i}`]);
  const list = cache.memoize((..._: unknown[]) => 1, { name: "list" });
  await Promise.all(calls.map((args) => list(...args)));
  expect((await cache.status()).warnings).toEqual([]);
  const keys = calls.map((args) => `list:${JSON.stringify(args)}`);
  await cache.setMany(keys.map((key) => [key, 1]));
  expect((await cache.status()).warnings).toEqual([
    expect.stringContaining(`partition ${cache.node.ring.partitionFor(keys[0]!)} holds over`),
  ]);
});
