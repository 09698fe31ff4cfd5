/**
 * The parts of `net.Server` and `net.Socket` that the Redis server uses, implemented on the simulated
 * network.
 */
import type { AddressInfo, ListenOptions } from "node:net";
import type { PortServer } from "../../../src/net/listening.ts";
import type { ByteStream, Listener, StreamHandlers, Transport } from "../../../src/peers/transport.ts";
import type { ClientSocket, CreateServer } from "../../../src/redis/resp/client-socket.ts";

/** The size of the kernel's send buffer. Further bytes queue in the process. */
const kernelBytes = 16 * 1024;

export function simServer(transport: Transport): CreateServer {
  return (accept) => new SimServer(transport, accept);
}

class SimServer implements PortServer {
  readonly #transport: Transport;
  readonly #accept: (socket: ClientSocket) => void;
  readonly #sockets = new Set<SimSocket>();
  #listener: Listener | undefined;
  #onFailure: (error: Error) => void = () => {};
  #closed: (() => void) | undefined;

  constructor(transport: Transport, accept: (socket: ClientSocket) => void) {
    this.#transport = transport;
    this.#accept = accept;
  }

  listen({ host = "", port = 0 }: ListenOptions, listening: () => void): void {
    const accept = (stream: ByteStream): StreamHandlers => {
      const socket = new SimSocket(stream);
      this.#sockets.add(socket);
      socket.on("close", () => {
        this.#sockets.delete(socket);
        this.#notifyIfClosed();
      });
      this.#accept(socket);
      return socket;
    };
    this.#transport.listen(host, port, accept).then(
      (listener) => {
        this.#listener = listener;
        listening();
      },
      (error: Error) => this.#onFailure(error),
    );
  }

  address(): AddressInfo {
    return { address: this.#listener!.host, family: "IPv4", port: this.#listener!.port };
  }

  close(closed: () => void): void {
    this.#closed = closed;
    void this.#listener?.close();
    this.#notifyIfClosed();
  }

  on(): void {}

  once(_name: "error", listener: (error: Error) => void): void {
    this.#onFailure = listener;
  }

  off(): void {}

  #notifyIfClosed(): void {
    if (this.#sockets.size === 0) this.#closed?.();
  }
}

type Event = "data" | "end" | "close";

class SimSocket implements ClientSocket, StreamHandlers {
  bytesRead = 0;
  bytesWritten = 0;
  readonly #stream: ByteStream;
  readonly #onData: ((chunk: Buffer) => void)[] = [];
  readonly #onClose: (() => void)[] = [];
  #isPaused = false;
  /** Data received while paused. */
  #unread: Buffer[] = [];

  constructor(stream: ByteStream) {
    this.#stream = stream;
  }

  get writableLength(): number {
    return Math.max(this.#stream.queuedBytes - kernelBytes, 0);
  }

  on(name: Event, listener: (chunk: Buffer) => void): void {
    if (name === "data") this.#onData.push(listener);
    else if (name === "close") this.#onClose.push(listener as () => void);
  }

  isPaused(): boolean {
    return this.#isPaused;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    const unread = this.#unread;
    this.#unread = [];
    for (const chunk of unread) this.data(chunk);
  }

  write(bytes: Buffer, written?: (error?: Error | null) => void): void {
    this.bytesWritten += bytes.length;
    // The writer may reuse its buffer once `writableLength` is 0, so copy the bytes as the kernel would.
    const isTaken = this.#stream.queuedBytes + bytes.length <= kernelBytes;
    this.#stream.write([isTaken ? Buffer.from(bytes) : bytes], written && (() => written()));
  }

  cork(): void {}

  uncork(): void {}

  end(): void {
    this.#stream.end();
  }

  destroy(): void {
    this.#stream.destroy();
  }

  data(chunk: Buffer): void {
    if (this.#isPaused) {
      this.#unread.push(chunk);
      return;
    }
    this.bytesRead += chunk.length;
    for (const listener of this.#onData) listener(chunk);
  }

  close(): void {
    for (const listener of this.#onClose) listener();
  }
}
