/** Compares programs that use the cache with the same programs on a plain function or a `Map`. */
import { inspect } from "node:util";
import { Decimal128, Long, ObjectId } from "bson";
import { Exclude, instanceToPlain } from "class-transformer";
import dayjs from "dayjs";
import { Decimal } from "decimal.js";
import * as fc from "fast-check";
import { DateTime } from "luxon";
import moment from "moment";
import { expect, onTestFinished, test, vi } from "vitest";
import { createCache, Embedded } from "../index.ts";
import { createTestCache } from "../testing.ts";

class Box {
  content: unknown;
  constructor(content: unknown) {
    this.content = content;
  }
}

class Crate extends Box {}

class Safe {
  readonly #content: unknown;
  constructor(content: unknown) {
    this.#content = content;
  }
  toJSON() {
    return "safe";
  }
  [inspect.custom]() {
    return { safe: this.#content };
  }
}

class Rows extends Array<unknown> {}
class Registry extends Map<unknown, unknown> {}
const classes = { Box, Decimal, ObjectId, Dayjs: dayjs, Registry };

/** All that a program could observe of a value, including order, classes and hidden fields. */
function shown(value: unknown): string {
  const all = { depth: null, maxArrayLength: null, maxStringLength: null, showHidden: true, showProxy: true };
  // The pool of a Buffer is no part of its value.
  return inspect(value, all).replace(/\[byteOffset\]: \d+|\[buffer\]: ArrayBuffer \{[^}]*\}/g, "");
}

const milliseconds = fc.integer({ min: 0, max: 2 }).map((days) => days * 86_400_000 + 1);
const zone = fc.constantFrom("Europe/Berlin", "Europe/Paris", "UTC");
const zoned = fc
  .tuple(milliseconds, zone)
  .map(([ms, name]) => Temporal.Instant.fromEpochMilliseconds(ms).toZonedDateTimeISO(name));
const hex = fc.constantFrom("a", "b").map((digit) => digit.repeat(24));

const keptLeaf = fc.oneof(
  fc.constantFrom(null, undefined, true, 0, -0, 1, 1.5, Number.NaN, -Infinity, 1n, "", "1", "ASC", "\ud800"),
  milliseconds.map((ms) => new Date(ms)),
  fc.constantFrom(Buffer, Uint8Array).map((type) => Reflect.apply(type.from, type, [[1]])),
  fc.constantFrom("https://a.example/", "https://b.example/?q=1").map((href) => new URL(href)),
  zoned.chain((time) =>
    fc.constantFrom<unknown>(
      ...[time, time.toInstant(), time.toPlainDate(), time.toPlainTime(), time.toPlainDateTime()],
      ...[
        time.toPlainDate().toPlainYearMonth(),
        time.toPlainDate().toPlainMonthDay(),
        time.withCalendar("hebrew"),
      ],
    ),
  ),
  fc.constantFrom("1.5", "-0", "NaN", "1e40").map((text) => new Decimal(text)),
  hex.map((text) => new ObjectId(text)),
);

const alteredLeaf = fc.oneof(
  fc.tuple(milliseconds, zone).map(([ms, name]) => DateTime.fromMillis(ms, { zone: name })),
  fc.tuple(milliseconds, fc.constantFrom(0, 540)).map(([ms, offset]) => moment.utc(ms).utcOffset(offset)),
  fc
    .constantFrom(
      () => Decimal128.fromString("1.5"),
      () => Long.fromInt(1),
      () => /a/g,
      () => Object(1),
      () => "ab".match(/a/),
      () => new Array(2),
      () => new Error("a"),
      () => Object.assign(new Date(1), { zone: "UTC" }),
    )
    .map((make) => make()),
);

const keptWrappers: ((part: unknown) => unknown)[] = [
  (part) => new Box(part),
  (part) => Object.assign(Object.create(null), { part }),
  (part) => new Map([[part, 1]]),
];

const alteringWrappers: ((part: unknown) => unknown)[] = [
  (part) => new Crate(part),
  (part) => new Safe(part),
  (part) => Rows.of(part),
  (part) => new Registry([[1, part]]),
  (part) => Object.create({ part }),
  (part) => new Proxy({ part }, {}),
  (part) => ({ part, toJSON: () => 1 }),
  (part) => ({ [Symbol.for("part")]: part }),
  (part) => Object.defineProperty({}, "part", { value: part }),
  (part) => Object.defineProperty({}, "part", { get: () => part, enumerable: true }),
  (part) => Object.assign([], { part }),
  (part) => Object.defineProperty([1], "meta", { value: part }),
];

