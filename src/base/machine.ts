/**
 * Operating system queries about this process and its machine. A query may open a file, which fails when the
 * process is out of file descriptors. Inside a timer that exception would crash the process, so nothing here
 * throws, and all of `src/` uses this module for such queries.
 */
import { createHash } from "node:crypto";
import dns from "node:dns/promises";
import { readFileSync } from "node:fs";
import { homedir, hostname, tmpdir, totalmem, uptime } from "node:os";
import { getHeapStatistics } from "node:v8";
import { cgroupMemoryBytes, cgroupThrottling, type Throttling } from "./cgroups.ts";

/** The machine's memory, or the lowest limit of this process's container and control groups if that is less. */
export function machineMemoryBytes(): number {
  return Math.min(totalmem(), cgroupMemoryBytes(textOf, process.constrainedMemory()));
}

/** How much CPU limits have throttled this process's control groups; zeros if that is unknown. */
export function cpuThrottling(): Throttling {
  return cgroupThrottling(textOf);
}

/** The CPU time that this thread has used; that of the process in runtimes that don't measure threads. */
export function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage?.() ?? process.cpuUsage();
  return (user + system) / 1_000;
}

function textOf(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

/** The host name of the machine or container, or `node` if it is unavailable. */
export function machineName(): string {
  try {
    return hostname();
  } catch {
    return "node";
  }
}

/**
 * Identifies this process among those of all machines, and is the same in all its threads. Containers can have equal
 * host names and PIDs, so on Linux it includes the kernel's boot ID and the time at which the process started.
 */
export function processId(): string {
  const bootId = textOf("/proc/sys/kernel/random/boot_id");
  return digestOf([machineName(), process.pid, bootId, startTimeOf("self")]);
}

/** In hundredths of a second since the boot. The fields follow the command name, which may contain spaces: see proc_pid_stat(5). */
function startTimeOf(pid: string): string | undefined {
  return textOf(`/proc/${pid}/stat`).split(") ").at(-1)!.split(" ")[19];
}

/**
 * The IDs of the processes with this one's parent and command line that have started within the last `ageMsMax`, and over a
 * second after this one. Empty except on Linux.
 */
export function laterSiblings(ageMsMax: number): string[] {
  const startMsOf = (pid: string): number => 10 * Number(startTimeOf(pid));
  const fromMs = Math.max(startMsOf("self") + 1_000, 1_000 * uptime() - ageMsMax);
  const command = textOf("/proc/self/cmdline");
  const children = textOf(`/proc/${process.ppid}/task/${process.ppid}/children`).match(/\d+/g) ?? [];
  return children.filter((pid) => startMsOf(pid) > fromMs && textOf(`/proc/${pid}/cmdline`) === command);
}

/** Tells apart machines or containers that use the same address, such as a loopback address. It survives a reboot. */
export function systemId(): string {
  return digestOf([machineName()]);
}

function digestOf(parts: readonly unknown[]): string {
  return createHash("sha256").update(parts.join()).digest("base64url").slice(0, 12);
}

/** An address resolves to itself. False for a name that this machine can't resolve. */
export async function resolvesOnlyToIPv6(host: string): Promise<boolean> {
  try {
    const addresses = await dns.lookup(host, { all: true });
    return addresses.length > 0 && addresses.every(({ family }) => family === 6);
  } catch {
    return false;
  }
}

/** Returns `~` if the user has no home folder. */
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

/** Resident memory of this process, or its peak if the current size can't be read. */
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

/** How much this thread's heap can still grow; infinite in runtimes that don't tell. */
export function spareHeapBytes(): number {
  const { heap_size_limit, used_heap_size } = getHeapStatistics();
  return heap_size_limit > used_heap_size ? heap_size_limit - used_heap_size : Number.POSITIVE_INFINITY;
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
