/** The library's messages name its options, wherever they are shown and whichever node wrote them. */
import { inspect } from "node:util";
import { Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { createCache } from "../../src/index.ts";
import { joinRing } from "../../src/ring/index.ts";
import { Cluster } from "../support/processes/node-process.ts";
import { startFolderStore } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";

async function openCluster() {
  const { url, stop } = await startFolderStore();
  const cluster = new Cluster(url);
  onTestFinished(() => cluster.end().then(stop));
  return {
    url,
    cluster,
    start: (options: object) => cluster.add(new SharedProcess({ coordination: url, ...options })),
  };
}

test("join errors, their warnings and their log lines name options", async () => {
  const { url, start } = await openCluster();
  await start({}).ready();
  const app = start({ partitions: 8 });
  const options = { coordination: url, partitions: 8 };
  const errors = await Promise.allSettled([
    createCache(options),
    joinRing(options),
    app.run("await cache.whenJoined()"),
  ]);
  await expect.poll(() => app.run("return seen.warnings")).toHaveLength(1);
  for (const shown of [...errors, ...(await app.run<unknown[]>("return [seen.warnings, seen.lines]"))]) {
    expect(inspect(shown)).toContain("start it with `partitions: 64`");
    expect(inspect(shown)).not.toContain("--partitions");
  }
});

test("the status and the log name an option in the library, and a flag on a server of the same cluster", async () => {
  const { cluster, start } = await openCluster();
  const server = await cluster.spawn("server").serving();
  const app = await start({ noEvict: ["sess:*"] }).ready();
  expect(await app.run("return (await cache.status()).warnings.join()")).toContain("`noEvict` differs");
  expect(await app.run("return seen.lines.join()")).toContain("`noEvict` differs");
  expect((await server.logged("settings-differ")).msg).toContain("--no-evict differs");
});

test("the library's Redis server names options, and omits flags that have none", async () => {
  const { start } = await openCluster();
  const app = await start({ redis: true, maxBuffers: "32mb" }).ready();
  const redis = new Redis(await app.run<string>("return cache.redisUrl()"));
  onTestFinished(() => redis.disconnect());
  await expect(redis.config("SET", "maxmemory-policy", "noeviction")).rejects.toThrow(/with `eviction`$/);
  await expect(redis.config("SET", "aclfile", "users")).rejects.toThrow(/immutable config$/);
  const value = Buffer.alloc(15 * 1024 ** 2);
  await expect(redis.mset({ a: value, b: value, c: value })).rejects.toThrow("`maxBuffers`");
});
