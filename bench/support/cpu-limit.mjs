/** Limits the CPU time of workers, as a container runtime does. Linux only. */
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { cpuMicrosOf } from "./cpu.mjs";

/** @typedef {import("../fleet/deployment.mjs").Application} Application */

const periodMicros = 100_000;
const checksPerPeriod = 10;

/** Versions 1 and 2. In both, a quota that is written alone applies to the default period of 100 ms. */
const hierarchy = [
  { root: "/sys/fs/cgroup/cpu", quotaFile: "cpu.cfs_quota_us" },
  { root: "/sys/fs/cgroup", quotaFile: "cpu.max" },
].find(({ root, quotaFile }) => {
  const folder = join(root, `ringcache-bench-${process.pid}`);
  try {
    mkdirSync(folder);
    const hasQuota = existsSync(join(folder, quotaFile));
    rmdirSync(folder);
    return hasQuota;
  } catch {
    return false;
  }
});

export const hasCgroups = hierarchy !== undefined;

/** Runs when the worker or the benchmark has ended, even by SIGKILL. A stopped worker couldn't notice the latter. */
const cleanUp =
  'read -r _; kill -CONT "$0"; for _ in $(seq 100); do [ -d "$1" ] && ! rmdir "$1" || break; sleep 0.1; done';

/** @type {WeakSet<Application>} */
const paused = new WeakSet();

/** @type {(worker: Application, cores: number) => void} */
export function limitCpu(worker, cores) {
  const quotaMicros = Math.round(cores * periodMicros);
  const folder = hasCgroups ? join(hierarchy.root, `ringcache-bench-${worker.pid}`) : "";
  const watchdog = spawn("sh", ["-c", cleanUp, String(worker.pid), folder], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
  });
  watchdog.unref();
  worker.ended.then(() => watchdog.stdin.end());
  if (!hasCgroups) return limitBySignals(worker, quotaMicros);
  mkdirSync(folder);
  writeFileSync(join(folder, hierarchy.quotaFile), String(quotaMicros));
  writeFileSync(join(folder, "cgroup.procs"), String(worker.pid));
}

/**
 * Stops the worker for the rest of each period in which it has used its quota. An overrun counts against the next period.
 *
 * @type {(worker: Application, quotaMicros: number) => void}
 */
function limitBySignals(worker, quotaMicros) {
  let allowedMicros = cpuMicrosOf(worker.pid);
  let checks = 0;
  const check = () => {
    const usedMicros = cpuMicrosOf(worker.pid);
    if (checks++ % checksPerPeriod === 0) allowedMicros = Math.min(allowedMicros, usedMicros) + quotaMicros;
    worker.signal(usedMicros >= allowedMicros || paused.has(worker) ? "SIGSTOP" : "SIGCONT");
  };
  const timer = setInterval(check, periodMicros / 1_000 / checksPerPeriod);
  worker.ended.then(() => clearInterval(timer));
}

/** @type {(worker: Application, isPaused: boolean) => void} */
export function setPaused(worker, isPaused) {
  paused[isPaused ? "add" : "delete"](worker);
  worker.signal(isPaused ? "SIGSTOP" : "SIGCONT");
}
