/** The `--redis-cluster` values that name a mode instead of an address. */
import type { Redis } from "ioredis";
import { expect, test } from "vitest";
import { checkout, connect, type DevCluster, startDev } from "./dev-cluster.ts";

const start = (mode: string): Promise<DevCluster> =>
  startDev(checkout, ["--nodes", "2", "--redis-cluster", mode]);

/** The errors of reading `a` and `b`, which have different owners, separately and together. */
async function errorsOf(redis: Redis): Promise<string[]> {
  const replies = await redis.pipeline().get("a").get("b").mget("a", "b").exec();
  return replies!.flatMap(([error]) => error?.message ?? []);
}

function redirects({ redisPorts }: DevCluster): unknown[] {
  return [
    expect.stringMatching(`^MOVED \\d+ 127.0.0.1:${redisPorts[1]}$`),
    expect.stringMatching(/^CROSSSLOT/),
  ];
}

test("--redis-cluster always redirects every connection of the Redis port", async () => {
  const dev = await start("always");
  expect(await errorsOf(connect(dev))).toEqual(redirects(dev));
});

test("--redis-cluster never forwards requests and disables the cluster commands", async () => {
  const redis = connect(await start("never"));
  await expect(redis.cluster("SLOTS")).rejects.toThrow(/cluster support disabled/);
  expect(await errorsOf(redis)).toEqual([]);
});

test("--redis-cluster auto redirects a connection from its first cluster command until RESET", async () => {
  const dev = await start("auto");
  const [redis, plain] = [connect(dev), connect(dev)];
  await plain.mset("a", 1, "b", 2);
  for (const command of [
    "CLUSTER SLOTS",
    "CLUSTER SHARDS",
    "CLUSTER NODES",
    "READONLY",
    "READWRITE",
    "ASKING",
  ]) {
    const [name, ...args] = command.split(" ");
    expect(await errorsOf(redis)).toEqual([]);
    await redis.call(name!, args);
    expect(await errorsOf(redis)).toEqual(redirects(dev));
    expect(await redis.dbsize()).toBe(2);
    expect(await errorsOf(plain)).toEqual([]);
    await redis.reset();
  }
  expect(dev.program.stdout.match(/redis-cluster-auto/g)).toHaveLength(1);
});
