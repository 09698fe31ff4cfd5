/**
 * A node's data folder (`--data`). This layer knows nothing about the ring. It identifies partitions by
 * number and treats their data as opaque bytes.
 *
 * | File | Content |
 * |---|---|
 * | `identity.state` | The node and cluster that own the folder (`state-files.ts`) |
 * | `map.state` | The partition map, saved for the next start |
 * | `journal/N.log` | All partitions' writes, in frames (`frames.ts`, `journal.ts`) |
 * | `parts/P.ckpt` | A snapshot of partition P (`checkpoint-file.ts`, `checkpoints.ts`) |
 * | `attic/` | Damaged files, and backups of replicas that can't be served (`node/persistence/attic.ts`) |
 * | `reserve` | Space to free when the disk is full |
 * | `lock` | The process that uses the folder |
 * | `.gitignore` | Lists all of these (`git-ignore.ts`) |
 * | `worker-N/`, `adopted-ID` | Further data folders of a pool of workers, and a marker (`pool-folder.ts`) |
 *
 * **Startup**: {@link DataFolder.open} feeds a {@link PartitionLoader}: for each partition `begin`, its
 * deduplication records and its images, and then the journal's writes in order. Afterwards,
 * {@link DataFolder.partitions} says which are complete.
 *
 * **Writes** are encoded directly into the open frame: call `Journal.room`, then `touched` for the partition,
 * then `filled`. Its result says whether the write is safe after `flush` in this tick, or only when the
 * waiter is notified.
 *
 * **Partitions**: call `Checkpoints.begin` for a new empty one, `request` after a replica sync, and `drop`
 * when one leaves this node or is rebuilt.
 */
import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import type { Fsync } from "../config/config.ts";
import type { Log } from "../telemetry/log.ts";
import type { FolderReading } from "../telemetry/metrics/snapshot.ts";
import { atticFolder, type CheckpointContent, Checkpoints, partsFolder } from "./checkpoints.ts";
import type { Disk } from "./disk.ts";
import { DiskWatch } from "./disk-watch.ts";
import { type DiskOwner, Identity } from "./identity.ts";
import { Journal } from "./journal.ts";
import { JournalFiles } from "./journal-files.ts";
import { type JournalFile, journalFolder } from "./journal-reader.ts";
import { Lock } from "./lock.ts";
import { type PartitionLoader, type ReadProgress, Recovery } from "./recovery.ts";
import { Reserve } from "./reserve.ts";
import { StateFiles } from "./state-files.ts";

const defaultJournalBytesMin = 128 * 1024 * 1024;

export interface DataFolderOptions {
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly owner: DiskOwner;
  /** The folder's lock, if the caller has taken it already. */
  readonly lock?: Lock | undefined;
  readonly fsync: Fsync;
  /**
   * The journal size below which no checkpoint is due. Each journal file, and the reserve, is half this size.
   * Default: 128 MiB.
   */
  readonly journalBytesMin?: number;
  /** See `RecoveryOptions`. */
  reading?(progress: ReadProgress): void;
  preserve?(files: readonly JournalFile[], folderBytes: number): Promise<void>;
  /**
   * Supplies the partition for a checkpoint. Returns undefined if it is absent or incomplete, which discards
   * its data on disk.
   */
  content(partition: number): CheckpointContent | undefined;
  /** Called once if the disk fails or another process takes the folder. Nothing is written or confirmed afterwards. */
  failed(error: unknown): void;
  /** Called every second while {@link DataFolder.stalledMs} is not 0. */
  stalled?(): void;
}

interface Parts {
  readonly stateFiles: StateFiles;
  readonly identity: Identity;
  readonly partitions: ReadonlyMap<number, boolean>;
  readonly journal: Journal;
  readonly checkpoints: Checkpoints;
  readonly files: JournalFiles;
  readonly watch: DiskWatch;
  readonly reserve: Reserve;
  readonly lock: Lock;
}

export class DataFolder {
  readonly identity: Identity;
  /**
   * The partitions found at startup. False means that the latest writes are missing, so the data can only be
   * the base of a delta sync.
   */
  readonly partitions: ReadonlyMap<number, boolean>;
  readonly journal: Journal;
  readonly checkpoints: Checkpoints;
  readonly #stateFiles: StateFiles;
  readonly #fsync: Fsync;
  readonly #files: JournalFiles;
  readonly #watch: DiskWatch;
  readonly #reserve: Reserve;
  readonly #lock: Lock;

  private constructor({ fsync }: DataFolderOptions, parts: Parts) {
    this.#stateFiles = parts.stateFiles;
    this.#fsync = fsync;
    this.identity = parts.identity;
    this.partitions = parts.partitions;
    this.journal = parts.journal;
    this.checkpoints = parts.checkpoints;
    this.#files = parts.files;
    this.#watch = parts.watch;
    this.#reserve = parts.reserve;
    this.#lock = parts.lock;
  }

