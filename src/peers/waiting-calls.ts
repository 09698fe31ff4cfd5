/** A FIFO queue of calls that are waiting for their link to open. */
import { partSizeBytes } from "./framing/frames.ts";

export interface QueuedCall {
  readonly callId: number;
  readonly kind: number;
  readonly payload: Buffer;
}

export class WaitingCalls {
  #calls: QueuedCall[] = [];
  #bytes = 0;
  /** The part of `#bytes` that belongs to payloads larger than `partSizeBytes`. */
  #largeBytes = 0;

  get size(): number {
    return this.#calls.length;
  }

  /** Total size of the queued payloads. */
  get bytes(): number {
    return this.#bytes;
  }

  /** As {@link FrameWriter.hasRoom}. */
  hasRoom(sizeBytes: number, bytesMax: number): boolean {
    if (sizeBytes > partSizeBytes) return this.#largeBytes === 0 || this.#largeBytes + sizeBytes <= bytesMax;
    return this.#bytes - this.#largeBytes + sizeBytes <= bytesMax;
  }

  /** Copies the payload. */
  add(callId: number, kind: number, payload: Uint8Array): void {
    this.#calls.push({ callId, kind, payload: Buffer.from(payload) });
    this.#count(payload);
  }

  /** Drops the calls that have ended meanwhile. */
  keep(waits: (callId: number) => boolean): void {
    this.#calls = this.#calls.filter(({ callId }) => waits(callId));
    this.#bytes = 0;
    this.#largeBytes = 0;
    for (const { payload } of this.#calls) this.#count(payload);
  }

  takeAll(): QueuedCall[] {
    const calls = this.#calls;
    this.#calls = [];
    this.#bytes = 0;
    this.#largeBytes = 0;
    return calls;
  }

  #count({ length }: Uint8Array): void {
    this.#bytes += length;
    if (length > partSizeBytes) this.#largeBytes += length;
  }
}
