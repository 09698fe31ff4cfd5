/** Looks once a second at how far the disk itself is behind what was written, whether it has stalled, and how much room it has. */
import type { Runtime, Timer } from "../base/runtime.ts";
import type { Disk } from "./disk.ts";
import type { Journal } from "./journal.ts";
import type { JournalFiles } from "./journal-files.ts";

const lookEveryMs = 1_000;
/** While a sync hangs, writes soon wait for it too. */
const marksMax = 100;

export interface DiskWatchOptions {
  readonly disk: Pick<Disk, "freeBytes">;
  readonly runtime: Runtime;
  readonly journal: Pick<Journal, "waitingBytes">;
  readonly files: Pick<JournalFiles, "written" | "durable" | "pending">;
  /** Called at every look while {@link DiskWatch.stalledMs} is not 0. */
  stalled?(): void;
}

export class DiskWatch {
  /** Of the file system, for this process; undefined: it has yet to say. */
  freeBytes: number | undefined;
  /** How long the oldest write or sync has been in flight. Counted in looks, so that a paused process is no stall. */
  stalledMs = 0;
  #oldest: unknown;
  readonly #options: DiskWatchOptions;
  /** Where the journal ended at some moments, on the monotonic clock; the oldest first. */
  readonly #marks: { readonly position: number; atMs: number }[] = [];
  /** Everything written until then is on the disk itself. */
  #durableMs: number;
  #isAsking = false;
  #timer: Timer;

  constructor(options: DiskWatchOptions) {
    this.#options = options;
    this.#durableMs = options.runtime.monotonicMs();
    this.#timer = this.#look();
  }

  /** How long ago everything that had been written was on the disk itself, to a second; 0: all of it is. */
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

  #look(): Timer {
    const { runtime } = this.#options;
    const mark = { position: this.#end, atMs: runtime.monotonicMs() };
    const last = this.#marks.at(-1);
    if (last?.position === mark.position) last.atMs = mark.atMs;
    else if (this.#marks.length < marksMax) this.#marks.push(mark);
    this.#forget();
    this.#noteStall();
    if (!this.#isAsking) void this.#ask();
    return runtime.after(lookEveryMs, () => {
      this.#timer = this.#look();
    });
  }

  #noteStall(): void {
    const [oldest] = this.#options.files.pending;
    this.stalledMs = oldest !== undefined && oldest === this.#oldest ? this.stalledMs + lookEveryMs : 0;
    this.#oldest = oldest;
    if (this.stalledMs > 0) this.#options.stalled?.();
  }

  #forget(): void {
    while (this.#marks.length > 0 && this.#marks[0]!.position <= this.#options.files.durable) {
      this.#durableMs = this.#marks.shift()!.atMs;
    }
  }

  async #ask(): Promise<void> {
    this.#isAsking = true;
    // A file system that can't say it keeps its last answer.
    this.freeBytes = await this.#options.disk.freeBytes().catch(() => this.freeBytes);
    this.#isAsking = false;
  }
}
