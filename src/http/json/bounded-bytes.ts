/** Bytes that arrive in pieces of any size. They lie in one buffer, so a million pieces of one byte cost a megabyte. */
import { noBytes } from "../../cache/keyspace/limits.ts";

export class BoundedBytes {
  /** All that have come. */
  sizeBytes = 0;
  readonly #sizeBytesMax: number;
  #buffer: Buffer = noBytes;

  /** What comes after the first `sizeBytesMax` bytes is counted and not kept. */
  constructor(sizeBytesMax: number) {
    this.#sizeBytesMax = sizeBytesMax;
  }

  get #keptBytes(): number {
    return Math.min(this.sizeBytes, this.#sizeBytesMax);
  }

  /** There were more than are kept. */
  get isCut(): boolean {
    return this.sizeBytes > this.#sizeBytesMax;
  }

  /** The memory that it takes. */
  get heldBytes(): number {
    return this.#buffer.length;
  }

  clear(): void {
    this.sizeBytes = 0;
  }

  add(piece: Buffer): void {
    this.append(piece, 0, piece.length);
  }

  push(byte: number): void {
    const at = this.sizeBytes++;
    if (at >= this.#sizeBytesMax) return;
    if (at === this.#buffer.length) this.#grow(at, at + 1);
    this.#buffer[at] = byte;
  }

  append(source: Buffer, start: number, end: number): void {
    const at = this.#keptBytes;
    this.sizeBytes += end - start;
    const count = this.#keptBytes - at;
    if (at + count > this.#buffer.length) this.#grow(at, at + count);
    // A call into native code costs more than a few bytes.
    if (count > 32) source.copy(this.#buffer, at, start, start + count);
    else for (let i = 0; i < count; i++) this.#buffer[at + i] = source[start + i]!;
  }

  /** A view of what was kept. */
  bytes(): Buffer {
    return this.#buffer.subarray(0, this.#keptBytes);
  }

  #grow(usedBytes: number, neededBytes: number): void {
    const doubledBytes = Math.min(2 * this.#buffer.length, this.#sizeBytesMax);
    const grown = Buffer.allocUnsafe(Math.max(neededBytes, doubledBytes));
    if (usedBytes > 0) this.#buffer.copy(grown, 0, 0, usedBytes);
    this.#buffer = grown;
  }
}
