/**
 * Requests that the library holds back, because a value is being compressed or an earlier chunk of their call is
 * unanswered. The node knows nothing of them, so they must be sent before it leaves.
 */
import { type Runtime, settledWithin } from "../../base/runtime.ts";

/** The selectors of the entry stored by a request that waits for compression. See `engine/keyspace/selectors.ts`. */
export type Selectors = readonly number[] | "unknown";

export class UnsentRequests {
  readonly #runtime: Runtime;
  /** The functions that send the held requests, in call order. */
  readonly #senders = new Map<() => void, Selectors | undefined>();
  #onEmpty: (() => void) | undefined;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** The number of held requests. All remaining chunks of a call count as one. */
  get count(): number {
    return this.#senders.size;
  }

  get isEmpty(): boolean {
    return this.#senders.size === 0;
  }

  /** Like `ready.then(send)`, except that {@link sendAll} and {@link sendBefore} may call `send` earlier. */
  after<T>(ready: Promise<unknown>, send: () => T | Promise<T>, selectors?: Selectors): Promise<T> {
    return new Promise((resolve, reject) => {
      const end = (outcome: typeof send): void => {
        if (!this.#senders.delete(sender)) return;
        try {
          resolve(outcome());
        } catch (error) {
          reject(error);
        }
        // Check only after `send`, which may have held back the next chunk.
        if (this.isEmpty) this.#onEmpty?.();
      };
      const sender = (): void => end(send);
      this.#senders.set(sender, selectors);
      ready.then(sender, (error: unknown) => end(() => Promise.reject(error)));
    });
  }

  /**
   * Keeps an invalidation from overtaking a write that it may affect. If there is one, all requests that wait for
   * compression are sent now, in order. An undefined selector stands for all entries.
   */
  sendBefore(invalidated: readonly (number | undefined)[]): void {
    const waiting = [...this.#senders].filter(([, selectors]) => selectors !== undefined);
    const isAffected = (selectors: Selectors): boolean =>
      selectors === "unknown" || invalidated.some((one) => one === undefined || selectors.includes(one));
    if (waiting.some(([, selectors]) => isAffected(selectors!))) for (const [sender] of waiting) sender();
  }

  /** Resolves when all requests have been sent, or after `timeoutMs`. Supports one caller, and only if not empty. */
  sent(timeoutMs: number): Promise<void> {
    const empty = new Promise<void>((resolve) => {
      this.#onEmpty = resolve;
    });
    return settledWithin(this.#runtime, empty, timeoutMs);
  }

  /** Sends all requests synchronously at process exit. Stops after `timeoutMs`, because an iterable may be endless. */
  sendAll(timeoutMs: number): void {
    const untilMs = this.#runtime.monotonicMs() + timeoutMs;
    // The loop also visits the senders that are added meanwhile.
    for (const sender of this.#senders.keys()) {
      if (this.#runtime.monotonicMs() >= untilMs) return;
      sender();
    }
  }
}
