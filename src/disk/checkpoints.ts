/**
 * Tracks which partitions are on disk, and schedules their checkpoints. A journal file can be removed once
 * checkpoints cover all its writes. The oldest checkpoint is therefore rewritten, one at a time, often enough
 * to keep the journal within a fraction of the data's size.
 */
import type { Runtime, Timer } from "../base/runtime.ts";
import { CheckpointWriter } from "./checkpoint-file.ts";
import { type Disk, type DiskFile, isFullError } from "./disk.ts";
import { FrameKind } from "./frames.ts";
import type { Journal } from "./journal.ts";
import type { JournalFiles } from "./journal-files.ts";
import type { Reserve } from "./reserve.ts";

export const partsFolder = "parts";
/** Holds files that can no longer be used, for manual inspection. */
export const atticFolder = "attic";
/** The journal's target size relative to all checkpoints. A lower value increases write amplification. */
const journalShare = 0.75;
const checkEveryMs = 1_000;

export interface Chunk {
  readonly kind: "dedupRecords" | "image";
  /** Must stay unchanged until the next chunk is requested. */
  readonly bytes: Uint8Array;
}

/** A partition's data, as supplied for a checkpoint. */
export interface CheckpointContent {
  /** Metadata that the loader needs first, as of the tick in which the content was requested. */
  readonly about: Uint8Array;
  /** Polled once per tick for about 64 KiB of the current data. No longer polled once the partition is dropped. */
  readonly chunks: Iterator<Chunk>;
}

export interface CheckpointsOptions {
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly journal: Journal;
  readonly files: JournalFiles;
  readonly reserve: Reserve;
  readonly mark: number;
  /** The journal may always grow to this size. */
  readonly journalBytesMin: number;
  /** By partition: the journal position from which replay must start, or -1 if the partition isn't on disk. */
  readonly from: Float64Array;
  /** By partition: the position of the last frame that mentions it. */
  readonly lastFrames: Float64Array;
  /**
   * Partitions whose latest writes are missing on disk. Their files stay untouched until the caller begins,
   * drops or requests them.
   */
  readonly incomplete: Set<number>;
  /**
   * By partition: when the journal ended at {@link from}, in milliseconds since 1970. For a partition
   * recovered without a checkpoint, the startup time.
   */
  readonly times: Float64Array;
  /** By partition: the size of its checkpoint in bytes. */
  readonly sizes: Map<number, number>;
  /** Returns undefined if this node doesn't hold the complete partition. */
  readonly content: (partition: number) => CheckpointContent | undefined;
  /** See {@link Journal}. */
  failed(error: unknown): void;
}

/** A checkpoint that has been written but not yet renamed into place. */
interface Written {
  /** The journal position and the time at which it began. */
  readonly from: number;
  readonly atMs: number;
  readonly sizeBytes: number;
}

export function checkpointPath(partition: number): string {
  return `${partsFolder}/${partition}.ckpt`;
}

export class Checkpoints {
  readonly #options: CheckpointsOptions;
  /**
   * Partitions whose checkpoints are obsolete and await removal, mapped to their next `from`. Until then, the
   * journal must keep the frame that makes them obsolete.
   */
  readonly #obsolete = new Map<number, number>();
  /** Partitions with a requested checkpoint, and the callbacks to notify. */
  readonly #requested = new Map<number, ((isThere: boolean) => void)[]>();
  /** The partition being checkpointed; undefined if there is none or it was dropped meanwhile. */
  #current: number | undefined;
  #work: Promise<void> | undefined;
  #isClosed = false;
  #timer: Timer;

  constructor(options: CheckpointsOptions) {
    this.#options = options;
    this.#timer = options.runtime.after(checkEveryMs, () => this.#check());
  }

  /** Records that the partition is on this disk from now on, starting empty. */
  begin(partition: number): void {
    const isThere = this.#has(partition);
    const position = this.#options.journal.add(FrameKind.begun, partition, noBytes);
    this.#resolveRequests(partition, false);
    this.#options.times[partition] = this.#options.runtime.wallMs();
    if (isThere) this.#replaceLater(partition, position);
    else this.#options.from[partition] = position;
  }

  /** The total size of all checkpoints. */
  get sizeBytes(): number {
    let sum = 0;
    for (const sizeBytes of this.#options.sizes.values()) sum += sizeBytes;
    return sum;
  }

  /** The age of the oldest checkpoint whose partition has changed since; 0 if there is none. */
  get ageMs(): number {
    const { from, lastFrames, runtime, times } = this.#options;
    const nowMs = runtime.wallMs();
    let oldestMs = nowMs;
    for (const [partition, position] of from.entries()) {
      const hasChanged = position !== -1 && lastFrames[partition]! >= position;
      if (hasChanged && times[partition]! < oldestMs) oldestMs = times[partition]!;
    }
    return nowMs - oldestMs;
  }

  /** Discards the partition's data on disk. */
  drop(partition: number): void {
    this.#resolveRequests(partition, false);
    if (!this.#has(partition)) return;
    this.#options.journal.add(FrameKind.dropped, partition, noBytes);
    this.#replaceLater(partition, -1);
  }

  /**
   * Schedules a checkpoint. The partition's writes must already be journaled. Resolves to true once the
   * checkpoint is durable, or false if the partition is dropped or begun again first.
   */
  request(partition: number): Promise<boolean> {
    const asked = new Promise<boolean>((resolve) => {
      this.#requested.set(partition, [...(this.#requested.get(partition) ?? []), resolve]);
    });
    this.#wake();
    return asked;
  }

  /** Abandons the checkpoint in progress. This class doesn't touch the disk afterwards. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#current = undefined;
    this.#timer.cancel();
    await this.#work;
  }

  /**
   * Whether the partition may be on disk. The checkpoint being written counts, because it may already have
   * been renamed.
   */
  #has(partition: number): boolean {
    return (
      this.#options.from[partition] !== -1 || this.#current === partition || this.#obsolete.has(partition)
    );
  }

  #replaceLater(partition: number, from: number): void {
    if (this.#current === partition) this.#current = undefined;
    this.#obsolete.set(partition, from);
    this.#wake();
  }

  #resolveRequests(partition: number, isThere: boolean): void {
    const asked = this.#requested.get(partition) ?? [];
    this.#requested.delete(partition);
    for (const resolve of asked) resolve(isThere);
  }

