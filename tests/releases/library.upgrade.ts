/** The library in a cluster that it shares with the last release, and on the data folder of an early one. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { ThreadsApp } from "../library/lifecycle/threads-app.ts";
import { Cluster } from "../support/processes/node-process.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { folder } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf, lastRelease, prebuild, programOf } from "./releases.ts";

prebuild(lastRelease.commit);

const entries = 200;
const keys = Array.from({ length: 16 }, (_, i) => `key:${i}`);
const list = JSON.stringify(keys);
const each = (value: unknown) => keys.map(() => value);

/** A member and a client of each release. */
async function mixedCluster() {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, []);
  onTestFinished(() => cluster.end().then(() => nats.stop()));
  const start = (role: string, build?: string) =>
    cluster.add(new SharedProcess({ coordination: nats.url, partitions: 8, role }, undefined, build)).ready();
  const build = folderOf(lastRelease.commit);
  const [old, member] = [await start("member", build), await start("member")];
  const [oldClient, client] = await Promise.all([start("client", build), start("client")]);
  return { old, member, oldClient, client, all: [old, member, oldClient, client] };
}

test("concurrent misses in both releases load once", async () => {
  const { all } = await mixedCluster();
  const load = `
    const load = async (key) => key + " load " + await cache.increment("loads of " + key);
    return Promise.all(${list}.map((key) => cache.getOrSet(key, () => load(key))));`;
  for (const round of ["misses", "hits"]) {
    for (const values of await Promise.all(all.map((child) => child.run(load))))
      expect(values, round).toEqual(keys.map((key) => `${key} load 1`));
  }
});

test("invalidations reach the near caches of both releases, and entries taken over from the last one", async () => {
  const { old, member, client, all } = await mixedCluster();
  /** More than the tag index lists in each partition. */
  const rows = Array.from({ length: 400 }, (_, i) => `rows:${i}`);
  const [every, some] = [rows, rows.slice(0, 20)].map((names) => JSON.stringify(names));
  const cases = [
    [`cache.invalidateTag(${some})`, 380],
    [`cache.invalidateTag(${some}, { mode: "expire" })`, 380],
    [`cache.deleteMany(${some})`, 380],
    ['cache.invalidateTag("unused")', 400],
    ['cache.invalidateTag("all")', 0],
    ['cache.namespace("rows").clear()', 0],
    ['cache.namespace("rows").clear({ only: "cached" })', 0],
    ["cache.clear()", 0],
  ] as const;
  const fill = () =>
    old.run(
      `await Promise.all(${every}.map((key) => cache.set(key, 1, { tags: [key, "all"], ttl: "1h", stale: "1h" })))`,
    );
  const count = (child: SharedProcess) => child.run(`return (await cache.getMany(${every})).size`);
  for (const caller of [old, member]) {
    for (const [call, left] of cases) {
      await fill();
      for (const child of all) await child.readRepeatedly(rows);
      await caller.run(`await ${call}`);
      expect(await Promise.all(all.map(count)), call).toEqual(all.map(() => left));
    }
  }
  const loadNested = async () => {
    await member.run(
      `await Promise.all(${every}.map((key) => cache.getOrSet(key, () => cache.has("inner"))))`,
    );
    return count(old);
  };
  // A cluster's first nested loads aren't stored until the shared window of the last removal has expired.
  await expect.poll(loadNested, { interval: 500 }).toBe(rows.length);
  await fill();
  await old.run("await cache.close()");
  await member.run(`await cache.invalidateTag(${every}.slice(1))`);
  expect(await count(client)).toBe(1);
});

test("a successor of the last release's owner ends the near-cache reads of both releases", async () => {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--partitions", "8"]);
  onTestFinished(() => cluster.end().then(() => nats.stop()));
  const start = (role: string, build?: string) =>
    cluster.add(new SharedProcess({ coordination: nats.url, partitions: 8, role }, undefined, build)).ready();
  const build = folderOf(lastRelease.commit);
  // The crash of a server is proven at once, while its leases still run.
  const old = await cluster.spawn("old", { script: programOf(lastRelease.commit) }).serving();
  const oldClient = await start("client", build);
  const [member, client] = [await start("member"), await start("client")];
  const incomplete =
    "const s = await cache.status(); return s.moving_partitions + s.under_replicated_partitions";
  await expect.poll(() => member.run(incomplete)).toBe(0);
  const write = (value: number) => member.run(`await cache.setMany(${list}.map((key) => [key, ${value}]))`);
  const peeked = `return ${list}.flatMap((key) => cache.peek(key) ?? [])`;
  await write(1);
  for (const reader of [oldClient, client]) await reader.cacheNear(keys);
  // They then read before they have handled any message.
  for (const reader of [oldClient, client]) reader.signal("SIGSTOP");
  await old.kill();
  await write(2);
  for (const reader of [oldClient, client]) {
    const found = reader.run(peeked);
    reader.signal("SIGCONT");
    expect(await found).not.toContain(1);
    // In 0.10.0, `getMany` may never settle after the read lease has lapsed.
    expect(await reader.run(`return Promise.all(${list}.map((key) => cache.get(key)))`)).toEqual(each(2));
  }
  await client.cacheNear(keys);
  await write(3);
  expect(await client.run(`return [...(await cache.getMany(${list})).values()]`)).toEqual(each(3));
});

