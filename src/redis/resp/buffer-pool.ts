/**
 * A pool of reusable reply buffers. A writer holds a buffer only while it has data, so an idle connection
 * holds none.
 */

import { freeBuffer } from "../../base/free-buffer.ts";
import { transitBuffer } from "../../base/transit-buffer.ts";

/** The smallest size class. Each further class doubles the size. */
const sizeBytesMin = 256;
/** Larger buffers aren't kept. */
const keptSizeBytesMax = 256 * 1024;
/** The total size of the free buffers in the pool. */
const keptBytesMax = 4 * 1024 * 1024;

export class BufferPool {
  /** Indexed by size class. */
  readonly #free: Buffer[][] = [];
  #freeBytes = 0;

  /** Returns an uninitialized buffer of at least `sizeBytes`. */
  take(sizeBytes: number): Buffer {
    if (sizeBytes > keptSizeBytesMax) return transitBuffer(sizeBytes);
    const sizeClass = classOf(sizeBytes);
    const free = this.#free[sizeClass]?.pop();
    if (free === undefined) return Buffer.allocUnsafeSlow(sizeBytesMin * 2 ** sizeClass);
    this.#freeBytes -= free.length;
    return free;
  }

  /** Returns a buffer from {@link take} to the pool. It must not be used afterwards. */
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
