/** A long script on the keys of one partition runs at their owner, with the client's identity. */
import { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { RingcacheError } from "../../base/errors.ts";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import { silentLog } from "../../telemetry/log.ts";
import { User } from "../../users/user.ts";
import { Users } from "../../users/users.ts";
import { startRedis } from "../server/server.ts";
import { decodeForwarded, forwardMethod } from "./forwarded-wire.ts";
import { ThreadRunner } from "./runners/thread-runner.ts";

const config = { partitions: 16 };
/** Enough arguments that a script which escalates is forwarded. */
const args = Array.from({ length: 300 }, (_, i) => `${i}`);
/** DBSIZE can't run in one operation at the owner. */
const escalate = `redis.call("dbsize")`;
const increments = `${escalate} local n for i = 1, #ARGV do n = redis.call("incr", KEYS[1]) end return n`;

let cluster: MemoryCluster;
let redis: Redis;
/** Owned by the second node. */
let key: string;

function keyAt({ nodes }: MemoryCluster, index: number): string {
  const candidates = Array.from({ length: 100 }, (_, i) => `own${i}`);
  return candidates.find((name) => nodes[index]!.owner(Buffer.from(name)).is_local)!;
}

/** Records the forwarded calls of the first node. `fault` may return an error for one. */
function watchCalls(
  { nodes }: MemoryCluster,
  fault = (_isProbe: boolean): Error | undefined => undefined,
): string[] {
  const { ring } = nodes[0]!;
  const call = ring.call.bind(ring);
  const calls: string[] = [];
  vi.spyOn(ring, "call").mockImplementation(async (node, method, payload, timeoutMs) => {
    if (method !== forwardMethod) return call(node, method, payload, timeoutMs);
    const { isProbe } = decodeForwarded(payload as Buffer);
    calls.push(isProbe ? "probe" : "run");
    const error = fault(isProbe);
    if (error !== undefined) throw error;
    return call(node, method, payload, timeoutMs);
  });
  return calls;
}

beforeAll(async () => {
  cluster = await MemoryCluster.start(config, 2);
  redis = cluster.client();
  key = keyAt(cluster, 1);
});
beforeEach(() => redis.flushall());
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.close());

test("a script with many commands is applied once, in pipeline order, and without a request for each", async () => {
  const calls = watchCalls(cluster);
  const requests = vi.spyOn(cluster.nodes[0]!, "execute");
  const script = `local n for i = 1, 5000 do n = redis.call("incr", KEYS[1]) end return n`;
  const replies = await redis.pipeline().set(key, 10).eval(script, 1, key).incr(key).exec();
  expect(replies!.map(([, reply]) => reply)).toEqual(["OK", 5_010, 5_011]);
  expect(calls).toEqual(["probe", "run"]);
  expect(requests.mock.calls.length).toBeLessThan(5);
});

test("a script that only reads ends as a probe", async () => {
  await redis.hset(key, ...Array.from({ length: 5_000 }, (_, i) => [`field${i}`, 2]).flat());
  const calls = watchCalls(cluster);
  const sum = `local n = 0 for _, field in ipairs(redis.call("hkeys", KEYS[1])) do
    n = n + redis.call("hget", KEYS[1], field) end return n`;
  expect([await redis.eval(sum, 1, key), calls]).toEqual([10_000, ["probe"]]);
});

test("a short script, and one in a transaction, stay at the client's node", async () => {
  const calls = watchCalls(cluster);
  expect(await redis.eval(increments, 1, key, "one")).toBe(1);
  expect(
    await redis
      .multi()
      .eval(increments, 1, key, ...args)
      .exec(),
  ).toEqual([[null, 301]]);
  expect(calls).toEqual([]);
});

test("a forwarded script has the client's database and binary arguments, and publishes once", async () => {
  const [client, subscriber] = [cluster.client(), cluster.client()];
  const messages: string[] = [];
  subscriber.on("message", (_channel, message) => messages.push(message));
  await Promise.all([subscriber.subscribe("news"), client.select(3)]);
  const calls = watchCalls(cluster);
  const binary = Buffer.from([0, 255, 13, 10]);
  const script = `redis.call("publish", "news", KEYS[1]) redis.call("set", "undeclared", ARGV[1]) return ARGV[1]`;
  expect(await client.callBuffer("eval", script, 1, `{${key}}`, binary, ...args)).toEqual(binary);
  expect([await client.getBuffer("undeclared"), await redis.dbsize()]).toEqual([binary, 0]);
  await cluster.client(1).publish("news", "end");
  await expect.poll(() => messages).toEqual([`{${key}}`, "end"]);
  expect(calls).toEqual(["probe", "run"]);
});

