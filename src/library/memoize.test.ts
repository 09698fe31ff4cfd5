import { isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";
import { ObjectId } from "bson";
import dayjs from "dayjs";
import { Decimal } from "decimal.js";
import * as fc from "fast-check";
import { DateTime } from "luxon";
import moment from "moment";
import { expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { createCache, Embedded } from "../index.ts";
import { createTestCache } from "../testing.ts";
import { textOf } from "./encoding/argument-digest.ts";

class Filter {
  status = "open";
  page?: number;
}

class GetUser {
  readonly id: number;
  constructor(id: number) {
    this.id = id;
  }
}

class GetOrder {
  readonly id: number;
  constructor(id: number) {
    this.id = id;
  }
}

class ZonedDate extends Date {
  readonly zone: string;
  constructor(zone: string) {
    super(0);
    this.zone = zone;
  }
}

async function counter() {
  const cache = await createTestCache();
  let calls = 0;
  return cache.memoize((..._: unknown[]) => ++calls, { name: "count", ttl: "1h" });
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
  [[{ a: 1, b: undefined }], [{ a: 1 }]],
  [[0], [-0]],
  [[moment.utc(0)], [moment.utc(0).utcOffset(540)]],
  [[dayjs(0)], [dayjs(0).locale({ name: "de" } as never)]],
  [[DateTime.fromMillis(0, { zone: "Europe/Berlin" })], [DateTime.fromMillis(0, { zone: "Europe/Paris" })]],
  [[new ZonedDate("Asia/Tokyo")], [new ZonedDate("UTC")]],
  [[new GetUser(7)], [new GetOrder(7)]],
  [[new ObjectId("a".repeat(24))], ["a".repeat(24)]],
  [[Temporal.Duration.from({ milliseconds: 1_000 })], [Temporal.Duration.from({ seconds: 1 })]],
  [[Object.assign(Object.create(null), { a: 1 })], [{ a: 1 }]],
])(
  "the arguments %j and %j have their own results, and either invalidates the other's",
  async (one, other) => {
    const count = await counter();
    const results = [await count(...one), await count(...one), await count(...other), await count(...other)];
    expect(results).toEqual([1, 1, 2, 2]);
    expect([await count.invalidate(...one), await count(...other)]).toEqual([true, 3]);
  },
);

test.each<[string, () => unknown]>([
  ["data of another realm", () => runInNewContext("({ at: new Date(0), list: [1] })")],
  ["an ObjectId", () => new ObjectId("a".repeat(24))],
  ["a Decimal", () => new Decimal("1.5")],
  ["a Luxon date", () => DateTime.fromMillis(0)],
  ["a moment", () => moment(0)],
  ["a DTO", () => new GetUser(7)],
])("equal arguments share a result: %s", async (_, argument) => {
  const count = await counter();
  expect([await count(argument()), await count(argument())]).toEqual([1, 1]);
});

class Meeting {
  readonly #zone: string;
  constructor(zone: string) {
    this.#zone = zone;
  }
  toJSON() {
    return this.#zone.length > 0 && "12:00Z";
  }
}

test.each<[string, (state: string) => unknown]>([
  ["private members", (zone) => new Meeting(zone)],
  ["a closure behind toJSON", (zone) => ({ toJSON: () => zone.length > 0 })],
  ["a non-enumerable field", (value) => Object.defineProperty({}, "zone", { value })],
  ["inherited fields", (zone) => Object.create(Object.assign(Object.create(null), { zone }))],
  ["a named field of an array", (zone) => Object.assign([], { zone })],
  ["a proxy", (zone) => new Proxy({}, { get: (_, name) => (name === "zone" ? zone : undefined) })],
  ["an anonymous class of its own", () => new (class {})()],
])("calls whose arguments could differ in %s never share a result", async (_, argument) => {
  const count = await counter();
  expect([await count(argument("a")), await count(argument("b"))]).toEqual([1, 2]);
});

test.each([undefined, (day: Date) => day.toISOString()])(
  "a loop that advances one Date gets each day's result, with the key option %s",
  async (key) => {
    const cache = await createTestCache();
    const fn = vi.fn(async (day: Date) => day.getUTCDate());
    const report = cache.memoize(fn, { name: "report", ttl: "1h", ...(key && { key }) });
    for (const _ of ["misses", "hits"]) {
      const reports = [];
      for (const day = new Date("2026-03-01"); day.getUTCDate() < 4; day.setUTCDate(day.getUTCDate() + 1))
        reports.push(report(day));
      expect(await Promise.all(reports)).toEqual([1, 2, 3]);
    }
    expect(fn).toHaveBeenCalledTimes(3);
  },
);

test("the function gets the caller's own objects, and may change them before it awaits", async () => {
  const cache = await createTestCache();
  const admin = { name: "admin" };
  const fn = vi.fn(async (role: object, ids: number[]) => [role === admin, ids.sort()]);
  const check = cache.memoize(fn, { name: "check", ttl: "1h" });
  for (const _ of ["miss", "hit"]) expect(await check(admin, [2, 1])).toEqual([true, [1, 2]]);
  expect(fn).toHaveBeenCalledOnce();
});

test("a result isn't stored if an argument changes while the function runs", async () => {
  const cache = await createTestCache();
  let during = (filter: { page: number }): unknown => filter.page++;
  const list = cache.memoize(
    async (filter: { page: number }) => {
      await null;
      during(filter);
      return filter.page;
    },
    { name: "list", ttl: "1h" },
  );
  expect(await list({ page: 1 })).toBe(2);
  during = () => {};
  expect(await list({ page: 1 })).toBe(1);
});

test("a call is refused if its key has changed in an object that can't be copied", async () => {
  const cache = await createTestCache();
  const params = new URLSearchParams("page=1");
  const list = cache.memoize((given: URLSearchParams) => given.get("page"), {
    name: "list",
    ttl: 1,
    key: String,
  });
  const first = list(params);
  params.set("page", "2");
  await expect(first).rejects.toMatchObject({ code: "KEY_INVALID" });
  expect(await list(new URLSearchParams("page=1"))).toBe("1");
});

test("calls with one key and different forms share neither errors nor a wait for each other", async () => {
  const cache = await createTestCache();
  const run = async (query: GetUser | GetOrder): Promise<string> => {
    if (query instanceof GetUser) return "user";
    if (query.id === 0) throw new Error("no order");
    return `order of ${await ask(new GetUser(query.id))}`;
  };
  const ask = cache.memoize(run, { name: "ask", ttl: "1h" });
  const outcomes = await Promise.allSettled([ask(new GetOrder(0)), ask(new GetUser(0))]);
  expect(outcomes).toMatchObject([{ status: "rejected" }, { value: "user" }]);
  expect(await ask(new GetOrder(7))).toBe("order of user");
});

test("a second function is refused a name, unless it is redefined", async () => {
  const cache = await createTestCache({ defaults: { ttl: "1h" } });
  const service = (tenant: string, options = {}) =>
    cache.memoize(() => tenant, { name: "invoices", ...options });
  expect(await service("a")()).toBe("a");
  expect(() => service("b")).toThrow(
    expect.objectContaining({ code: "OPTION_INVALID", message: expect.stringContaining("redefine: true") }),
  );
  expect(await service("b", { name: "invoices:b" })()).toBe("b");
  expect(() => cache.namespace("invoices").memoize(() => "c", { name: "b" })).toThrow("already memoized");
  expect(await service("a", { redefine: true })()).toBe("a");

  for (const _ of ["first", "again"]) cache.memoize(Math.abs, { name: "abs" });
  expect(() => cache.memoize(Math.abs, { name: "abs", key: Math.floor })).toThrow("already memoized");
});

test.each(["plain", "bound", "default parameter"])(
  "invalidate removes the result of a call from map, for a %s function",
  async (kind) => {
    const cache = await createTestCache();
    let role = "admin";
    let calls = 0;
    const find = async (id: number) => ++calls && `${id} ${role}`;
    const withDefault = (id: number, _index = -1) => find(id);
    const fn = { plain: find, bound: find.bind(null) }[kind] ?? withDefault;
    const findRole = cache.memoize(fn as typeof find, { name: "role", ttl: "1h" });
    await Promise.all([7, 8].map(findRole));
    role = "guest";
    await findRole.invalidate(7);
    expect(await Promise.all([7, 8].map(findRole))).toEqual(["7 guest", "8 admin"]);
    await Promise.all([8, 7].map(findRole));
    expect(calls).toBe(kind === "plain" ? 3 : 5);
  },
);

test("invalidate removes the result of a call from any iteration, and can be a callback itself", async () => {
  const cache = await createTestCache({ defaults: { ttl: "1h" } });
  let role = 0;
  const find = cache.memoize((id: number) => `${id} ${role}`, { name: "find" });
  const withOptions = cache.memoize((id: number, _?: unknown) => `${id} ${role}`, { name: "options" });
  const ids = new Set([7]);
  for (role = 0; role < 2; role++) {
    const results = [...Array.from(ids, find), ...ids.keys().map(find), ...[7].map(withOptions)];
    expect(await Promise.all(results)).toEqual(Array(3).fill(`7 ${role}`));
    await Promise.all([withOptions.invalidate(7), Reflect.apply(find.invalidate, undefined, [7, 7, ids])]);
  }
});

test("arguments that the function doesn't declare still tell its calls apart", async () => {
  const cache = await createTestCache();
  let calls = 0;
  const find = cache.memoize((_id: number) => ++calls, { name: "find", ttl: 1 }) as (
    ...args: unknown[]
  ) => unknown;
  expect([await find(7, "tenant a"), await find(7, "tenant b"), await find(7, "tenant b")]).toEqual([
    1, 2, 2,
  ]);
});

test.each([
  ["development", "edited"],
  ["production", "first"],
])("in %s, a function that is redefined with other code gives the %s result", async (environment, result) => {
  vi.stubEnv("NODE_ENV", environment);
  onTestFinished(() => void vi.unstubAllEnvs());
  const cache = await createTestCache();
  const options = { name: "find", ttl: 1, redefine: true };
  await cache.memoize(() => "first", options)();
  expect(await cache.memoize(() => "edited", options)()).toBe(result);
});

test("a function that reads the index from map gets its own result for each", async () => {
  const cache = await createTestCache();
  const label = cache.memoize((name: string, index: number = -1) => `${index} ${name}`, {
    name: "label",
    ttl: 1,
  });
  expect(await Promise.all(["a", "a", "a"].map(label))).toEqual(["0 a", "1 a", "2 a"]);
  expect(await label("a")).toBe("-1 a");
});

test("a ttl of Infinity, also from the defaults, keeps a result", async () => {
  const cache = await createTestCache();
  let calls = 0;
  const functions = [
    cache.memoize(() => ++calls, { name: "own", ttl: Infinity }),
    cache.namespace("all", { defaults: { ttl: Infinity } }).memoize(() => ++calls, { name: "inherited" }),
  ];
  for (const _ of ["before", "after"]) {
    expect(await Array.fromAsync(functions, (fn) => fn())).toEqual([1, 2]);
    cache.advance("5000d");
  }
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
  const find = cache.memoize(() => [new Filter()], { name: "find", ttl: "1h", onError });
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
        void expect(textOf(one) === textOf(other)).toBe(isDeepStrictEqual(plain(one), plain(other))),
    ),
    { numRuns: 2_000 },
  );
});

