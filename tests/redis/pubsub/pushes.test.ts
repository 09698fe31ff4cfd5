/** What four nodes push to their clients: messages, keyspace events and invalidations. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, onTestFinished, type TestContext, test } from "vitest";
import { type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { numbered } from "../../support/redis/pubsub.ts";
import { type RedisNodes, redisPort, startRedisNodes } from "../../support/redis/subject.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { startRedisServer } from "../../support/servers/redis.ts";
import { playPushes, pushSequences, Side } from "./play-pushes.ts";
import { PushClient } from "./push-client.ts";

let subject: RedisNodes;
let nodes: NodeProcess[];
let ports: number[];

beforeAll(async () => {
  subject = await startRedisNodes(["--notify", "KEA"]);
  nodes = [...subject.nodes, await subject.cluster.start("node-4")];
  ports = nodes.map((node) => redisPort(node));
  await settled(nodes);
});
afterAll(() => subject?.end());

async function open(port: number | undefined, ...lines: readonly string[]): Promise<PushClient> {
  const client = await PushClient.open(port!, ...lines);
  onTestFinished(() => void client.socket.destroy());
  return client;
}

async function startValkey(context: TestContext): Promise<number> {
  needsPrograms(context, "valkey-server");
  const valkey = await startRedisServer(false, ["--notify-keyspace-events", "KEA"], "valkey-server");
  onTestFinished(valkey.stop);
  return valkey.port;
}

async function openSides(context: TestContext): Promise<[expected: Side, actual: Side]> {
  const valkey = await startValkey(context);
  const sides = await Promise.all([Side.open(ports.map(() => valkey)), Side.open(ports)]);
  for (const side of sides) onTestFinished(() => side.close());
  return sides;
}

/** Repeats the work while a node joins and stops again. */
async function duringMoves(
  id: string,
  work: (round: number) => Promise<unknown>,
  args: readonly string[] = [],
): Promise<void> {
  let isMoving = true;
  const move = async (): Promise<void> => {
    const node = await subject.cluster.start(id, { args });
    await settled([...nodes, node]);
    await node.terminate();
    // The others keep the place of a node with a disk.
    if (!args.includes("--data")) await settled(nodes);
  };
  const repeat = async (): Promise<void> => {
    let round = 0;
    while (isMoving) await work(round++);
    await work(round);
  };
  await Promise.all([move().finally(() => (isMoving = false)), repeat()]);
}

