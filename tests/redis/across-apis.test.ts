/**
 * Tests what has no counterpart in Redis: the HTTP API on the same data, and several nodes behind each port.
 */
import { connect as connectTo } from "node:net";
import { buffer } from "node:stream/consumers";
import { Redis } from "ioredis";
import { Redis as Redis6 } from "ioredis6";
import { Redis as Valkey } from "iovalkey";
import { RateLimiterValkey } from "rate-limiter-flexible";
import { createClient } from "redis";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { settled } from "../support/processes/node-process.ts";
import { encode, RespConnection } from "../support/redis/resp.ts";
import { type RedisNodes, startRedisNodes } from "../support/redis/subject.ts";

let subject: RedisNodes;
const open: { disconnect(): void }[] = [];

beforeAll(async () => {
  subject = await startRedisNodes();
});
afterAll(() => subject?.end());
beforeEach(async () => {
  await connect(0).flushall();
});
afterEach(() => {
  for (const client of open.splice(0)) client.disconnect();
});

function connect(node: 0 | 1 | 2): Redis {
  const client = new Redis(subject.ports[node]);
  open.push(client);
  return client;
}

test("HTTP and Redis clients read each other's writes, on any node", async () => {
  const [one, two, three] = subject.nodes;
  for (let i = 0; i < 30; i++) {
    expect((await one.http.set(`http:${i}`, `over HTTP ${i}`)).status).toBe(200);
    await connect(1).set(`redis:${i}`, `over Redis ${i}`, "EX", 1_000);
  }
  const redis = connect(2);
  for (let i = 0; i < 30; i++) {
    expect(await redis.get(`http:${i}`)).toBe(`over HTTP ${i}`);
    expect((await three.http.get(`redis:${i}`)).body).toMatchObject({ value: `over Redis ${i}` });
  }
  expect(await redis.dbsize()).toBe(60);
  expect((await two.http.delete("redis:0")).status).toBe(200);
  expect(await redis.exists("redis:0")).toBe(0);
  expect(await redis.del("http:0")).toBe(1);
  expect((await one.http.get("http:0")).status).toBe(404);
  expect(await redis.incr("count")).toBe(1);
  expect((await two.http.get("count")).body).toMatchObject({ value: "1" });
});

/** Sends the request, half-closes the connection, and returns the whole response. */
async function answerAfterEnd(port: number, request: string): Promise<string> {
  const socket = connectTo({ port, host: "127.0.0.1", allowHalfOpen: true });
  socket.end(request);
  return (await buffer(socket)).toString("latin1");
}

test("a hash is readable on every node, and is the wrong type for GET and HTTP", async () => {
  const redis = connect(0);
  const names = Array.from({ length: 12 }, (_, i) => `hash:${i}`);
  for (const [i, name] of names.entries()) {
    await redis.hset(name, { i, text: "over Redis" });
    await redis.set(`string:${i}`, "a value");
  }
  for (const [i, name] of names.entries()) {
    expect(await connect(1).hgetall(name)).toEqual({ i: String(i), text: "over Redis" });
    expect(await connect(2).mget(name, `string:${i}`)).toEqual([null, "a value"]);
    for (const { http } of subject.nodes) {
      expect(await http.get(name)).toMatchObject({ status: 409, body: { error: { code: "WRONG_TYPE" } } });
      expect((await http.request("GET", `/entries/${name}`)).status).toBe(409);
    }
    await expect(connect(1).get(name)).rejects.toThrow("WRONGTYPE");
    // Moving the hash to another partition keeps its fields and TTL.
    await redis.expire(name, 1_000);
    await redis.rename(name, `renamed:${i}`);
    expect(await connect(1).copy(`renamed:${i}`, `copy:${i}`)).toBe(1);
    expect(await connect(2).hget(`copy:${i}`, "i")).toBe(String(i));
    expect(await redis.ttl(`copy:${i}`)).toBeGreaterThan(900);
  }
  const found = new Set<string>();
  for await (const page of redis.scanStream({ type: "hash" })) for (const key of page) found.add(key);
  expect(found.size).toBe(2 * names.length);
});

