/**
 * A client that closes without reading its replies resets the connection. This class presents a reset as a half-close:
 * what Node has read is still delivered, replies are discarded, and `close` follows only once the server has ended its
 * side too. What is still in the kernel is lost, which is why connections read ahead.
 */

import type { Socket } from "node:net";
import { ChunkedOutput, type Written } from "./chunked-output.ts";
import type { ClientSocket } from "./client-socket.ts";

export class ResetTolerantSocket implements ClientSocket {
  readonly encrypted: boolean;
  readonly #socket: Socket;
  readonly #output: ChunkedOutput;
  readonly #listeners = {
    data: [] as ((chunk: Buffer) => void)[],
    end: [] as (() => void)[],
    close: [] as (() => void)[],
  };
  #isEndedByServer = false;
  #isDisconnected = false;
  #isClosed = false;

  constructor(socket: Socket) {
    this.#socket = socket;
    this.#output = new ChunkedOutput(socket);
    this.encrypted = "encrypted" in socket;
    socket.on("data", (chunk: Buffer) => this.#deliver(chunk));
    socket.on("end", () => this.#endInput());
    // "close" follows.
    socket.on("error", () => {});
    socket.on("close", () => this.#disconnected());
  }

  get hasLeft(): boolean {
    return this.#socket.destroyed;
  }

  get bytesRead(): number {
    return this.#socket.bytesRead;
  }

  get bytesWritten(): number {
    return this.#socket.bytesWritten + this.#output.queuedBytes;
  }

  get writableLength(): number {
    return this.#isDisconnected ? 0 : this.#socket.writableLength + this.#output.queuedBytes;
  }

  get remoteAddress(): string | undefined {
    return this.#socket.remoteAddress;
  }

  get remotePort(): number | undefined {
    return this.#socket.remotePort;
  }

  get localAddress(): string | undefined {
    return this.#socket.localAddress;
  }

  get localPort(): number | undefined {
    return this.#socket.localPort;
  }

  on(name: "data" | "end" | "close", listener: (chunk: Buffer) => void): void {
    this.#listeners[name].push(listener as () => void);
  }

  isPaused(): boolean {
    return this.#socket.isPaused();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  write(bytes: Uint8Array, written?: Written): void {
    if (!this.hasLeft) this.#output.write(bytes, written);
    else if (written !== undefined) queueMicrotask(written);
  }

  cork(): void {
    this.#socket.cork();
  }

  uncork(): void {
    this.#socket.uncork();
  }

  end(): void {
    this.#isEndedByServer = true;
    if (this.hasLeft) this.destroy();
    else this.#output.end();
  }

  /** Presents a half-close now. Requests that have been delivered are still answered, and later input is discarded. */
  cutInput(): void {
    this.#listeners.data = [];
    this.#endInput();
  }

  destroy(): void {
    this.#isEndedByServer = true;
    if (this.#isDisconnected) queueMicrotask(() => this.#close());
    else this.#socket.destroy();
  }

  #disconnected(): void {
    this.#isDisconnected = true;
    if (this.#isEndedByServer) {
      this.#close();
      return;
    }
    // A paused stream still holds what it read ahead.
    const socket = this.#socket.removeAllListeners("data");
    for (let chunk = socket.read(); chunk !== null; chunk = socket.read()) this.#deliver(chunk as Buffer);
    this.#endInput();
  }

  #deliver(chunk: Buffer): void {
    for (const listener of this.#listeners.data) listener(chunk);
  }

  #endInput(): void {
    for (const listener of this.#listeners.end) listener();
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const listener of this.#listeners.close) listener();
  }
}
