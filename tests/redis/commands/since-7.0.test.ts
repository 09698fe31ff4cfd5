/**
 * Tests features newer than Debian's Redis 7.0 against replies recorded from redis-server 7.4.7 and 8.8.0.
 * Also tests DUMP and RESTORE across nodes.
 */
import { readFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { RespConnection } from "../../support/redis/resp.ts";
import { type RedisNodes, startRedisNodes } from "../../support/redis/subject.ts";

let subject: RedisNodes;
beforeAll(async () => {
  subject = await startRedisNodes();
});
afterAll(() => subject?.end());

test.for([
  ["hash field expiry, WITHSCORE and HSCAN NOVALUES work", "7.4"],
  ["HGETDEL, HGETEX and HSETEX reply", "8.8"],
])("%s, as in Redis %s", async ([, version]) => {
  const file = new URL(`replies-of-${version}.json`, import.meta.url);
  const recorded = JSON.parse(readFileSync(file, "utf8")) as readonly (readonly [string, string])[];
  const connection = await RespConnection.connect(subject.ports[0]);
  for (const [line, reply] of recorded) {
    expect((await connection.command(...line.split(" "))).toString("latin1"), line).toBe(reply);
  }
  connection.close();
});

test("a value from DUMP on one node is restored unchanged on another", async () => {
  const [one, two] = await Promise.all([0, 1].map((i) => RespConnection.connect(subject.ports[i]!)));
  for (const line of ["SET a text", "HSET b f 1 g 2", "SADD c 1 2 x", "ZADD d 1 x 2 y", "RPUSH e x y x"]) {
    await one!.command(...line.split(" "));
  }
  for (const key of ["a", "b", "c", "d", "e"]) {
    const reply = await one!.command("DUMP", key);
    const dumped = reply.subarray(reply.indexOf("\n") + 1, -2);
    expect(String(await two!.command("RESTORE", `${key}:copy`, "90000", dumped))).toBe("+OK\r\n");
    expect(await two!.command("DUMP", `${key}:copy`)).toEqual(reply);
    expect(Number(String(await one!.command("PTTL", `${key}:copy`)).slice(1))).toBeGreaterThan(0);
    expect(String(await two!.command("RESTORE", `${key}:copy`, "0", dumped))).toContain("BUSYKEY");
  }
  one!.close();
  two!.close();
});

test("COPY and RENAME keep both the key TTL and the field TTLs of a hash", async () => {
  const connection = await RespConnection.connect(subject.ports[0]);
  const ask = async (line: string): Promise<string> => String(await connection.command(...line.split(" ")));
  const numberOf = async (line: string): Promise<number> => Number(/-?\d+\r\n$/.exec(await ask(line))![0]);
  for (let i = 0; i < 8; i++) {
    await ask(`HSET from:${i} a 1 b 2`);
    await ask(`PEXPIRE from:${i} 60000`);
    await ask(`HPEXPIRE from:${i} 30000 FIELDS 1 a`);
    expect(await ask(`COPY from:${i} copy:${i}`)).toBe(":1\r\n");
    expect(await ask(`RENAME from:${i} to:${i}`)).toBe("+OK\r\n");
    for (const key of [`copy:${i}`, `to:${i}`]) {
      const [ofKey, ofField] = [await numberOf(`PTTL ${key}`), await numberOf(`HPTTL ${key} FIELDS 1 a`)];
      expect([Math.round(ofKey / 60_000), Math.round(ofField / 30_000)]).toEqual([1, 1]);
    }
  }
  connection.close();
});
