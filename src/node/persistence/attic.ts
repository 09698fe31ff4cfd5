/**
 * Keeps replicas that can't be served but may hold the only trace of acknowledged writes. They become backup
 * files in `attic/`, which only the operator restores or deletes.
 */

import { createHash } from "node:crypto";
import { counted } from "../../base/counted.ts";
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { thisRelease } from "../../config/release.ts";
import { BackupWriter } from "../../disk/backup-file.ts";
import { atticFolder } from "../../disk/checkpoints.ts";
import { type Disk, type DiskFile, isFullError, listIfPresent } from "../../disk/disk.ts";
import { type JournalFile, journalPath } from "../../disk/journal-reader.ts";
import { warnUnlessLogged } from "../../telemetry/default-log.ts";
import type { Log } from "../../telemetry/log.ts";
import { type ExportMetadata, freeInvalidated, imagesOf } from "../backup/exported-partition.ts";
import { originOf } from "../backup/origin.ts";
import { positionToWire } from "../partition/ancestry-wire.ts";
import { positionOf } from "../partition/partition.ts";
import type { Replica } from "../replication/replica.ts";

/** How soon the status shows that the operator has emptied the attic. */
const measureEveryMs = 5_000;
/** Outside the attic, which holds only complete files. */
const draftPath = "attic.part";
const copyBytes = 1024 * 1024;

export interface AtticOptions {
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly node: string;
  readonly platform: string;
  readonly partitions: number;
  readonly sizeBytesMax: number;
  /** If the attic is full, further replicas are discarded instead of making the node wait for room. */
  readonly mayDiscard: boolean;
}

type ReplicaList = readonly (readonly [partition: number, copy: Replica])[];

export class Attic {
  sizeBytes = 0;
  readonly #options: AtticOptions;
  #names = new Set<string>();
  #timer: Timer | undefined;
  #isClosed = false;
  #hasWarned = false;

  constructor(options: AtticOptions) {
    this.#options = options;
  }

  /**
   * Changes nothing on the disk. Throws ATTIC_FULL. A node that has joined must be able to archive all its
   * replicas, so the limit is enforced here, at startup.
   */
  async open(): Promise<void> {
    const { disk, mayDiscard, sizeBytesMax } = this.#options;
    await this.#measure();
    if (this.sizeBytes < sizeBytesMax || mayDiscard) return;
    throw new RingcacheError(
      "ATTIC_FULL",
      `${disk.location}/${atticFolder} holds ${this.sizeBytes} bytes; the limit is ${sizeBytesMax}. Move or delete its files, raise --attic-max, or set --attic-full discard.`,
    );
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /**
   * Archives a replica from which the partition's current history doesn't descend. Resolves when the original
   * may be deleted. Calls must not overlap.
   */
  addDiverged(partition: number, replica: Replica): Promise<void> {
    const replicas: ReplicaList = [[partition, replica]];
    return this.#add(
      `partition-${partition}-${idOf(replicas)}.bak`,
      replicas,
      `partition ${partition} continues without this node's replica`,
      false,
    );
  }

  /** Like {@link addDiverged}, for data salvaged from a damaged disk. */
  addDamaged(replicas: ReplicaList, why: string): Promise<void> {
    const name = this.#names.has("damaged.bak") ? `damaged-${idOf(replicas)}.bak` : "damaged.bak";
    return this.#add(name, replicas, why, true);
  }

  /**
   * Copies a damaged journal byte by byte. It is only for analysis, so it never takes the room of the backup that
   * follows, which is at most as large as the folder.
   */
  async addJournal(files: readonly JournalFile[], folderBytes: number): Promise<void> {
    const { disk, log, sizeBytesMax } = this.#options;
    const bytes = files.reduce((sum, file) => sum + file.sizeBytes, 0);
    const roomBytes = Math.min(sizeBytesMax - this.sizeBytes, (await disk.freeBytes().catch(() => 0)) ?? 0);
    if (bytes + folderBytes < roomBytes) for (const file of files) await this.#copyJournalFile(file);
    else
      log.warn(
        { event: "journal-not-kept", bytes },
        "the attic has no room for a copy of the damaged journal",
      );
  }

