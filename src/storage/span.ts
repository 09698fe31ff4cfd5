/**
 * A span is a reusable reference to a range of a buffer. Creating a Buffer view costs more than a lookup,
 * whereas a span is created once and then repointed.
 */

import type { HashSeed } from "./hash.ts";

/**
 * V8 keeps the bytes of an array of up to this size on its heap. `Buffer.copy` moves them off it, which can start a
 * garbage collection inside a fast API call. Node.js 26 aborts if that collection deoptimizes the caller.
 */
const loopCopyBytesMax = 64;
/** Up to these sizes, a loop is faster than calling a built-in and creating the view that it needs. */
const loopWriteCharsMax = 40;
const loopCompareBytesMax = 160;

/** Unlike `set`, it needs no temporary view. */
const copy: Buffer["copy"] = Buffer.prototype.copy;

export class Span {
  bytes: Uint8Array = noBytes;
  from = 0;
  to = 0;
  /** The span owns its buffer, so the receiver may keep it, or free it with `freeBuffer`. */
  isOwn = false;

  /** Repoints the span. */
  of(bytes: Uint8Array, from = 0, to: number = bytes.length): this {
    // Storing a young buffer in a reused span costs a write barrier.
    if (this.bytes !== bytes) this.bytes = bytes;
    this.from = from;
    this.to = to;
    this.isOwn = false;
    return this;
  }

  get length(): number {
    return this.to - this.from;
  }

  /** The bytes as a Buffer view. */
  get buffer(): Buffer {
    const { bytes, from, to } = this;
    if (Buffer.isBuffer(bytes) && from === 0 && to === bytes.length) return bytes;
    return Buffer.from(bytes.buffer, bytes.byteOffset + from, to - from);
  }

  /** The bytes decoded as UTF-8. */
  get text(): string {
    const { bytes, from, to } = this;
    return Buffer.isBuffer(bytes) ? bytes.toString("utf8", from, to) : this.buffer.toString("utf8");
  }

  /** A character for each byte. */
  get latin1(): string {
    const { bytes, from, to } = this;
    return Buffer.isBuffer(bytes) ? bytes.toString("latin1", from, to) : this.buffer.toString("latin1");
  }

  /** A view of bytes `[from, to)`, relative to the start of the span. */
  view(from: number, to: number): Uint8Array {
    return this.bytes.subarray(this.from + from, Math.min(this.from + to, this.to));
  }
}

export function spanOf(bytes: Uint8Array): Span {
  return new Span().of(bytes);
}

/** A key that caches its hash for the store in which it was last looked up. */
export class Key extends Span {
  hash = 0;
  /** The seed used for `hash`; undefined before the first lookup. */
  seed: HashSeed | undefined;
  /** The cached record reference, valid while the index has this `generation`: see `Access.locate`. */
  ref = 0;
  generation = 0;

  override of(bytes: Uint8Array, from = 0, to: number = bytes.length): this {
    if (this.bytes !== bytes) this.bytes = bytes;
    this.from = from;
    this.to = to;
    this.seed = undefined;
    this.generation = 0;
    return this;
  }
}

export function keyOf(bytes: Uint8Array): Key {
  return new Key().of(bytes);
}

const slabBytes = 8 * 1024;
let slab = Buffer.alloc(0);
let slabUsedBytes = 0;

/** Points the span at newly allocated bytes. Unlike `Buffer.allocUnsafe`, it creates no view for small sizes. */
export function allocate<S extends Span>(span: S, sizeBytes: number): S {
  if (sizeBytes > slabBytes / 2) return span.of(Buffer.allocUnsafeSlow(sizeBytes));
  if (slabUsedBytes + sizeBytes > slab.length) {
    slab = Buffer.allocUnsafeSlow(slabBytes);
    slabUsedBytes = 0;
  }
  slabUsedBytes += sizeBytes;
  return span.of(slab, slabUsedBytes - sizeBytes, slabUsedBytes);
}

/** Copies `from[start..end)` to `to`, from `at` on. */
export function copyBytes(from: Uint8Array, start: number, end: number, to: Uint8Array, at: number): void {
  if (end - start > loopCopyBytesMax) {
    copy.call(from, to, at, start, end);
    return;
  }
  // `| 0` spares V8 an overflow check for each byte.
  let i = start | 0;
  let o = at | 0;
  for (const last = end - 3; i < last; i = (i + 4) | 0, o = (o + 4) | 0) {
    const a = from[i]!;
    const b = from[(i + 1) | 0]!;
    const c = from[(i + 2) | 0]!;
    const d = from[(i + 3) | 0]!;
    to[o] = a;
    to[(o + 1) | 0] = b;
    to[(o + 2) | 0] = c;
    to[(o + 3) | 0] = d;
  }
  for (; i < end; i++, o++) to[o] = from[i]!;
}

/**
 * Writes the text as UTF-8 at offset `at`, and returns the end offset. There must be room for `3 *
 * text.length` bytes.
 */
export function writeText(text: string, to: Buffer, at: number): number {
  const { length } = text;
  if (length > loopWriteCharsMax) return at + to.write(text, at);
  for (let i = 0; i < length; i++) {
    const code = text.charCodeAt(i);
    if (code > 0x7f) return at + to.write(text, at);
    to[at + i] = code;
  }
  return at + length;
}

/** Whether `bytes` matches the span at offset `at`. */
export function equalBytes(bytes: Buffer, at: number, span: Span): boolean {
  const { bytes: other, from, to } = span;
  if (to - from > loopCompareBytesMax) return bytes.compare(other, from, to, at, at + to - from) === 0;
  const shift = at - from;
  // Hashes have been compared before, so the bytes are nearly always equal: an early exit would only cost branches.
  let difference = 0;
  let i = from | 0;
  for (const last = to - 3; i < last; i = (i + 4) | 0) {
    const o = (i + shift) | 0;
    difference |=
      (bytes[o]! ^ other[i]!) |
      (bytes[(o + 1) | 0]! ^ other[(i + 1) | 0]!) |
      (bytes[(o + 2) | 0]! ^ other[(i + 2) | 0]!) |
      (bytes[(o + 3) | 0]! ^ other[(i + 3) | 0]!);
  }
  for (; i < to; i++) difference |= bytes[i + shift]! ^ other[i]!;
  return difference === 0;
}

/** A Buffer like nearly all other bytes, so that code which reads spans sees one hidden class. */
const noBytes: Uint8Array = Buffer.allocUnsafeSlow(0);

/**
 * Whether the span equals these bytes. Compares backwards, because related keys and names tend to differ at the end.
 */
export function spanEquals(span: Span, bytes: Uint8Array, from: number, to: number): boolean {
  if (span.to - span.from !== to - from) return false;
  for (let i = span.to - 1, at = to - 1; at >= from; i--, at--) if (span.bytes[i] !== bytes[at]) return false;
  return true;
}
