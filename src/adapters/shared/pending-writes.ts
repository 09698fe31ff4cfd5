/** Orders writes by key. Next.js and undici don't await their stores' writes, yet expect the next read to see them. */
import { RingcacheError } from "../../base/errors.ts";
import { raceTimeout, systemRuntime } from "../../base/runtime.ts";

const timeoutMs = 2_000;

/** Limits how long a request waits for the cache. Rejects with DEADLINE_EXCEEDED. */
export function withTimeout<T>(work: Promise<T>): Promise<T> {
  return raceTimeout(systemRuntime, work, timeoutMs, () => {
    throw new RingcacheError("DEADLINE_EXCEEDED", `the cache did not respond within ${timeoutMs} ms`);
  });
}

export class PendingWrites {
  readonly #last = new Map<string, Promise<void>>();

  /** Executes `write` after the key's previous write. That wait times out, so no queue builds up in an outage. */
  add(key: string, write: () => Promise<void>): Promise<void> {
    const previous = this.#last.get(key);
    const written = previous === undefined ? write() : withTimeout(previous).then(write, write);
    const remove = (): void => {
      if (this.#last.get(key) === settled) this.#last.delete(key);
    };
    const settled = written.then(remove, remove);
    this.#last.set(key, settled);
    return written;
  }

  /** Resolves when the key's latest write has succeeded or failed. */
  settled(key: string): Promise<void> | undefined {
    return this.#last.get(key);
  }
}
