/** The {@link Disk} of the operating system. */
import {
  close,
  constants,
  fdatasync,
  fsync,
  mkdir,
  open,
  read,
  readdir,
  readFile,
  readlink,
  rename,
  rm,
  rmSync,
  stat,
  statfs,
  write,
  writeSync,
} from "node:fs";
import { connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import { hasPermissionLimits, tolerateDeniedSync } from "../base/permissions.ts";
import { codeOf, type Disk, type DiskFile, type ListedFile, type OpenMode } from "./disk.ts";
import { writeGitIgnore } from "./git-ignore.ts";

const closeFile = promisify(close);
const openFile = promisify(open);
const readBytes = promisify(read);
const statFile = promisify(stat);
const writeBytes = promisify(write);
const syncData = promisify(fdatasync);
const syncAll = promisify(fsync);

/** Without `fsync`, each write has to be durable by itself. */
const durability = hasPermissionLimits ? constants.O_DSYNC : 0;
const newFile = constants.O_CREAT | constants.O_TRUNC | constants.O_WRONLY | durability;
const flags = {
  read: constants.O_RDONLY,
  change: constants.O_RDWR | durability,
  write: newFile,
  create: newFile | constants.O_EXCL,
  synced: newFile | constants.O_DSYNC,
};
/** Owner-only, because the files contain keys and values. */
const fileMode = 0o600;
const folderMode = 0o700;
const claimPrefix = "\0ringcache-";

/**
 * Windows has no `O_DSYNC`, and on macOS it leaves the data in the drive's cache. `fdatasync` flushes that cache,
 * because libuv implements it with `F_FULLFSYNC` there (`uv__fs_fdatasync` in `src/unix/fs.c`).
 */
function hasDurableDsync(): boolean {
  return constants.O_DSYNC !== undefined && process.platform !== "darwin";
}

class NodeFile implements DiskFile {
  readonly #fd: number;
  readonly #syncsWrites: boolean;

  constructor(fd: number, syncsWrites: boolean) {
    this.#fd = fd;
    this.#syncsWrites = syncsWrites;
  }

  async read(bytes: Buffer, at: number): Promise<number> {
    let have = 0;
    while (have < bytes.length) {
      const { bytesRead } = await readBytes(this.#fd, bytes, have, bytes.length - have, at + have);
      if (bytesRead === 0) break;
      have += bytesRead;
    }
    return have;
  }

  async write(bytes: Uint8Array, at: number): Promise<void> {
    for (let done = 0; done < bytes.length;) {
      done += (await writeBytes(this.#fd, bytes, done, bytes.length - done, at + done)).bytesWritten;
    }
    if (this.#syncsWrites) await this.sync();
  }

  writeNow(bytes: Uint8Array, at: number): void {
    for (let done = 0; done < bytes.length;) {
      done += writeSync(this.#fd, bytes, done, bytes.length - done, at + done);
    }
  }

  sync(): Promise<void> {
    return syncData(this.#fd).catch(tolerateDeniedSync);
  }

  close(): Promise<void> {
    return closeFile(this.#fd);
  }
}

export class NodeDisk implements Disk {
  readonly location: string;
  #claim: Server | undefined;

  constructor(folder: string) {
    this.location = folder;
  }

  async open(path: string, mode: OpenMode): Promise<DiskFile> {
    const syncsWrites = mode === "synced" && !hasDurableDsync();
    const fd = await openFile(this.#path(path), flags[syncsWrites ? "write" : mode], fileMode);
    return new NodeFile(fd, syncsWrites);
  }

  async list(folder: string): Promise<ListedFile[]> {
    const entries = await promisify(readdir)(this.#path(folder), { withFileTypes: true });
    const files = entries.filter((entry) => entry.isFile());
    const listed: ListedFile[] = [];
    for (const { name } of files) {
      try {
        listed.push({ name, sizeBytes: (await statFile(join(this.#path(folder), name))).size });
      } catch (error) {
        // It was renamed or removed meanwhile.
        if (codeOf(error) !== "ENOENT") throw error;
      }
    }
    return listed;
  }

  async makeFolder(folder: string): Promise<void> {
    await promisify(mkdir)(this.#path(folder), { recursive: true, mode: folderMode });
  }

  rename(from: string, to: string): Promise<void> {
    return promisify(rename)(this.#path(from), this.#path(to));
  }

  remove(path: string): Promise<void> {
    return promisify(rm)(this.#path(path), { force: true });
  }

  removeNow(path: string): void {
    rmSync(this.#path(path), { force: true });
  }

  async syncFolder(folder: string): Promise<void> {
    // Windows can't open a folder, and its file system journals directory changes itself.
    if (process.platform === "win32") return;
    const fd = await openFile(this.#path(folder), constants.O_RDONLY);
    try {
      await syncAll(fd).catch(tolerateDeniedSync);
    } finally {
      await closeFile(fd);
    }
  }

  async freeBytes(): Promise<number | undefined> {
    const { bavail, blocks, bsize } = await promisify(statfs)(this.location);
    // Some file systems don't report their size.
    return blocks === 0 ? undefined : bavail * bsize;
  }

  /**
   * On Linux, the claim is an abstract Unix socket, which disappears with its process. It is visible only
   * within one network namespace, so not to other containers that share the volume.
   */
  async claim(): Promise<string | undefined> {
    if (process.platform !== "linux") return "";
    const inode = await this.#inode();
    const server = createServer((socket) => socket.destroy()).unref();
    const failure = await new Promise<unknown>((resolve) => {
      server.on("error", resolve);
      server.listen({ path: claimPrefix + inode, exclusive: true }, () => resolve(undefined));
    });
    if (codeOf(failure) === "EADDRINUSE") return undefined;
    if (failure !== undefined) return "";
    this.#claim = server;
    try {
      const boot = await promisify(readFile)("/proc/sys/kernel/random/boot_id", "latin1");
      // Include the folder's inode, because a copied folder's lock file may name the holder of the original.
      return `${boot.trim()} ${await promisify(readlink)("/proc/self/ns/net")} ${inode}`;
    } catch {
      return "";
    }
  }

  async unclaim(): Promise<void> {
    const server = this.#claim;
    this.#claim = undefined;
    if (server !== undefined) await new Promise((resolve) => server.close(resolve));
  }

  /** Whether a claim on the folder is visible from here. Unlike {@link claim}, this can't make another claim fail. */
  async isClaimed(): Promise<boolean> {
    if (process.platform !== "linux") return false;
    const socket = connect(claimPrefix + (await this.#inode()));
    return await new Promise<boolean>((resolve) => {
      socket.on("connect", () => resolve(true)).on("error", () => resolve(false));
    }).finally(() => socket.destroy());
  }

  excludeFromGit(): void {
    writeGitIgnore(this.location, fileMode);
  }

  async #inode(): Promise<string> {
    const { dev, ino } = await statFile(this.location);
    return `${dev}-${ino}`;
  }

  #path(path: string): string {
    return join(this.location, path);
  }
}
