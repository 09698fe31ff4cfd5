/** Tests batched execution of common requests on a real node's Redis server. */
import { expect, test } from "vitest";
import { askRedis as ask, startRedisNode as start } from "../../../tests/support/redis/node.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";

test("an MSET that fails with OOM stores nothing, and one that replies OK stores everything", async () => {
  const { port } = await start({ backups: 0, maxMemoryBytes: 8 * 1024 * 1024, eviction: "none" });
  const value = "v".repeat(1_000);
  const keysOf = (n: number): string[] => Array.from({ length: 20 }, (_, i) => `k:${n}:${i}`);
  const count = 500;
  const msets = Array.from({ length: count }, (_, n) => [
    "MSET",
    ...keysOf(n).flatMap((key) => [key, value]),
  ]);
  const replies = await ask(port, msets);
  expect(replies).toHaveLength(count);
  expect(new Set(replies)).toEqual(
    new Set(["+OK", "-OOM command not allowed when used memory > 'maxmemory'."]),
  );
  const exists = await ask(
    port,
    replies.map((_, n) => ["EXISTS", ...keysOf(n)]),
  );
  expect(exists).toEqual(replies.map((reply) => (reply === "+OK" ? ":20" : ":0")));
});

test("the cluster port refuses MGET and MSET across slots within a pipeline", async () => {
  const { cluster } = await start({ advertiseRedisCluster: "127.0.0.1:1" });
  const [one, other] = ["a", "b"];
  expect(slotOf(Buffer.from(one!))).not.toBe(slotOf(Buffer.from(other!)));
  const crossed = "-CROSSSLOT Keys in request don't hash to the same slot";
  const mget = ["MGET", one!, other!];
  const mset = ["MSET", one!, "1", other!, "2"];
  for (let i = 0; i < 20; i++) {
    const replies = await ask(cluster!.port, [mset, ["SET", one!, "3"], mget, mset, ["GET", one!], mget]);
    expect(replies).toEqual([crossed, "+OK", crossed, crossed, "$1", "3", crossed]);
  }
});

test("an empty field or member name is the same name at any offset in the input", async () => {
  const { port } = await start();
  const set = ["HSET", "h", "", "v"];
  const requests = [
    set,
    set,
    ["HGET", "h", ""],
    ["HLEN", "h"],
    ["SADD", "s", ""],
    ["SADD", "s", ""],
    ["HDEL", "h", ""],
  ];
  const replies = [":1", ":0", "$1", "v", ":1", ":1", ":0", ":1"];
  expect(await ask(port, requests)).toEqual(replies);
});

test("a pipeline of batched and unbatched requests is answered in order", async () => {
  const { port } = await start();
  const requests: string[][] = [];
  const expected: string[] = [];
  for (let i = 0; i < 300; i++) {
    requests.push(
      ["SET", `k${i}`, `${i}`],
      ["INCR", `k${i}`],
      ["GET", `k${i}`],
      ["SET", "", "x"],
      ["MGET", `k${i}`, "none"],
      ["HSET", `h${i}`, "f", `${i}`],
      ["HGET", `h${i}`, "f"],
      ["SADD", `h${i}`, "f"],
    );
    const text = String(i + 1);
    const bulk = [`$${text.length}`, text];
    expected.push("+OK", `:${text}`, ...bulk, "+OK", "*2", ...bulk, "$-1");
    const wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    expected.push(":1", `$${String(i).length}`, String(i), wrong);
  }
  expect(await ask(port, requests)).toEqual(expected);
});
