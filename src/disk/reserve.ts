/**
 * A file that reserves disk space. It is deleted when the disk is full, so that deletes and checkpoints,
 * which eventually free space, can continue. No data may then be added until the reserve can be recreated.
 */
import type { Runtime, Timer } from "../base/runtime.ts";
import type { Disk } from "./disk.ts";

const path = "reserve";
const chunkBytesMax = 1024 * 1024;
const retryEveryMs = 1_000;

export class Reserve {
  /** Whether the reserve exists, so that a write will succeed even if the disk is full. */
  exists = false;
  /** The disk is full: nothing may be added. */
  isFull = false;
  readonly #disk: Disk;
  readonly #runtime: Runtime;
  readonly #sizeBytes: number;
  #timer: Timer | undefined;
  /** Another process may have the folder now, so a creation in progress must stop. */
  #isClosed = false;

  constructor(disk: Disk, runtime: Runtime, sizeBytes: number) {
    this.#disk = disk;
    this.#runtime = runtime;
    this.#sizeBytes = sizeBytes;
  }

  /** Creates the reserve, retrying until there is space. */
  async create(): Promise<void> {
    try {
      this.exists = await this.#make();
    } catch {
      // A partial reserve would only waste space.
      if (!this.#isClosed) await this.#disk.remove(path).catch(() => {});
    }
    if (this.#isClosed) return;
    this.isFull = !this.exists;
    if (this.isFull) this.#timer = this.#runtime.after(retryEveryMs, () => void this.create());
  }

  /**
   * Call when a write fails for lack of space. Returns true if space was freed, though another process may
   * still take it.
   */
  release(): boolean {
    this.isFull = true;
    if (!this.exists) return false;
    this.exists = false;
    this.#timer = this.#runtime.after(retryEveryMs, () => void this.create());
    this.#disk.removeNow(path);
    return true;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #make(): Promise<boolean> {
    const sizeBytes = this.#sizeBytes;
    const found = (await this.#disk.list("")).find(({ name }) => name === path);
    if (found?.sizeBytes === sizeBytes) return true;
    // With less free space, the disk would be full again immediately.
    const freeBytes = await this.#disk.freeBytes();
    if (freeBytes !== undefined && freeBytes < 2 * sizeBytes) return false;
    if (this.#isClosed) return false;
    // Use random, distinct chunks, because a file system may compress zeros or deduplicate blocks.
    const chunk = this.#runtime.randomBytes(Math.min(chunkBytesMax, sizeBytes));
    const file = await this.#disk.open(path, "write");
    try {
      for (let at = 0; at < sizeBytes; at += chunk.length) {
        if (this.#isClosed) return false;
        chunk.writeUInt32BE(at);
        await file.write(chunk.subarray(0, sizeBytes - at), at);
      }
    } finally {
      await file.close();
    }
    return true;
  }
}
