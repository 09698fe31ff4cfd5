/**
 * Sends the same bytes to a real redis-server and to ringcache, both in one write and one byte at a time.
 * Everything received until the connection closes must be identical.
 */
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { encode, RespConnection } from "../../support/redis/resp.ts";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";

let redis: RedisServer;
let subject: RedisSubject;

beforeAll(async () => {
  [redis, subject] = await Promise.all([startRedisServer(), startRedisSubject()]);
});
afterAll(async () => {
  await Promise.all([redis?.stop(), subject?.end()]);
});

/** Masks the fields that necessarily differ: version, connection id and mode. */
function withoutIds(bytes: Buffer): string {
  return bytes
    .toString("latin1")
    .replace(/(\$7\r\nversion\r\n)\$\d+\r\n[\d.]+/g, "$1(version)")
    .replace(/(\$2\r\nid\r\n):\d+/g, "$1(id)")
    .replace(/(\$4\r\nmode\r\n)\$\d+\r\n\w+/g, "$1(mode)");
}

async function received(port: number, bytes: Buffer, byByte: boolean): Promise<string> {
  const connection = await RespConnection.connect(port);
  await connection.send(bytes, byByte);
  const all = await connection.rest();
  connection.close();
  return withoutIds(all);
}

async function expectSameReplies(input: string, end = "QUIT\r\n"): Promise<void> {
  const bytes = Buffer.from(input + end, "latin1");
  const clear = async (port: number): Promise<void> => {
    const connection = await RespConnection.connect(port);
    expect(String(await connection.command("FLUSHALL"))).toBe("+OK\r\n");
    connection.close();
  };
  // Large inputs are only sent whole, because one byte at a time would take too long.
  for (const byByte of bytes.length < 5_000 ? [false, true] : [false]) {
    await Promise.all([clear(redis.port), clear(subject.ports[1])]);
    const [expected, actual] = [
      await received(redis.port, bytes, false),
      await received(subject.ports[1], bytes, byByte),
    ];
    expect(actual, byByte ? "a byte at a time" : "whole").toBe(expected);
    expect(expected).not.toBe("");
  }
}

/** Encodes space-separated commands as RESP arrays. An underscore stands for a space within an argument. */
const commands = (...lines: readonly string[]): string =>
  lines
    .map((line) => encode(line.split(" ").map((word) => word.replaceAll("_", " "))).toString("latin1"))
    .join("");

describe("inline commands are parsed as in Redis", () => {
  test.each([
    ["simple", "PING\r\nSET a 1\r\nGET a\r\n"],
    ["ended by LF alone", "PING\nGET a\n"],
    ["extra whitespace", "  PING  \r\n\tset   a  1 \r\nGET a\r\n"],
    ["empty lines", "\r\n\r\nPING\r\n\n"],
    ["quoted", `SET a "x y\\n\\x41\\""\r\nGET a\r\nSET a 'it\\'s\\n'\r\nGET a\r\nSET a ""\r\nGET a\r\n`],
    ["unbalanced", 'SET a "x\r\n'],
    ["text after a quote", 'SET a "x"y\r\n'],
    ["between multibulk commands", `${commands("SET a 1")}GET a\r\n${commands("GET a")}`],
  ])("%s", (_, input) => expectSameReplies(input));

  test("random quotes, escapes and whitespace are split as Redis splits them", async () => {
    const unit = fc.constantFrom(..."\"'\\ \t\r\v\f\xa0abnxF4", "\\x4F", '\\"', "\\'");
    const word = fc
      .tuple(fc.string({ unit, maxLength: 5 }), fc.constantFrom("", '"', "'"))
      .map(([text, quote]) => quote + text + quote);
    const property = fc.property(word, fc.constantFrom("", " "), word, async (first, gap, second) => {
      const bytes = Buffer.from(`RPUSH l ${first}${gap}${second}\r\nLPOP l 99\r\nQUIT\r\n`, "latin1");
      expect(await received(subject.ports[1], bytes, false)).toBe(await received(redis.port, bytes, false));
    });
    await fc.assert(property, { numRuns: Number(process.env.REDIS_RUNS || 300) });
  });
});

test("no command summary is copied from Redis", async () => {
  const summariesOf = async (port: number): Promise<string[]> => {
    const docs = await received(port, Buffer.from("COMMAND DOCS\r\nQUIT\r\n"), false);
    const summaries = [...docs.matchAll(/\nsummary\r\n\$\d+\r\n(.*?)\.?\r/g)].map((match) => match[1]!);
    expect(summaries.length).toBeGreaterThan(200);
    return summaries;
  };
  const theirs = new Set(await summariesOf(redis.port));
  expect((await summariesOf(subject.ports[1])).filter((summary) => theirs.has(summary))).toEqual([]);
});

