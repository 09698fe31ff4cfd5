import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { beforeAll, describe, expect, test } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import type { Cache } from "../../index.ts";
import { Classes } from "./classes.ts";
import { parseTyped, stringifyTyped } from "./typed-json.ts";

const roundTrip = (value: unknown) => parseTyped(stringifyTyped(value));
const { tree } = fc.letrec((tie) => ({
  tree: fc.oneof(
    { maxDepth: 4 },
    fc.oneof(
      fc.constantFrom(null, true, Number.NaN, Infinity, -Infinity),
      fc.string({ unit: "binary" }),
      fc.integer(),
      fc.bigInt(),
      fc.date({ noInvalidDate: false }),
      fc.uint8Array({ maxLength: 1_100, size: "max" }).map((bytes) => Buffer.from(bytes)),
      fc.uint8Array(),
      fc.float32Array(),
      fc.bigInt64Array().map(({ buffer }) => buffer),
    ),
    fc.array(fc.option(tie("tree"), { nil: undefined })),
    fc.dictionary(fc.constantFrom("a", "b", "2", "1", "__proto__", "toJSON", "then", ""), tie("tree"), {
      noNullPrototype: true,
    }),
    fc.array(fc.tuple(fc.oneof(fc.integer(), fc.bigInt()), tie("tree"))).map((pairs) => new Map(pairs)),
    fc.array(tie("tree"), { maxLength: 3 }).map((items) => new Set(items)),
  ),
}));

test("any tree of supported values comes back equal, and its text is JSON", async () => {
  const property = fc.property(tree, (value) => {
    expect(() => JSON.parse(stringifyTyped(value))).not.toThrow();
    expect(roundTrip(value)).toStrictEqual(value);
  });
  await fc.assert(property, { numRuns: 300 });
});

test("plain values have the text of JSON.stringify, and any JSON is read as JSON.parse reads it", async () => {
  const property = fc.property(
    fc.jsonValue(),
    fc.constantFrom("", "\n", " \t", "\t".repeat(40)),
    (value, tail) => {
      const text = JSON.stringify(value);
      expect([stringifyTyped(value), parseTyped(text + tail)]).toEqual([text, JSON.parse(text)]);
    },
  );
  await fc.assert(property);
});

const bitsOf = (text: string) => text.replaceAll(" ", "0").replaceAll("\t", "1");

test("a date has the text that JSON.stringify gives it", () => {
  const usual = fc.date({ min: new Date("-000001-01-01"), max: new Date("+010001-01-01") });
  const hasSameText = (date: Date) => stringifyTyped(date).trimEnd() === JSON.stringify(date);
  fc.assert(fc.property(fc.oneof(usual, fc.date()), hasSameText), { numRuns: 5_000 });
});

test("format 1 of the type list", () => {
  expect(bitsOf(stringifyTyped([new Date(0), 1, { id: 5n }, Buffer.of(7), Number.NaN]))).toBe(
    '["1970-01-01T00:00:00.000Z",1,{"id":"5"},{"type":"Buffer","data":[7]},null]0101011010101110011' +
      "11011001110001",
  );
});

test("format 2 of the type lists", () => {
  class A {
    id = 1;
  }
  const value = [new URL("a:b"), 1n, new A(), Object.create(null), new A(), Temporal.PlainTime.from("10:00")];
  expect(bitsOf(stringifyTyped(value, new Classes({ A })))).toMatchInlineSnapshot(`
    "["a:b","1",{"id":1},{},{"id":1},"10:00:00"]011010
    01000010100100001101101000000010000100100001011100011011010000110001000010100000001010001000000110110100000011000100000001101010000000110111100000010101010000001101010000000110111000000011001101011001110001"
  `);
});

test("positions are right after instances, undefined fields and many plain values", () => {
  class Row {
    at = new Date(1);
    toJSON() {}
  }
  const classes = new Classes({ Row });
  const padding = new Array(5_000).fill("x");
  const given = [{ a: undefined, b: new URL("a:b") }, new Row(), [undefined, -0], padding, new Date(2)];
  expect(parseTyped(stringifyTyped(given, classes), classes)).toStrictEqual(given);
});

test("values of another realm come back in this one, and the given value is unchanged", () => {
  const given = runInNewContext("({ at: new Date(0), map: new Map([[1, new Set([Uint8Array.of(1)])]]) })");
  expect(roundTrip(given)).toStrictEqual({
    at: new Date(0),
    map: new Map([[1, new Set([Uint8Array.of(1)])]]),
  });
  expect(given.at.getTime()).toBe(0);
});

