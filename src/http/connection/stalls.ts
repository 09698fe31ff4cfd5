/**
 * Closes stalled connections. Node's socket timeout would arm two timers per request, whereas a periodic scan
 * of all connections adds no per-request cost.
 */
import type { Socket } from "node:net";
import type { Runtime, Timer } from "../../base/runtime.ts";

interface Progress {
  bytes: number;
  queuedBytes: number;
  sinceMs: number;
}

export class StallWatch {
  readonly #runtime: Runtime;
  readonly #inactivityMs: number;
  readonly #sockets: () => Iterable<Socket>;
  readonly #progress = new WeakMap<Socket, Progress>();
  #timer: Timer;

  /** Destroys any socket that has transferred no data for `inactivityMs`. Detection can take up to a quarter longer. */
  constructor(runtime: Runtime, inactivityMs: number, sockets: () => Iterable<Socket>) {
    this.#runtime = runtime;
    this.#inactivityMs = inactivityMs;
    this.#sockets = sockets;
    this.#timer = runtime.after(inactivityMs / 4, () => this.#scan());
  }

  stop(): void {
    this.#timer.cancel();
  }

  #scan(): void {
    const nowMs = this.#runtime.monotonicMs();
    for (const socket of this.#sockets()) {
      const bytes = socket.bytesRead + socket.bytesWritten;
      const queuedBytes = socket.writableLength;
      const known = this.#progress.get(socket);
      if (known === undefined || known.bytes !== bytes || known.queuedBytes !== queuedBytes) {
        this.#progress.set(socket, { bytes, queuedBytes, sinceMs: nowMs });
      } else if (nowMs - known.sinceMs >= this.#inactivityMs) {
        socket.destroy();
      }
    }
    this.#timer = this.#runtime.after(this.#inactivityMs / 4, () => this.#scan());
  }
}