describe("malformed requests are handled as in Redis", () => {
  test.each([
    ["an integer instead of a bulk string", "*1\r\n:3\r\n"],
    ["a simple string instead of a bulk string", "*2\r\n$3\r\nGET\r\n+a\r\n"],
    ["a non-numeric count", "*x\r\n"],
    ["a count with a space", "* 1\r\n"],
    ["too many arguments", "*2147483648\r\n"],
    ["a count that overflows", "*99999999999999999999999\r\n"],
    ["none", "*0\r\n*-1\r\n*-5\r\n"],
    ["a negative length", "*1\r\n$-1\r\n"],
    ["a non-numeric length", "*1\r\n$x\r\n"],
    ["a length too large", "*2\r\n$3\r\nGET\r\n$536870913\r\n"],
    ["an empty command name", "*1\r\n$0\r\n\r\n"],
    [
      "a malformed request after valid ones",
      `${commands("SET a 1", "GET a")}*1\r\n!\r\n${commands("SET a 2")}`,
    ],
  ])("%s", (_, input) => expectSameReplies(input));

  test.each([
    ["an unterminated line", "x".repeat(70_000)],
    ["an unterminated count", `*${"1".repeat(70_000)}`],
    ["an unterminated length", `*1\r\n$${"1".repeat(70_000)}`],
  ])("%s", (_, input) => expectSameReplies(input, ""));
});

describe("command errors match Redis", () => {
  test.each([
    ["unknown", commands("nope", "NOPE a b", `NOPE ${"x".repeat(200)} y z`, "NOPE _quoted'", "get|set a")],
    ["CRLF in a command name and an argument", encode(["NO\r\nPE", "a\r\nb"]).toString("latin1")],
    [
      "subcommands",
      commands("CLIENT", "CLIENT NOPE", "OBJECT NOPE a", "CONFIG NOPE", "CLIENT REPLY", "SCRIPT"),
    ],
    ["arguments", commands("GET", "get a b", "MSET a", "MSET a b c", "SET a", "CLIENT SETNAME", "PING a b")],
    ["options", commands("SET a b EX", "SET a b NX XX", "SET a b EX 1 PX 1", "SET a b EX x")],
    ["DEBUG, which is disabled by default", commands("DEBUG SLEEP 0")],
  ])("%s", (_, input) => expectSameReplies(input));
});