function treeOf(leaf: fc.Arbitrary<unknown>, wrappers: typeof keptWrappers): fc.Arbitrary<unknown> {
  return fc.letrec((tie) => ({
    tree: fc.oneof(
      { maxDepth: 3 },
      leaf,
      fc.array(tie("tree"), { maxLength: 3 }),
      fc.array(tie("tree"), { maxLength: 3 }).map((members) => new Set(members)),
      fc
        .array(fc.tuple(fc.constantFrom("a", "b", "sort", "constructor", "__proto__"), tie("tree")), {
          maxLength: 3,
        })
        .map(Object.fromEntries),
      fc.tuple(fc.constantFrom(...wrappers), tie("tree")).map(([wrap, part]) => wrap(part)),
    ),
  })).tree;
}

const kept = treeOf(fc.oneof(keptLeaf, fc.constant(Float16Array.of(1.5))), keptWrappers);
const any = treeOf(fc.oneof({ weight: 4, arbitrary: keptLeaf }, alteredLeaf), [
  ...keptWrappers,
  ...alteringWrappers,
]);
const quiet = { debug() {}, info() {}, warn() {}, error() {} };

async function open(options = {}) {
  const cache = await createCache({
    coordination: new Embedded(),
    near: { maxMemory: "1mb", frozen: false },
    log: quiet,
    classes,
    ...options,
  });
  onTestFinished(() => cache.close());
  return cache;
}

test.each([
  ["values that the serializer keeps are stored", kept, true],
  ["any other value is returned uncached, or refused", any, false],
])("every call returns what the code would have: %s", async (_, values, isKept) => {
  const cache = await open();
  const results = new Map<string, unknown>();
  const find = cache.memoize((key: string) => results.get(key), { name: "find", ttl: "1h" });
  const property = fc.asyncProperty(values, async (part) => {
    const [key, value] = [`${results.size}`, { part }];
    const expected = shown(value);
    results.set(key, value);
    const factory = vi.fn(() => value);
    for (let i = 0; i < 3; i++) {
      expect(shown(await cache.getOrSet(key, factory))).toBe(expected);
      expect(shown(await find(key))).toBe(expected);
    }
    const isStored = factory.mock.calls.length === 1;
    if (isKept) expect(isStored).toBe(true);
    for (const write of [() => cache.set(key, value), () => cache.update(key, () => value)]) {
      await cache.set(key, "before");
      const code = await write().then(
        () => undefined,
        (error) => error.code,
      );
      const after = isStored ? [undefined, expected] : ["FIELD_INVALID", shown("before")];
      expect([code, shown(await cache.get(key))]).toEqual(after);
    }
    expect(shown(value)).toBe(expected);
  });
  await fc.assert(property, { numRuns: 300 });
});

/** The same data, with the members of each collection in the opposite order. */
function reversed(value: unknown): unknown {
  if (value?.constructor === Array) return (value as unknown[]).map(reversed);
  if (value instanceof Set) return new Set([...value].reverse().map(reversed));
  if (value?.constructor !== Object) return value;
  return Object.fromEntries(
    Object.entries(value)
      .reverse()
      .map(([name, field]) => [name, reversed(field)]),
  );
}

function change(value: unknown): void {
  if (value instanceof Date) value.setTime(+value + 1);
  else if (value instanceof URL) value.hash += "a";
  else if (value instanceof Set || value instanceof Map) value.clear();
  else if (value instanceof Uint8Array) value.fill(9);
  else if (Array.isArray(value)) value.push(value.forEach(change));
  else if (value?.constructor === Object || value instanceof Box) Object.values(value).forEach(change);
}

test("a memoized function returns what the function would have, for similar arguments that change after the call", async () => {
  const cache = await open();
  const fn = (...args: unknown[]) => shown(args);
  const memoized = cache.memoize(fn, { name: "show", ttl: "1h" });
  const step = fc.record({
    argument: any,
    isReversed: fc.boolean(),
    changes: fc.boolean(),
    awaits: fc.boolean(),
  });
  const property = fc.asyncProperty(fc.array(step, { maxLength: 6 }), async (steps) => {
    const calls = [];
    for (const { argument, isReversed, changes, awaits } of [
      ...steps,
      ...steps.map((one) => ({ ...one, isReversed: !one.isReversed })),
    ]) {
      const given = isReversed ? reversed(argument) : argument;
      const expected = fn(given);
      const result = memoized(given).catch((error) => (error.code === "KEY_INVALID" ? expected : error));
      calls.push(result.then((text) => [text, expected]));
      if (changes) change(given);
      if (awaits) await result;
    }
    for (const [result, expected] of await Promise.all(calls)) expect(result).toBe(expected);
  });
  await fc.assert(property, { numRuns: 200, endOnFailure: true });
});

test("a counter continues from -0", async () => {
  const cache = await createTestCache();
  await cache.set("balance", -0);
  expect([await cache.get("balance"), await cache.increment("balance", 2)]).toEqual([-0, 2]);
});

