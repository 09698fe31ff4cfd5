/**
 * Restricts a data folder to one process. Processes that can see each other's claims (`Disk.claim`) exclude
 * each other immediately. Containers that share a volume can't, so the holder also writes a heartbeat to a
 * lock file every second.
 */
import { RingcacheError } from "../base/errors.ts";
import { type Runtime, sleep, type Timer } from "../base/runtime.ts";
import { codeOf, type Disk, type DiskFile } from "./disk.ts";

const fileName = "lock";
/** Exists while a process checks and writes the lock file, which makes those two steps atomic. */
const gateName = "lock.gate";
const pollMs = 50;
const beatMs = 1_000;
/** A holder without a heartbeat for this long is presumed dead. */
const silentMs = 3_000;
/** Time for a process that has bypassed the gate to write its own ID, so that the race is detected. */
const settleMs = 100;
const sizeBytesMax = 1_024;

/** The lock file at one moment. */
export interface LockObservation {
  /** Undefined if there is no file. It changes with every heartbeat. */
  readonly content: string | undefined;
  /** The holder's boot ID. */
  readonly boot: string | undefined;
  readonly atMs: number;
}

export class Lock {
  /** The boot ID of this start, in hex. */
  readonly boot: string;
  /**
   * The previous holder's boot ID, if its process has certainly ended. Undefined if it released the folder,
   * or merely stopped its heartbeat.
   */
  endedBoot: string | undefined;
  /** Called if another process takes the folder because this one's heartbeat stopped for too long. */
  #lost: (error: RingcacheError) => void;
  readonly #disk: Disk;
  readonly #runtime: Runtime;
  /** The boot ID and the claim's scope: see `Disk.claim`. */
  readonly #holder: string;
  #file: DiskFile | undefined;
  #released: Promise<void> | undefined;
  #beats = 0;
  #timer: Timer | undefined;

  private constructor(disk: Disk, runtime: Runtime, place: string, lost: (error: RingcacheError) => void) {
    this.#disk = disk;
    this.#runtime = runtime;
    this.#lost = lost;
    this.boot = runtime.randomBytes(16).toString("hex");
    this.#holder = `${this.boot}\n${place}\n`;
  }

  static async observe(disk: Disk, runtime: Runtime): Promise<LockObservation> {
    const content = await read(disk);
    return { content, boot: content?.split("\n")[0], atMs: runtime.monotonicMs() };
  }

  /** Throws DATA_DIR_LOCKED. An `earlier` observation shortens the wait for the previous holder's heartbeat. */
  static async take(
    disk: Disk,
    runtime: Runtime,
    lost: (error: RingcacheError) => void,
    earlier?: LockObservation,
  ): Promise<Lock> {
    const place = await disk.claim();
    if (place === undefined) throw locked(disk);
    const lock = new Lock(disk, runtime, place, lost);
    try {
      const seen = await Lock.observe(disk, runtime);
      // The previous holder had the claim that this process now holds, so it has ended.
      if (place !== "" && seen.content?.split("\n")[1] === place) lock.endedBoot = seen.boot;
      else if (seen.content !== undefined) await lock.#outwait(earlier ?? seen);
      await lock.#replace(seen);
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

  /** Reports a later loss to `lost` instead. Throws DATA_DIR_LOCKED if the lock is lost already. */
  async transfer(lost: (error: RingcacheError) => void): Promise<void> {
    this.#lost = lost;
    if (!(await this.#isHeld())) throw locked(this.#disk);
  }

  /** May be called repeatedly. */
  release(): Promise<void> {
    this.#released ??= this.#release();
    return this.#released;
  }

  /** Resolves when the holder has released the folder or has been silent for long enough. */
  async #outwait(seen: LockObservation): Promise<void> {
    while ((await this.#remains(seen)) && this.#runtime.monotonicMs() - seen.atMs < silentMs)
      await sleep(this.#runtime, pollMs);
  }

  /** Whether the file still exists. Throws DATA_DIR_LOCKED if it has been written since the observation. */
  async #remains(seen: LockObservation): Promise<boolean> {
    const content = await read(this.#disk);
    if (content !== undefined && content !== seen.content) throw locked(this.#disk);
    return content !== undefined;
  }

  async #replace(seen: LockObservation): Promise<void> {
    await this.#enterGate();
    try {
      await this.#remains(seen);
      this.#file = await this.#disk.open(fileName, "write");
      await this.#write();
    } finally {
      await this.#disk.remove(gateName);
    }
  }

  /** Bypasses a gate that stays closed, because its process has died. */
  async #enterGate(): Promise<void> {
    for (let waitedMs = 0; waitedMs < silentMs; waitedMs += pollMs) {
      try {
        return await (await this.#disk.open(gateName, "create")).close();
      } catch (error) {
        if (codeOf(error) !== "EEXIST") throw error;
      }
      await sleep(this.#runtime, pollMs);
    }
  }

  async #release(): Promise<void> {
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
    return (await read(this.#disk))?.startsWith(this.#holder) === true;
  }
}

async function read(disk: Disk): Promise<string | undefined> {
  let file: DiskFile;
  try {
    file = await disk.open(fileName, "read");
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

function locked({ location }: Disk): RingcacheError {
  return new RingcacheError(
    "DATA_DIR_LOCKED",
    `Another process uses ${location}. Stop it, or give each node a folder of its own.`,
  );
}
