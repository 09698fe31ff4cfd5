/** A cache's hooks load and save the entries of their partitions. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { BackupWriter } from "../../../src/disk/backup-file.ts";
import {
  type Cache,
  type CreateCacheOptions,
  createCache,
  type HookCache,
  type RingcacheError,
} from "../../../src/index.ts";
import { decodeChunk } from "../../../src/node/backup/chunk.ts";
import { decodeExtension, encodeExtension, Flag, noExtension } from "../../../src/storage/extension.ts";
import { imageWith, readImage } from "../../../src/storage/image.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { NodeProcess } from "../../support/processes/node-process.ts";
import { balanced, gate, keys, newCluster, useNats } from "./counters.ts";
import { StorageFolder } from "./storage-folder.ts";

useNats();

const rows = keys.map((key, i) => [key, i] as const);

async function open(options: CreateCacheOptions<unknown>): Promise<Cache> {
  const cache = await createCache({ log: silentLog, whenHookFails: "retry", ...options });
  onTestFinished(() => crash(cache));
  return cache;
}

async function crash(cache: Cache): Promise<void> {
  await cache.node.close();
  await cache.close();
}

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

const load: CreateCacheOptions<unknown>["onOwn"] = (_, { cache, reason }) =>
  reason === "empty" && cache.setMany(rows);

test.each([undefined, { aboveBytes: 0 }])(
  "onOwn loads all 200 rows with setMany, and onRelease saves them with getMany: compress %o",
  async (compress) => {
    const database = new Map<string, unknown>(keys.map((key) => [key, `${key} `.repeat(20)]));
    const options: CreateCacheOptions<unknown> = {
      ...newCluster(),
      ...(compress && { compress }),
      whenHookFails: "continue",
      onOwn: (_, { cache, reason }) => reason === "empty" && cache.setMany(database),
      async onRelease(_, { cache }) {
        for (const [key, value] of await cache.getMany(keys)) database.set(key, value);
      },
    };
    const first = await open(options);
    expect(new Map(await first.getMany(keys))).toEqual(database);
    const second = await open(options);
    await balanced(first.node.ring, second.node.ring);
    await second.setMany(rows);
    await first.close();
    await second.close();
    expect(database).toEqual(new Map(rows));
  },
);

test("only an onOwn with reason empty may write, so that a move brings no deleted key back", async () => {
  const outcomes = new Set<string>();
  const hook =
    (name: string) =>
    (_: number[], { cache, reason }: { cache: HookCache; reason: string }) =>
      cache.setMany(rows).then(
        () => outcomes.add(`${name} ${reason} writes`),
        ({ code }) => outcomes.add(`${name} ${reason} ${code}`),
      );
  const options = { ...newCluster(), onOwn: hook("onOwn"), onRelease: hook("onRelease") };
  const first = await open(options);
  await first.deleteMany(keys);
  const second = await open(options);
  await second.node.whenReady();
  await crash(first);
  await balanced(second.node.ring);
  expect(await collect(second.keys())).toEqual([]);
  await second.close();
  expect([...outcomes].sort()).toEqual([
    ...["onOwn empty writes", "onOwn failover HOOK_RESTRICTED", "onOwn handover HOOK_RESTRICTED"],
    ...["onRelease closing HOOK_RESTRICTED", "onRelease handover HOOK_RESTRICTED", "onRelease lost CLOSED"],
  ]);
});

test("a hook's cache has only its partitions, and is revoked when the hook ends", async () => {
  const seen: { own: string[]; found: string[]; refused: string[]; listed: string[] }[] = [];
  let kept: HookCache | undefined;
  const cluster = { ...newCluster(), onOwn: load };
  const first = await open({
    ...cluster,
    async onRelease(partitions, { cache, ring }) {
      const found = await cache.getMany(keys);
      const listed = (await collect(cache.entries())).map(([key]) => key).sort();
      const own = keys.filter((key) => partitions.includes(ring.partitionFor(key)));
      seen.push({ own, found: [...found.keys()], refused: [...found.errors.keys()], listed });
      kept = cache;
    },
  });
  await (await open(cluster)).node.whenReady();
  expect(seen.length).toBeGreaterThanOrEqual(4);
  for (const { own, ...got } of seen)
    expect(got).toEqual({
      found: own,
      refused: keys.filter((key) => !own.includes(key)),
      listed: own.toSorted(),
    });
  for (const use of [kept!.getMany([]), kept!.setMany([]), collect(kept!.entries())].map((one) =>
    one.catch((error) => error),
  ))
    expect(await use).toMatchObject({ code: "CLOSED" });
  await crash(first);
});

test("with reason lost, a hook's cache throws instead of looking empty", async () => {
  const outcomes: unknown[] = [];
  const cache = await open({
    ...newCluster(),
    onOwn: load,
    async onRelease(partitions, { cache, reason }) {
      for (const read of [
        () => cache.getMany(keys),
        () => collect(cache.entries()),
        () => collect(cache.entries({ backup: partitions[0]! })),
      ])
        outcomes.push([reason, await read().catch(({ code }) => code)]);
    },
  });
  await cache.node.whenReady();
  await crash(cache);
  expect(outcomes).toEqual(Array(3).fill(["lost", "CLOSED"]));
});

test("entries() skips locks and unrestorable entries, pages through a large partition, and takes a prefix", async () => {
  const many = Array.from({ length: 3_000 }, (_, i) => [`row:${i}`, i] as const);
  let listed: [string, unknown][][] = [];
  const cache = await open({
    ...newCluster(),
    partitions: 1,
    // The load isn't awaited.
    onOwn: (_, { cache }) => void cache.setMany(many),
    async onRelease(_, { cache }) {
      listed = [await collect(cache.entries()), await collect(cache.entries({ prefix: "row:2999" }))];
    },
  });
  await cache.lock("job", { ttl: 60 });
  await cache.set("result", 1, { tags: ["ringcache:volatile"] });
  await cache.close();
  expect(new Map(listed[0])).toEqual(new Map(many));
  expect(listed[1]).toEqual([["row:2999", 2_999]]);
});

/** Hooks that keep a backup of each partition, as the chunks that `entries` has yielded. */
function backingUp(backups = new Map<number, Buffer[]>()) {
  const onOwn: CreateCacheOptions<unknown>["onOwn"] = async (partitions, { cache, reason }) => {
    for (const backup of reason === "empty" ? partitions.map((one) => backups.get(one)) : [])
      if (backup !== undefined) await cache.setMany({ backup });
  };
  const onRelease: CreateCacheOptions<unknown>["onRelease"] = async (partitions, { cache, reason }) => {
    for (const one of reason === "lost" ? [] : partitions)
      backups.set(one, await collect(cache.entries({ backup: one })));
  };
  return { onOwn, onRelease };
}

