/** The fencing tokens and versions of a cluster that 0.8.0 has founded, which has no token base. */
import { expect, onTestFinished, test } from "vitest";
import { SharedProcess } from "../support/shared-process.ts";
import { temporaryFolder } from "./compatibility/stored-cluster.ts";
import { folderOf, lastRelease, prebuild } from "./releases.ts";

prebuild(lastRelease.commit, "9beead67", "d621e8ac");

test("an upgrade from 0.8.0 keeps the values and the order of tokens and versions, and a full stop raises them", async () => {
  const tokens: string[] = [];
  const takeToken = async (child: SharedProcess): Promise<void> => {
    tokens.push(
      await child.run(
        `const lock = await cache.lock("job", { ttl: "1h" }); await lock.release(); return lock.token`,
      ),
    );
  };
  const start = async (coordination: string, folder?: string): Promise<SharedProcess> => {
    const child = new SharedProcess({ coordination, partitions: 4 }, undefined, folder);
    onTestFinished(async () => void (await child.kill()));
    await takeToken(await child.ready());
    return child;
  };
  const entryAt = (child: SharedProcess) => child.run<{ version: string }>('return cache.entry("key:0")');
  const store = temporaryFolder();
  const old = await start(store, folderOf("9beead67"));
  await old.fill(1);
  const entry = await entryAt(old);
  let between = old;
  for (const commit of ["d621e8ac", lastRelease.commit]) {
    const previous = between;
    between = await start(store, folderOf(commit));
    await takeToken(previous);
    await previous.run("await cache.close()");
  }
  const current = await start(store);
  expect(await current.run("return cache.status()")).toMatchObject({ feature_level: lastRelease.level });
  expect(await entryAt(current)).toEqual(entry);
  await takeToken(between);
  await between.run("await cache.close()");
  await takeToken(current);
  expect(await entryAt(current)).toEqual(entry);
  const write = `return cache.set("key:0", 1, { if: { version: "${entry.version}" } })`;
  expect(await current.run(write)).toMatchObject({ stored: true });
  expect(new Set(tokens.map((token) => token.slice(0, 10)))).toEqual(new Set(["0000000001"]));

  await current.kill();
  await start(temporaryFolder());
  await start(store);
  expect(tokens).toEqual([...new Set(tokens)].sort());
});
