/** Schedules the journal's syncs: every second, or when a caller waits for one. */
import type { Runtime, Timer } from "../base/runtime.ts";
import type { Fsync } from "../config/config.ts";
import type { JournalFiles } from "./journal-files.ts";

/**
 * With `everysec`: the age of an unsynced write at which a sync starts, and the age at which new writes block
 * on it.
 */
const syncAfterMs = 1_000;
const lateAfterMs = 2_000;

interface Wait {
  readonly position: number;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export interface JournalSyncOptions {
  readonly files: JournalFiles;
  readonly runtime: Runtime;
  readonly fsync: Fsync;
  /** Called when a sync completes. */
  ended(): void;
  failed(error: unknown): void;
}

export class JournalSync {
  /** With `everysec`: whether a write is still not durable after two seconds. */
  isLate = false;
  readonly #options: JournalSyncOptions;
  #timer: Timer | undefined;
  /** The time of the oldest write for which no sync has started; undefined if there is none. */
  #sinceMs: number | undefined;
  #isSyncing = false;
  #waits: Wait[] = [];
  #isClosed = false;

  constructor(options: JournalSyncOptions) {
    this.#options = options;
  }

  /** Resolves when everything before `position` is durable. */
  until(position: number): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waits.push({ position, resolve, reject });
      this.#progressed();
    });
  }

  /** Call after more data has been passed to the kernel. */
  written(): void {
    this.#sinceMs ??= this.#options.runtime.monotonicMs();
    this.#syncLater();
    if (this.#waits.length > 0) this.#progressed();
  }

  /** Stops starting syncs and rejects all waiters. */
  close(error: unknown): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const { reject } of this.#waits) reject(error);
    this.#waits = [];
  }

  #progressed(): void {
    const { files } = this.#options;
    const waits = this.#waits;
    while (waits.length > 0 && waits[0]!.position <= files.durable) waits.shift()!.resolve();
    if (waits.length > 0 && waits[0]!.position <= files.written) void this.#sync();
  }

  #syncLater(): void {
    const { files, fsync } = this.#options;
    const isWanted = fsync === "everysec" ? files.written > files.durable : files.hasUnsynced;
    if (!isWanted || this.#isSyncing || this.#isClosed || this.#sinceMs === undefined) return;
    this.#timer ??= this.#after(this.#sinceMs + syncAfterMs, () => void this.#sync());
  }

  async #sync(): Promise<void> {
    if (this.#isSyncing || this.#isClosed) return;
    const { files, fsync, runtime, ended, failed } = this.#options;
    this.#isSyncing = true;
    this.#timer?.cancel();
    this.#timer = undefined;
    const late = this.#after((this.#sinceMs ?? runtime.monotonicMs()) + lateAfterMs, () => {
      this.isLate = fsync === "everysec";
    });
    this.#sinceMs = undefined;
    try {
      await files.sync();
    } catch (error) {
      failed(error);
      return;
    } finally {
      late.cancel();
      this.#isSyncing = false;
    }
    // Writes made during the sync may already be overdue.
    const ageMs = this.#sinceMs === undefined ? 0 : runtime.monotonicMs() - this.#sinceMs;
    this.isLate = fsync === "everysec" && ageMs >= lateAfterMs;
    this.#syncLater();
    this.#progressed();
    ended();
  }

  #after(atMs: number, run: () => void): Timer {
    const { runtime } = this.#options;
    return runtime.after(Math.max(atMs - runtime.monotonicMs(), 0), run);
  }
}
