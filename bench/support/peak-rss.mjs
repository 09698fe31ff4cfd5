/** Peak memory from the kernel's high-water mark, which also catches a peak while an event loop is blocked. */
import { readFileSync, writeFileSync } from "node:fs";

/** @type {(pid: number) => number} */
function peakBytesOf(pid) {
  return Number(/VmHWM:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, "latin1"))[1]) * 1024;
}

/**
 * Returns a function that gives the most by which one of the processes has exceeded its present RSS. NaN if there is no `/proc`.
 *
 * @type {(processes: { pid: number }[]) => () => number}
 */
export function watchPeakRss(processes) {
  try {
    // Resets the mark to the present RSS; see proc_pid_clear_refs(5).
    for (const { pid } of processes) writeFileSync(`/proc/${pid}/clear_refs`, "5");
  } catch {
    return () => Number.NaN;
  }
  const before = processes.map(({ pid }) => peakBytesOf(pid));
  return () => Math.max(0, ...processes.map(({ pid }, i) => peakBytesOf(pid) - before[i]));
}
