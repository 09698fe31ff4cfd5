/**
 * Lua scripts must reply with the same bytes as on a real redis-server, whether they run on the owner, under
 * slot locks or in a thread.
 */
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { CoroutineRunner } from "../../../src/redis/scripting/runners/coroutine-runner.ts";
import { MemoryCluster } from "../../support/redis/memory-cluster.ts";
import { type Argument, RespConnection } from "../../support/redis/resp.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";
import { luaCases } from "./lua-cases.ts";

let redis: RedisServer;
let cluster: MemoryCluster;

beforeAllWith(["redis-server"], async () => {
  [redis, cluster] = await Promise.all([
    startRedisServer(),
    MemoryCluster.start({ partitions: 16, advertiseRedisCluster: "127.0.0.1:1" }),
  ]);
});
afterAll(async () => {
  await Promise.all([redis?.stop(), cluster?.close()]);
});

test.each([
  { command: "EVAL", keys: ["{a}1", "{a}2"], protocol: "2", database: "0" },
  { command: "EVAL", keys: ["{b}1", "{b}2"], protocol: "3", database: "1" },
  { command: "EVAL", keys: ["a", "b"], protocol: "3", database: "0" },
  { command: "EVAL", keys: ["a", "b"], protocol: "2", database: "2" },
  { command: "EVAL", keys: ["a", "b"], protocol: "3", database: "3", isThreaded: true },
  { command: "EVAL_RO", keys: ["{c}1", "{c}2"], protocol: "2", database: "0" },
])(
  "$command on $keys matches Redis in RESP $protocol and database $database",
  async ({ command, keys, protocol, database, isThreaded }) => {
    if (isThreaded) {
      const start = vi.spyOn(CoroutineRunner.prototype, "start").mockImplementation(function (
        this: CoroutineRunner,
      ) {
        // A runner that can't be resumed falls back to a thread.
        this.resume(Buffer.alloc(0));
      });
      onTestFinished(() => start.mockRestore());
    }
    const connections = await Promise.all([cluster.servers[0]!.port, redis.port].map(RespConnection.connect));
    const send = (...args: Argument[]) =>
      Promise.all(
        connections.map(async (connection) => (await connection.command(...args)).toString("latin1")),
      );
    await send("HELLO", protocol);
    await send("SELECT", database);
    const differences = [];
    for (const script of luaCases) {
      for (const request of [
        [command, script, "2", ...keys, "5", Buffer.from("ff00c3a9", "hex")],
        ["MGET", ...keys, "other"],
        ["DEL", ...keys, "other", ""],
      ]) {
        const [actual, expected] = await send(...request);
        if (actual !== expected) differences.push({ script, actual, expected });
      }
    }
    for (const connection of connections) connection.close();
    expect(differences).toEqual([]);
  },
);
