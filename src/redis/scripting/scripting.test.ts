import { once } from "node:events";
import { Redlock } from "@sesamecare-oss/redlock";
import { Redis } from "ioredis";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import { CacheNode } from "../../node/node.ts";
import { silentLog } from "../../telemetry/log.ts";
import { User } from "../../users/user.ts";
import { Users } from "../../users/users.ts";
import { type RedisOptions, startRedis } from "../server/server.ts";
import { shaOf } from "./script-cache.ts";

const overLimit = /^ERR OPERATION_TOO_LARGE the script exceeded/;
const increment = `local n = (redis.call("get", KEYS[1]) or 0) + 1 redis.call("set", KEYS[1], n) return n`;
/** The SHA-1 of the release script that aiocache sends. */
const nativeSha = "ae3671744a5dbb24ea37ef607b8b10ac7856d43e";
const upTo = (length: number): number[] => Array.from({ length }, (_, i) => i + 1);

let cluster: MemoryCluster;
let clients: Redis[];
let redis: Redis;

beforeAll(async () => {
  cluster = await MemoryCluster.start({ partitions: 16, advertiseRedisCluster: "127.0.0.1:1" });
  clients = [0, 1, 2].map((node) => cluster.client(node));
  redis = clients[0]!;
});
beforeEach(() => redis.flushall());
afterAll(() => cluster.close());

/** Starts a separate node whose Redis server has these options. */
async function startWith(options: Partial<RedisOptions>, password?: string) {
  const own = await MemoryCluster.start({ partitions: 16 }, 1);
  const service = own.nodes[0]!;
  const server = await startRedis({
    host: "127.0.0.1",
    port: 0,
    service,
    ring: () => service.ring,
    log: silentLog,
    runtime,
    ...options,
  });
  const client = new Redis(server.port, "127.0.0.1", { password, enableReadyCheck: false });
  onTestFinished(async () => {
    client.disconnect();
    await server.close();
    await own.close();
  });
  return { server, client };
}

describe.each([
  { place: "at the owner", keys: ["{a}1", "{a}2"] },
  { place: "under locks", keys: ["a", "b"] },
])("$place", ({ keys }) => {
  test("concurrent scripts at all nodes are serialized", async () => {
    const script = `local n = redis.call("get", KEYS[1]) or 0
      redis.call("set", KEYS[1], n + 1) assert(redis.call("incr", KEYS[2]) == n + 1) return n + 1`;
    const seen = (await Promise.all(
      upTo(150).map((i) => clients[i % 3]!.eval(script, 2, ...keys)),
    )) as number[];
    expect(seen.sort((a, b) => a - b)).toEqual(upTo(150));
  });

  test("a script may call thousands of commands, and hundreds inside pcall", async () => {
    await redis.eval(`for i = 1, 3000 do redis.call("incr", KEYS[1]) end`, 2, ...keys);
    await redis.eval(`for i = 1, 200 do pcall(function() redis.call("incr", KEYS[2]) end) end`, 2, ...keys);
    expect(await redis.mget(keys)).toEqual(["3000", "200"]);
  });

  test("pcall(redis.call, ...) catches the errors of many commands", async () => {
    const script = `local failed = 0
      for i = 1, 1200 do
        if not pcall(redis.call, i % 2 == 0 and "lpop" or "incr", KEYS[2]) then failed = failed + 1 end
      end
      return failed`;
    expect(await redis.eval(script, 2, ...keys)).toBe(600);
    expect(await redis.get(keys[1]!)).toBe("600");
  });

  test("large values and commands pass through a script", async () => {
    const value = Buffer.alloc(8 * 1024 * 1024, "\xfe\0", "latin1");
    const echo = `redis.call("set", KEYS[1], ARGV[1]) return redis.call("get", KEYS[1])`;
    expect(value.equals((await redis.callBuffer("eval", echo, 2, ...keys, value)) as Buffer)).toBe(true);
    const add = `redis.call("sadd", KEYS[2], unpack(ARGV, 1, 2000)) return redis.call("sadd", KEYS[2], unpack(ARGV))`;
    expect(await redis.eval(add, 2, ...keys, ...upTo(7_000))).toBe(5_000);
  });
});