test("a client that half-closes after its request gets the response, whichever node owns the key", async () => {
  const [{ http }] = subject.nodes;
  const owners = new Set<unknown>();
  const value = "v".repeat(300_000);
  for (let i = 0; owners.size < 3; i++) {
    const { body } = await http.request("GET", `/owner?key=half:${i}`);
    const { owner } = body as { owner: string };
    if (owners.has(owner)) continue;
    owners.add(owner);
    const [httpPort, redisPort] = [subject.nodes[0].httpPort, subject.ports[0]];
    const head = `HTTP/1.1\r\nhost: cache\r\n`;
    const put = `PUT /entries/half:${i} ${head}content-length: ${value.length}\r\n\r\n${value}`;
    expect(await answerAfterEnd(httpPort, put)).toMatch(/^HTTP\/1.1 2/);
    const answer = await answerAfterEnd(httpPort, `GET /entries/half:${i} ${head}\r\n`);
    expect([answer.slice(0, 15), answer.endsWith(value)]).toEqual(["HTTP/1.1 200 OK", true]);
    const get = encode(["GET", `half:${i}`]).toString("latin1");
    expect(await answerAfterEnd(redisPort, get)).toBe(`$300000\r\n${value}\r\n`);
  }
});

describe("an unavailable database", () => {
  const message = "ERR no database is selected: SELECT or SWAPDB failed on this connection";
  const refused = `-${message}\r\n`;
  const outOfRange = "-ERR DB index is out of range\r\n";

  test.each<[string, string[], string[]]>([
    ["SELECT", ["SELECT 16"], [outOfRange]],
    ["SELECT within a transaction", ["MULTI", "SELECT 16"], ["+OK\r\n", outOfRange]],
    ["SWAPDB", ["SWAPDB 0 1"], ["-ERR SWAPDB is not supported\r\n"]],
    ["SELECT with a non-numeric index", ["SELECT x"], ["-ERR value is not an integer or out of range\r\n"]],
  ])("after %s, all commands are refused until SELECT 0", async (_, lines, replies) => {
    const redis = connect(1);
    for (let i = 0; i < 20; i++) await redis.set(`other:${i}`, "kept");
    const isOpen = lines[0] === "MULTI";
    const meant = [
      "FLUSHDB",
      "GET other:1",
      "SET other:2 x",
      "MGET other:1 other:2",
      "DEL other:3",
      "INCR n",
    ];
    // Inside the transaction that SELECT has aborted, and then in one that never begins.
    const execs = ["EXEC", "MULTI", "FLUSHALL", "EXEC", "DISCARD"];
    const aborted = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    const all = [...lines, ...meant, ...execs, ...meant, "SELECT 0", "GET other:2", "DBSIZE"];
    const expected = [
      ...[...replies, ...meant.map(() => refused), isOpen ? aborted : refused],
      ...[...execs.slice(1), ...meant].map(() => refused),
      ...["+OK\r\n", "$4\r\nkept\r\n", ":20\r\n"],
    ];
    const requests = all.map((line) => encode(line.split(" ")));
    for (const inOne of [true, false]) {
      const connection = await RespConnection.connect(subject.ports[0]);
      const got: string[] = [];
      if (inOne) await connection.send(Buffer.concat(requests));
      for (const request of requests) {
        if (!inOne) await connection.send(request);
        got.push(String(await connection.reply()));
      }
      expect(got).toEqual(expected);
      connection.close();
    }
  });

  test("the cluster port refuses SELECT, MOVE and COPY to another database, which abort a transaction", async () => {
    const connection = await RespConnection.connect(subject.clusterPorts[0]);
    const ask = async (line: string): Promise<string> => String(await connection.command(...line.split(" ")));
    for (const line of ["MOVE a 1", "COPY a a DB 1", "COPY a a REPLACE DB 0 DB 2", "SELECT 1"]) {
      expect(await ask("MULTI")).toBe("+OK\r\n");
      expect(await ask(line)).toMatch(/^-ERR .* is not allowed in cluster mode/);
      expect(await ask("EXEC")).toMatch(/^-EXECABORT/);
    }
    expect(await ask("FLUSHDB")).toBe(refused);
    connection.close();
  });

  test.each([
    ["ioredis 5", Redis],
    ["ioredis 6", Redis6 as unknown as typeof Redis],
  ])("%s ignores the failed SELECT of its `db` option, but can't touch database 0", async (_, Client) => {
    await connect(0).set("other", "kept");
    const client = new Client({ port: subject.ports[0], db: 16 });
    open.push(client);
    client.on("error", () => {});
    await expect(client.flushdb()).rejects.toThrow(message);
    await expect(client.multi().flushall().exec()).rejects.toThrow(message);
    const replies = await client.pipeline().del("other").exec();
    expect(replies?.[0]?.[0]?.message).toBe(message);
    await client.select(0);
    expect(await client.get("other")).toBe("kept");
  });

  test("a failed SELECT is logged", async () => {
    await expect(
      connect(2)
        .on("error", () => {})
        .select(99),
    ).rejects.toThrow("out of range");
    await expect
      .poll(() => subject.nodes[2].events("redis-refused"))
      .toContainEqual(expect.objectContaining({ kind: "database" }));
  });

  test("node-redis fails to connect if its URL names the database", async () => {
    const client = createClient({
      url: `redis://127.0.0.1:${subject.ports[0]}/16`,
      socket: { reconnectStrategy: (_, cause) => cause },
    });
    client.on("error", () => {});
    await expect(client.connect()).rejects.toThrow("DB index is out of range");
  });
});

