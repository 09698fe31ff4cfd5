/** Input and values of `backedCache`. `tests/library/backed/backed-cache.sim.test.ts` covers its timing and failures. */
import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { type Cache, createCache, Embedded } from "../index.ts";
import { type BackedCacheOptions, backedCache, type UnsavedChange } from "./store.ts";

async function open(options = {}): Promise<Cache> {
  const cache = await createCache({ coordination: new Embedded(), partitions: 4, ...options });
  onTestFinished(() => cache.close());
  return cache;
}

function database<V>(): BackedCacheOptions<V> & { rows: Map<string, UnsavedChange<V>> } {
  const rows = new Map<string, UnsavedChange<V>>();
  const functions: BackedCacheOptions<V> = {
    load: (keys) => new Map(keys.map((key) => [key, rows.get(key)?.value])),
    save: (changes) => changes.map((change) => rows.set(change.key, change)),
  };
  return Object.defineProperty(functions, "rows", { value: rows }) as never;
}

test("invalid arguments throw at once", async () => {
  const [cache, functions] = [await open(), database()];
  const invalid = [
    [undefined, "a", functions],
    [cache, "", functions],
    [cache, 1, functions],
    [cache, "x".repeat(256), functions],
    [cache, "a", undefined],
    [cache, "a", { ...functions, save: null }],
    [cache, "a", { ...functions, delay: "soon" }],
    [cache, "a", { ...functions, tags: [] }],
  ] as unknown as Parameters<typeof backedCache>[];
  for (const args of invalid)
    expect(() => backedCache(...args)).toThrow(expect.objectContaining({ code: "OPTION_INVALID" }));
  const rows = backedCache(cache, "a", functions);
  await expect(rows.get({} as never)).rejects.toMatchObject({ code: "KEY_MISSING" });
  await expect(rows.get(2 ** 53)).rejects.toMatchObject({ code: "KEY_INVALID" });
  await expect(rows.set("k".repeat(65_536), 1)).rejects.toMatchObject({ code: "KEY_TOO_LONG" });
  await expect(rows.set("k", undefined)).rejects.toMatchObject({ code: "FIELD_INVALID" });
  await expect(rows.set("k", 1, { ttl: 1 } as never)).rejects.toMatchObject({ code: "OPTION_INVALID" });
});

test.each<[unknown, string]>([
  [new Map([[7, "row"]]), "it returned the number 7, which is none of the requested keys"],
  [[{ id: "7" }], "it must return a Map"],
  [undefined, "it must return a Map"],
])("a load that returns %o fails, so that no update takes the row for missing", async (result, message) => {
  const functions = database();
  const rows = backedCache(await open(), "a", { ...functions, load: () => result as never });
  const calls = [rows.get("7"), rows.get("7"), rows.update("7", () => "new")];
  const error = { code: "FACTORY_FAILED", message: expect.stringContaining(message) };
  await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject(error)));
  await rows.flush();
  expect(functions.rows.size).toBe(0);
});

test("load and save don't run in the async context of a caller, which may hold its transaction", async () => {
  const context = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const note = () => void seen.push(context.getStore());
  const rows = backedCache(await open(), "a", { load: () => note() ?? new Map(), save: note, delay: "1ms" });
  await context.run("transaction", () => rows.increment("n"));
  await expect.poll(() => seen).toEqual([undefined, undefined]);
});

test("increment refuses a value that isn't an integer, such as a bigint column's text", async () => {
  const rows = backedCache(await open(), "a", { ...database(), load: ([key]) => new Map([[key!, "41"]]) });
  await expect(rows.increment("n")).rejects.toMatchObject({ code: "FIELD_INVALID" });
  await expect(rows.increment("n", 0.5)).rejects.toMatchObject({ code: "FIELD_INVALID" });
  expect(await rows.get("n")).toBe("41");
});

test.each(["json", "structured"])(
  "increments and updates of one key all count, with the serializer %s",
  async (serializer) => {
    const functions = database<number>();
    const rows = backedCache(await open({ serializer }), "a", functions);
    await rows.delete("n");
    const both = () => [rows.increment("n", -2), rows.update("n", (n = 0) => n + 5)];
    await Promise.all(Array.from({ length: 100 }, both).flat());
    await rows.flush();
    expect(functions.rows.get("n")!.value).toBe(300);
    await rows.set("n", Number.MAX_SAFE_INTEGER - 1);
    expect(await rows.increment("n")).toBe(Number.MAX_SAFE_INTEGER);
    await expect(rows.increment("n")).rejects.toMatchObject({ code: "FIELD_INVALID" });
  },
);

test("every method, like update, waits for a node that joins in the background", async () => {
  const functions = database<number>();
  const cache = await open({ join: "background" });
  const rows = backedCache(cache, "a", functions);
  const calls = [
    cache.update("a", () => 1),
    rows.update("a", () => 1),
    rows.increment("b"),
    rows.set("c", 1),
    rows.get("d"),
    rows.forget("e"),
    rows.flush(),
  ];
  expect(await Promise.all(calls)).toEqual([1, 1, 1, undefined, undefined, true, undefined]);
});