  /** Throws DATA_DIR_LOCKED, DATA_DIR_FOREIGN, DATA_DIR_TOO_NEW, DATA_CORRUPT, or Node's I/O errors. */
  static async open(options: DataFolderOptions, loader: PartitionLoader): Promise<DataFolder> {
    const { disk, runtime } = options;
    let folder: DataFolder | undefined;
    let failure: unknown;
    const failed = (error: unknown): void => {
      if (failure !== undefined) return;
      failure = error;
      if (folder === undefined) return;
      folder.journal.fail(error);
      void folder.checkpoints.close();
      options.failed(error);
    };
    await disk.makeFolder("");
    await options.lock?.transfer(failed);
    const lock = options.lock ?? (await Lock.take(disk, runtime, failed));
    try {
      folder = new DataFolder(options, {
        lock,
        ...(await openParts({ ...options, failed }, lock.boot, loader)),
      });
      if (failure !== undefined) throw failure;
      return folder;
    } catch (error) {
      await lock.release();
      throw error;
    }
  }

  /** See {@link Lock.endedBoot}. */
  get endedBoot(): string | undefined {
    return this.#lock.endedBoot;
  }

  /** Whether the disk is full, in which case writes that add data must be rejected. */
  get isFull(): boolean {
    return this.#reserve.isFull;
  }

  /** See {@link DiskWatch.stalledMs}. */
  get stalledMs(): number {
    return this.#watch.stalledMs;
  }

  read(): FolderReading {
    const { lagMs, freeBytes } = this.#watch;
    return {
      // The lag is unknown without syncs.
      lagMs: this.#fsync === "never" ? null : lagMs,
      syncs: this.#files.syncs.read(),
      checkpointAgeMs: this.checkpoints.ageMs,
      journalBytes: this.#files.sizeBytes,
      checkpointBytes: this.checkpoints.sizeBytes,
      freeBytes: freeBytes ?? null,
      isFull: this.isFull,
    };
  }

  /** Saves the partition map as JSON. Calls must not overlap. */
  saveMap(map: unknown): Promise<void> {
    return this.#stateFiles.write("map", map);
  }

  /** Releases the folder for other processes. Rejects if any write couldn't be made durable. */
  async close(): Promise<void> {
    try {
      await this.checkpoints.close();
      await this.journal.close();
    } finally {
      this.#watch.close();
      this.#reserve.close();
      await this.#lock.release();
    }
  }
}

/** The map last saved by {@link DataFolder.saveMap}; undefined if there is none or the file is corrupt. */
export async function readMapFile(disk: Disk): Promise<unknown> {
  try {
    return await new StateFiles(disk).read("map");
  } catch (error) {
    if (error instanceof RingcacheError) return undefined;
    throw error;
  }
}

async function openParts(
  options: DataFolderOptions,
  boot: string,
  loader: PartitionLoader,
): Promise<Omit<Parts, "lock">> {
  const { disk, runtime, log, owner, fsync, content, failed } = options;
  const { journalBytesMin = defaultJournalBytesMin } = options;
  for (const folder of [journalFolder, partsFolder, atticFolder]) await disk.makeFolder(folder);
  const stateFiles = new StateFiles(disk);
  const identity = await Identity.open(stateFiles, runtime, owner, boot);
  disk.excludeFromGit?.();
  const { mark } = identity;
  const recovery = new Recovery({
    disk,
    log,
    loader,
    mark,
    partitions: owner.partitions,
    nowMs: runtime.wallMs(),
    reading: (progress) => options.reading?.(progress),
    preserve: async (files, folderBytes) => options.preserve?.(files, folderBytes),
  });
  const { files: before, journalEnd } = await recovery.read();
  const { from, lastFrames, times, sizes, partitions } = recovery;
  const reserve = new Reserve(disk, runtime, journalBytesMin / 2);
  void reserve.create();
  const syncsWrites = fsync === "always";
  const files = new JournalFiles({
    disk,
    runtime,
    syncsWrites,
    before,
    journalEnd,
    fileBytesMin: journalBytesMin / 2,
  });
  await files.open();
  const journal = new Journal({ files, reserve, runtime, fsync, mark, journalEnd, lastFrames, failed });
  // Durably record that everything just read was on disk, so that later damage isn't mistaken for a torn
  // write.
  await journal.sync();
  await files.removeVoid();
  const incomplete = new Set([...partitions.keys()].filter((partition) => !partitions.get(partition)));
  const shared = { disk, runtime, journal, files, reserve, mark, journalBytesMin };
  const found = { from, lastFrames, times, incomplete, sizes };
  const checkpoints = new Checkpoints({ ...shared, ...found, content, failed });
  const watch = new DiskWatch({ disk, runtime, journal, files, stalled: () => options.stalled?.() });
  return { stateFiles, identity, partitions, journal, checkpoints, files, watch, reserve };
}
