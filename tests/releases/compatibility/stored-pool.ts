/** Writes the data folder of a pool of `sharedCache` workers with a release, and checks that this tree opens it. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { thisRelease } from "../../../src/config/release.ts";
import { SharedProcess } from "../../support/shared-process.ts";

const entries = 200;
/** The window outlasts the fixture. */
const logIn = `return (await cache.rateLimit("ada", { name: "login", limit: 1, window: "36500d" })).allowed`;

/** Starts a worker whose coordination folder and data folder are in `home`. `release` is the folder of a build. */
export function startWorker(home: string, release?: string): Promise<SharedProcess> {
  const data = { dir: join(home, "data"), fsync: "always" };
  const worker = new SharedProcess({ coordination: join(home, "store"), partitions: 8, data }, [], release);
  onTestFinished(async () => void (await worker.kill()));
  return worker.ready();
}

export function startPool(home: string, length: number, release?: string): Promise<SharedProcess[]> {
  return Promise.all(Array.from({ length }, () => startWorker(home, release)));
}

/** Pauses all workers first, so that none sees another die and takes over its partitions. */
export async function killPool(workers: readonly SharedProcess[]): Promise<void> {
  for (const worker of workers) worker.signal("SIGSTOP");
  await Promise.all(workers.map((worker) => worker.kill()));
}

export async function fillPool(worker: SharedProcess): Promise<void> {
  await worker.fill(entries);
  await worker.run(`
    await cache.namespace("session", { evict: false }).set("1", { user: "grüße" });
    await cache.set("deleted", 1);
    await cache.delete("deleted");`);
  expect(await worker.run(logIn)).toBe(true);
}

export async function expectPoolEntries(worker: SharedProcess): Promise<void> {
  const numbers = Array.from({ length: entries }, (_, i) => i);
  const keys = [...numbers.map((i) => `key:${i}`), "session:1", "deleted"];
  const values = await worker.run(`return Promise.all(${JSON.stringify(keys)}.map((key) => cache.get(key)))`);
  expect(values).toEqual([...numbers, { user: "grüße" }, null]);
  expect(await worker.run(logIn)).toBe(false);
  expect(await worker.run("return seen.warnings")).toEqual([]);
}

const typed =
  "{ at: new Date(0), big: 1n, image: Buffer.alloc(2_000, 7), map: new Map([[1, new Set([NaN])]]) }";
const unnamedLimit = 'cache.rateLimit("ada", { limit: 3, window: "36500d", cost: 2 })';

/** Stores what came with feature level 10. */
function writeLevel10(worker: SharedProcess): Promise<void> {
  return worker.run(`
    await cache.set("typed", ${typed});
    await cache.namespace("shaped", { version: 2 }).set("1", "second");
    await ${unnamedLimit};
    await cache.namespace("cleared").set("value", 1);
    await cache.namespace("cleared", { evict: false }).set("exempt", 1);
    await cache.namespace("cleared").clear();`);
}

async function expectLevel10(worker: SharedProcess): Promise<void> {
  const found = await worker.run(`return {
    isTyped: process.getBuiltinModule("node:util").isDeepStrictEqual(await cache.get("typed"), ${typed}),
    shaped: await Promise.all([1, 2].map((version) => cache.namespace("shaped", { version }).get("1"))),
    allowed: (await ${unnamedLimit}).allowed,
    cleared: [await cache.has("cleared:value"), await cache.has("cleared:exempt")],
  }`);
  expect(found).toEqual({ isTyped: true, shaped: [null, "second"], allowed: false, cleared: [false, true] });
}

/** Three workers crash, so that no folder has all partitions. `level` is the feature level of the release. */
export async function writePool(release: string, level: number, home: string): Promise<void> {
  const workers = await startPool(home, 3, release);
  await fillPool(workers[0]!);
  if (level >= 10) await writeLevel10(workers[0]!);
  await killPool(workers);
}

/** `level` is the one that was passed to {@link writePool}. */
export async function expectPool(home: string, length: number, level = 0): Promise<void> {
  expect(readdirSync(join(home, "data"))).toEqual(expect.arrayContaining(["worker-2", "worker-3"]));
  const workers = await startPool(home, length);
  for (const worker of workers) await expectPoolEntries(worker);
  if (level >= 10) await expectLevel10(workers[0]!);
  expect(await workers[0]!.run("return (await cache.status()).feature_level")).toBe(thisRelease.level);
}
