/** Scripts that outgrow the owner's fast path and must succeed all the same. */
import { once } from "node:events";
import type { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { mayChange } from "../../engine/operations/execute.ts";
import { lockOperationOf, optionsIn, TokenFlag } from "../../node/protocol/lock-wire.ts";
import { Transaction } from "../../node/transactions/transaction.ts";
import { CoroutineRunner } from "./runners/coroutine-runner.ts";
import { ThreadRunner } from "./runners/thread-runner.ts";
import { ScriptTimeout } from "./timeout.ts";

const upTo = (length: number): number[] => Array.from({ length }, (_, i) => i + 1);
const keysUpTo = (length: number): string[] => upTo(length).map((i) => `k${i}`);
/** Far more steps than the main thread allows. */
const compute = "local x = 0 for i = 1, 3e6 do x = x + i % 7 end";
/** Makes the rest of a script run in long mode. */
const prelude = `for i = 1, 100 do redis.call("exists", "prelude") end`;

let cluster: MemoryCluster;
let clients: Redis[];
let redis: Redis;

beforeAll(async () => {
  cluster = await MemoryCluster.start({ partitions: 16, advertiseRedisCluster: "127.0.0.1:1" });
  clients = [0, 1, 2].map((node) => cluster.client(node));
  redis = clients[0]!;
});
beforeEach(() => redis.flushall());
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.close());

/** Repeats `act` at the other two nodes until the script has ended. */
async function whileOthers<T>(
  script: Promise<T>,
  act: (client: Redis, i: number) => Promise<unknown>,
): Promise<T> {
  let isOver = false;
  const others = clients.slice(1).map(async (client) => {
    for (let i = 0; !isOver; i++) await act(client, i);
  });
  const ended = script.finally(() => {
    isOver = true;
  });
  return (await Promise.all([ended, ...others]))[0];
}

test("30,000 commands on different keys are atomic while transactions use the same keys", async () => {
  const script = redis.eval(`for i = 1, 30000 do redis.call("incr", "k" .. i) end`, 0);
  await whileOthers(script, async (client, i) => {
    const replies = await client
      .multi()
      .get(`k${1 + (i % 9_000)}`)
      .get(`k${30_000 - (i % 9_000)}`)
      .exec();
    expect(replies![0]).toEqual(replies![1]);
  });
  expect([await redis.dbsize(), await redis.mget("k1", "k30000")]).toEqual([30_000, ["1", "1"]]);
});

test("a script deletes the keys that KEYS gives it while others read them", async () => {
  await redis.mset(keysUpTo(6_000).flatMap((key) => [key, "v"]));
  const flush = `local n = 0 for _, key in ipairs(redis.call("keys", "k*")) do redis.call("del", key) n = n + 1 end return n`;
  expect(await whileOthers(redis.eval(flush, 0), (client) => client.get("k1"))).toBe(6_000);
  expect(await redis.dbsize()).toBe(0);
});

test.each([
  `n = n + redis.call("incr", "k" .. i)`,
  `pcall(function() n = n + redis.call("incr", "k" .. i) end)`,
  `n = n + coroutine.wrap(function() return redis.call("incr", "k" .. i) end)()`,
])("a script uses the replies of many commands: %s", async (command) => {
  const script = `local n = 0 for i = 1, 1500 do ${command} end return n`;
  const sums = await Promise.all(clients.map((client) => client.eval(script, 0)));
  expect(sums.sort()).toEqual([1_500, 3_000, 4_500]);
});

test("a long script needs less than one request per discarded reply, and no extra one per lock", async () => {
  const execute = vi.spyOn(Transaction.prototype, "execute");
  const lock = vi.spyOn(cluster.nodes[0]!.transactions, "send");
  await redis.eval(`for i = 1, 3000 do redis.call("set", "k" .. i, i) end`, 0);
  expect(execute.mock.calls.length).toBeLessThan(200);
  expect(lock.mock.calls.length).toBeLessThan(300);
});

