/** Batches the TTL extensions that no caller waits for, so that they share one frame per owner. */
import type { Runtime, Timer } from "../../base/runtime.ts";

const delayMs = 1_000;
const pendingMax = 10_000;

export interface DeferredTouch {
  /** The new expiry, in Unix milliseconds. */
  readonly untilMs: number;
  /** Passes the request to the node synchronously, and never throws. */
  send(): void;
}

export class DeferredTouches {
  readonly #runtime: Runtime;
  #pending = new Map<string, DeferredTouch>();
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Queues a touch, keeping the latest expiry per `id`. Returns false if the caller must send it itself. */
  add(id: string, touch: DeferredTouch): boolean {
    if (this.#isClosed || this.#pending.size >= pendingMax) return false;
    if (touch.untilMs > (this.#pending.get(id)?.untilMs ?? 0)) this.#pending.set(id, touch);
    this.#timer ??= this.#runtime.after(delayMs, () => this.#flush());
    return true;
  }

  /** Sends the pending touches before it returns, and refuses later ones. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#flush();
  }

  #flush(): void {
    const due = this.#pending;
    this.#pending = new Map();
    this.#timer = undefined;
    for (const touch of due.values()) touch.send();
  }
}
