/** The near cache changes only speed: every read has the same result without it, and a repeated read needs no request. */
import { execFileSync } from "node:child_process";
import * as fc from "fast-check";
import { beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { entryPoints } from "../../../tests/support/entry-points.ts";
import { requestsDuring, untilSilent } from "../../../tests/support/library-requests.ts";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { defaultNodeConfig } from "../../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { CacheNode } from "../../node/node.ts";
import { MemoryTransport } from "../../peers/memory-transport.ts";
import { silentLog } from "../../telemetry/log.ts";
import { Cache } from "../cache.ts";
import { Codec } from "../encoding/codec.ts";
import type { NamespaceOptions } from "../namespaces.ts";
import { DirectNode } from "../node/direct-node.ts";
import type { CallOptions } from "../options/calls.ts";
import type { EntryOptions } from "../options/entry-options.ts";
import { Host } from "../requests/host.ts";

/** One node with a near cache, whose clocks move only with `runtime.advance`. */
async function clockedCache() {
  const runtime = new ManualRuntime();
  const driven = async <T>(work: Promise<T>): Promise<T> => {
    const isDone = () => Promise.race([work.then(() => true), runtime.settle()]);
    while (!(await isDone())) await runtime.advance(10);
    return await work;
  };
  const hosts = { peerHost: "in-memory", advertiseHost: "in-memory" };
  const node = await driven(
    CacheNode.start({
      config: { ...defaultNodeConfig, ...hosts, node: "n", partitions: 2, maxMemoryBytes: 2 ** 25 },
      coordination: new MemoryCoordination(new MemoryStore(runtime)),
      transport: new MemoryTransport(runtime),
      ...{ runtime, log: silentLog, near: "linearizable" },
    }),
  );
  const handle = new DirectNode({ node, runtime, nearBytesMax: 2 ** 20, release: async () => {} });
  const cache = new Cache(new Host(handle), { codec: new Codec({}) });
  onTestFinished(() => driven(cache.close()));
  await driven(cache.delete("key"));
  return { cache, runtime, handle };
}

const nothing = () => undefined;
const negative = { negativeTtl: "1h" } as const;
type Reader = (cache: Cache, key: string, call?: CallOptions) => Promise<unknown>;
const readers: Record<string, Reader> = {
  get: (cache, key, call) => cache.get(key, call),
  getMany: (cache, key, call) => cache.getMany([key], call).then((all) => [...all, ...all.errors.keys()]),
  getOrSet: (cache, key, call) => cache.getOrSet(key, nothing, call),
  "eager getOrSet": (cache, key, call) => cache.getOrSet(key, nothing, { ...call, eager: 0.9 }),
  getOrSetMany: (cache, key, call) => cache.getOrSetMany([key], () => [], call).then((all) => [...all]),
  "eager getOrSetMany": (cache, key, call) =>
    cache.getOrSetMany([key], () => [], { ...call, eager: 0.9 }).then((all) => [...all]),
  has: (cache, key, call) => cache.has(key, call),
  entry: (cache, key, call) =>
    cache.entry(key, call).then((one) => one && [one.value, one.tags, one.isStale]),
};
const formats: NamespaceOptions<unknown>[] = [
  {},
  { compress: { aboveBytes: 10 } },
  { serializer: "structured" },
  {
    serializer: {
      encode: (value) => Buffer.from(JSON.stringify(value)),
      decode: (bytes) => JSON.parse(`${bytes}`),
    },
  },
];
const long = { text: "é".repeat(100) };
const outcomeOf = (call: Promise<unknown>) => call.catch(({ code }) => ({ code }));

test.each([true, false])(
  'an entry with idle: "64s" ends 64 to 72 s after its last read, with near: %s',
  async (near) => {
    const { cache: root, runtime } = await clockedCache();
    const cache = root.namespace("idle", { near });
    const eachKey = (suffix: string, act: (key: string, read: Reader) => Promise<unknown>) =>
      Promise.all(Object.entries(readers).map(([name, read]) => act(name + suffix, read)));
    for (const pausesMs of [
      [5_000, 7_000],
      [1, 7_900],
      [30_000, 8_001],
    ]) {
      for (const suffix of "ab") await eachKey(suffix, (key) => cache.set(key, 1, { idle: "64s" }));
      for (const pauseMs of pausesMs) {
        await runtime.advance(pauseMs);
        for (const suffix of "ab") await eachKey(suffix, (key, read) => read(cache, key));
      }
      await runtime.advance(63_999);
      expect(await eachKey("a", (key) => cache.has(key))).not.toContain(false);
      await runtime.advance(8_001);
      expect(await eachKey("b", (key) => cache.has(key))).not.toContain(true);
    }
  },
);

test("a conditional write keeps its own TTL when it replaces an entry with an idle timeout", async () => {
  const { cache, runtime } = await clockedCache();
  const { version } = await cache.set("key", 1, { idle: "8s", if: "absent" });
  await runtime.advance(2_000);
  await cache.set("key", 2, { ttl: "1h", if: { version: version! } });
  expect((await cache.entry("key"))?.expiresAt).toBe(runtime.wallMs() + 3_600_000);
});

test("entry returns nothing from the near cache after the wall clock has jumped past its expiry", async () => {
  const { cache, runtime } = await clockedCache();
  await cache.set("key", 1, { ttl: "1h" });
  await untilSilent(() => cache.entry("key"));
  runtime.wallOffsetMs += 3_600_000;
  await runtime.advance(1);
  expect(await cache.entry("key")).toBeUndefined();
});

test("random calls have the same results, expiries and counts with and without the near cache", async () => {
  const { cache: root, runtime, handle } = await clockedCache();
  const actions: Record<string, (cache: Cache, options: EntryOptions, value: unknown) => Promise<unknown>> = {
    set: (cache, options, value) => cache.set("key", value, options),
    load: (cache, options, value) => cache.getOrSet("key", () => value, options),
    refresh: (cache, options, value) => cache.getOrSet("key", () => value, { ...options, eager: 0.3 }),
    loadNothing: (cache, options) => cache.getOrSet("key", nothing, { ...options, negativeTtl: 1 }),
    update: (cache, _, value) => cache.update("key", () => value),
    touch: (cache) => cache.touch("key", 2),
    expire: (cache) => cache.expire("key"),
    delete: (cache) => cache.delete("key"),
    invalidateTag: (cache) => cache.invalidateTag("tag", { mode: "expire" }),
    clear: (cache) => cache.clear(),
    expiry: async (cache) => (await cache.entry("key"))?.expiresAt,
  };
  const seconds = fc.constantFrom(0, 1, 2);
  const step = fc.record({
    does: fc.oneof(
      fc.constantFrom(...Object.keys(actions)),
      fc.constantFrom("set", "load", "expiry"),
      fc.constantFrom(...Object.keys(readers)),
    ),
    options: fc.record({ ttl: seconds, idle: seconds, stale: seconds, tags: fc.subarray(["tag"]) }),
    value: fc.constantFrom<unknown>(null, 0, "text", long),
    pauseMs: fc.constantFrom(0, 0, 10, 110, 450),
  });
  // Compression is left out, because a background refresh would then end at a time that the test doesn't control.
  const format = fc.constantFrom(...formats.filter(({ compress }) => compress === undefined));
  const property = fc.property(
    format,
    fc.array(step, { minLength: 30, maxLength: 40 }),
    async (given, steps) => {
      const caches = [true, false].map((near) => root.namespace(`${near}`, { ...given, near }));
      await root.clear();
      for (const { does, options, value, pauseMs } of steps) {
        const outcomes: unknown[] = [];
        for (const cache of caches)
          outcomes.push(
            await outcomeOf(actions[does]?.(cache, options, value) ?? readers[does]!(cache, "key")),
          );
        expect(outcomes[0], does).toEqual(outcomes[1]);
        await runtime.advance(pauseMs);
      }
    },
  );
  await fc.assert(property, { numRuns: 100 });
  const [near, far] = ["true", "false"].map((name) => handle.namespaces.of(name));
  expect({ ...near, namespace: "false", nearHits: 0 }).toEqual({ ...far });
  expect(near!.nearHits).toBeGreaterThan(100);
});

describe.each(entryPoints)("with $name", ({ name, cluster }) => {
  const { open } = cluster();
  const options = name === "createCache" ? { near: { maxMemory: "1mb" } } : {};
  let caches: [Cache, Cache, Cache];
  beforeAll(async () => {
    // For each key, one node is the owner, one has the replica and one has no copy.
    caches = [await open(options), await open(options), await open(options)];
  });

  test("100 getOrSet calls on a negative entry make no request, and see the value that replaces it", async () => {
    const factory = vi.fn(nothing);
    for (const cache of caches) {
      await untilSilent(async () => {
        for (let i = 0; i < 100; i++) expect(await cache.getOrSet("none", factory, negative)).toBeUndefined();
      });
    }
    await caches[0].set("none", 1);
    for (const cache of caches) expect(await cache.getOrSet("none", factory, negative)).toBe(1);
    expect(factory).toHaveBeenCalledTimes(1);
  });

  test.each<[string, (cache: Cache, key: string) => Promise<unknown>]>([
    ["delete", (cache, key) => cache.delete(key)],
    ["expire", (cache, key) => cache.expire(key)],
    ["invalidateTag", (cache, key) => cache.invalidateTag(key)],
    ["clear", (cache) => cache.clear()],
  ])("%s removes a negative entry from every near cache", async (key, end) => {
    const load = (cache: Cache) => cache.getOrSet(key, nothing, { ...negative, tags: [key] });
    for (const cache of caches) await untilSilent(() => load(cache));
    await end(caches[0], key);
    const factory = vi.fn(nothing);
    for (const cache of caches) await cache.getOrSet(key, factory);
    expect(factory).toHaveBeenCalledTimes(3);
  });

  test.each(Object.entries(readers))(
    "a repeated %s makes no request, and answers as the owner does",
    async (method, read) => {
      const writes: Record<string, (cache: Cache, key: string) => Promise<unknown>> = {
        plain: (cache, key) => cache.set(key, null),
        tagged: (cache, key) => cache.set(key, long, { ttl: "1h", stale: "1h", tags: ["tag"] }),
        idle: (cache, key) => cache.set(key, long, { idle: "1h" }),
        negative: (cache, key) => cache.getOrSet(key, nothing, negative),
      };
      const refused = [{ signal: AbortSignal.abort() }, { signal: "no" as never }, { timeout: -1 }];
      for (const [i, format] of formats.entries()) {
        const near = caches.map((cache) => cache.namespace(method + i, format));
        const far = caches[0].namespace(method + i, { ...format, near: false });
        for (const [key, write] of Object.entries(writes)) {
          const readAll = (call?: CallOptions) =>
            Promise.all(near.map((cache) => outcomeOf(read(cache, key, call))));
          const compare = async (call?: CallOptions) =>
            expect(await readAll(call), key).toEqual(Array(3).fill(await outcomeOf(read(far, key, call))));
          await write(far, key);
          await untilSilent(() => readAll({ timeout: "1m", signal: new AbortController().signal }), key);
          for (const call of [undefined, ...refused]) await compare(call);
          await far.expire(key);
          if (!method.includes("getOrSet")) await compare();
        }
      }
    },
  );

  test("entry returns the owner's version and an object of its own, and fills the near cache for all reads", async () => {
    const [cache] = caches;
    const { version } = await cache.set("own", [1], { if: "absent", tags: ["tag"] });
    await untilSilent(() => Promise.all([cache.entry("own"), cache.get("own"), cache.has("own")]));
    const { value, tags } = (await cache.entry("own"))!;
    for (const list of [value, tags]) (list as unknown[]).push(2);
    expect(await cache.entry("own")).toEqual({ value: [1], version, tags: ["tag"], isStale: false });
  });

  test("a value that can't be decoded fails every read of it", async () => {
    await caches[0].namespace("text", { serializer: "string" }).set("key", "no JSON");
    for (const method of ["entry", "entry", "get"] as const)
      await expect(readers[method]!(caches[0], "text:key")).rejects.toMatchObject({
        code: "VALUE_UNDECODABLE",
      });
  });

  test("no read overtakes a write that is being compressed", async () => {
    const cache = caches[0].namespace("compressed", { compress: { aboveBytes: 10 } });
    await cache.set("key", 1);
    await untilSilent(() => Promise.all([cache.entry("key"), cache.get("key")]));
    const [, peeked, entry] = await Promise.all([
      cache.set("key", long),
      cache.peek("key"),
      cache.entry("key"),
    ]);
    expect([peeked, entry?.value]).toEqual([undefined, long]);
  });

  test("a closed cache serves nothing from its near cache", async () => {
    const cache = await open(options);
    const [near, far] = [cache.namespace("closed"), cache.namespace("closed", { near: false })];
    const keys = [..."abcdefghijkl"];
    await near.setMany(keys.map((key) => [key, 1]));
    const readAll = (from: Cache) =>
      Promise.all(keys.flatMap((key) => Object.values(readers).map((read) => outcomeOf(read(from, key)))));
    await untilSilent(() => readAll(near));
    expect((await requestsDuring(() => readAll(far))).all).toBeGreaterThan(0);
    await cache.close();
    expect(await readAll(near)).toEqual(await readAll(far));
    expect(keys.filter((key) => near.peek(key) !== undefined)).toEqual([]);
  });
});

test("300 keys, namespaces, tags and values that are cut from 300 KB strings don't keep those alive", () => {
  const file = new URL("../../../dist/index.js", import.meta.url).href;
  const script = `const { createCache, Embedded } = await import(${JSON.stringify(file)});
    const cache = await createCache({ coordination: new Embedded(), near: { maxMemory: "4mb" } });
    const heapBytes = () => (gc(), process.memoryUsage().heapUsed);
    const cut = (i) => Buffer.alloc(300_000, i + "-").toString().slice(0, 40);
    const before = heapBytes();
    for (let i = 0; i < 300; i++) {
      for (const view of [cache, cache.namespace(cut(i))]) {
        await view.getOrSet(cut(i), () => cut(i), { tags: [cut(i)] });
        for (let read = 0; read < 2; read++) await view.get(cut(i));
        if (i % 2 === 0) await view.entry(cut(i));
      }
      await new Promise(setImmediate);
    }
    process.stdout.write(String(heapBytes() - before));
    await cache.close();`;
  const output = execFileSync(process.execPath, ["--expose-gc", "--input-type=module", "-e", script]);
  expect(Number.parseInt(output.toString(), 10)).toBeLessThan(4 * 1024 * 1024);
});