function writerInMemory(): [BackupWriter, Buffer[]] {
  const chunks: Buffer[] = [];
  return [
    new BackupWriter({ write: async (bytes) => void chunks.push(Buffer.from(bytes)), sync: async () => {} }),
    chunks,
  ];
}

/** Connects through a server that joins the cache's cluster as a client. */
async function redisOf(cache: Cache): Promise<Redis> {
  const { platform } = cache.node.ring.config;
  const args = ["--platform", platform, "--partitions", "1", "--role", "client", "--redis", "127.0.0.1:0"];
  const server = new NodeProcess({ node: "server", nats: newCluster().coordination, args });
  onTestFinished(async () => void (await server.kill()));
  const redis = new Redis(`redis://${(await server.logged("serving")).redis}`, { retryStrategy: () => null });
  onTestFinished(() => redis.disconnect());
  return redis;
}

/** The records in the memory of the only partition, which must be small, without their LSNs. */
async function recordsOf({ node: { ring } }: Cache): Promise<Map<string, unknown>> {
  const records = new Map<string, unknown>();
  const { bytes } = decodeChunk(await ring.call<Buffer>(ring.nodeId, "cache.export", { partition: 0 }));
  readImage(bytes, (key, value, expiresAtMs, _, flags) => {
    const extension = { ...decodeExtension(value.subarray(0, flags & Flag.length)), writtenAt: 0 };
    records.set(key.toString("latin1"), {
      flags,
      expiresAtMs,
      extension,
      value: value.subarray(flags & Flag.length),
    });
  });
  return records;
}

