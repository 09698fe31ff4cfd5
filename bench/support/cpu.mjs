/** CPU time of external programs, which can't report it as Node.js workers do. */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";

let ticksPerSecond;

/**
 * User and system time of a process and its exited children, in microseconds. NaN if there is no `/proc`. The
 * process must keep its threads, as Redis and NATS do: those that have ended no longer count.
 */
export function cpuMicrosOf(pid) {
  let stat;
  try {
    stat = readFileSync(`/proc/${pid}/stat`, "latin1");
  } catch {
    return Number.NaN;
  }
  ticksPerSecond ??= Number(execFileSync("getconf", ["CLK_TCK"], { encoding: "latin1" }));
  // The command's name, in brackets, may hold spaces. After it, from the state on: utime, stime, cutime and cstime are 12th to 15th.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const [user, system, childUser, childSystem] = fields
    .slice(11, 15)
    .map((ticks) => (Number(ticks) * 1_000_000) / ticksPerSecond);
  // A tick is 10 ms, so prefer the scheduler's statistics if the kernel keeps them.
  return (scheduledMicrosOf(pid) || user + system) + childUser + childSystem;
}

/** CPU time of the live threads of a process, in microseconds. */
export function scheduledMicrosOf(pid) {
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + threadMicrosOf(pid, thread), 0);
}

/** CPU time of one thread, in microseconds; 0 if it has ended or the kernel doesn't report it. */
export function threadMicrosOf(pid, thread) {
  try {
    return Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "latin1"), 10) / 1_000;
  } catch {
    return 0;
  }
}
