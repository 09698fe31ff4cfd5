/**
 * Waits as briefly as I/O can. Next.js prerenders whatever a page gets without I/O, and rejects the page if that reads the
 * clock. It doesn't count `setImmediate` as I/O, and a timer would take a millisecond.
 */
import { MessageChannel } from "node:worker_threads";

export class IoTurn {
  readonly #channel = new MessageChannel();
  readonly #waiting: (() => void)[] = [];

  constructor() {
    // The connection of the waiting statement keeps the process alive.
    this.#channel.port1.on("message", () => this.#resume()).unref();
  }

  next(): Promise<void> {
    if (this.#waiting.length === 0) this.#channel.port2.postMessage(0);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  close(): void {
    this.#channel.port1.close();
    this.#resume();
  }

  #resume(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
