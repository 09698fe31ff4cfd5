/** What goes out on one stream: small frames at the end of each turn, the first of many earlier, and between them large payloads, part by part. */
import type { Runtime } from "../base/runtime.ts";
import {
  encodeAnnouncement,
  encodeFrame,
  type FrameType,
  frameSizeBytes,
  frameSizeBytesMax,
  partSizeBytes,
  FrameType as Type,
  writeHeader,
} from "./frames.ts";
import type { ByteStream } from "./transport.ts";

/** Small frames are gathered in slabs of this size. */
const slabBytes = 64 * 1024;
/** From this payload size on a frame gets a buffer of its own, so that its bytes are copied once and fit exactly. */
const ownBufferBytes = 32 * 1024;
/** No further part is handed to the stream while so much is queued there: small frames would have to wait for it. */
const aheadSizeBytesMax = 256 * 1024;
/** Of parts, in one turn: what is to be read gets its turns meanwhile. */
const turnSizeBytesMax = 1024 * 1024;
/**
 * A turn's first small frames go out when there are this many bytes of them, the next when there are {@link earlyGrowth} times as many: the
 * other side begins while this one goes on, and a large batch costs few more writes than one.
 */
const earlySizeBytes = 8 * 1024;
const earlyGrowth = 4;
const noSlab: Buffer = Buffer.alloc(0);

/** A payload on its way in parts, or a small one that must not overtake such. */
interface Large {
  readonly type: FrameType;
  readonly kind: number;
  readonly callId: number;
  readonly payload: Buffer;
  /** How much of it was handed to the stream. */
  sentBytes: number;
}

/**
 * The frames of one event-loop turn are gathered and written together. Payloads are copied, as the stream reads what it was given later; a
 * slab is used again once all of it is written. Large payloads follow one another, and small frames overtake them, except for requests of kinds
 * whose order matters.
 */
export class FrameWriter {
  /** The largest frame that the peer accepts. Larger payloads are sent in parts. */
  sizeBytesMax: number = frameSizeBytesMax;
  /** Called at the end of a tick that has something to send. What it writes goes along. */
  beforeSend: (() => void) | undefined;
  readonly #runtime: Runtime;
  readonly #stream: ByteStream;
  /** Requests of these kinds arrive in the order in which they were written. */
  readonly #orderedKinds: readonly number[];
  readonly #endSoon = (): void => this.#endTurn();
  /** See {@link atTurnEnd}. */
  #atTurnEnd: (() => void)[] = [];
  #slab = noSlab;
  /** The part of the slab that was written since the last flush: [#from, #to). */
  #from = 0;
  #to = 0;
  /** Filled before the slab's part, in order. */
  #filled: Buffer[] = [];
  #batchBytes = 0;
  /** With so many bytes the batch goes out before the turn ends. */
  #earlyBytes = earlySizeBytes;
  /** In the order in which they go out. */
  #large: Large[] = [];
  #largeBytes = 0;
  /** How many of them are requests of ordered kinds. */
  #orderedLarge = 0;
  /** Parts may go on: so only what could hold them up is asked to call it. */
  readonly #written = (): void => {
    // The next parts go out in a turn of their own.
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

  /** Writes to the stream so far. One costs far more than a frame in it. */
  get messages(): number {
    return this.#messages;
  }

  /** Bytes that were written and have not yet been handed to the network. */
  get queuedBytes(): number {
    return this.#largeBytes + this.#batchBytes + this.#stream.queuedBytes;
  }

  /**
   * Whether a payload of that size may be written while at most `queuedBytesMax` are to wait. Large ones wait for large ones only, so one
   * alone always may.
   */
  hasRoom(sizeBytes: number, queuedBytesMax: number): boolean {
    if (sizeBytes > partSizeBytes) {
      return this.#largeBytes === 0 || this.#largeBytes + sizeBytes <= queuedBytesMax;
    }
    return this.#batchBytes + this.#stream.queuedBytes + sizeBytes <= queuedBytesMax;
  }

  /** Whether this turn's batch has begun. */
  get batching(): boolean {
    return this.#scheduled;
  }

  /** How many batches are over. */
  get batches(): number {
    return this.#batches;
  }

  /**
   * `payload` has at most {@link payloadSizeBytesMax} bytes, and may be reused when this returns. If it `stays` as it is, it is copied only if it is
   * short.
   */
  write(type: FrameType, kind: number, callId: number, payload: Uint8Array, stays = false): void {
    if (this.#closed) return;
    this.#framesWritten++;
    this.#schedule();
    if (payload.length > partSizeBytes || (this.#large.length > 0 && this.#mustQueue(type, kind, callId))) {
      const isKept = stays && payload.length > partSizeBytes;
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
      if (stays) this.#filled.push(headerOf(type, kind, callId, payload.length), bufferOver(payload));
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
   * Calls `fn` once at the end of this turn, before its batch is flushed: what `fn` writes goes out in the same write. It is
   * called when the writer has been closed meanwhile, too.
   */
  atTurnEnd(fn: () => void): void {
    this.#atTurnEnd.push(fn);
    this.#schedule();
  }

  /** Hands the small frames of this turn to the stream now. */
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

  /** As {@link flush}, but the turn goes on. */
  sendNow(): void {
    if (this.#closed) return;
    // A large payload counts as handed over from here on: nobody may take it for unsent.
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

  /** Hands everything to the stream, however much that is: nothing more is written. */
  finish(): void {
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
    const untilBytes = this.#bytes + turnSizeBytesMax;
    while (this.#large.length > 0 && !this.#closed && this.#bytes < untilBytes) {
      if (this.#stream.queuedBytes >= aheadSizeBytesMax) return;
      this.#sendPart();
    }
  }

  #sendPart(): void {
    const large = this.#large[0]!;
    const { type, kind, callId, payload, sentBytes } = large;
    const parts: Buffer[] = [];
    const isWhole = frameSizeBytes(payload.length) <= this.sizeBytesMax;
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
    this.#stream.write(parts, this.#written);
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#runtime.soon(this.#endSoon);
  }

  #endTurn(): void {
    // What is written now goes out at once in any case.
    this.#earlyBytes = Number.POSITIVE_INFINITY;
    if (this.#atTurnEnd.length > 0) {
      const fns = this.#atTurnEnd;
      this.#atTurnEnd = [];
      for (const fn of fns) fn();
    }
    if (this.#batchBytes > 0) this.beforeSend?.();
    this.flush();
    this.#sendParts();
  }

  /** Drops what has not been flushed; it is never sent. */
  close(): void {
    this.#closed = true;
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
