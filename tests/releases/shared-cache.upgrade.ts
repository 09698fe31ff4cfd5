/** Nodes before level 5 don't wait for the read lease of a thread that has died, so its near cache must stay off. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ringcache, urlOf } from "../support/processes/deployment.ts";
import { Cluster, settled } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf, programOf } from "./releases.ts";

const entries = 200;
const keys = Array.from({ length: 16 }, (_, i) => `key:${i}`);

test("sharedCache works beside 0.4.0 as a member and as a client, and uses its near cache from level 5", async () => {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--partitions", "8"]);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
  });
  const script = programOf("d10a94fb");
  const old = await Promise.all([1, 2].map((i) => cluster.spawn(`old-${i}`, { script }).serving()));
  await settled(old);
  const start = (role: string) =>
    cluster.add(new SharedProcess({ coordination: nats.url, partitions: 8, role })).ready();
  const [member, client, leaver] = [await start("member"), await start("client"), await start("member")];
  await client.fill(entries);
  leaver.send(JSON.stringify([0, "void cache.set('farewell', 1); process.exit()"]));
  expect(await leaver.exited).toEqual({ code: 0, signal: null });
  expect((await old[0]!.http.get("farewell")).status).toBe(200);

  for (const child of [member, client]) {
    expect(await child.count(entries)).toBe(entries);
    const near = await child.run(`
      const keys = ${JSON.stringify(keys)};
      for (let round = 0; round < 50; round++) await cache.getMany(keys);
      return keys.filter((key) => cache.peek(key) !== undefined);`);
    expect(near).toEqual([]);
  }
  await old[1]!.http.delete("farewell");
  for (const child of [member, client]) expect(await child.run("return cache.has('farewell')")).toBe(false);

  const countAllowed = `
    const calls = ${JSON.stringify(keys)}.map((key) => cache.rateLimit(key, { name: "login", limit: 1, window: "1h" }));
    return (await Promise.all(calls)).filter(({ allowed }) => allowed).length;`;
  const clearCached = "return cache.clear({ only: 'cached' }).then(() => 'cleared', (error) => error.code)";
  await member.run("await cache.namespace('session', { evict: false }).set('1', 1)");
  expect([await member.run(countAllowed), await client.run(countAllowed)]).toEqual([keys.length, 0]);
  for (const child of [member, client]) expect(await child.run(clearCached)).toBe("UPGRADE_INCOMPLETE");

  const upgraded = await cluster.spawn("new").serving();
  for (const node of old) await node.terminate();
  await expect
    .poll(() => ringcache("upgrade", "--finish", "--url", urlOf(upgraded)))
    .toMatchObject({ code: 0 });
  for (const child of [member, client]) await child.cacheNear(keys);
  await upgraded.http.delete("key:0");
  for (const child of [member, client]) {
    expect(await child.run("return cache.peek('key:0') ?? 'gone'")).toBe("gone");
    expect(await child.count(entries)).toBe(entries - 1);
    expect(await child.run("return seen.warnings")).toEqual([]);
  }
  expect(await client.run(countAllowed)).toBe(0);
  expect(await client.run(clearCached)).toBe("cleared");
  expect([await member.count(entries), await member.run("return cache.has('session:1')")]).toEqual([0, true]);
});

test.each(["await cache.close()", "process.exit()"])(
  "a pool of workers opens the data folder of a createCache of 0.4.0 that ended with %s",
  async (end) => {
    const home = mkdtempSync(join(tmpdir(), "ringcache-pool-"));
    onTestFinished(() => rmSync(home, { recursive: true }));
    const options = { coordination: join(home, "store"), data: { dir: join(home, "data") } };
    const program = `import { createCache } from "ringcache";
      const cache = await createCache(${JSON.stringify(options)});
      for (let i = 0; i < ${entries}; i++) await cache.set("key:" + i, i);
      ${end}`;
    execFileSync(process.execPath, ["--input-type=module", "-e", program], { cwd: folderOf("d10a94fb") });
    for (const length of [3, 1]) {
      const workers = Array.from({ length }, () => new SharedProcess(options));
      const kill = async () => void (await Promise.all(workers.map((worker) => worker.kill())));
      onTestFinished(kill);
      await Promise.all(workers.map((worker) => worker.ready()));
      for (const worker of workers) expect(await worker.count(entries)).toBe(entries);
      await kill();
    }
  },
);

test("concurrent misses load once beside 0.6.0, whose owners can't combine a read with a load", async () => {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, []);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
  });
  const start = (role: string, folder?: string) =>
    cluster
      .add(new SharedProcess({ coordination: nats.url, partitions: 8, role }, undefined, folder))
      .ready();
  const children = [
    await start("member", folderOf("4a000d75")),
    await start("member"),
    await start("client"),
  ];
  const load = `
    const load = async (key) => key + " load " + await cache.increment("loads of " + key);
    return Promise.all(${JSON.stringify(keys)}.map((key) => cache.getOrSet(key, () => load(key))));`;
  for (const round of ["misses", "hits"]) {
    for (const values of await Promise.all(children.map((child) => child.run(load))))
      expect(values, round).toEqual(keys.map((key) => `${key} load 1`));
  }
});
