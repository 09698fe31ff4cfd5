/**
 * Waits as briefly as I/O can. Next.js prerenders whatever a page gets without I/O, and rejects the page if that reads the
 * clock. It doesn't count `setImmediate` as I/O, and a timer would take a millisecond.
 */
import { AsyncResource } from "node:async_hooks";
import { MessageChannel } from "node:worker_threads";

export class IoTurn {
  /** They take turns, because a port also delivers the messages that its listener posts before the event loop continues. */
  readonly #channels = [new MessageChannel(), new MessageChannel()];
  #turns = 0;
  #waiting: { readonly work: () => void; readonly scope: AsyncResource }[] = [];

  constructor() {
    // The connection of the waiting statement keeps the process alive.
    for (const { port1 } of this.#channels) port1.on("message", () => this.#resume()).unref();
  }

  /** Runs `work` in the current async context. */
  after(work: () => void): void {
    if (this.#waiting.length === 0) this.#channels[this.#turns++ % 2]!.port2.postMessage(0);
    this.#waiting.push({ work, scope: new AsyncResource("ringcache.turn") });
  }

  close(): void {
    for (const { port1 } of this.#channels) port1.close();
    queueMicrotask(() => this.#resume());
  }

  #resume(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { work, scope } of waiting) {
      try {
        scope.runInAsyncScope(work);
      } catch (error) {
        // One of the application's listeners has thrown, which must not strand the other statements.
        queueMicrotask(() => {
          throw error;
        });
      }
    }
  }
}
