/**
 * Checks that the native implementations of packages' scripts reply as a real redis-server does when it runs
 * their Lua text.
 */
import * as fc from "fast-check";
import { afterAll, describe, expect, test } from "vitest";
import { decode, type Node, RespConnection } from "../../support/redis/resp.ts";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";
import { loadTexts, type Script, scripts, sha1Of } from "./package-scripts.ts";

let redis: RedisServer;
let subject: RedisSubject;

beforeAllWith(["redis-server", "nats-server"], async () => {
  // All keys share a slot, and each of the many FLUSHALLs visits every partition.
  [redis, subject] = await Promise.all([startRedisServer(), startRedisSubject(["--partitions", "6"])]);
});
afterAll(async () => {
  await Promise.all([redis?.stop(), subject?.end()]);
});

/** Commands that put the keys into various states before and between script calls. */
const state = fc.constantFrom(
  ["DEL", "k"],
  ["SET", "k", "5"],
  ["SET", "k", "5", "EX", "1000"],
  ["SET", "k", "text"],
  ["SET", "k", "text", "EX", "1000"],
  // Just below the largest integer that a Lua number represents exactly.
  ["SET", "k", "9007199254740000", "EX", "1000"],
  ["PERSIST", "k"],
  ["SET", "{k}2", "5", "EX", "1000"],
  ["DEL", "{k}2"],
  ["ZADD", "k", "5", "h", "20", "h_0"],
  ["HSET", "k", "a", "1"],
  ["RPUSH", "k", "150000", "20", "15", "5"],
  ["HSET", "k", "h", "2"],
  ["PING"],
  ["PING"],
);
const whole = fc.constantFrom("1", "2", "5", "100000", "400000");
const time = fc.constantFrom("100000", "400000");
const flag = fc.constantFrom("true", "false", "0", "1");
/** Arguments like those that the packages send. No TTL is short enough to expire during a test. */
const token = fc.constantFrom("5", "5", "text", "other");
const moment = fc.constantFrom("1", "10", "20", "150000");
const shapes: Readonly<Record<string, fc.Arbitrary<string[]>>> = {
  token: fc.tuple(token, time),
  extend: fc.tuple(token, time, fc.constantFrom("0", "1")),
  count: fc.tuple(whole, time),
  slice: fc.tuple(moment, moment, fc.constantFrom("1", "2", "3"), fc.constantFrom("0", "100000")),
  holder: fc.tuple(time, fc.constantFrom("h", "i", "a")),
  unlock: fc.tuple(fc.constant("0"), time, fc.constantFrom("h", "i"), fc.constant("PUBLISH"), time),
  force: fc.tuple(fc.constant("0"), fc.constant("PUBLISH")),
  swap: fc.tuple(token, token),
  cas: fc.oneof(fc.tuple(token, token), fc.tuple(token, token, fc.constant("PX"), time)),
  window2: fc.tuple(fc.constant("1000"), whole),
  sliding: fc.tuple(fc.constant("2000")),
  acquire: fc.tuple(whole, fc.constant("2000"), fc.constantFrom("1", "2")),
  moving: fc.tuple(moment, fc.constantFrom("1", "2", "5"), time, fc.constantFrom("1", "2")),
  since: fc.tuple(moment, fc.constantFrom("1", "2", "5")),
  sesame: fc.tuple(fc.constant("0"), token, time),
  semaphore: fc.tuple(fc.constantFrom("1", "2"), fc.constantFrom("h", "i"), time, moment),
  permits: fc.tuple(
    fc.constantFrom("1", "4"),
    fc.constantFrom("1", "2"),
    fc.constantFrom("h", "i"),
    time,
    moment,
  ),
  leave: fc.tuple(fc.constantFrom("1", "2"), fc.constantFrom("h", "i")),
  throttler: fc.tuple(fc.constant("default"), time, fc.constantFrom("1", "2", "9"), time),
  window: fc.tuple(time, whole, flag, flag),
  banned: fc.tuple(time, whole, fc.constantFrom("-1", "1", "3"), flag),
  change: fc.tuple(flag, time),
  points: fc.tuple(whole, fc.constantFrom("1000", "2000"), fc.constant("3"), fc.constant("1000")),
};
/** Invalid arguments that no package sends, as many as the scripts read. */
const odd = fc.array(fc.constantFrom("100000", "0", "-1", "x", "1.5", ""), { minLength: 4, maxLength: 4 });

const apartMsMax = 10_000;
/** ringcache clamps expiry times to 8.64e15 ms since 1970, so all TTLs above this count as equal. */
const longMs = 8.6e15;

/** Redis 7.0 lacks `server`, Valkey's alias for `redis`, so the script is rewritten for it. */
const runnable = (text: string): string => text.replaceAll("server.call", "redis.call");

