/** Pools of `sharedCache` workers that a release has started. `RECORD` works as in `fixtures.upgrade.ts`. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test, vi } from "vitest";
import type { SharedProcess } from "../support/shared-process.ts";
import { checkout, ringcache } from "./compatibility/dev-cluster.ts";
import { archive, temporaryFolder } from "./compatibility/stored-cluster.ts";
import {
  expectPool,
  expectPoolEntries,
  fillPool,
  killPool,
  startPool,
  startWorker,
  writePool,
} from "./compatibility/stored-pool.ts";
import { folderOf, lastRelease, releases } from "./releases.ts";

/** Each worker in turn overwrites a key that all have read, and some may have in their near caches. */
async function expectInvalidations(workers: readonly SharedProcess[]): Promise<void> {
  await workers[0]!.run("await cache.set('near', 0)");
  for (const writer of workers) {
    for (const reader of workers) await reader.readRepeatedly(["near"]);
    await writer.run(`await cache.set('near', ${writer.pid})`);
    for (const reader of workers) expect(await reader.run("return cache.get('near')")).toBe(writer.pid);
  }
}

test.each(releases.filter(({ level }) => level >= 5))(
  "a pool of $version restarts from its data folder with more workers",
  async ({ version, level, commit }) => {
    const home = temporaryFolder();
    await writePool(folderOf(commit), level, home);
    if (process.env.RECORD === version)
      archive(home, join(checkout, "tests/releases/compatibility/fixtures", version, "pool.json.gz"));
    await expectPool(home, 4, level);
  },
);

describe("a pool of the last release", () => {
  const { commit } = lastRelease;

  test("keeps its entries up to date through a reload, a rollback, kills and the upgrade", async () => {
    const [home, old] = [temporaryFolder(), folderOf(commit)];
    const workers = await startPool(home, 3, old);
    await fillPool(workers[0]!);
    const steps = [
      { i: 0, signal: "SIGTERM", release: undefined },
      { i: 0, signal: "SIGTERM", release: old },
      { i: 0, signal: "SIGTERM", release: undefined },
      { i: 1, signal: "SIGTERM", release: undefined },
      { i: 2, signal: "SIGKILL", release: undefined },
    ] as const;
    for (const { i, signal, release } of steps) {
      const replaced = workers[i]!;
      workers[i] = await startWorker(home, release);
      replaced.signal(signal);
      await replaced.exited;
      await expectPoolEntries(workers[i]);
      await expectInvalidations(workers);
    }
    const finish = () => ringcache(checkout, ["upgrade", "--finish", "--coordination", join(home, "store")]);
    await vi.waitFor(finish, 30_000);
    await killPool(workers);
    await expectPool(home, 2);
  });

  test("is rolled back with a folder that this release has added to it", async () => {
    const [home, old] = [temporaryFolder(), folderOf(commit)];
    const workers = [await startWorker(home, old), await startWorker(home)];
    await fillPool(workers[0]!);
    await killPool(workers);
    expect(readdirSync(join(home, "data/worker-2"))).toEqual(
      expect.arrayContaining(["identity.state", "map.state"]),
    );
    for (const worker of await startPool(home, 2, old)) await expectPoolEntries(worker);
  });
});
