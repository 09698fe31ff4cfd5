/** Serializers, counters, locks and refreshes in combination, through a member and a client. */

import { beforeAll, describe, expect, test, vi } from "vitest";
import { entryPoints } from "../../tests/support/entry-points.ts";
import type { Cache, ErrorHandler } from "../index.ts";
import { createTestCache } from "../testing.ts";
import { settledBatch } from "./encoding/results.ts";
import { encodeJson } from "./encoding/serializers.ts";

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found.sort();
}

const fail = (): never => {
  throw new Error("no database");
};

describe.each(entryPoints)("$name", (entryPoint) => {
  const cluster = entryPoint.cluster();
  let member: Cache;
  let client: Cache;
  beforeAll(async () => {
    member = await cluster.open({ partitions: 4 });
    client = await cluster.open({ role: "client", near: { maxMemory: "1mb" } });
  });

  test("every read of plain text as JSON names the key and the serializer that fits", async () => {
    const text = member.namespace("text", { serializer: "string" });
    await text.set("user:1", "\uFEFFAlice ✓");
    const error = {
      code: "VALUE_UNDECODABLE",
      message: expect.stringMatching(/user:1.*serializer: "string"/),
    };
    for (const cache of [member.namespace("text"), client.namespace("text")]) {
      await expect(cache.get("user:1")).rejects.toMatchObject(error);
      await expect(cache.entry("user:1")).rejects.toMatchObject(error);
      await expect(cache.update("user:1", () => 1)).rejects.toMatchObject(error);
      await expect(all(cache.entries())).rejects.toMatchObject(error);
      expect((await settledBatch(cache.getMany(["user:1"]))).errors.get("user:1")).toMatchObject(error);
    }
    expect(await text.get("user:1")).toBe("\uFEFFAlice ✓");
    for (const value of [1, "\ud800"])
      await expect(text.set("k", value)).rejects.toThrow(/well-formed strings/);
    await member.namespace("text", { serializer: "bytes" }).set("binary", Buffer.of(0xff));
    await expect(text.get("binary")).rejects.toThrow(/serializer: "bytes"/);
  });

  test.each([{ serializer: "structured" }, { compress: { aboveBytes: 0 } }] as const)(
    "set, increment and compareAndSet work on one number with %j",
    async (options) => {
      const cache = client.namespace("counters", options);
      await cache.set("n", 1e14, { ttl: "1h", tags: ["t"] });
      await Promise.all(Array.from({ length: 100 }, (_, i) => cache.increment("n", 1, { ttl: i % 2 })));
      expect(await cache.entry("n")).toMatchObject({
        value: 1e14 + 100,
        tags: ["t"],
        expiresAt: expect.any(Number),
      });
      expect(await cache.compareAndSet("n", 1e14, 0)).toBe(false);
      expect(await cache.compareAndSet("n", 1e14 + 100, "x".repeat(50))).toBe(true);
      await expect(cache.increment("n")).rejects.toThrow('the value of "n" isn\'t a whole number');
    },
  );

  test("compareAndSet matches large bytes that were stored below feature level 10", async () => {
    const [image, next] = [Buffer.alloc(2_000, 7), Buffer.alloc(2_000, 8)];
    await member.namespace("images", { serializer: "bytes" }).set("logo", encodeJson(image, undefined, true));
    const images = member.namespace("images");
    expect(await images.compareAndSet("logo", next, image)).toBe(false);
    expect(await images.compareAndSet("logo", await images.get("logo"), next)).toBe(true);
  });

  test("iteration omits locks, cached misses and stale entries, but not entries named like locks", async () => {
    const cache = client.namespace("listed");
    await cache.lock("job", { ttl: "1h" });
    await cache.namespace("inner").lock("job", { ttl: "1h" });
    await cache.getOrSet("missing", () => undefined, { negativeTtl: "1h" });
    await cache.set("stale", 1, { stale: "1h" });
    await cache.expire("stale");
    await cache.set("lock:other", 1);
    expect([await all(cache.keys()), await all(cache.entries())]).toEqual([
      ["lock:other"],
      [["lock:other", 1]],
    ]);
  });

  test("loading the same key is recursion only within one cluster", async () => {
    const other = await createTestCache();
    expect(await member.getOrSet("tiered", () => other.getOrSet("tiered", () => 1))).toBe(1);
    await expect(member.getOrSet("loop", () => client.getOrSet("loop", () => 1))).rejects.toThrow(
      /its own key/,
    );
    await other.close();
  });

  test("pull gives the value to one caller, and removes a stale one", async () => {
    const cache = client.namespace("pulled", { serializer: "structured", compress: { aboveBytes: 0 } });
    const value = new Set(["x".repeat(100)]);
    await cache.set("k", value);
    expect(await Promise.all([cache.pull("k"), cache.pull("k")])).toEqual([value, undefined]);
    await cache.set("k", 1, { stale: "1h" });
    await cache.expire("k");
    expect([await cache.pull("k"), await cache.entry("k")]).toEqual([undefined, undefined]);
  });

  test("a list of tags is validated as a whole, and may be empty or long", async () => {
    await client.set("tagged", 1, { tags: ["tag 299"] });
    await expect(client.invalidateTag(["tag 299", ""])).rejects.toMatchObject({ code: "OPTION_INVALID" });
    await client.invalidateTag([]);
    expect(await client.get("tagged")).toBe(1);
    await client.invalidateTag(Array.from({ length: 300 }, (_, i) => `tag ${i}`));
    expect(await client.get("tagged")).toBeUndefined();
  });

  test("forceFresh replaces a fresh value, supersedes an earlier load and yields to a later write", async () => {
    const force = (factory: () => unknown) =>
      client.getOrSet("forced", factory, { forceFresh: true, revalidate: "background" });
    await member.getOrSet("forced", () => 1);
    expect(await client.get("forced")).toBe(1);
    expect(await force(async () => Number(await member.get("forced")) + 1)).toBe(2);
    await expect(force(fail)).rejects.toMatchObject({ code: "FACTORY_FAILED" });
    expect(await client.get("forced")).toBe(2);
    await force(() => member.set("forced", "written").then(() => "outdated"));
    expect(await client.get("forced")).toBe("written");
    await force(() => undefined);
    expect(await client.has("forced")).toBe(false);

    let finish: ((value: string) => void) | undefined;
    const earlier = member.getOrSet("forced", () => new Promise((resolve) => (finish = resolve)));
    await expect.poll(() => finish).toBeDefined();
    expect(await force(() => "new")).toBe("new");
    finish!("old");
    expect([await earlier, await client.get("forced")]).toEqual(["old", "new"]);
  });

  test("a getOrSet that replaces an undecodable value counts as one miss", async () => {
    await member.namespace("counted", { serializer: "string" }).set("text", "Alice");
    expect(await member.namespace("counted").getOrSet("text", () => 1)).toBe(1);
    const metrics = await member.metrics();
    expect(metrics).toContain('ringcache_namespace_reads_total{namespace="counted",outcome="hit"} 0\n');
    expect(metrics).toContain('ringcache_namespace_reads_total{namespace="counted",outcome="miss"} 1\n');
  });

  test("onError gets each hidden failure once, no visible one, and cannot fail a load", async () => {
    const onError = vi.fn<ErrorHandler>(async () => fail());
    const cache = client.namespace("errors", { defaults: { onError, stale: "1h" } });
    await expect(cache.getOrSet("visible", fail)).rejects.toThrow(/no database/);
    for (const revalidate of ["background", "wait"] as const) {
      await cache.set(revalidate, 1);
      await cache.expire(revalidate);
      expect(await cache.getOrSet(revalidate, fail, { revalidate })).toBe(1);
    }
    expect(await cache.getOrSet("pattern", () => /a/)).toEqual(/a/);
    await member.namespace("errors", { serializer: "string" }).set("text", "Alice");
    expect((await cache.getOrSetMany(["text"], () => [["text", 1]])).get("text")).toBe(1);
    expect(onError.mock.calls).toMatchObject([
      [{ code: "FACTORY_FAILED" }, { key: "background", namespace: "errors", reason: "factory" }],
      [{ code: "FACTORY_FAILED" }, { key: "wait", reason: "factory" }],
      [{ code: "FIELD_INVALID" }, { key: "pattern", reason: "store" }],
      [{ code: "VALUE_UNDECODABLE" }, { key: "text", reason: "decode" }],
    ]);
  });

  test.each([{}, { compress: { aboveBytes: 0 } }])(
    "a buffer can be reused after a call, with %j",
    async (options) => {
      const scratch = Buffer.alloc(100);
      const serializer = {
        encode: (value: number) => scratch.fill(value),
        decode: (bytes: Buffer) => bytes[0]!,
      };
      const cache = client.namespace<number>("reused", { ...options, serializer });
      await cache.clear();
      await cache.getOrSetMany(["a", "b"], ({ keys }) => keys.map((key) => [key, key === "a" ? 1 : 2]));
      await Promise.all([cache.set("c", 3), cache.set("d", 4)]);
      const raw = client.namespace<Uint8Array>("reused", { ...options, serializer: "bytes" });
      await Promise.all([raw.set("e", scratch.fill(5)), raw.set("f", scratch.fill(6))]);
      expect([...(await cache.getMany([..."abcdef"])).values()]).toEqual([1, 2, 3, 4, 5, 6]);
      expect([await cache.compareAndSet("a", 7, 1), await cache.compareAndSet("a", 1, 7)]).toEqual([
        false,
        true,
      ]);
    },
  );

  test.each<[string, (cache: Cache) => Promise<unknown>]>([
    ["expire", (cache) => cache.expire("k")],
    ["delete", (cache) => cache.delete("k")],
    ["pull", (cache) => cache.pull("k")],
    ["an expired tag", (cache) => cache.invalidateTag("missing", { mode: "expire" })],
  ])("%s removes a cached miss", async (name, end) => {
    const defaults = { negativeTtl: "1h", stale: "1h", tags: ["missing"] } as const;
    const cache = client.namespace(`miss and ${name}`, { defaults });
    await cache.getOrSet("k", () => undefined);
    expect(await cache.getOrSet("k", () => "early")).toBeUndefined();
    expect(await end(cache)).toBeFalsy();
    expect(await cache.getOrSet("k", () => "created")).toBe("created");
  });

  test.each([
    ["numeric keys", new Map([[1, "Alice"]])],
    ["rows", [{ id: "1", name: "Alice" }]],
  ])("a batch factory that returns %s fails instead of caching misses", async (name, rows) => {
    const cache = client.namespace(name, { defaults: { negativeTtl: "1h" } });
    const { errors } = await settledBatch(cache.getOrSetMany(["1"], () => rows as never));
    expect(errors.get("1")).toMatchObject({
      code: "FACTORY_FAILED",
      message: expect.stringContaining("string keys"),
    });
    expect(await cache.getOrSet("1", () => "Alice")).toBe("Alice");
  });
});
