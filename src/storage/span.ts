/**
 * Bytes that lie within others. A view of them is an object that costs more than a look-up does; a span is made once and names one
 * place after the other.
 */

import type { HashSeed } from "./hash.ts";

/** What is copied and compared byte by byte: for less, a call of a built-in, and the view that it takes, costs more. */
const loopCopyBytesMax = 40;
const loopCompareBytesMax = 160;

/** Since Node 22 it needs no temporary view. */
const copy: Buffer["copy"] = Buffer.prototype.copy;

export class Span {
  bytes: Uint8Array = noBytes;
  from = 0;
  to = 0;
  /** The bytes were made for this span alone: whoever is given it may keep them, and free them by `freeBuffer`. */
  isOwn = false;

  /** From now on it names these. */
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

  /** All of them as a view. */
  get buffer(): Buffer {
    const { bytes, from, to } = this;
    if (Buffer.isBuffer(bytes) && from === 0 && to === bytes.length) return bytes;
    return Buffer.from(bytes.buffer, bytes.byteOffset + from, to - from);
  }

  /** What they say in UTF-8. */
  get text(): string {
    const { bytes, from, to } = this;
    return Buffer.isBuffer(bytes) ? bytes.toString("utf8", from, to) : this.buffer.toString("utf8");
  }

  /** A character for each byte. */
  get latin1(): string {
    const { bytes, from, to } = this;
    return Buffer.isBuffer(bytes) ? bytes.toString("latin1", from, to) : this.buffer.toString("latin1");
  }

  /** A view of the bytes `[from, to)`, counted from the span's first. */
  view(from: number, to: number): Uint8Array {
    return this.bytes.subarray(this.from + from, Math.min(this.from + to, this.to));
  }
}

export function spanOf(bytes: Uint8Array): Span {
  return new Span().of(bytes);
}

/** A key, with its hash in the store in which it was looked up last. */
export class Key extends Span {
  hash = 0;
  /** Of that store; undefined: it wasn't looked up yet. */
  seed: HashSeed | undefined;
  /** Its record, for as long as an index has this `generation`: see `Access.locate`. */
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

/** Makes the span name new bytes. Unlike `Buffer.allocUnsafe`, it creates no view for a few. */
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

/** Writes the text's UTF-8 to `to`, from `at` on, and returns where it ends: there must be room for three bytes for each of its `length`. */
export function writeText(text: string, to: Buffer, at: number): number {
  const { length } = text;
  if (length > loopCopyBytesMax) return at + to.write(text, at);
  for (let i = 0; i < length; i++) {
    const code = text.charCodeAt(i);
    if (code > 0x7f) return at + to.write(text, at);
    to[at + i] = code;
  }
  return at + length;
}

/** Whether `bytes` has those of the span, from `at` on. */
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
