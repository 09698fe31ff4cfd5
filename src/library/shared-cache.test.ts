/** What only `sharedCache` does. For the behaviour that it shares with `createCache`, see the users of `entry-points.ts`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SpanKind, trace } from "@opentelemetry/api";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { aliasedFolder } from "../../tests/support/entry-points.ts";
import { RecordedSpans } from "../../tests/support/recorded-spans.ts";
import { until } from "../../tests/support/recorder.ts";
import { type Cache, createCache, Embedded, type SharedCacheOptions, sharedCache } from "../index.ts";

const folder = aliasedFolder();
afterAll(() => folder.remove());

function open<V>(platform: string, options: Partial<SharedCacheOptions<V>> = {}): Cache<V> {
  const cache = sharedCache<V>({ coordination: folder.next(), platform, partitions: 4, ...options });
  onTestFinished(() => cache.close());
  return cache;
}

async function near(cache: Cache, key: string): Promise<void> {
  await until(
    async () => (await cache.get(key)) !== undefined && cache.peek(key) !== undefined,
    `${key} is near`,
  );
}

/** The sum of a metric's samples. */
async function metric(cache: Cache, name: string): Promise<number> {
  const lines = (await cache.metrics()).split("\n").filter((line) => line.startsWith(name));
  return lines.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}

describe("options", () => {
  test.each([
    [undefined, "needs coordination"],
    [{}, "needs coordination"],
    [{ coordination: undefined }, "is undefined: its environment variable"],
    [{ coordination: "" }, "is empty: its environment variable"],
    ["postgres://user:secret@db/app", /takes an object such as .*, not a string$/],
    [{ coordination: "./unused", onOwn() {} }, "use createCache for hooks"],
    [{ coordination: "./unused", join: "background" }, "remove join"],
    [{ coordination: "./unused", maxMemory: "lots" }, "maxMemory must be"],
    [{ coordination: "./unused", near: true }, "near"],
    [{ coordination: "./unused", defaults: { ttl: "soon" } }, "ttl"],
  ])("%j throws at once", (options, message) => {
    expect(() => sharedCache(options as never)).toThrow(message);
  });

  test("the node is inaccessible, even if it runs on this thread", async () => {
    const cache = sharedCache({ coordination: new Embedded() });
    await cache.set("key", 1);
    const refusal = { code: "NODE_INACCESSIBLE", message: expect.stringContaining("createCache") };
    for (const view of [cache, cache.namespace("a")])
      expect(() => view.node).toThrow(expect.objectContaining(refusal));
    await cache.close();
  });

  test("later calls share the node, with their own defaults and serializer, and the last one closes it", async () => {
    const coordination = folder.next();
    const first = open("reloaded", { coordination, maxMemory: "8mb" });
    const second = open<string>("reloaded", { coordination, serializer: "string", defaults: { ttl: "1h" } });
    const third = open("reloaded", { coordination, maxMemory: 2 ** 23, backups: 1, redis: false });
    await second.set("key", "17");
    expect(await first.entry("key")).toMatchObject({ value: 17, expiresAt: expect.any(Number) });
    await Promise.all([first.close(), first.close(), second.close()]);
    expect((await third.status()).members).toHaveLength(1);
    await third.close();
    for (const call of [third.get("key"), third.set("key", 1), third.status(), third.metrics()])
      await expect(call).rejects.toMatchObject({ code: "CLOSED" });
    expect(await open("reloaded", { coordination }).get("key")).toBeUndefined();
  });

  test.each([
    { data: { dir: "./unused" } },
    { maxMemory: "8mb" },
    { role: "client" },
    { redis: true },
    { log: console },
  ] as const)(
    "a later call that adds an option of the node throws, and doesn't keep the node open (%#)",
    async (added) => {
      const coordination = folder.next();
      const first = open("conflict", { coordination });
      const message = expect.stringContaining(`can't change ${Object.keys(added)}:`);
      expect(() => open("conflict", { coordination, ...added })).toThrow(
        expect.objectContaining({ code: "OPTION_INVALID", message }),
      );
      await first.close();
      await expect(first.get("key")).rejects.toMatchObject({ code: "CLOSED" });
    },
  );

  test("a cache that is closed before its first use never joins", async () => {
    const cache = open("unused");
    await cache.close();
    for (const call of [cache.get("key"), cache.whenJoined()])
      await expect(call).rejects.toMatchObject({ code: "CLOSED" });
  });
});

