/**
 * One machine's simulated disk. On power loss, each unsynced sector is kept, lost or torn, and each unsynced
 * directory change is kept or lost. Calls take time, and can fail or write to the wrong offset according to
 * {@link DiskFaults}.
 */

import type { Runtime } from "../../../src/base/runtime.ts";
import type { Disk, DiskFile, ListedFile, OpenMode } from "../../../src/disk/disk.ts";
import type { Random } from "../random.ts";
import { SimFile } from "./sim-file.ts";

/** Probabilities per call; times in milliseconds. */
export interface DiskFaults {
  readonly callMs: readonly [min: number, max: number];
  readonly syncMs: readonly [min: number, max: number];
  readonly failedRead: number;
  readonly failedWrite: number;
  readonly failedSync: number;
  /** A write goes to the wrong offset in its file. */
  readonly misdirected: number;
}

export const calmDisk: DiskFaults = {
  callMs: [0.02, 0.2],
  syncMs: [0.5, 5],
  failedRead: 0,
  failedWrite: 0,
  failedSync: 0,
  misdirected: 0,
};

/** A directory change that is not yet durable. */
interface NameChange {
  readonly folder: string;
  apply(names: Map<string, SimFile>): void;
}

export class SimDisk {
  faults: DiskFaults;
  /** The limit for all files together. */
  capacityBytes = Number.POSITIVE_INFINITY;
  readonly random: Random;
  /** The files by path, as processes see them. */
  names = new Map<string, SimFile>();
  readonly folders = new Set([""]);
  /** The durable files by path, and the directory changes not yet applied to them. */
  #kept = new Map<string, SimFile>();
  #changes: NameChange[] = [];
  readonly #processes = new Set<SimDiskProcess>();
  /** The process that holds the folder's lock. */
  claimedBy: SimDiskProcess | undefined;
  reboots = 0;
  /** The most descriptors that a process had at a time. */
  descriptorsMax = 0;
  /** How many asynchronous operations have completed. */
  calls = 0;

  constructor(random: Random, faults: DiskFaults = calmDisk) {
    this.random = random;
    this.faults = faults;
  }

  /** Opens the disk for a new process. */
  mount(runtime: Runtime): SimDiskProcess {
    const process = new SimDiskProcess(this, runtime);
    this.#processes.add(process);
    return process;
  }

  get usedBytes(): number {
    let sum = 0;
    for (const file of this.names.values()) sum += file.sizeBytes;
    return sum;
  }

  get freeBytes(): number {
    const { capacityBytes } = this;
    return capacityBytes === Number.POSITIVE_INFINITY ? capacityBytes : capacityBytes - this.usedBytes;
  }

  change(folder: string, apply: (names: Map<string, SimFile>) => void): void {
    apply(this.names);
    this.#changes.push({ folder, apply });
  }

