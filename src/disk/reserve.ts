/**
 * Room that is kept for when the disk is full: then deletes and checkpoints, which make room in the end, can go on. From there on nothing may
 * be added, until there is room for the reserve again.
 */
import type { Runtime, Timer } from "../base/runtime.ts";
import type { Disk } from "./disk.ts";

const path = "reserve";
const chunkBytesMax = 1024 * 1024;
const lookEveryMs = 1_000;

export class Reserve {
  /** So what is written now finds room, even on a full disk. */
  isThere = false;
  /** The disk is full: nothing may be added. */
  isFull = false;
  readonly #disk: Disk;
  readonly #runtime: Runtime;
  readonly #sizeBytes: number;
  #timer: Timer | undefined;

  constructor(disk: Disk, runtime: Runtime, sizeBytes: number) {
    this.#disk = disk;
    this.#runtime = runtime;
    this.#sizeBytes = sizeBytes;
  }

  /** Makes the reserve, now or once there is room for it. */
  async fill(): Promise<void> {
    try {
      this.isThere = await this.#make();
    } catch {
      // A part of it would only be in the way.
      await this.#disk.remove(path).catch(() => {});
    }
    this.isFull = !this.isThere;
    if (this.isFull) this.#timer = this.#runtime.after(lookEveryMs, () => void this.fill());
  }

  /** The disk had no room for a write. True: now it has some, unless somebody else takes it. */
  release(): boolean {
    this.isFull = true;
    if (!this.isThere) return false;
    this.isThere = false;
    this.#timer = this.#runtime.after(lookEveryMs, () => void this.fill());
    this.#disk.removeNow(path);
    return true;
  }

  close(): void {
    this.#timer?.cancel();
  }

  async #make(): Promise<boolean> {
    const sizeBytes = this.#sizeBytes;
    const found = (await this.#disk.list("")).find(({ name }) => name === path);
    if (found?.sizeBytes === sizeBytes) return true;
    // With less the disk would be full again at once.
    const freeBytes = await this.#disk.freeBytes();
    if (freeBytes !== undefined && freeBytes < 2 * sizeBytes) return false;
    // Zeros, or what the disk has already, may take no room.
    const chunk = this.#runtime.randomBytes(Math.min(chunkBytesMax, sizeBytes));
    const file = await this.#disk.open(path, "write");
    try {
      for (let at = 0; at < sizeBytes; at += chunk.length) {
        chunk.writeUInt32BE(at);
        await file.write(chunk.subarray(0, sizeBytes - at), at);
      }
    } finally {
      await file.close();
    }
    return true;
  }
}