test("a backup carries every record with its flags, times and tags, whatever the bytes and database of its key", async () => {
  const options = { partitions: 1, compress: { aboveBytes: 500 }, ...backingUp() };
  const first = await open({ ...newCluster(), ...options });
  await first.set("dated", { at: new Date(1) }, { ttl: "1h", stale: "1h", tags: ["a", "b"] });
  await first.set("stale", 1, { ttl: "1ms", stale: "1h" });
  await first.set("idle", 1, { idle: "10m", ttl: "1h" });
  await first.set("compressed", "x".repeat(1_000));
  await first.getOrSet("loaded", () => 1);
  await first.namespace("exempt", { evict: false }).set("key", 1);
  await first.namespace("structured", { serializer: "structured" }).set("key", /x/);
  await first.lock("job", { ttl: "1h" });
  await first.rateLimit("calls", { limit: 5, window: "1h" });
  const replies = await (await redisOf(first))
    .pipeline()
    .set(Buffer.of(0xff, 0), Buffer.of(0xc3, 0x28), "EX", 600)
    .set("", "empty")
    .hset("hash", { a: 1 })
    .hset("timed", { a: 1, b: 2 })
    .call("HEXPIRE", "timed", 600, "FIELDS", 1, "a")
    .expire("timed", 900)
    .rpush("list", "b", "a")
    .expire("list", 600)
    .sadd("set", "a")
    .zadd("sorted", 1.5, "a")
    .pfadd("sketch", "a")
    .select(15)
    .set("hash", "of database 15")
    .exec();
  expect(replies!.filter(([error]) => error !== null)).toEqual([]);
  const before = await recordsOf(first);
  expect(before.size).toBe(18);
  await first.close();
  const second = await open({ ...newCluster(), ...options });
  await second.node.whenReady();
  expect(await recordsOf(second)).toEqual(before);
});

test("a backup brings back no entry that was invalidated, cleared or unrestorable, or has expired since", async () => {
  const options = { partitions: 1, ...backingUp() };
  const first = await open({ ...newCluster(), ...options });
  const redis = await redisOf(first);
  await first.setMany(rows);
  // Memory is freed in passes, so the markers that follow this one are still pending.
  await first.set("first", 1, { tags: ["first"] });
  await first.invalidateTag("first");
  await expect.poll(async () => (await recordsOf(first)).has("first")).toBe(false);
  await first.set("tagged", 1, { tags: ["tag"] });
  await first.set("tagged and stale", 1, { tags: ["tag"], ttl: "1h", stale: "1h" });
  await first.namespace("cleared").set("key", 1);
  await first.set("result", 1, { tags: ["ringcache:volatile"] });
  await redis.pipeline().select(2).set("flushed", 1).flushdb().exec();
  await first.invalidateTag("tag");
  await first.namespace("cleared").clear();
  await first.set("code", 1, { ttl: "1s" });
  await first.set("idle", 1, { idle: "1s" });
  const expiresAtMs = Date.now() + 1_200;
  await first.close();
  await expect.poll(() => Date.now()).toBeGreaterThan(expiresAtMs);
  const second = await open({ ...newCluster(), ...options });
  await second.node.whenReady();
  expect([...(await recordsOf(second)).keys()].sort()).toEqual(keys.toSorted());
});

