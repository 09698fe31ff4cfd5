import { expect, onTestFinished, test } from "vitest";
import { askRedis, startMemoryNode } from "../../../tests/support/redis/node.ts";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import { type Log, silentLog } from "../../telemetry/log.ts";
import { ProcessExposition } from "../../telemetry/metrics/process.ts";
import { limitError } from "../lua/engine.ts";
import { startRedis } from "../server/server.ts";
import { Refusals } from "./refusals.ts";

test("every refusal is counted, and each kind is logged once without the client's text", async () => {
  const logged: object[] = [];
  const log: Log = { ...silentLog, warn: (fields) => void logged.push(fields) };
  const node = await startMemoryNode();
  const server = await startRedis({
    host: "127.0.0.1",
    port: 0,
    service: node,
    ring: () => node.ring,
    log,
    runtime,
  });
  onTestFinished(() => server.close().then(() => node.close()));
  const ordinary = ["GET", "INCRBY k x", `EVALSHA ${"f".repeat(40)} 0`, "CLIENT MAINT_NOTIFICATIONS ON"];
  for (const secret of ["swordfish", "line\nbreak"]) {
    const lines = [
      ...ordinary,
      secret,
      `BLPOP ${secret} 0`,
      `CONFIG SET requirepass ${secret}`,
      `SETRANGE k 20000000 ${secret}`,
      `GET ${secret.repeat(10_000)}`,
      "SELECT 16",
    ];
    await askRedis(
      server.port,
      lines.map((line) => line.split(" ")),
    );
  }
  expect(logged).toEqual(
    [
      ["command", "", "unknown command"],
      ["command", "blpop", "unknown command"],
      ["command", "config|set", "can't set immutable config"],
      ["limit", "setrange", "string exceeds maximum allowed size"],
      ["limit", "", "the key is longer than 64 KiB"],
      ["database", "", "DB index is out of range"],
    ].map(([kind, command, reason]) => ({ event: "redis-refused", kind, command, reason })),
  );
  expect(server.refusals).toEqual({ command: 6, database: 2, script: 0, limit: 4 });
  const metrics = new ProcessExposition(runtime, {
    log: { dropped: 0, internalErrors: { count: 0 } },
    servers: [server],
  });
  expect(await metrics.text()).toContain('ringcache_redis_refusals_total{kind="command"} 6');
});

test("the log names the limit that a script exceeded, but no text of the script's own", () => {
  const logged: object[] = [];
  const refusals = new Refusals({ ...silentLog, warn: (fields) => void logged.push(fields) });
  const limits = ["step", "time", "memory", "stack", "size", "reply size"];
  for (const limit of [...limits, "step", "swordfish"]) refusals.note(limitError(limit), "eval");
  const reasons = [...limits.map((limit) => `the script exceeded its ${limit} limit`), "the script"];
  expect(logged).toMatchObject(reasons.map((reason) => ({ kind: "script", reason })));
  expect(refusals.counts.script).toBe(8);
});
