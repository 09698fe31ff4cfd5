/**
 * Writes frames to one stream. Small frames are batched until the end of the tick, or sent early if there are
 * many. Large payloads are split into parts, which are interleaved with the small frames.
 */

import { freeBuffer, ownsItsMemory } from "../base/free-buffer.ts";
import type { Runtime } from "../base/runtime.ts";
import {
  encodeAnnouncement,
  encodeFrame,
  type FrameType,
  frameSizeBytes,
  frameSizeBytesMax,
  isAnswer,
  partSizeBytes,
  FrameType as Type,
  writeHeader,
} from "./framing/frames.ts";
import type { Offers } from "./framing/offers.ts";
import type { ByteStream } from "./transport.ts";

/** Small frames are gathered in slabs of this size. */
const slabBytes = 64 * 1024;
/** From this payload size on a frame gets a buffer of its own, so that its bytes are copied once and fit exactly. */
const ownBufferBytes = 32 * 1024;
/** No further part is written while the stream has this much queued, because small frames would wait behind it. */
const aheadSizeBytesMax = 256 * 1024;
/** Limit on the bytes of parts sent per tick, so that reads aren't starved. */
const tickSizeBytesMax = 1024 * 1024;
/**
 * A tick's batch is first sent early when it reaches this size, and the threshold then grows by a factor of
 * {@link earlyGrowth}. The peer can start working while this node continues, and a large batch costs only a
 * few extra writes.
 */
const earlySizeBytes = 8 * 1024;
const earlyGrowth = 4;
const noSlab: Buffer = Buffer.alloc(0);

/** A payload that is being sent in parts, or a small payload that must not overtake one. */
interface Large {
  readonly type: FrameType;
  readonly kind: number;
  readonly callId: number;
  readonly payload: Buffer;
  /** How much of it was handed to the stream. */
  sentBytes: number;
}

/**
 * Batches the frames of one tick into one write. Payloads are copied because the stream reads its input
 * later. A slab is reused once all of it has been written. Large payloads are sent one at a time, and small
 * frames overtake them, except for requests of ordered kinds.
 */
export class FrameWriter {
  /** Called at the end of a tick that has something to send. Frames that it writes join the same socket write. */
  beforeSend: (() => void) | undefined;
  /** Holds large payloads until the peer has memory for them. Undefined without flow control. */
  offers: { readonly requests: Offers; readonly replies: Offers } | undefined;
  readonly #runtime: Runtime;
  readonly #stream: ByteStream;
  /** Requests of these kinds arrive in the order in which they were written. */
  readonly #orderedKinds: readonly number[];
  readonly #endSoon = (): void => this.#endTick();
  /** See {@link atTickEnd}. */
  #atTickEnd: (() => void)[] = [];
  #slab = noSlab;
  /** The part of the slab that was written since the last flush: [#from, #to). */
  #from = 0;
  #to = 0;
  /** Completed buffers, in order. They precede the slab's unflushed range. */
  #filled: Buffer[] = [];
  #batchBytes = 0;
  /** The batch size that triggers a send before the tick ends. */
  #earlyBytes = earlySizeBytes;
  /** In sending order. */
  #large: Large[] = [];
  #largeBytes = 0;
  /** How many entries of `#large` are requests of ordered kinds. */
  #orderedLarge = 0;
  /** Resumes sending parts. Passed as the callback only of writes that could be holding parts back. */
  readonly #written = (): void => {
    // Send the next parts in a separate tick.
    if (this.#large.length > 0 && !this.#closed) this.#schedule();
  };
  #scheduled = false;
  #closed = false;
  #batches = 0;
  #framesWritten = 0;
  #framesFlushed = 0;
  #bytes = 0;
  #messages = 0;

  constructor(runtime: Runtime, stream: ByteStream, orderedKinds: readonly number[] = []) {
    this.#runtime = runtime;
    this.#stream = stream;
    this.#orderedKinds = orderedKinds;
  }

  /** How many frames were written; the count after a `write` is that frame's number. */
  get framesWritten(): number {
    return this.#framesWritten;
  }

  /** Frames up to this number have been handed to the stream. */
  get framesFlushed(): number {
    return this.#framesFlushed;
  }

  /** Bytes handed to the stream so far. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Number of writes to the stream so far. A write costs far more than a frame within it. */
  get messages(): number {
    return this.#messages;
  }

