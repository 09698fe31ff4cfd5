/** Byte streams over TCP. */
import { connect, createServer, type OnReadOpts, type Socket } from "node:net";
import { isAggregateError, isError } from "../base/errors.ts";
import { microtask } from "../base/runtime.ts";
import { formatAddress, formatEnd } from "../net/addresses.ts";
import { listenOn } from "../net/listening.ts";
import type { ByteStream, CloseReason, Listener, StreamHandlers, Transport } from "./transport.ts";

/** Idle time before the kernel sends TCP keepalive probes. */
const keepAliveInitialDelay = 5_000;
export const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay } as const;

function codeOf(error: unknown): string {
  return isError(error) && "code" in error ? String(error.code) : "";
}

function isRefusal(error: Error | undefined): boolean {
  // A host name with several addresses fails with all their errors; one that wasn't refused proves nothing.
  if (isAggregateError(error)) {
    return error.errors.length > 0 && error.errors.every((each) => codeOf(each) === "ECONNREFUSED");
  }
  return codeOf(error) === "ECONNREFUSED";
}

/** Consecutive reads share a slab of this size. A retained view of one read keeps the whole slab in memory. */
const slabSizeBytes = 64 * 1024;
/** A new slab is allocated when less than this remains. */
const readSizeBytesMin = 16 * 1024;

/** Avoids allocating a 64 KiB buffer per read. Node supports `onread` only for outbound connections. */
class Slab implements OnReadOpts {
  readonly #received: (bytes: Buffer) => void;
  #free: Buffer = Buffer.allocUnsafeSlow(slabSizeBytes);

  constructor(received: (bytes: Buffer) => void) {
    this.#received = received;
  }

  readonly buffer = (): Buffer => this.#free;

  readonly callback = (count: number): boolean => {
    const free = this.#free;
    const isSpent = free.length - count < readSizeBytesMin;
    this.#free = isSpent ? Buffer.allocUnsafeSlow(slabSizeBytes) : free.subarray(count);
    this.#received(free.subarray(0, count));
    return true;
  };
}

export class TcpStream implements ByteStream {
  /** The TCP connection. */
  readonly #wire: Socket;
  /** The socket to write to: the TCP connection itself, or TLS on top of it. */
  #socket: Socket;
  readonly remote: string;

  constructor(socket: Socket, remote: string) {
    this.#wire = socket;
    this.#socket = socket;
    this.remote = remote;
  }

  protected writeTo(socket: Socket): void {
    this.#socket = socket;
  }

  get queuedBytes(): number {
    return this.#socket.writableLength;
  }

  write(parts: readonly Buffer[], written?: () => void): void {
    const socket = this.#socket;
    if (!socket.writable) return;
    const last = parts.length - 1;
    if (last > 0) socket.cork();
    for (let i = 0; i < last; i++) socket.write(parts[i]!);
    if (written === undefined) socket.write(parts[last]!);
    else {
      socket.write(parts[last]!, (error) => {
        if (!error) written();
      });
    }
    if (last > 0) socket.uncork();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    this.#socket.end();
  }

  destroy(): void {
    // Only an established connection can be reset. One that was ended closes normally, so that the kernel
    // still delivers data that a slow peer hasn't read yet.
    const isOpen = this.#wire.readyState === "open" && !this.#socket.writableEnded;
    if (isOpen) this.#wire.resetAndDestroy();
    else this.#wire.destroy();
  }
}

const noBytes = Buffer.alloc(0);

/** Observes a stream's sockets and reports to its handlers how it closed. */
export class CloseTracker {
  readonly #handlers: StreamHandlers;
  readonly #explained: (error: Error) => Error;
  #error: Error | undefined;
  /** The TCP connection, which is the first socket passed to {@link follow}. */
  #wire: Socket | undefined;
  #last: Socket | undefined;

  /** `explained` translates a socket error before it is reported. */
  constructor(handlers: StreamHandlers, explained = (error: Error): Error => error) {
    this.#handlers = handlers;
    this.#explained = explained;
  }

  /** The stream closes when the last socket passed here does. Earlier sockets only contribute errors. */
  follow(socket: Socket): void {
    this.#wire ??= socket;
    this.#last = socket;
    socket.on("end", () => {
      // If data and a reset arrive within one poll, libuv reports the data and then a normal end, which would count as
      // evidence of a crash. An empty write sends nothing, but fails on a reset connection.
      if (!socket.writable) return;
      const probe = (): void => {
        if (this.#wire!.writable) this.#wire!.write(noBytes);
      };
      // A pending write is no substitute: TLS reports success one tick after the kernel has accepted the
      // data.
      if (socket.writableLength === 0) probe();
      else socket.write(noBytes, probe);
    });
    socket.on("error", (error: Error) => {
      this.#error ??= this.#explained(error);
    });
    socket.on("close", () => {
      if (socket !== this.#last) return;
      this.#handlers.close({ refused: isRefusal(this.#error), error: this.#error });
    });
  }
}

/** Stands for a stream that could not even be tried, such as one to port 70000. */
export function failedStream(remote: string, handlers: StreamHandlers, error: Error): ByteStream {
  const reason: CloseReason = { refused: false, error };
  microtask(() => handlers.close(reason));
  return { remote, queuedBytes: 0, write() {}, pause() {}, resume() {}, end() {}, destroy() {} };
}

function transportOf(keepsProcessAlive: boolean): Transport {
  const opened = <T extends { unref(): T }>(handle: T): T => (keepsProcessAlive ? handle : handle.unref());
  return {
    async listen(host, port, accept): Promise<Listener> {
      const server = createServer(socketOptions, (socket) => {
        const handlers = accept(
          new TcpStream(opened(socket), formatEnd(socket.remoteAddress, socket.remotePort)),
        );
        socket.on("data", (bytes: Buffer) => handlers.data(bytes));
        new CloseTracker(handlers).follow(socket);
      });
      const actualPort = await listenOn(server, "The peer port", host, port);
      // A failed accept, for example for lack of file descriptors, affects only one connection. Keep listening.
      opened(server).on("error", () => {});
      return {
        host,
        port: actualPort,
        // Don't wait for the callback of `close`, which runs only after every connection has closed.
        close: async () => void server.close(),
      };
    },

    connect(host, port, handlers): ByteStream {
      const remote = formatAddress({ host, port });
      try {
        const onread = new Slab((bytes) => handlers.data(bytes));
        const socket = opened(connect({ host, port, ...socketOptions, onread }));
        socket.once("connect", () => handlers.open?.());
        new CloseTracker(handlers).follow(socket);
        return new TcpStream(socket, remote);
      } catch (error) {
        return failedStream(remote, handlers, isError(error) ? error : new Error(String(error)));
      }
    },
  };
}

export const tcpTransport: Transport = transportOf(true);
/** Its sockets don't keep the process alive. */
export const unreferencedTcpTransport: Transport = transportOf(false);
