/**
 * Which partitions the disk has, and their checkpoints. A file of the journal is removed once everything in it is in a checkpoint: so the
 * partition whose checkpoint is the oldest is written anew, one at a time, and often enough that the journal stays within a share of what it
 * is there for.
 */
import { mutants } from "../base/mutants.ts";
import type { Runtime, Timer } from "../base/runtime.ts";
import { CheckpointWriter } from "./checkpoint-file.ts";
import { type Disk, type DiskFile, isFullError } from "./disk.ts";
import { FrameKind } from "./frames.ts";
import type { Journal } from "./journal.ts";
import type { JournalFiles } from "./journal-files.ts";
import type { Reserve } from "./reserve.ts";

export const partsFolder = "parts";
/** Files that can't be used any more, for whoever wants to look into them. */
export const atticFolder = "attic";
/** The journal may have this share of what the checkpoints have. With less of it, more would be written in all. */
const journalShare = 0.75;
const lookEveryMs = 1_000;

export interface Chunk {
  readonly kind: "receipts" | "image";
  /** They must stay as they are until the next one is asked for. */
  readonly bytes: Uint8Array;
}

/** A partition as a checkpoint gets it. */
export interface CheckpointContent {
  /** What whoever loads it must know first, as of the turn in which this was asked for. */
  readonly about: Uint8Array;
  /** Asked once per turn for some of what is there then, about 64 KiB. Not asked any more once the partition was dropped. */
  readonly chunks: Iterator<Chunk>;
}

export interface CheckpointsOptions {
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly journal: Journal;
  readonly files: JournalFiles;
  readonly reserve: Reserve;
  readonly mark: number;
  /** The journal may have so many bytes in any case. */
  readonly journalBytesMin: number;
  /** By partition: the position from which on the journal has what its checkpoint lacks; -1: the disk doesn't have it. */
  readonly from: Float64Array;
  /** By partition, the position of the last frame that has something of it. */
  readonly lastFrames: Float64Array;
  /** Something is missing at the end of what the disk has of these: it stays as it is until the caller begins, drops or requests them. */
  readonly incomplete: Set<number>;
  /** By partition, when {@link from} was the journal's end: milliseconds since 1970; for what this start has found without a checkpoint, its own time. */
  readonly times: Float64Array;
  /** Bytes of the checkpoints that are there, by partition. */
  readonly sizes: Map<number, number>;
  /** Undefined: this node has no such partition, or it isn't whole. */
  readonly content: (partition: number) => CheckpointContent | undefined;
  /** See {@link Journal}. */
  failed(error: unknown): void;
}

/** A checkpoint that has its name yet to get. */
interface Written {
  /** The position in the journal at which it was begun, and when that was. */
  readonly from: number;
  readonly atMs: number;
  readonly sizeBytes: number;
}

export function checkpointPath(partition: number): string {
  return `${partsFolder}/${partition}.ckpt`;
}

export class Checkpoints {
  readonly #options: CheckpointsOptions;
  /** Their checkpoints are void and have to go: until then the journal must say so. With what `from` is to be afterwards. */
  readonly #void = new Map<number, number>();
  /** With whom to tell. */
  readonly #requested = new Map<number, ((isThere: boolean) => void)[]>();
  /** Of which a checkpoint is being written; undefined: of none, or it was dropped meanwhile. */
  #current: number | undefined;
  #work: Promise<void> | undefined;
  #isClosed = false;
  #timer: Timer;

  constructor(options: CheckpointsOptions) {
    this.#options = options;
    this.#timer = options.runtime.after(lookEveryMs, () => this.#look());
  }

  /** The disk has the partition from now on, and it is empty. */
  begin(partition: number): void {
    const isThere = this.#has(partition);
    const position = this.#options.journal.add(FrameKind.begun, partition, noBytes);
    this.#tell(partition, false);
    this.#options.times[partition] = this.#options.runtime.wallMs();
    if (isThere) this.#replaceLater(partition, position);
    else this.#options.from[partition] = position;
  }