test("scripts that take undeclared keys in opposite orders are serialized", async () => {
  const script = `local n = redis.call("incr", KEYS[1]) return redis.call("incr", ARGV[1]) - n`;
  const gaps = await Promise.all(
    upTo(90).map((i) => clients[i % 3]!.eval(script, 1, ...(i % 2 ? ["a", "b"] : ["b", "a"]))),
  );
  expect(new Set(gaps)).toEqual(new Set([0]));
  expect(await redis.mget("a", "b")).toEqual(["90", "90"]);
});

test("pipelined scripts keep their order, with declared and undeclared keys", async () => {
  for (const client of clients) {
    const pipeline = client.pipeline().set("k", 0);
    for (let i = 0; i < 20; i++) {
      pipeline.incr("k").eval(`return redis.call("incr", "k")`, 1, "other").eval(increment, 1, "k");
      pipeline.eval(increment, 2, "k", "b").eval(`repeat ${increment} until true`, 1, "k");
    }
    expect((await pipeline.exec())!.slice(1)).toEqual(upTo(100).map((n) => [null, n]));
  }
});

test("a script that misleads the key analysis gets an error", async () => {
  const script = `do local _VERSION = KEYS[1] end return redis.call("incr", _VERSION)`;
  await expect(redis.eval(script, 2, "a", "b")).rejects.toThrow(/undeclared key/);
  await expect(redis.eval(script, 1, "a")).rejects.toThrow(/^ERR/);
  expect(await redis.dbsize()).toBe(0);
});

test("a script can scan and delete the keys of its database", async () => {
  const client = cluster.client(1);
  await client.select(1);
  await Promise.all([redis.set("k1", 1), client.mset(upTo(500).flatMap((i) => [`k${i}`, "v"]))]);
  const script = `local cursor = "0" repeat
      local page = redis.call("scan", cursor, "match", "k*", "count", 100) cursor = page[1]
      for _, key in ipairs(page[2]) do redis.call("del", key) end
    until cursor == "0"`;
  await client.eval(script, 0);
  expect([await redis.dbsize(), await client.dbsize()]).toEqual([1, 0]);
});

test("a script's messages are published only if it commits", async () => {
  const subscriber = cluster.client(0);
  await subscriber.subscribe("news");
  const first = once(subscriber, "message");
  await expect(
    redis.eval(`redis.call("publish", "news", "lost") string.rep("x", 2^29)`, 1, "a"),
  ).rejects.toThrow(overLimit);
  expect(await redis.eval(`return redis.call("publish", "news", "kept")`, 1, "a")).toBe(1);
  expect(await first).toEqual(["news", "kept"]);
});

test("SCRIPT LOAD and FLUSH reach all nodes, also from a transaction", async () => {
  const sha = shaOf(Buffer.from(increment));
  const known = () => Promise.all(clients.map((client) => client.script("EXISTS", sha, nativeSha)));
  await clients[1]!.eval(increment, 1, "b");
  await redis.script("FLUSH");
  expect(await known()).toEqual(clients.map(() => [0, 1]));
  expect(await redis.multi().script("LOAD", increment).evalsha(sha, 1, "a").exec()).toEqual([
    [null, sha],
    [null, 1],
  ]);
  expect(await known()).toEqual(clients.map(() => [1, 1]));
});

test("a native script runs as Lua when its keys are in several slots", async () => {
  const [first, second] = clients.map((client) => new Redlock([client], { retryCount: 0 }));
  const lock = await first!.acquire(["a", "b"], 600_000);
  await expect(second!.acquire(["c", "b"], 600_000)).rejects.toThrow();
  expect(await redis.exists("a", "b", "c")).toBe(2);
  await lock.release();
  expect(await redis.dbsize()).toBe(0);
});