test("batched commands keep their order, also across moves and databases", async () => {
  const script = `${prelude}
    for i = 1, 60 do
      redis.call("rpush", "a" .. i, i) redis.call("rename", "a" .. i, "b" .. i) redis.call("rpush", "b" .. i, "x")
      redis.call("lmove", "b" .. i, "all", "left", "right") redis.call("del", "a" .. i, "b" .. i)
      redis.call("select", 1) redis.call("incr", "all") redis.call("select", 0)
    end
    local size = redis.call("dbsize") redis.call("select", 1) return {size, redis.call("get", "all")}`;
  expect(await redis.eval(script, 0)).toEqual([1, "60"]);
  expect(await redis.lrange("all", 0, -1)).toEqual(upTo(60).map(String));
});

test("batched commands see the destination of a MOVE", async () => {
  await redis.sadd("k", "x", "y");
  const script = `${prelude} redis.call("move", "k", 1) redis.call("select", 1) redis.call("copy", "k", "other")
    return redis.call("scard", "other")`;
  expect(await redis.eval(script, 0)).toBe(2);
});

test("a move waits for replicas, in a long script and after it", async () => {
  const execute = vi.spyOn(cluster.nodes[0]!, "execute");
  await redis.rpush("a", 1, 2);
  const script = `${prelude} redis.call("set", "later", 1) assert(redis.call("get", "later")) redis.call("rpoplpush", "a", "b")`;
  await redis.multi().eval(script, 0).rpoplpush("a", "b").exec();
  const deferred = execute.mock.calls
    .map(([request]) => request)
    .filter((request) => mayChange(request) && lockOperationOf(request) !== undefined)
    .filter((request) => (optionsIn(lockOperationOf(request)!).flags & TokenFlag.commitLater) !== 0);
  expect(deferred.map(({ keys }) => keys[0]!.text)).toEqual(["later"]);
  expect(await redis.lrange("b", 0, -1)).toEqual(["1", "2"]);
});

test("a long script writes more than a replica's link may queue", async () => {
  const script = `${prelude} local value = ("x"):rep(1e3):rep(1e3) for i = 1, 60 do redis.call("set", "{a}" .. i % 4, value) end`;
  await Promise.all(clients.map((client) => client.eval(script, 0)));
  expect(await redis.dbsize()).toBe(4);
});

test.each(["", compute])(
  "a failing command stops the script although its reply is discarded %s",
  async (before) => {
    await redis.lpush("k700", "x");
    const subscriber = cluster.client(1);
    await subscriber.subscribe("done");
    const first = once(subscriber, "message");
    const script = `${before} for i = 1, 2000 do
    redis.call("incr", "k" .. i) if i == 800 then redis.call("publish", "done", "too far") end end`;
    await expect(redis.eval(script, 0)).rejects.toThrow(/^WRONGTYPE.*user_script:2\.$/);
    expect([await redis.dbsize(), await redis.mget("k1", "k699", "k701")]).toEqual([700, ["1", "1", null]]);
    await redis.publish("done", "end");
    expect(await first).toEqual(["done", "end"]);
    subscriber.disconnect();
  },
);

test("discarded errors are caught by pcall, and ignored by redis.pcall", async () => {
  await redis.lpush("list", "x");
  const script = `${prelude} local caught = 0
    for i = 1, 50 do
      redis.pcall("incr", "list") pcall(redis.call, "incr", "list")
      if not pcall(function() redis.call("incr", "list") redis.call("incr", "never") end) then caught = caught + 1 end
    end
    return caught`;
  expect([await redis.eval(script, 0), await redis.exists("never")]).toEqual([50, 0]);
});

test.each([[["{a}1", "{a}2"]], [["a", "b"]]])("scripts that compute are serialized on %j", async (keys) => {
  const script = `local n = redis.call("incr", KEYS[1]) ${compute} return redis.call("incr", KEYS[2]) - n --${keys}`;
  const multi = redis
    .multi()
    .eval(script, 2, ...keys)
    .get(keys[1]!)
    .exec();
  expect(await Promise.all(clients.slice(1).map((client) => client.eval(script, 2, ...keys)))).toEqual([
    0, 0,
  ]);
  expect((await multi)![0]).toEqual([null, 0]);
  expect(await redis.mget(keys)).toEqual(["3", "3"]);
});

test("a script may compute after a flush, which can't be rolled back", async () => {
  await redis.set("old", 1);
  await redis.eval(`redis.call("flushall") ${compute} redis.call("set", "new", 1)`, 0);
  expect(await redis.keys("*")).toEqual(["new"]);
});

