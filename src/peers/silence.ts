/** Detects connections that were cut without either end noticing: calls are pending, but no data arrives. */
import type { Runtime } from "../base/runtime.ts";

interface Watched {
  /** Bytes received so far; undefined while no call is pending. */
  heardBytes(): number | undefined;
  silent(): void;
  bytesIn: number | undefined;
  quietLooks: number;
}

/** Shared by all links of a node. */
export class SilenceWatch {
  /**
   * Called before each tick's calls, as a signal that {@link look} must run regularly while they are pending.
   */
  beforeCalls: () => void = () => {};
  readonly #runtime: Runtime;
  readonly #quietLooksMax: number;
  readonly #watched = new Set<Watched>();

  constructor(runtime: Runtime, quietLooksMax: number) {
    this.#runtime = runtime;
    this.#quietLooksMax = quietLooksMax;
  }

  /**
   * Calls `silent` once if too many consecutive checks find pending calls but no new input. `heardBytes`
   * returns the bytes received so far, or undefined while no call is pending. Returns a function that stops
   * watching.
   */
  add(heardBytes: () => number | undefined, silent: () => void): () => void {
    const watched = { heardBytes, silent, bytesIn: undefined, quietLooks: 0 };
    this.#watched.add(watched);
    return () => void this.#watched.delete(watched);
  }

  /**
   * Checks all connections. Silence is measured in checks, not time, so an event loop stall of any length
   * counts as one.
   */
  look(): void {
    const waiting = [...this.#watched].filter((watched) => {
      if (watched.heardBytes() !== undefined) return true;
      watched.bytesIn = undefined;
      return false;
    });
    if (waiting.length === 0) return;
    // Read pending input first, so that it counts as received.
    this.#runtime.soon(() => {
      for (const watched of waiting) this.#look(watched);
    });
  }

  #look(watched: Watched): void {
    if (!this.#watched.has(watched)) return;
    const bytesIn = watched.heardBytes();
    watched.quietLooks = bytesIn !== undefined && bytesIn === watched.bytesIn ? watched.quietLooks + 1 : 0;
    watched.bytesIn = bytesIn;
    if (watched.quietLooks < this.#quietLooksMax) return;
    this.#watched.delete(watched);
    watched.silent();
  }
}