  /**
   * Starts a directory sync. The returned function makes the changes that were pending at the start durable.
   */
  beginFolderSync(folder: string): () => void {
    const synced = new Set(this.#changes.filter((change) => change.folder === folder));
    return () => {
      for (const { apply } of synced) apply(this.#kept);
      this.#changes = this.#changes.filter((change) => !synced.has(change));
    };
  }

  /** Kills all processes and keeps about `share` of the unsynced data. */
  cutPower(share: number): void {
    for (const process of this.#processes) process.kill();
    this.#processes.clear();
    this.reboots++;
    for (const { apply } of this.#changes) if (this.random.chance(share)) apply(this.#kept);
    this.#changes = [];
    this.names = new Map(this.#kept);
    for (const file of new Set(this.names.values())) file.cutPower(this.random, share);
  }

  /** A copy of all files at this moment, like a snapshot of the volume. */
  snapshot(): SimDisk {
    const copy = new SimDisk(this.random.fork());
    for (const folder of this.folders) copy.folders.add(folder);
    for (const path of this.names.keys()) copy.put(path, this.content(path));
    return copy;
  }

  /** Creates a file durably. */
  put(path: string, bytes: Uint8Array): void {
    const file = new SimFile();
    file.write(bytes, 0);
    file.beginSync()(1);
    this.folders.add(folderOf(path));
    this.change(folderOf(path), (names) => names.set(path, file));
    this.beginFolderSync(folderOf(path))();
  }

  /** What a process would read; empty if there is no such file. */
  content(path: string): Buffer {
    const file = this.names.get(path);
    const bytes = Buffer.alloc(file?.sizeBytes ?? 0);
    file?.read(bytes, 0);
    return bytes;
  }

  /** Flips a bit in a file whose path matches; returns its path. */
  rot(pattern: RegExp): string | undefined {
    const paths = [...this.names.keys()].filter((path) => pattern.test(path));
    if (paths.length === 0) return undefined;
    const path = this.random.pick(paths);
    return this.names.get(path)!.rot(this.random) ? path : undefined;
  }
}

function failure(code: string, what: string): Error {
  return Object.assign(new Error(`${code}: ${what}`), { code });
}

function folderOf(path: string): string {
  return path.includes("/") ? path.slice(0, path.lastIndexOf("/")) : "";
}

export class SimDiskProcess implements Disk {
  readonly location = "the simulated disk";
  readonly #disk: SimDisk;
  readonly #runtime: Runtime;
  readonly #pendingEffects = new Set<() => void>();
  #isDead = false;
  #descriptors = 0;

  constructor(disk: SimDisk, runtime: Runtime) {
    this.#disk = disk;
    this.#runtime = runtime;
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  /** Pending calls never complete, but some of them still take effect. */
  kill(): void {
    if (this.#isDead) return;
    this.#isDead = true;
    for (const effect of this.#pendingEffects) if (this.#disk.random.chance(0.5)) effect();
    this.#pendingEffects.clear();
    if (this.#disk.claimedBy === this) this.#disk.claimedBy = undefined;
  }

  /**
   * Runs `effect` when the call completes. `whenKilled` is the partial effect that may remain if the process
   * dies first.
   */
  call<T>(effect: () => T, whenKilled = (): void => {}, ms = this.#disk.faults.callMs): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#pendingEffects.add(whenKilled);
      this.#runtime.after(this.#disk.random.between(...ms), () => {
        if (this.#isDead) return;
        this.#pendingEffects.delete(whenKilled);
        this.#disk.calls++;
        try {
          resolve(effect());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** Counts an opened or closed file descriptor. */
  count(by: 1 | -1): void {
    this.#descriptors += by;
    this.#disk.descriptorsMax = Math.max(this.#disk.descriptorsMax, this.#descriptors);
  }

  open(path: string, mode: OpenMode): Promise<DiskFile> {
    return this.call(() => {
      this.count(1);
      const { names, folders } = this.#disk;
      if (mode === "read" || mode === "change") {
        const file = names.get(path);
        if (file === undefined) throw this.#unopened(path);
        return new SimOpenFile(this.#disk, this, file, false);
      }
      if (!folders.has(folderOf(path))) throw this.#unopened(path);
      if (mode === "create" && names.has(path)) throw this.#unopened(path, "EEXIST");
      const file = new SimFile();
      this.#disk.change(folderOf(path), (changed) => changed.set(path, file));
      return new SimOpenFile(this.#disk, this, file, mode === "synced");
    });
  }

  #unopened(path: string, code = "ENOENT"): Error {
    this.count(-1);
    return failure(code, path);
  }

  list(folder: string): Promise<ListedFile[]> {
    return this.call(() => {
      if (!this.#disk.folders.has(folder)) throw failure("ENOENT", folder);
      const inFolder = [...this.#disk.names].filter(([path]) => folderOf(path) === folder);
      return inFolder.map(([path, { sizeBytes }]) => ({
        name: path.slice(path.lastIndexOf("/") + 1),
        sizeBytes,
      }));
    });
  }

  makeFolder(folder: string): Promise<void> {
    return this.call(() => void this.#disk.folders.add(folder));
  }

  rename(from: string, to: string): Promise<void> {
    return this.call(() => {
      const file = this.#disk.names.get(from);
      if (file === undefined) throw failure("ENOENT", from);
      this.#disk.change(folderOf(to), (names) => {
        if (names.get(from) === file) names.delete(from);
        names.set(to, file);
      });
    });
  }

  remove(path: string): Promise<void> {
    return this.call(() => this.removeNow(path));
  }

  removeNow(path: string): void {
    const file = this.#disk.names.get(path);
    this.#disk.change(folderOf(path), (names) => {
      if (names.get(path) === file) names.delete(path);
    });
  }

  async syncFolder(folder: string): Promise<void> {
    this.count(1);
    await this.call(this.#disk.beginFolderSync(folder), undefined, this.#disk.faults.syncMs);
    this.count(-1);
  }

  freeBytes(): Promise<number> {
    return this.call(() => this.#disk.freeBytes);
  }

  claim(): Promise<string | undefined> {
    return this.call(() => {
      if (this.#disk.claimedBy !== undefined) return undefined;
      this.#disk.claimedBy = this;
      this.count(1);
      return `here ${this.#disk.reboots}`;
    });
  }

  unclaim(): Promise<void> {
    return this.call(() => {
      if (this.#disk.claimedBy === this) this.#disk.claimedBy = undefined;
    });
  }
}

class SimOpenFile implements DiskFile {
  readonly #disk: SimDisk;
  readonly #process: SimDiskProcess;
  readonly #file: SimFile;
  readonly #syncsWrites: boolean;

  constructor(disk: SimDisk, process: SimDiskProcess, file: SimFile, syncsWrites: boolean) {
    this.#disk = disk;
    this.#process = process;
    this.#file = file;
    this.#syncsWrites = syncsWrites;
  }

  read(bytes: Buffer, at: number): Promise<number> {
    return this.#process.call(() => {
      this.#mayFail(this.#disk.faults.failedRead, "read");
      return this.#file.read(bytes, at);
    });
  }

  async write(bytes: Uint8Array, at: number): Promise<void> {
    const { syncMs, callMs } = this.#disk.faults;
    const partly = (): void => {
      this.#file.write(bytes.subarray(0, this.#disk.random.integer(0, bytes.length)), at);
    };
    await this.#process.call(
      () => {
        this.writeNow(bytes, at);
        if (this.#syncsWrites) this.#file.beginSync()(1);
      },
      partly,
      this.#syncsWrites ? syncMs : callMs,
    );
  }

  writeNow(bytes: Uint8Array, at: number): void {
    const { random, faults, freeBytes } = this.#disk;
    if (this.#process.isDead) return;
    this.#mayFail(faults.failedWrite, "write");
    const missingBytes = at + bytes.length - this.#file.sizeBytes - freeBytes;
    if (missingBytes > 0) {
      this.#file.write(bytes.subarray(0, Math.max(bytes.length - missingBytes, 0)), at);
      throw failure("ENOSPC", "write");
    }
    const isAstray = faults.misdirected > 0 && random.chance(faults.misdirected);
    this.#file.write(bytes, isAstray ? 8 * random.integer(0, Math.floor(this.#file.sizeBytes / 8)) : at);
  }

  async sync(): Promise<void> {
    const { faults, random } = this.#disk;
    const end = this.#file.beginSync();
    await this.#process.call(
      () => {
        const fails = faults.failedSync > 0 && random.chance(faults.failedSync);
        end(fails ? 0.5 : 1, random);
        if (fails) throw failure("EIO", "fdatasync");
      },
      undefined,
      faults.syncMs,
    );
  }

  close(): Promise<void> {
    return this.#process.call(() => this.#process.count(-1));
  }

  #mayFail(probability: number, what: string): void {
    if (probability > 0 && this.#disk.random.chance(probability)) throw failure("EIO", what);
  }
}
