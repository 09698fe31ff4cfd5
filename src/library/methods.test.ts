import { beforeAll, describe, expect, test, vi } from "vitest";
import { entryPoints } from "../../tests/support/entry-points.ts";
import { fromNow } from "../engine/keyspace/expiry.ts";
import { Code, operation } from "../engine/keyspace/operation.ts";
import { type Cache, createCache, Embedded } from "../index.ts";
import { createTestCache } from "../testing.ts";
import { settledBatch } from "./encoding/results.ts";
import { queryBackendMethod } from "./query-backend.ts";

const names = Array.from({ length: 600 }, (_, i) => `key ${i}`);

describe.each(entryPoints)("$name", (entryPoint) => {
  const cluster = entryPoint.cluster();
  const caches: Cache[] = [];
  let [a, b]: Cache[] = [];
  beforeAll(async () => {
    caches.push(...(await Promise.all(["a", "b", "c"].map((node) => cluster.open({ node, partitions: 8 })))));
    [a, b] = caches;
  });

  test("setMany, getMany and deleteMany report a result or error per key, across owners", async () => {
    const many = a!.namespace<number>("many");
    const stored = await settledBatch(many.setMany([...names.map((name, i) => [name, i] as const), ["", 1]]));
    expect([stored.size, [...stored.errors.keys()]]).toEqual([600, [""]]);
    const found = await settledBatch(b!.namespace<number>("many").getMany([...names, "none", "\ud800"]));
    expect([...found]).toEqual(names.map((name, i) => [name, i]));
    expect([...found.errors]).toEqual([["\ud800", expect.objectContaining({ code: "KEY_INVALID" })]]);
    // These keys have characters of one to four bytes in UTF-8.
    const long = "ü".repeat(40_000);
    const written = ["ü", "€ 1", "plain", "😀", "plain 2"];
    await a!.namespace<string>("many").setMany(written.map((name) => [name, name]));
    const mixed = await settledBatch(b!.namespace<string>("many").getMany([...written, long]));
    expect([...mixed]).toEqual(written.map((name) => [name, name]));
    expect([...mixed.errors]).toEqual([[long, expect.objectContaining({ code: "KEY_TOO_LONG" })]]);
    await a!.set("many:odd", "no number");
    const bad = b!.namespace("many", {
      serializer: { encode: () => Buffer.alloc(1), decode: () => JSON.parse("{") },
    });
    expect((await settledBatch(bad.getMany(["odd"]))).errors.get("odd")).toBeInstanceOf(SyntaxError);
    const deleted = await many.deleteMany(["key 1", "none"], { timeout: "5s" });
    expect([...deleted]).toEqual([
      ["key 1", true],
      ["none", false],
    ]);
    await expect(many.getMany(names, { signal: AbortSignal.abort() })).rejects.toMatchObject({
      code: "ABORTED",
    });
  });

  test("reads and loads fail with WRONG_TYPE on a Redis hash", async () => {
    const hash = operation(Code.hashSet, [Buffer.from("hash")], {
      pairs: [Buffer.from("f"), Buffer.from("v")],
    });
    const { node } = await cluster.openDirectClient();
    await new Promise((done) => node.execute(hash, done));
    const refused = { code: "WRONG_TYPE" };
    for (const cache of [a!, b!]) {
      await expect(cache.get("hash")).rejects.toMatchObject(refused);
      await expect(cache.entry("hash")).rejects.toMatchObject(refused);
      expect((await settledBatch(cache.getMany(["hash"]))).errors.get("hash")).toMatchObject(refused);
      for (const options of [{}, { tags: ["rows"] }, { tags: ["rows"] }])
        await expect(cache.getOrSet("hash", () => 1, options)).rejects.toMatchObject(refused);
    }
    await a!.set("hash", 5);
    expect(await b!.get("hash")).toBe(5);
  });

  test("keys and entries yield each key of a namespace once, even if names contain glob characters", async () => {
    const some = a!.namespace<string>("some*[x]");
    const keys = [...names.map((name) => `u:${name}`), "ü*", "v:1"];
    await some.setMany(keys.map((key) => [key, key]));
    await a!.set("some thing else", "u:");
    const seen: string[] = [];
    for await (const key of b!.namespace("some*[x]").keys()) seen.push(key);
    expect(seen.sort()).toEqual([...keys].sort());
    const entries: [string, string][] = [];
    for await (const entry of some.entries({ prefix: "u:key 1" })) entries.push(entry);
    const wanted = keys.filter((key) => key.startsWith("u:key 1"));
    expect(entries.sort()).toEqual(wanted.map((key) => [key, key]).sort());
  });

  test("entries yields values that are larger than a page", async () => {
    const large = a!.namespace<string>("large");
    for (let i = 0; i < 4; i++) await large.set(`${i}`, `${i}`.repeat(1_500_000));
    const sizes: number[] = [];
    for await (const [, { length }] of b!.namespace<string>("large").entries()) sizes.push(length);
    expect(sizes).toEqual([1_500_000, 1_500_000, 1_500_000, 1_500_000]);
  });

  test("a conditional set stores only if its condition holds", async () => {
    expect(await a!.set("c", 1, { if: "present" })).toEqual({ stored: false });
    const first = await a!.set("c", 1, { if: "absent", ttl: "1h", tags: ["x", "y"] });
    expect(first).toEqual({ stored: true, version: expect.stringMatching(/^\d{25}$/) });
    expect(await b!.set("c", 2, { if: "absent" })).toEqual({ ...first, stored: false });
    const entry = await b!.entry("c");
    expect(entry).toMatchObject({ value: 1, version: first.version, tags: ["x", "y"], isStale: false });
    expect(entry!.expiresAt! - Date.now()).toBeGreaterThan(3_000_000);
    const second = await b!.set("c", 2, { if: { version: first.version! } });
    expect(second.stored && second.version! > first.version!).toBe(true);
    expect(await a!.set("c", 3, { if: { version: first.version! } })).toEqual({ ...second, stored: false });
    expect([await a!.get("c"), await a!.entry("nothing")]).toEqual([2, undefined]);
    for (const wrong of ["never", { version: "1" }, 5]) {
      const refused = a!.set("c", 1, { if: wrong as "absent" });
      await expect(refused).rejects.toMatchObject({ code: "OPTION_INVALID" });
    }
  });

  test("concurrent updates are all applied, and preserve the TTL and tags", async () => {
    const counts = caches.map((cache) => cache.namespace<{ n: number }>("count"));
    await counts[0]!.set("u", { n: 0 }, { ttl: "1h", tags: ["t"] });
    await Promise.all(
      Array.from({ length: 30 }, (_, i) =>
        counts[i % 3]!.update("u", async (value) => ({ n: value!.n + 1 })),
      ),
    );
    expect(await counts[0]!.entry("u")).toMatchObject({
      value: { n: 30 },
      tags: ["t"],
      expiresAt: expect.any(Number),
    });
    expect(await counts[0]!.update("none", () => undefined)).toBeUndefined();
    let others = 0;
    // Disable the backoff between attempts.
    const chance = vi.spyOn(Math, "random").mockReturnValue(0);
    const never = counts[0]!.update("u", async () => {
      await counts[1]!.set("u", { n: ++others });
      return { n: -1 };
    });
    await expect(never).rejects.toMatchObject({ code: "VERSION_CHANGED" });
    chance.mockRestore();
  });

  test("update preserves an entry's idle timeout, TTL and stale period", async () => {
    const sessions = await createTestCache<number>();
    await sessions.set("s", 0, { idle: "30m", ttl: "12h", stale: "1h" });
    for (let n = 1; n <= 30; n++) {
      sessions.advance("20m");
      expect(await sessions.update("s", (value) => value! + 1)).toBe(n);
    }
    sessions.advance("31m");
    expect([await sessions.get("s"), await sessions.entry("s")]).toEqual([
      undefined,
      expect.objectContaining({ value: 30, isStale: true }),
    ]);
    await sessions.set("s", 0, { idle: "30m", ttl: "1h" });
    for (const left of [true, true, false]) {
      sessions.advance("20m");
      expect((await sessions.update("s", (value) => value)) !== undefined).toBe(left);
    }
    await sessions.close();
  });

  test.each([1, -1])("a sum beyond 2^53 is never returned rounded (sign %i)", async (sign) => {
    for (const [i, cache] of caches.entries()) {
      const key = `huge:${sign}:${i}`;
      await cache.set(key, sign * Number.MAX_SAFE_INTEGER);
      await expect(cache.increment(key, sign * 2)).rejects.toMatchObject({
        code: "FIELD_INVALID",
        outcome: "unknown",
        message: expect.stringContaining("9007199254740993"),
      });
      expect(await cache.increment(key, sign * -2)).toBe(sign * Number.MAX_SAFE_INTEGER);
    }
  });

  test("concurrent increments add up, and the TTL runs from the first one", async () => {
    const sums = await Promise.all(caches.map((cache) => cache.increment("hits", 2, { ttl: "1h" })));
    expect(sums.sort()).toEqual([2, 4, 6]);
    const before = (await a!.entry("hits"))!.expiresAt!;
    expect(await a!.increment("hits", -7, { ttl: "5h" })).toBe(-1);
    expect(Math.abs((await a!.entry("hits"))!.expiresAt! - before)).toBeLessThan(60_000);
    expect(await a!.get("hits")).toBe(-1);
    await a!.set("text", "x");
    await expect(a!.increment("text")).rejects.toMatchObject({ code: "FIELD_INVALID" });
    await expect(a!.increment("text", 0.5)).rejects.toMatchObject({ code: "FIELD_INVALID" });
  });

  test("every write method applies the tags and stale period from its options or the defaults", async () => {
    const tagged = a!.namespace<unknown>("every way", {
      defaults: { ttl: "1h", stale: "1h", tags: ["default"] },
    });
    const ways: Record<string, (key: string, options?: { tags: string[] }) => Promise<unknown>> = {
      set: (key, options) => tagged.set(key, 1, options),
      "set if absent": (key, options) => tagged.set(key, 1, { ...options, if: "absent" }),
      setMany: (key, options) => tagged.setMany([[key, 1]], options),
      compareAndSet: (key, options) => tagged.compareAndSet(key, undefined, 1, options),
      "compareAndSet on an existing entry": async (key, options) => {
        await tagged.set(key, 0, { tags: ["other"] });
        return await tagged.compareAndSet(key, 0, 1, options);
      },
      update: (key, options) => tagged.update(key, () => 1, options),
      increment: (key, options) => tagged.increment(key, 1, options),
      getOrSet: (key, options) => tagged.getOrSet(key, () => 1, options),
      getOrSetMany: (key, options) => tagged.getOrSetMany([key], () => [[key, 1]], options),
    };
    for (const [name, store] of Object.entries(ways)) {
      await store(name);
      await store(`${name}, tagged`, { tags: ["own"] });
      const entries = await Promise.all([name, `${name}, tagged`].map((key) => tagged.entry(key)));
      expect(
        entries.map((entry) => [entry?.value, entry?.tags]),
        name,
      ).toEqual([
        [1, ["default"]],
        [1, ["default", "own"]],
      ]);
      await tagged.expire(name);
      expect(await tagged.entry(name), name).toMatchObject({ value: 1, isStale: true });
    }
    await b!.invalidateTag("own");
    expect((await tagged.getMany(Object.keys(ways).map((name) => `${name}, tagged`))).size).toBe(0);
  });

  test("touch sets a new TTL, and expire makes the entry stale", async () => {
    await a!.set("t", 1, { stale: "1h" });
    expect([await b!.touch("t", "2h"), await b!.touch("nothing", 1)]).toEqual([true, false]);
    expect((await a!.entry("t"))!.expiresAt! - Date.now()).toBeGreaterThan(7_000_000);
    expect([await b!.touch("t", 0), (await a!.entry("t"))!.expiresAt]).toEqual([true, undefined]);
    expect([await a!.expire("t"), await a!.get("t"), await a!.expire("t")]).toEqual([true, undefined, false]);
    expect(await a!.entry("t")).toMatchObject({ value: 1, isStale: true });
  });

  test("a lock has one holder at a time, and each later holder gets a greater token", async () => {
    const first = (await a!.lock("job", { ttl: "1m" }))!;
    expect(await b!.lock("job", { ttl: "1m" })).toBeUndefined();
    const waiting = b!.lock("job", { ttl: "1m", wait: "1m" });
    expect([await first.renew(), await first.renew("2m"), await first.release()]).toEqual([true, true, true]);
    const second = (await waiting)!;
    expect(second.token > first.token).toBe(true);
    expect([await first.release(), await first.renew()]).toEqual([false, false]);
    // Simulates a renewal whose response was lost: the version changes without the holder's knowledge.
    const touch = operation(Code.expire, [Buffer.from("lock:job")], { expiry: fromNow(300_000) });
    const { handle } = Object(a)[queryBackendMethod](Infinity).host;
    await new Promise((resolve) => handle.execute(touch, resolve));
    expect(await second.release()).toBe(true);
    expect(await a!.has("lock:job")).toBe(false);
  });

  test("a holder whose lock was lost with its owner node can't release the next holder's lock", async () => {
    const coordination = new Embedded();
    const open = (node: string): Promise<Cache> =>
      createCache({ coordination, node, partitions: 8, backups: 0 });
    const [here, there] = (await Promise.all([open("here"), open("there")])) as [Cache, Cache];
    await here.node.ring.waitForNodes(2);
    await here.node.ring.waitForPartitions();
    const name = names.find((each) => here.node.ring.nodeFor(`lock:${each}`) === "there")!;
    const lost = (await here.lock(name, { ttl: "1h" }))!;
    await there.node.close();
    const next = (await here.lock(name, { ttl: "1h", wait: "1m" }))!;
    expect([next.token > lost.token, await lost.release(), await next.renew()]).toEqual([true, false, true]);
    await here.close();
    await there.close();
  });

  test("all waiters for a lock acquire it, one at a time", async () => {
    let holders = 0;
    const use = async (_: unknown, i: number): Promise<boolean> => {
      await using lease = await (i % 2 === 0 ? a! : b!).lock("many", { ttl: "1m", wait: "1m" });
      expect([lease !== undefined, ++holders]).toEqual([true, 1]);
      await a!.has("many");
      holders--;
      return true;
    };
    await Promise.all(Array.from({ length: 30 }, use));
  });

  test("unawaited calls take effect in order, even while a value is being compressed", async () => {
    const packed = a!.namespace<string>("order", { compress: { aboveBytes: 100 } });
    const long = "long ".repeat(20_000);
    const done = [packed.set("k", long), packed.set("k", "short"), packed.get("k"), packed.set("k", long)];
    done.push(packed.get("k"), packed.delete("k") as Promise<never>, packed.get("k"));
    expect(await Promise.all(done)).toEqual([
      undefined,
      undefined,
      "short",
      undefined,
      long,
      true,
      undefined,
    ]);
  });

  test("a read through a namespace without compression waits for a value that is being compressed", async () => {
    const [packed, plain] = [a!.namespace("views", { compress: { aboveBytes: 100 } }), a!.namespace("views")];
    const long = "long ".repeat(100);
    for (const key of "abcdefghijkl") {
      await plain.set(key, "old");
      const calls = [packed.set(key, long), plain.get(key), plain.getOrSet(key, () => "loaded")];
      expect(await Promise.all(calls)).toEqual([undefined, long, long]);
    }
  });

  test.each(["invalidateTag", "clear", "clear of the whole cache"])(
    "%s removes earlier values that are still being compressed, and keeps later ones",
    async (method) => {
      const packed = a!.namespace<string>("packed", { compress: { aboveBytes: 100 } });
      const long = "long ".repeat(20_000);
      const tags = ["packed"];
      const invalidate = () =>
        method === "invalidateTag" ? a!.invalidateTag(tags) : (method === "clear" ? packed : a!).clear();
      await Promise.all([
        packed.set("earlier", long, { tags }),
        invalidate(),
        packed.set("later", long, { tags }),
      ]);
      expect([await packed.has("earlier"), await packed.has("later")]).toEqual([false, true]);
      await Promise.all([packed.set("queued", long), packed.set("queued", "short", { tags }), invalidate()]);
      expect(await packed.has("queued")).toBe(false);
    },
  );

  test("the JSON and structured serializers read each other's values, and any reader can read compressed ones", async () => {
    const value = {
      map: new Map([[1, new Set(["a"])]]),
      date: new Date(5),
      big: 2n ** 70n,
      bytes: Uint8Array.of(1, 2),
    };
    const structured = a!.namespace<typeof value>("s", { serializer: "structured" });
    await structured.set("1", value);
    expect([await structured.get("1"), await b!.get("s:1")]).toEqual([value, value]);
    await b!.set("s:2", { plain: true });
    expect(await structured.get("2")).toEqual({ plain: true });
    const text = "so much of the same ".repeat(5_000);
    const packed = a!.namespace<unknown>("p", { compress: { aboveBytes: 1_000 } });
    await packed.set("1", text);
    await packed.set("2", "short");
    expect([await b!.get("p:1"), await packed.get("1"), await packed.get("2")]).toEqual([
      text,
      text,
      "short",
    ]);
    expect([...(await packed.getMany(["1", "2"])).values()]).toEqual([text, "short"]);
    expect((await packed.entry("1"))!.value).toBe(text);
    const both = packed.namespace<typeof value>("b", {
      serializer: "structured",
      compress: { aboveBytes: 0 },
    });
    await both.set("1", { ...value, bytes: new Uint8Array(5_000) });
    expect((await both.get("1"))?.bytes).toHaveLength(5_000);
    await expect(a!.set("pattern", /a/)).rejects.toMatchObject({ code: "FIELD_INVALID" });
    await expect(structured.set("f", { f() {} } as never)).rejects.toMatchObject({ code: "FIELD_INVALID" });
    expect(() => a!.namespace("x", { serializer: "yaml" as "json" })).toThrow(
      /^serializer must be one of json/,
    );
    expect(() => a!.namespace("x", { compress: {} as { aboveBytes: 1 } })).toThrow(/aboveBytes/);
  });

  test("a returned value shares no bytes with the stored entry", async () => {
    for (const serializer of ["structured", "bytes"] as const) {
      const cache = a!.namespace<Uint8Array>(`own-${serializer}`, { serializer });
      for (let i = 0; i < 16; i++) {
        await cache.set(`${i}`, new Uint8Array(300).fill(1));
        const value = (await cache.get(`${i}`))!;
        await cache.set(`${i}`, new Uint8Array(300).fill(2));
        expect(value).toEqual(value.slice().fill(1));
        (await cache.get(`${i}`))!.fill(3);
        expect((await cache.get(`${i}`))![0]).toBe(2);
      }
    }
  });
});