const circular: unknown[] = [];
circular.push({ circular });
test.each<[string, unknown]>([
  ["a promise, which needs await", Promise.resolve()],
  [
    "a promise, which needs await",
    new (class {
      // biome-ignore lint/suspicious/noThenProperty: it stands for a query builder.
      then() {}
    })(),
  ],
  ["a function", () => 1],
  ["Symbol", Symbol()],
  ["a RegExp", /a/],
  ["Error", new Error("a")],
  ["a WeakMap", new WeakMap()],
  ["an instance of Response, whose fields don't show", new Response("a")],
  ["an instance of Map Iterator", new Map().values()],
  ["circular", circular],
])("%s is refused at any depth", (message, value) => {
  for (const given of [value, { field: value }, [value], new Map([[1, value]])])
    expect(() => stringifyTyped(given)).toThrow(message);
});

class User {
  name = "Alice";
}

const row = () => ({
  ...{
    until: Temporal.Instant.from("2020-01-01T00:00Z"),
    url: new URL("https://example.com/a"),
    gone: undefined,
  },
  ...{ id: 2n ** 60n, at: new Date(5), avatar: Buffer.from("a".repeat(2_000)), score: Number.NaN },
  ...{ roles: new Set(["admin"]), prices: new Map([["eur", 1]]) },
});

describe.each(entryPoints)("$name", ({ cluster }) => {
  const { open } = cluster();
  let one: Cache;
  let other: Cache;
  beforeAll(async () => {
    [one, other] = [await open(), await open({ near: { maxMemory: "1mb" } })];
  });

  test.each([{}, { compress: { aboveBytes: 0 } }])(
    "every read returns the types of a loaded row, with %j",
    async (options) => {
      const [loader, reader] = [one, other].map((cache) =>
        cache.namespace(JSON.stringify(options), options),
      ) as [Cache, Cache];
      const seen = await Promise.all([loader, loader, reader].map((cache) => cache.getOrSet("row", row)));
      for (let i = 0; i < 5; i++) seen.push((await reader.get("row"))!, (await loader.get("row"))!);
      const others = [
        (await reader.entry("row"))!.value,
        (await reader.getMany(["row"])).get("row"),
        (await reader.entries().next()).value![1],
        await reader.update("row", (value) => value),
        await reader.pull("row"),
      ];
      for (const value of [...seen, ...others]) expect(value).toStrictEqual(row());
    },
  );

  const custom = {
    encode: (value: unknown) => Buffer.from(JSON.stringify(value)),
    decode: (bytes: Buffer) => JSON.parse(`${bytes}`),
  };
  test.each([
    ["json", User],
    ["structured", User],
    [custom, Object],
  ] as const)(
    "the caller that ran the factory gets what later ones get, with %j",
    async (serializer, type) => {
      const cache = one.namespace(`class ${serializer}`, { serializer, defaults: { onError() {} } });
      const load = async () => [
        await cache.getOrSet("one", () => new User()),
        (await cache.getOrSetMany(["many"], () => [["many", new User()]])).get("many"),
      ];
      for (const value of [...(await load()), ...(await load())])
        expect(value).toStrictEqual(Object.assign(new type(), { name: "Alice" }));
    },
  );

  test("a reader that lacks a stored class loads its own value, and its get names the class", async () => {
    const writer = one.namespace("listed", { classes: { User } });
    const reader = other.namespace("listed");
    const [started, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const loading = writer.getOrSet("user", async () => {
      started.resolve();
      await released.promise;
      return new User();
    });
    await started.promise;
    const waiting = [reader, one.namespace("listed")].map((cache) => cache.getOrSet("user", () => "own"));
    await reader.has("user");
    released.resolve();
    expect([await loading, ...(await Promise.all(waiting))]).toStrictEqual([new User(), "own", "own"]);

    await writer.set("user", new User(), { ttl: "1h", stale: "1h" });
    await expect(reader.get("user")).rejects.toMatchObject({
      code: "VALUE_UNDECODABLE",
      message: expect.stringContaining("classes: { User }"),
    });
    await writer.expire("user");
    expect(await reader.getOrSet("user", () => "own", { revalidate: "background" })).toBe("own");
  });

  test("a promise without await isn't stored", async () => {
    await expect(one.set("promise", Promise.resolve(1))).rejects.toMatchObject({ code: "FIELD_INVALID" });
    expect(await one.has("promise")).toBe(false);
  });
});

test("a Redis client reads a typed value as JSON, and its copy keeps the types", async ({
  onTestFinished,
}) => {
  const cluster = await MemoryCluster.start({ partitions: 1 }, 1);
  onTestFinished(() => cluster.close());
  const [redis, cache] = [cluster.client(), cluster.cache()];
  await cache.setMany([
    ["row", row()],
    ["plain", { a: 1 }],
  ]);
  const text = (await redis.get("row"))!;
  expect(JSON.parse(text)).toMatchObject({
    id: `${2n ** 60n}`,
    at: "1970-01-01T00:00:00.005Z",
    roles: ["admin"],
  });
  await redis.set("copy", text);
  expect([await cache.get("copy"), await redis.get("plain")]).toStrictEqual([row(), '{"a":1}']);
});
