/**
 * The backup file format: a cluster's partitions in one file, as a sequence of self-contained checkpoints. It
 * is written and read sequentially, so it can be piped. The first frame describes the backup, and the last
 * holds the partition count, so truncation is detected.
 */
import { counted } from "../base/counted.ts";
import { RingcacheError } from "../base/errors.ts";
import { type CheckpointHeader, CheckpointWriter, readHeader } from "./checkpoint-file.ts";
import type { DiskFile } from "./disk.ts";
import { FrameReader } from "./frame-reader.ts";
import { BodyAssembler, FrameKind } from "./frames.ts";

/** "ring" in ASCII. */
const mark = 0x72696e67;
/** The format version. A later release may raise it. */
const format = 1;
/** Far more than the first frame takes. */
const aboutBytesMax = 16 * 1024;

export interface BackupAbout {
  readonly platform: string;
  readonly partitions: number;
  /** The ringcache release that wrote the backup. */
  readonly release: string;
  /** When the backup began, in milliseconds since 1970. */
  readonly atMs: number;
}

export class BackupWriter {
  readonly #writer: CheckpointWriter;
  #partitions = 0;

  /** Writes to `file` are sequential, and it is synced after each partition. */
  constructor(file: Pick<DiskFile, "write" | "sync">) {
    this.#writer = new CheckpointWriter(file, mark);
  }

  get sizeBytes(): number {
    return this.#writer.sizeBytes;
  }

  begin(about: BackupAbout): Promise<void> {
    return this.#writer.add(FrameKind.backup, Buffer.from(JSON.stringify({ format, ...about })));
  }

  /** `atMs`: since 1970; `images`: see `PartitionStore.image`. */
  async add(partition: number, atMs: number, about: Uint8Array, images: Iterable<Uint8Array>): Promise<void> {
    for await (const _ of this.addInSteps(partition, atMs, about, images));
  }

  /** Like {@link add}, but yields before it takes each image, so that the caller can pause. */
  async *addInSteps(
    ...[partition, atMs, about, images]: Parameters<BackupWriter["add"]>
  ): AsyncGenerator<void> {
    await this.#writer.begin(partition, 0, atMs, about);
    yield;
    for (const image of images) yield await this.#writer.add(FrameKind.image, image);
    await this.#writer.end(0, false);
    this.#partitions++;
  }

  async end(): Promise<void> {
    const body = Buffer.allocUnsafe(4);
    body.writeUInt32BE(this.#partitions);
    await this.#writer.add(FrameKind.end, body);
    await this.#writer.flush();
  }
}

/** Receives a backup's content in order. Buffers are valid only during the call. Throwing stops the read. */
export interface BackupVisitor {
  begin?(about: BackupAbout): void;
  partition?(header: CheckpointHeader): void;
  image?(image: Buffer): void;
  partitionEnd?(): void;
}

export class BackupReader {
  readonly #name: string;
  readonly #visitor: BackupVisitor;
  #about: BackupAbout | undefined;
  /** The number of partitions read completely. */
  #partitions = 0;
  #isWhole = false;

  /** `name` is the file's name, for error messages. */
  constructor(name: string, visitor: BackupVisitor) {
    this.#name = name;
    this.#visitor = visitor;
  }

  /** Reads `file` sequentially. Throws DATA_CORRUPT, or DATA_DIR_TOO_NEW for a backup from a later release. */
  async read(file: Pick<DiskFile, "read">): Promise<void> {
    const reader = new FrameReader(file, Number.POSITIVE_INFINITY, mark);
    const bodies = new BodyAssembler((kind, _, body) => this.#visit(kind, body));
    const end = await reader.follow(0, { position: 0, checksum: 0 }, (frame) => bodies.add(frame));
    const rest = reader.restAt(end);
    if (this.#isWhole && rest === "nothing") return;
    if (this.#about === undefined) throw corrupt(`${this.#name} is not a ringcache backup.`);
    const what = rest === "other" ? "is damaged" : "is truncated";
    const { partitions } = this.#about;
    throw corrupt(
      `${this.#name} ${what} after ${end} bytes: ${this.#partitions} of its ${counted(partitions, "partition is", "partitions are")} readable.`,
    );
  }

  /** Reads only the backup's description. Use it instead of {@link read}; it throws the same errors. */
  async readAbout(file: Pick<DiskFile, "read">): Promise<BackupAbout> {
    const bodies = new BodyAssembler((kind, _, body) => this.#visit(kind, body));
    const reader = new FrameReader(file, aboutBytesMax, mark);
    await reader.follow(0, { position: 0, checksum: 0 }, (frame) => bodies.add(frame));
    if (this.#about === undefined) throw corrupt(`${this.#name} is not a ringcache backup.`);
    return this.#about;
  }

  #visit(kind: number, body: Buffer): void {
    if (kind === FrameKind.backup) this.#begin(body);
    else if (kind === FrameKind.header) this.#visitor.partition?.(readHeader(body));
    else if (kind === FrameKind.image) this.#visitor.image?.(body);
    else if (kind === FrameKind.footer) {
      this.#partitions++;
      this.#visitor.partitionEnd?.();
    } else if (kind === FrameKind.end) this.#isWhole = body.readUInt32BE() === this.#partitions;
  }

  #begin(body: Buffer): void {
    const { format: found, ...about } = JSON.parse(body.toString("utf8")) as BackupAbout & { format: number };
    if (found > format) {
      throw new RingcacheError(
        "DATA_DIR_TOO_NEW",
        `${this.#name} was written by a later release of ringcache: use that one.`,
      );
    }
    this.#about = about;
    this.#visitor.begin?.(about);
  }
}

function corrupt(message: string): RingcacheError {
  return new RingcacheError("DATA_CORRUPT", message);
}
