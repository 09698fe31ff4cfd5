/**
 * The checkpoint file format: a snapshot of one partition, as frames. Checkpoints are fuzzy: the partition
 * keeps changing while one is written, so it is consistent only after replaying the journal from its start
 * position to its end position.
 *
 * The header's body is the u16 partition, f64 start position, f64 start time and the caller's metadata.
 * Deduplication records and images follow. The footer's body is the f64 end position and a u8 that says
 * whether the partition was written in between.
 */

import { isRangeError } from "../base/errors.ts";
import type { Disk, DiskFile } from "./disk.ts";
import { FrameReader } from "./frame-reader.ts";
import { BodyAssembler, type Chain, FrameKind, FrameSlab, putBody } from "./frames.ts";

/** Checkpoints are synced at this interval, or the journal's next sync would have to wait for the whole file. */
const syncEveryBytes = 4 * 1024 * 1024;
const headerBytes = 18;
const footerBytes = 9;

export interface CheckpointSpan {
  /** The journal positions at which the checkpoint began and ended. */
  readonly from: number;
  readonly to: number;
  /** When the checkpoint began, in milliseconds since 1970. */
  readonly atMs: number;
  /** Whether the partition was written between `from` and `to`. */
  readonly isChanged: boolean;
}

export class CheckpointWriter {
  /** Bytes written so far. */
  sizeBytes = 0;
  readonly #file: Pick<DiskFile, "write" | "sync">;
  readonly #mark: number;
  readonly #slab = new FrameSlab();
  readonly #chain: Chain = { position: 0, checksum: 0 };
  #syncedBytes = 0;

  constructor(file: Pick<DiskFile, "write" | "sync">, mark: number) {
    this.#file = file;
    this.#mark = mark;
  }

  /** `atMs` is the current time, in milliseconds since 1970. */
  async begin(partition: number, from: number, atMs: number, about: Uint8Array): Promise<void> {
    const body = Buffer.allocUnsafe(headerBytes + about.length);
    body.set(about, body.writeDoubleBE(atMs, body.writeDoubleBE(from, body.writeUInt16BE(partition))));
    await this.add(FrameKind.header, body);
  }

  /** Adds deduplication records or an image, as `kind` says. */
  async add(kind: number, body: Uint8Array): Promise<void> {
    await putBody(this.#slab, kind, body, () => this.#write());
  }

  /** Writes the footer and syncs the file. */
  async end(to: number, isChanged: boolean): Promise<void> {
    const body = Buffer.allocUnsafe(footerBytes);
    body.writeUInt8(isChanged ? 1 : 0, body.writeDoubleBE(to));
    await this.add(FrameKind.footer, body);
    await this.flush();
  }

  /** Writes and syncs everything added so far. */
  async flush(): Promise<void> {
    await this.#write();
    await this.#file.sync();
  }

  async #write(): Promise<void> {
    const at = this.sizeBytes;
    const bytes = this.#slab.seal(this.#chain, this.#mark, 0);
    await this.#file.write(bytes, at);
    this.sizeBytes += bytes.length;
    this.#slab.clear();
    if (this.sizeBytes - this.#syncedBytes < syncEveryBytes) return;
    this.#syncedBytes = this.sizeBytes;
    await this.#file.sync();
  }
}

export interface CheckpointVisitor {
  /** Receives the metadata passed to {@link CheckpointWriter.begin}. */
  begin(about: Buffer): void;
  /** Bodies are valid during the call. */
  chunk(kind: number, body: Buffer): void;
}

export interface CheckpointHeader {
  readonly partition: number;
  /** See {@link CheckpointSpan}. */
  readonly from: number;
  readonly atMs: number;
  /** A view of the metadata passed to {@link CheckpointWriter.begin}. */
  readonly about: Buffer;
}

/** Throws a RangeError if the body is too short. */
export function readHeader(body: Buffer): CheckpointHeader {
  return {
    partition: body.readUInt16BE(),
    from: body.readDoubleBE(2),
    atMs: body.readDoubleBE(10),
    about: body.subarray(headerBytes),
  };
}

export class CheckpointReader {
  readonly #partition: number;
  readonly #visitor: CheckpointVisitor;
  #header: Omit<CheckpointHeader, "about"> | undefined;
  #span: CheckpointSpan | undefined;

  constructor(partition: number, visitor: CheckpointVisitor) {
    this.#partition = partition;
    this.#visitor = visitor;
  }

  /**
   * Returns undefined if the file is incomplete or corrupt, or the visitor threw a RangeError. Everything
   * visited must then be discarded.
   */
  async read(
    disk: Pick<Disk, "open">,
    path: string,
    sizeBytes: number,
    mark: number,
  ): Promise<CheckpointSpan | undefined> {
    const file = await disk.open(path, "read");
    try {
      const reader = new FrameReader(file, sizeBytes, mark);
      const bodies = new BodyAssembler((kind, position, body) => this.#visit(kind, position, body));
      const end = await reader.follow(0, { position: 0, checksum: 0 }, (frame) => bodies.add(frame));
      return end === sizeBytes ? this.#span : undefined;
    } catch (error) {
      if (isRangeError(error)) return undefined;
      throw error;
    } finally {
      await file.close();
    }
  }

  #visit(kind: number, position: number, body: Buffer): void {
    if (this.#span !== undefined) throw new RangeError("unexpected data after the footer");
    if (position === 0) {
      const { about, ...header } = readHeader(body);
      if (kind !== FrameKind.header || header.partition !== this.#partition) {
        throw new RangeError("it belongs to a different file");
      }
      this.#header = header;
      this.#visitor.begin(about);
    } else if (kind === FrameKind.footer) {
      const { from, atMs } = this.#header!;
      this.#span = { from, to: body.readDoubleBE(), atMs, isChanged: body.readUInt8(8) !== 0 };
    } else this.#visitor.chunk(kind, body);
  }
}