describe("the near cache", () => {
  let one: Cache;
  let two: Cache;
  beforeAll(async () => {
    one = sharedCache({ coordination: folder.next(), platform: "near", partitions: 4 });
    two = sharedCache({ coordination: folder.next(), platform: "near", partitions: 4 });
    await one.whenJoined();
    await two.bindToProcess({ reportReady: false });
  });
  afterAll(() => Promise.all([one.close(), two.close()]));

  test("answers repeated reads without the node, and counts them", async () => {
    const users = two.namespace("users");
    await one.set("users:1", { name: "Ada" });
    // On a busy machine a lease may lapse for a moment, so this and similar checks are repeated.
    const attempt = async (): Promise<number[]> => {
      await near(users, "1");
      const before = await metric(two, "ringcache_near_hits_total");
      let answered = 0;
      for (let i = 0; i < 50; i++)
        for (const read of [users.get("1"), users.getOrSet("1", () => "factory")])
          void read.then(() => answered++);
      // Too early for a message from the other thread.
      await null;
      return [answered, (await metric(two, "ringcache_near_hits_total")) - before];
    };
    await expect.poll(attempt).toEqual([100, 100]);
    expect(await metric(two, 'ringcache_namespace_near_hits_total{namespace="users"}')).toBeGreaterThan(100);
  });

  test.each([
    ["json", { list: [1, "ü"] }, (value: { list: unknown[] }) => value.list.pop()],
    ["json", { list: [1] }, (value: { list: unknown[] }) => value.list.pop()],
    ["structured", new Map([[1, 2]]), (value: Map<number, number>) => value.clear()],
    ["bytes", Buffer.of(1, 2), (value: Buffer) => value.fill(0)],
    [
      { encode: (value: Buffer) => value, decode: (bytes: Buffer) => bytes },
      Buffer.of(1),
      (value: Buffer) => value.fill(0),
    ],
  ] as const)("gives each caller a value of its own (%#)", async (serializer, value, change) => {
    const cache = two.namespace<never>("own", { serializer: serializer as never });
    await cache.set("key", value as never);
    await near(cache, "key");
    for (let read = 0; read < 3; read++) {
      const found = await cache.get("key");
      expect(found).toEqual(value);
      change(found!);
    }
  });

  test.each<[string, (cache: Cache) => Promise<unknown>]>([
    ["set", (cache) => cache.set("key", "new")],
    ["delete", (cache) => cache.delete("key")],
    ["pull", (cache) => cache.pull("key")],
    ["clear", (cache) => cache.clear()],
    ["invalidateTag", (cache) => cache.invalidateTag("tag")],
  ])("doesn't overtake this process's unawaited %s", async (name, write) => {
    const cache = two.namespace(name);
    await cache.set("key", "old", { tags: ["tag"] });
    await near(cache, "key");
    const [, found] = await Promise.all([write(cache), cache.get("key")]);
    expect(found).toBe(name === "set" ? "new" : undefined);
  });

  test("stops caching a key that is always invalidated unread, but no other key, and then tries again", async () => {
    await one.set("stable", 1);
    await near(two, "stable");
    const isCached = async (key: string): Promise<boolean> =>
      (await two.get(key)) !== undefined && two.peek(key) !== undefined;
    await one.set("counter", 0);
    await near(two, "counter");
    await until(async () => {
      for (let i = 0; i < 10; i++) await one.set("counter", i).then(() => two.get("counter"));
      return !(await isCached("counter"));
    }, "the counter bypasses the near cache");
    await expect.poll(() => isCached("stable")).toBe(true);
    await near(two, "counter");
  });

  test("is limited to 32 MiB", async () => {
    const large = "x".repeat(1024 * 1024);
    const names = Array.from({ length: 40 }, (_, i) => `large ${i}`);
    for (const name of names) await one.set(name, large);
    await two.getMany(names);
    expect(names.filter((name) => two.peek(name) !== undefined).length).toBeLessThan(32);
    await one.deleteMany(names);
  });

  test("shares frozen values if it is configured, and is absent with false", async () => {
    const [frozen, none] = [{ maxMemory: "1mb", frozen: true }, false as const].map((option) =>
      open("near", { role: "client", near: option }),
    );
    await one.set("shared", { a: 1 });
    await near(frozen!, "shared");
    const distinct = async () => new Set([await frozen!.get("shared"), await frozen!.get("shared")]).size;
    await expect.poll(distinct).toBe(1);
    expect(Object.isFrozen(await frozen!.get("shared"))).toBe(true);
    for (let read = 0; read < 3; read++)
      expect([await none!.get("shared"), none!.peek("shared")]).toEqual([{ a: 1 }, undefined]);
  });

  test("of a process that has left doesn't delay writes", async () => {
    const names = Array.from({ length: 16 }, (_, i) => `released ${i}`);
    const leaver = open("near", { role: "client" });
    await one.setMany(names.map((name) => [name, 1]));
    for (const name of names) await near(leaver, name);
    const lost = async (): Promise<number> => {
      const counts = await Promise.all(
        [one, two].map((cache) => metric(cache, "ringcache_near_lost_readers_total")),
      );
      return counts[0]! + counts[1]!;
    };
    const before = await lost();
    await leaver.close();
    await one.deleteMany(names);
    expect(await lost()).toBe(before);
  });
});

