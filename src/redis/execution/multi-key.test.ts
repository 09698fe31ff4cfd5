import { expect, test } from "vitest";
import { askRedis as ask, startRedisNode } from "../../../tests/support/redis/node.ts";

const count = 10_000;
const keys = Array.from({ length: count }, (_, i) => `key:${i}`);

test.each([
  ["many partitions", 16],
  ["one partition", 1],
])("requests with more keys than one tick processes are answered in full: %s", async (_, partitions) => {
  const { port } = await startRedisNode({ partitions });
  const pairs = keys.flatMap((key) => [key, "first"]);
  const again = keys.flatMap((key) => [key, "last"]);
  const replies = await ask(port, [
    ["MSETNX", ...pairs],
    ["MSETNX", "new", "1", ...pairs],
    ["EXISTS", "new", ...keys, keys[0]!],
    // If a key is set twice, the last value wins.
    ["MSET", ...pairs, ...again],
    ["MGET", ...keys, "new"],
    ["DEL", ...keys, ...keys],
    ["DBSIZE"],
  ]);
  const values = keys.flatMap(() => ["$4", "last"]);
  expect(replies).toEqual([
    ...[":1", ":0", `:${count + 1}`, "+OK", `*${count + 1}`, ...values, "$-1", `:${count}`, ":0"],
  ]);
});