describe("connection and server commands match Redis", () => {
  test.each([
    ["HELLO", commands("HELLO", "HELLO 3", "HELLO 2", "HELLO 3 SETNAME me", "CLIENT GETNAME")],
    [
      "HELLO with invalid arguments",
      commands("HELLO 4", "HELLO x", "HELLO 3 AUTH a", "HELLO 3 SETNAME a_b", "GET a"),
    ],
    ["HELLO with AUTH", commands("HELLO 3 AUTH default x", "HELLO 3 AUTH nobody x", "HELLO 2 AUTH")],
    ["AUTH", commands("AUTH x", "AUTH default x", "AUTH nobody x", "AUTH", "AUTH a b c")],
    ["RESET", commands("MULTI", "SET a 1", "RESET", "GET a", "CLIENT SETNAME me", "RESET", "CLIENT GETNAME")],
    ["RESET from RESP3", commands("HELLO 3", "RESET", "GET absent")],
    [
      "nulls in RESP2 and RESP3",
      commands("GET absent", "MGET absent b", "HELLO 3", "GET absent", "MGET absent b"),
    ],
    ["SELECT", commands("SELECT 0", "SELECT", "SWAPDB 0 0", "MOVE a 0")],
    ["REPLY OFF", commands("CLIENT REPLY OFF", "SET a 1", "NOPE", "CLIENT REPLY ON", "GET a")],
    ["REPLY OFF and RESET", commands("CLIENT REPLY OFF", "SET a 1", "RESET", "GET a")],
    [
      "REPLY OFF and subscriptions",
      commands("CLIENT REPLY OFF", "SUBSCRIBE a", "PSUBSCRIBE c*", "UNSUBSCRIBE", "PUNSUBSCRIBE", "PING"),
    ],
    [
      "REPLY OFF and messages in RESP3",
      commands("HELLO 3", "CLIENT REPLY OFF", "SUBSCRIBE a", "PUBLISH a hi", "CLIENT REPLY ON", "PING"),
    ],
    ["REPLY SKIP and a subscription", commands("CLIENT REPLY SKIP", "SUBSCRIBE a", "PING")],
    ["REPLY SKIP", commands("CLIENT REPLY SKIP", "SET a 1", "GET a", "CLIENT REPLY SKIP", "GET a", "PING")],
    ["names", commands("CLIENT SETNAME me", "CLIENT GETNAME", "CLIENT SETNAME a_b", "CLIENT GETNAME")],
    ["WAIT", commands("WAIT x 0", "WAIT 0 x", "WAIT 0 -1", "WAIT 0")],
    ["commands after QUIT", commands("SET a 1", "QUIT", "SET a 2")],
    [
      "SMOVE with missing or wrong-type keys, within and across slots",
      commands(
        ...["SADD {t}a 1", "SET {t}b 1", "SET c 1", "SADD d 1", "SADD {t}e 1"],
        ...["{t}b", "c", "d", "{t}e", "f"].flatMap((to) => [
          `SMOVE nothing ${to} 1`,
          `SMOVE {t}a ${to} 2`,
          `SMOVE {t}a ${to} 1`,
          `SMOVE c ${to} 1`,
          "SADD {t}a 1",
        ]),
      ),
    ],
    ["COMMAND INFO READONLY in standalone mode", commands("COMMAND INFO READONLY")],
    [
      "COMMAND GETKEYS",
      commands(
        ...[
          ...["GET a", "MSET a 1 b 2", "EVAL x 2 a b c", "EVAL x 0 a", "EVAL x 3 a", "ZUNIONSTORE d 2 a b"],
          ...["ZINTER 0 a", "ZINTER 3 a", "PING a", "SET a", "NOPE a", "SUBSCRIBE a", "SSUBSCRIBE a"],
        ].map((line) => `COMMAND GETKEYS ${line}`),
      ),
    ],
    [
      "COMMAND GETKEYSANDFLAGS",
      commands(
        ...["SET a 1", "SET a 1 GET", "COPY a b", "DEL a b", "ZRANGESTORE a b 0 -1", "SSUBSCRIBE a"].map(
          (line) => `COMMAND GETKEYSANDFLAGS ${line}`,
        ),
      ),
    ],
    [
      "commands that admin tools send",
      commands(
        ...["ROLE", "LATENCY HISTORY x", "LATENCY GRAPH x", "LATENCY RESET x", "SLOWLOG GET x"],
        ...["SLOWLOG RESET", "SLOWLOG GET 0", "CLIENT KILL x", "CLIENT KILL x y z", "CLIENT KILL ID 0"],
        ...["CLIENT KILL TYPE x", "CLIENT KILL ID 999999", "CONFIG RESETSTAT", "MEMORY PURGE"],
      ),
    ],
  ])("%s", (_, input) => expectSameReplies(input));
});

describe("transactions match Redis", () => {
  test.each([
    ["plain", commands("MULTI", "SET a 1", "INCR a", "GET a", "EXEC", "GET a")],
    ["across slots", commands("MULTI", "SET a 1", "SET b 2", "MGET a b c", "DEL a b", "EXEC", "DBSIZE")],
    ["empty", commands("MULTI", "EXEC")],
    ["DISCARD", commands("SET a 1", "MULTI", "SET a 2", "DISCARD", "GET a")],
    [
      "EXEC, DISCARD, MULTI and WATCH in the wrong state",
      commands("EXEC", "DISCARD", "MULTI", "MULTI", "WATCH a", "EXEC"),
    ],
    ["with a wrong number of arguments", commands("MULTI", "SET a", "SET a 1", "EXEC", "GET a")],
    ["with an unknown command", commands("MULTI", "NOPE", "PING", "EXEC", "GET a")],
    ["with a command that fails", commands("SET a x", "MULTI", "INCR a", "SET b 1", "EXEC", "GET b")],
    [
      "in RESP3",
      commands("HELLO 3", "MULTI", "GET absent", "SET a 1", "INCR a", "EXEC", "WATCH a", "UNWATCH"),
    ],
    [
      "WATCH of a key that the same client changes",
      commands("WATCH a", "SET a 1", "MULTI", "GET a", "EXEC", "MULTI", "EXEC"),
    ],
    ["WATCH with an empty transaction", commands("WATCH a", "SET a 1", "MULTI", "EXEC")],
    ["DISCARD unwatches keys", commands("WATCH a", "MULTI", "DISCARD", "SET a 1", "MULTI", "EXEC")],
    ["WATCH in RESP3", commands("HELLO 3", "WATCH a", "SET a 1", "MULTI", "GET a", "EXEC")],
    [
      "changing a watched key's TTL inside the transaction",
      commands("WATCH a", "MULTI", "SET a 1 EX 100", "PERSIST a", "TTL a", "EXEC"),
    ],
    ["then QUIT", commands("MULTI", "SET a 1")],
    ["AUTH and SELECT inside", commands("MULTI", "SELECT 0", "ECHO hi", "EXEC")],
  ])("%s", (_, input) => expectSameReplies(input));
});