  #check(): void {
    this.#timer = this.#options.runtime.after(checkEveryMs, () => this.#check());
    this.#wake();
  }

  #wake(): void {
    this.#work ??= this.#run().finally(() => {
      this.#work = undefined;
    });
  }

  async #run(): Promise<void> {
    const { failed, files, reserve } = this.#options;
    try {
      for (;;) {
        await files.release(this.#needed());
        while (this.#obsolete.size > 0) await this.#remove();
        const partition = this.#isClosed ? undefined : this.#next();
        if (partition === undefined) break;
        await this.#write(partition);
      }
    } catch (error) {
      // On a full disk, free the reserve so that the next attempt has room.
      if (isFullError(error)) reserve.release();
      else failed(error);
    }
  }

  async #remove(): Promise<void> {
    const { disk, from, incomplete, sizes } = this.#options;
    const removed = [...this.#obsolete];
    for (const [partition] of removed) await disk.remove(checkpointPath(partition));
    await disk.syncFolder(partsFolder);
    for (const [partition, position] of removed) {
      if (this.#obsolete.get(partition) !== position) continue;
      this.#obsolete.delete(partition);
      from[partition] = position;
      incomplete.delete(partition);
      sizes.delete(partition);
    }
  }

  async #write(partition: number): Promise<void> {
    const { disk, journal, lastFrames, mark, runtime } = this.#options;
    const path = `${partsFolder}/${partition}.new`;
    this.#current = partition;
    let file: DiskFile | undefined;
    try {
      file = await disk.open(path, "write");
      const writer = new CheckpointWriter(file, mark);
      const from = journal.boundary();
      const atMs = runtime.wallMs();
      if (!(await this.#writeContent(writer, partition, from, atMs))) return;
      const isChanged = lastFrames[partition]! >= from;
      await writer.end(journal.boundary(), isChanged);
      // The images may contain writes that aren't yet durable in the journal.
      await journal.sync();
      const written = file;
      file = undefined;
      await written.close();
      await this.#replace(partition, path, { from, atMs, sizeBytes: writer.sizeBytes });
    } finally {
      this.#current = undefined;
      await file?.close();
      await disk.remove(path);
    }
  }

  /** Returns false if the partition is no longer on this node. */
  async #writeContent(
    writer: CheckpointWriter,
    partition: number,
    from: number,
    atMs: number,
  ): Promise<boolean> {
    const { content, runtime } = this.#options;
    if (this.#current !== partition) return false;
    const found = content(partition);
    if (found === undefined) {
      this.drop(partition);
      return false;
    }
    await writer.begin(partition, from, atMs, found.about);
    while (this.#current === partition) {
      const chunk = found.chunks.next();
      if (chunk.done) return true;
      await writer.add(FrameKind[chunk.value.kind], chunk.value.bytes);
      await new Promise<void>((resolve) => runtime.soon(resolve));
    }
    return false;
  }

  async #replace(partition: number, path: string, written: Written): Promise<void> {
    const { disk, from, incomplete, sizes, times } = this.#options;
    if (this.#current !== partition) return;
    await disk.rename(path, checkpointPath(partition));
    await disk.syncFolder(partsFolder);
    if (this.#current !== partition) return;
    // Only now may the journal files that the previous checkpoint needed be removed.
    from[partition] = written.from;
    times[partition] = written.atMs;
    incomplete.delete(partition);
    sizes.set(partition, written.sizeBytes);
    this.#resolveRequests(partition, true);
  }

  /** The partition whose checkpoint is due. */
  #next(): number | undefined {
    for (const partition of this.#requested.keys()) return partition;
    const { files, from, incomplete, journalBytesMin, lastFrames, reserve } = this.#options;
    let oldest: number | undefined;
    let changed = 0;
    let sumBytes = 0;
    for (const [partition, position] of from.entries()) {
      if (position === -1 || lastFrames[partition]! < position || incomplete.has(partition)) continue;
      changed++;
      sumBytes += files.written - position;
      if (oldest === undefined || position < from[oldest]!) oldest = partition;
    }
    // Deleted entries free disk space only through new checkpoints.
    if (reserve.isFull) return oldest;
    // Checkpoints are spread over the whole journal, so on average each lags by half its length.
    const journalBytesMax = Math.max(journalBytesMin, this.sizeBytes * journalShare);
    return sumBytes / changed > journalBytesMax / 2 ? oldest : undefined;
  }

  /** The earliest journal position that any partition needs, or may come to need while files are being removed. */
  #needed(): number {
    const { files, from, lastFrames } = this.#options;
    return from.reduce(
      (needed, position, partition) =>
        position !== -1 && lastFrames[partition]! >= position ? Math.min(needed, position) : needed,
      files.written,
    );
  }
}

const noBytes = new Uint8Array(0);
