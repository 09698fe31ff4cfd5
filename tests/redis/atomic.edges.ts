/** Multi-key commands and transactions when a node is killed in the middle. */
import { Redis } from "ioredis";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { Cluster, type NodeProcess, settled } from "../support/processes/node-process.ts";
import { encode, RespConnection } from "../support/redis/resp.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";

/** Enough keys to need more than one message between nodes. */
const keys = Array.from({ length: 400 }, (_, i) => `{at once}${i}`);
const fillerBytes = 500;
/** This many writes are acknowledged before the owner is killed during the next one. */
const versionsMin = 4;

let nats: NatsServer;
let cluster: Cluster;

beforeEach(async () => {
  nats = await startNatsServer();
  cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0"]);
});

afterEach(async () => {
  await cluster?.end();
  await nats?.stop();
});

function redisPortOf(node: NodeProcess): number {
  return Number(/:(\d+)$/.exec(String(node.events("serving")[0]!.redis))![1]);
}

test("an MSET or transaction within one slot is applied completely or not at all if its owner dies during it", async () => {
  const nodes = await Promise.all(["node-1", "node-2", "node-3"].map((id) => cluster.start(id)));
  await settled(nodes);
  const { body } = await nodes[0]!.http.request("GET", `/owner?key=${encodeURIComponent(keys[0]!)}`);
  const owner = nodes.find(({ id }) => id === (body as { owner: string }).owner)!;
  const client = await RespConnection.connect(redisPortOf(nodes.find((node) => node !== owner)!));
  const ask = async (...requests: readonly (readonly string[])[]): Promise<string> => {
    await client.send(Buffer.concat(requests.map(encode)));
    for (let i = 1; i < requests.length; i++) await client.reply();
    return (await client.reply()).toString("latin1");
  };
  let version = 0;
  let acknowledged = 0;
  const write = async (): Promise<void> => {
    const value = `${++version}:${"v".repeat(fillerBytes)}`;
    const reply = await (version % 2 === 0
      ? ask(["MSET", ...keys.flatMap((key) => [key, value])])
      : ask(["MULTI"], ...keys.map((key) => ["SET", key, value]), ["EXEC"]));
    if (!reply.startsWith("-")) acknowledged = version;
  };
  let tookMs = 0;
  while (version < versionsMin) {
    const startMs = performance.now();
    await write();
    tookMs = performance.now() - startMs;
  }
  const last = write();
  await new Promise((resolve) => setTimeout(resolve, tookMs / 2));
  await owner.kill();
  await last;
  const values = (await ask(["MGET", ...keys])).split("\r\n").filter((line) => line.includes(":v"));
  expect(values).toHaveLength(keys.length);
  const found = [...new Set(values.map((value) => Number(value.split(":")[0])))];
  expect(found).toHaveLength(1);
  expect(found[0]).toBeGreaterThanOrEqual(acknowledged);
  client.close();
});

test("MSET and MULTI across slots finish exactly once and without errors when another node is killed", async () => {
  const nodes = await Promise.all(["node-1", "node-2", "node-3"].map((id) => cluster.start(id)));
  await settled(nodes);
  const clientOf = (node: NodeProcess): Redis => {
    const client = new Redis(redisPortOf(node), "127.0.0.1", { retryStrategy: () => null });
    onTestFinished(() => client.disconnect());
    return client.on("error", () => {});
  };
  const counters = Array.from({ length: 12 }, (_, i) => `counter:${i}`);
  const values = counters.map((key) => `{${key}}value`);
  const setAll = (client: Redis, value: number) => client.mset(values.flatMap((key) => [key, value]));
  // The victim dies holding locks on the same slots, and queuing for them.
  const contend = async (client: Redis): Promise<void> => {
    for (;;) await setAll(client, -1);
  };
  const doomed = Promise.allSettled(Array.from({ length: 8 }, () => contend(clientOf(nodes[2]!))));
  const survivors = [0, 0, 1, 1].map((i) => clientOf(nodes[i]!));
  const rounds = 30;
  const run = async (client: Redis): Promise<void> => {
    for (let round = 1; round <= rounds; round++) {
      if (round === 10 && client === survivors[0]) await nodes[2]!.kill();
      const replies = await client.multi(counters.map((key) => ["incr", key])).exec();
      expect(replies).toEqual(counters.map(() => [null, expect.any(Number)]));
      await setAll(client, round);
    }
  };
  await Promise.all([doomed, ...survivors.map(run)]);
  expect(await survivors[0]!.mget(counters)).toEqual(counters.map(() => String(rounds * survivors.length)));
  expect(await survivors[0]!.mget(values)).toEqual(values.map(() => String(rounds)));
});
