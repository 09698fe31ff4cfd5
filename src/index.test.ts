import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { machineMemoryBytes } from "./base/machine.ts";
import { type Cache, type CreateCacheOptions, createCache, Embedded } from "./index.ts";
import type { ClusterReport } from "./reports/report.ts";
import { joinRing } from "./ring/index.ts";
import type { Log } from "./telemetry/log.ts";

const opened: Cache[] = [];
afterEach(async () => {
  for (const cache of opened.splice(0)) await cache.close();
});

async function open(options: CreateCacheOptions<unknown> = {}): Promise<Cache> {
  const cache = await createCache({ coordination: new Embedded(), partitions: 4, ...options });
  opened.push(cache);
  return cache;
}

/** Bypasses type checking, to pass what a JavaScript caller could. */
const anything = (value: unknown): never => value as never;

test.each<[unknown, RegExp]>([
  ["nats://h", /not "nats:\/\/h"$/],
  [[], /not an array$/],
  [new Date(), /not a Date$/],
  [{ node: 5 }, /^node must be a string, not 5$/],
  [{ coordination: 4222 }, /^coordination must be .*, not a value of type number$/],
  [{ partitions: "64" }, /^partitions must be a whole number from 1 to 16384, not "64"$/],
  [{ onOwn: true }, /^onOwn must be a function, not true$/],
  [{ serializer: {} }, /^serializer.encode must be a function, not undefined$/],
  [{ log: {} }, /^log must have the methods .*; it has no debug, info, warn, error$/],
  [{ eviction: "lfu" }, /^eviction must be one of .*, not "lfu"$/],
  [{ maxMemory: "lots" }, /^maxMemory must be .*, not "lots"$/],
  [{ maxMemory: 1024 }, /^maxMemory must be .*, not 1024$/],
  [{ maxBuffers: "1mb" }, /^maxBuffers must be .*, at least 32 MiB, not "1mb"$/],
  [{ near: true }, /^the options of near must be an object such as { maxMemory: .*, not true$/],
  [{ near: { maxMemory: "1kb" } }, /^near.maxMemory must be .*, at least 1 MiB, not "1kb"$/],
  [
    { near: { maxMemory: "1mb", consistency: "weak" } },
    /^near.consistency must be one of linearizable, .*"weak"$/,
  ],
  [{ near: { maxMemory: "1mb", frozen: "no" } }, /^near.frozen must be true or false, not "no"$/],
  [{ data: "/tmp" }, /^the options of data must be an object such as { dir: .*, not "\/tmp"$/],
  [{ data: { dir: "" } }, /^data.dir must be the path of a folder, not ""$/],
  [
    { data: { dir: "x", fsync: "often" } },
    /^data.fsync must be one of always, everysec, never, not "often"$/,
  ],
])("createCache rejects %j with a one-sentence message", async (options, message) => {
  const refused = createCache(anything(options));
  await expect(refused).rejects.toMatchObject({
    code: "OPTION_INVALID",
    message: expect.stringMatching(message),
  });
});

test.each<[unknown, RegExp]>([[{ onRelease: "later" }, /^onRelease must be a function, not "later"$/]])(
  "joinRing rejects %j with a one-sentence message",
  async (options, message) => {
    const refused = joinRing(anything(options));
    await expect(refused).rejects.toMatchObject({
      code: "OPTION_INVALID",
      message: expect.stringMatching(message),
    });
  },
);

test("node IDs may be names of Object.prototype properties", async () => {
  const ids = ["__proto__", "constructor", "toString"];
  const coordination = new Embedded();
  const [first] = await Promise.all(ids.map((node) => open({ coordination, node })));
  const { node } = first!;
  await node.ring.waitForNodes(3);
  await node.ring.waitForPartitions();
  expect(Object.entries(node.ring.stats().partitions_by_node).sort()).toEqual([
    ["__proto__", expect.any(Number)],
    ["constructor", expect.any(Number)],
    ["toString", expect.any(Number)],
  ]);
  await expect
    .poll(async () =>
      Object.keys((JSON.parse(JSON.stringify(await node.cluster())) as ClusterReport).samples).sort(),
    )
    .toEqual(ids);
});

test.each<[number | string | undefined, number]>([
  [undefined, Math.min(Math.floor(machineMemoryBytes() / 10), 256 * 1024 ** 2)],
  [64 * 1024 ** 2, 64 * 1024 ** 2],
  ["64mb", 64 * 1024 ** 2],
  ["5%", Math.floor((machineMemoryBytes() * 5) / 100)],
])("maxMemory %j is %i bytes", async (maxMemory, bytes) => {
  const cache = await open(maxMemory === undefined ? {} : { maxMemory, eviction: "lru" });
  expect(cache.node.stats().memory_max_bytes).toBe(bytes);
});

test.each<[CreateCacheOptions<unknown>, number]>([
  [{ maxMemory: "64mb" }, 64],
  [{ maxMemory: "512mb" }, 128],
  [{ maxMemory: "512mb", maxBuffers: "96mb" }, 96],
  [{ maxBuffers: 32 * 1024 ** 2 }, 32],
])("with %j the buffer budget is %i MiB", async (options, mib) => {
  const cache = await open(options);
  expect(cache.node.snapshot().buffersMaxBytes).toBe(mib * 1024 ** 2);
});

test("an invalid TTL is rejected, and nothing is stored", async () => {
  const cache = await open();
  for (const ttl of [
    "soon",
    "",
    "-1",
    new Date(),
    60n,
    Number.NaN,
    Number.POSITIVE_INFINITY,
    -1,
    null,
    true,
    {},
  ]) {
    const options = anything({ ttl });
    const error = {
      code: "TTL_INVALID",
      message: expect.stringMatching(/^ttl must be a non-negative number of seconds/),
    };
    await expect(cache.set("k", "v", options)).rejects.toMatchObject(error);
    await expect(cache.compareAndSet("k", undefined, "v", options)).rejects.toMatchObject(error);
  }
  expect(await cache.has("k")).toBe(false);
  await cache.set("k", "v", {});
  await cache.set("k", "v", anything({ ttl: undefined }));
  expect(await cache.get("k")).toBe("v");
});

test("a key with a lone surrogate is rejected, because such keys would collide in UTF-8", async () => {
  const cache = await open();
  for (const key of ["\ud800", "a\udfffb", "\udc00\ud800"]) {
    const error = { code: "KEY_INVALID" };
    await expect(cache.set(key, 1)).rejects.toMatchObject(error);
    await expect(cache.get(key)).rejects.toMatchObject(error);
    await expect(cache.delete(key)).rejects.toMatchObject(error);
  }
  await cache.set("🦊", "\ud800");
  expect(await cache.get("🦊")).toBe("\ud800");
});

test("a logger that throws or rejects causes one process warning and does not affect the node", async () => {
  const warnings: Error[] = [];
  const listen = (warning: Error): void => void warnings.push(warning);
  process.on("warning", listen);
  let lines = 0;
  const broken: Log = {
    debug() {},
    info() {
      lines++;
      throw new Error("the disk is full");
    },
    warn: anything(() => Promise.reject(new Error("late"))),
    error: anything(() => Promise.reject(new Error("late"))),
  };
  try {
    const embedded = new Embedded();
    const one = await open({ coordination: embedded, node: "a", log: broken });
    const two = await open({ coordination: embedded, node: "b", log: broken });
    await one.node.ring.waitForNodes(2);
    await two.set("k", 1);
    expect(await one.get("k")).toBe(1);
    expect(lines).toBeGreaterThan(0);
    while (warnings.length === 0) await new Promise(setImmediate);
    const ours = warnings.filter(({ message }) => message.includes("logger passed to ringcache"));
    expect(ours.map(({ message }) => message)).toEqual(
      ours.map(() => "the logger passed to ringcache threw: the disk is full"),
    );
    expect(ours.length).toBeLessThanOrEqual(2);
  } finally {
    process.off("warning", listen);
  }
});

test("with the data option, entries survive a restart", async () => {
  const dir = await mkdtemp(join(tmpdir(), "ringcache-library-"));
  try {
    const first = await open({ data: { dir } });
    await first.set("k", { a: 1 }, { ttl: 1_000 });
    await expect(open({ data: { dir } })).rejects.toMatchObject({ code: "DATA_DIR_LOCKED" });
    await first.close();
    const second = await open({ data: { dir, fsync: "always" } });
    expect(await second.get("k")).toEqual({ a: 1 });
    expect(second.node.status().on_disks).toEqual({ 1: 4 });
    await second.close();
  } finally {
    await rm(dir, { recursive: true });
  }
});