test("both releases read typed values, and a mixed cluster clears the values of both", async () => {
  const { old, member, oldClient, client } = await mixedCluster();
  const row = "{ at: new Date(0), hash: Buffer.of(1), score: NaN }";
  await member.run(`await Promise.all(${list}.map((key) => cache.set(key, ${row})))`);
  const read = `return Promise.all(${list}.map((key) => cache.get(key).then(({ at, hash, score }) => [at.getTime(), hash[0], String(score)])))`;
  for (const child of [oldClient, client]) expect(await child.run(read)).toEqual(each([0, 1, "NaN"]));
  await old.run(`await cache.set("old", 1); await cache.lock("job", { ttl: "1h" })`);
  await member.run(
    `await Promise.all(${list}.map((key) => cache.increment("count " + key))); await cache.clear()`,
  );
  expect(await old.run("return (await cache.keys().next()).done")).toBe(true);
  expect(await client.run('return (await cache.lock("job", { ttl: "1h" })) === undefined')).toBe(true);
});

test("both releases read and compare large bytes", async () => {
  const { old, member, oldClient, client } = await mixedCluster();
  await client.run('await cache.set("image", Buffer.alloc(2_000, 7))');
  expect(await oldClient.run('return cache.get("image")')).toEqual(Buffer.alloc(2_000, 7).toJSON());
  const replace = 'return cache.compareAndSet("image", await cache.get("image"), Buffer.alloc(2_000, 8))';
  expect(await member.run(replace)).toBe(true);
  expect(await old.run('return cache.get("image")')).toEqual(Buffer.alloc(2_000, 8).toJSON());
});

test("contended updates in both releases all count, and each continues the other's backed cache", async () => {
  const { old, client, all } = await mixedCluster();
  const addTen = `
    await Promise.all([...${list}, ...${list}].map(async (key) => {
      for (let i = 0; i < 5; i++) await cache.update(key, (n = 0) => n + 1);
    }));`;
  await Promise.all(all.map((child) => child.run(addTen)));
  for (const child of [old, client])
    expect(await child.run(`return Promise.all(${list}.map((key) => cache.get(key)))`)).toEqual(each(40));
  const incrementAndSave = `
    const { backedCache } = await import("ringcache/store");
    const saved = [];
    const rows = backedCache(cache, "rows", {
      load: async () => new Map([["a", 1]]),
      save: async (changes) => void saved.push(...changes.map(({ value }) => value)),
    });
    return rows.increment("a").then(() => rows.flush()).then(() => saved);`;
  for (const [i, child] of all.entries()) expect(await child.run(incrementAndSave)).toEqual([2 + i]);
});

test("contended updates with slow callbacks in both releases all count", async () => {
  const { client, all } = await mixedCluster();
  const addFour = `
    const next = (n = 0) => new Promise((resolve) => setTimeout(resolve, 20, n + 1));
    await Promise.all(${list}.flatMap((key) => [1, 2, 3, 4].map(() => cache.update(key, next))));`;
  await Promise.all(all.map((child) => child.run(addFour)));
  expect(await client.run(`return Promise.all(${list}.map((key) => cache.get(key)))`)).toEqual(each(16));
});

test("a backed cache's versions rise through a rolling upgrade, and `forget` and `clear` work on the last release's partitions", async () => {
  const { old, oldClient, member, client, all } = await mixedCluster();
  const define = `
    const { backedCache } = await import("ringcache/store");
    globalThis.saved = [];
    globalThis.rows = backedCache(cache, "rows", { load: () => new Map(), save: (changes) => saved.push(...changes), delay: "1h" });`;
  for (const child of all) await child.run(define);
  const setAll = `await Promise.all(${list}.map((key) => rows.set(key, 1)));`;
  const versionsIn = (child: SharedProcess, flush = "rows.flush()") =>
    child.run<string[]>(`saved.length = 0; ${setAll} await ${flush};
      return ${list}.map((key) => saved.find((change) => change.key === key).version)`);
  const flushEach = `Promise.all(${list}.map((key) => rows.flush(key)))`;
  const rounds = [await versionsIn(old), await versionsIn(client, flushEach), await versionsIn(oldClient)];
  await old.run(setAll);
  await client.run('await rows.forget("key:0", { discard: true }); await rows.clear({ discard: true })');
  expect(await old.run(`return (await rows.getMany(${list})).size`)).toBe(0);
  rounds.push(await versionsIn(member));
  for (const child of [oldClient, old]) await child.run("await cache.close()");
  rounds.push(await versionsIn(client));
  for (const [i] of keys.entries()) {
    const versions = rounds.map((round) => round[i]!);
    expect([...new Set(versions)].sort()).toEqual(versions);
  }
});

