/** `ringcache import` of 100-byte strings from a redis-server into three nodes with one replica, all on this machine. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { root } from "../scripts/setup.mjs";
import { startRedisProgram } from "./redis.mjs";
import { compareToBound, median } from "./support/compare.mjs";
import { startNodes } from "./support/deployments.mjs";
import { step } from "./support/progress.mjs";

const secondsPerMillionMax = 30;

/** @param {{ rounds: number, entries: number[] }} plan */
export async function run({ rounds, entries: [entries] }) {
  const source = await startRedisProgram("redis-server", ["--enable-debug-command", "local"]);
  const client = new Redis(source.port);
  await client.call("DEBUG", "POPULATE", entries, "key", 100);
  client.disconnect();
  const seconds = [];
  for (let round = 0; round < rounds; round++) {
    step(round, rounds, "imports");
    const nodes = await startNodes(3);
    const args = [
      "import",
      `redis://127.0.0.1:${source.port}`,
      "--url",
      `127.0.0.1:${nodes.httpPort}`,
      "--json",
    ];
    const startMs = performance.now();
    const { stdout } = await promisify(execFile)(process.execPath, [join(root, "dist/cli/main.js"), ...args]);
    seconds.push((performance.now() - startMs) / 1_000);
    if (JSON.parse(stdout).copied !== entries) throw new Error(`the import is incomplete: ${stdout}`);
    await nodes.stop();
  }
  const name = `import of ${entries.toLocaleString("en-US")} entries`;
  return [
    compareToBound({
      name,
      unit: "s",
      value: median(seconds),
      bound: (secondsPerMillionMax * entries) / 1e6,
    }),
  ];
}
