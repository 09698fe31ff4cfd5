/**
 * The position of this process's results. It counts the catch-ups that have found changes, and stamps each changed tag with that
 * count. A result has the count from before its statement was sent, so a commit that overlaps the statement outdates it too.
 */
import type { Advance, Cursor } from "../cursor.ts";
import type { Position } from "../follower.ts";
import { wholeTableOf } from "../tags.ts";

const stampsMax = 20_000;

interface Stamp {
  /** The count of the last change. */
  at: number;
  /** The count of the last change of all columns. */
  wholeAt: number;
  /** The counts of the later changes, by column. */
  columnsAt: Map<string, number> | undefined;
}

export class Clock implements Position {
  now = 0;
  /** Results from before this count are all outdated. */
  #resetAt = 0;
  /** The oldest stamp comes first. */
  readonly #stamps = new Map<string, Stamp>();
  #position: { readonly generation: string; readonly cursor: Cursor } | undefined;

  /** Whether nothing with one of these tags has changed after the count `since`. Updates count only if they change `columns`. */
  isUnchanged(tags: readonly string[], since: number, columns: readonly string[] = []): boolean {
    if (since < this.#resetAt) return false;
    return tags.every((tag) => {
      const stamp = this.#stamps.get(tag);
      if (stamp === undefined || stamp.at <= since) return true;
      return (
        stamp.wholeAt <= since && columns.every((column) => (stamp.columnsAt?.get(column) ?? 0) <= since)
      );
    });
  }

  reset(): void {
    this.#resetAt = ++this.now;
    this.#stamps.clear();
  }

  async cursorOf(generation: string): Promise<Cursor | undefined> {
    return this.#position?.generation === generation ? this.#position.cursor : undefined;
  }

  async invalidate({ invalidated, columns }: Omit<Advance, "next">): Promise<void> {
    if (invalidated.length > 0) this.now++;
    for (const tag of invalidated) this.#stamp(tag, this.now, columns?.get(tag));
    if (this.#stamps.size > stampsMax) this.#coarsen();
  }

  async store(generation: string, cursor: Cursor): Promise<void> {
    this.#position = { generation, cursor };
  }

  /** Without `columns`, all have changed. */
  #stamp(tag: string, at: number, columns?: ReadonlySet<string>): void {
    const stamp = this.#stamps.get(tag) ?? { at, wholeAt: 0, columnsAt: undefined };
    stamp.at = Math.max(stamp.at, at);
    if (columns === undefined) {
      stamp.wholeAt = stamp.at;
      stamp.columnsAt = undefined;
    } else for (const column of columns) stamp.columnsAt = (stamp.columnsAt ?? new Map()).set(column, at);
    this.#stamps.delete(tag);
    this.#stamps.set(tag, stamp);
  }

  /** Moves the oldest stamps from their values to their tables. Results that have been used since then stay valid. */
  #coarsen(): void {
    for (const [tag, { at }] of this.#stamps) {
      if (this.#stamps.size <= stampsMax / 2) return;
      const table = wholeTableOf(tag);
      if (table === undefined) continue;
      this.#stamps.delete(tag);
      this.#stamp(table, at);
    }
  }
}
