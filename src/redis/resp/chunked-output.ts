/**
 * Passes large output to a socket one chunk at a time. Node reports nothing until a write is complete, so a client that is
 * reading a large reply would otherwise look like one that has stopped.
 */
import type { Socket } from "node:net";

const chunkBytes = 512 * 1024;

export type Written = (error?: Error | null) => void;

export class ChunkedOutput {
  /** Bytes that the socket has not been given yet. */
  queuedBytes = 0;
  readonly #socket: Socket;
  #queue: { bytes: Uint8Array; readonly written: Written | undefined }[] = [];
  #isEnding = false;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  write(bytes: Uint8Array, written?: Written): void {
    if (this.#queue.length === 0 && this.#socket.writableLength + bytes.length <= 2 * chunkBytes) {
      this.#socket.write(bytes, written);
      return;
    }
    this.queuedBytes += bytes.length;
    if (this.#queue.push({ bytes, written }) === 1) this.#afterWrites();
  }

  /** Ends the socket after the queued output. */
  end(): void {
    this.#isEnding = true;
    if (this.#queue.length === 0) this.#socket.end();
  }

  #afterWrites(): void {
    this.#socket.write(new Uint8Array(0), (error) => {
      if (error) this.#discard(error);
      else this.#sendChunk();
    });
  }

  #sendChunk(): void {
    const socket = this.#socket;
    socket.cork();
    let count = 0;
    for (let leftBytes = chunkBytes; leftBytes > 0 && count < this.#queue.length;) {
      const next = this.#queue[count]!;
      const part = next.bytes.subarray(0, leftBytes);
      next.bytes = next.bytes.subarray(part.length);
      leftBytes -= part.length;
      this.queuedBytes -= part.length;
      if (next.bytes.length === 0) count++;
      socket.write(part, next.bytes.length === 0 ? next.written : undefined);
    }
    this.#queue.splice(0, count);
    if (this.#queue.length > 0) this.#afterWrites();
    socket.uncork();
    if (this.#isEnding) this.end();
  }

  #discard(error: Error): void {
    const queue = this.#queue;
    this.#queue = [];
    this.queuedBytes = 0;
    for (const { written } of queue) written?.(error);
  }
}