  /** Bytes that were written and have not yet been handed to the network. */
  get queuedBytes(): number {
    const offeredBytes = (this.offers?.requests.heldBytes ?? 0) + (this.offers?.replies.heldBytes ?? 0);
    return offeredBytes + this.#largeBytes + this.#batchBytes + this.#stream.queuedBytes;
  }

  /**
   * Whether a payload of this size fits within `queuedBytesMax`. Large payloads are counted separately, and
   * one is always accepted if no other is queued.
   */
  hasRoom(sizeBytes: number, queuedBytesMax: number): boolean {
    if (sizeBytes > partSizeBytes) {
      return this.#largeBytes === 0 || this.#largeBytes + sizeBytes <= queuedBytesMax;
    }
    return this.#batchBytes + this.#stream.queuedBytes + sizeBytes <= queuedBytesMax;
  }

  /** Whether this tick's batch has started. */
  get batching(): boolean {
    return this.#scheduled;
  }

  /** Number of completed batches. */
  get batches(): number {
    return this.#batches;
  }

  /**
   * `payload` has at most {@link payloadSizeBytesMax} bytes, and may be reused when this returns. With
   * `isImmutable`, the caller promises not to modify it, and it is copied only if it is small.
   */
  write(type: FrameType, kind: number, callId: number, payload: Uint8Array, isImmutable = false): void {
    if (this.#closed) return;
    this.#framesWritten++;
    const offers = this.#offersOf(type);
    if (offers === undefined) this.enqueue(type, kind, callId, payload, isImmutable);
    else offers.write(type, kind, callId, payload, isImmutable);
  }

  #offersOf(type: FrameType): Offers | undefined {
    return isAnswer(type) ? this.offers?.replies : this.offers?.requests;
  }

