/** A cache's hooks load and save the entries of their partitions. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { type Cache, type CreateCacheOptions, createCache, type HookCache } from "../../../src/index.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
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
    async onRelease(_, { cache, reason }) {
      for (const read of [() => cache.getMany(keys), () => collect(cache.entries())])
        outcomes.push([reason, await read().catch(({ code }) => code)]);
    },
  });
  await cache.node.whenReady();
  await crash(cache);
  expect(outcomes).toEqual([
    ["lost", "CLOSED"],
    ["lost", "CLOSED"],
  ]);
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