test("a duration keeps its units", async () => {
  const cache = await createTestCache<Temporal.Duration>();
  const names = ["days", "minutes", "seconds", "milliseconds", "microseconds", "nanoseconds"] as const;
  const units = fc.dictionary(fc.constantFrom(...names), fc.nat(5_000), { minKeys: 1 });
  const property = fc.asyncProperty(units, fc.boolean(), async (given, isNegative) => {
    const duration = isNegative ? Temporal.Duration.from(given).negated() : Temporal.Duration.from(given);
    await cache.set("duration", duration);
    const copy = (await cache.get("duration"))!;
    expect(names.map((name) => copy[name])).toEqual(names.map((name) => duration[name]));
  });
  await fc.assert(property);
});

class User {
  passwordHash = "secret";
  bannedUntil = Temporal.Now.instant().add({ hours: 1 });
  get isBanned() {
    return Temporal.Instant.compare(this.bannedUntil, Temporal.Now.instant()) > 0;
  }
}
Exclude()(User.prototype, "passwordHash");

test.each([
  [{}, 2],
  [{ serializer: "structured" }, 2],
  [{ classes: { User } }, 1],
] as const)("an entity keeps its getters and hides its excluded fields, with %j", async (options, loads) => {
  const cache = await createTestCache(options);
  const factory = vi.fn(() => new User());
  for (const _ of ["first", "second"]) {
    const user = await cache.getOrSet("user", factory);
    expect([user.isBanned, JSON.stringify(instanceToPlain(user)).includes("secret")]).toEqual([true, false]);
  }
  expect(factory).toHaveBeenCalledTimes(loads);
});

test("a refusal names the option that restores the class, also in the last row of a long list", async () => {
  const cache = await createTestCache();
  const rows = Array.from({ length: 100 }, () => ({ price: 1 as unknown }));
  await expect(cache.set("rows", [...rows, { price: new Decimal(1) }])).rejects.toThrow(
    'the field "price" is an instance of Decimal: add the option classes: { Decimal }',
  );
});

const hide = <T extends object>(value: T, key: PropertyKey = "meta") =>
  Object.defineProperty(value, key, { value: 1 });
const rowsOf = (row: () => unknown, length: number) => Array.from({ length }, row);

test.each<[string, () => unknown, unknown]>([
  ["a getter", () => ({ id: 1 }), Object.defineProperty({}, "id", { get: () => 1, enumerable: true })],
  ["a setter", () => ({ id: 1 }), Object.defineProperty({}, "id", { set() {}, enumerable: true })],
  ["a symbol key", () => ({ id: 1 }), { id: 1, [Symbol("secret")]: 1 }],
  ["an inherited field", () => ({ id: 1 }), Object.assign(Object.create({ role: "admin" }), { id: 1 })],
  ["a getter as an element", () => [1], Object.defineProperty([1], 0, { get: () => 1 })],
  ["a named array field", () => [1], Object.assign([1], { total: 1 })],
  ["a named field in place of an element", () => [1], Object.assign(new Array(1), { total: 1 })],
  ...[1, 64, 65, 5_000].flatMap((length) =>
    [() => rowsOf(() => 1, length), () => Buffer.alloc(length), () => new Float32Array(length)].flatMap(
      (make) =>
        ["meta", Symbol.for("meta")].map((key): [string, () => unknown, unknown] => [
          `the hidden ${String(key)} of a ${make().constructor.name} of ${length}`,
          make,
          hide(make(), key),
        ]),
    ),
  ),
  ...[() => new Date(1), () => new Map(), () => new URL("a:b"), () => new ArrayBuffer(1)].map(
    (make): [string, () => unknown, unknown] => [
      `a hidden field of a ${make().constructor.name}`,
      make,
      hide(make()),
    ],
  ),
])("%s is refused, also after many like values without it", async (_, like, altered) => {
  const cache = await createTestCache();
  const rows = rowsOf(like, 20);
  await cache.set("rows", rows);
  for (const value of [altered, [...rows, altered]])
    await expect(cache.set("rows", value)).rejects.toMatchObject({ code: "FIELD_INVALID" });
  expect(await cache.get("rows")).toEqual(rows);
});

test("a namespace inherits the classes, unless it has another serializer", async () => {
  const cache = await createTestCache({ classes: { Box } });
  await cache.namespace("a").set("box", new Box(1));
  expect(await cache.get("a:box")).toStrictEqual(new Box(1));
  await cache.namespace("b", { serializer: "string" }).set("text", "a");
});

test.each([
  { classes: [Box] },
  { classes: { Box: undefined } },
  { classes: { Box }, serializer: "structured" },
])("the options %o are refused", async (options) => {
  const cache = await createTestCache();
  expect(() => cache.namespace("a", options as never)).toThrow(
    expect.objectContaining({ code: "OPTION_INVALID" }),
  );
});

