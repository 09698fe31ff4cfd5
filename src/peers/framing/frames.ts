/**
 * The frame format of peer links:
 *
 *     u32 length of what follows | u8 type | u8 kind | u32 call id | payload
 *
 * Numbers are big-endian. A request's kind selects its handler, and a reply carries its request's call id. A
 * large payload is split into parts so that it doesn't block small frames: a `large` frame announces it (u8
 * type, u32 payload size), and `part` frames carry the data. A stream carries one large payload at a time.
 */

import { RingcacheError } from "../../base/errors.ts";
import { freeBuffer } from "../../base/free-buffer.ts";
import { transitBuffer } from "../../base/transit-buffer.ts";

export const FrameType = {
  hello: 1,
  welcome: 2,
  proof: 3,
  request: 4,
  reply: 5,
  /** In place of a reply: u8 {@link Refusal}. */
  refusal: 6,
  large: 7,
  part: 8,
  /** A reply that is followed by more replies to the same call. */
  partial: 9,
  /** A request that gets no reply. */
  notice: 10,
} as const;
export type FrameType = (typeof FrameType)[keyof typeof FrameType];

export function isAnswer(type: FrameType): boolean {
  return type === FrameType.reply || type === FrameType.partial || type === FrameType.refusal;
}

/** Why a request gets no reply. */
export const Refusal = {
  /** The request was executed, but the send queue to the caller is full. The caller may retry. */
  noRoom: 1,
  /** The request was executed, but its reply exceeds the size limit. */
  tooLarge: 2,
  /** The request was not executed, because this release doesn't support its kind or format. */
  unknown: 3,
} as const;

/** The error for a request that `node` doesn't support because it runs an older release. */
export function unknownRequest(node: string): RingcacheError {
  return new RingcacheError("METHOD_UNKNOWN", `${node} runs a release that doesn't support this request`);
}

/** The error for a request that is too large to send; undefined for any other. */
export function oversizeError(sizeBytes: number): RingcacheError | undefined {
  if (sizeBytes <= payloadSizeBytesMax) return undefined;
  const message = `a request of ${sizeBytes} bytes; at most ${payloadSizeBytesMax} can be sent`;
  return new RingcacheError("VALUE_TOO_LARGE", message);
}

const prefixBytes = 4;
const headerBytes = 10;
const announcementBytes = 5;
const mib = 1024 * 1024;

/** Limit on a request or reply: the 64 MiB that an atomic operation may read or write, plus encoding overhead. */
export const payloadSizeBytesMax: number = 65 * mib;
/** Larger payloads travel in parts of this size. */
export const partSizeBytes: number = 128 * 1024;
/** A whole frame, its length prefix included. */
export const frameSizeBytesMax: number = headerBytes + partSizeBytes;
/** Limit on a whole frame until the peer has authenticated. */
export const handshakeFrameSizeBytesMax: number = 4 * 1024;

export interface FrameHandler {
  /** `payload` is a view into the bytes received, or all parts of a large one put together. */
  frame(type: FrameType, kind: number, callId: number, payload: Buffer): void;
}

function readU32(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
}

/** Returns where the payload begins. */
export function writeHeader(
  bytes: Uint8Array,
  at: number,
  type: FrameType,
  kind: number,
  callId: number,
  payloadBytes: number,
): number {
  const length = headerBytes - prefixBytes + payloadBytes;
  bytes[at] = length >>> 24;
  bytes[at + 1] = length >>> 16;
  bytes[at + 2] = length >>> 8;
  bytes[at + 3] = length;
  bytes[at + 4] = type;
  bytes[at + 5] = kind;
  bytes[at + 6] = callId >>> 24;
  bytes[at + 7] = callId >>> 16;
  bytes[at + 8] = callId >>> 8;
  bytes[at + 9] = callId;
  return at + headerBytes;
}

export function frameSizeBytes(payloadBytes: number): number {
  return headerBytes + payloadBytes;
}

/** Encodes one frame into a new buffer. */
export function encodeFrame(type: FrameType, kind: number, callId: number, payload: Uint8Array): Buffer {
  // Not from the shared pool: a large frame must not pin it, and a small one is rarely made this way.
  const bytes = Buffer.allocUnsafeSlow(headerBytes + payload.length);
  bytes.set(payload, writeHeader(bytes, 0, type, kind, callId, payload.length));
  return bytes;
}