test("PUBSUB counts the subscribers of all nodes, but only local ones on the cluster port", async () => {
  const [one, two, three] = [connect(0), connect(1), connect(2)];
  await two.subscribe("news", "sports");
  await three.subscribe("news");
  await three.psubscribe("n*", "s*");
  await two.psubscribe("s*");
  expect(await one.pubsub("NUMSUB", "news", "sports", "nothing")).toEqual([
    "news",
    2,
    "sports",
    1,
    "nothing",
    0,
  ]);
  expect((await one.pubsub("CHANNELS")).sort()).toEqual(["news", "sports"]);
  expect(await one.pubsub("CHANNELS", "s*")).toEqual(["sports"]);
  expect(await one.pubsub("NUMPAT")).toBe(2);
  const member = new Redis(subject.clusterPorts[2]);
  open.push(member);
  expect(await member.pubsub("NUMSUB", "news", "sports")).toEqual(["news", 1, "sports", 0]);
  expect(await member.pubsub("CHANNELS")).toEqual(["news"]);
  expect(await member.pubsub("NUMPAT")).toBe(2);
  // An unresponsive node is left out.
  subject.nodes[1].signal("SIGSTOP");
  try {
    expect(await one.pubsub("NUMSUB", "news")).toEqual(["news", 1]);
  } finally {
    subject.nodes[1].signal("SIGCONT");
  }
});

test("rate-limiter-flexible's Valkey limiter counts across nodes", async () => {
  const limiter = (node: 0 | 1) => {
    const storeClient = new Valkey(subject.ports[node]);
    open.push(storeClient);
    return new RateLimiterValkey({ storeClient, points: 2, duration: 1_000 });
  };
  const [first, second] = [limiter(0), limiter(1)];
  expect((await first.consume("user")).consumedPoints).toBe(1);
  expect((await second.consume("user")).remainingPoints).toBe(0);
  await expect(first.consume("user")).rejects.toMatchObject({ consumedPoints: 3 });
});

test("a script loaded at one node runs at another", async () => {
  const sha = (await connect(0).script("LOAD", "return redis.call('incrby', KEYS[1], 7)")) as string;
  expect(await connect(1).evalsha(sha, 1, "scripted")).toBe(7);
});

test("a deep pipeline is answered in order, however many of its commands have to wait", async () => {
  const connection = await RespConnection.connect(subject.ports[0]);
  const count = 4_000;
  const requests = Array.from({ length: count }, (_, i) =>
    encode(i % 2 === 0 ? ["SET", `deep:${i % 500}`, String(i)] : ["GET", `deep:${(i - 1) % 500}`]),
  );
  await connection.send(Buffer.concat(requests));
  for (let i = 0; i < count; i++) {
    const text = String(i - 1);
    const wanted = i % 2 === 0 ? "+OK\r\n" : `$${text.length}\r\n${text}\r\n`;
    const reply = String(await connection.reply());
    if (reply !== wanted) expect(reply, `reply ${i}`).toBe(wanted);
  }
  connection.close();
});

test("a cluster client keeps working while nodes join and leave", async () => {
  const client = new Redis.Cluster([{ host: "127.0.0.1", port: subject.ports[0] }]);
  open.push(client);
  const written = new Map<string, string>();
  let isOver = false;
  const write = async (): Promise<void> => {
    for (let i = 0; !isOver; i++) {
      const key = `moving:${i % 400}`;
      await client.set(key, `${i}`);
      written.set(key, `${i}`);
      expect(await client.get(key)).toBe(`${i}`);
    }
  };
  const change = async (): Promise<void> => {
    const joined = await subject.cluster.start("joined");
    await settled([...subject.nodes, joined]);
    await joined.terminate();
    await settled(subject.nodes);
  };
  await Promise.all([
    write(),
    change().finally(() => {
      isOver = true;
    }),
  ]);
  expect(written.size).toBeGreaterThan(50);
  const reader = connect(1);
  for (const [key, value] of written) expect(await reader.get(key), key).toBe(value);
});