test("names and keys don't collide with each other or with the cache's own keys", async () => {
  const cache = await open();
  const [first, second] = [database(), database()];
  const [a, b] = [backedCache(cache, "a", first), backedCache(cache, "a:b", second)];
  const long = `${"é".repeat(32_000)}{x}\0`;
  await Promise.all([a.set("b:c", 1), a.set(long, 2), b.set("c", 3), cache.set("a:b:c", 4)]);
  await Promise.all([a.flush(), b.flush()]);
  expect([...first.rows.keys(), ...second.rows.keys()]).toEqual(["b:c", long, "c"]);
  expect(await Promise.all([a.get("b:c"), b.get("c"), cache.get("a:b:c")])).toEqual([1, 3, 4]);
});

test("values keep the cache's serializer and compression, up to the largest size, but not its defaults", async () => {
  const options = { serializer: "structured", compress: { aboveBytes: 100 }, defaults: { ttl: "1ms" } };
  const cache = await open(options);
  const functions = database();
  const rows = backedCache(cache, "a", functions);
  const value = { at: new Date(0), text: "x".repeat(16_000_000) };
  void rows.set("k", value);
  expect(await rows.update("k", (old) => ({ ...(old as object), n: 1n }))).toEqual({ ...value, n: 1n });
  await rows.flush();
  expect(functions.rows.get("k")!.value).toEqual({ ...value, n: 1n });
  await cache.clear();
  expect(await rows.get("k")).toEqual({ ...value, n: 1n });
});

test("noEvict patterns don't make a saved entry unsaved, and close saves an unawaited write", async () => {
  const cache = await open({ noEvict: ["*"] });
  const functions = database();
  const rows = backedCache(cache, "a", { ...functions, delay: "1h" });
  await rows.get("loaded");
  expect((await cache.status()).backed_caches).toMatchObject([{ unsaved_entries: 0 }]);
  await rows.set("awaited", 1);
  void rows.set("unawaited", 1);
  await cache.close();
  expect([...functions.rows.keys()].sort()).toEqual(["awaited", "unawaited"]);
});

test("without save, a backed cache only reads, and its close leaves the writes of others", async () => {
  const [coordination, functions] = [new Embedded(), database()];
  const [app, report] = [await open({ coordination }), await open({ coordination })];
  const rows = backedCache(app, "a", { ...functions, delay: "1h" });
  const reader = backedCache(report, "a", { load: functions.load });
  await rows.set(7, "written");
  expect((await reader.getMany([7n])).get(7)).toBe("written");
  const calls = [reader.set("k", 1), reader.delete("k"), reader.increment("k"), reader.flush()];
  for (const call of calls) await expect(call).rejects.toThrow("only reads");
  await report.close();
  await rows.flush();
  expect(functions.rows.get("7")!.value).toBe("written");
});

test("clusters that take turns at one database all save their writes, whichever is older", async () => {
  const rows = new Map<string, UnsavedChange<number>>();
  const functions: BackedCacheOptions<number> = {
    load: (keys) => new Map(keys.map((key) => [key, rows.get(key)?.value])),
    async save(changes) {
      for (const change of changes)
        if (change.version > (rows.get(change.key)?.version ?? "")) rows.set(change.key, change);
      // Two clusters can't order writes within one millisecond.
      for (const savedAtMs = Date.now(); Date.now() === savedAtMs;) await setImmediate();
    },
  };
  const [blue, green] = [
    backedCache(await open(), "a", functions),
    backedCache(await open(), "a", functions),
  ];
  for (const views of [blue, green, blue, green, blue]) {
    await views.clear();
    for (let key = 0; key < 100; key++) await views.increment(key);
    await views.flush();
  }
  expect(Array.from(rows.values(), ({ value }) => value)).toEqual(Array(100).fill(5));
});

test.each(["json", "structured"])(
  "save gets the types that load returned, with the serializer %s",
  async (serializer) => {
    class Decimal {
      toJSON = () => "1.5";
    }
    class Point {
      x = 1;
    }
    const row = {
      name: "a",
      born: new Date(0),
      photo: Buffer.of(1),
      id: 2n,
      tags: new Set(["x"]),
      none: null,
    };
    const functions = database<object>();
    functions.rows.set("row", { key: "row", value: Object.assign(Object.create(null), row), version: "0" });
    functions.rows.set("price", { key: "price", value: { price: new Decimal() }, version: "0" });
    const rows = backedCache(await open({ serializer }), "a", functions);
    await rows.update("row", (old) => ({ ...old, name: "b" }));
    await rows.flush();
    expect(functions.rows.get("row")!.value).toStrictEqual({ ...row, name: "b" });
    await expect(rows.update("price", (old) => ({ ...old, name: "b" }))).rejects.toMatchObject({
      code: "FIELD_INVALID",
    });
    await expect(rows.set("k", [new Map([[1, new Point()]])])).rejects.toThrow("an instance of Point");
  },
);

test.each(["one by one", "all at once"])(
  "10,000 documents of 2 KB that are written %s fit in 50 MiB, although they outgrow their share within the delay",
  async (how) => {
    const functions = database<string>();
    const rows = backedCache(await open({ maxMemory: "50MiB" }), "a", { ...functions, delay: "30s" });
    const write = (key: number) => rows.set(key, "x".repeat(2_000), { timeout: 60 });
    if (how === "one by one") for (let key = 0; key < 10_000; key++) await write(key);
    else await Promise.all(Array.from({ length: 10_000 }, (_, key) => write(key)));
    await rows.flush({ timeout: 60 });
    expect(functions.rows.size).toBe(10_000);
  },
);
