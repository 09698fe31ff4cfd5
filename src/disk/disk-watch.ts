/** Checks once a second how far syncs lag behind writes, whether the disk has stalled, and how much space is free. */
import type { Runtime, Timer } from "../base/runtime.ts";
import type { Disk } from "./disk.ts";
import type { Journal } from "./journal.ts";
import type { JournalFiles } from "./journal-files.ts";

const checkEveryMs = 1_000;
/** This is enough, because writes soon block behind a hung sync. */
const marksMax = 100;

export interface DiskWatchOptions {
  readonly disk: Pick<Disk, "freeBytes">;
  readonly runtime: Runtime;
  readonly journal: Pick<Journal, "waitingBytes">;
  readonly files: Pick<JournalFiles, "written" | "durable" | "pending">;
  /** Called at every check while {@link DiskWatch.stalledMs} is not 0. */
  stalled?(): void;
}

export class DiskWatch {
  /** File system space available to this process; undefined until it is known. */
  freeBytes: number | undefined;
  /**
   * How long the oldest write or sync has been in flight. Counted in checks, so that a paused process doesn't
   * look like a stall.
   */
  stalledMs = 0;
  #oldest: unknown;
  readonly #options: DiskWatchOptions;
  /** Samples of the journal's end position with their monotonic times, oldest first. */
  readonly #marks: { readonly position: number; atMs: number }[] = [];
  /** Everything written before this time is durable. */
  #durableMs: number;
  #isRefreshing = false;
  #timer: Timer;

  constructor(options: DiskWatchOptions) {
    this.#options = options;
    this.#durableMs = options.runtime.monotonicMs();
    this.#timer = this.#check();
  }

  /** The age of the oldest write that isn't durable, to within a second; 0 if all are. */
  get lagMs(): number {
    const { files, runtime } = this.#options;
    this.#forget();
    return files.durable >= this.#end ? 0 : runtime.monotonicMs() - this.#durableMs;
  }

  close(): void {
    this.#timer.cancel();
  }

  get #end(): number {
    const { files, journal } = this.#options;
    return files.written + journal.waitingBytes;
  }

  #check(): Timer {
    const { runtime } = this.#options;
    const mark = { position: this.#end, atMs: runtime.monotonicMs() };
    const last = this.#marks.at(-1);
    if (last?.position === mark.position) last.atMs = mark.atMs;
    else if (this.#marks.length < marksMax) this.#marks.push(mark);
    this.#forget();
    this.#noteStall();
    if (!this.#isRefreshing) void this.#refreshFreeBytes();
    return runtime.after(checkEveryMs, () => {
      this.#timer = this.#check();
    });
  }

  #noteStall(): void {
    const [oldest] = this.#options.files.pending;
    this.stalledMs = oldest !== undefined && oldest === this.#oldest ? this.stalledMs + checkEveryMs : 0;
    this.#oldest = oldest;
    if (this.stalledMs > 0) this.#options.stalled?.();
  }

  #forget(): void {
    while (this.#marks.length > 0 && this.#marks[0]!.position <= this.#options.files.durable) {
      this.#durableMs = this.#marks.shift()!.atMs;
    }
  }

  async #refreshFreeBytes(): Promise<void> {
    this.#isRefreshing = true;
    // Keep the last value if the query fails.
    this.freeBytes = await this.#options.disk.freeBytes().catch(() => this.freeBytes);
    this.#isRefreshing = false;
  }
}
