/** What the Redis port keeps when real processes are killed and restarted. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { expect, onTestFinished, test, vi } from "vitest";
import { Cluster, type NodeProcess } from "../support/processes/node-process.ts";
import { redisPort, startRedisNodes } from "../support/redis/subject.ts";
import { startNatsServer } from "../support/servers/nats.ts";

const pollOptions = { timeout: 30_000 };

function connect(node: NodeProcess): Redis {
  const client = new Redis({ port: redisPort(node), host: "127.0.0.1", retryStrategy: null });
  onTestFinished(() => client.disconnect());
  return client.on("error", () => {});
}

/** Kills the node while it renames a large set over another. Resolves with the possible values of `target`. */
async function killDuringRename(node: NodeProcess, observer: Redis): Promise<string[][]> {
  const client = connect(node);
  const [before, after] = [30_000, 100_000].map((count) =>
    Array.from({ length: count }, (_, i) => `member:${count}:${i}`).sort(),
  ) as [string[], string[]];
  await client.sadd("target", before);
  await client.sadd("source", after);
  const usedBytes = async (): Promise<number> =>
    Number(/used_memory:(\d+)/.exec(await observer.info("memory"))![1]);
  const startBytes = await usedBytes();
  client.rename("source", "target").catch(() => {});
  await vi.waitFor(async () => expect(await usedBytes()).toBeGreaterThan(startBytes + 500_000), {
    ...pollOptions,
    interval: 1,
  });
  await node.kill();
  return [before, after];
}

async function expectWhole(client: Redis, values: readonly string[][]): Promise<void> {
  const members = (await client.smembers("target")).sort();
  expect(values.map(({ length }) => length)).toContain(members.length);
  expect(members).toEqual(values.find(({ length }) => length === members.length));
  expect((await client.keys("*")).filter((key) => key !== "source")).toEqual(["target"]);
}

test("a large RENAME leaves the old set or the new one when the client's node is killed", async () => {
  const subject = await startRedisNodes(["--backups", "2"]);
  onTestFinished(() => subject.end());
  const survivor = connect(subject.nodes[1]);
  await expectWhole(survivor, await killDuringRename(subject.nodes[0], survivor));
});

test("after a kill during a large RENAME, the disk has the old set or the new one, and no leftovers", async () => {
  const [nats, folder] = [await startNatsServer(), mkdtempSync(join(tmpdir(), "ringcache-rename-"))];
  const cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0", "--data", folder, "--fsync", "always"]);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
    rmSync(folder, { recursive: true });
  });
  const first = await cluster.start("node");
  const values = await killDuringRename(first, connect(first));
  const restarted = await cluster.start("node");
  const client = connect(restarted);
  await expectWhole(client, values);
  await client.del("source", "target");
  await vi.waitFor(
    async () => expect((await restarted.stats()).memory_bytes).toBeLessThan(400_000),
    pollOptions,
  );
});

test("CONFIG SET overrides the options of restarted and client nodes, except maxmemory", async () => {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0", "--max-memory", "64mb", "--notify", "KA"]);
  onTestFinished(() => cluster.end().then(() => nats.stop()));
  const first = await cluster.start("member");
  const clientNode = await cluster.start("client", { args: ["--role", "client"] });
  await connect(clientNode).config("SET", "notify-keyspace-events", "Ex", "loglevel", "warning");
  await connect(first).config("SET", "maxmemory", "32mb");
  await connect(clientNode).config("SET", "loglevel", "notice");
  await connect(first).config("SET", "maxmemory", "48mb");
  await first.logged("memory-limit-changed");
  expect(first.events("memory-limit-changed").map((line) => line.maxMemoryBytes)).toEqual([48 * 1024 ** 2]);
  await Promise.all([first.kill(), clientNode.kill()]);

  const restarted = await cluster.start("member");
  expect(restarted.events("config-overridden")[0]!.overrides).toEqual({ notify: "xE", logLevel: "notice" });
  const settings = await connect(restarted).config("GET", "maxmemory", "notify-keyspace-events");
  expect(settings).toEqual(["maxmemory", String(64 * 1024 ** 2), "notify-keyspace-events", "xE"]);
});
