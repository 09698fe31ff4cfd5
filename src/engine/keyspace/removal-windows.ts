/**
 * The removals that have reached this node, but perhaps not yet all others. A load that begins in such a window may read
 * an entry that the removal is about to delete. See "Nested loads" in `docs/contributing/internals/requests.md`.
 */
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";

/** A window with more selectors covers all entries. */
const selectorsMax = 256;
/** Further removals use the shared window. */
const windowsMax = 1_024;
/** The window that any number of removals can share, because it ends only by its timeout. */
export const sharedWindowId = 0;
/** A window outlasts the deadline of its removal by this much, which allows for late replies and clock drift. */
export const windowGraceMs = 1_000;

export interface RemovalWindow {
  readonly id: number;
  /** The selectors of the entries that are being removed. Empty if any entry may be. */
  readonly selectors: Set<number>;
  /** On the monotonic clock. */
  untilMs: number;
  timer: Timer;
}

export class RemovalWindows {
  /** Called when a nested load ends on this node. */
  readonly nestedLoadEnded: (() => void) | undefined;
  readonly #runtime: Runtime;
  readonly #open = new Map<number, RemovalWindow>();
  /** The IDs of the latest closed windows, which a delayed message must not reopen. */
  readonly #closed = new RecentMap<true, number>(windowsMax);
  #current: readonly RemovalWindow[] | undefined;

  constructor(runtime: Runtime, nestedLoadEnded?: () => void) {
    this.nestedLoadEnded = nestedLoadEnded;
    this.#runtime = runtime;
  }

  /** The open windows. The array never changes, so loads can keep it. */
  get current(): readonly RemovalWindow[] {
    this.#current ??= [...this.#open.values()];
    return this.#current;
  }

  /** Opens a window for `lifeMs`, or extends it. Without selectors, it covers all entries. */
  open(givenId: number, lifeMs: number, selectors: readonly number[]): void {
    if (this.#closed.has(givenId)) return;
    const id = this.#open.size < windowsMax || this.#open.has(givenId) ? givenId : sharedWindowId;
    const known = this.#open.get(id);
    const window = known ?? this.#add(id, lifeMs);
    window.untilMs = Math.max(window.untilMs, this.#runtime.monotonicMs() + lifeMs);
    if (known?.selectors.size === 0) return;
    for (const selector of selectors) window.selectors.add(selector);
    if (selectors.length === 0 || window.selectors.size > selectorsMax) window.selectors.clear();
  }

  close(id: number): void {
    this.#remove(id);
    this.#closed.set(id, true);
  }

  #add(id: number, lifeMs: number): RemovalWindow {
    const expire = (): void => {
      const leftMs = window.untilMs - this.#runtime.monotonicMs();
      if (leftMs >= 1) window.timer = this.#runtime.after(leftMs, expire);
      else this.#remove(id);
    };
    const timer = this.#runtime.after(lifeMs, expire);
    const window: RemovalWindow = { id, selectors: new Set(), untilMs: 0, timer };
    this.#open.set(id, window);
    this.#current = undefined;
    return window;
  }

  #remove(id: number): void {
    this.#open.get(id)?.timer.cancel();
    if (this.#open.delete(id)) this.#current = undefined;
  }
}

/** Whether the window may concern an entry with these selectors. */
export function covers({ selectors }: RemovalWindow, ofEntry: readonly number[]): boolean {
  return selectors.size === 0 || ofEntry.some((selector) => selectors.has(selector));
}