test("a backup of a large partition comes in chunks, and keeps large values and collections whole", async () => {
  const backups = new Map<number, Buffer[]>();
  const options = { partitions: 1, ...backingUp(backups) };
  const first = await open({ ...newCluster(), ...options });
  const many = Array.from({ length: 20_000 }, (_, i) => [`${i}`.padEnd(100, "."), i] as const);
  await first.setMany(many);
  const before = await redisOf(first);
  await before.set("value", Buffer.alloc(16 * 1024 * 1024, 0xfe));
  for (let i = 0; i < many.length; i += 1_000) {
    const page = many.slice(i, i + 1_000);
    const names = page.map(([name]) => name);
    await before.hset("hash", ...page.flat());
    await before.sadd("set", ...names);
    await before.rpush("list", ...names);
    await before.zadd("sorted", ...page.flatMap(([name, score]) => [score, name]));
  }
  await before.expire("hash", 600);
  const contentOf = async (redis: Redis) =>
    JSON.stringify([
      [await redis.dbsize(), await redis.pexpiretime("hash"), await redis.pexpiretime("set")],
      [await redis.strlen("value"), await redis.bitcount("value")],
      [Object.entries(await redis.hgetall("hash")).sort(), (await redis.smembers("set")).sort()],
      [await redis.lrange("list", 0, -1), await redis.zrange("sorted", 0, "-1", "WITHSCORES")],
    ]);
  const content = await contentOf(before);
  await first.close();
  expect(Math.max(...backups.get(0)!.map(({ length }) => length))).toBeLessThanOrEqual(1024 * 1024);
  const second = await open({ ...newCluster(), ...options });
  await second.node.whenReady();
  expect((await contentOf(await redisOf(second))) === content).toBe(true);
  expect(new Map(await second.getMany(many.map(([key]) => key)))).toEqual(new Map(many));
});

test("setMany says what is wrong with a backup, and skips the keys of other partitions", async () => {
  const backups = new Map<number, Buffer[]>();
  const first = await open({ ...newCluster(), partitions: 1, ...backingUp(backups) });
  await first.setMany(rows);
  await first.close();
  const backup = Buffer.concat(backups.get(0)!);
  const [writer, later] = writerInMemory();
  await writer.begin({ format: 2 } as never);
  await writer.end();
  const failing = async function* () {
    yield backup.subarray(0, 100);
    throw new Error("the connection broke");
  };
  const outcomes: unknown[] = [];
  const note = (call: Promise<unknown>) =>
    call.then(
      (result) => outcomes.push(result),
      ({ code, message }) => outcomes.push(`${code}: ${message}`),
    );
  const cluster = { ...newCluster(), partitions: 2 };
  const second = await open({
    ...cluster,
    async onOwn(partitions, { cache, reason }) {
      if (reason !== "empty") return;
      const damaged = Buffer.from(backup).fill(0, 1_000, 1_010);
      const inputs = [
        damaged,
        backup.subarray(0, -8),
        Buffer.from("[]"),
        [],
        later,
        failing(),
        "\\x00",
        null,
      ];
      for (const input of inputs) await note(cache.setMany({ backup: input as Buffer }));
      await note(cache.setMany({ backup, ttl: 1 } as { backup: Buffer }));
      await note(collect(cache.entries({ backup: 2 })));
      expect(partitions).toHaveLength(2);
      await note(cache.setMany({ backup: Array.from(backup, (byte) => Uint8Array.of(byte)) }));
    },
    onRelease: (_, { cache, reason }) => reason === "closing" && note(cache.setMany({ backup })),
  });
  await second.node.whenReady();
  await second.close();
  expect(outcomes).toEqual([
    expect.stringMatching(/^DATA_CORRUPT: The backup is damaged after \d+ bytes/),
    expect.stringMatching(/^DATA_CORRUPT: The backup is truncated after \d+ bytes/),
    ...Array(2).fill("DATA_CORRUPT: The backup is not a ringcache backup."),
    expect.stringMatching(/^DATA_DIR_TOO_NEW: The backup was written by a later release/),
    "undefined: the connection broke",
    "OPTION_INVALID: backup must be a Buffer or an iterable of them, not a string",
    "OPTION_INVALID: backup must be a Buffer or an iterable of them, not null",
    expect.stringMatching(/^OPTION_INVALID: .*ttl/),
    "HOOK_RESTRICTED: 2 isn't one of the hook's partitions",
    200,
    expect.stringMatching(/^HOOK_RESTRICTED: only an onOwn/),
  ]);

  // A member without hooks leaves its partitions to be loaded by the next owner.
  const shared = { ...newCluster(), partitions: 2 };
  await (await open(shared)).node.whenReady();
  let stored = 0;
  const third = await open({
    ...shared,
    onOwn: async (_, { cache }) => (stored += await cache.setMany({ backup })),
  });
  await third.node.whenReady();
  const own = keys.filter((key) => third.node.ring.ownsKey(key));
  expect([stored, (await collect(third.keys())).sort()]).toEqual([own.length, own.toSorted()]);
});

