/** The fencing tokens and versions of a cluster that 0.8.0 has founded, which has no token base. */
import { expect, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import type { SharedProcess } from "../support/shared-process.ts";
import { temporaryFolder } from "./compatibility/stored-cluster.ts";
import { startWorker } from "./compatibility/stored-pool.ts";
import { folderOf } from "./releases.ts";

test("an upgrade from 0.8.0 keeps the values and the order of tokens and versions, and a new store raises them", async () => {
  const tokens: string[] = [];
  const takeToken = async (child: SharedProcess): Promise<void> => {
    tokens.push(
      await child.run(
        `const lock = await cache.lock("job", { ttl: "1h" }); await lock.release(); return lock.token`,
      ),
    );
  };
  const start = async (home: string, release?: string): Promise<SharedProcess> => {
    const child = await startWorker(home, release);
    await takeToken(child);
    return child;
  };
  const entryAt = (child: SharedProcess) => child.run<{ version: string }>('return cache.entry("key:0")');
  const store = temporaryFolder();
  const old = await start(store, folderOf("9beead67"));
  await old.fill(1);
  const entry = await entryAt(old);
  await old.run("await cache.close()");
  const current = await start(store);
  expect(await current.run("return cache.status()")).toMatchObject({ feature_level: thisRelease.level });
  expect(await entryAt(current)).toEqual(entry);
  const write = `return cache.set("key:0", 1, { if: { version: "${entry.version}" } })`;
  expect(await current.run(write)).toMatchObject({ stored: true });
  expect(tokens).toEqual(Array(2).fill(expect.stringMatching(/^0{8}\d{17}$/)));

  await current.kill();
  await start(temporaryFolder());
  expect(tokens).toEqual([...new Set(tokens)].sort());
});
