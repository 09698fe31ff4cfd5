/** A file system that forgets what wasn't synced, as a machine does that loses its power: LazyFS over FUSE. `docs/contributing/testing.md` says how to build it. */
import { execFileSync, spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { eventually } from "../support/processes/node-process.ts";

/** Each node keeps 64 MiB in reserve. */
const cacheSize = "384mb";

export function hasLazyFs(): boolean {
  try {
    execFileSync("which", ["lazyfs"]);
    return existsSync("/dev/fuse");
  } catch {
    return false;
  }
}

export class LazyDisk {
  /** The mount point. */
  readonly path: string;
  readonly #commands: string;
  readonly #answers: string;

  private constructor(folder: string) {
    this.path = join(folder, "lazy");
    this.#commands = join(folder, "commands");
    this.#answers = join(folder, "answers");
  }

  static async mount(folder: string): Promise<LazyDisk> {
    const disk = new LazyDisk(folder);
    const [kept, settings] = [join(folder, "kept"), join(folder, "lazyfs.toml")];
    for (const path of [disk.path, kept]) mkdirSync(path);
    writeFileSync(
      settings,
      `[faults]
fifo_path="${disk.#commands}"
fifo_path_completed="${disk.#answers}"
[cache]
apply_eviction=false
[cache.simple]
custom_size="${cacheSize}"
blocks_per_page=1
[filesystem]
log_all_operations=false
logfile=""
`,
    );
    const options = ["allow_other", "modules=subdir", `subdir=${kept}`].flatMap((option) => ["-o", option]);
    const args = [disk.path, "--config-path", settings, ...options, "-f"];
    spawn("lazyfs", args, { stdio: "ignore" });
    const isMounted = async (): Promise<boolean> => readFileSync("/proc/mounts", "utf8").includes(disk.path);
    await eventually(isMounted, Boolean, "LazyFS is mounted", 60_000);
    return disk;
  }

  /** Discards all unsynced data. No file may be open. */
  async losePower(): Promise<void> {
    const answers = await open(this.#answers, "r+");
    try {
      writeFileSync(this.#commands, "lazyfs::clear-cache\n");
      const { buffer, bytesRead } = await answers.read(Buffer.alloc(100), 0, 100, null);
      const answer = buffer.toString("latin1", 0, bytesRead);
      if (!answer.includes("finished::clear-cache")) throw new Error(`LazyFS replied ${answer}`);
    } finally {
      await answers.close();
    }
  }

  unmount(): void {
    execFileSync("umount", [this.path]);
  }
}
