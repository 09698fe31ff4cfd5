/** Release 0.7.0 doesn't know which members share a process. */
import { expect, onTestFinished, test } from "vitest";
import type { StatusReport } from "../../src/index.ts";
import { ThreadsApp } from "../library/lifecycle/threads-app.ts";
import { folder } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf } from "./releases.ts";

const entries = 300;

async function besideOldCoordinator() {
  const store = await folder.start();
  const options = { coordination: store.url };
  const old = new SharedProcess(options, [], folderOf("cfa4e1a4"));
  const [app, peer] = [new ThreadsApp(options), new SharedProcess(options)];
  onTestFinished(async () => {
    await Promise.all([old.kill(), app.kill(), peer.kill()]);
    await store.stop();
  });
  await (await old.ready()).fill(entries);
  return { old, app, peer };
}

test("0.7.0 keeps all entries when a process that uses the cache in its main thread and in workers is killed", async () => {
  const { old, app } = await besideOldCoordinator();
  await app.open(0);
  await app.open(1, 2, 3);
  await app.kill();
  expect(await old.count(entries)).toBe(entries);
});

test("workers are members beside 0.7.0, and keep a copy outside their process once it has left", async () => {
  const { old, app, peer } = await besideOldCoordinator();
  await app.open(1, 2, 3);
  await peer.ready();
  await old.run("await cache.close()");
  const partitionsWithoutCopy = async () => {
    const { members } = await peer.run<StatusReport>("return cache.status()");
    const own = members.find(({ id }) => id.includes(`-${peer.pid}-`))!;
    return members.reduce((sum, { partitions }) => sum + partitions, 0) - own.partitions - own.backups;
  };
  await expect.poll(partitionsWithoutCopy).toBe(0);
  await app.kill();
  expect(await peer.count(entries)).toBe(entries);
});
