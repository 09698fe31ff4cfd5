/** Next.js only logs a revalidation that fails. Without a retry, its entries would be served again after the outage. */
import { RingcacheError } from "../../base/errors.ts";
import { systemRuntime } from "../../base/runtime.ts";

const retryMs = 250;
const revalidationsMax = 16_384;

export interface Revalidation {
  readonly tag: string;
  readonly atMs: number;
  readonly expireSeconds: number | undefined;
}

export class FailedRevalidations {
  readonly #execute: (revalidation: Revalidation) => Promise<void>;
  /** By tag. */
  readonly #pending = new Map<string, Revalidation>();
  #isRetrying = false;

  constructor(execute: (revalidation: Revalidation) => Promise<void>) {
    this.#execute = execute;
  }

  /** Whether the tag was revalidated at or after `sinceMs`, and the cluster may not know. */
  has(tag: string, sinceMs: number): boolean {
    return (this.#pending.get(tag)?.atMs ?? Number.NEGATIVE_INFINITY) >= Math.floor(sinceMs);
  }

  add(revalidation: Revalidation): void {
    const { tag, atMs, expireSeconds } = revalidation;
    const other = this.#pending.get(tag);
    if (other === undefined && this.#pending.size >= revalidationsMax) return;
    // An immediate expiry covers any two revalidations.
    const isSame = other === undefined || other.expireSeconds === expireSeconds;
    this.#pending.set(tag, {
      tag,
      atMs: Math.max(atMs, other?.atMs ?? 0),
      expireSeconds: isSame ? expireSeconds : 0,
    });
    if (!this.#isRetrying) this.#retryLater();
  }

  #retryLater(): void {
    this.#isRetrying = this.#pending.size > 0;
    if (this.#isRetrying) systemRuntime.after(retryMs, () => void this.#retry());
  }

  /** Stops at the first failure: each attempt writes to all partitions. */
  async #retry(): Promise<void> {
    try {
      for (const [tag, revalidation] of this.#pending) {
        await this.#execute(revalidation);
        if (this.#pending.get(tag) === revalidation) this.#pending.delete(tag);
      }
    } catch (error) {
      if (error instanceof RingcacheError && error.code === "CLOSED") this.#pending.clear();
    }
    this.#retryLater();
  }
}
