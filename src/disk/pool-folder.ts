/**
 * One of the data folders of a pool of workers. The first is the pool's folder itself, so a single process stores its
 * data as any other node does. The others are its subfolders `worker-2`, `worker-3` and so on.
 *
 * A process that has adopted a folder puts an empty marker file in it, named after its lock. A worker asks for the
 * folder by removing the marker, which only one worker can do.
 */
import { readdir, unlink } from "node:fs/promises";
import { join } from "node:path";
import { RingcacheError } from "../base/errors.ts";
import { type Runtime, sleep } from "../base/runtime.ts";
import { codeOf } from "./disk.ts";
import { Lock, type LockObservation } from "./lock.ts";
import { NodeDisk } from "./node-disk.ts";

const subfolderPattern = /^worker-([2-9]|[1-9]\d{1,5})$/;
const markerPrefix = "adopted-";
const pollMs = 50;
/** How long a worker waits for a folder that it has asked for. The adopter may still be loading it. */
const reclaimMsMax = 30_000;

export class PoolFolder {
  readonly number: number;
  readonly disk: NodeDisk;
  readonly #runtime: Runtime;
  /** All locks of a pool are observed together, so that the waits for their heartbeats overlap. */
  readonly #seen: LockObservation;

  private constructor(number: number, disk: NodeDisk, runtime: Runtime, seen: LockObservation) {
    this.number = number;
    this.disk = disk;
    this.#runtime = runtime;
    this.#seen = seen;
  }

  /** The folders that exist, in the order of their numbers. Creates `dir` if necessary. */
  static async list(dir: string, runtime: Runtime): Promise<PoolFolder[]> {
    await new NodeDisk(dir).makeFolder("");
    const numbers = (await readdir(dir))
      .flatMap((name) => subfolderPattern.exec(name)?.[1] ?? [])
      .map(Number);
    return await Promise.all(
      [1, ...numbers].sort((a, b) => a - b).map((n) => PoolFolder.#open(dir, n, runtime)),
    );
  }

  /** Another worker may create the same subfolder; its lock decides. */
  static async create(dir: string, number: number, runtime: Runtime): Promise<PoolFolder> {
    const folder = await PoolFolder.#open(dir, number, runtime);
    await folder.disk.makeFolder("");
    await new NodeDisk(dir).syncFolder("");
    return folder;
  }

  static async #open(dir: string, number: number, runtime: Runtime): Promise<PoolFolder> {
    const disk = new NodeDisk(number === 1 ? dir : join(dir, `worker-${number}`));
    return new PoolFolder(number, disk, runtime, await Lock.observe(disk, runtime));
  }

  /** Whether a holder has shown a sign of life. It doesn't disturb a worker that is taking the folder. */
  async isInUse(): Promise<boolean> {
    if (await this.disk.isClaimed()) return true;
    const { content } = await Lock.observe(this.disk, this.#runtime);
    return content !== undefined && content !== this.#seen.content;
  }

  /** Resolves with undefined if another process has the folder. */
  async take(): Promise<Lock | undefined> {
    try {
      return await Lock.take(this.disk, this.#runtime, () => {}, this.#seen);
    } catch (error) {
      if (error instanceof RingcacheError && error.code === "DATA_DIR_LOCKED") return undefined;
      throw error;
    }
  }

  /** Takes the folder from its adopter. Resolves with undefined if it has none, or another worker was faster. */
  async reclaim(isAborted: () => boolean): Promise<Lock | undefined> {
    const adopter = await this.#holder();
    if (adopter === undefined || !(await this.#removeMarker(markerPrefix + adopter))) return undefined;
    for (let waitedMs = 0; waitedMs < reclaimMsMax && !isAborted(); waitedMs += pollMs) {
      await sleep(this.#runtime, pollMs);
      const lock = await this.take();
      if (lock !== undefined || ((await this.#holder()) ?? adopter) !== adopter) return lock;
    }
    return undefined;
  }

  async markAdopted({ boot }: Lock): Promise<void> {
    await (await this.disk.open(markerPrefix + boot, "write")).close();
  }

  /** Whether a worker has asked for the folder since {@link markAdopted}. */
  async isReclaimed({ boot }: Lock): Promise<boolean> {
    return !(await this.#markers()).includes(markerPrefix + boot);
  }

  /** Removes the markers of earlier holders. Only the current holder may call it. */
  async removeMarkers(): Promise<void> {
    for (const name of await this.#markers()) await this.disk.remove(name);
  }

  async #holder(): Promise<string | undefined> {
    return (await Lock.observe(this.disk, this.#runtime)).boot;
  }

  async #markers(): Promise<string[]> {
    return (await readdir(this.disk.location)).filter((name) => /^adopted-[0-9a-f]{32}$/.test(name));
  }

  async #removeMarker(name: string): Promise<boolean> {
    if (!(await this.#markers()).includes(name)) return false;
    try {
      await unlink(join(this.disk.location, name));
      return true;
    } catch (error) {
      if (codeOf(error) === "ENOENT") return false;
      throw error;
    }
  }
}
