/** Real memory limits for a test's processes, with cgroups of version 1 or 2. */
import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

interface Hierarchy {
  readonly parent: string;
  readonly limitFile: string;
  readonly swapFile: string;
}

function ownGroup(line: RegExp): string {
  return existsSync("/proc/self/cgroup")
    ? (line.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1] ?? "")
    : "";
}

/**
 * With version 1, a new group is a child of this process's own, whose limits therefore still apply. Version 2 enables no
 * controller below a group that has processes.
 */
const hierarchies: readonly Hierarchy[] = [
  {
    parent: join("/sys/fs/cgroup/memory", ownGroup(/^\d+:memory:(.*)$/m)),
    limitFile: "memory.limit_in_bytes",
    swapFile: "memory.swappiness",
  },
  { parent: "/sys/fs/cgroup", limitFile: "memory.max", swapFile: "memory.swap.max" },
];

export class MemoryCgroup {
  /** A command prefix that runs a program in the group. */
  readonly launcher: readonly string[];
  readonly #folder: string;

  static isAvailable(): boolean {
    try {
      new MemoryCgroup(64).remove();
      return true;
    } catch {
      return false;
    }
  }

  /** Throws if no hierarchy is writable. */
  constructor(limitMebibytes: number) {
    const hierarchy = hierarchies.find(({ parent }) => existsSync(join(parent, "cgroup.procs")));
    if (hierarchy === undefined) throw new Error("there is no memory cgroup");
    const folder = join(hierarchy.parent, `ringcache-test-${randomUUID()}`);
    mkdirSync(folder);
    this.#folder = folder;
    this.launcher = ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', folder];
    try {
      writeFileSync(join(folder, hierarchy.limitFile), String(limitMebibytes * 1024 * 1024));
      if (existsSync(join(folder, hierarchy.swapFile))) writeFileSync(join(folder, hierarchy.swapFile), "0");
    } catch (error) {
      this.remove();
      throw error;
    }
  }

  /** Its processes must have ended. */
  remove(): void {
    rmdirSync(this.#folder);
  }
}
