/** Detects connections that were cut without either end noticing: calls are pending, but no data arrives. */
import type { Runtime } from "../base/runtime.ts";

interface Watched {
  /** Bytes received so far; undefined while no call is pending. */
  receivedBytes(): number | undefined;
  silent(): void;
  bytesIn: number | undefined;
  quietChecks: number;
}

/** Shared by all links of a node. */
export class SilenceWatch {
  /** Called before each tick's calls, as a signal that {@link check} must run regularly while they are pending. */
  beforeCalls: () => void = () => {};
  readonly #runtime: Runtime;
  readonly #quietChecksMax: number;
  readonly #watched = new Set<Watched>();

  constructor(runtime: Runtime, quietChecksMax: number) {
    this.#runtime = runtime;
    this.#quietChecksMax = quietChecksMax;
  }

  /**
   * Calls `silent` once if too many consecutive checks find pending calls but no new input. `receivedBytes`
   * returns the bytes received so far, or undefined while no call is pending. Returns a function that stops
   * watching.
   */
  add(receivedBytes: () => number | undefined, silent: () => void): () => void {
    const watched = { receivedBytes, silent, bytesIn: undefined, quietChecks: 0 };
    this.#watched.add(watched);
    return () => void this.#watched.delete(watched);
  }

  /**
   * Checks all connections. Silence is measured in checks, not time, so an event loop stall of any length
   * counts as one.
   */
  check(): void {
    const waiting = [...this.#watched].filter((watched) => {
      if (watched.receivedBytes() !== undefined) return true;
      watched.bytesIn = undefined;
      return false;
    });
    if (waiting.length === 0) return;
    // Read pending input first, so that it counts as received.
    this.#runtime.soon(() => {
      for (const watched of waiting) this.#check(watched);
    });
  }

  #check(watched: Watched): void {
    if (!this.#watched.has(watched)) return;
    const bytesIn = watched.receivedBytes();
    watched.quietChecks = bytesIn !== undefined && bytesIn === watched.bytesIn ? watched.quietChecks + 1 : 0;
    watched.bytesIn = bytesIn;
    if (watched.quietChecks < this.#quietChecksMax) return;
    this.#watched.delete(watched);
    watched.silent();
  }
}