/** The frame that comes before the parts of a large payload. */
export function encodeAnnouncement(type: FrameType, kind: number, callId: number, size: number): Buffer {
  const payload = Buffer.alloc(announcementBytes);
  payload[0] = type;
  payload.writeUInt32BE(size, 1);
  return encodeFrame(FrameType.large, kind, callId, payload);
}

const never = (_type: FrameType): boolean => false;

/** A payload of which parts are still to come. */
interface Large {
  readonly type: FrameType;
  readonly kind: number;
  readonly callId: number;
  readonly payload: Buffer;
  have: number;
}

/**
 * Cuts chunks, split anywhere, into frames. Frames that lie whole in a chunk are handed on as views of it; one that
 * spans chunks is collected in a buffer of exactly its size. So each byte is copied at most once, and no more than one frame and
 * one large payload are held.
 */
export class FrameDecoder {
  readonly #handler: FrameHandler;
  readonly #transientKinds: readonly number[];
  #sizeBytesMax: number;
  #stopped = false;
  /** A reusable buffer for assembling requests of `transientKinds`. */
  #spare: Buffer = Buffer.alloc(0);
  /** The header of a frame that spans chunks. */
  readonly #header = Buffer.alloc(headerBytes);
  /** The buffer for a frame that spans chunks, allocated once its size is known. */
  #partial: Buffer | undefined;
  /** Bytes received so far of the frame that spans chunks. */
  #have = 0;
  #large: Large | undefined;
  /** Bytes of the current part that are still to come. */
  #partBytes = 0;
  /** The type of the frame that the current iteration of {@link push} completed, if any. */
  #delivered: FrameType | undefined;

  /**
   * `transientKinds` are the request kinds whose payload isn't used after the handler returns, so their buffer
   * can be reused or freed.
   */
  constructor(
    handler: FrameHandler,
    sizeBytesMax: number = frameSizeBytesMax,
    transientKinds: readonly number[] = [],
  ) {
    this.#handler = handler;
    this.#transientKinds = transientKinds;
    this.#sizeBytesMax = sizeBytesMax;
  }

