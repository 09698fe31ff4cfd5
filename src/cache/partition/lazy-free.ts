/**
 * Frees invalidated entries incrementally. An invalidation hides its entries immediately, so only reclaiming
 * their memory is deferred.
 */
import { Invalidation, Verdict } from "../../storage/invalidations.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import { type Key, keyOf } from "../../storage/span.ts";
import type { Keyspace } from "../keyspace/keyspace.ts";

/**
 * The interval between full scans. A clear starts a scan at once, but a tag usually covers too few entries to
 * justify that.
 */
const everyMs = 10_000;
const noName = Buffer.alloc(0);

export class LazyFree {
  readonly #space: Keyspace;
  readonly #write: (nowMs: number, change: () => void) => void;
  #cursor = 0;
  /**
   * The last invalidation before the current scan began. When the scan ends, all invalidations up to it have
   * been applied.
   */
  #upTo = 0;
  #nextAtMs = 0;

  /** `write` applies a change to the keyspace as one owner-initiated write. */
  constructor(space: Keyspace, write: (nowMs: number, change: () => void) => void) {
    this.#space = space;
    this.#write = write;
  }

  /** When the next step is due. 0 means now. */
  get dueAtMs(): number {
    const { last, hasCleared } = this.#space.store.invalidations;
    if (last === 0) return Number.POSITIVE_INFINITY;
    return this.#cursor !== 0 || hasCleared ? 0 : this.#nextAtMs;
  }

  /** Returns roughly how many entries were examined, or 0 if there was nothing to do. */
  step(nowMs: number, limit: number): number {
    const { store } = this.#space;
    const { invalidations } = store;
    if (invalidations.last === 0) return 0;
    if (this.#cursor === 0) {
      if (nowMs < this.#nextAtMs && !invalidations.hasCleared) return 0;
      this.#upTo = invalidations.last;
      this.#nextAtMs = nowMs + everyMs;
    }
    const found: { readonly key: Key; readonly verdict: Verdict }[] = [];
    const next = store.invalidated(this.#cursor, limit, (key, verdict) =>
      found.push({ key: keyOf(Buffer.from(key)), verdict }),
    );
    this.#write(nowMs, () => {
      for (const { key, verdict } of found) {
        if (verdict === Verdict.over) this.#space.remove(key);
        else this.#space.outdate(key);
      }
    });
    this.#cursor = next === cursorEnd ? 0 : next;
    if (this.#cursor === 0) {
      this.#write(nowMs, () => this.#space.invalidate(Invalidation.forget, noName, this.#upTo));
    }
    return limit;
  }
}
