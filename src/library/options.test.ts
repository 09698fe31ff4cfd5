import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cache, createCache, Embedded } from "../index.ts";

let cache: Cache;
beforeAll(async () => {
  cache = await createCache({ coordination: new Embedded(), partitions: 4, defaults: { ttl: "1h" } });
});
afterAll(() => cache.close());

/** Bypasses type checking, to pass what a JavaScript caller could. */
const anything = (value: unknown): never => value as never;

async function ttlMsOf(on: Cache, key: string): Promise<number> {
  return await new Promise((resolve, reject) => {
    on.node.lookUp(Buffer.from(key), (error, report) =>
      error === undefined ? resolve((report!.ttl_seconds ?? 0) * 1_000) : reject(error),
    );
  });
}

test.each<[unknown, number]>([
  [60, 60_000],
  [0.5, 500],
  ["250ms", 250],
  ["90s", 90_000],
  ["1.5m", 90_000],
  ["2h", 7_200_000],
  ["3d", 259_200_000],
  [0, 0],
  [undefined, 3_600_000],
])("a ttl of %j is %i ms", async (ttl, ms) => {
  await cache.set("k", 1, anything(ttl === undefined ? undefined : { ttl }));
  const left = await ttlMsOf(cache, "k");
  // Some time passes before the TTL is read, so a short one may already have expired.
  if (ms > 1_000 || ms === 0) expect(left > ms - 30_000 && left <= ms).toBe(true);
});

test.each<[string, () => Promise<unknown>, string, RegExp]>([
  [
    "a number in place of options",
    () => cache.increment("k", 1, anything(60)),
    "OPTION_INVALID",
    /of increment must be .*, not 60$/,
  ],
  [
    "an unknown option",
    () => cache.increment("k", 1, anything({ tll: 1 })),
    "OPTION_INVALID",
    /mean "ttl"\?$/,
  ],
  [
    "a ttl without a unit",
    () => cache.increment("k", 1, anything({ ttl: "60" })),
    "TTL_INVALID",
    /not "60"$/,
  ],
  [
    "a ttl that is a Date",
    () => cache.set("k", 1, anything({ ttl: new Date() })),
    "TTL_INVALID",
    /not a Date$/,
  ],
  [
    "a jitter below 0",
    () => cache.set("k", 1, { ttl: 1, jitter: -1 }),
    "OPTION_INVALID",
    /^jitter must be .*, not -1$/,
  ],
  [
    "a timeout of 0 for a factory",
    () => cache.getOrSet("k", () => 1, { timeout: 0 }),
    "OPTION_INVALID",
    /^timeout must be .*, at least 1 ms/,
  ],
  [
    "a timeout of 0",
    () => cache.get("k", { timeout: 0 }),
    "OPTION_INVALID",
    /^timeout must be .*, at least 1 ms/,
  ],
  [
    "a signal that is not an AbortSignal",
    () => cache.get("k", anything({ signal: {} })),
    "OPTION_INVALID",
    /^signal must be/,
  ],
  [
    "an option of another method",
    () => cache.expire("k", anything({ ttl: 1 })),
    "OPTION_INVALID",
    /^expire has no/,
  ],
  [
    "a string in place of a key list",
    () => cache.deleteMany("user"),
    "OPTION_INVALID",
    /^deleteMany takes .* not "user"$/,
  ],
  [
    "a key in place of options",
    () => cache.getMany(["a"], anything("b")),
    "OPTION_INVALID",
    /getMany .* "b"$/,
  ],
  ["a missing key list", () => cache.getMany(anything(undefined)), "OPTION_INVALID", /^getMany takes/],
  [
    "an object in place of a pair",
    () => cache.setMany(anything([{ key: "a", value: 1 }])),
    "OPTION_INVALID",
    /^setMany takes .* not an object$/,
  ],
  [
    "a prefix that is a number",
    () => cache.keys(anything({ prefix: 5 })).next(),
    "OPTION_INVALID",
    /^prefix/,
  ],
  [
    "a touch without a ttl",
    () => cache.touch("k", anything(undefined)),
    "TTL_INVALID",
    /^touch requires a ttl/,
  ],
  [
    "an update without a function",
    () => cache.update("k", anything(1)),
    "OPTION_INVALID",
    /of update must be/,
  ],
  [
    "null in place of options",
    () => cache.getOrSet("no", () => 1, anything(null)),
    "OPTION_INVALID",
    /not null$/,
  ],
  [
    "a string in place of bytes",
    () => cache.namespace("b", { serializer: "bytes" }).set("k", anything("text")),
    "FIELD_INVALID",
    /not "text"$/,
  ],
  ["an unpaired surrogate", () => cache.get("\ud800"), "KEY_INVALID", /surrogate/],
])("%s is rejected with a specific error message", async (_what, call, code, message) => {
  await expect(call()).rejects.toMatchObject({ code, message: expect.stringMatching(message) });
});

