/**
 * Buffers for replies that are used again. A writer holds one only while there is something in it, so an idle connection holds none.
 */

import { freeBuffer } from "../../storage/free-buffer.ts";

/** Of the smallest class; each further one has twice the size of the one before. */
const sizeBytesMin = 256;
/** Larger buffers aren't kept. */
const keptSizeBytesMax = 256 * 1024;
/** Of all buffers that wait to be used again. */
const keptBytesMax = 4 * 1024 * 1024;

export class BufferPool {
  /** By class. */
  readonly #free: Buffer[][] = [];
  #freeBytes = 0;

  /** A buffer with room for at least `sizeBytes`; what is in it is arbitrary. */
  take(sizeBytes: number): Buffer {
    if (sizeBytes > keptSizeBytesMax) return Buffer.allocUnsafeSlow(sizeBytes);
    const sizeClass = classOf(sizeBytes);
    const free = this.#free[sizeClass]?.pop();
    if (free === undefined) return Buffer.allocUnsafeSlow(sizeBytesMin * 2 ** sizeClass);
    this.#freeBytes -= free.length;
    return free;
  }

  /** Takes back what {@link take} gave. Nobody may read it any more. */
  give(buffer: Buffer): void {
    if (buffer.length > keptSizeBytesMax || this.#freeBytes + buffer.length > keptBytesMax) {
      freeBuffer(buffer);
      return;
    }
    const sizeClass = classOf(buffer.length);
    while (this.#free.length <= sizeClass) this.#free.push([]);
    this.#free[sizeClass]!.push(buffer);
    this.#freeBytes += buffer.length;
  }
}

function classOf(sizeBytes: number): number {
  return sizeBytes <= sizeBytesMin ? 0 : 32 - Math.clz32((sizeBytes - 1) / sizeBytesMin);
}
