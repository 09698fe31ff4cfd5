/** Follows the process's child processes, in which the work of `withLock` can continue after the process has ended. */
import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";

/** The children that haven't closed, numbered in the order of their start. Undefined until it is first needed. */
let running: Map<ChildProcess, number> | undefined;
let startedCount = 0;

/** Returns a function that tells whether a child that has started since this call is still running. */
export function followChildren(): () => boolean {
  const children = running ?? follow();
  const before = startedCount;
  return () =>
    children.entries().some(([child, number]) => number > before && child.pid !== undefined && !child.killed);
}

function follow(): Map<ChildProcess, number> {
  const children = new Map<ChildProcess, number>();
  subscribe("child_process", (message) => {
    const { process: child } = message as { process: ChildProcess };
    children.set(child, ++startedCount);
    for (const event of ["exit", "close"]) child.once(event, () => children.delete(child));
  });
  running = children;
  return children;
}