test("both releases count in the same rate-limit windows, exactly and with a tolerance", async () => {
  const { old, member, oldClient, client } = await mixedCluster();
  /** How many of the calls were allowed, by key. */
  const allowed = (child: SharedProcess, calls: number, options: object) =>
    child.run(`
      return Promise.all(${list}.map(async (key) => {
        let count = 0;
        for (let i = 0; i < ${calls}; i++)
          if ((await cache.rateLimit(key, ${JSON.stringify({ window: "1h", ...options })})).allowed) count++;
        return count;
      }));`);
  expect(await allowed(old, 30, { limit: 50 })).toEqual(each(30));
  expect(await allowed(member, 30, { limit: 50 })).toEqual(each(20));
  for (const child of [oldClient, client]) {
    expect(await allowed(child, 10, { limit: 1_000, tolerance: 0.1 })).toEqual(each(10));
    await child.run("await cache.close()");
  }
  const counts = (limit: number) =>
    old.run(`return Promise.all(${list}.map((key) => cache.get("rate-limit:3600000;${limit}:" + key)))`);
  expect([await counts(50), await counts(1_000)]).toEqual([each(50), each(20)]);
});

test("the stores of express-rate-limit in both releases count, refund and reset together", async () => {
  const { old, client } = await mixedCluster();
  const call = (child: SharedProcess, method: string) =>
    child.run(`
        const { expressStore } = await import("ringcache/rate-limit");
        const store = expressStore(cache, { name: "login" });
        store.init({ windowMs: 3_600_000, limit: 5 });
        return Promise.all(${list}.map(async (key) => (await store.${method}(key))?.totalHits ?? 0));`);
  await call(client, "decrement");
  expect(await call(old, "increment")).toEqual(each(1));
  expect(await call(client, "increment")).toEqual(each(2));
  await call(client, "decrement");
  expect(await call(old, "get")).toEqual(each(1));
  await call(old, "resetKey");
  expect(await call(client, "increment")).toEqual(each(1));
});

/** Executes `code` for each session. It sees `id`, and `call` for the methods of the process's own store. */
function forAll(child: SharedProcess, code: string): Promise<unknown[]> {
  return child.run(`
    globalThis.store ??= new (await import("ringcache/session")).RingcacheSessionStore(cache);
    const call = (method, ...args) =>
      new Promise((resolve, reject) => store[method](...args, (error, value) => (error ? reject(error) : resolve(value))));
    return Promise.all(${list}.map(async (id) => { ${code} }));`);
}

test("a session's change or logout in either release holds at once in both, even against a request in progress", async () => {
  const { all } = await mixedCluster();
  const expectVisits = async (visits: number | null) => {
    for (const child of [...all, ...all])
      expect(await forAll(child, 'return (await call("get", id))?.visits')).toEqual(each(visits));
  };
  const load = 'globalThis[id] = await call("get", id);';
  const save = 'globalThis[id].visits++; await call("set", id, globalThis[id]);';
  for (const first of all.slice(0, 2)) {
    await forAll(first, 'await call("set", id, { cookie: {}, visits: 0 })');
    for (const [i, child] of all.entries()) {
      await forAll(child, load + save);
      await expectVisits(i + 1);
    }
    for (const child of all) await forAll(child, load);
    await forAll(first, 'await call("destroy", id)');
    for (const child of all) await forAll(child, save);
    await expectVisits(null);
  }
});