test("a script that needed a thread starts in one next time", async () => {
  const script = `${compute} return redis.call("incr", "a")`;
  expect(await redis.eval(script, 0)).toBe(1);
  const start = vi.spyOn(CoroutineRunner.prototype, "start");
  expect([await redis.eval(script, 0), start.mock.calls]).toEqual([2, []]);
});

test("a script with too many steps for the main thread keeps starting in a thread, however quick it is there", async () => {
  vi.spyOn(ScriptTimeout.prototype, "elapsedMs", "get").mockReturnValue(0);
  const script = `if ARGV[1] == "heavy" then ${compute} end return redis.call("incr", "a")`;
  await redis.eval(script, 0, "heavy");
  const start = vi.spyOn(CoroutineRunner.prototype, "start");
  for (const load of ["heavy", "heavy", "light"]) await redis.eval(script, 0, load);
  expect(start).not.toHaveBeenCalled();
  await redis.eval(script, 0, "light");
  expect(start).toHaveBeenCalledOnce();
});

test("a suspended script survives the loss of its interpreter", async () => {
  const other = cluster.client(0);
  await other.ping();
  const resume = vi.spyOn(CoroutineRunner.prototype, "resume");
  const thread = vi.spyOn(ThreadRunner.prototype, "start");
  const wait = `local n = redis.call("incr", "a") for i = 1, 3000 do n = n + redis.call("exists", "b") end return n`;
  const long = redis.eval(wait, 0);
  await expect.poll(() => resume.mock.calls.length, { interval: 1 }).toBeGreaterThan(0);
  expect([await other.eval(`${compute} return 7`, 0), await long]).toEqual([7, 1]);
  expect(thread).toHaveBeenCalledTimes(2);
});

test("a script sums a hash of 50,000 fields", async () => {
  await redis.hset("h", ...upTo(50_000).flatMap((i) => [`f${i}`, i]));
  const script = `local n = 0 for _, v in ipairs(redis.call("hvals", KEYS[1])) do n = n + v end return n`;
  expect(await redis.eval(script, 1, "h")).toBe(1_250_025_000);
});

test("cjson decodes 300 KB of escape sequences without a thread", async () => {
  const thread = vi.spyOn(ThreadRunner.prototype, "start");
  const text = '"\n'.repeat(75_000);
  expect(await redis.eval("return cjson.decode(ARGV[1])", 1, "k", JSON.stringify(text))).toBe(text);
  expect(thread).not.toHaveBeenCalled();
});

test("cjson decodes and encodes 5 MB", async () => {
  const items = upTo(65_000).map((id) => ({
    id,
    name: `user "${id}"`,
    price: id / 100,
    tags: ["a", "b"],
    on: true,
  }));
  const json = JSON.stringify(items);
  expect(json.length).toBeGreaterThan(5e6);
  const echoed = await redis.eval("return cjson.encode(cjson.decode(ARGV[1]))", 1, "k", json);
  expect(JSON.parse(echoed as string)).toEqual(items);
});

test.each(["pipeline", "multi"] as const)("60 scripts in a %s don't share a budget", async (kind) => {
  await redis.zadd("z", ...upTo(2_000).flatMap((i) => [i, `m${i}`]));
  await redis.set("s", "x".repeat(500_000));
  const batch = redis[kind]();
  for (let i = 0; i < 60; i++) batch.eval(`return #redis.call("zrange", KEYS[1], 0, -1)`, 1, "z");
  const others = clients[1]![kind]();
  for (let i = 0; i < 60; i++) others.eval(`return #redis.call("get", KEYS[1])`, 1, "s");
  expect(await batch.exec()).toEqual(upTo(60).map(() => [null, 2_000]));
  expect(await others.exec()).toEqual(upTo(60).map(() => [null, 500_000]));
});

test("long strings that differ in a few bytes don't collide", async () => {
  const thread = vi.spyOn(ThreadRunner.prototype, "start");
  await redis.rpush(
    "l",
    ...upTo(500).map((i) => JSON.stringify({ text: "x".repeat(1_000), id: 1_000 + i, n: 1234 })),
  );
  expect(await redis.eval(`return #redis.call("lrange", KEYS[1], 0, -1)`, 1, "l")).toBe(500);
  expect(thread).not.toHaveBeenCalled();
});
