/** Retries failed invalidations, which Next.js and undici don't report. Their entries would otherwise be served again. */
import { RingcacheError } from "../../base/errors.ts";
import { systemRuntime } from "../../base/runtime.ts";

const retryMs = 250;
export const failedInvalidationsMax = 16_384;

export class FailedInvalidations<Invalidation> {
  readonly #invalidate: (invalidation: Invalidation) => Promise<void>;
  readonly #invalidateAll: () => Promise<void>;
  /** Boxed, so that a retry can tell whether its key has failed again meanwhile. */
  readonly #pending = new Map<string, { readonly invalidation: Invalidation }>();
  /** Counts the times that `#pending` was discarded on overflow. Only `invalidateAll` makes up for them. */
  #overflows = 0;
  #isRetrying = false;

  /** `invalidateAll` replaces the single invalidations when there are too many to remember. */
  constructor(invalidate: (invalidation: Invalidation) => Promise<void>, invalidateAll: () => Promise<void>) {
    this.#invalidate = invalidate;
    this.#invalidateAll = invalidateAll;
  }

  /** While this is true, any entry may be outdated. */
  get hasOverflowed(): boolean {
    return this.#overflows > 0;
  }

  /** The key's failed invalidation, until a retry succeeds. */
  get(key: string): Invalidation | undefined {
    return this.#pending.get(key)?.invalidation;
  }

  /** Replaces the key's earlier invalidation, and retries until it succeeds or the cache closes. */
  add(key: string, invalidation: Invalidation): void {
    this.#pending.set(key, { invalidation });
    if (this.hasOverflowed || this.#pending.size > failedInvalidationsMax) {
      this.#overflows++;
      this.#pending.clear();
    }
    if (!this.#isRetrying) this.#retryLater();
  }

  #retryLater(): void {
    this.#isRetrying = this.#pending.size > 0 || this.hasOverflowed;
    if (this.#isRetrying) systemRuntime.after(retryMs, () => void this.#retry());
  }

  async #retry(): Promise<void> {
    try {
      const overflows = this.#overflows;
      if (overflows > 0) await this.#invalidateAll();
      this.#overflows -= overflows;
      await this.#retryEach();
    } catch (error) {
      if (error instanceof RingcacheError && error.code === "CLOSED") {
        this.#pending.clear();
        this.#overflows = 0;
      }
    }
    this.#retryLater();
  }

  /** Stops at the first failure, to limit the load during an outage. */
  async #retryEach(): Promise<void> {
    for (const [key, pending] of this.#pending) {
      // Moves the key to the end, so that one that keeps failing doesn't block the others.
      this.#pending.delete(key);
      this.#pending.set(key, pending);
      await this.#invalidate(pending.invalidation);
      if (this.#pending.get(key) === pending) this.#pending.delete(key);
    }
  }
}
