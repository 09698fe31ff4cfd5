/** Removes, piece by piece, what invalidations have ended at once: to everybody it is gone already, so only its memory waits for this. */
import { Invalidation, Verdict } from "../../storage/invalidations.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import { type Key, keyOf } from "../../storage/span.ts";
import type { Keyspace } from "../keyspace/keyspace.ts";

/** From one look at all entries to the next, unless keys were cleared: there a tag is named by few of them. */
const everyMs = 10_000;
const noName = Buffer.alloc(0);

export class LazyFree {
  readonly #space: Keyspace;
  readonly #write: (nowMs: number, change: () => void) => void;
  #cursor = 0;
  /** What ended before the present look began is all removed when that is over. */
  #upTo = 0;
  #nextAtMs = 0;

  /** `write`: has the space changed, as one write of the owner's own. */
  constructor(space: Keyspace, write: (nowMs: number, change: () => void) => void) {
    this.#space = space;
    this.#write = write;
  }

  /** When there is something to do; 0: now. */
  get dueAtMs(): number {
    const { last, hasCleared } = this.#space.store.invalidations;
    if (last === 0) return Number.POSITIVE_INFINITY;
    return this.#cursor !== 0 || hasCleared ? 0 : this.#nextAtMs;
  }

  /** Returns how many entries it has looked at, about; 0: there is nothing to do. */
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
