/**
 * What a disk gives back: of each partition its checkpoint, and then, by position, what the journal has of it since that was begun. Either
 * that is a state which the partition once had, or nothing is given back of it.
 */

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
 * What becomes of a write that follows damage. `continue`: it is added to the partition, which isn't whole anyway.
 * `separate`: the partition is served as it was before the write, which is kept apart.
 */
export type SalvageMode = "ignore" | "continue" | "separate";

/** Takes the partitions as they come. Bytes are valid during the call. A RangeError is taken for damage of the disk, another error ends the start. */
export interface PartitionLoader {
  /** It begins anew, whatever came of it before: empty, or with what its checkpoint's `about` says. */
  begin(partition: number, about: Buffer | undefined): void;
  receipts(partition: number, bytes: Buffer): void;
  image(partition: number, bytes: Buffer): void;
  /**
   * Writes of any partitions, one after the other. Only those count for whose partition `counts` says so, asked for each. One that doesn't follow the
   * partition's last one isn't applied: `broken` is told instead.
   */
  writes(bytes: Buffer, counts: (partition: number) => boolean, broken: (partition: number) => void): void;
  /** The same frames again, once there is damage. Writes that were applied already must be skipped. */
  salvage(bytes: Buffer, modeOf: (partition: number) => SalvageMode): void;
  note(partition: number, bytes: Buffer): void;
  /** There is nothing of it, after all. */
  drop(partition: number): void;
}

interface Held {
  /** From this position on the journal has what follows. */
  readonly from: number;
  /** Only with everything up to this position it is a state that the partition once had. 0: it is one as it is. */
  readonly to: number;
  /** What follows isn't missing. */
  isWhole: boolean;
}

/** What there is to read, and what was read of it by now. */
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
  /** Since 1970. */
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
  /** Their checkpoints are void, as the journal says now, but not for ever. */
  readonly #void = new Set<number>();
  /** Those of them whose checkpoint is void only because the journal lacks what completes it. */
  readonly #stranded = new Set<number>();
  /** Their checkpoints are damaged. */
  readonly #unreadable = new Set<number>();
  /** The places where the disk has lost part of the journal. */
  readonly #gaps: { readonly from: number; readonly to: number }[] = [];
  #hasBrokenWrites = false;
  /** Some writes are intact, but follow a torn one. */
  #hasStrays = false;
  /** Of the present frame. */
  #position = 0;

  constructor(options: RecoveryOptions) {
    this.#options = options;
    this.lastFrames = new Float64Array(options.partitions);
    this.times = new Float64Array(options.partitions).fill(options.nowMs);
  }

  /** What the disk has; false: of that partition something is missing at the end, so it is good for a delta only. */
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
      // One that wasn't finished.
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
        : `the writes in them are lost, and ${partitions} partitions can't be served from this disk. These restart from another replica, or else empty; what is intact goes to the attic`;
    this.#options.log.error(
      { event: "journal-damaged", from, bytes, partitions },
      `${bytes} bytes of the journal are damaged: ${effect}`,
    );
  }

  begins(start: number): void {
    // Nobody needs what was removed. So if it is missing all the same, somebody else has removed it.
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

  /** The journal is sound, but lacks writes of the partition somewhere before the present frame. */
  readonly #broken = (partition: number): void => {
    const held = this.#held.get(partition)!;
    this.#hasBrokenWrites = true;
    // They may be some that its checkpoint needs.
    if (held.to > 0) this.#strand(partition);
    else this.#end(partition, held, this.#position);
    this.#options.log.error(
      { event: "writes-missing", partition },
      `the journal is missing writes to partition ${partition}, which needs another replica`,
    );
  };

  /** What the journal has of it from `to` on doesn't count. The next process must see that too, so the gap before has to stay. */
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

  /** Returns the position up to which the journal was on the disk when the checkpoint got its name; 0 if that isn't known. */
  async #load(partition: number, sizeBytes: number): Promise<number> {
    const { disk, loader, log, mark } = this.#options;
    const path = checkpointPath(partition);
    const reader = new CheckpointReader(partition, {
      begin: (about) => loader.begin(partition, about),
      chunk: (kind, body) => {
        this.readBytes += body.length;
        if (kind === FrameKind.image) loader.image(partition, body);
        else loader.receipts(partition, body);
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