test("near-cache hits keep an entry from being evicted", async () => {
  const cache = open("evicting", { maxMemory: "4mb", partitions: 1 });
  const filler = "x".repeat(10_000);
  await cache.setMany([
    ["popular", filler],
    ["unpopular", filler],
  ]);
  for (const key of ["popular", "unpopular"]) await cache.get(key);
  await near(cache, "popular");
  // Asking for the metrics also reports the hit.
  for (let round = 0; (await metric(cache, "ringcache_evict")) < 1_000; round++)
    await cache.setMany(Array.from({ length: 50 }, (_, i) => [`${round} ${i}`, filler]));
  expect([await cache.has("popular"), await cache.has("unpopular")]).toEqual([true, false]);
});

test("calls of any size and number take effect in order", async () => {
  const cache = open<string>("order", { serializer: "string" });
  await cache.whenJoined();
  const values = [1, 70_000, 2, 16 * 1024 * 1024, 65_500, 3].map((length) => "v".repeat(length));
  const reads = values.map((value) => Promise.all([cache.set("key", value), cache.get("key")]));
  expect((await Promise.all(reads)).map(([, found]) => found!.length)).toEqual(
    values.map(({ length }) => length),
  );
  const counts = await Promise.all(Array.from({ length: 20_000 }, () => cache.increment("count")));
  expect(counts.every((count, i) => count === i + 1)).toBe(true);
});

test("requests beyond their share of the free memory fail with OVERLOADED, and are not executed", async () => {
  const cache = open<Uint8Array>("bounded", { serializer: "bytes", maxMemory: "256mb" });
  await cache.whenJoined();
  // This much free memory admits 15 of the values.
  const container = vi.spyOn(process, "constrainedMemory");
  container.mockImplementation(() => process.memoryUsage.rss() + 928 * 1024 * 1024);
  onTestFinished(() => container.mockRestore());
  const value = Buffer.alloc(16 * 1024 * 1024);
  const writes = Array.from({ length: 16 }, (_, i) => cache.set(i < 15 ? "key" : "refused", value));
  await expect(writes.pop()).rejects.toMatchObject({ code: "OVERLOADED", outcome: "none" });
  await Promise.all(writes);
  expect(await cache.has("refused")).toBe(false);
});