test.each([0, 2])("a native script that selects database %i locks there, like its Lua", async (db) => {
  const other = cluster.client(1);
  await other.select(5);
  const [first, second] = [redis, other].map((client) => new Redlock([client], { retryCount: 0, db }));
  const lock = await first!.acquire(["a"], 600_000);
  await expect(second!.acquire(["a"], 600_000)).rejects.toThrow();
  await expect(second!.acquire(["a", "b"], 600_000)).rejects.toThrow();
  await other.select(db);
  expect(await other.keys("*")).toEqual(["a"]);
  await lock.release();
  expect(await other.keys("*")).toEqual([]);
});

test("scripts work on the keys of nodes that run no Lua", async () => {
  const serve = vi.spyOn(CacheNode.prototype, "serveScripts").mockReturnValue();
  const own = await MemoryCluster.start({ partitions: 16 }, 2).finally(() => serve.mockRestore());
  onTestFinished(() => own.close());
  const client = own.client();
  expect(await Promise.all(upTo(5).map(() => client.eval(increment, 1, "a")))).toEqual(upTo(5));
});

test("each command is checked against the user's rights", async () => {
  const user = new User("default", { role: "write", keys: ["{a}own*"], channels: [] }, "", async () => true);
  const { client } = await startWith({ users: new Users([user], runtime, silentLog) }, "secret");
  const run = (name: string, args: string[]) =>
    client.eval(`return redis.${name}(unpack(ARGV))`, 1, "{a}own", ...args);
  expect(await run("call", ["incr", "{a}own2"])).toBe(1);
  for (const command of ["get {a}other", "copy {a}own {a}other", "keys *", "flushall", "publish c m"]) {
    await expect(run("call", command.split(" "))).rejects.toThrow(/^ERR ACL failure in script/);
    expect(await run("acl_check_cmd", command.split(" "))).toBeNull();
  }
});

test("with Lua disabled, only native scripts run", async () => {
  const { client, server } = await startWith({ disableLua: true });
  await expect(client.eval("return 1", 0)).rejects.toThrow(/--disable-lua/);
  await expect(client.script("LOAD", "return 1")).rejects.toThrow(/--disable-lua/);
  expect(server.refusals.script).toBe(2);
  expect(await client.evalsha(nativeSha, 1, "lock", "token")).toBe(0);
});

test("the engine is loaded by the first Lua script, whose warnings are logged", async () => {
  const webAssembly = Reflect.get(globalThis, "WebAssembly");
  let uses = 0;
  vi.stubGlobal("WebAssembly", new Proxy(webAssembly, { get: (target, name) => ++uses && target[name] }));
  onTestFinished(() => void vi.unstubAllGlobals());
  const warn = vi.fn();
  const { client } = await startWith({ log: { ...silentLog, warn } });
  await client.evalsha(nativeSha, 1, "lock", "token");
  expect(uses).toBe(0);
  await client.eval(`redis.log(redis.LOG_WARNING, "né", 1) pcall(redis.call, "ping")`, 0);
  expect(uses).toBeGreaterThan(0);
  expect(warn.mock.calls).toMatchObject([[{ event: "script-warning", text: "né 1" }, expect.any(String)]]);
});

test.each([
  [`return server == redis and server.call("incr", KEYS[1])`, 1],
  [`return server.call("incr", ARGV[1])`, 1],
  [`return type(redis.call("wait", 1, 0))`, "number"],
  [`return {type(os.clock()), (next(os))}`, ["number", "clock"]],
  [
    `cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('{"a":[[],{}]}'))`,
    '{"a":[[],{}]}',
  ],
  [`return cjson.encode(cjson.decode("[]"))`, "{}"],
  [`return cjson.encode(setmetatable({}, {__is_cjson_array = true}))`, "[]"],
  [
    `cjson.decode_array_with_array_mt(true) local mark = getmetatable(cjson.decode("[]"))
    return {mark.__is_cjson_array, (pcall(function() mark.__is_cjson_array = false end))}`,
    [1, null],
  ],
])("additions since Redis 7.0: %s", async (script, expected) => {
  expect(await redis.eval(script, 1, "a", "b")).toEqual(expected);
});