test("a backup from a clock that is an hour ahead keeps its TTLs and ages", async () => {
  const nowMs = Date.now();
  const [aheadMs, expiresAtMs] = [3_600_000, nowMs + 600_000];
  const extension = encodeExtension({ ...noExtension, storedAtMs: nowMs + aheadMs });
  const entry = { expiresAtMs: expiresAtMs + aheadMs, version: 1 };
  const image = imageWith([
    { ...entry, key: Buffer.from("plain"), value: Buffer.from("1"), flags: 0 },
    {
      ...entry,
      key: Buffer.from("dated"),
      value: Buffer.concat([extension, Buffer.from("1")]),
      flags: extension.length,
    },
  ]);
  const [writer, backup] = writerInMemory();
  await writer.begin({ platform: "other", partitions: 1, release: "0.10.0", atMs: nowMs });
  await writer.add(0, nowMs, Buffer.from(JSON.stringify({ clockOffsetMs: aheadMs })), [image]);
  await writer.end();
  const cache = await open({ ...newCluster(), partitions: 1, ...backingUp(new Map([[0, backup]])) });
  await cache.node.whenReady();
  expect(Object.fromEntries(await recordsOf(cache))).toMatchObject({
    plain: { expiresAtMs },
    dated: { expiresAtMs, extension: { storedAtMs: nowMs } },
  });
});

test("a backup can't fill more than the exempt share", async () => {
  const backups = new Map<number, Buffer[]>();
  const first = await open({ ...newCluster(), partitions: 1, ...backingUp(backups) });
  await first.namespace("exempt", { evict: false }).setMany(keys.map((key) => [key, "x".repeat(30_000)]));
  await first.close();
  let message = "";
  const second = await open({
    ...newCluster(),
    maxMemory: "8mb",
    partitions: 1,
    onOwn: (_, { cache }) =>
      cache.setMany({ backup: backups.get(0)! }).catch((error) => (message = error.message)),
  });
  await second.node.whenReady();
  expect(message).toContain("exempt from eviction have reached their limit");
});

test("a value that can't be decoded is left out or listed in errors, and doesn't fail the hook", async () => {
  let seen: unknown[] = [];
  const cache = await open({
    ...newCluster(),
    partitions: 1,
    async onRelease(_, { cache }) {
      const found = await cache.getMany(["text", "hash", "row"]);
      const errors = [...found.errors].map(([key, error]) => [key, (error as RingcacheError).code]);
      seen = [await collect(cache.entries()), [...found], Object.fromEntries(errors)];
    },
  });
  await (await redisOf(cache)).pipeline().set("text", "not JSON").hset("hash", { a: 1 }).set("row", 1).exec();
  await cache.close();
  expect(seen).toEqual([[["row", 1]], [["row", 1]], { text: "VALUE_UNDECODABLE", hash: "WRONG_TYPE" }]);
});

test("a read in onRelease renews no idle timeout", async () => {
  const cluster = { ...newCluster(), partitions: 1, near: false } as const;
  const first = await open({
    ...cluster,
    onRelease: (_, { cache }) => cache.getMany(["idle"]).then(() => collect(cache.entries())),
  });
  await first.set("idle", 1, { idle: "10s" });
  const second = await open(cluster);
  await second.node.whenReady();
  await sleep(2_000);
  const { lsn } = first.node.copy(0)!;
  await first.close();
  await balanced(second.node.ring);
  expect(second.node.copy(0)!.lsn).toBe(lsn);
  await second.get("idle");
  expect(second.node.copy(0)!.lsn).toBe(lsn + 1);
});

