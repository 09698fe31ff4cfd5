/**
 * The reads that would be hits if their lease hadn't lapsed. They wait for one renewal, because a request for each would
 * add to the load of a process that is already too slow.
 */
import type { Request } from "../../engine/keyspace/operation.ts";
import { changesValue, partsOf } from "../../engine/operations/execute.ts";
import type { Span } from "../../storage/span.ts";

export class LapsedHits {
  /** By key, as Latin-1. */
  readonly #waiting = new Map<string, Set<() => void>>();

  /** Calls `read` once `renewed` resolves, or before a write could overtake it. */
  add<T>(key: Span, renewed: Promise<void>, read: () => T | Promise<T>): Promise<T> {
    const name = key.latin1;
    const reads = this.#waiting.get(name) ?? new Set();
    this.#waiting.set(name, reads);
    return new Promise((resolve, reject) => {
      const proceed = (): void => {
        if (!reads.delete(proceed)) return;
        if (reads.size === 0) this.#waiting.delete(name);
        try {
          resolve(read());
        } catch (error) {
          reject(error);
        }
      };
      reads.add(proceed);
      void renewed.then(proceed);
    });
  }

  /** Call it before a request is sent. */
  precede(request: Request): void {
    if (this.#waiting.size === 0 || !changesValue(request)) return;
    for (const { keys } of partsOf(request)) {
      if (keys.length === 0) this.release();
      for (const key of keys) this.release(key);
    }
  }

  /** Ends the wait of the key's reads, or of all. */
  release(key?: Span): void {
    const sets = key === undefined ? [...this.#waiting.values()] : [this.#waiting.get(key.latin1) ?? []];
    for (const reads of sets) for (const proceed of reads) proceed();
  }
}
