/** Rotates the journal's files, and tracks how much of the journal is written and how much is durable. */

import type { Runtime } from "../base/runtime.ts";
import { Histogram } from "../telemetry/metrics/histogram.ts";
import type { Disk, DiskFile } from "./disk.ts";
import { type JournalEnd, type JournalFile, journalFolder, journalPath } from "./journal-reader.ts";

interface CurrentFile {
  readonly number: number;
  readonly file: DiskFile;
  /** The journal position at which the file begins. */
  from: number;
}

/** Histogram buckets, ranging from an idle disk to a hung one. */
const syncBoundsMs = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 10_000] as const;

export interface JournalFilesOptions {
  readonly disk: Disk;
  readonly runtime: Runtime;
  /** Whether each write completes only once it is durable. */
  readonly syncsWrites: boolean;
  /** The files found at startup. */
  readonly before: readonly JournalFile[];
  readonly journalEnd: JournalEnd;
  /** The size at which a new file is started. */
  readonly fileBytesMin: number;
}

export class JournalFiles {
  /** The positions up to which data has reached the kernel (`written`) and stable storage (`durable`). */
  written: number;
  durable: number;
  /** Sync latency. */
  readonly syncs = new Histogram(syncBoundsMs);
  /** The writes and syncs that are in flight, oldest first. */
  readonly pending = new Set<Promise<void>>();
  readonly #disk: Disk;
  readonly #runtime: Runtime;
  readonly #syncsWrites: boolean;
  readonly #fileBytesMin: number;
  /** Files from an earlier process that contain no usable frames. */
  readonly #void: readonly number[];
  /** Files that are no longer written to, oldest first. */
  readonly #complete: { readonly number: number; readonly end: number }[];
  /** The position at which the first file begins. */
  #begin: number;
  /** The last complete file, until it has been synced. */
  #unsynced: DiskFile | undefined;
  #current: CurrentFile | undefined;
  /** The next file, created in advance. */
  #next: CurrentFile | undefined;
  #isPreparing = false;
  #lastNumber: number;

  constructor({ disk, runtime, syncsWrites, before, journalEnd, fileBytesMin }: JournalFilesOptions) {
    this.#disk = disk;
    this.#runtime = runtime;
    this.#syncsWrites = syncsWrites;
    this.#fileBytesMin = fileBytesMin;
    this.#void = before.filter(({ end }) => end === 0).map(({ number }) => number);
    this.#complete = before.filter(({ end }) => end > 0).map(({ number, end }) => ({ number, end }));
    this.#lastNumber = before.at(-1)?.number ?? 0;
    this.written = journalEnd.next;
    this.durable = journalEnd.end.position;
    this.#begin = before.find(({ end }) => end > 0)?.start ?? this.written;
  }

  /** Call this first. It starts a new file, so that those of earlier processes stay unchanged. */
  async open(): Promise<void> {
    this.#current = await this.#create();
  }

  /** The total size of all files. */
  get sizeBytes(): number {
    return this.written - this.#begin;
  }

  /**
   * Removes the files without usable frames. Call it once this process's first frame is durable: that frame
   * records where the journal continues, whatever these files contain.
   */
  async removeVoid(): Promise<void> {
    for (const number of this.#void) await this.#disk.remove(journalPath(number));
    await this.#disk.syncFolder(journalFolder);
  }

  /** Whether a complete file has yet to be synced. */
  get hasUnsynced(): boolean {
    return this.#unsynced !== undefined;
  }

  /** `position` must equal {@link written}. */
  writeNow(bytes: Buffer, position: number): void {
    const { file, from } = this.#fileAt(position);
    file.writeNow(bytes, position - from);
    this.written = position + bytes.length;
  }

  async write(bytes: Buffer, position: number): Promise<void> {
    const { file, from } = this.#fileAt(position);
    const fromMs = this.#runtime.monotonicMs();
    await this.#watched(file.write(bytes, position - from));
    this.written = position + bytes.length;
    if (!this.#syncsWrites) return;
    this.durable = this.written;
    this.#synced(fromMs);
  }

  /** Makes everything written before the call durable. After a failure, none of the files may be used. */
  async sync(): Promise<void> {
    const { written } = this;
    const fromMs = this.#runtime.monotonicMs();
    const { file } = this.#current!;
    const before = this.#unsynced;
    if (before !== undefined) {
      await this.#watched(before.sync());
      this.#unsynced = undefined;
      await before.close();
    }
    await this.#watched(file.sync());
    this.durable = written;
    this.#synced(fromMs);
  }

  /** Removes the files that end before the position. */
  async release(needed: number): Promise<void> {
    // Always keep the last durable frames, which show where the journal continues.
    for (let first = this.#complete[0]; first !== undefined; first = this.#complete[0]) {
      if (first.end > needed || first.end >= this.durable) return;
      await this.#disk.remove(journalPath(first.number));
      // Sync each removal, so that a power loss can't leave a gap between the remaining files.
      await this.#disk.syncFolder(journalFolder);
      this.#complete.shift();
      this.#begin = first.end;
    }
  }

  async close(): Promise<void> {
    await this.#unsynced?.close();
    await this.#current?.file.close();
    await this.#next?.file.close();
  }

  async #watched(operation: Promise<void>): Promise<void> {
    this.pending.add(operation);
    try {
      await operation;
    } finally {
      this.pending.delete(operation);
    }
  }

  #synced(fromMs: number): void {
    this.syncs.add(this.#runtime.monotonicMs() - fromMs);
  }

  #fileAt(position: number): CurrentFile {
    const current = this.#current!;
    const sizeBytes = position - current.from;
    if (sizeBytes * 2 >= this.#fileBytesMin && this.#next === undefined) void this.#prepare();
    const isFull = sizeBytes >= this.#fileBytesMin;
    if (!isFull || this.#next === undefined || this.#unsynced !== undefined) return current;
    this.#complete.push({ number: current.number, end: position });
    if (this.#syncsWrites) void current.file.close().catch(() => {});
    else this.#unsynced = current.file;
    this.#current = this.#next;
    this.#current.from = position;
    this.#next = undefined;
    return this.#current;
  }

  /** Creates the next file. On failure, the current file stays in use and the next write retries. */
  async #prepare(): Promise<void> {
    if (this.#isPreparing) return;
    this.#isPreparing = true;
    try {
      this.#next = await this.#create();
    } catch {
    } finally {
      this.#isPreparing = false;
    }
  }

  async #create(): Promise<CurrentFile> {
    const number = ++this.#lastNumber;
    const file = await this.#disk.open(journalPath(number), this.#syncsWrites ? "synced" : "write");
    try {
      // The directory entry must be durable before any data in the file counts as durable.
      await this.#disk.syncFolder(journalFolder);
    } catch (error) {
      await file.close();
      throw error;
    }
    return { number, file, from: this.written };
  }
}
