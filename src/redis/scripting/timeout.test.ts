/** Endless and greedy scripts are stopped and rolled back, and other clients get their results. */
import type { Redis } from "ioredis";
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from "vitest";
import { Simulation } from "../../../tests/simulation/fakes/sim-runtime.ts";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { Transaction } from "../../node/transactions/transaction.ts";
import { ThreadRunner } from "./runners/thread-runner.ts";
import { ScriptTimeout } from "./timeout.ts";

const overLimit = /^ERR OPERATION_TOO_LARGE the script exceeded/;
const config = { partitions: 16, advertiseRedisCluster: "127.0.0.1:1" };

let strict: MemoryCluster;
let patient: MemoryCluster;
let redis: Redis;

beforeAll(async () => {
  [strict, patient] = await Promise.all([
    MemoryCluster.start(config, 3, { scriptTimeoutMs: 200 }),
    MemoryCluster.start(config, 1),
  ]);
  redis = strict.client();
});
beforeEach(() => redis.flushall());
afterEach(() => void vi.restoreAllMocks());
afterAll(() => Promise.all([strict.close(), patient.close()]));

describe.each([
  { place: "at the owner", keys: ["{a}1", "{a}2"] },
  { place: "under locks", keys: ["a", "b"] },
])("$place", ({ keys }) => {
  test.each([
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    `string.find(("a"):rep(5000), ".-.-.-.-b")`,
    `string.rep("x", 2^29)`,
    `local s = "x" while true do s = s .. s end`,
    `while true do cjson.decode("[1]") end`,
    `cmsgpack.unpack(("\\145"):rep(1e5))`,
    "local t = {} t[1] = t t[2] = t return t",
    `while true do redis.call("incr", KEYS[1]) end`,
    `while redis.call("incr", KEYS[1]) do end`,
    `while true do redis.call("set", math.random(), 1) end`,
    `while true do redis.call("keys", "*") end`,
    `while true do redis.log(redis.LOG_WARNING, "x") end`,
  ])("a greedy script fails and changes nothing: %s", async (greedy) => {
    await redis.set(keys[0]!, 1);
    const refusals = strict.servers[0]!.refusals.script!;
    const script = `redis.call("incr", KEYS[1]) redis.call("set", KEYS[2], 1) ${greedy} --${keys}`;
    await expect(redis.eval(script, 2, ...keys)).rejects.toThrow(overLimit);
    expect([await redis.mget(keys), await redis.dbsize()]).toEqual([["1", null], 1]);
    expect(strict.servers[0]!.refusals.script).toBe(refusals + 1);
    expect(await redis.eval(`return redis.call("incr", KEYS[1])`, 1, keys[0]!)).toBe(2);
  });

  test("an endless script runs to its timeout once, and rolls its transaction back", async () => {
    const start = vi.spyOn(ThreadRunner.prototype, "start");
    const script = `repeat until false --${keys}`;
    await expect(
      redis
        .multi()
        .set(keys[0]!, 1)
        .eval(script, 2, ...keys)
        .exec(),
    ).rejects.toThrow("time limit (--script-timeout 200ms)");
    expect([start.mock.calls.length, await redis.exists(keys)]).toEqual([1, 0]);
  });
});

const big = `local s = ("x"):rep(1e3):rep(1e3) local t = {} for i = 1, 5000 do t[i] = s end`;

test.each([
  `local s = "x" while true do s = s .. s end`,
  `${big} cjson.encode(t)`,
  `${big} cmsgpack.pack(t)`,
  `${big} struct.pack(("s"):rep(5000), unpack(t))`,
  `${big} load(function() return s end)`,
  `${big} redis.call("rpush", "l", unpack(t))`,
  `${big} while true do redis.call("publish", "c", s) end`,
])("memory is limited whatever the timeout: %s", async (script) => {
  await expect(patient.client().eval(script, 0)).rejects.toThrow(/exceeded its memory limit/);
});

test("a script that creates keys without end is stopped while it can be rolled back", async () => {
  const client = patient.client();
  const script = `local name = ("k"):rep(2000) for i = 1, 1e9 do redis.call("set", name .. i, i) end`;
  await expect(client.eval(script, 0)).rejects.toThrow("the script changed too many keys");
  expect(await client.dbsize()).toBe(0);
});

test("scripts that occupy threads delay neither other slots nor a short script that needs a thread", async () => {
  const start = vi.spyOn(ThreadRunner.prototype, "start");
  const cluster = await MemoryCluster.start(config, 1, { scriptTimeoutMs: 170_000 });
  const client = cluster.client();
  const blocked = cluster.client();
  let ended = 0;
  const endless = [1, 2, 3, 4].map((i) =>
    cluster
      .client()
      .eval("while true do end", 1, `k${i}`)
      .catch(() => ended++),
  );
  onTestFinished(async () => {
    const left = vi.spyOn(ScriptTimeout.prototype, "leftMs", "get").mockReturnValue(0);
    await Promise.all(endless);
    left.mockRestore();
    await cluster.close();
  });
  await expect.poll(() => start.mock.calls.length).toBe(4);
  const read = blocked.get("k1").then(() => ended++, String);
  const short = `return select(2, pcall(function() return redis.call("incr", "other") end))`;
  expect([await client.set("other", 1), await client.eval(short, 0), ended]).toEqual(["OK", 2, 0]);
  void read;
});