test("an aborted call ends with the signal's reason, and a late signal changes nothing", async () => {
  const reason = new Error("the user has gone");
  const error = { code: "ABORTED", cause: reason, outcome: "none" };
  await expect(cache.get("k", { signal: AbortSignal.abort(reason) })).rejects.toMatchObject(error);
  await expect(cache.set("a", 1, { signal: AbortSignal.abort(reason) })).rejects.toMatchObject(error);
  expect(await cache.has("a")).toBe(false);
  const controller = new AbortController();
  await cache.set("a", 1, { signal: controller.signal, timeout: "5s" });
  controller.abort();
  expect(await cache.get("a", { timeout: 5 })).toBe(1);
});

test("getOrSet validates its options on both hits and misses", async () => {
  await cache.set("there", 1);
  for (const key of ["there", "missing"]) {
    const wrong = cache.getOrSet(key, () => 1, anything({ tll: 1 }));
    await expect(wrong, key).rejects.toMatchObject({ code: "OPTION_INVALID" });
    const late = cache.getOrSet(key, () => 1, { signal: AbortSignal.abort() });
    await expect(late, key).rejects.toMatchObject({ code: "ABORTED" });
  }
});

test("all getOrSet options except the per-call ones can be set as defaults", async () => {
  const defaults = { ttl: "1h", hardTimeout: "20ms", negativeTtl: "1h", eager: 0.5 } as const;
  const quick = cache.namespace<number>("quick", { defaults });
  const never = (): Promise<never> => new Promise(() => {});
  await expect(quick.getOrSet("k", never)).rejects.toMatchObject({ code: "FACTORY_TIMEOUT" });
  const own = quick.getOrSet("k", never, { hardTimeout: "30ms" });
  await expect(own).rejects.toThrow(/longer than 30 ms/);
  await expect(quick.getOrSetMany(["k"], never)).rejects.toMatchObject({
    cause: { code: "FACTORY_TIMEOUT" },
  });
  await quick.getOrSet("none", () => undefined);
  expect(await quick.getOrSet("none", () => 1)).toBeUndefined();
  for (const wrong of [{ hardTimeout: 0 }, { signal: AbortSignal.abort() }, { eager: 2 }]) {
    const open = (): unknown => cache.namespace("wrong", { defaults: anything(wrong) });
    expect(open, Object.keys(wrong)[0]).toThrow(expect.objectContaining({ code: "OPTION_INVALID" }));
  }
});

test("an option that is undefined leaves the default as it is", async () => {
  await cache.set("k", 1, anything({ ttl: undefined }));
  expect(await ttlMsOf(cache, "k")).toBeGreaterThan(3_500_000);
  const inner = cache.namespace("u", anything({ serializer: undefined, defaults: { ttl: undefined } }));
  await inner.set("k", { a: 1 });
  expect([await ttlMsOf(cache, "u:k"), await cache.get("u:k")]).toEqual([expect.any(Number), { a: 1 }]);
  expect(await ttlMsOf(cache, "u:k")).toBeGreaterThan(3_500_000);
});

test("getOrSet reloads an undecodable value, and reports any thrown value as the cause", async () => {
  await cache.namespace("odd", { serializer: "bytes" }).set("k", Buffer.from("{no JSON"));
  const odd = cache.namespace<string>("odd");
  await expect(odd.get("k")).rejects.toMatchObject({
    code: "VALUE_UNDECODABLE",
    cause: expect.any(SyntaxError),
  });
  expect([await odd.getOrSet("k", () => "made"), await odd.get("k")]).toEqual(["made", "made"]);
  const thrown: unknown = Object.create(null);
  const failing = cache.getOrSet("thrown", () => {
    throw thrown;
  });
  await expect(failing).rejects.toMatchObject({ code: "FACTORY_FAILED", cause: thrown });
});

test("namespaces have their own keys, defaults and serializers", async () => {
  const users = cache.namespace<{ name: string }>("users", { defaults: { jitter: "1h" } });
  const sessions = users.namespace<string>("sessions", {
    defaults: { ttl: 0 },
    serializer: { encode: (text) => Buffer.from(text), decode: (bytes) => bytes.toString() },
  });
  await users.set("1", { name: "Alice" });
  await sessions.set("1", "token");
  expect([await cache.get("users:1"), await cache.has("1")]).toEqual([{ name: "Alice" }, false]);
  expect([await users.get("1"), await sessions.get("1")]).toEqual([{ name: "Alice" }, "token"]);
  const left = await ttlMsOf(cache, "users:1");
  expect(left > 3_500_000 && left <= 7_200_000).toBe(true);
  expect(await ttlMsOf(cache, "users:sessions:1")).toBe(0);
  await users.close();
  expect(await users.has("1")).toBe(true);
  for (const wrong of [() => cache.namespace(""), () => cache.namespace("a", anything({ ttl: 1 }))]) {
    expect(wrong).toThrow(expect.objectContaining({ code: "OPTION_INVALID" }));
  }
});

test("a custom decoder may read other keys, and its error reaches the caller", async () => {
  const odd = cache.namespace<string>("odd", {
    serializer: {
      encode: (text) => Buffer.from(text),
      decode: (bytes) => {
        void cache.get("other").catch(() => {});
        if (bytes.toString() === "bad") throw new TypeError("no such thing");
        return bytes.toString();
      },
    },
  });
  await odd.set("good", "good");
  await odd.set("bad", "bad");
  await expect(odd.get("bad")).rejects.toThrow(new TypeError("no such thing"));
  expect(await odd.get("good")).toBe("good");
});
