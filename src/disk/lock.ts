/**
 * Restricts a data folder to one process. Processes that can see each other's claims (`Disk.claim`) exclude
 * each other immediately. Containers that share a volume can't, so the holder also writes a heartbeat to a
 * lock file every second.
 */
import { RingcacheError } from "../base/errors.ts";
import { type Runtime, sleep, type Timer } from "../base/runtime.ts";
import { codeOf, type Disk, type DiskFile } from "./disk.ts";

const fileName = "lock";
const beatMs = 1_000;
/** A holder without a heartbeat for this long is presumed dead. */
const silentMs = 3_000;
/** Time for a process that started simultaneously to write its own ID, so that the race is detected. */
const settleMs = 100;
const sizeBytesMax = 1_024;

export class Lock {
  /** The boot ID of this start, in hex. */
  readonly boot: string;
  /**
   * The previous holder's boot ID, if its process has certainly ended. Undefined if it released the folder,
   * or merely stopped its heartbeat.
   */
  endedBoot: string | undefined;
  readonly #disk: Disk;
  readonly #runtime: Runtime;
  readonly #lost: (error: RingcacheError) => void;
  /** The boot ID and the claim's scope: see `Disk.claim`. */
  readonly #holder: string;
  #file: DiskFile | undefined;
  #beats = 0;
  #timer: Timer | undefined;

  private constructor(disk: Disk, runtime: Runtime, place: string, lost: (error: RingcacheError) => void) {
    this.#disk = disk;
    this.#runtime = runtime;
    this.#lost = lost;
    this.boot = runtime.randomBytes(16).toString("hex");
    this.#holder = `${this.boot}\n${place}\n`;
  }

  /**
   * Throws DATA_DIR_LOCKED. `lost` is called if another process takes the folder because this one's heartbeat
   * stopped for too long.
   */
  static async take(disk: Disk, runtime: Runtime, lost: (error: RingcacheError) => void): Promise<Lock> {
    const place = await disk.claim();
    if (place === undefined) throw locked(disk);
    const lock = new Lock(disk, runtime, place, lost);
    try {
      const before = await lock.#read();
      const [bootBefore, placeBefore] = before?.split("\n") ?? [];
      // The previous holder had the claim that this process now holds, so it has ended.
      if (place !== "" && placeBefore === place) lock.endedBoot = bootBefore;
      else if (before !== undefined) {
        await sleep(runtime, silentMs);
        if ((await lock.#read()) !== before) throw locked(disk);
      }
      lock.#file = await disk.open(fileName, "write");
      await lock.#write();
      await sleep(runtime, settleMs);
      if (!(await lock.#isHeld())) throw locked(disk);
    } catch (error) {
      await lock.#file?.close();
      await disk.unclaim();
      throw error;
    }
    lock.#beatLater();
    return lock;
  }

  async release(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (await this.#isHeld()) await this.#disk.remove(fileName);
    await this.#file?.close();
    await this.#disk.unclaim();
  }

  #beatLater(): void {
    this.#timer = this.#runtime.after(beatMs, () => void this.#beat());
  }

  async #beat(): Promise<void> {
    // Ignore I/O errors, which may be transient. The journal detects a failing disk.
    const isHeld = await this.#isHeld().catch(() => true);
    if (this.#timer === undefined) return;
    if (!isHeld) {
      this.#lost(locked(this.#disk));
      return;
    }
    await this.#write().catch(() => {});
    if (this.#timer !== undefined) this.#beatLater();
  }

  async #write(): Promise<void> {
    await this.#file?.write(Buffer.from(`${this.#holder}${String(++this.#beats).padStart(12)}\n`), 0);
  }

  async #isHeld(): Promise<boolean> {
    return (await this.#read())?.startsWith(this.#holder) === true;
  }

  async #read(): Promise<string | undefined> {
    let file: DiskFile;
    try {
      file = await this.#disk.open(fileName, "read");
    } catch (error) {
      if (codeOf(error) === "ENOENT") return undefined;
      throw error;
    }
    const bytes = Buffer.alloc(sizeBytesMax);
    try {
      return bytes.toString("latin1", 0, await file.read(bytes, 0));
    } finally {
      await file.close();
    }
  }
}

function locked({ location }: Disk): RingcacheError {
  return new RingcacheError(
    "DATA_DIR_LOCKED",
    `Another process uses ${location}. Stop it, or give each node a folder of its own.`,
  );
}
