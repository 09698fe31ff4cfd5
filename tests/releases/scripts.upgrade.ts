/** Lua scripts in a cluster of 0.3.0 and this release, with the client and the keys at either. */
import { Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { Cluster, settled } from "../support/processes/node-process.ts";
import { redisPort } from "../support/redis/subject.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { programOf, releases } from "./releases.ts";

const keys = Array.from({ length: 8 }, (_, i) => `key${i}`);
const manyArguments = Array.from({ length: 300 }, (_, i) => i);

test("scripts run beside a 0.3.0 node", async () => {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0"]);
  onTestFinished(() => cluster.end().then(() => nats.stop()));
  const old = await cluster.spawn("old", { script: programOf(releases[2].commit) }).serving();
  const current = await cluster.spawn("new", { args: ["--script-timeout", "120s"] }).serving();
  await settled([old, current]);
  const [atOld, atNew] = [old, current].map((node) => new Redis(redisPort(node))) as [Redis, Redis];
  onTestFinished(() => void [atOld.disconnect(), atNew.disconnect()]);

  for (const key of keys) {
    const increment = `redis.call("time") return redis.call("incr", KEYS[1])`;
    expect([await atOld.eval(increment, 1, key), await atNew.eval(increment, 1, key)]).toEqual([1, 2]);
    const across = `redis.call("incr", "all") return redis.call("incr", KEYS[1])`;
    expect([await atOld.eval(across, 1, key), await atNew.eval(across, 1, key, ...manyArguments)]).toEqual([
      3, 4,
    ]);
    // Too many steps for one operation.
    const busy = `for i = 1, 80 do redis.call("incr", KEYS[1]) end local x = 0 for i = 1, 3e5 do x = x + i end`;
    await atNew.eval(`${busy} --${key}`, 1, key);
    const greedy = `redis.call("incr", KEYS[1]) redis.call("incr", "all") string.rep("x", 2^29)`;
    for (const client of [atOld, atNew])
      await expect(client.eval(greedy, 1, key)).rejects.toThrow(/OPERATION_TOO_LARGE the script exceeded/);
  }
  expect(await atOld.mget("all", ...keys)).toEqual(["16", ...keys.map(() => "84")]);
});
