/** The sender's side of `flow-control.ts`, for either the requests or the replies of one connection. */
import { mediumBytesMax } from "../../net/admission.ts";
import { FrameType } from "./frames.ts";

/** Smaller payloads are never held. */
export const offeredBytesMin: number = 32 * 1024;
/** This much may be sent without an offer after each grant, so that only one payload per megabyte waits a round trip. */
const creditBytes = 1024 * 1024;
/** See {@link Offers.hasRoom}. */
const aheadBytesMax = 4 * 1024 * 1024;

type Send = (
  type: FrameType,
  kind: number,
  callId: number,
  payload: Uint8Array,
  isImmutable: boolean,
) => void;

interface HeldFrame {
  type: FrameType;
  readonly kind: number;
  readonly payload: Uint8Array;
  caller?: Caller;
}

/** See `CallHandler`. */
interface Caller {
  replacement?(): Uint8Array | undefined;
}

export class Offers {
  heldBytes = 0;
  #mediumBytes = 0;
  #creditBytes = creditBytes;
  /** By call id, in order. The first of each call has been offered. */
  readonly #held = new Map<number, HeldFrame[]>();
  readonly #noticeKind: number;
  readonly #applies: (kind: number) => boolean;
  readonly #send: Send;

  constructor(noticeKind: number, applies: (kind: number) => boolean, send: Send) {
    this.#noticeKind = noticeKind;
    this.#applies = applies;
    this.#send = send;
  }

  /** Whether to produce a payload of this size now. Medium ones don't wait for large ones. */
  hasRoom(sizeBytes: number): boolean {
    if (sizeBytes < offeredBytesMin || this.heldBytes === 0) return true;
    return sizeBytes <= mediumBytesMax && this.#mediumBytes < aheadBytesMax;
  }

  /** Whether flow control applies to such a payload. */
  covers(kind: number, sizeBytes: number): boolean {
    return sizeBytes >= offeredBytesMin && this.#applies(kind);
  }

  /** Sends the frame, now or once it is granted. */
  write(type: FrameType, kind: number, callId: number, payload: Uint8Array, isImmutable: boolean): void {
    const earlier = this.heldBytes === 0 ? undefined : this.#held.get(callId);
    if (this.#needsGrant(kind, payload.length) || (earlier !== undefined && type === FrameType.refusal)) {
      this.#hold(callId, { type, kind, payload: isImmutable ? payload : Buffer.from(payload) });
    } else if (earlier !== undefined && type === FrameType.reply) {
      // The parts of an answer have no order, so a small last one swaps roles with one that is held.
      earlier.at(-1)!.type = FrameType.reply;
      this.#send(FrameType.partial, kind, callId, payload, isImmutable);
    } else this.#send(type, kind, callId, payload, isImmutable);
  }

  /** Lets the caller replace the request that it has just written, if that is held. */
  calledBy(callId: number, caller: Caller): void {
    const frame = this.heldBytes === 0 ? undefined : this.#held.get(callId)?.[0];
    if (frame !== undefined) frame.caller = caller;
  }

  granted(callId: number): void {
    const frames = this.#held.get(callId);
    if (frames === undefined) return;
    const { type, kind, payload, caller } = frames.shift()!;
    this.#count(payload, -1);
    this.#send(type, kind, callId, caller?.replacement?.() ?? payload, true);
    if (frames.length > 0) this.#offer(callId, frames[0]!);
    else this.#held.delete(callId);
    // Credit with every grant would multiply what the receiver has agreed to.
    if (this.#mediumBytes === 0) this.#creditBytes = creditBytes;
  }

  /** Sends everything without a grant, because the connection is about to close. */
  finish(): void {
    for (const [callId, frames] of this.#held)
      for (const { type, kind, payload, caller } of frames)
        this.#send(type, kind, callId, caller?.replacement?.() ?? payload, true);
    this.clear();
  }

  clear(): void {
    this.#held.clear();
    this.heldBytes = 0;
    this.#mediumBytes = 0;
  }

  #needsGrant(kind: number, sizeBytes: number): boolean {
    if (!this.covers(kind, sizeBytes)) return false;
    if (sizeBytes > this.#creditBytes) return true;
    this.#creditBytes -= sizeBytes;
    return false;
  }

  #hold(callId: number, frame: HeldFrame): void {
    const frames = this.#held.get(callId) ?? [];
    this.#held.set(callId, frames);
    this.#count(frame.payload, 1);
    if (frames.push(frame) === 1) this.#offer(callId, frame);
  }

  #offer(callId: number, { payload }: HeldFrame): void {
    const size = Buffer.allocUnsafe(4);
    size.writeUInt32BE(payload.length);
    this.#send(FrameType.notice, this.#noticeKind, callId, size, false);
  }

  #count({ length }: Uint8Array, sign: 1 | -1): void {
    this.heldBytes += sign * length;
    if (length <= mediumBytesMax) this.#mediumBytes += sign * length;
  }
}
