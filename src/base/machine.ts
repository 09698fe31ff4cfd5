/**
 * What this process asks the operating system about itself and its machine. Such a question may open a file, and fails when the process
 * has no descriptor left. Inside a timer that would end the process, so nothing here throws, and nothing else in `src/` asks.
 */
import { readFileSync } from "node:fs";
import { homedir, hostname, tmpdir, totalmem } from "node:os";
import { cgroupMemoryBytes } from "./cgroups.ts";

/** The machine's memory, or the lowest limit of this process's container and control groups if that is less. */
export function machineMemoryBytes(): number {
  // Without a limit the kernel names none, or one beyond all memory.
  const ownLimitBytes = process.constrainedMemory() || Number.POSITIVE_INFINITY;
  return Math.min(totalmem(), ownLimitBytes, cgroupMemoryBytes(textOf));
}

function textOf(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

/** What the machine or container is called; `node` if it can't say. */
export function machineName(): string {
  try {
    return hostname();
  } catch {
    return "node";
  }
}

/** `~` if the user has none. */
export function homeFolder(): string {
  try {
    return homedir();
  } catch {
    return "~";
  }
}

export function temporaryFolder(): string {
  return tmpdir();
}

/** The effective user ID; undefined on Windows. */
export function processOwner(): number | undefined {
  return process.geteuid?.();
}

/** Resident memory of this process; its peak where the present size can't be read. */
export function residentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    // Comes from a system call that needs no descriptor.
    return process.resourceUsage().maxRSS * 1024;
  }
}

/** How much this process can still grow before it reaches {@link machineMemoryBytes}. Other processes are not counted. */
export function spareMemoryBytes(): number {
  return machineMemoryBytes() - residentBytes();
}

/** CPU time that this process has used. */
export function cpuSeconds(): { readonly user: number; readonly system: number } {
  const { user, system } = process.cpuUsage();
  return { user: user / 1e6, system: system / 1e6 };
}

let descriptors: number | undefined;

/** How many files and sockets this process may have open at once; infinite where there is no such limit. */
export function descriptorsMax(): number {
  descriptors ??= readDescriptorsMax();
  return descriptors;
}

function readDescriptorsMax(): number {
  let soft: unknown;
  try {
    soft = /^Max open files\s+(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1];
  } catch {
    const report = process.report.getReport() as { userLimits?: { open_files?: { soft?: unknown } } };
    soft = report.userLimits?.open_files?.soft;
  }
  const count = Number(soft);
  return count > 0 ? count : Number.POSITIVE_INFINITY;
}

/** Whether this process has an open TCP server. */
export function isListening(): boolean {
  return process.getActiveResourcesInfo().includes("TCPServerWrap");
}
