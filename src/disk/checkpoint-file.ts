/**
 * A checkpoint: one partition in a file of its own, as frames. It is written while the partition changes, so its images are of different moments;
 * what the journal has from where the checkpoint was begun to where it ended makes one state of them.
 *
 * The header's body is u16 partition, f64 position at which it was begun, f64 when that was, and what the caller wants to know first. Receipts and
 * images follow. The footer's is f64 position at which it ended, and u8 whether something was written to the partition in between.
 */

import { isRangeError } from "../base/errors.ts";
import type { Disk, DiskFile } from "./disk.ts";
import { FrameReader } from "./frame-reader.ts";
import { BodyReader, type Chain, FrameKind, FrameSlab, putBody } from "./frames.ts";

/** So much is written before it is synced: else the journal's next sync would have to wait for all of it. */
const syncEveryBytes = 4 * 1024 * 1024;
const headerBytes = 18;
const footerBytes = 9;

export interface CheckpointSpan {
  /** The positions in the journal at which it was begun and ended. */
  readonly from: number;
  readonly to: number;
  /** When it was begun: milliseconds since 1970. */
  readonly atMs: number;
  /** Whether anything was written to the partition between them. */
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

  /** `atMs`: now, since 1970. */
  async begin(partition: number, from: number, atMs: number, about: Uint8Array): Promise<void> {
    const body = Buffer.allocUnsafe(headerBytes + about.length);
    body.set(about, body.writeDoubleBE(atMs, body.writeDoubleBE(from, body.writeUInt16BE(partition))));
    await this.add(FrameKind.header, body);
  }

  /** `kind`: receipts or an image. */
  async add(kind: number, body: Uint8Array): Promise<void> {
    await putBody(this.#slab, kind, body, () => this.#write());
  }

  /** All of it is on the disk itself afterwards. */
  async end(to: number, isChanged: boolean): Promise<void> {
    const body = Buffer.allocUnsafe(footerBytes);
    body.writeUInt8(isChanged ? 1 : 0, body.writeDoubleBE(to));
    await this.add(FrameKind.footer, body);
    await this.flush();
  }

  /** What was added so far is on the disk itself afterwards. */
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
  /** What {@link CheckpointWriter.begin} was given. */
  begin(about: Buffer): void;
  /** Bodies are valid during the call. */
  chunk(kind: number, body: Buffer): void;
}

/** What the header says. */
export interface CheckpointHeader {
  readonly partition: number;
  /** See {@link CheckpointSpan}. */
  readonly from: number;
  readonly atMs: number;
  /** What {@link CheckpointWriter.begin} was given; a view. */
  readonly about: Buffer;
}

/** Throws a RangeError if it is too short. */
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

  /** Undefined: it isn't whole and sound, or the visitor has thrown a RangeError; what was visited is worth nothing. */
  async read(
    disk: Pick<Disk, "open">,
    path: string,
    sizeBytes: number,
    mark: number,
  ): Promise<CheckpointSpan | undefined> {
    const file = await disk.open(path, "read");
    try {
      const reader = new FrameReader(file, sizeBytes, mark);
      const bodies = new BodyReader((kind, position, body) => this.#visit(kind, position, body));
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