test("errors keep earlier writes, limits roll them back, and EVAL_RO can't write", async () => {
  const calls = watchCalls(cluster);
  const run = (command: string, tail: string): Promise<unknown> =>
    redis.call(command, `${escalate} redis.call("incr", KEYS[1]) ${tail}`, 1, key, ...args);
  await expect(run("eval", `redis.call("lpop", KEYS[1])`)).rejects.toThrow(/^WRONGTYPE/);
  await expect(run("eval", `string.rep("x", 2^29)`)).rejects.toThrow(/exceeded its memory limit$/);
  await expect(run("eval_ro", "")).rejects.toThrow(/not allowed from read-only scripts/);
  expect([await redis.get(key), calls]).toEqual(["1", ["probe", "run", "probe", "run", "probe"]]);
});

test("the owner applies the rights that the user has at the client's node", async () => {
  const own = await MemoryCluster.start(config, 2);
  const service = own.nodes[0]!;
  const user = new User("default", { role: "write", keys: ["own*"], channels: [] }, "", async () => true);
  const users = new Users([user], runtime, silentLog);
  const options = { host: "127.0.0.1", port: 0, log: silentLog, scriptTimeoutMs: 120_000 };
  const server = await startRedis({ ...options, service, ring: () => service.ring, runtime, users });
  const client = new Redis(server.port, "127.0.0.1", { password: "secret", enableReadyCheck: false });
  onTestFinished(async () => {
    client.disconnect();
    await server.close();
    await own.close();
  });
  const calls = watchCalls(own);
  const run = (name: string): Promise<unknown> =>
    client.eval(`return redis.call("incr", "${name}")`, 1, keyAt(own, 1), ...args);
  expect(await run("own")).toBe(1);
  await expect(run("other")).rejects.toThrow(/^ERR ACL failure in script/);
  expect(calls).toEqual(["probe", "run", "probe"]);
});

test.each([
  { failing: "probe", outcome: "unknown" },
  { failing: "run", outcome: "none" },
] as const)(
  "the script runs locally if the $failing fails with outcome $outcome",
  async ({ failing, outcome }) => {
    const calls = watchCalls(cluster, (isProbe) =>
      isProbe === (failing === "probe") ? new RingcacheError("LINK_LOST", "cut", { outcome }) : undefined,
    );
    expect([await redis.eval(increments, 1, key, ...args), calls.at(-1)]).toEqual([300, failing]);
  },
);

test("when the owner dies, a script that reads succeeds, and one that may have written isn't repeated", async () => {
  const own = await MemoryCluster.start(config, 2);
  onTestFinished(() => own.close());
  const name = keyAt(own, 1);
  await own.client().set(`{${name}}read`, "value");
  const other = Array.from({ length: 100 }, (_, i) => `own${i}`).findLast(
    (one) => own.nodes[1]!.owner(Buffer.from(one)).is_local,
  )!;
  // Both scripts need a thread. After the writer's probe, no thread starts, so that they hang at the owner.
  const { start: startThread } = ThreadRunner.prototype;
  const start = vi
    .spyOn(ThreadRunner.prototype, "start")
    .mockReturnValue()
    .mockImplementationOnce(startThread);
  const compute = "local x = 0 for i = 1, 3e6 do x = x + i % 7 end";
  const writer = own.client().eval(`redis.call("incr", KEYS[1]) ${compute}`, 1, other, ...args);
  await expect.poll(() => start.mock.calls.length).toBe(2);
  const reader = own
    .client()
    .eval(`${compute} return redis.call("get", KEYS[1])`, 1, `{${name}}read`, ...args);
  await expect.poll(() => start.mock.calls.length).toBe(3);
  start.mockRestore();
  await own.nodes[1]!.close();
  const [read, written] = await Promise.all([reader, writer.catch(String)]);
  expect(read).toBe("value");
  expect(written).toMatch(/LINK_LOST.*may be partly applied/);
});

test("a stopping owner refuses new scripts, which then run at the client's node", async () => {
  const own = await MemoryCluster.start(config, 2);
  onTestFinished(() => own.close());
  await own.servers[1]!.close();
  const calls = watchCalls(own);
  expect([await own.client().eval(increments, 1, keyAt(own, 1), ...args), calls]).toEqual([
    300,
    ["probe", "run"],
  ]);
});