describe("compared with Valkey", () => {
  test("random commands cause the same pushes", async (context) => {
    const sides = await openSides(context);
    await fc.assert(
      fc.property(pushSequences, (steps) => playPushes(steps, ...sides)),
      { numRuns: Number(process.env.REDIS_RUNS || 15), endOnFailure: true },
    );
  });

  test("random commands cause the same pushes while a node joins and stops", async (context) => {
    const sides = await openSides(context);
    const sequences = (await fc.sample(pushSequences, { numRuns: 50 })).reverse();
    await duringMoves("random", (round) => playPushes(sequences[round % sequences.length]!, ...sides));
  });

  test("writes that change little or nothing cause the same pushes", async (context) => {
    const sides = await openSides(context);
    const big = numbered("member".repeat(4), 400);
    const scenarios = [
      "SET a 1; SET a 1; INCRBY a 0; INCRBYFLOAT a 0; APPEND a ; SETRANGE a 0 1; SETRANGE a 0 ; GETSET a 1; RENAME a a",
      "SET a 1; EXPIREAT a 33177117420; EXPIREAT a 33177117420; SET a 1 KEEPTTL; GETEX a PERSIST; GETEX a PERSIST; GETEX a PXAT 1",
      "SET a 1; EXPIRE a -1; SET a 1; SET a 2 PXAT 1; SET a 2 PXAT 1; MSET a 1 a 1; MOVE a 1; SET a 1; BITFIELD a INCRBY u8 0 0",
      "HSET a f 1; HSET a f 1; HINCRBY a f 0; HINCRBYFLOAT a f 0; HSETNX a f 1; HEXPIREAT a 33177117420 FIELDS 1 f; HEXPIREAT a 33177117420 FIELDS 1 f; HSET a f 1",
      `HSET a ${big.join(" 1 ")} 1; HSET a ${big[0]} 1; HSET a ${big[0]} 2; HINCRBY a ${big[1]} 0; EXPIRE a 1000; RENAME a b`,
      "RPUSH a x y; LTRIM a 0 -1; LSET a 0 x; LPOP a 0; LMOVE a a LEFT LEFT; LPOP a; LMOVE a a LEFT RIGHT; LMOVE a b LEFT LEFT",
      `RPUSH a ${big.join(" ")}; LTRIM a 0 -1; LSET a 0 ${big[0]}; LMOVE a a LEFT LEFT; LTRIM a 1 -2; LTRIM a 1 0`,
      "SADD a x y; SADD b x; SMOVE a a x; SMOVE a b x; SMOVE a b y; SUNIONSTORE b b; SPOP b 0; SPOP b 5",
      "SADD {t}1 x y; SADD {t}2 x; SMOVE {t}1 {t}2 x; RENAME {t}1 {t}2; COPY {t}2 {t}1; COPY {t}2 {t}1 REPLACE",
      "ZADD a 1 x; ZINCRBY a 0 x; ZADD a 1 x; ZUNIONSTORE a 1 a; ZRANGESTORE a a 0 -1; ZRANGESTORE a b 0 -1; ZRANGESTORE a b 0 -1",
      `ZADD a 1 ${big.join(" 1 ")}; ZINCRBY a 0 ${big[0]}; ZINCRBY a 1 ${big[0]}; ZPOPMIN a 2; ZREMRANGEBYRANK a 0 -1`,
      "PFADD a x; PFCOUNT a; PFCOUNT a; PFMERGE a a; PFMERGE a a; PFMERGE a; PFMERGE a b",
    ];
    for (const scenario of scenarios) {
      const steps = scenario
        .split("; ")
        .map((line) => ({ args: line.split(" "), connection: 0, form: "plain" as const }));
      await playPushes(steps, ...sides);
    }
  });

  // The reader's commands are one pipeline.
  test.for([
    ["ON; GET k", "EXPIRE k 100"],
    ["ON NOLOOP; GET k; SETNX k 2", "SET k 3"],
    ["ON NOLOOP; GET k; SET k 2 NX; PERSIST k; WATCH k", "SET k 3"],
    ["ON NOLOOP; GET k; LPUSH k wrong-type", "SET k 3"],
    ["ON NOLOOP; GET k; MSET k 1 k 2; GET k", "SET k 3"],
    ["ON NOLOOP; GET k; EVAL return 1 k", "SET k 3"],
    ["ON OPTIN; CLIENT CACHING YES; EVAL return(redis.call('get',KEYS[1])) 1 k", "SET k 3"],
    ["ON OPTIN; MULTI; CLIENT CACHING YES; GET k; EXEC", "SET k 3"],
    ["ON OPTOUT; MULTI; CLIENT CACHING NO; GET other; EXEC; GET k", "SET k 3"],
    ["ON OPTOUT; CLIENT CACHING NO; GET; GET k", "SET k 3"],
    ["OFF; MULTI; CLIENT TRACKING ON; GET k; EXEC", "SET k 3"],
  ] as const)(
    "CLIENT TRACKING %s is followed by an invalidation after %s",
    async ([reads, write], context) => {
      const valkey = await startValkey(context);
      for (const [here, there] of [[valkey, valkey], ports]) {
        const writer = await open(there, "SET k 1");
        const reader = await open(here, ...`CLIENT TRACKING ${reads}`.split("; "));
        await writer.run(write);
        await reader.until(() => reader.invalidated.length > 0);
        expect(reader.invalidated, here === valkey ? "Valkey" : "ringcache").not.toEqual([]);
        await reader.run("CLIENT TRACKING OFF");
      }
    },
  );

  test("NOLOOP keeps tracking a key after a long write to it has failed", async (context) => {
    for (const port of [await startValkey(context), ports[0]]) {
      const writer = await open(port, "SET k 1");
      const reader = await open(port, "CLIENT TRACKING ON NOLOOP", "GET k");
      expect((await reader.ask(["RPUSH", "k", ...numbered("v".repeat(2_000), 1_000)])).text).toMatch(
        /^WRONGTYPE/,
      );
      await writer.run("SET k 2");
      await reader.until(() => reader.invalidated.length > 0);
      expect(reader.invalidated).not.toEqual([]);
    }
  });

  test("a script's message keeps its place in a transaction that unsubscribes", async (context) => {
    for (const port of [await startValkey(context), ports[0]]) {
      const subscriber = await open(port, "SUBSCRIBE place");
      const script = "EVAL redis.call('publish','place','2') 0";
      await open(port, "MULTI", "PUBLISH place 1", script, "PUBLISH place 3", "UNSUBSCRIBE other", "EXEC");
      await subscriber.until(() => subscriber.messages.length === 3);
      expect(subscriber.messages.map(([, message]) => message)).toEqual(["1", "2", "3"]);
    }
  });

  test("the expiry of a field invalidates its hash", async (context) => {
    for (const port of [await startValkey(context), ports[0]]) {
      const reader = await open(
        port,
        "HSET fields a 1 b 2",
        "HPEXPIRE fields 500 FIELDS 1 a",
        "CLIENT TRACKING ON",
      );
      // On a slow machine, the field may be gone already.
      if ((await reader.run("HLEN fields"))[0]!.text === "1") continue;
      await reader.until(() => reader.invalidated.length > 0);
      expect(reader.invalidated).toEqual(["fields"]);
    }
  });

  test.for(["HLEN bcast:h", "MULTI; HLEN bcast:h; EXEC"])(
    "BCAST reports the expiry of a field after %s",
    async (reads, context) => {
      for (const port of [await startValkey(context), ports[0]]) {
        const reader = await open(port, "HSET bcast:h a 1 b 2", "HPEXPIRE bcast:h 500 FIELDS 1 a");
        await reader.run("CLIENT TRACKING ON BCAST PREFIX bcast:");
        const reply = (await reader.run(...reads.split("; "))).at(-1)!;
        // On a slow machine, the field may be gone already.
        if ((reply.elements?.[0] ?? reply).text === "1") continue;
        await reader.until(() => reader.invalidated.length > 0);
        expect(new Set(reader.invalidated)).toEqual(new Set(["bcast:h"]));
        await reader.run("CLIENT TRACKING OFF");
      }
    },
  );
});

