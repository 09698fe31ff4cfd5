/** The files that the journal is written to, one after the other, and what of them is on the disk itself. */

import type { Runtime } from "../base/runtime.ts";
import { Histogram } from "../telemetry/metrics/histogram.ts";
import type { Disk, DiskFile } from "./disk.ts";
import { type JournalEnd, type JournalFile, journalFolder, journalPath } from "./journal-reader.ts";

interface CurrentFile {
  readonly number: number;
  readonly file: DiskFile;
  /** The position at which it begins. */
  from: number;
}

/** From a disk without a queue to one that hangs. */
const syncBoundsMs = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 10_000] as const;

export interface JournalFilesOptions {
  readonly disk: Disk;
  readonly runtime: Runtime;
  /** Each write ends when it is on the disk itself. */
  readonly syncsWrites: boolean;
  /** What is there already. */
  readonly before: readonly JournalFile[];
  readonly journalEnd: JournalEnd;
  /** A new file begins when the last one has so many bytes. */
  readonly fileBytesMin: number;
}

export class JournalFiles {
  /** Up to these positions the kernel has everything, and the disk itself. */
  written: number;
  durable: number;
  /** How long it took until something was on the disk itself. */
  readonly syncs = new Histogram(syncBoundsMs);
  /** The writes and syncs that are in flight, oldest first. */
  readonly pending = new Set<Promise<void>>();
  readonly #disk: Disk;
  readonly #runtime: Runtime;
  readonly #syncsWrites: boolean;
  readonly #fileBytesMin: number;
  /** Of an earlier process, with nothing in them that counts. */
  readonly #void: readonly number[];
  /** Complete, the oldest first. */
  readonly #complete: { readonly number: number; readonly end: number }[];
  /** The position at which the first file begins. */
  #begin: number;
  /** The last of them, while it may not be on the disk itself. */
  #unsynced: DiskFile | undefined;
  #current: CurrentFile | undefined;
  /** Ready to be the current one. */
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

  /** To be called first. What an earlier process has written to stays as it is. */
  async open(): Promise<void> {
    this.#current = await this.#create();
  }

  /** Of all files together. */
  get sizeBytes(): number {
    return this.written - this.#begin;
  }

  /** To be called once the journal's first frame is on the disk itself: it says where the journal goes on, whatever these contain. */
  async removeVoid(): Promise<void> {
    for (const number of this.#void) await this.#disk.remove(journalPath(number));
    await this.#disk.syncFolder(journalFolder);
  }

  /** A complete file isn't on the disk itself yet. */
  get hasUnsynced(): boolean {
    return this.#unsynced !== undefined;
  }

  /** `position`: {@link written}. */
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

  /** What was written before this was called is on the disk itself when it has ended. After a failure none of the files may be used. */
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
    // The last frames stay in any case: they tell where the journal goes on.
    for (let first = this.#complete[0]; first !== undefined; first = this.#complete[0]) {
      if (first.end > needed || first.end >= this.durable) return;
      await this.#disk.remove(journalPath(first.number));
      // One after the other: there must be no gap between those that are left.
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

  /** If it fails, the current file goes on, and the next write tries again. */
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
      // Its name must last before anything in it is taken for durable.
      await this.#disk.syncFolder(journalFolder);
    } catch (error) {
      await file.close();
      throw error;
    }
    return { number, file, from: this.written };
  }
}