/**
 * Compares two replies. Allows remaining TTLs to differ slightly, and ignores the script hash in errors,
 * which a rewrite changes.
 */
function agree(a: Node, b: Node): boolean {
  if (a.type !== b.type || a.elements?.length !== b.elements?.length) return false;
  if (a.elements !== undefined) return a.elements.every((one, i) => agree(one, b.elements![i]!));
  if (a.type === ":" && Number(a.text) > 50_000 && Number(b.text) > 50_000) {
    if (Number(a.text) > longMs && Number(b.text) > longMs) return true;
    return Math.abs(Number(a.text) - Number(b.text)) <= apartMsMax;
  }
  const plain = (text: string | undefined) => text?.replace(/script: [0-9a-f]{40}/, "script: (hash)");
  return plain(a.text) === plain(b.text);
}

async function compare(
  { sha1: hash, shape, keys = 1 }: Script,
  sent: string,
  protocol: 2 | 3,
): Promise<void> {
  const names = ["k", "{k}2", "{k}3"].slice(0, keys);
  const given = [String(keys), ...names];
  const text = subject.kind === "redis-server" ? runnable(sent) : sent;
  const sha1 = subject.kind === "redis-server" ? sha1Of(text) : hash;
  const right = shapes[shape]!.map((args) => ({ args, isOdd: false }));
  const wrong = odd.map((args) => ({ args, isOdd: true }));
  const call = fc.oneof({ weight: 4, arbitrary: right }, { weight: 1, arbitrary: wrong });
  const [expected, actual] = [
    await RespConnection.connect(redis.port),
    await RespConnection.connect(subject.ports[1]),
  ];
  /**
   * Sends a command to both servers, compares the replies, and returns whether it failed. With `isOdd`, an
   * error from either is accepted.
   */
  const both = async (
    onRedis: readonly string[],
    here: readonly string[],
    isOdd = false,
  ): Promise<boolean> => {
    const [a, b] = await Promise.all([expected.command(...onRedis), actual.command(...here)]);
    const [one, other] = [decode(a)!.node, decode(b)!.node];
    const isError = one.type === "-";
    // Invalid arguments may be rejected with a different error, or earlier.
    if (agree(one, other) || (isOdd && isError)) return isError;
    if (isOdd && other.type === "-") return true;
    expect({ command: here, reply: b.toString("latin1") }).toEqual({
      command: here,
      reply: a.toString("latin1"),
    });
    return isError;
  };
  if (protocol === 3) await both(["HELLO", "3"], ["HELLO", "3"]).catch(() => {});
  await both(["SCRIPT", "FLUSH"], ["SCRIPT", "FLUSH"]);
  const steps = fc.array(fc.tuple(state, call, fc.boolean()), { minLength: 1, maxLength: 6 });
  await fc.assert(
    fc.property(steps, async (sequence) => {
      await both(["FLUSHALL"], ["FLUSHALL"]);
      for (const [before, { args, isOdd }, byHash] of sequence) {
        await both(before, before);
        const failed = await both(
          ["EVAL", runnable(text), ...given, ...args],
          ["EVAL", text, ...given, ...args],
          isOdd,
        );
        // The states may now differ: Redis keeps the writes before the error, but a native script is all or
        // nothing.
        if (failed) return;
        if (byHash) {
          const own = sha1Of(runnable(text)).toUpperCase();
          await both(["EVALSHA", own, ...given, ...args], ["EVALSHA", sha1.toUpperCase(), ...given, ...args]);
        }
        for (const name of names) {
          await both(["GET", name], ["GET", name]);
          await both(["ZRANGE", name, "0", "-1"], ["ZRANGE", name, "0", "-1"]);
          await both(["HGETALL", name], ["HGETALL", name]);
          await both(["LRANGE", name, "0", "-1"], ["LRANGE", name, "0", "-1"]);
          await both(["PTTL", name], ["PTTL", name]);
        }
      }
    }),
    { numRuns: Number(process.env.REDIS_RUNS || 12) },
  );
  expect(String(await actual.command("SCRIPT", "LOAD", text))).toBe(`$40\r\n${sha1}\r\n`);
  expect(String(await actual.command("SCRIPT", "EXISTS", sha1, "f".repeat(40)))).toBe("*2\r\n:1\r\n:0\r\n");
  expected.close();
  actual.close();
}

describe.each([
  ["npm", "tar"],
  ["pypi", "pip3"],
  ["maven", "mvn"],
])("%s packages", (registry, program) => {
  const wanted = scripts.filter((script) => script.registry === registry);
  let texts: ReadonlyMap<string, string>;
  beforeAllWith([program], async () => {
    texts = await loadTexts(wanted);
  });

  describe.each([2, 3] as const)("RESP%i", (protocol) => {
    test.each(wanted)("$sentBy replies as in Redis", (script) =>
      compare(script, texts.get(script.sha1)!, protocol),
    );
  });
});