test.each([true, false])(
  "a load that a crash has interrupted doesn't pass for complete; the next start has hooks: %s",
  async (hasHooks) => {
    const options = {
      ...newCluster(),
      node: "a",
      data: { dir: join(new StorageFolder().path, "a"), fsync: "always" },
    } as const;
    const halfway = gate();
    const first = await open({
      ...options,
      drainTimeoutMs: 0,
      async onOwn(_, { cache }) {
        await cache.setMany([["deleted since", 1], ...rows.slice(0, 100)]);
        halfway.open();
        await new Promise(() => {});
      },
    });
    await halfway.opened;
    await sleep(500);
    await crash(first);
    const second = await open({ ...options, ...(hasHooks && { onOwn: load }) });
    await second.node.whenReady();
    expect(new Map(await collect(second.entries()))).toEqual(new Map(hasHooks ? rows : []));
    await second.close();
    const reasons = new Set<string>();
    const third = await open({ ...options, onOwn: (_, { reason }) => reasons.add(reason) });
    await third.node.whenReady();
    expect([[...reasons], (await collect(third.keys())).length]).toEqual([["resumed"], hasHooks ? 200 : 0]);
  },
);

test("onOwn sees no unrestorable entry from the disk", async () => {
  const options = {
    ...newCluster(),
    node: "a",
    partitions: 1,
    data: { dir: join(new StorageFolder().path, "a") },
  };
  const first = await open(options);
  await first.set("result", 1, { tags: ["ringcache:volatile"] });
  await first.set("row", 1);
  await first.close();
  let found: string[] = [];
  const onOwn = async (_: number[], { cache }: { cache: HookCache }) =>
    (found = [...(await cache.getMany(["result", "row"])).keys()]);
  await (await open({ ...options, onOwn })).node.whenReady();
  expect(found).toEqual(["row"]);
});

test("a partition whose load keeps failing is handed over as empty, without what was loaded", async () => {
  const cluster = { ...newCluster(), partitions: 8 };
  const broken = await open({
    ...cluster,
    async onOwn(_, { cache }) {
      await cache.setMany(keys.map((key) => [`partial ${key}`, 1]));
      throw new Error("the database is restarting");
    },
  });
  await expect.poll(() => broken.node.ring.inside().hooks.failures.onOwn).toBeGreaterThan(1);
  expect(broken.node.ready).toBe(false);
  const sound = await open({ ...cluster, onOwn: load });
  await broken.close();
  expect(new Map(await collect(sound.entries()))).toEqual(new Map(rows));
  // Cleared entries are counted until the sweep has removed them.
  await expect.poll(() => sound.node.stats().entries).toBe(200);
});

test("partitions that a member without hooks has never written are loaded by the next owner", async () => {
  const cluster = newCluster();
  const plain = await open(cluster);
  const hooked = await open({ ...cluster, onOwn: load });
  await plain.close();
  expect(new Map(await hooked.getMany(keys))).toEqual(new Map(rows));
});

test("a load that exceeds maxMemory evicts, and is served", async () => {
  const large = function* () {
    for (let i = 0; i < 40_000; i++) yield [`row:${i}`, "x".repeat(1_000)] as const;
  };
  let peakBytes = 0;
  const onOwn = async (_: number[], { cache: own }: { cache: HookCache }) => {
    await own.setMany(large());
    peakBytes = cache.node.stats().memory_bytes;
  };
  const cache = await open({ ...newCluster(), maxMemory: "8mb", onOwn });
  await cache.node.whenReady();
  expect(cache.node.ring.inside().hooks.failures.onOwn).toBe(0);
  expect(peakBytes).toBeLessThan(9 * 1024 * 1024);
  expect((await collect(cache.keys())).length).toBeGreaterThan(1_000);
});

test("close() of a cache rejects if onRelease keeps failing, and its ring can't be bound by itself", async () => {
  const cache = await createCache({
    ...newCluster(),
    log: silentLog,
    whenHookFails: "retry",
    drainTimeoutMs: 0,
    onRelease: () => Promise.reject(new Error("the database is down")),
  });
  await cache.set("key", 1);
  await expect(cache.node.ring.bindToProcess()).rejects.toMatchObject({ code: "OPTION_INVALID" });
  await expect(cache.close()).rejects.toMatchObject({ code: "HOOK_FAILED" });
  expect(cache.node.ring.coordination.status).toBe("closed");
});
