/** Two releases of an application share a cache, with different versions or tags. */
import { beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { aliasedFolder, entryPoints } from "../../tests/support/entry-points.ts";
import { backedCache } from "../adapters/store.ts";
import { type Cache, createCache, Embedded, sharedCache } from "../index.ts";
import { createTestCache } from "../testing.ts";

/** Enough keys that each node is the owner, the replica and neither. */
const keys = Array.from({ length: 12 }, (_, i) => `key ${i}`);
const pairs: [string | number | undefined, string | number | undefined][] = [
  [undefined, 2],
  [2, undefined],
  ["1.0", "1.1"],
];

describe.each(entryPoints)("$name", (entryPoint) => {
  const cluster = entryPoint.cluster();
  const caches: Cache[] = [];
  let runs = 0;
  beforeAll(async () => {
    for (const node of ["a", "b", "c"])
      caches.push(await cluster.open({ node, partitions: 8, requestDeadlineMs: 60_000 }));
  });
  /** The same new namespace on each node. */
  const release = (version: string | number | undefined, name = `run ${runs}`) =>
    caches.map((cache) => cache.namespace(name, version === undefined ? {} : { version }));

  describe.each(pairs)("entries of version %s, for version %s", (from, to) => {
    async function deploy(value: unknown = "old") {
      runs++;
      const [olds, news] = [release(from), release(to)];
      await olds[0]!.setMany(
        keys.map((key) => [key, value]),
        { ttl: "1h", stale: "1h" },
      );
      for (const cache of [...olds, ...olds]) expect((await cache.getMany(keys)).size).toBe(keys.length);
      return { old: olds[0]!, current: news[1]!, olds, news };
    }

    test("are a miss for every kind of read, and stay for their own version", async () => {
      const { olds, news } = await deploy();
      for (const cache of [
        ...news,
        ...news.map((_, i) => caches[i]!.namespace(`run ${runs}`, { version: to ?? 0, near: false })),
      ]) {
        for (const key of keys) {
          const reads = [
            cache.peek(key),
            await cache.get(key),
            await cache.get(key, { timeout: 60 }),
            await cache.entry(key),
          ];
          expect([...reads, await cache.has(key)]).toEqual([
            undefined,
            undefined,
            undefined,
            undefined,
            false,
          ]);
        }
        expect([(await cache.getMany(keys)).size, await Array.fromAsync(cache.entries())]).toEqual([0, []]);
        expect((await Array.fromAsync(cache.keys())).sort()).toEqual(keys.toSorted());
      }
      for (const cache of olds) expect(await Array.fromAsync(cache.entries())).toHaveLength(keys.length);
      expect(await olds[1]!.entry(keys[0]!)).toMatchObject({ value: "old", tags: [] });
    });

    test("are loaded once in the cluster, and again after a rollback", async () => {
      const { olds, news } = await deploy();
      for (const [all, value] of [
        [news, "new"],
        [olds, "rolled back"],
      ] as const) {
        const factory = vi.fn(({ stale }) => stale?.value ?? value);
        const values = await Promise.all(
          all.flatMap((cache) => [...keys, ...keys].map((key) => cache.getOrSet(key, factory))),
        );
        expect([new Set(values), factory.mock.calls.length]).toEqual([new Set([value]), keys.length]);
      }
    });

    test("don't cover a failure, even if they are stale or a cached miss", async () => {
      const { old, current } = await deploy();
      await old.expire("key 0");
      await old.getOrSet("key 0", () => Promise.reject(new Error("starts the backoff")));
      await old.getOrSet("missing", () => undefined, { negativeTtl: "1h" });
      for (const key of ["key 0", "key 1", "missing"]) {
        const failing = current.getOrSet(key, () => Promise.reject(new Error("no database")), {
          revalidate: "background",
        });
        await expect(failing).rejects.toMatchObject({ code: "FACTORY_FAILED" });
      }
    });

    test("end with an unconditional write or removal of the other version", async () => {
      const { olds, current } = await deploy(5);
      expect([await current.set("key 0", 1), await current.delete("key 1")]).toEqual([undefined, true]);
      expect([...(await current.getMany(keys))]).toEqual([["key 0", 1]]);
      for (const old of olds) expect([...(await old.getMany(keys)).keys()]).toEqual(keys.slice(2));
      await current.clear();
      for (const old of olds) expect((await old.getMany(keys)).size).toBe(0);
    });

    test("are absent for every write if a factory has loaded them", async () => {
      const { old, olds, current } = await deploy();
      for (const key of keys) await old.getOrSet(key, () => 5, { ttl: "1h", forceFresh: true });
      const results = [
        (await current.set("key 0", 1, { if: "absent" })).stored,
        await current.compareAndSet("key 1", undefined, 1),
        await current.update("key 2", (value) => value ?? 1),
        await current.increment("key 3"),
        await current.increment("key 4", 1, { tags: ["counted"] }),
        await current.pull("key 5"),
        (await current.set("key 6", 1, { if: "present" })).stored,
        await current.compareAndSet("key 7", 5, 1),
      ];
      expect(results).toEqual([true, true, 1, 1, 1, undefined, false, false]);
      expect([...(await current.getMany(keys))]).toEqual(keys.slice(0, 5).map((key) => [key, 1]));
      expect(await current.entry("key 2")).not.toHaveProperty("expiresAt");
      for (const one of olds)
        expect([...(await one.getMany(keys)).keys()]).toEqual(["key 3", "key 4", ...keys.slice(6)]);
    });

    test("exist for every condition if no factory has loaded them, so a payment is claimed once", async () => {
      const { old, current } = await deploy("claimed");
      const results = [
        (await current.set("key 0", "again", { if: "absent" })).stored,
        await current.compareAndSet("key 1", undefined, "again"),
        await current.compareAndSet("key 2", "other", "paid"),
        await current.compareAndSet("key 3", "claimed", "paid"),
        (await current.set("key 4", "paid", { if: "present" })).stored,
      ];
      expect(results).toEqual([false, false, false, true, true]);
      expect([...(await old.getMany(keys.slice(0, 5))).keys()]).toEqual(keys.slice(0, 3));
      expect([...(await current.getMany(keys)).keys()]).toEqual(["key 3", "key 4"]);
    });

    test("make update, pull and increment throw, and stay, if no factory has loaded them", async () => {
      const { old, news } = await deploy();
      const error = { code: "VERSION_MISMATCH", message: expect.stringContaining("a namespace") };
      const next = vi.fn(() => "new");
      for (const [i, key] of keys.entries()) {
        await expect(news[i % 3]!.update(key, next)).rejects.toMatchObject(error);
        await expect(news[i % 3]!.pull(key)).rejects.toMatchObject(error);
        await expect(news[i % 3]!.increment(key)).rejects.toMatchObject({ code: "FIELD_INVALID" });
      }
      expect([next.mock.calls, (await old.getMany(keys)).size]).toEqual([[], keys.length]);
      expect((await news[0]!.getMany(keys)).size).toBe(0);
      await old.expire("key 0");
      expect(await news[0]!.update("key 0", (value) => value ?? "new")).toBe("new");
    });

    test("that are counters continue, and both versions read them", async () => {
      const { old, current, olds, news } = await deploy(5);
      await old.deleteMany(keys.slice(6));
      for (const key of keys.slice(6)) await old.increment(key, 5, { ttl: "1h", tags: ["counted"] });
      expect(await current.get("key 6")).toBe(5);
      for (const key of keys)
        expect([await current.increment(key), await old.increment(key)]).toEqual([6, 7]);
      for (const cache of [...olds, ...news, ...olds, ...news]) {
        expect([...(await cache.getMany(keys)).values()]).toEqual(keys.map(() => 7));
        expect(await Array.fromAsync(cache.entries())).toHaveLength(keys.length);
        expect([await cache.has("key 0"), await cache.getOrSet("key 6", () => 0)]).toEqual([true, 7]);
      }
      expect(await current.entry("key 0")).toMatchObject({ tags: [], expiresAt: expect.any(Number) });
      expect((await current.entry("key 6"))!.tags).toEqual(["counted"]);
      await current.update("key 0", (count) => (count as number) * 2);
      await current.update("key 1", (count) => ({ count }));
      const reads = [old.get("key 0"), old.get("key 1"), current.get("key 1"), current.pull("key 7")];
      expect(await Promise.all(reads)).toEqual([14, undefined, { count: 7 }, 7]);
    });

    test.each(["old", undefined])(
      "that are being loaded as %s aren't given to its waiters",
      async (value) => {
        const { old, news } = await deploy();
        const [started, result] = [Promise.withResolvers<void>(), Promise.withResolvers<unknown>()];
        const loading = old.getOrSet("loading", () => {
          started.resolve();
          return result.promise;
        });
        await started.promise;
        const waiting = news.map((cache) => cache.getOrSet("loading", () => "new"));
        for (let i = 0; i < 5; i++) for (const cache of news) await cache.get("loading");
        result.resolve(value);
        expect(await Promise.all([loading, ...waiting])).toEqual([value, "new", "new", "new"]);
      },
    );
  });

  test("an entry that lacks one of the call's tags is loaded again, and the new tag then invalidates it", async () => {
    runs++;
    const all = release(undefined);
    let row = "old";
    const read = async (tags: string[]) => {
      const values = await Promise.all(
        all.flatMap((cache) => keys.map((key) => cache.getOrSet(key, () => row, { tags }))),
      );
      return [...new Set(values)];
    };
    for (let i = 0; i < 3; i++) expect(await read([])).toEqual(["old"]);
    row = "new";
    await all[0]!.invalidateTag("added");
    for (let i = 0; i < 3; i++) expect(await read(["added"])).toEqual(["new"]);
    row = "newer";
    await all[0]!.invalidateTag("added");
    expect(await read([])).toEqual(["newer"]);
    const withDefault = caches[1]!.namespace(`run ${runs}`, { defaults: { tags: ["default"] } });
    expect([...(await withDefault.getOrSetMany(["key 0"], () => [["key 0", "tagged"]]))]).toEqual([
      ["key 0", "tagged"],
    ]);
  });

  test.each([undefined, 2])(
    "concurrent calls with different tags on one key stop reloading it, with version %s",
    async (version) => {
      runs++;
      const all = release(version);
      const factory = vi.fn(() => "value");
      const tags = Array.from({ length: 12 }, (_, i) => `tenant ${i}`);
      const loadsOfRound = async () => {
        factory.mockClear();
        await Promise.all(tags.map((tag, i) => all[i % 3]!.getOrSet("shared", factory, { tags: [tag] })));
        return factory.mock.calls.length;
      };
      for (const _ of tags) await loadsOfRound();
      expect(await loadsOfRound()).toBe(0);
      expect((await all[0]!.entry("shared"))!.tags.toSorted()).toEqual(tags.toSorted());
    },
  );
});

test("beyond the limit on tags, an entry drops its oldest tag and keeps its version", async () => {
  const cache = await createTestCache({ version: 2 });
  for (let i = 0; i < 70; i++) expect(await cache.getOrSet("k", () => i, { tags: [`t${i}`] })).toBe(i);
  expect((await cache.entry("k"))!.tags).toEqual(Array.from({ length: 63 }, (_, i) => `t${69 - i}`));
  const tags = Array.from({ length: 64 }, (_, i) => `t${i}`);
  await expect(cache.set("k", 1, { tags })).rejects.toThrow("at most 63 tags");
});

test("a namespace inherits the version unless it has its own, and a number equals its text", async () => {
  const cache = await createTestCache({ version: 2 });
  await cache.namespace("a").set("k", 1);
  const reads = [undefined, "2", 3, 0].map((version) =>
    cache.namespace("a", { ...(version !== undefined && { version }) }).get("k"),
  );
  expect(await Promise.all(reads)).toEqual([1, 1, undefined, undefined]);
});

test.each(["", Number.NaN, null, {}, "x".repeat(201), "\ud800"])(
  "the version %o is refused",
  async (version) => {
    const cache = await createTestCache();
    expect(() => cache.namespace("a", { version: version as never })).toThrow("version must be");
  },
);

test("locks, rate limits and backed caches are shared between versions", async () => {
  const root = await createTestCache();
  const [old, current] = [root.namespace("app"), root.namespace("app", { version: 2 })];
  await old.lock("job", { ttl: "1h" });
  await old.rateLimit("alice", { limit: 1, window: "1h" });
  const [one, other] = [old, current].map((cache) =>
    backedCache(cache, "rows", { load: async () => new Map(), save: async () => {} }),
  );
  await one!.set("1", "unsaved");
  expect(await other!.update("1", (value) => `${value} row`)).toBe("unsaved row");
  expect(await one!.get("1")).toBe("unsaved row");
  expect(await current.lock("job", { ttl: "1h" })).toBeUndefined();
  expect((await current.rateLimit("alice", { limit: 1, window: "1h" })).allowed).toBe(false);
  await root.close();
});

test("the entries that a hook stores have the cache's version", async () => {
  const cache = await createCache({
    coordination: new Embedded(),
    partitions: 1,
    version: 2,
    onOwn: async (_, { cache }) => void (await cache.setMany([["k", "loaded"]])),
  });
  onTestFinished(() => cache.close());
  expect(await cache.get("k")).toBe("loaded");
});

test.each([
  ["large", "x".repeat(3_000_000), {}],
  ["compressed", "x".repeat(10_000), { compress: { aboveBytes: 100 } }],
  ["sliding", "x", { defaults: { idle: 60, stale: 60, tags: ["tag"] } }],
])(
  "a %s entry is hidden from version 0, also when it is read from another node",
  async (_, value, options) => {
    const coordination = new Embedded();
    const member = await createCache({ coordination, partitions: 1 });
    const client = await createCache({ coordination, partitions: 1, role: "client" });
    onTestFinished(() => client.close().then(() => member.close()));
    for (const version of [2, 0]) {
      await member.namespace("rows", { ...options, version }).set("k", value);
      const reads = await Promise.all([member, client, client, client].map((cache) => cache.get("rows:k")));
      expect(reads.map((read) => read === (version === 0 ? value : undefined))).toEqual([
        true,
        true,
        true,
        true,
      ]);
    }
  },
);

test("a build's calls before its join keep the other build's state, and their order", async () => {
  const folder = aliasedFolder();
  const open = (version: string) => sharedCache({ coordination: folder.next(), partitions: 4, version });
  const old = open("build 1");
  await Promise.all([old.set("code", 1234), old.increment("visits", 5)]);
  const current = open("build 2");
  onTestFinished(() => Promise.all([old.close(), current.close()]).then(folder.remove));
  const calls = [
    current.pull("code").catch(({ code }) => code),
    current.increment("visits"),
    current.get("visits"),
    current.increment("new"),
    current.delete("new"),
  ];
  expect(await Promise.all(calls)).toEqual(["VERSION_MISMATCH", 6, 6, 1, true]);
  expect([await old.get("code"), await old.get("visits")]).toEqual([1234, 6]);
});
