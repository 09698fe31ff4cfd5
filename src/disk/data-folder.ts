/**
 * The data folder of a node (`--data`). This layer knows nothing of the ring, and of partitions only their numbers; what is written of them are
 * bytes to it.
 *
 * | file | what |
 * |---|---|
 * | `identity.json` | whose disk it is |
 * | `table.json` | what the caller wants to have at the next start |
 * | `journal/N.log` | every write, of all partitions, in frames (`frames.ts`, `journal.ts`) |
 * | `parts/P.ckpt` | the partition P as it was some time ago (`checkpoint-file.ts`, `checkpoints.ts`) |
 * | `attic/` | damaged checkpoints and journals, and backups of copies that can't be served (`cache/persistence/attic.ts`) |
 * | `reserve`, `lock` | room for when the disk is full; who uses the folder |
 *
 * **A start**: {@link DataFolder.open} gives a {@link PartitionLoader} what the disk has: for each partition `begin`, its receipts and images, and then the
 * journal's writes by position. Afterwards {@link DataFolder.partitions} says which are whole.
 *
 * **A write** goes into the frame that is being filled, in place: `Journal.room`, `touched` for its partition, `filled`. That says whether it is safe
 * in this turn, once `flush` was called, or later, when the waiter is told.
 *
 * **Partitions** come and go: `Checkpoints.begin` for an empty one, `request` for one that has been filled, `drop` for one that isn't here any more, or
 * is made anew.
 */
import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import type { Log } from "../telemetry/log.ts";
import type { FolderReading } from "../telemetry/metrics/snapshot.ts";
import { atticFolder, type CheckpointContent, Checkpoints, partsFolder } from "./checkpoints.ts";
import type { Disk } from "./disk.ts";
import { DiskWatch } from "./disk-watch.ts";
import { type DiskOwner, Identity } from "./identity.ts";
import { Journal } from "./journal.ts";
import { JournalFiles } from "./journal-files.ts";
import { type JournalFile, journalFolder } from "./journal-reader.ts";
import type { Fsync } from "./journal-sync.ts";
import { readJson, writeJson } from "./json-file.ts";
import { Lock } from "./lock.ts";
import { type PartitionLoader, type ReadProgress, Recovery } from "./recovery.ts";
import { Reserve } from "./reserve.ts";

const tableName = "table.json";
const defaultJournalBytesMin = 128 * 1024 * 1024;

export interface DataFolderOptions {
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly owner: DiskOwner;
  readonly fsync: Fsync;
  /** The journal has at least so many bytes before a checkpoint is due, in files of half of it, and the reserve is as large as one; default: 128 MiB. */
  readonly journalBytesMin?: number;
  /** See `RecoveryOptions`. */
  reading?(progress: ReadProgress): void;
  preserve?(files: readonly JournalFile[], folderBytes: number): Promise<void>;
  /** The partition, for a checkpoint. Undefined: it isn't here, or isn't whole; then what the disk has of it is void. */
  content(partition: number): CheckpointContent | undefined;
  /** The disk fails, or another process has taken the folder: nothing is written or confirmed from now on. Called once. */
  failed(error: unknown): void;
  /** Called every second while {@link DataFolder.stalledMs} is not 0. */
  stalled?(): void;
}

interface Parts {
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
  /** What the disk had at the start. False: something is missing at its end, so the partition is good for a delta, and for nothing else. */
  readonly partitions: ReadonlyMap<number, boolean>;
  readonly journal: Journal;
  readonly checkpoints: Checkpoints;
  readonly #disk: Disk;
  readonly #fsync: Fsync;
  readonly #files: JournalFiles;
  readonly #watch: DiskWatch;
  readonly #reserve: Reserve;
  readonly #lock: Lock;

  private constructor({ disk, fsync }: DataFolderOptions, parts: Parts) {
    this.#disk = disk;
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

  /** Throws DATA_DIR_LOCKED, DATA_DIR_FOREIGN, DATA_DIR_TOO_NEW, DATA_CORRUPT, and Node's errors of a disk that fails. */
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
    const lock = await Lock.take(disk, runtime, failed);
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

  /** The disk is full: refuse what adds something. */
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
      // Without syncs nobody knows.
      lagMs: this.#fsync === "never" ? null : lagMs,
      syncs: this.#files.syncs.read(),
      checkpointAgeMs: this.checkpoints.ageMs,
      journalBytes: this.#files.sizeBytes,
      checkpointBytes: this.checkpoints.sizeBytes,
      freeBytes: freeBytes ?? null,
      isFull: this.isFull,
    };
  }

  /** JSON. One at a time. */
  saveTable(table: unknown): Promise<void> {
    return writeJson(this.#disk, tableName, table);
  }

  /** Another process may have the folder afterwards. Rejects if not everything is on the disk itself. */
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

/** What {@link DataFolder.saveTable} was given last; undefined: nothing, or the disk has damaged it. */
export async function readTableFile(disk: Disk): Promise<unknown> {
  try {
    return await readJson(disk, tableName);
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
  const identity = await Identity.open(disk, runtime, owner, boot);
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
  void reserve.fill();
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
  // From now on the disk tells that everything which was read was there.
  await journal.sync();
  await files.removeVoid();
  const incomplete = new Set([...partitions.keys()].filter((partition) => !partitions.get(partition)));
  const shared = { disk, runtime, journal, files, reserve, mark, journalBytesMin };
  const found = { from, lastFrames, times, incomplete, sizes };
  const checkpoints = new Checkpoints({ ...shared, ...found, content, failed });
  const watch = new DiskWatch({ disk, runtime, journal, files, stalled: () => options.stalled?.() });
  return { identity, partitions, journal, checkpoints, files, watch, reserve };
}
