/**
 * Tells whether a store may have keys in a namespace, which is any key prefix that ends with a colon. It is a counting Bloom
 * filter with one hash function, so its size is fixed, and a store with very many namespaces seems to have all.
 */
import type { Span } from "./span.ts";

const separator = 0x3a;
const prefixBytesMax = 255;
const bucketBits = 8;

export class NamespaceFilter {
  /** The number of keys by the hash of each of their namespaces. Allocated for the first such key. */
  #counts: Uint32Array | undefined;

  /** Call it with 1 when a key is added, and with -1 when it is removed. */
  count({ bytes, from, to }: Span, change: 1 | -1): void {
    const end = Math.min(to, from + prefixBytesMax);
    for (let at = from, hash = 0; at < end; at++) {
      hash = mix(hash, bytes[at]!);
      if (bytes[at] !== separator) continue;
      this.#counts ??= new Uint32Array(2 ** bucketBits);
      this.#counts[bucketOf(hash)]! += change;
    }
  }

  /** False only if no key has the prefix. True for any prefix that isn't a namespace. */
  mayHave({ bytes, from, to }: Span): boolean {
    if (to === from || to - from > prefixBytesMax || bytes[to - 1] !== separator) return true;
    if (this.#counts === undefined) return false;
    let hash = 0;
    for (let at = from; at < to; at++) hash = mix(hash, bytes[at]!);
    return this.#counts[bucketOf(hash)] !== 0;
  }

  clear(): void {
    this.#counts = undefined;
  }
}

function mix(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, 0x9e3779b1);
}

function bucketOf(hash: number): number {
  return hash >>> (32 - bucketBits);
}