test.each<[string, (cache: Cache) => Promise<void>]>([
  ["clear", (cache) => cache.clear()],
  ["invalidateTag", (cache) => cache.invalidateTag("tag")],
])("%s keeps its place among the calls that wait for the join", async (name, invalidate) => {
  const keys = Array.from({ length: 8 }, (_, i) => `key ${i}`);
  const member = open(name);
  const background = await createCache({
    coordination: folder.next(),
    platform: name,
    role: "client",
    join: "background",
  });
  onTestFinished(() => background.close());
  for (const cache of [background, open(name, { role: "client" })]) {
    const write = (prefix: string) => keys.map((key) => cache.set(prefix + key, 1, { tags: ["tag"] }));
    await Promise.all([...write("before "), invalidate(cache), ...write("after "), member.whenJoined()]);
    const found = await member.getMany(
      ["before ", "after "].flatMap((prefix) => keys.map((key) => prefix + key)),
    );
    expect([...found.keys()]).toEqual(keys.map((key) => `after ${key}`));
  }
});

test("a node with a data folder stops using its near cache when it withdraws", async () => {
  const options = { platform: "withdrawing", partitions: 4, near: { maxMemory: "1mb" } };
  const dir = mkdtempSync(join(tmpdir(), "ringcache-data-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const other = open(options.platform, { data: { dir: join(dir, "other") } });
  await other.set("key", "old");
  const cache = await createCache({
    ...options,
    coordination: folder.next(),
    data: { dir: join(dir, "own") },
  });
  onTestFinished(() => cache.close());
  await cache.node.whenReady();
  await near(cache, "key");
  const drained = cache.node.drain();
  expect(cache.peek("key")).toBeUndefined();
  await drained;
});

test("a refused join reaches the caller with its code", async () => {
  const warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warnings.mockRestore());
  await open("refusing").whenJoined();
  const cache = open("refusing", { partitions: 5 });
  for (const call of [() => cache.whenJoined(), () => cache.get("key")])
    await expect(call()).rejects.toMatchObject({ name: "RingcacheError", code: "PARTITIONS_MISMATCH" });
  await expect
    .poll(() => warnings.mock.calls[0]?.[1])
    .toEqual({ type: "RingcacheWarning", code: "PARTITIONS_MISMATCH" });
});

test("a write is traced from the caller's span to the owner and its replication", async () => {
  const exporter = new RecordedSpans();
  onTestFinished(() => exporter.end());
  const [owner, replica] = ["a", "b"].map((node) => open("traced", { node, partitions: 1 })) as [
    Cache,
    Cache,
  ];
  const client = open("traced", { node: "c", role: "client" });
  await owner.whenJoined();
  await Promise.all([replica.bindToProcess({ reportReady: false }), client.whenJoined()]);
  const request = await trace.getTracer("app").startActiveSpan("request", async (span) => {
    await client.set("secret", 1);
    return span.spanContext();
  });
  await expect.poll(() => exporter.getFinishedSpans()).toHaveLength(3);
  const [sent, served, replicated] = [SpanKind.CLIENT, SpanKind.SERVER, SpanKind.INTERNAL].map(
    (kind) => exporter.getFinishedSpans().find((span) => span.kind === kind)!,
  );
  expect([sent, served, replicated].map((span) => [span!.name, span!.parentSpanContext?.spanId])).toEqual([
    ["SET traced", request.spanId],
    ["SET traced", sent!.spanContext().spanId],
    ["replicate", served!.spanContext().spanId],
  ]);
  expect(sent!.attributes).toMatchObject({
    "ringcache.node": "c",
    "ringcache.route": "routed",
    "ringcache.outcome": "stored",
  });
  expect(served!.attributes).toMatchObject({ "ringcache.origin": "c", "ringcache.partition": 0 });
});
