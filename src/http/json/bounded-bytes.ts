/** Accumulates chunks in one growing buffer, so that a million one-byte chunks take only a megabyte. */
import { freeBuffer, ownsItsMemory } from "../../base/free-buffer.ts";
import { transitBuffer } from "../../base/transit-buffer.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import { copyBytes } from "../../storage/span.ts";

export class BoundedBytes {
  /** The total bytes received, including those beyond the limit. */
  sizeBytes = 0;
  readonly #sizeBytesMax: number;
  #buffer: Buffer = noBytes;

  /** Bytes beyond `sizeBytesMax` are counted but not kept. */
  constructor(sizeBytesMax: number) {
    this.#sizeBytesMax = sizeBytesMax;
  }

  get #keptBytes(): number {
    return Math.min(this.sizeBytes, this.#sizeBytesMax);
  }

  /** Whether the input exceeded the limit. */
  get isTruncated(): boolean {
    return this.sizeBytes > this.#sizeBytesMax;
  }

  /** The size of the allocated buffer. */
  get heldBytes(): number {
    return this.#buffer.length;
  }

  clear(): void {
    this.sizeBytes = 0;
  }

  add(chunk: Buffer): void {
    this.append(chunk, 0, chunk.length);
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
    copyBytes(source, start, start + count, this.#buffer, at);
  }

  /** A view of the kept bytes, valid until more are added. */
  bytes(): Buffer {
    return this.#buffer.subarray(0, this.#keptBytes);
  }

  #grow(usedBytes: number, neededBytes: number): void {
    const doubledBytes = Math.min(2 * this.#buffer.length, this.#sizeBytesMax);
    const grown = transitBuffer(Math.max(neededBytes, doubledBytes), Buffer.allocUnsafe);
    copyBytes(this.#buffer, 0, usedBytes, grown, 0);
    if (ownsItsMemory(this.#buffer)) freeBuffer(this.#buffer);
    this.#buffer = grown;
  }
}
