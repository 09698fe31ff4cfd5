/**
 * Tests of databases that the differential test against Redis can't cover: the other APIs, users, pushes,
 * disks and upgrades.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type RedisOptions as ClientOptions, Redis } from "ioredis";
import { afterEach, expect, test, vi } from "vitest";
import { ask } from "../../../tests/support/command.ts";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { askRedis } from "../../../tests/support/redis/node.ts";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import { reservedKey } from "../../engine/keyspace/fragments.ts";
import { keySizeBytesMax } from "../../engine/keyspace/limits.ts";
import { startHttp } from "../../http/server.ts";
import { type CreateCacheOptions, createCache, Embedded } from "../../index.ts";
import { storedKey } from "../../storage/databases.ts";
import { silentLog as log } from "../../telemetry/log.ts";
import { User } from "../../users/user.ts";
import { Users } from "../../users/users.ts";
import { type RedisOptions, startRedis } from "../server/server.ts";

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

async function start(redis: Partial<RedisOptions> = {}, options: Partial<CreateCacheOptions<string>> = {}) {
  const cache = await createCache<string>({
    coordination: new Embedded(),
    node: "a",
    partitions: 4,
    ...options,
  });
  await cache.node.whenReady();
  const shared = { host: "127.0.0.1", port: 0, service: cache.node, log, runtime };
  const server = await startRedis({ ...shared, ring: () => cache.node.ring, ...redis });
  const http = await startHttp({ ...shared, limits: { closeGraceMs: 0 } });
  cleanups.push(
    () => cache.close(),
    () => server.close(),
    () => http.close(),
  );
  const client = (db: number, more: ClientOptions = {}): Redis => {
    const connection = new Redis(server.port, "127.0.0.1", { db, ...more });
    cleanups.push(() => connection.disconnect());
    return connection;
  };
  const send = (...lines: string[]): Promise<string[]> =>
    askRedis(
      server.port,
      lines.map((line) => line.split(" ")),
    );
  return { cache, client, send, url: `http://127.0.0.1:${http.port}` };
}

const longest = "k".repeat(keySizeBytesMax);

test("SELECT in a transaction applies to later commands, and lasts only if it commits", async () => {
  const { client, send } = await start();
  const redis = client(1);
  await redis.multi().set("a", "1").select(2).set("b", "2").set("c", "2").exec();
  expect(await redis.client("INFO")).toContain(" db=2 ");
  expect(await redis.multi().dbsize().select(1).keys("*").exec()).toEqual([
    [null, 2],
    [null, "OK"],
    [null, ["a"]],
  ]);
  for (const lines of [
    ["MULTI", "SELECT 1", "DISCARD"],
    ["WATCH w", "INCR w", "MULTI", "SELECT 1", "EXEC"],
    ["SELECT 1", "RESET"],
  ])
    expect((await send(...lines, "EXISTS a")).at(-1)).toBe(":0");
});

test("WATCH of a key with the reserved prefix replies with an error, and the connection stays usable", async () => {
  const client = (await start()).client(0);
  await expect(client.watch(reservedKey("k"))).rejects.toThrow(
    "ERR this key prefix is reserved for internal use",
  );
  expect(await client.ping()).toBe("PONG");
});

test("WATCH sees only changes in the key's database", async () => {
  const { send } = await start();
  const after = async (...lines: string[]) =>
    (await send("SELECT 1", "SET k 1", "WATCH k", ...lines, "MULTI", "EXEC")).at(-1);
  expect(await after("SELECT 0", "SET k 2", "FLUSHDB")).toBe("*0");
  expect(await after("FLUSHDB", "SELECT 0")).toBe("*-1");
  expect(await after("MOVE k 2")).toBe("*-1");
});

test("replies name keys without the prefix", async () => {
  const redis = (await start({ cluster: { host: "127.0.0.1", port: 0 } })).client(3);
  await redis.zadd("z", 1, "m");
  await redis.rpush("l", "x", "y");
  expect(await redis.zmpop(2, "none", "z", "MIN")).toEqual(["z", [["m", "1"]]]);
  expect(await redis.lmpop(1, "l", "LEFT")).toEqual(["l", ["x"]]);
  expect(await redis.randomkey()).toBe("l");
  expect(await redis.cluster("GETKEYSINSLOT", await redis.cluster("KEYSLOT", "l"), 9)).toEqual(["l"]);
});

test("single-key commands outside database 0 join batches", async () => {
  const { cache, client } = await start();
  const redis = client(1);
  await redis.ping();
  const alone = vi.spyOn(cache.node, "execute");
  await redis.setex("k", 60, "v");
  expect(await redis.get("k")).toBe("v");
  expect(alone).not.toHaveBeenCalled();
});

test("the library lists, watches and clears only database 0", async () => {
  const { cache, client } = await start();
  const [zero, one] = [client(0), client(1)];
  // Waits for all partitions: one that starts serving after the watch has begun reports another gap.
  await zero.dbsize();
  const changes = cache.watch({});
  expect((await changes.next()).value).toEqual({ type: "gap" });
  await one.pipeline().set("k", "1").flushdb().set("k", "1").exec();
  await zero.set("", "0");
  await cache.set("{k}own", "0");
  expect((await changes.next()).value).toEqual({ type: "set", key: "{k}own" });
  const keys: string[] = [];
  for await (const key of cache.keys()) keys.push(key);
  expect(keys).toEqual(["{k}own"]);
  await cache.clear({ all: true });
  expect((await changes.next()).value).toEqual({ type: "clear", prefix: "" });
  await changes.return!();
  expect([await zero.dbsize(), await one.get("k")]).toEqual([0, "1"]);
});

test("keys with a database's prefix are refused over Redis and HTTP", async () => {
  const { client, url } = await start();
  const key = storedKey(1, Buffer.from("k"));
  for (const redis of [client(0), client(1)]) {
    await expect(redis.get(key)).rejects.toThrow("reserved");
    await expect(redis.ttl(key)).rejects.toThrow("reserved");
    await expect(redis.mset("a", "1", key, "1")).rejects.toThrow("reserved");
    await expect(redis.rename("a", key)).rejects.toThrow("reserved");
  }
  const response = await fetch(`${url}/entries/${key.toString("hex").replace(/../g, "%$&")}`);
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("KEY_INVALID")]);
});

test("notifications name the database, and key patterns apply in each", async () => {
  const user = (name: string, keys: string): User =>
    new User(name, { role: "admin", keys: [keys], channels: ["*"] }, "", async () => true);
  const { client } = await start({
    notify: "KEA",
    users: new Users([user("all", "*"), user("app", "app:*")], runtime, log),
  });
  const as = (username: string): Redis => client(12, { username, password: "any" });
  const [all, app, listener] = [as("all"), as("app"), as("app")];
  const heard: string[] = [];
  listener.on("pmessage", (_, channel, message) => heard.push(`${channel} ${message}`));
  await listener.psubscribe("__key*");
  await all.set("other", "1");
  await app.set("app:1", "1");
  await expect(app.get("other")).rejects.toThrow("NOPERM");
  expect(await app.keys("*")).toEqual(["app:1"]);
  await app.move("app:1", 0);
  await expect
    .poll(() => heard)
    .toEqual([
      "__keyspace@12__:app:1 set",
      "__keyevent@12__:set app:1",
      "__keyspace@12__:app:1 move_from",
      "__keyevent@12__:move_from app:1",
      "__keyspace@0__:app:1 move_to",
      "__keyevent@0__:move_to app:1",
    ]);
});

test.each([[[]], [["BCAST", "PREFIX", "k"]]])("tracking %j invalidates keys by their names", async (mode) => {
  const { client } = await start();
  const [reader, listener] = [client(1), client(0)];
  await reader.call("CLIENT", "TRACKING", "ON", "REDIRECT", await listener.client("ID"), ...mode);
  await listener.subscribe("__redis__:invalidate");
  const heard = new Promise((resolve) => listener.once("message", (_, keys) => resolve(keys)));
  await reader.get("key");
  await reader.set("key", "1");
  expect(await heard).toBe("key");
});

test("data folders and backups keep every database, and a flushed database stays empty", async () => {
  const folder = await mkdtemp(join(tmpdir(), "ringcache-databases-"));
  cleanups.push(() => rm(folder, { recursive: true }));
  const [data, file] = [{ dir: join(folder, "data") }, join(folder, "backup")];
  const first = await start({}, { data });
  const members = Array.from({ length: 2_000 }, (_, i) => `member ${i}`);
  for (const db of [0, 1, 15])
    await first.client(db).pipeline().set("", db).set(longest, db).sadd("set", members).exec();
  await first.client(1).flushdb();
  expect(await ask(["backup", file, "--url", first.url])).toMatchObject({ code: 0 });
  await first.cache.close();
  const restored = await start({}, { partitions: 3 });
  expect(await ask(["restore", file, "--url", restored.url])).toMatchObject({ code: 0 });
  for (const { client } of [restored, await start({}, { data })]) {
    expect(await client(1).dbsize()).toBe(0);
    for (const db of [0, 15]) {
      expect(await client(db).mget("", longest)).toEqual([`${db}`, `${db}`]);
      expect(new Set(await client(db).smembers("set"))).toEqual(new Set(members));
    }
  }
});

test("keys of 64 KiB work through every node, and replicas have the databases", async () => {
  const cluster = await MemoryCluster.start({ partitions: 6 });
  cleanups.push(() => cluster.close());
  const clients = [0, 1, 2].map((i) => cluster.client(i));
  for (const [i, redis] of clients.entries()) {
    await redis.pipeline().set(longest, "0").flushdb().select(1).exec();
    expect(await redis.incr(longest)).toBe(i + 1);
    expect(await redis.mget(longest, "none", longest)).toEqual([`${i + 1}`, null, `${i + 1}`]);
    await expect(redis.get(`${longest}k`)).rejects.toThrow("longer than 64 KiB");
  }
  const owner = cluster.nodes.findIndex((node) => node.owner(Buffer.from(longest)).is_local);
  await cluster.nodes[owner]!.close();
  const survivor = clients[(owner + 1) % 3]!;
  expect([
    await survivor.get(longest),
    await survivor.dbsize(),
    await survivor.select(0),
    await survivor.dbsize(),
  ]).toEqual(["3", 1, "OK", 0]);
});
