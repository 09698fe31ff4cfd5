/**
 * Tells whether a store may have keys in a namespace, which is any key prefix that ends with a colon. It is a counting Bloom
 * filter with one hash function, so its size is fixed, and a store with very many namespaces seems to have all. It also
 * records in which of 32 ranges of key hashes a namespace has had keys since it was last empty, so that a scan can skip the others.
 */
import type { Span } from "./span.ts";

const separator = 0x3a;
const prefixBytesMax = 255;
const bucketBits = 8;

export class NamespaceFilter {
  /** The number of keys by the hash of each of their namespaces. Allocated for the first such key. */
  #counts: Uint32Array | undefined;
  #ranges: Int32Array | undefined;

  /** Call it with 1 when a key is added, and with -1 when it is removed. */
  count({ bytes, from, to }: Span, keyHash: number, change: 1 | -1): void {
    const end = Math.min(to, from + prefixBytesMax);
    for (let at = from, hash = 0; at < end; at++) {
      hash = mix(hash, bytes[at]!);
      if (bytes[at] !== separator) continue;
      this.#counts ??= new Uint32Array(2 ** bucketBits);
      this.#ranges ??= new Int32Array(2 ** bucketBits);
      const bucket = bucketOf(hash);
      this.#counts[bucket]! += change;
      this.#ranges[bucket] = this.#counts[bucket] === 0 ? 0 : this.#ranges[bucket]! | rangeOf(keyHash);
    }
  }

  /** A bit for each range that may have keys with the prefix. It is 0 only if there are none. */
  rangesOf({ bytes, from, to }: Span): number {
    const end = Math.min(to, from + prefixBytesMax);
    let ranges = -1;
    for (let at = from, hash = 0; at < end; at++) {
      hash = mix(hash, bytes[at]!);
      if (bytes[at] === separator) ranges &= this.#ranges?.[bucketOf(hash)] ?? 0;
    }
    return ranges;
  }

  clear(): void {
    this.#counts = undefined;
    this.#ranges = undefined;
  }
}

/** The bit of a key's range. */
export function rangeOf(keyHash: number): number {
  return 1 << (keyHash >>> 27);
}

function mix(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, 0x9e3779b1);
}

function bucketOf(hash: number): number {
  return hash >>> (32 - bucketBits);
}