describe("keyspace events and invalidations", () => {
  test("a BCAST client whose transaction reads too many hashes to track is flushed at the next change", async () => {
    const reads = numbered("hashes", 1_100).map((key) => `HLEN ${key}`);
    const reader = await open(ports[0], "CLIENT TRACKING ON BCAST PREFIX hashes", "MULTI", ...reads, "EXEC");
    await open(ports[1], "SET unrelated 1");
    await expect.poll(() => reader.invalidated).toContain(null);
  });

  test.for([
    ["many keys", numbered("burst", 30_000)],
    ["one slot", numbered("{burst}", 17_000)],
    ["long keys", numbered("k".repeat(8_000), 500)],
  ] as const)("one MSET and DEL lose nothing: %s", async ([, keys]) => {
    const subscriber = await open(ports[0], "SUBSCRIBE __keyevent@0__:del");
    const tracker = await open(ports[1], "CLIENT TRACKING ON BCAST");
    const writer = await open(ports[2]);
    await writer.ask(["MSET", ...keys.flatMap((key) => [key, "v"])]);
    await writer.ask(["DEL", ...keys]);
    await subscriber.until(() => subscriber.messages.length >= keys.length);
    await subscriber.run("UNSUBSCRIBE");
    expect(subscriber.messages.length).toBe(keys.length);
    await tracker.until(() => tracker.invalidated.length >= 2 * keys.length);
    expect(tracker.invalidated.length).toBe(2 * keys.length);
  });

  test("every key is reported as expired, even if it is written again before it is swept", async () => {
    const keys = numbered("brief", 2_000);
    const subscriber = await open(ports[0], "SUBSCRIBE __keyevent@0__:expired");
    const writer = await open(ports[1], ...keys.map((key) => `SET ${key} v PX 20`));
    await expect.poll(async () => (await writer.ask(["EXISTS", ...keys])).text, { interval: 1 }).toBe("0");
    await writer.ask(["MSET", ...keys.flatMap((key) => [key, "v"])]);
    await subscriber.run("UNSUBSCRIBE");
    expect(subscriber.messages.filter(([, key]) => key.startsWith("brief")).length).toBe(keys.length);
  });

  test.for(["memory", "disk"])(
    "a pipeline's events arrive once and in order per key while a node joins and stops: %s",
    async (kind) => {
      const folder = mkdtempSync(join(tmpdir(), "ringcache-pushes-"));
      onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
      const keys = numbered("moving", 500);
      const subscriber = await open(ports[0], "PSUBSCRIBE __keyspace@0__:moving:*");
      const tracker = await open(ports[1], "CLIENT TRACKING ON BCAST PREFIX moving");
      const writer = await open(ports[2]);
      const events: string[] = [];
      await duringMoves(
        kind,
        async () => {
          await writer.run(...keys.flatMap((key) => [`SET ${key} 1`, `APPEND ${key} 2`, `DEL ${key}`]));
          events.push("set", "append", "del");
        },
        kind === "disk" ? ["--data", folder] : [],
      );
      await subscriber.until(() => subscriber.messages.length >= keys.length * events.length);
      await subscriber.run("PUNSUBSCRIBE");
      const byKey = new Map(keys.map((key) => [`__keyspace@0__:${key}`, [] as string[]]));
      for (const [channel, event] of subscriber.messages) byKey.get(channel)!.push(event);
      expect(new Set([...byKey.values()].map(String))).toEqual(new Set([String(events)]));
      const isComplete = (): boolean =>
        tracker.invalidated.includes(null) || tracker.invalidated.length === keys.length * events.length;
      await tracker.until(isComplete);
      expect(isComplete()).toBe(true);
    },
  );
});

