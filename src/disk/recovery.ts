/**
 * Loads the data folder at startup: each partition's checkpoint, then the journal in order from where that
 * checkpoint began. The result for each partition is either a state that it once had, or nothing.
 */

import { counted } from "../base/counted.ts";
import { isRangeError } from "../base/errors.ts";
import type { Log } from "../telemetry/log.ts";
import { CheckpointReader } from "./checkpoint-file.ts";
import { atticFolder, checkpointPath, partsFolder } from "./checkpoints.ts";
import type { Disk } from "./disk.ts";
import { FrameKind } from "./frames.ts";
import {
  type JournalEnd,
  type JournalFile,
  JournalReader,
  type JournalVisitor,
  journalFiles,
} from "./journal-reader.ts";

/**
 * How to handle a write that follows damage. `continue`: add it to the partition, which is incomplete anyway.
 * `separate`: serve the partition as it was before the write, and keep the write apart.
 */
export type SalvageMode = "ignore" | "continue" | "separate";

/**
 * Receives partitions as they are read. Buffers are valid only during the call. A thrown RangeError counts as
 * disk corruption; any other error aborts startup.
 */
export interface PartitionLoader {
  /**
   * Resets the partition, discarding anything loaded so far. `about` is its checkpoint's metadata, or
   * undefined if it starts empty.
   */
  begin(partition: number, about: Buffer | undefined): void;
  dedupRecords(partition: number, bytes: Buffer): void;
  image(partition: number, bytes: Buffer): void;
  /**
   * Applies a sequence of writes to any partitions. Call `counts` for each write, and skip it if that returns
   * false. If a write doesn't follow its partition's last one, call `broken` instead of applying it.
   */
  writes(bytes: Buffer, counts: (partition: number) => boolean, broken: (partition: number) => void): void;
  /**
   * Rescues intact writes once damage has been found. Receives each frame after {@link writes} has, and also
   * the frames that follow a torn write. Writes that were applied already must be skipped.
   */
  salvage(bytes: Buffer, modeOf: (partition: number) => SalvageMode): void;
  note(partition: number, bytes: Buffer): void;
  /** Discards everything loaded for the partition. */
  drop(partition: number): void;
}

interface Held {
  /** The journal position from which writes are replayed. */
  readonly from: number;
  /** The position up to which the journal must be replayed for a consistent state; 0 if it is already consistent. */
  readonly to: number;
  /** False if later writes are missing. */
  isWhole: boolean;
}

export interface ReadProgress {
  readonly totalBytes: number;
  readonly readBytes: number;
}

export interface RecoveryOptions {
  readonly disk: Disk;
  readonly log: Log;
  readonly mark: number;
  readonly partitions: number;
  readonly loader: PartitionLoader;
  /** Milliseconds since 1970. */
  readonly nowMs: number;
  /** Called once it is known how much there is to read. */
  reading(progress: ReadProgress): void;
  /** The journal has data that no partition can use. Called before any of its files is removed. */
  preserve(files: readonly JournalFile[], folderBytes: number): Promise<void>;
}

export class Recovery implements JournalVisitor, ReadProgress {
  totalBytes = 0;
  readBytes = 0;
  /** See `CheckpointsOptions`. */
  readonly lastFrames: Float64Array;
  readonly times: Float64Array;
  readonly sizes = new Map<number, number>();
  readonly #options: RecoveryOptions;
  readonly #held = new Map<number, Held>();
  /** Partitions whose checkpoints are obsolete. They must be removed, because the journal won't record that forever. */
  readonly #void = new Set<number>();
  /** The subset whose checkpoint is unusable only because the journal lacks the writes that complete it. */
  readonly #stranded = new Set<number>();
  /** Partitions whose checkpoints are damaged. */
  readonly #unreadable = new Set<number>();
  /** The places where the disk has lost part of the journal. */
  readonly #gaps: { readonly from: number; readonly to: number }[] = [];
  #hasBrokenWrites = false;
  /** Some writes are intact, but follow a torn one. */
  #hasStrays = false;
  /** The position of the current frame. */
  #position = 0;

  constructor(options: RecoveryOptions) {
    this.#options = options;
    this.lastFrames = new Float64Array(options.partitions);
    this.times = new Float64Array(options.partitions).fill(options.nowMs);
  }