  /** Memory held for an incomplete frame and an incomplete large payload. */
  get heldBytes(): number {
    return (this.#partial?.length ?? 0) + (this.#large?.payload.length ?? 0);
  }

  /** Applies from the next frame on. */
  set sizeBytesMax(sizeBytesMax: number) {
    this.#sizeBytesMax = sizeBytesMax;
  }

  /** Stops delivering frames, including the rest of the chunk being decoded. */
  stop(): void {
    this.#stopped = true;
    this.#partial = undefined;
    this.#large = undefined;
    this.#have = 0;
  }

  /**
   * Decodes a chunk and returns the number of bytes consumed. Returns early if `shouldYield` is true after a
   * frame. Throws FRAME_INVALID, and stops permanently, if a frame is too large, too short, unexpected or of
   * an unknown type.
   */
  push(chunk: Buffer, shouldYield: (type: FrameType) => boolean = never): number {
    const end = chunk.length;
    for (let at = 0; at < end && !this.#stopped;) {
      if (this.#partBytes > 0) at = this.#fill(chunk, at);
      else if (this.#have > 0 || end - at < headerBytes) at = this.#collect(chunk, at);
      else {
        const next = at + this.#frameBytes(readU32(chunk, at));
        if (this.#typeOf(chunk[at + 4]!) === FrameType.part) {
          this.#beginPart(next - at);
          at += headerBytes;
        } else if (next > end) at = this.#collect(chunk, at);
        else {
          this.#deliver(chunk, at, next);
          at = next;
        }
      }
      const delivered = this.#delivered;
      this.#delivered = undefined;
      if (delivered !== undefined && shouldYield(delivered)) return at;
    }
    return end;
  }

  /** Adds to the frame that spans chunks, and delivers it once it is whole. Returns where in `chunk` it stopped. */
  #collect(chunk: Buffer, from: number): number {
    let at = from;
    const header = this.#header;
    while (this.#have < headerBytes) {
      if (at === chunk.length) return at;
      header[this.#have++] = chunk[at++]!;
      // Validate the length and type as soon as they arrive, before buffering any more.
      if (this.#have === prefixBytes) this.#frameBytes(readU32(header, 0));
      if (this.#have === prefixBytes + 1) this.#typeOf(header[prefixBytes]!);
    }
    if (this.#partial === undefined) {
      const size = prefixBytes + readU32(header, 0);
      if (header[prefixBytes] === FrameType.part) {
        this.#have = 0;
        this.#beginPart(size);
        return at;
      }
      this.#partial = this.#bufferOf(size);
      this.#partial.set(header);
    }
    const frame = this.#partial;
    const taken = Math.min(frame.length - this.#have, chunk.length - at);
    chunk.copy(frame, this.#have, at, at + taken);
    this.#have += taken;
    if (this.#have === frame.length) {
      this.#partial = undefined;
      this.#have = 0;
      this.#deliver(frame, 0, frame.length);
    }
    return at + taken;
  }

  /** Returns a buffer for the frame whose header is in `#header`. */
  #bufferOf(size: number): Buffer {
    const isTransient =
      this.#header[4] === FrameType.request && this.#transientKinds.includes(this.#header[5]!);
    if (!isTransient || size > frameSizeBytesMax) return Buffer.allocUnsafe(size);
    if (this.#spare.length < size) this.#spare = Buffer.allocUnsafeSlow(size);
    return this.#spare.subarray(0, size);
  }

  #deliver(bytes: Buffer, at: number, end: number): void {
    const type = bytes[at + 4] as FrameType;
    const kind = bytes[at + 5]!;
    const callId = readU32(bytes, at + 6);
    const payload = bytes.subarray(at + headerBytes, end);
    if (type === FrameType.large) this.#announced(kind, callId, payload);
    else this.#emit(type, kind, callId, payload);
  }

  #emit(type: FrameType, kind: number, callId: number, payload: Buffer): void {
    this.#handler.frame(type, kind, callId, payload);
    this.#delivered = type;
  }

  #announced(kind: number, callId: number, payload: Buffer): void {
    const type = payload[0];
    const size = payload.length === announcementBytes ? readU32(payload, 1) : 0;
    const isKnown = type === FrameType.request || type === FrameType.reply || type === FrameType.partial;
    // Unauthenticated peers may not announce large payloads. All bounds are checked before memory is
    // allocated.
    const sizeBytesMax = this.#sizeBytesMax < frameSizeBytesMax ? 0 : payloadSizeBytesMax;
    if (this.#large !== undefined || !isKnown || size === 0 || size > sizeBytesMax) {
      this.#refuse(`a payload of ${size} bytes is unexpected or too large`);
    }
    this.#large = { type: type as FrameType, kind, callId, payload: transitBuffer(size), have: 0 };
  }

  #beginPart(frameBytes: number): void {
    this.#partBytes = frameBytes - headerBytes;
    const left = this.#large === undefined ? 0 : this.#large.payload.length - this.#large.have;
    if (this.#partBytes === 0 || this.#partBytes > left) {
      this.#refuse(`received a part of ${this.#partBytes} bytes with ${left} remaining`);
    }
  }

  #fill(chunk: Buffer, at: number): number {
    const large = this.#large!;
    const taken = Math.min(this.#partBytes, chunk.length - at);
    chunk.copy(large.payload, large.have, at, at + taken);
    large.have += taken;
    this.#partBytes -= taken;
    if (large.have === large.payload.length) {
      this.#large = undefined;
      this.#emit(large.type, large.kind, large.callId, large.payload);
      if (large.type === FrameType.request && this.#transientKinds.includes(large.kind))
        freeBuffer(large.payload);
    }
    return at + taken;
  }

  #frameBytes(length: number): number {
    const size = prefixBytes + length;
    if (size < headerBytes || size > this.#sizeBytesMax) {
      this.#refuse(`a frame of ${size} bytes; ${headerBytes} to ${this.#sizeBytesMax} are allowed`);
    }
    return size;
  }

  #typeOf(type: number): FrameType {
    if (type < FrameType.hello || type > FrameType.notice) this.#refuse(`unknown frame type ${type}`);
    return type as FrameType;
  }

  #refuse(why: string): never {
    this.stop();
    throw new RingcacheError("FRAME_INVALID", why);
  }
}
