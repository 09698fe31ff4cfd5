/** Tests large hashes, lists and sorted sets on real nodes, including a node's crash. */
import { Redis } from "ioredis";
import { afterAll, beforeAll, expect, test } from "vitest";
import { RespConnection } from "../../support/redis/resp.ts";
import { type RedisNodes, startRedisNodes } from "../../support/redis/subject.ts";

const membersCount = 10_000;
const atOnce = 1_000;
/** Hash tags in several partitions, so that each node owns some. */
const tags = ["a", "b", "c", "d", "e", "f"];

let subject: RedisNodes;

beforeAll(async () => {
  subject = await startRedisNodes(["--backups", "1"]);
});
afterAll(() => subject?.end());

test("COPY and RENAME move a large collection across slots and replace the destination whole", async () => {
  const client = new Redis(subject.ports[0]);
  const from = "{a}from";
  const kinds: readonly (readonly [add: (name: string) => string[], read: (key: string) => string[]])[] = [
    [(name) => ["sadd", from, name], (key) => ["SMEMBERS", key]],
    [(name) => ["hset", from, name, `${name};`], (key) => ["HGETALL", key]],
    [(name) => ["zadd", from, `${-Number(name)}`, name], (key) => ["ZRANGE", key, "0", "-1", "WITHSCORES"]],
    [(name) => ["rpush", from, name], (key) => ["LRANGE", key, "0", "-1"]],
  ];
  const ask = ([command, ...args]: string[]): Promise<unknown> => client.call(command!, args);
  for (const [add, read] of kinds) {
    const names = Array.from({ length: 1_300 }, (_, i) => `${i}`.padEnd(1_000));
    // A request's deadline includes its wait behind earlier writes of the key, so keep that queue short.
    for (let i = 0; i < names.length; i += 50)
      await Promise.all(names.slice(i, i + 50).map((name) => ask(add(name))));
    const members = async (key: string): Promise<string> => {
      const found = (await ask(read(key))) as string[];
      const hasOrder = read !== kinds[0]![1] && read !== kinds[1]![1];
      return (hasOrder ? found : found.sort()).join();
    };
    const wanted = await members(from);
    expect(wanted.length).toBeGreaterThan(1024 * 1024);
    expect(await client.expire(from, 1_000)).toBe(1);
    for (const key of ["{a}to", "{c}to"]) {
      expect(await client.set(key, "another")).toBe("OK");
      expect([await client.copy(from, key), await client.get(key)]).toEqual([0, "another"]);
      expect(await client.copy(from, key, "REPLACE")).toBe(1);
      expect((await members(key)) === wanted).toBe(true);
      expect(await client.ttl(key)).toBeGreaterThan(900);
      expect(await client.del(key)).toBe(1);
    }
    expect(await client.rename(from, "{b}to")).toBe("OK");
    expect((await members("{b}to")) === wanted).toBe(true);
    expect(await client.dbsize()).toBe(1);
    expect(await client.del("{b}to")).toBe(1);
  }
  client.disconnect();
});

test("concurrent RPOPLPUSH across slots moves each item exactly once", async () => {
  const clients = await Promise.all([0, 1, 2, 0, 1, 2].map((i) => RespConnection.connect(subject.ports[i]!)));
  const members = Array.from({ length: 200 }, (_, i) => `job:${i}`);
  await clients[0]!.command("RPUSH", "{a}waiting", ...members);
  const work = async (client: RespConnection, tag: string): Promise<string[]> => {
    const own: string[] = [];
    for (;;) {
      const reply = String(await client.command("RPOPLPUSH", "{a}waiting", `{${tag}}own`));
      if (reply === "$-1\r\n") return own;
      own.unshift(reply.split("\r\n")[1]!);
    }
  };
  const taken = await Promise.all(clients.map((client, i) => work(client, tags[i]!)));
  expect(taken.flat().sort()).toEqual(members.sort());
  for (const [i, own] of taken.entries()) {
    const reply = String(await clients[0]!.command("LRANGE", `{${tags[i]!}}own`, "0", "-1"));
    expect(reply.split("\r\n").filter((line) => line.startsWith("job:"))).toEqual(own);
  }
  expect(String(await clients[0]!.command("DEL", ...tags.map((tag) => `{${tag}}own`)))).toMatch(/^:/);
  for (const client of clients) client.close();
});

test("large collections survive a node's crash intact, and leave no keys behind when deleted", async () => {
  const client = await RespConnection.connect(subject.ports[0]);
  const ask = async (...args: string[]): Promise<string> =>
    (await client.command(...args)).toString("latin1");
  for (const tag of tags) {
    for (let from = 0; from < membersCount; from += atOnce) {
      const numbers = Array.from({ length: atOnce }, (_, i) => from + i);
      const fields = numbers.flatMap((n) => [`field:${n}`, `value:${n}`]);
      const scored = numbers.flatMap((n) => [String((n * 7_919) % membersCount), `member:${n}`]);
      expect(await ask("HSET", `{${tag}}hash`, ...fields)).toBe(`:${atOnce}\r\n`);
      expect(await ask("ZADD", `{${tag}}sorted`, ...scored)).toBe(`:${atOnce}\r\n`);
      const members = numbers.map((n) => `member:${n}`);
      expect(await ask("RPUSH", `{${tag}}list`, ...members)).toBe(`:${from + atOnce}\r\n`);
    }
  }
  await subject.nodes[2].kill();
  for (const tag of tags) {
    expect(await ask("HLEN", `{${tag}}hash`)).toBe(`:${membersCount}\r\n`);
    expect(await ask("HGET", `{${tag}}hash`, "field:9999")).toBe("$10\r\nvalue:9999\r\n");
    expect(await ask("RPOP", `{${tag}}list`)).toBe("$11\r\nmember:9999\r\n");
    expect(await ask("LRANGE", `{${tag}}list`, "5000", "5000")).toBe("*1\r\n$11\r\nmember:5000\r\n");
    expect(await ask("RENAME", `{${tag}}list`, `{${tag}}hash`)).toBe("+OK\r\n");
    expect(await ask("LLEN", `{${tag}}hash`)).toBe(":9999\r\n");
    // 7,919 × 7,679 ends in 0001.
    expect(await ask("ZRANGE", `{${tag}}sorted`, "0", "1")).toBe(
      "*2\r\n$8\r\nmember:0\r\n$11\r\nmember:7679\r\n",
    );
    expect(await ask("ZRANK", `{${tag}}sorted`, "member:1")).toBe(":7919\r\n");
    expect(await ask("RENAME", `{${tag}}sorted`, `{${tag}}hash`)).toBe("+OK\r\n");
    expect(await ask("ZCARD", `{${tag}}hash`)).toBe(`:${membersCount}\r\n`);
  }
  expect(await ask("DBSIZE")).toBe(`:${tags.length}\r\n`);
  expect(await ask("DEL", ...tags.map((tag) => `{${tag}}hash`))).toBe(`:${tags.length}\r\n`);
  expect(await ask("DBSIZE")).toBe(":0\r\n");
  client.close();
});
