/** TIME is one clock for the scripts that use a key, wherever they run. */
import type { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { Environment } from "./environment.ts";

const now = `local time = redis.call("time") local now = time[1] .. string.format("%06d", time[2])`;
/** Each appends its time to a list. */
const appenders = {
  undeclared: (key: string) => [`${now} redis.call("rpush", ARGV[1], now)`, 0, key],
  afterOtherKey: (key: string) => [
    `redis.call("get", KEYS[1]) ${now} redis.call("rpush", ARGV[1], now)`,
    1,
    "other",
    key,
  ],
  afterRead: (key: string) => [
    `redis.call("llen", ARGV[1]) ${now} redis.call("rpush", ARGV[1], now)`,
    0,
    key,
  ],
  atOwner: (key: string) => [`${now} redis.call("rpush", KEYS[1], now)`, 1, key],
  twoSlots: (key: string) => [`${now} redis.call("rpush", KEYS[1], now)`, 2, key, "other"],
} satisfies Record<string, (key: string) => [string, number, ...string[]]>;

let cluster: MemoryCluster;
let clients: Redis[];

beforeAll(async () => {
  cluster = await MemoryCluster.start({ partitions: 16, advertiseRedisCluster: "127.0.0.1:1" });
  clients = [0, 1, 2].map((node) => cluster.client(node));
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.close());

/** Freezes the clocks of all nodes, `skewMs` apart. */
function freezeClocks(skewMs: number): void {
  const { time } = Environment.prototype;
  const frozenMs = Date.now();
  vi.spyOn(Environment.prototype, "time").mockImplementation(function (this: Environment, _, earliestMicros) {
    return time.call(this, frozenMs + skewMs * Number(this.context.service.nodeId.at(-1)), earliestMicros);
  });
}

test("a sliding window that builds its key admits two of three requests at three nodes", async () => {
  freezeClocks(0);
  const script = `${now} local key = "window:" .. ARGV[1]
    redis.call("zremrangebyscore", key, 0, now - 60e6)
    if redis.call("zcard", key) >= 2 then return 0 end
    redis.call("zadd", key, now, now) return 1`;
  for (let round = 0; round < 50; round++) {
    const admitted = await Promise.all(clients.map((client) => client.eval(script, 0, round)));
    expect(admitted.sort()).toEqual([0, 1, 1]);
  }
});

test.each([0, 5_000, -5_000])("times increase on a key with clocks %i ms apart", async (skewMs) => {
  freezeClocks(skewMs);
  const key = `times${skewMs}`;
  const requests = Object.values(appenders).map((request) => request(key) as [string, number, string]);
  await Promise.all(
    clients.map(async (client) => {
      for (const first of requests) {
        await client.eval(...first);
        for (const second of requests)
          await client
            .multi()
            .eval(...first)
            .eval(...second)
            .exec();
      }
    }),
  );
  const times = (await clients[0]!.lrange(key, 0, -1)).map(Number);
  expect(times).toHaveLength(3 * 5 * 11);
  expect(times).toEqual([...new Set(times)].sort((a, b) => a - b));
});

test("a script that meets later times on one key after another still finishes", async () => {
  freezeClocks(60_000);
  const keys = Array.from({ length: 40 }, (_, i) => `many${i}`);
  for (const key of keys) await clients[2]!.eval(...(appenders.undeclared(key) as [string, number, string]));
  await clients[0]!.eval(
    `${now} for _, key in ipairs(ARGV) do redis.call("rpush", key, now) end`,
    0,
    ...keys,
  );
  for (const key of keys) {
    const [first, second] = (await clients[0]!.lrange(key, 0, -1)).map(Number);
    expect(second).toBeGreaterThan(first!);
  }
});

test("time stands still during a script", async () => {
  const script = `${now} for i = 1, 200 do redis.call("get", "k" .. i) end return redis.call("time")[2] == time[2]`;
  expect(await clients[0]!.eval(script, 0)).toBe(1);
});