describe("messages", () => {
  test("a watched transaction that publishes and works in chunks commits", async () => {
    const client = await open(ports[0], "SET {long}n 1");
    for (let i = 0; i < 2; i++)
      await client.ask([
        "RPUSH",
        "{long}list",
        ...Array(5_000)
          .fill(["x", "y".repeat(500)])
          .flat(),
      ]);
    const commands = ["INCR {long}n", "LREM {long}list 0 x", "PUBLISH long x"];
    const replies = await client.run("WATCH {long}n", "MULTI", ...commands, "EXEC");
    expect(replies.at(-1)!.elements?.[0]?.text).toBe("2");
  });

  test.for(["", "S"])("%sPUBLISH in scripts and transactions on one key keeps their order", async (s) => {
    const subscribers = await Promise.all(ports.map((port) => open(port, `${s}SUBSCRIBE ordered`)));
    const script = `local n = redis.call('incr', KEYS[1]) redis.call('${s}publish', 'ordered', ARGV[1]) return n`;
    const executed: string[] = [];
    const publish = async (port: number, i: number): Promise<void> => {
      const client = await open(port);
      for (const [round, message] of numbered(`from-${i}`, 24).entries()) {
        const others = round % 3 === 1 ? [] : [`INCR other:${i}`];
        const { text } =
          round % 3 === 0
            ? await client.ask(["EVAL", script, "1", `order${s}`, message])
            : (
                await client.run(
                  "MULTI",
                  `INCR order${s}`,
                  `${s}PUBLISH ordered ${message}`,
                  ...others,
                  "EXEC",
                )
              ).at(-1)!.elements![0]!;
        executed[Number(text) - 1] = message;
      }
    };
    await Promise.all([...ports, ...ports].map(publish));
    for (const subscriber of subscribers) {
      await subscriber.run(`${s}UNSUBSCRIBE`);
      expect(subscriber.messages.map(([, message]) => message)).toEqual(executed);
    }
  });

  test.for([
    ["UNSUBSCRIBE", "SUBSCRIBE", "PUBLISH"],
    ["PUNSUBSCRIBE", "PSUBSCRIBE", "PUBLISH"],
    ["SUNSUBSCRIBE", "SSUBSCRIBE", "SPUBLISH"],
    ["RESET", "SUBSCRIBE", "PUBLISH"],
    ["QUIT", "SUBSCRIBE", "PUBLISH"],
  ] as const)("every counted message precedes the reply to %s", async ([end, subscribe, publish]) => {
    const publishers = await Promise.all(ports.map((port) => open(port)));
    const script = `local n = redis.call('${publish}', 'counted', ARGV[1]) redis.call('incr', ARGV[1]) return n`;
    for (let round = 0; round < 8; round++) {
      const subscriber = await open(ports[round % 4], `HELLO ${2 + (round % 2)}`, `${subscribe} counted`);
      const counted: string[] = [];
      const streams = publishers.map(async (publisher, i) => {
        for (let n = 0; ; n++) {
          const message = `${i}:${n}`;
          const reply = await publisher.ask(
            i < 2 ? [publish, "counted", message] : ["EVAL", script, "0", message],
          );
          if (reply.text !== "1") return;
          counted.push(message);
        }
      });
      await subscriber.until(() => counted.length > 10);
      await Promise.all([subscriber.run(end), ...streams]);
      expect(subscriber.messages.map(([, message]) => message)).toEqual(expect.arrayContaining(counted));
      expect(subscriber.messagesAtReply).toBe(subscriber.messages.length);
    }
  });
});

test("a crash disconnects the subscribers of keyspace events and no others, and flushes client-side caches", async () => {
  const events = await open(ports[0], "PSUBSCRIBE __key*");
  const others = await open(ports[0], "PSUBSCRIBE news.*", "CLIENT TRACKING ON");
  await nodes[3]!.kill();
  await expect.poll(() => events.socket.destroyed).toBe(true);
  await expect.poll(() => others.invalidated).toContain(null);
  expect((await others.run("PING"))[0]!.text).toBe("PONG");
});
