/** Tests routed reads: a node batches the GETs of one tick into one message per owner. */
import { crc32 } from "node:zlib";
import { Redis } from "ioredis";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type RedisNodes, startRedisNodes } from "../support/redis/subject.ts";

/** Summarizes a buffer, because some are large. */
function shown(reply: unknown): unknown {
  return Buffer.isBuffer(reply) ? `${reply.length} bytes, CRC ${crc32(reply)}` : reply;
}

describe.each([0, 1])("%i replicas", (replicaCount) => {
  let subject: RedisNodes;
  const clients: Redis[] = [];

  beforeAll(async () => {
    subject = await startRedisNodes(["--backups", String(replicaCount)]);
    for (const port of subject.ports) clients.push(new Redis(port));
  });
  afterAll(async () => {
    for (const client of clients) client.disconnect();
    await subject?.end();
  });

  /** Value sizes, from empty to more than fits in one peer reply. */
  const sizes = [0, 1, 100, 161, 70_000, 700_000];
  const keyOf = (i: number): string => (i % 13 === 0 ? `${i}:${"k".repeat(1_100)}` : `key:${i}`);

  test("pipelined GETs mixed with other commands get the right replies, in order", async () => {
    const [first, second] = clients as [Redis, Redis];
    const count = 200;
    const values = Array.from({ length: count }, (_, i) => Buffer.alloc(sizes[i % sizes.length]!, `${i};`));
    await Promise.all(values.map((value, i) => first.set(keyOf(i), value)));
    const pipeline = second.pipeline();
    const wanted: unknown[] = [];
    for (let i = 0; i < count; i++) {
      pipeline.getBuffer(keyOf(i));
      wanted.push(shown(values[i]));
      if (i % 7 === 3) {
        pipeline.get(`absent:${i}`);
        wanted.push(null);
      }
      if (i % 11 === 5) {
        // A read sees the connection's earlier writes, but not its later ones.
        pipeline
          .set(keyOf(i), `new ${i}`)
          .get(keyOf(i))
          .incr(`counter:${i % 3}`)
          .mget(keyOf(i), "absent");
        wanted.push("OK", `new ${i}`, expect.any(Number), [`new ${i}`, null]);
      }
    }
    const replies = (await pipeline.exec())!;
    expect(replies.map(([error]) => error).filter((error) => error !== null)).toEqual([]);
    expect(replies.map(([, reply]) => shown(reply))).toEqual(wanted);
  });

  test("batched commands get the right replies, in order, whichever nodes own their keys", async () => {
    const client = clients[1]!;
    const requests: [wanted: unknown, command: string, ...args: (string | number)[]][] = [];
    for (let i = 0; i < 100; i++) {
      const [text, sorted, hash, list] = [`t:${i}`, `z:${i}`, `h:${i}`, `l:${i}`];
      requests.push(
        ["OK", "set", text, i, "EX", 100],
        [100, "ttl", text],
        [1, "exists", text],
        [2, "zadd", sorted, i, "b", i + 0.5, "a"],
        [String(i + 0.5), "zscore", sorted, "a"],
        [null, "zscore", sorted, "none"],
        [["b", String(i), "a", String(i + 0.5)], "zrange", sorted, 0, -1, "WITHSCORES"],
        [String(i + 1), "zincrby", sorted, 1, "b"],
        [expect.any(Error), "incr", sorted],
        [2, "hset", hash, "f", 1, "g", 2],
        [{ f: "1", g: "2" }, "hgetall", hash],
        [3, "hincrby", hash, "f", 2],
        [2, "rpush", list, "a", "b"],
        ["b", "rpop", list],
        [["a"], "lrange", list, 0, 9],
        [1, "del", text],
        [-2, "ttl", text],
      );
    }
    const pipeline = client.pipeline(requests.map(([, command, ...args]) => [command, ...args]));
    const replies = (await pipeline.exec())!;
    expect(replies.map(([error, reply]) => error ?? reply)).toEqual(requests.map(([wanted]) => wanted));
  });

  test("consecutive commands on one key run in order, on its owner and through other nodes", async () => {
    for (const [i, client] of clients.entries()) {
      const [list, text] = [`{row}list:${i}`, `{row}text:${i}`];
      const pipeline = client.pipeline();
      const wanted: unknown[] = [];
      for (let n = 1; n <= 400; n++) {
        pipeline.rpush(list, n).lindex(list, -1).incr(text).get(text).llen(list);
        wanted.push(n, String(n), n, String(n), n);
        if (n % 100 === 0) {
          // These commands take a different code path.
          pipeline.mget(text, text).rename(list, list).append(text, "");
          wanted.push([String(n), String(n)], "OK", String(n).length);
        }
      }
      const replies = (await pipeline.exec())!;
      expect(replies.map(([error, reply]) => error ?? reply)).toEqual(wanted);
    }
  });

  test("a read doesn't see what the same pipeline writes later, whatever is between them", async () => {
    const client = clients[0]!;
    for (let i = 0; i < 100; i++) {
      const key = `${keyOf(i)} goes`;
      await client.set(key, i);
      const replies = (await client.pipeline().get(key).exists(key).del(key).get(key).exec())!;
      expect(replies.map(([error, reply]) => error ?? reply)).toEqual([String(i), 1, 1, null]);
    }
  });

  test("MGET returns values in key order, whatever their owners and sizes", async () => {
    const count = 200;
    const keys = Array.from({ length: count }, (_, i) => `${keyOf(i)} of many`);
    const values = keys.map((_, i) => Buffer.alloc(sizes[i % sizes.length]!, `${i};`));
    await Promise.all(values.map((value, i) => clients[0]!.set(keys[i]!, value)));
    await clients[0]!.hset("a hash", "field", "value");
    const small = keys.filter((_, i) => values[i]!.length < 1_000);
    const smallValues = values.filter(({ length }) => length < 1_000).map(shown);
    for (const client of clients) {
      const all = await client.mgetBuffer("absent", ...keys, "a hash");
      expect(all.map(shown)).toEqual([null, ...values.map(shown), null]);
      const replies = await client
        .pipeline()
        .mgetBuffer(...small)
        .set(small[0]!, "new")
        .mgetBuffer(...small)
        .set(small[0]!, "")
        .exec();
      const [first, , second] = replies!.map(([, reply]) => reply) as Buffer[][];
      expect(first!.map(shown)).toEqual(smallValues);
      expect(second!.map(shown)).toEqual([shown(Buffer.from("new")), ...smallValues.slice(1)]);
    }
  });

  test("a client that keeps sending GETs for remote keys keeps getting replies", async () => {
    const keys = Array.from({ length: 600 }, (_, i) => `many:${i}`);
    await Promise.all(keys.map((key) => clients[0]!.set(key, key)));
    for (const client of clients) {
      const rounds = Array.from({ length: 10 }, async () =>
        expect(await Promise.all(keys.map((key) => client.get(key)))).toEqual(keys),
      );
      await Promise.all(rounds);
    }
  });
});
