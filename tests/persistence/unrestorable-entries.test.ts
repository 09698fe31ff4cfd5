/** The ways in which an entry could return without the invalidation that followed it. */
import { cpSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { unrestorableTag } from "../../src/engine/keyspace/reserved-tags.ts";
import { ask } from "../support/command.ts";
import { Cluster } from "../support/processes/node-process.ts";
import { startRedisServer } from "../support/servers/redis.ts";
import { SharedProcess } from "../support/shared-process.ts";

/** More per partition than the tag index lists. */
const count = 200;
const keys = JSON.stringify(Array.from({ length: count }, (_, i) => `key:${i}`));
const all = { ordinary: count, unrestorable: count, exempt: 1 };
const onlyOrdinary = { ordinary: count, unrestorable: 0, exempt: 0 };

let folder: string;
let coordination: string;
let cluster: Cluster;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "ringcache-unrestorable-"));
  coordination = join(folder, "store");
  cluster = new Cluster(coordination);
});
afterEach(async () => {
  await cluster.end();
  rmSync(folder, { recursive: true });
});

const start = (options: object = {}): Promise<SharedProcess> =>
  cluster.add(new SharedProcess({ coordination, partitions: 4, ...options })).ready();
const startWithDisk = (node: string): Promise<SharedProcess> =>
  start({ node, data: { dir: join(folder, node) } });

async function stop(app: SharedProcess): Promise<void> {
  await app.run("await cache.close()");
  await app.kill();
}

async function ringcache(...args: string[]): Promise<unknown> {
  const { code, stdout, stderr } = await ask([...args, "--json", "--coordination", coordination]);
  expect(code, stdout + stderr).toBe(0);
  return JSON.parse(stdout);
}

function settled(...ids: string[]): Promise<void> {
  const members = ids.map((id) => expect.objectContaining({ id, dead: "" }));
  return expect
    .poll(() => ringcache("status"))
    .toMatchObject({ members: expect.arrayContaining(members), unsettled_partitions: 0 });
}

async function fill(app: SharedProcess, value = "old"): Promise<void> {
  await app.fill(count);
  await app.run(`
    const options = { tags: ["products", "${unrestorableTag}"] };
    await Promise.all(${keys}.map((key) => cache.namespace("unrestorable").set(key, "${value}", options)));
    await cache.namespace("exempt", { evict: false }).set("key:0", "${value}", options);`);
}

async function found(app: SharedProcess): Promise<typeof all> {
  const within = (name: string): Promise<number> =>
    app.run(`return (await cache.namespace("${name}").getMany(${keys})).size`);
  return {
    ordinary: await app.count(count),
    unrestorable: await within("unrestorable"),
    exempt: await within("exempt"),
  };
}

test("a restore counts unrestorable entries as expired, and doesn't replace live ones", async () => {
  const [app, file] = [await start(), join(folder, "cache.bak")];
  const counts = { stored: count, kept: 0, expired: count + 1 };
  await fill(app);
  expect(await ringcache("backup", file)).toMatchObject({ entries: 2 * count + 1 });
  await app.run("await cache.clear({ all: true })");
  expect(await ringcache("restore", file)).toEqual(counts);
  expect(await found(app)).toEqual(onlyOrdinary);
  await fill(app, "new");
  expect(await ringcache("restore", file, "--replace")).toEqual(counts);
  expect(await app.run(`return cache.namespace("unrestorable").get("key:0")`)).toBe("new");
});

test("unrestorable entries in an attic neither return nor conflict with live ones", async () => {
  const lost = await startWithDisk("a");
  await fill(lost);
  await stop(lost);
  const starting = startWithDisk("b");
  await expect
    .poll(async () => (await ask(["recover", "--coordination", coordination])).stdout)
    .toContain("--accept-loss");
  expect(await ask(["recover", "--accept-loss", "--coordination", coordination])).toMatchObject({ code: 0 });
  const app = await starting;
  await app.run(
    `await cache.namespace("unrestorable").set("key:0", "new", { tags: ["${unrestorableTag}"] })`,
  );
  await startWithDisk("a");
  await settled("a", "b");
  expect(await ringcache("restore", join(folder, "a/attic"))).toEqual({
    stored: count,
    kept: 0,
    expired: count + 1,
  });
  expect(await found(app)).toEqual({ ...onlyOrdinary, unrestorable: 1 });
});

test("an export leaves out unrestorable entries, which would return from Redis without their tags", async () => {
  const [app, server] = await Promise.all([start({ redis: true }), startRedisServer()]);
  onTestFinished(() => server.stop());
  const url = `redis://127.0.0.1:${server.port}`;
  await fill(app);
  const redis = new Redis(await app.run<string>("return cache.redisUrl()"));
  expect(await redis.keys("*").finally(() => redis.disconnect())).toHaveLength(count);
  expect(await app.run("let n = 0; for await (const _ of cache.keys()) n++; return n")).toBe(2 * count + 1);
  expect(await ringcache("export", url, "--verify")).toMatchObject({ copied: count, problems: [] });
  await app.run("await cache.clear({ all: true })");
  await ringcache("import", url);
  expect(await found(app)).toEqual(onlyOrdinary);
});

test("a disk that has lost an invalidation gives no unrestorable entry to its node or a later replica", async () => {
  const [dir, snapshot] = [join(folder, "a"), join(folder, "snapshot")];
  const first = await startWithDisk("a");
  await fill(first);
  first.signal("SIGSTOP");
  cpSync(dir, snapshot, { recursive: true });
  first.signal("SIGCONT");
  await first.run(`await cache.invalidateTag("products")`);
  await first.kill();
  rmSync(dir, { recursive: true });
  renameSync(snapshot, dir);
  const resumed = await startWithDisk("a");
  expect(await found(resumed)).toEqual(onlyOrdinary);
  const replica = await startWithDisk("b");
  await settled("a", "b");
  await resumed.kill();
  expect(await found(replica)).toEqual(onlyOrdinary);
  await fill(replica);
  expect(await found(replica)).toEqual(all);
});

test("no worker of a restarted pool serves the unrestorable entries of its folder", async () => {
  const startPool = () => Promise.all([1, 2].map(() => start({ data: { dir: join(folder, "pool") } })));
  const workers = await startPool();
  await settled();
  await fill(workers[0]!);
  await Promise.all(workers.map((worker) => worker.kill()));
  const restarted = await startPool();
  await settled();
  for (const worker of restarted) expect(await found(worker)).toEqual(onlyOrdinary);
});

test("a partition that is handed back to a disk loses only its unrestorable entries", async () => {
  const [saving, diskless] = [await startWithDisk("a"), await start({ node: "b" })];
  await settled("a", "b");
  await fill(saving);
  await stop(saving);
  await stop(diskless);
  expect(await found(await startWithDisk("a"))).toEqual(onlyOrdinary);
});

test("handovers, failovers and a sync from a live owner keep unrestorable entries", async () => {
  await stop(await startWithDisk("a"));
  const a = await startWithDisk("a");
  await fill(a);
  const b = await startWithDisk("b");
  await settled("a", "b");
  expect(await found(b)).toEqual(all);
  await a.kill();
  expect(await found(b)).toEqual(all);
  const returned = await startWithDisk("a");
  await settled("a", "b");
  await b.kill();
  expect(await found(returned)).toEqual(all);
});
