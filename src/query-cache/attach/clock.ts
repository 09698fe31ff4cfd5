/**
 * The position of this process's results. It counts the catch-ups that have found changes, and stamps each changed tag with that
 * count. A result has the count from before its statement was sent, so a commit that overlaps the statement outdates it too.
 */
import type { Advance, Cursor } from "../cursor.ts";
import type { Position } from "../follower.ts";
import { wholeTableOf } from "../tags.ts";

const stampsMax = 20_000;

export class Clock implements Position {
  now = 0;
  /** Results from before this count are all outdated. */
  #resetAt = 0;
  /** The oldest stamp comes first. */
  readonly #stamps = new Map<string, number>();
  #position: { readonly generation: string; readonly cursor: Cursor } | undefined;

  /** Whether a result that was current at the count `since` still is. */
  isUnchanged(tags: readonly string[], since: number): boolean {
    if (since === this.now) return true;
    return since >= this.#resetAt && tags.every((tag) => (this.#stamps.get(tag) ?? 0) <= since);
  }

  reset(): void {
    this.#resetAt = ++this.now;
    this.#stamps.clear();
  }

  async cursorOf(generation: string): Promise<Cursor | undefined> {
    return this.#position?.generation === generation ? this.#position.cursor : undefined;
  }

  async invalidate({ invalidated }: Omit<Advance, "next">): Promise<void> {
    if (invalidated.length > 0) this.now++;
    for (const tag of invalidated) {
      this.#stamps.delete(tag);
      this.#stamps.set(tag, this.now);
    }
    if (this.#stamps.size > stampsMax) this.#coarsen();
  }

  async store(generation: string, cursor: Cursor): Promise<void> {
    this.#position = { generation, cursor };
  }

  /** Moves the oldest stamps from their values to their tables. Results that have been used since then stay valid. */
  #coarsen(): void {
    for (const [tag, at] of this.#stamps) {
      if (this.#stamps.size <= stampsMax / 2) return;
      const table = wholeTableOf(tag);
      if (table === undefined) continue;
      this.#stamps.delete(tag);
      this.#stamps.set(table, Math.max(at, this.#stamps.get(table) ?? 0));
    }
  }
}