  /**
   * The partitions on disk. False means that the latest writes are missing, so the data can only be the base
   * of a delta sync.
   */
  get partitions(): ReadonlyMap<number, boolean> {
    return new Map([...this.#held].map(([partition, { isWhole }]) => [partition, isWhole]));
  }

  /** See `CheckpointsOptions`. */
  get from(): Float64Array {
    const from = new Float64Array(this.#options.partitions).fill(-1);
    for (const [partition, held] of this.#held) from[partition] = held.from;
    return from;
  }

  async read(): Promise<{ readonly files: readonly JournalFile[]; readonly journalEnd: JournalEnd }> {
    const { disk, mark, partitions } = this.#options;
    const files = await journalFiles(disk);
    const checkpoints = await disk.list(partsFolder);
    for (const { sizeBytes } of [...files, ...checkpoints]) this.totalBytes += sizeBytes;
    this.#options.reading(this);
    let durable = 0;
    for (const { name, sizeBytes } of checkpoints) {
      const partition = Number(/^(\d{1,5})\.ckpt$/.exec(name)?.[1]);
      if (partition < partitions) durable = Math.max(durable, await this.#load(partition, sizeBytes));
      // An unfinished checkpoint.
      else await disk.remove(`${partsFolder}/${name}`);
    }
    const read = files.filter(({ sizeBytes }) => sizeBytes > 0);
    const reader = new JournalReader({ disk, mark, files: read, visitor: this });
    const journalEnd = await reader.read(durable);
    // A gap stays in the journal after an earlier start has dealt with it.
    const damaged = new Set(
      [...this.#held].flatMap(([partition, held]) => (held.isWhole ? [] : [partition])),
    );
    for (const partition of this.#stranded) damaged.add(partition);
    if (damaged.size > 0 || this.#hasStrays) await this.#options.preserve(read, this.totalBytes);
    for (const { from, to } of this.#gaps) this.#logGap(from, to - from, damaged.size);
    await this.#removeVoid();
    return { files, journalEnd };
  }

  #logGap(from: number, bytes: number, partitions: number): void {
    const effect =
      partitions === 0
        ? "no partition needs them any more"
        : `the writes in them are lost, and ${counted(partitions, "partition")} can't be served from this disk. Such partitions restart from another replica, or else empty; what is intact goes to the attic`;
    this.#options.log.error(
      { event: "journal-damaged", from, bytes, partitions },
      `${bytes} bytes of the journal are damaged: ${effect}`,
    );
  }

  begins(start: number): void {
    // A node never removes journal files that are needed, so if one is missing, it was removed externally.
    for (const [partition, { from, to }] of this.#held) if (from < start && to > 0) this.#strand(partition);
  }

  lost(from: number, to: number): void {
    this.#gaps.push({ from, to });
    const affected = [...this.#held].filter(([, held]) => held.from < to);
    for (const [partition, held] of affected) {
      if (held.to > from) this.#strand(partition);
      else this.#end(partition, held, to);
    }
  }

  frame(kind: number, position: number, body: Buffer): void {
    this.readBytes += body.length;
    this.#position = position;
    try {
      this.#apply(kind, body);
    } catch (error) {
      if (!isRangeError(error)) throw error;
      this.lost(position, position + 1);
    }
  }

  stray(kind: number, body: Buffer): void {
    if (kind !== FrameKind.writes) return;
    try {
      this.#options.loader.salvage(body, (partition) => {
        const held = this.#held.get(partition);
        if (held === undefined) return "ignore";
        this.#hasStrays = true;
        return held.isWhole ? "separate" : "continue";
      });
    } catch (error) {
      if (!isRangeError(error)) throw error;
    }
  }

  #apply(kind: number, body: Buffer): void {
    const { loader } = this.#options;
    if (kind === FrameKind.writes) {
      loader.writes(body, this.#counts, this.#broken);
      const isDamaged = this.#gaps.length + this.#unreadable.size + this.#stranded.size > 0;
      if (isDamaged || this.#hasBrokenWrites) loader.salvage(body, this.#salvageMode);
      return;
    }
    if (kind !== FrameKind.note && kind !== FrameKind.begun && kind !== FrameKind.dropped) return;
    const partition = body.readUInt16BE();
    const position = this.#position;
    const held = this.#held.get(partition);
    if (kind === FrameKind.note) {
      const isSalvaged = held?.isWhole === false && held.from <= position;
      if (isSalvaged || this.#counts(partition)) loader.note(partition, body.subarray(2));
    } else if (held !== undefined && held.from > position) return;
    else if (kind === FrameKind.dropped) this.#drop(partition);
    else {
      this.#void.add(partition);
      this.#held.set(partition, { from: position, to: 0, isWhole: true });
      this.lastFrames[partition] = position;
      this.times[partition] = this.#options.nowMs;
      loader.begin(partition, undefined);
    }
  }

  readonly #counts = (partition: number): boolean => {
    const held = this.#held.get(partition);
    if (held === undefined || !held.isWhole || held.from > this.#position) return false;
    this.lastFrames[partition] = this.#position;
    return true;
  };

  readonly #salvageMode = (partition: number): SalvageMode => {
    const position = this.#position;
    const held = this.#held.get(partition);
    if (held !== undefined) return held.isWhole || held.from > position ? "ignore" : "continue";
    // The gap may have held the frame with which the partition began.
    const hasLostBase =
      this.#gaps.length > 0 || this.#unreadable.has(partition) || this.#stranded.has(partition);
    if (!hasLostBase || partition >= this.#options.partitions) return "ignore";
    this.#held.set(partition, { from: position, to: 0, isWhole: false });
    this.lastFrames[partition] = position;
    this.#options.loader.begin(partition, undefined);
    return "continue";
  };

  /** Called when the journal is intact, but lacks writes of the partition before the current frame. */
  readonly #broken = (partition: number): void => {
    const held = this.#held.get(partition)!;
    this.#hasBrokenWrites = true;
    // The missing writes may be ones that its checkpoint needs.
    if (held.to > 0) this.#strand(partition);
    else this.#end(partition, held, this.#position);
    this.#options.log.error(
      { event: "writes-missing", partition },
      `the journal is missing writes to partition ${partition}, which needs another replica`,
    );
  };

  /**
   * Marks the partition incomplete, so that its writes from `to` on are only salvaged, not replayed. The next
   * process must reach the same result, so the journal file with the gap is kept.
   */
  #end(partition: number, held: Held, to: number): void {
    held.isWhole = false;
    this.lastFrames[partition] = to;
  }

  #strand(partition: number): void {
    this.#stranded.add(partition);
    this.#drop(partition);
  }

  #drop(partition: number): void {
    this.#void.add(partition);
    if (this.#held.delete(partition)) this.#options.loader.drop(partition);
  }

  async #removeVoid(): Promise<void> {
    const { disk } = this.#options;
    for (const partition of this.#void) {
      if (this.#stranded.has(partition)) await this.#moveToAttic(partition);
      else await disk.remove(checkpointPath(partition));
      this.sizes.delete(partition);
    }
    await disk.syncFolder(partsFolder);
  }

  /** Returns the checkpoint's new path. */
  async #moveToAttic(partition: number): Promise<string> {
    const { disk, nowMs } = this.#options;
    const isTaken = (await disk.list(atticFolder)).some(({ name }) => name === `${partition}.ckpt`);
    const path = `${atticFolder}/${partition}${isTaken ? `-${Math.floor(nowMs)}` : ""}.ckpt`;
    await disk.rename(checkpointPath(partition), path);
    await disk.syncFolder(atticFolder);
    return path;
  }

  /**
   * Loads a checkpoint. Returns the position up to which the journal was durable when the checkpoint was
   * committed, or 0 if unknown.
   */
  async #load(partition: number, sizeBytes: number): Promise<number> {
    const { disk, loader, log, mark } = this.#options;
    const path = checkpointPath(partition);
    const reader = new CheckpointReader(partition, {
      begin: (about) => loader.begin(partition, about),
      chunk: (kind, body) => {
        this.readBytes += body.length;
        if (kind === FrameKind.image) loader.image(partition, body);
        else loader.dedupRecords(partition, body);
      },
    });
    const span = await reader.read(disk, path, sizeBytes, mark);
    if (span !== undefined) {
      const { from, to, atMs, isChanged } = span;
      this.#held.set(partition, { from, to: isChanged ? to : 0, isWhole: true });
      this.sizes.set(partition, sizeBytes);
      this.times[partition] = atMs;
      return to;
    }
    loader.drop(partition);
    this.#unreadable.add(partition);
    const aside = await this.#moveToAttic(partition);
    log.error(
      { event: "checkpoint-damaged", partition, file: aside },
      `the checkpoint of partition ${partition} is damaged; it is kept as ${aside}`,
    );
    return 0;
  }
}
