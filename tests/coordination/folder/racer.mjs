/**
 * Increments one key by compare-and-set, without end. Arguments: the folder, and `heartbeats` or `durable`. Values are
 * `<count> <process id>`. Prints a line of JSON for each write that it wins.
 */
import { writeSync } from "node:fs";
import { setImmediate as nextTick } from "node:timers/promises";
import { systemRuntime as runtime } from "../../../build/base/runtime.js";
import { FolderCoordination } from "../../../build/coordination/folder/folder.js";
import { silentLog as log } from "../../../build/telemetry/log.js";

const [path, kind] = process.argv.slice(2);
const coordination = new FolderCoordination({ path, runtime, log });
const bucket = await coordination.openBucket("race", kind === "heartbeats" ? { leaseMs: 3_000 } : {});
const say = (line) => writeSync(1, `${JSON.stringify(line)}\n`);

for (;;) {
  try {
    const seen = await bucket.get("key");
    const before = Buffer.from(seen?.value ?? "0").toString();
    const value = `${Number.parseInt(before, 10) + 1} ${process.pid}`;
    const write = seen
      ? bucket.update("key", Buffer.from(value), seen.revision)
      : bucket.create("key", Buffer.from(value));
    const { written, revision } = await write;
    if (written)
      say({ generation: bucket.generation, expected: seen?.revision ?? 0, before, revision, value });
  } catch (error) {
    if (error.code !== "COORDINATION_TIMEOUT") throw error;
  }
  await nextTick();
}
