/** Notices connections that have been cut without either end being told: calls wait on them, and nothing comes in. */
import type { Runtime } from "../base/runtime.ts";

interface Watched {
  /** How much has come in so far; undefined while no call waits. */
  heardBytes(): number | undefined;
  silent(): void;
  bytesIn: number | undefined;
  quietLooks: number;
}

/** One for all links of a node. */
export class SilenceWatch {
  /** Called before the calls of each turn: while those wait, {@link look} is to be called regularly. */
  beforeCalls: () => void = () => {};
  readonly #runtime: Runtime;
  readonly #quietLooksMax: number;
  readonly #watched = new Set<Watched>();

  constructor(runtime: Runtime, quietLooksMax: number) {
    this.#runtime = runtime;
    this.#quietLooksMax = quietLooksMax;
  }

  /**
   * Calls `silent` once, when nothing has come in for too many looks though calls wait. `heardBytes`: how much has come in so far;
   * undefined while no call waits. Returns what ends that.
   */
  add(heardBytes: () => number | undefined, silent: () => void): () => void {
    const watched = { heardBytes, silent, bytesIn: undefined, quietLooks: 0 };
    this.#watched.add(watched);
    return () => void this.#watched.delete(watched);
  }

  /** However long this node's event loop stalls, that is one look. */
  look(): void {
    const waiting = [...this.#watched].filter((watched) => {
      if (watched.heardBytes() !== undefined) return true;
      watched.bytesIn = undefined;
      return false;
    });
    if (waiting.length === 0) return;
    // What is ready to be read counts as heard.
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