test("keys stay the same between releases, or one release could not invalidate the other's results", async () => {
  const cache = await createTestCache();
  await cache.memoize((..._: unknown[]) => 1, { name: "list", ttl: "1h" })({ status: "open" }, "t7");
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
  const options = { name: "find", ttl: "1h", redefine: true } as const;
  await cache.memoize(() => "old", options)();
  await expect(cache.memoize(() => Promise.reject(error), { ...options, version: 2 })()).rejects.toBe(error);
});

test("memoize refuses options that would mix up results", async () => {
  const cache = await createTestCache();
  for (const options of [
    undefined,
    {},
    { name: "a" },
    { name: "a", ttl: 0 },
    { name: "", ttl: 1 },
    { name: "{a}", ttl: 1 },
    { name: "a", ttl: 1, tll: 1 },
    { name: "a", ttl: 1, key: "id" },
    { name: "a", ttl: 1, redefine: "yes" },
  ])
    expect(() => cache.memoize(() => 1, options as never)).toThrow(
      expect.objectContaining({ code: "OPTION_INVALID" }),
    );
  await expect(cache.memoize(() => 1, { name: "a", ttl: 1, key: () => {} })()).rejects.toMatchObject({
    code: "KEY_MISSING",
  });
});

test("memoized keys spread, and the status names the partition that keys with JSON share", async () => {
  const cache = await createCache({ coordination: new Embedded() });
  onTestFinished(() => cache.close());
  const calls = Array.from({ length: 1_000 }, (_, i) => [{ status: "open" }, `t${i}`]);
  const list = cache.memoize((..._: unknown[]) => 1, { name: "list", ttl: "1h" });
  await Promise.all(calls.map((args) => list(...args)));
  expect((await cache.status()).warnings).toEqual([]);
  const keys = calls.map((args) => `list:${JSON.stringify(args)}`);
  await cache.setMany(keys.map((key) => [key, 1]));
  expect((await cache.status()).warnings).toEqual([
    expect.stringContaining(`partition ${cache.node.ring.partitionFor(keys[0]!)} holds over`),
  ]);
});
