/** Clients at different nodes race for keys of different owners. Whatever they see, a single Redis could have shown. */
import { Redis } from "ioredis";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type RedisSubject, startRedisSubject } from "../support/redis/subject.ts";

type Command = [name: string, ...args: (string | number)[]];

const rounds = 60;
let subject: RedisSubject;

beforeAll(async () => {
  subject = await startRedisSubject();
});
afterAll(() => subject?.end());

async function connect(port: number, setup: readonly Command[] = []): Promise<Redis> {
  const client = new Redis(port, "127.0.0.1");
  onTestFinished(() => client.disconnect());
  await send(client, setup);
  return client;
}

async function send(client: Redis, commands: readonly Command[]): Promise<unknown[]> {
  const pipeline = client.pipeline();
  for (const command of commands) pipeline.call(...command);
  return (await pipeline.exec())!.map(([error, reply]) => {
    if (error !== null) throw error;
    return reply;
  });
}

/** The writer changes its node in each round, and each node has a reader. Resolves with everything that was read. */
async function race<Seen>(
  write: (round: number) => Command[],
  read: (client: Redis) => Promise<Seen>,
  setup: readonly Command[] = [],
): Promise<Seen[]> {
  const connectAll = () => Promise.all(subject.ports.map((port) => connect(port, setup)));
  const [writers, readers] = [await connectAll(), await connectAll()];
  await writers[0]!.flushall();
  const seen: Seen[] = [];
  let isWriting = true;
  const reading = readers.map(async (reader) => {
    while (isWriting) seen.push(await read(reader));
  });
  for (let round = 1; round <= rounds; round++) await send(writers[round % 3]!, write(round));
  isWriting = false;
  await Promise.all(reading);
  return seen;
}

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, i) => `key:${i}`);
const keys = keysOf(8);
const mset = (names: string[], value: number): Command => ["mset", ...names.flatMap((key) => [key, value])];
const isMixed = (values: unknown[]): boolean => new Set(values).size > 1;

test.each([8, 300, 5_000])("MGET of %i keys never sees half an MSET", { timeout: 120_000 }, async (count) => {
  const names = keysOf(count);
  const written = names.filter((_, i) => i % Math.ceil(count / 8) === 0);
  const seen = await race(
    (round) => (count > 300 && round > 20 ? [] : [mset(written, round)]),
    async (client) => (await client.mget(names)).filter((_, i) => written.includes(names[i]!)),
  );
  expect(seen.filter(isMixed)).toEqual([]);
});

test.each([
  ["exists", "del"],
  ["touch", "unlink"],
])("%s counts all keys or none between MSET and %s", async (count, remove) => {
  const seen = await race(
    (round) => [round % 2 === 0 ? [remove, ...keys] : mset(keys, round)],
    (client) => client.call(count, ...keys),
  );
  expect(seen.filter((found) => found !== 0 && found !== keys.length)).toEqual([]);
});

test("of concurrent DELs, one removes all keys of an MSET", async () => {
  const seen = await race(
    (round) => [mset(keys, round)],
    (client) => client.del(keys),
  );
  expect(seen.filter((removed) => removed !== 0 && removed !== keys.length)).toEqual([]);
});

/** Each key is written after the one before it, so no key may be newer than one that is read later. */
const isOutOfOrder = (lastFirst: unknown[]): boolean =>
  lastFirst.some((value, i) => i > 0 && Number(value) < Number(lastFirst[i - 1]));
const lastFirst = keys.toReversed();
const gets = lastFirst.map((key): Command => ["get", key]);

async function oneByOne(client: Redis): Promise<unknown[]> {
  const values: unknown[] = [];
  for (const key of lastFirst) values.push(await client.get(key));
  return values;
}

const looping = "for i = 1, 1 do redis.call('SET', KEYS[1], ARGV[1]) end";
const writes: ((key: string, round: number) => Command[])[] = [
  (key, round) => [["set", key, round]],
  (key) => [["incr", key], ["expire", key, 100], ["ping"]],
  (key, round) => [["eval", looping, 1, key, round]],
  (key, round) => [["mset", key, round, `other:${key}`, round]],
  (key, round) => [
    ["getset", key, round],
    ["publish", "channel", round],
  ],
  (key, round) => [
    ["mget", key, "missing"],
    ["set", key, round, "GET"],
  ],
];
const sets = (round: number): Command[] => keys.flatMap((key) => writes[0]!(key, round));
const mixed = (round: number): Command[] =>
  keys.flatMap((key, i) => writes[(i + round) % writes.length]!(key, round));

test.each<[string, typeof sets, (client: Redis) => Promise<unknown[]>, Command[]?]>([
  ["SETs to single GETs", sets, oneByOne],
  ["SETs to pipelined GETs", sets, (client) => send(client, gets)],
  ["SETs to MGET", sets, (client) => client.mget(lastFirst)],
  ["SETs in another database", sets, (client) => send(client, gets), [["select", 1]]],
  ["SETs of tracking clients", sets, (client) => send(client, gets), [["client", "tracking", "on"]]],
  ["writes of every kind", mixed, (client) => send(client, gets)],
])("a pipeline shows its writes in order: %s", async (_name, write, read, setup) => {
  expect((await race(write, read, setup)).filter(isOutOfOrder)).toEqual([]);
});

test("of two pipelines that each raise a flag and then read the other's, one sees a flag", async () => {
  const [one, two] = [await connect(subject.ports[0]), await connect(subject.ports[1])];
  const padding = keys.map((key): Command => ["get", key]);
  for (let round = 0; round < rounds; round++) {
    const raise = async (client: Redis, own: string, other: string): Promise<unknown> => {
      const before = round % 2 === 0 ? padding : [];
      const replies = await send(client, [...before, ["set", own + round, 1], ["get", other + round]]);
      return replies.at(-1);
    };
    expect(await Promise.all([raise(one, "a", "b"), raise(two, "b", "a")])).toContain("1");
  }
});

test("a subscriber sees the writes that were pipelined before a message", async () => {
  const [writer, reader] = [await connect(subject.ports[0]), await connect(subject.ports[1])];
  const subscriber = await connect(subject.ports[2], [["subscribe", "written"]]);
  for (let round = 0; round < rounds; round++) {
    const read = new Promise((resolve) => subscriber.once("message", () => resolve(reader.mget(keys))));
    await send(writer, [...sets(round), ["publish", "written", round]]);
    expect(await read).toEqual(keys.map(() => String(round)));
  }
});
