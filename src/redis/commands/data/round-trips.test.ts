/** Counts the work of commands on several keys: their rounds of requests, and the members that they read. */
import type { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { MemoryCluster } from "../../../../tests/support/redis/memory-cluster.ts";
import { systemRuntime } from "../../../base/runtime.ts";
import { PackedCursor } from "../../../engine/keyspace/packed.ts";
import { SlotLocks } from "../../../node/partition/slot-locks.ts";
import { Call } from "../../execution/call.ts";
import { RedisConnection } from "../../server/connection.ts";

const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
const few = range(10).map((i) => `m${7 * i}`);

let cluster: MemoryCluster;
let redis: Redis;

beforeAll(async () => {
  cluster = await MemoryCluster.start();
  redis = cluster.client();
  for (const tag of ["", "{t}"]) {
    await redis.sadd(`${tag}few`, ...few, "other");
    await redis.sadd(
      `${tag}many`,
      range(20_000).map((i) => `m${i}`),
    );
    await redis.zadd(`${tag}scored`, ...range(20_000).flatMap((i) => [i, `m${i}`]));
  }
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.close());

/** The reply, and the longest chain of requests of which each was sent after the one before it had been answered. */
async function roundsOf<T>(command: () => Promise<T>): Promise<[reply: T, rounds: number]> {
  const { execute } = Call.prototype;
  let rounds = 0;
  const held: (() => void)[] = [];
  const release = (): void => {
    rounds++;
    for (const send of held.splice(0)) send();
  };
  const spy = vi.spyOn(Call.prototype, "execute").mockImplementation(function (this: Call, request, done) {
    // A request under locks comes here again, with its token.
    if (this.attempt !== undefined) return execute.call(this, request, done);
    // The scheduler runs a connection's chunks in order, so the release follows those that send the rest of the round.
    if (held.length === 0) setImmediate(() => this.work(release));
    held.push(() => execute.call(this, request, done));
  });
  const reply = await command();
  spy.mockRestore();
  return [reply, rounds];
}

test.for(
  ["", "{t}"].flatMap((tag): [string, unknown][] => [
    [`SINTER ${tag}many ${tag}few`, few.toSorted()],
    [`SINTERCARD 2 ${tag}few ${tag}many`, 10],
    [`SINTERSTORE ${tag}to ${tag}few ${tag}many`, 10],
    [`SDIFF ${tag}few ${tag}many`, ["other"]],
    [`ZINTER 3 ${tag}scored ${tag}few ${tag}many`, few.toSorted()],
    [`ZDIFF 2 ${tag}few ${tag}scored WITHSCORES`, ["1", "other"]],
  ]),
)("%s doesn't read the large input", async ([command, expected]) => {
  const next = vi.spyOn(PackedCursor.prototype, "next");
  const [name, ...args] = command.split(" ");
  const [reply, rounds] = await roundsOf(() => redis.call(name!, args));
  expect(Array.isArray(reply) ? reply.sort() : reply).toEqual(expected);
  expect(next.mock.calls.length).toBeLessThan(8_000);
  expect(rounds).toBeLessThanOrEqual((command.includes("{t}") ? 1 : 2) + Number(name === "SINTERSTORE"));
});

test.for(["", "{t}"])("the scores of a probed input are weighted and added %s", async (tag) => {
  const reply = await redis.zinter(2, `${tag}scored`, `${tag}few`, "WEIGHTS", 2, 5, "WITHSCORES");
  expect(reply).toEqual(range(10).flatMap((i) => [`m${7 * i}`, `${14 * i + 5}`]));
});

test("commands on 60 small values in different partitions don't take a round per key", async () => {
  const [sets, sketches, bitmaps] = ["s", "h", "b"].map((kind) => range(60).map((i) => `${kind}${i}`));
  await Promise.all(
    range(60).flatMap((i) => [
      redis.sadd(`s${i}`, "all", i),
      redis.pfadd(`h${i}`, i % 3),
      redis.setbit(`b${i}`, i, 1),
    ]),
  );
  expect(await roundsOf(() => redis.sinter(sets!))).toEqual([["all"], 1]);
  expect(await roundsOf(() => redis.sdiff(sets!))).toEqual([["0"], 1]);
  expect(await roundsOf(() => redis.sunionstore("to", sets!))).toEqual([61, 2]);
  expect(await roundsOf(() => redis.pfcount(sketches!))).toEqual([3, 1]);
  expect(await roundsOf(() => redis.bitop("OR", "to", bitmaps!))).toEqual([8, 3]);
  expect(await redis.bitcount("to")).toBe(60);
});

test("concurrent intersections share their locks", async () => {
  const lock = vi.spyOn(SlotLocks.prototype, "lock");
  const clients = range(6).map((i) => cluster.client(i % 3));
  await Promise.all(clients.map((client) => client.ping()));
  await Promise.all(clients.map((client) => client.sinter("few", "many")));
  expect(lock).toHaveBeenCalledTimes(2 * clients.length);
});

test("a transaction across slots sends its replies in one write", async () => {
  const { flush } = RedisConnection.prototype;
  let writes = 0;
  // No time slice may end between the requests.
  vi.spyOn(systemRuntime, "monotonicMs").mockReturnValue(systemRuntime.monotonicMs());
  vi.spyOn(RedisConnection.prototype, "flush").mockImplementation(function (this: RedisConnection) {
    writes += Number(this.out.size > 0);
    flush.call(this);
  });
  await redis.multi().set("a", 1).set("b", 2).set("c", 3).exec();
  expect(writes).toBe(1);
});

test.for([
  { keys: 60, options: {}, roundsMax: 12 },
  { keys: 60, options: { count: 7 }, roundsMax: 100 },
  { keys: 6_000, options: {}, roundsMax: 200 },
])(
  "SCAN with $options lists $keys keys in at most $roundsMax rounds",
  async ({ keys, options, roundsMax }) => {
    const client = cluster.client(1);
    await client.select(1);
    const names = range(keys).map((i) => `k${i}`);
    await client.mset(names.flatMap((name) => [name, 1]));
    const [pages, rounds] = await roundsOf(() => client.scanStream(options).toArray());
    expect(pages.flat().sort()).toEqual(names.sort());
    expect(rounds).toBeLessThanOrEqual(roundsMax);
  },
);
