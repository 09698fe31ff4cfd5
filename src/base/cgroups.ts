/**
 * Finds the memory limit that Linux control groups impose on this process. `process.constrainedMemory()` reads only the
 * process's own group, but every ancestor's limit applies too: that of a systemd slice, a pod or an ECS task.
 * See cgroups(7), proc_pid_mountinfo(5) and the kernel's documentation of the memory controller.
 */
import { posix } from "node:path";

/** Returns a file's text, or an empty string if it can't be read. */
export type ReadText = (path: string) => string;

interface Mount {
  /** The group that is visible at `point`. */
  readonly root: string;
  readonly point: string;
}

/** Beyond `memory.high` a process is not killed, but throttled until it no longer responds. */
const limitFiles = { 1: ["memory.limit_in_bytes"], 2: ["memory.max", "memory.high"] } as const;
type Version = keyof typeof limitFiles;

/** The lowest limit of this process's group and its ancestors, in bytes; Infinity if there is none. */
export function cgroupMemoryBytes(read: ReadText): number {
  const mountInfo = read("/proc/self/mountinfo");
  const limits = [...read("/proc/self/cgroup").matchAll(/^\d+:([^:\n]*):(.*)$/gm)].flatMap(
    ([, controllers = "", group = ""]) => {
      if (controllers !== "" && !controllers.split(",").includes("memory")) return [];
      const version = controllers === "" ? 2 : 1;
      return mountsOf(mountInfo, version)
        .flatMap((mount) => foldersOf(group, mount))
        .flatMap((folder) => limitsIn(folder, version, read));
    },
  );
  return limits.reduce((lowest, bytes) => Math.min(lowest, bytes), Number.POSITIVE_INFINITY);
}

function mountsOf(mountInfo: string, version: Version): Mount[] {
  return mountInfo.split("\n").flatMap((line) => {
    const [mount = "", filesystem = ""] = line.split(" - ");
    const [, , , root = "", point = ""] = mount.split(" ");
    const [type, , options = ""] = filesystem.split(" ");
    const matches =
      version === 2 ? type === "cgroup2" : type === "cgroup" && options.split(",").includes("memory");
    return matches ? [{ root: unescaped(root), point: unescaped(point) }] : [];
  });
}

/** The kernel writes spaces and backslashes as octal escapes. */
function unescaped(path: string): string {
  return path.replace(/\\([0-7]{3})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 8)));
}

/** The folders of the group and of those ancestors that the mount shows; none if it doesn't show the group. */
function foldersOf(group: string, { root, point }: Mount): string[] {
  const [names, above] = [namesIn(group), namesIn(root)];
  const below = names.slice(above.length);
  if (above.some((name, i) => name !== names[i]) || below.includes("..")) return [];
  return [point, ...below.map((_, i) => posix.join(point, below.slice(0, i + 1).join("/")))];
}

function namesIn(path: string): string[] {
  return path.split("/").filter((name) => name !== "");
}

function limitsIn(folder: string, version: Version, read: ReadText): number[] {
  const texts = limitFiles[version].map((name) => read(posix.join(folder, name)));
  // Version 1 also reports the limits of ancestors that a container can't see.
  if (version === 1)
    texts.push(/^hierarchical_memory_limit (\d+)$/m.exec(read(posix.join(folder, "memory.stat")))?.[1] ?? "");
  // Without a limit, version 2 says "max" and version 1 a number beyond all memory.
  return texts.map(Number).filter((bytes) => bytes > 0 && bytes <= Number.MAX_SAFE_INTEGER);
}