test("a subscriber's own message follows the reply to its PUBLISH or EXEC, as since Redis 7.2", async () => {
  const lines = ["HELLO 3", "SUBSCRIBE a", "PUBLISH a hi", "MULTI", "PING", "PUBLISH a ho", "PING", "EXEC"];
  const bytes = Buffer.from(`${commands(...lines)}QUIT\r\n`, "latin1");
  const all = await received(subject.ports[0], bytes, false);
  const message = (text: string): string => `>3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\n${text}\r\n`;
  expect(all.slice(all.indexOf(">3"))).toBe(
    `>3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n:1\r\n${message("hi")}+OK\r\n${"+QUEUED\r\n".repeat(3)}` +
      `*3\r\n+PONG\r\n:1\r\n+PONG\r\n${message("ho")}+OK\r\n`,
  );
});

describe.each([2, 3])("pub/sub matches Redis in RESP%i", (protocol) => {
  test.each([
    ["UNSUBSCRIBE without subscriptions", ["UNSUBSCRIBE", "PUNSUBSCRIBE", "UNSUBSCRIBE a b"]],
    [
      "SUBSCRIBE and UNSUBSCRIBE",
      ["SUBSCRIBE a b a", "UNSUBSCRIBE a", "UNSUBSCRIBE c", "UNSUBSCRIBE", "GET a"],
    ],
    [
      "patterns",
      ["PSUBSCRIBE a* b*", "SUBSCRIBE a", "PUNSUBSCRIBE b*", "UNSUBSCRIBE", "PUNSUBSCRIBE", "PING"],
    ],
    ["PING while subscribed", ["PING", "SUBSCRIBE a", "PING", "PING hi", "UNSUBSCRIBE", "PING"]],
    [
      "other commands while subscribed",
      ["SUBSCRIBE a", "GET a", "SET a 1", "MULTI", "NOPE", "UNSUBSCRIBE", "GET a"],
    ],
    ["RESET", ["SUBSCRIBE a", "PSUBSCRIBE b", "RESET", "PING"]],
    ["counts", ["SUBSCRIBE a", "UNSUBSCRIBE a", "PUBSUB NUMSUB", "PUBSUB NUMSUB a b", "PUBSUB CHANNELS"]],
    ["invalid arguments", ["SUBSCRIBE", "PUBLISH a", "PUBSUB", "PUBSUB NOPE", "PUBSUB NUMPAT x"]],
    ["no subscribers", ["PUBLISH nobody hi", "SPUBLISH nobody hi"]],
    ["shard channels", ["SUBSCRIBE a", "SSUBSCRIBE a b", "SUNSUBSCRIBE a", "SUNSUBSCRIBE", "UNSUBSCRIBE"]],
    [
      "shard channel counts",
      ["SSUBSCRIBE a", "PUBSUB SHARDNUMSUB a b", "PUBSUB SHARDCHANNELS", "SUNSUBSCRIBE a b"],
    ],
    ["within a transaction", ["MULTI", "SUBSCRIBE a", "PUBLISH nobody hi", "EXEC", "PING", "UNSUBSCRIBE"]],
  ])("%s", (_, lines) => expectSameReplies(commands(...(protocol === 3 ? ["HELLO 3"] : []), ...lines)));

  test("a message is delivered for its channel and for each matching pattern", async () => {
    const heard = async (port: number): Promise<string> => {
      const listener = await RespConnection.connect(port);
      const speaker = await RespConnection.connect(port);
      const replies: Buffer[] = [];
      if (protocol === 3) replies.push(await listener.command("HELLO", "3"));
      replies.push(
        await listener.command("SUBSCRIBE", "news"),
        await listener.command("PSUBSCRIBE", "n*", "*"),
      );
      replies.push(await listener.reply());
      await speaker.command("PUBLISH", "news", Buffer.from([0, 13, 10, 255]));
      // One message for the channel and one per pattern. Redis doesn't guarantee an order among patterns.
      const messages = [await listener.reply(), await listener.reply(), await listener.reply()];
      replies.push(...messages.sort(Buffer.compare), await listener.command("UNSUBSCRIBE"));
      listener.close();
      speaker.close();
      return withoutIds(Buffer.concat(replies));
    };
    expect(await heard(subject.ports[2])).toBe(await heard(redis.port));
  });
});
