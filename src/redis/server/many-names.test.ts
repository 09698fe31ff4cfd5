import { expect, onTestFinished, test, vi } from "vitest";
import { askRedis, startRedisNode } from "../../../tests/support/redis/node.ts";
import { Backplane } from "../pubsub/backplane.ts";

/** Several times more than one tick processes, and than one reply buffer holds. */
const count = 20_000;
const names = Array.from({ length: count }, (_, i) => `c${i}`);

test("commands with more names than one tick processes get a complete reply", async () => {
  const { port } = await startRedisNode();
  const ask = (...args: string[]): string[] => args;
  const lines = await askRedis(port, [
    ask("SUBSCRIBE", ...names),
    ask("UNSUBSCRIBE", ...names.slice(10)),
    ask("RESET"),
    ask("PUBSUB", "NUMSUB", ...names),
    ask("PUBSUB", "CHANNELS"),
    ask("COMMAND", "GETKEYS", "MGET", ...names),
  ]);
  const confirmation = (word: string, name: string, left: number): string[] => [
    ...["*3", `$${word.length}`, word, `$${name.length}`, name, `:${left}`],
  ];
  expect(lines.slice(0, 6)).toEqual(confirmation("subscribe", "c0", 1));
  const subscribed = 6 * count;
  expect(lines.slice(subscribed - 6, subscribed)).toEqual(confirmation("subscribe", names.at(-1)!, count));
  const rest = lines.slice(subscribed + 6 * (count - 10));
  expect(rest.slice(0, 5)).toEqual(["+RESET", `*${2 * count}`, "$2", "c0", ":0"]);
  expect(rest.slice(2 + 3 * count, 2 + 3 * count + 3)).toEqual(["*0", `*${count}`, "$2"]);
  expect(rest).toHaveLength(2 + 3 * count + 2 + 2 * count);
});

test.for(["", "p", "s"])("pipelined %ssubscribe requests wait for the other nodes together", async (kind) => {
  const { port } = await startRedisNode();
  const waits = vi.spyOn(Backplane.prototype, "whenAnnounced");
  onTestFinished(() => waits.mockRestore());
  const some = names.slice(0, 3_000);
  const words = [`${kind}subscribe`, `${kind}unsubscribe`];
  const lines = await askRedis(port, [
    ...words.flatMap((word) => some.map((name) => [word, name])),
    ["GET", "k"],
    ["INFO", "commandstats"],
  ]);
  const counts = [...some.map((_, i) => i + 1), ...some.map((_, i) => some.length - i - 1)];
  expect(lines.filter((line) => line.startsWith(":"))).toEqual(counts.map((count) => `:${count}`));
  expect(lines[12 * some.length]).toBe("$-1");
  for (const word of words) expect(lines.join()).toContain(`cmdstat_${word}:calls=3000,`);
  expect(waits.mock.calls.length).toBeLessThan(60);
});

test("a request that fails or has no names keeps its own reply among pipelined subscriptions", async () => {
  const { port } = await startRedisNode();
  const lines = await askRedis(port, [
    ["SUBSCRIBE", "a"],
    ["SUBSCRIBE", "x".repeat(20_000)],
    ["SUBSCRIBE", "b"],
    ["SUBSCRIBE"],
    ["SUBSCRIBE", "c"],
    ["UNSUBSCRIBE", "b"],
    ["UNSUBSCRIBE"],
    ["UNSUBSCRIBE", "d"],
  ]);
  const summary = lines.filter((line) => /^([a-d]$|[-:])/.test(line)).map((line) => line.slice(0, 4));
  expect(summary.join(" ")).toBe("a :1 -ERR b :2 -ERR c :3 b :2 a :1 c :0 d :0");
});

test("oversized keys, scripts, ID lists and hashes are rejected by their length alone", async () => {
  const { port } = await startRedisNode();
  const replies = await askRedis(port, [
    ["CLUSTER", "KEYSLOT", "k".repeat(65_537)],
    ["SCRIPT", "LOAD", "s".repeat(512 * 1024 + 1)],
    ["CLIENT", "LIST", "ID", ...names.slice(0, 10_001).map((_, i) => `${i + 1}`)],
    ["SCRIPT", "EXISTS", "x".repeat(41)],
  ]);
  expect(replies).toEqual([
    expect.stringMatching(/^-ERR the key is longer/),
    expect.stringMatching(/^-ERR OPERATION_TOO_LARGE the script exceeded its size limit/),
    expect.stringMatching(/^-ERR too many client IDs/),
    ...["*1", ":0"],
  ]);
});

test("a transaction that is too large for one batch is executed, in one slot or several", async () => {
  const { port } = await startRedisNode();
  const transaction = (keys: readonly string[]): string[][] => [
    ["MULTI"],
    ...keys.map((key) => ["SET", key, "v"]),
    ["EXEC"],
    ["EXISTS", keys[0]!],
  ];
  const many = names.slice(0, 4_097);
  const long = Array.from({ length: 40 }, (_, i) => `{long}${"k".repeat(60_000)}${i}`);
  for (const keys of [many.map((name) => `{slot}${name}`), long, many]) {
    const replies = (await askRedis(port, transaction(keys))).slice(keys.length + 1);
    expect(replies).toEqual([`*${keys.length}`, ...keys.map(() => "+OK"), ":1"]);
  }
});
