/** An in-process transport. It provides the guarantees that `Peers` may rely on, and none that are specific to TCP. */

import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import { formatAddress } from "../net/addresses.ts";
import type { ByteStream, Listener, StreamHandlers, Transport } from "./transport.ts";

class MemoryStream implements ByteStream {
  readonly remote: string;
  readonly #runtime: Runtime;
  handlers: StreamHandlers | undefined;
  other: MemoryStream | undefined;
  queuedBytes = 0;
  #ending = false;
  #over = false;

  constructor(runtime: Runtime, remote: string) {
    this.#runtime = runtime;
    this.remote = remote;
  }

  write(parts: readonly Buffer[], written?: () => void): void {
    if (this.#ending || this.#over) return;
    const sizeBytes = parts.reduce((sum, { length }) => sum + length, 0);
    this.queuedBytes += sizeBytes;
    this.#runtime.soon(() => {
      this.queuedBytes -= sizeBytes;
      if (this.#over) return;
      // Read the buffers late, as TCP may, to expose callers that reuse them before the write has completed.
      this.other?.receive(Buffer.concat(parts));
      written?.();
    });
  }

  receive(bytes: Buffer): void {
    if (!this.#over) this.handlers?.data(bytes);
  }

  /** A paused stream may still deliver data that it has already read, which in memory is all of it. */
  pause(): void {}

  resume(): void {}

  end(): void {
    if (this.#ending) return;
    this.#ending = true;
    this.#runtime.soon(() => {
      this.finish(false);
      this.#runtime.soon(() => this.other?.end());
    });
  }

  destroy(): void {
    this.finish(false);
    this.#runtime.soon(() => this.other?.finish(false, new Error("reset")));
  }

  finish(refused: boolean, error?: Error): void {
    if (this.#over) return;
    this.#over = true;
    this.#runtime.soon(() => this.handlers?.close({ refused, error }));
  }
}

export class MemoryTransport implements Transport {
  readonly #runtime: Runtime;
  readonly #listeners = new Map<string, (stream: ByteStream) => StreamHandlers>();
  #nextPort = 1;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  async listen(
    host: string,
    port: number,
    accept: (stream: ByteStream) => StreamHandlers,
  ): Promise<Listener> {
    const actual = port === 0 ? this.#nextPort++ : port;
    const key = formatAddress({ host, port: actual });
    if (this.#listeners.has(key)) throw new RingcacheError("PORT_UNUSABLE", `can't listen on ${key}`);
    this.#listeners.set(key, accept);
    return { host, port: actual, close: async () => void this.#listeners.delete(key) };
  }

  connect(host: string, port: number, handlers: StreamHandlers): ByteStream {
    const near = new MemoryStream(this.#runtime, formatAddress({ host, port }));
    near.handlers = handlers;
    this.#runtime.soon(() => {
      const accept = this.#listeners.get(near.remote);
      if (accept === undefined) {
        near.finish(true);
        return;
      }
      const far = new MemoryStream(this.#runtime, "memory");
      near.other = far;
      far.other = near;
      far.handlers = accept(far);
      handlers.open?.();
    });
    return near;
  }
}
