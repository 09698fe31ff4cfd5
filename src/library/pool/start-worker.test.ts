import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { startFolderStore } from "../../../tests/support/servers/test-store.ts";
import { NodeDisk } from "../../disk/node-disk.ts";
import { Persistence } from "../../node/persistence/persistence.ts";
import { Embedded } from "../../ring/member-options.ts";
import { Cache } from "../cache.ts";
import { createCache } from "../create-cache.ts";
import { DirectNode } from "../node/direct-node.ts";
import { Host } from "../requests/host.ts";
import { scopeOptionsOf } from "../value-options.ts";
import { startWorker } from "./start-worker.ts";

const keys = Array.from({ length: 100 }, (_, i) => `key:${i}`);

function poolOf(options = {}) {
  const dir = mkdtempSync(join(tmpdir(), "ringcache-pool-"));
  const coordination = new Embedded();
  const caches: Cache[] = [];
  onTestFinished(async () => {
    await Promise.all(caches.map((cache) => cache.close()));
    rmSync(dir, { recursive: true });
  });
  const start = async (): Promise<Cache> => {
    const started = await startWorker({ coordination, partitions: 8, data: { dir }, ...options });
    const cache = new Cache(new Host(new DirectNode(started)), scopeOptionsOf({}));
    caches.push(cache);
    await cache.node.whenReady();
    return cache;
  };
  const create = async (more = {}): Promise<Cache> => {
    caches.push(await createCache({ coordination, partitions: 8, ...options, ...more }));
    await caches.at(-1)!.node.whenReady();
    return caches.at(-1)!;
  };
  return {
    dir,
    create,
    start,
    subfolders: () => readdirSync(dir).filter((name) => name.startsWith("worker-")),
  };
}

const count = async (cache: Cache) => new Set(await Promise.all(keys.map((key) => cache.increment(key))));

test("fifty reloads lose no write and need one spare folder", async () => {
  const { start, subfolders } = poolOf();
  const workers = await Promise.all([start(), start(), start()]);
  for (let reload = 1; reload <= 50; reload++) {
    workers.push(await start());
    await workers.shift()!.close();
    expect(await count(workers[0]!)).toEqual(new Set([reload]));
  }
  expect(subfolders()).toEqual(["worker-2", "worker-3", "worker-4"]);
  for (const worker of workers) expect(worker.node.storageState().disk).toMatchObject({ atticBytes: 0 });
});

test("workers that can't see each other's claims, as on macOS or in containers, get a folder each", async () => {
  vi.spyOn(NodeDisk.prototype, "claim").mockResolvedValue("");
  onTestFinished(() => void vi.restoreAllMocks());
  const { start, subfolders } = poolOf();
  const workers = [...(await Promise.all([start(), start(), start()])), await start()];
  await count(workers[0]!);
  await Promise.all(workers.map((worker) => worker.close()));
  expect(await count(await start())).toEqual(new Set([2]));
  expect(subfolders()).toHaveLength(3);
});

test("the adopted folders of a large cache are handed over after recoveryWaitMs", async () => {
  const { start } = poolOf({ maxMemory: "16mb", backups: 0, recoveryWaitMs: 1_000 });
  const before = await Promise.all([start(), start(), start(), start()]);
  const many = Array.from({ length: 1_600 }, (_, i) => `key:${i}`);
  await before[0].setMany(many.map((key) => [key, "x".repeat(10_000)]));
  await Promise.all(before.map((worker) => worker.close()));
  const [worker] = await Promise.all([start(), start()]);
  await expect.poll(() => worker.node.ring.map.members).toHaveLength(2);
  expect((await worker.getMany(many)).size).toBe(many.length);
});

test("a worker skips a spare whose ID another node has taken", async () => {
  const { dir, create, start } = poolOf();
  const first = await create({ data: { dir } });
  await count(await start());
  await first.node.evacuate();
  await first.close();
  await create({ node: first.node.nodeId });
  const worker = await start();
  expect(worker.node.nodeId).not.toBe(first.node.nodeId);
  expect(await count(worker)).toEqual(new Set([2]));
});

test("a stopping worker doesn't hand its entries to a member without a disk", async () => {
  const { create, start } = poolOf({ backups: 0 });
  const [worker, diskless] = [await start(), await create()];
  const key = keys.find((one) => worker.node.ring.ownsKey(one))!;
  await worker.set(key, "kept");
  await worker.close();
  await diskless.close();
  expect(await (await start()).get(key)).toBe("kept");
});

test("a worker that stopped early doesn't restore its outdated map while the newest folder is still loading", async () => {
  const store = await startFolderStore();
  onTestFinished(() => store.stop());
  const { start } = poolOf({ coordination: store.url, maxMemory: "16mb", heartbeatMs: 250, leaseMs: 1_500 });
  const [early, late] = [await start(), await start()];
  await early.setMany(Array.from({ length: 1_200 }, (_, i) => [`page:${i}`, "x".repeat(10_000)]));
  await early.close();
  await count(late);
  await late.close();
  await store.destroy();
  await store.restart();
  const { open } = Persistence;
  vi.spyOn(Persistence, "open").mockImplementation(async (options) => {
    if (options.node === late.node.nodeId) await sleep(4_000);
    return await open(options);
  });
  onTestFinished(() => void vi.restoreAllMocks());
  expect(await count(await start())).toEqual(new Set([2]));
});