  /** The part of {@link write} that follows flow control. */
  enqueue(type: FrameType, kind: number, callId: number, payload: Uint8Array, isImmutable: boolean): void {
    this.#schedule();
    if (payload.length > partSizeBytes || (this.#large.length > 0 && this.#mustQueue(type, kind, callId))) {
      const isKept = isImmutable && payload.length > partSizeBytes;
      const bytes = isKept ? bufferOver(payload) : Buffer.from(payload);
      this.#large.push({ type, kind, callId, payload: bytes, sentBytes: 0 });
      this.#largeBytes += payload.length;
      if (this.#isOrdered(type, kind)) this.#orderedLarge++;
      return;
    }
    // Checked now, because TLS reports a write as finished only in a later tick.
    if (this.#batchBytes === 0 && this.#stream.queuedBytes === 0) {
      this.#from = 0;
      this.#to = 0;
    }
    const size = frameSizeBytes(payload.length);
    this.#batchBytes += size;
    if (payload.length >= ownBufferBytes) {
      this.#seal();
      if (isImmutable) this.#filled.push(headerOf(type, kind, callId, payload.length), bufferOver(payload));
      else this.#filled.push(encodeFrame(type, kind, callId, payload));
      this.#sendEarly();
      return;
    }
    if (this.#slab.length - this.#to < size) {
      this.#seal();
      this.#slab = Buffer.allocUnsafeSlow(slabBytes);
      this.#from = 0;
      this.#to = 0;
    }
    const at = writeHeader(this.#slab, this.#to, type, kind, callId, payload.length);
    this.#slab.set(payload, at);
    this.#to += size;
    this.#sendEarly();
  }

  /**
   * Calls `fn` once at the end of this tick, before the batch is flushed, so that its frames join the same
   * write. `fn` is called even if the writer has been closed meanwhile.
   */
  atTickEnd(fn: () => void): void {
    this.#atTickEnd.push(fn);
    this.#schedule();
  }

  /** Writes this tick's small frames to the stream now, and ends the batch. */
  flush(): void {
    this.#scheduled = false;
    this.#batches++;
    this.#earlyBytes = earlySizeBytes;
    this.sendNow();
  }

  #sendEarly(): void {
    if (this.#batchBytes < this.#earlyBytes || this.#stream.queuedBytes > 0) return;
    this.#earlyBytes *= earlyGrowth;
    // Over TLS, each write costs more than the other side's early start gains.
    if ((this.#stream.protection ?? "plain") === "plain") this.sendNow();
  }

  /** Like {@link flush}, but doesn't end the tick's batch. */
  sendNow(): void {
    if (this.#closed) return;
    // From here on, queued large payloads count as flushed, so that their calls are never reported as unsent.
    this.#framesFlushed = this.#framesWritten;
    if (this.#batchBytes === 0) return;
    const stream = this.#stream;
    const holdsUpParts = stream.queuedBytes + this.#batchBytes >= aheadSizeBytesMax;
    this.#bytes += this.#batchBytes;
    this.#batchBytes = 0;
    this.#seal();
    const parts = this.#filled;
    this.#filled = [];
    this.#messages++;
    stream.write(parts, holdsUpParts ? this.#written : undefined);
  }

  /** Writes everything to the stream, ignoring backpressure. Call it only after the last frame. */
  finish(): void {
    this.offers?.requests.finish();
    this.offers?.replies.finish();
    this.flush();
    while (this.#large.length > 0 && !this.#closed) this.#sendPart();
  }

  /** Whether a small frame must not overtake the large ones. The end of a call follows its partial replies. */
  #mustQueue(type: FrameType, kind: number, callId: number): boolean {
    if (type !== Type.reply && type !== Type.refusal)
      return this.#orderedLarge > 0 && this.#isOrdered(type, kind);
    return this.#large.some((large) => large.type === Type.partial && large.callId === callId);
  }

  #isOrdered(type: FrameType, kind: number): boolean {
    return type === Type.request && this.#orderedKinds.includes(kind);
  }

  #sendParts(): void {
    const untilBytes = this.#bytes + tickSizeBytesMax;
    while (this.#large.length > 0 && !this.#closed && this.#bytes < untilBytes) {
      if (this.#stream.queuedBytes >= aheadSizeBytesMax) return;
      this.#sendPart();
    }
  }

  #sendPart(): void {
    const large = this.#large[0]!;
    const { type, kind, callId, payload, sentBytes } = large;
    const parts: Buffer[] = [];
    const isWhole = frameSizeBytes(payload.length) <= frameSizeBytesMax;
    if (isWhole) parts.push(encodeFrame(type, kind, callId, payload));
    else {
      if (sentBytes === 0) parts.push(encodeAnnouncement(type, kind, callId, payload.length));
      const part = payload.subarray(sentBytes, sentBytes + partSizeBytes);
      parts.push(headerOf(Type.part, kind, callId, part.length), part);
    }
    large.sentBytes = isWhole ? payload.length : Math.min(sentBytes + partSizeBytes, payload.length);
    this.#largeBytes -= large.sentBytes - sentBytes;
    for (const { length } of parts) this.#bytes += length;
    if (large.sentBytes === payload.length) {
      this.#large.shift();
      if (this.#isOrdered(type, kind)) this.#orderedLarge--;
    }
    this.#messages++;
    const isSpent =
      large.sentBytes === payload.length && this.#offersOf(type)?.covers(kind, payload.length) === true;
    this.#stream.write(parts, () => {
      if (isSpent && ownsItsMemory(payload)) freeBuffer(payload);
      this.#written();
    });
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#runtime.soon(this.#endSoon);
  }

  #endTick(): void {
    // Disable early sends, because the batch is about to be flushed anyway.
    this.#earlyBytes = Number.POSITIVE_INFINITY;
    if (this.#atTickEnd.length > 0) {
      const fns = this.#atTickEnd;
      this.#atTickEnd = [];
      for (const fn of fns) fn();
    }
    if (this.#batchBytes > 0) this.beforeSend?.();
    this.flush();
    this.#sendParts();
  }

  /** Drops what has not been flushed; it is never sent. */
  close(): void {
    this.#closed = true;
    this.offers?.requests.clear();
    this.offers?.replies.clear();
    this.#slab = noSlab;
    this.#filled = [];
    this.#batchBytes = 0;
    this.#large = [];
    this.#largeBytes = 0;
  }

  #seal(): void {
    if (this.#to > this.#from) this.#filled.push(this.#slab.subarray(this.#from, this.#to));
    this.#from = this.#to;
  }
}

function headerOf(type: FrameType, kind: number, callId: number, payloadBytes: number): Buffer {
  const header = Buffer.allocUnsafe(frameSizeBytes(0));
  writeHeader(header, 0, type, kind, callId, payloadBytes);
  return header;
}

function bufferOver({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}
