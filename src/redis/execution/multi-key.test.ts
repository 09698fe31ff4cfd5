import { expect, onTestFinished, test, vi } from "vitest";
import { askRedis as ask, startRedisNode } from "../../../tests/support/redis/node.ts";
import { RequestParser } from "../resp/parser.ts";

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

test("the arguments of a request that fills the buffers are created once, in chunks", async () => {
  const { port } = await startRedisNode({ partitions: 16 });
  const many = Array.from({ length: 150_000 }, (_, i) => `key:${i}`);
  const stored = many.slice(0, 75_000);
  const { args } = RequestParser.prototype;
  let createdMax = 0;
  const spy = vi.spyOn(RequestParser.prototype, "args").mockImplementation(function (this: RequestParser) {
    createdMax = Math.max(createdMax, this.argc);
    return args.call(this);
  });
  onTestFinished(() => spy.mockRestore());
  const requests = [
    ["MSET", ...stored.flatMap((key) => [key, "1"])],
    ["DEL", ...stored],
    ["EXISTS", ...many],
    ["PING"],
  ];
  expect(await ask(port, requests)).toEqual(["+OK", ":75000", ":0", "+PONG"]);
  expect(createdMax).toBeLessThan(100);
});
