import { expect, test } from "vitest";
import { commandDefinitions } from "../commands/index.ts";
import { analyze } from "./analysis.ts";

const of = (source: string) => analyze(Buffer.from(source), commandDefinitions);

test.each([
  `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1], KEYS[2]) end`,
  `local key = KEYS[1] -- for each key\nredis.call('TIME') redis.pcall('HSET', key, 'redis', [[KEYS]])`,
])("can be batched: %s", (source) => {
  expect(of(source)).toMatchObject({ usesDeclaredKeys: true, isShort: true });
});

test.each(["upper()", "lower()", "reverse()", `gmatch(".")`])(
  "work that grows with a value may need to escalate: %s",
  (call) => {
    expect(of(`return redis.call("get", KEYS[1]):${call}`)).toMatchObject({
      usesDeclaredKeys: true,
      isShort: false,
    });
  },
);

test("a loop over the declared keys may need to escalate", () => {
  expect(of(`for i = 1, #KEYS do redis.call("del", KEYS[i]) end`)).toEqual({
    usesDeclaredKeys: true,
    isShort: false,
    mayAdd: false,
  });
});

test.each([
  `redis.call("get", ARGV[1])`,
  `redis.call("get", KEYS[1] .. "x")`,
  `redis.call("del", KEYS[1], "x")`,
  `redis.call("rename", KEYS[1], "x")`,
  `redis.call("move", KEYS[1], 1)`,
  `redis.call("publish", KEYS[1], "x")`,
  `redis.call(ARGV[1], KEYS[1])`,
  `redis.call "flushall"`,
  `local r = redis r.call("get", "x")`,
  `pcall(redis.call, "get", "x")`,
  `_G["redis"].call("get", "x")`,
  `KEYS[1] = "x" redis.call("get", KEYS[1])`,
  `table.insert(KEYS, 1, "x") redis.call("get", KEYS[1])`,
  `local k = KEYS[1] or "x" redis.call("get", k)`,
  `local k = KEYS[1]\n.. "x" redis.call("get", k)`,
  `local k = KEYS[1] for _, k in ipairs(ARGV) do redis.call("get", k) end`,
  `local s = "--" redis.call("get", s)`,
])("may use undeclared keys: %s", (source) => {
  expect(of(source).usesDeclaredKeys).toBe(false);
});