test("dates are stored while fake timers replace their class", async () => {
  const cache = await createTestCache();
  const real = new Date(1);
  vi.useFakeTimers({ toFake: ["Date"] });
  onTestFinished(() => void vi.useRealTimers());
  await cache.set("dates", [real, new Date(2)]);
  expect(await cache.get("dates")).toEqual([new Date(1), new Date(2)]);
});

test("a constant of a listed class keeps its identity, and hidden state is refused although its class is listed", async () => {
  class Day {
    static readonly monday = new Day();
    name = "Monday";
  }
  const secrets = new WeakMap<object, number>();
  class Vault {
    constructor() {
      secrets.set(this, 1);
    }
  }
  const cache = await createTestCache<unknown[]>({ classes: { Day, Safe, Vault } });
  await cache.set("days", [Day.monday, new Day()]);
  expect((await cache.get("days"))!.map((day) => day === Day.monday)).toEqual([true, false]);
  for (const value of [new Safe(1), new Vault()])
    await expect(cache.set("hidden", [value])).rejects.toThrow("whose fields don't show its state");
});

test("a refresh that can't be stored removes the stale value", async () => {
  const cache = await createTestCache({ defaults: { ttl: 1, stale: "1h", revalidate: "background" } });
  await cache.getOrSet("discount", () => null);
  cache.advance(2);
  await expect.poll(() => cache.getOrSet("discount", () => new Decimal(5))).toEqual(new Decimal(5));
});

test("callers don't wait for a load whose last result couldn't be shared", async () => {
  const cache = await createTestCache();
  await cache.getOrSet("box", () => new Box(0));
  const allStarted = Promise.withResolvers<void>();
  let started = 0;
  const factory = async () => {
    if (++started === 3) allStarted.resolve();
    return await allStarted.promise.then(() => "plain");
  };
  await Promise.all([1, 2, 3].map(() => cache.getOrSet("box", factory)));
  await cache.delete("box");
  await Promise.all([1, 2, 3].map(() => cache.getOrSet("box", factory)));
  expect(started).toBe(4);
});

test("the caller can reuse its options as soon as a call has returned", async () => {
  const cache = await createTestCache();
  const options = { tags: ["first"] };
  const forced = { ...options, forceFresh: true };
  const keys = Array.from({ length: 3_000 }, (_, i) => `${i}`);
  const calls = [
    cache.getOrSet("loaded", () => 1, options),
    cache.update("forced", () => 1, options),
    cache.getOrSet("forced", () => 1, forced),
    cache.getOrSetMany(["many"], () => [["many", 1]], options),
    cache.setMany(
      keys.map((key) => [key, 1]),
      options,
    ),
  ];
  options.tags[0] = "second";
  await Promise.all(calls);
  await cache.invalidateTag("first");
  expect(await Array.fromAsync(cache.keys())).toEqual([]);
});

test("the caller can reuse the keys and values of a batch as soon as the call has returned", async () => {
  const cache = await createTestCache<{ n: number }>();
  const rows = Array.from({ length: 10_000 }, (_, i) => [`${i}`, { n: 1 }] as [string, { n: number }]);
  const keys = rows.map(([key]) => key);
  const storing = cache.setMany(rows);
  for (const [, row] of rows) row.n = 2;
  await storing;
  expect(new Set((await cache.getMany(keys)).values().map(({ n }) => n))).toEqual(new Set([1]));
  const deleting = cache.deleteMany(keys);
  keys.length = 0;
  await deleting;
  expect(await Array.fromAsync(cache.keys())).toEqual([]);
});

test("setMany stores each value as it was given, however large the batch is", async () => {
  const cache = await open({ maxMemory: "256mb" });
  const keys = Array.from({ length: 300 }, (_, i) => `key:${i}`);
  const row = { key: "", body: "x".repeat(100_000) };
  const pair: [string, unknown] = ["", undefined];
  const stored = cache.setMany(
    keys
      .values()
      .map((key, i) => Object.assign(pair, [key, i % 9 === 0 ? key : Object.assign(row, { key })])),
  );
  row.key = "changed";
  await stored;
  const values = [...(await cache.getMany(keys)).values()];
  expect(values.map((value) => Object(value).key ?? value)).toEqual(keys);
});

test("a counter that a load has seeded continues under another version", async () => {
  const cache = await createTestCache();
  const [a, b] = ["a", "b"].map((version) => cache.namespace("posts", { version }));
  await a!.getOrSet("views", () => 100);
  expect([await a!.increment("views"), await b!.increment("views"), await a!.get("views")]).toEqual([
    101, 102, 102,
  ]);
});