test("the last release keeps all entries when a process that uses the cache in its main thread and in workers is killed", async () => {
  const store = await folder.start();
  const options = { coordination: store.url };
  const old = new SharedProcess(options, [], folderOf(lastRelease.commit));
  const app = new ThreadsApp(options);
  onTestFinished(() => Promise.all([old.kill(), app.kill()]).then(() => store.stop()));
  await (await old.ready()).fill(entries);
  await app.open(0);
  await app.open(1, 2, 3);
  await app.kill();
  expect(await old.count(entries)).toBe(entries);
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

test("a version or a new tag makes the last release's entries a miss, whichever release owns them", async () => {
  const { old, member, client } = await mixedCluster();
  for (const [i, child] of [member, client].entries()) {
    for (const [namespace, call] of [
      ["{ version: 2 }", "{}"],
      ["{}", '{ tags: ["added"] }'],
    ]) {
      await old.run(`await cache.namespace("rows${i}").setMany(${list}.map((key) => [key, "old"]))`);
      const read = (value: string) =>
        child.run(
          `return Promise.all(${list}.map((key) => cache.namespace("rows${i}", ${namespace}).getOrSet(key, () => "${value}", ${call})))`,
        );
      expect([await read("new"), await read("loaded again")]).toEqual([each("new"), each("new")]);
    }
  }
});

test("a waiter of the last release runs its own factory after this release's has failed", async () => {
  const { old, member } = await mixedCluster();
  const failing = member.run(`
    return cache.getOrSet("row", () => new Promise((_, reject) => { seen.fail = reject; say("loading"); })).catch(({ code }) => code)`);
  await member.said("loading");
  const waiting = old.run(`return cache.getOrSet("row", () => "own", { rethrow: true })`);
  await old.readRepeatedly(["row"]);
  await member.run(`seen.fail(new Error("not found"))`);
  expect([await failing, await waiting]).toEqual(["FACTORY_FAILED", "own"]);
});

test("both releases share a named rate limit, and count the cost of a call", async () => {
  const { all } = await mixedCluster();
  const call = 'return cache.rateLimit("alice", { name: "login", limit: 7, window: "1h", cost: 2 })';
  const allowed = [];
  for (const child of all) allowed.push((await child.run<{ allowed: boolean }>(call)).allowed);
  expect(allowed).toEqual([true, true, true, false]);
});

test("beside the last release, FLUSHDB through redisUrl() is refused, and counters stay readable by both", async () => {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, []);
  onTestFinished(() => cluster.end().then(() => nats.stop()));
  const options = { coordination: nats.url, partitions: 8, redis: true, version: 2 };
  const start = (build?: string) => cluster.add(new SharedProcess(options, undefined, build)).ready();
  const [old, member] = [await start(folderOf(lastRelease.commit)), await start()];
  const incomplete =
    "const s = await cache.status(); return s.moving_partitions + s.under_replicated_partitions";
  await expect.poll(() => member.run(incomplete)).toBe(0);
  const forAll = (child: SharedProcess, code: string) =>
    child.run(`return Promise.all(${list}.map(async (key) => ${code}))`);
  const limit = 'cache.rateLimit(key, { name: "api", limit: 9, window: "1h" })';
  for (const [i, child] of [member, old, member].entries()) {
    const results = await forAll(child, `[await cache.increment(key), (await ${limit}).remaining]`);
    expect(results).toEqual(each([i + 1, 8 - i]));
  }

  const redis = new Redis(await member.run<string>("return cache.redisUrl()")).on("error", () => {});
  onTestFinished(() => redis.disconnect());
  const refusal = "need feature level 11";
  await expect(redis.flushdb()).rejects.toThrow(refusal);
  await expect(redis.flushall()).rejects.toThrow(refusal);
  const longScript = "for i = 1, 500 do redis.call('INCR', KEYS[1]) end return redis.call('FLUSHDB')";
  for (const key of keys) await expect(redis.eval(longScript, 1, `key:r${key}`)).rejects.toThrow(refusal);
  expect(await forAll(old, "cache.update(key, (count) => count + 1)")).toEqual(each(4));
  const pullInNextBuild =
    'cache.namespace("key", { version: 3 }).pull(key.slice(4)).catch(({ code }) => code)';
  expect(await forAll(member, pullInNextBuild)).toEqual(each("VERSION_MISMATCH"));
  const pulls = "Promise.all([cache.pull(key), cache.pull(key), cache.set(key, 5)])";
  expect(await forAll(member, `(await ${pulls}).filter(Boolean)`)).toEqual(each([4]));
  expect(await forAll(member, "cache.pull(key)")).toEqual(each(5));
  for (const store of [
    'cache.set(key, 1, { ttl: "1h", stale: "1h", tags: [key] }).then(() => cache.invalidateTag(key, { mode: "expire" }))',
    'cache.getOrSet(key, () => undefined, { negativeTtl: "1h" })',
  ]) {
    await forAll(old, store);
    const reloaded = '[(await cache.pull(key)) ?? "none", await cache.getOrSet(key, () => 6)]';
    expect(await forAll(member, reloaded), store).toEqual(each(["none", 6]));
    await forAll(old, "cache.delete(key)");
  }
  await forAll(old, "cache.set(key, 1)");
  await member.run('await cache.namespace("key").clear()');
  expect(await forAll(old, "cache.has(key)")).toEqual(each(false));
  expect(await redis.exists(keys.map((key) => `key:r${key}`))).toBe(keys.length);
});