test("Redis clients wait for a script beyond the request deadline and the lease", async () => {
  const cluster = await MemoryCluster.start({ ...config, requestDeadlineMs: 2_000 });
  onTestFinished(() => cluster.close());
  const start = vi.spyOn(ThreadRunner.prototype, "start");
  const slow = `redis.call("set", KEYS[1], 1) local start = os.clock() repeat until os.clock() > start + 4
    return redis.call("incr", KEYS[1])`;
  const script = cluster.client().eval(slow, 2, "a", "b");
  await expect.poll(() => start.mock.calls.length).toBe(1);
  const waiting = [0, 1, 2].flatMap((node) => [
    cluster.client(node).get("a"),
    cluster.client(node).append("b", ""),
    cluster.client(node).eval(`return redis.call("get", KEYS[1])`, 2, "a", "c"),
  ]);
  expect(await Promise.all([script, ...waiting])).toEqual([2, "2", 0, "2", "2", 0, "2", "2", 0, "2"]);
});

test("Redis clients wait for a series of scripts that are each too short to be checked", async () => {
  const cluster = await MemoryCluster.start({ ...config, requestDeadlineMs: 2_000 });
  onTestFinished(() => cluster.close());
  const start = vi.spyOn(ThreadRunner.prototype, "start");
  const slow = `pcall(function() redis.call("incr", KEYS[1]) end) local start = os.clock() repeat until os.clock() > start + 0.1`;
  const transaction = cluster.client().multi();
  for (let i = 0; i < 30; i++) transaction.eval(slow, 2, "a", "b");
  const scripts = transaction.exec();
  await expect.poll(() => start.mock.calls.length).toBeGreaterThan(0);
  const waiting = [0, 1, 2].map((node) => cluster.client(node).get("a"));
  expect((await Promise.all([scripts, ...waiting])).slice(1)).toEqual(["30", "30", "30"]);
});

test("a script's timeout doesn't run while it waits for memory that another one uses", async () => {
  const pauses = vi.spyOn(ScriptTimeout.prototype, "isPaused", "set");
  const large = `local s = ("x"):rep(1e3):rep(2e4) return #s`;
  const lengths = await Promise.all([1, 2].map(() => patient.client().eval(large, 0)));
  expect(lengths).toEqual([2e7, 2e7]);
  // Each script pauses once for its thread and once for its memory.
  expect(pauses.mock.calls.filter(([isPaused]) => isPaused).length).toBe(4);

  const sim = new Simulation(1);
  const listener = { isSlow: vi.fn(), timedOut: vi.fn() };
  const timeout = new ScriptTimeout(sim.node("node").runtime, 4_000, 5_000, listener);
  timeout.isPaused = true;
  await sim.run(10_000);
  timeout.isPaused = false;
  expect([timeout.leftMs, listener.isSlow.mock.calls.length > 0]).toEqual([4_000, true]);
  await sim.run(60_000);
  expect(listener.timedOut).toHaveBeenCalledOnce();
});

test("the timeout ends a batch of commands with large replies", async () => {
  await redis.set("big", Buffer.alloc(4_000_000));
  const requests = vi.spyOn(Transaction.prototype, "execute");
  // The time is up once the first batch has begun.
  vi.spyOn(ScriptTimeout.prototype, "leftMs", "get").mockImplementation(() =>
    requests.mock.calls.length > 66 ? 0 : 1,
  );
  const script = `for i = 1, 64 do redis.call("exists", "big") end while true do redis.call("get", "big") end`;
  await expect(redis.eval(script, 0)).rejects.toThrow(overLimit);
  expect(requests.mock.calls.length).toBeLessThan(200);
});

test("a script keeps its locks while it waits longer than a lease for another script", async () => {
  const start = vi.spyOn(ThreadRunner.prototype, "start");
  const spin = (seconds: number): string =>
    `local start = os.clock() repeat until os.clock() > start + ${seconds}`;
  // The second script waits for as long as it has run, so it is made to look old.
  vi.spyOn(ScriptTimeout.prototype, "elapsedMs", "get").mockReturnValue(60_000);
  const holder = patient.client().eval(`redis.call("set", KEYS[1], 1) ${spin(4)}`, 2, "held", "b");
  await expect.poll(() => start.mock.calls.length).toBe(1);
  const waiter = `for i = 1, 100 do redis.call("incr", "half") end return redis.call("get", "held")`;
  expect(await Promise.all([holder, patient.client().eval(waiter, 0)])).toEqual([null, "1"]);
  expect(await patient.client().getdel("half")).toBe("100");
  await patient.client().del("held");
});

test.each([
  { commandMs: Number.POSITIVE_INFINITY, endsAtMs: 4_000 },
  { commandMs: 0.01, endsAtMs: 4_000 },
  { commandMs: 0.5, endsAtMs: 20_800 },
  { commandMs: 2, endsAtMs: 44_000 },
  { commandMs: 15, endsAtMs: 5_000 },
])(
  "with a command every $commandMs ms, a 4 s timeout expires after $endsAtMs ms",
  async ({ commandMs, endsAtMs }) => {
    const sim = new Simulation(1);
    const { runtime } = sim.node("node");
    let elapsedMs = 0;
    const timeout: ScriptTimeout = new ScriptTimeout(runtime, 4_000, 5_000, {
      isSlow: () => {},
      timedOut: () => {
        elapsedMs = timeout.elapsedMs;
      },
    });
    Object.defineProperty(timeout, "commands", { get: () => Math.floor(timeout.elapsedMs / commandMs) });
    await sim.run(60_000);
    expect(Math.abs(elapsedMs - endsAtMs)).toBeLessThanOrEqual(800);
  },
);