  /** Of all that there are. */
  get sizeBytes(): number {
    let sum = 0;
    for (const sizeBytes of this.#options.sizes.values()) sum += sizeBytes;
    return sum;
  }

  /** How old the oldest one is whose partition has changed since, in milliseconds; 0: there is none. */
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

  /** What the disk has of the partition is void from now on. */
  drop(partition: number): void {
    this.#tell(partition, false);
    if (!this.#has(partition)) return;
    if (!mutants.dropUnjournaled) this.#options.journal.add(FrameKind.dropped, partition, noBytes);
    this.#replaceLater(partition, -1);
  }

  /**
   * Writes a checkpoint soon; what is written to the partition must go to the journal already. Resolves with true when the disk has it, and with false if
   * it was dropped or begun anew before.
   */
  request(partition: number): Promise<boolean> {
    const asked = new Promise<boolean>((resolve) => {
      this.#requested.set(partition, [...(this.#requested.get(partition) ?? []), resolve]);
    });
    this.#wake();
    return asked;
  }

  /** The one under way is given up. Nothing here touches the disk afterwards. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#current = undefined;
    this.#timer.cancel();
    await this.#work;
  }

  /** Or may have: the checkpoint that is being written may have its name already. */
  #has(partition: number): boolean {
    return this.#options.from[partition] !== -1 || this.#current === partition || this.#void.has(partition);
  }

  #replaceLater(partition: number, from: number): void {
    if (this.#current === partition) this.#current = undefined;
    this.#void.set(partition, from);
    this.#wake();
  }

  #tell(partition: number, isThere: boolean): void {
    const asked = this.#requested.get(partition) ?? [];
    this.#requested.delete(partition);
    for (const resolve of asked) resolve(isThere);
  }

  #look(): void {
    this.#timer = this.#options.runtime.after(lookEveryMs, () => this.#look());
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
        while (this.#void.size > 0) await this.#remove();
        const partition = this.#isClosed ? undefined : this.#next();
        if (partition === undefined) break;
        await this.#write(partition);
      }
    } catch (error) {
      // It is tried again: the reserve was kept for that.
      if (isFullError(error)) reserve.release();
      else failed(error);
    }
  }

  async #remove(): Promise<void> {
    const { disk, from, incomplete, sizes } = this.#options;
    const removed = [...this.#void];
    for (const [partition] of removed) await disk.remove(checkpointPath(partition));
    await disk.syncFolder(partsFolder);
    for (const [partition, position] of removed) {
      if (this.#void.get(partition) !== position) continue;
      this.#void.delete(partition);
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
      if (!(await this.#fill(writer, partition, from, atMs))) return;
      const isChanged = lastFrames[partition]! >= from;
      await writer.end(journal.boundary(), isChanged);
      // Its images may have what the journal on the disk doesn't have yet.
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

  /** False: the partition isn't here any more. */
  async #fill(writer: CheckpointWriter, partition: number, from: number, atMs: number): Promise<boolean> {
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
    if (!mutants.removeBeforeFolderSync) await disk.syncFolder(partsFolder);
    if (this.#current !== partition) return;
    // Only now: the files of the journal that the one before needed may go.
    from[partition] = written.from;
    times[partition] = written.atMs;
    incomplete.delete(partition);
    sizes.set(partition, written.sizeBytes);
    this.#tell(partition, true);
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
    // Whatever was deleted gives its room back only by new checkpoints.
    if (reserve.isFull) return oldest;
    // Their checkpoints are of all ages up to that of the whole journal: on average of half of it.
    const journalBytesMax = Math.max(journalBytesMin, this.sizeBytes * journalShare);
    return sumBytes / changed > journalBytesMax / 2 ? oldest : undefined;
  }

  /** The journal's first position that some partition needs, or may come to need while files are removed. */
  #needed(): number {
    const { files, from, lastFrames } = this.#options;
    return from.reduce(
      (needed, position, partition) =>
        position !== -1 && lastFrames[partition]! >= position ? Math.min(needed, position) : needed,
      mutants.removeNewFiles ? Number.POSITIVE_INFINITY : files.written,
    );
  }
}

const noBytes = new Uint8Array(0);