  async #copyJournalFile({ number, sizeBytes }: JournalFile): Promise<void> {
    const chunk = Buffer.allocUnsafe(copyBytes);
    await this.#store(`${atticFolder}/journal-${number}.log`, async (draft) => {
      const original = await this.#options.disk.open(journalPath(number), "read");
      try {
        for (let at = 0; at < sizeBytes; at += copyBytes)
          await draft.write(chunk.subarray(0, await original.read(chunk, at)), at);
        return sizeBytes;
      } finally {
        await original.close();
      }
    });
  }

  async #add(name: string, all: ReplicaList, why: string, isPartial: boolean): Promise<void> {
    const { log, runtime } = this.#options;
    for (const [, { store, lsn, clockOffsetMs }] of all)
      freeInvalidated(store, lsn, runtime.wallMs() + clockOffsetMs);
    // Keep a complete replica even if it is empty: it proves that the keys of older replicas were deleted.
    const replicas = all.filter(([, { store }]) => store.size > 0 || !isPartial);
    if (replicas.length === 0) return;
    const entries = replicas.reduce((sum, [, { store }]) => sum + store.size - store.fragments, 0);
    const counts = { partitions: replicas.length, entries };
    const file = `${atticFolder}/${name}`;
    if (await this.#store(file, (draft) => this.#writeBackup(draft, replicas, isPartial))) {
      log.error(
        { event: "entries-salvaged", ...counts, file },
        `${why}: moved ${counted(entries, "entry", "entries")} to ${file}; \`ringcache restore\` brings the data back`,
      );
      const warning = `Entries that the cluster no longer serves were moved to the attic of ${this.#options.disk.location}. \`ringcache restore\` brings them back.`;
      if (!this.#hasWarned) warnUnlessLogged(log, warning, "RINGCACHE_DATA");
      this.#hasWarned = true;
    } else {
      log.error(
        { event: "entries-discarded", ...counts },
        `${why}, and the attic is full: discarded ${counted(entries, "entry", "entries")}`,
      );
    }
  }

  /**
   * Adds a file to the attic. Returns false if there is no room and `mayDiscard` is set. `write` returns the
   * size in bytes.
   */
  async #store(path: string, write: (draft: DiskFile) => Promise<number>): Promise<boolean> {
    const { disk, mayDiscard, sizeBytesMax } = this.#options;
    if (mayDiscard && this.sizeBytes >= sizeBytesMax) return false;
    try {
      const sizeBytes = await this.#writeDraft(write);
      // The operator may have removed the folder with its files.
      await disk.makeFolder(atticFolder);
      await disk.syncFolder("");
      await disk.rename(draftPath, path);
      await disk.syncFolder(atticFolder);
      this.sizeBytes += sizeBytes;
      this.measureSoon();
      return true;
    } catch (error) {
      await disk.remove(draftPath);
      if (mayDiscard && isFullError(error)) return false;
      throw error;
    }
  }

  async #writeDraft(write: (draft: DiskFile) => Promise<number>): Promise<number> {
    const draft = await this.#options.disk.open(draftPath, "write");
    try {
      const sizeBytes = await write(draft);
      await draft.sync();
      return sizeBytes;
    } finally {
      await draft.close();
    }
  }

  async #writeBackup(file: DiskFile, replicas: ReplicaList, isPartial: boolean): Promise<number> {
    const { node, partitions, platform, runtime } = this.#options;
    const writer = new BackupWriter(file);
    const atMs = runtime.wallMs();
    await writer.begin({ platform, partitions: replicas.length, release: thisRelease.release, atMs });
    for (const [partition, replica] of replicas) {
      const { store, lsn, clockOffsetMs, committedLsn } = replica;
      const attic = { origin: originOf(replica, committedLsn), node, partitions, isPartial };
      const about: ExportMetadata = { lsn, entries: store.size - store.fragments, clockOffsetMs, attic };
      await writer.add(partition, atMs, Buffer.from(JSON.stringify(about)), imagesOf(store));
    }
    await writer.end();
    return writer.sizeBytes;
  }

  /** Measures the attic periodically until it is empty. */
  measureSoon(): void {
    this.#timer?.cancel();
    if (this.#isClosed) return;
    this.#timer = this.#options.runtime.after(measureEveryMs, () => {
      // A failed listing only leaves the size stale until the next one.
      this.#measure().then(
        () => this.sizeBytes > 0 && this.measureSoon(),
        () => this.measureSoon(),
      );
    });
  }

  async #measure(): Promise<void> {
    const files = await listIfPresent(this.#options.disk, atticFolder);
    this.#names = new Set(files.map(({ name }) => name));
    this.sizeBytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  }
}

/** Derived from the positions, so that repeating the move after a crash writes the same file. */
function idOf(replicas: ReplicaList): string {
  const positions = replicas.map(([partition, replica]) => [partition, positionToWire(positionOf(replica))]);
  return createHash("sha256").update(JSON.stringify(positions)).digest("hex").slice(0, 16);
}
