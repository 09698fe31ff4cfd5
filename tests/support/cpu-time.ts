/** Appends each test file's CPU time to the file named by TEST_CPU_TIMES. `scripts/test/costs.mjs` uses them. */
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { relative } from "node:path";
import { afterAll, expect } from "vitest";

const ticksPerSecond = 100;

/** Of this process, and on Linux also of its descendants that have exited: see `cutime` in proc(5). */
function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  const stat = existsSync("/proc/self/stat") ? readFileSync("/proc/self/stat", "utf8") : "";
  const [childUser = 0, childSystem = 0] = stat
    .replace(/^.*\) /, "")
    .split(" ")
    .slice(13, 15)
    .map(Number);
  return (user + system) / 1e6 + (childUser + childSystem) / ticksPerSecond;
}

const output = process.env.TEST_CPU_TIMES;
const [before, startedAtMs] = [cpuSeconds(), performance.now()];

// Hooks run in reverse order, so this one runs after the file has stopped its processes.
afterAll(() => {
  if (output === undefined) return;
  const times = { cpuSeconds: cpuSeconds() - before, wallSeconds: (performance.now() - startedAtMs) / 1_000 };
  const file = relative(process.cwd(), String(expect.getState().testPath));
  appendFileSync(output, `${JSON.stringify({ file, ...times })}\n`);
});
