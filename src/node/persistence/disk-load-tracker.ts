/** Tracks the progress of loading the disk at startup, for periodic log lines and status requests. */

import { counted } from "../../base/counted.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { ReadProgress } from "../../disk/recovery.ts";
import type { Log } from "../../telemetry/log.ts";

const logEveryMs = 5_000;

export interface LoadProgress extends ReadProgress {
  /** The number of entries loaded so far. */
  readonly entries: number;
  /** The estimated time left at the current rate. Undefined until something has been read. */
  readonly leftMs: number | undefined;
}

export interface LoadingOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly read: ReadProgress;
  entries(): number;
}

export class DiskLoadTracker {
  readonly #options: LoadingOptions;
  readonly #fromMs: number;
  #timer: Timer;

  constructor(options: LoadingOptions) {
    this.#options = options;
    this.#fromMs = options.runtime.monotonicMs();
    this.#timer = this.#scheduleLog();
  }

  get progress(): LoadProgress {
    const { entries, read } = this.#options;
    const { totalBytes } = read;
    // The count can exceed the total: frames have headers, and damaged parts of the journal are read twice.
    const readBytes = Math.min(read.readBytes, totalBytes);
    const leftMs = readBytes === 0 ? undefined : (this.#elapsedMs * (totalBytes - readBytes)) / readBytes;
    return { entries: entries(), readBytes, totalBytes, leftMs };
  }

  /** Called when loading has finished or failed. */
  close(): void {
    this.#timer.cancel();
  }

  /** Logs the end of a successful load. */
  loaded(partitions: number): void {
    this.close();
    const { entries, log, read } = this.#options;
    const found = { partitions, entries: entries(), bytes: read.totalBytes };
    const tookMs = Math.round(this.#elapsedMs);
    log.info(
      { event: "disk-loaded", ...found, tookMs },
      `loaded ${counted(found.entries, "entry", "entries")} in ${counted(partitions, "partition")} from disk in ${tookMs} ms`,
    );
  }

  get #elapsedMs(): number {
    return this.#options.runtime.monotonicMs() - this.#fromMs;
  }

  #scheduleLog(): Timer {
    return this.#options.runtime.after(logEveryMs, () => {
      this.#timer = this.#scheduleLog();
      const { progress } = this;
      const percent = percentOf(progress);
      const secondsLeft = Math.round((progress.leftMs ?? 0) / 1_000);
      this.#options.log.info(
        { event: "disk-loading", entries: progress.entries, percent, secondsLeft },
        describeLoading(progress),
      );
    });
  }
}

function percentOf({ readBytes, totalBytes }: ReadProgress): number {
  return Math.floor((100 * readBytes) / Math.max(totalBytes, 1));
}

/** The text has no final punctuation. */
export function describeLoading(progress: LoadProgress): string {
  const { entries, leftMs } = progress;
  const left = leftMs === undefined ? "" : `, about ${Math.ceil(leftMs / 1_000)} s left`;
  return `loading from disk: ${percentOf(progress)} %, ${counted(entries, "entry", "entries")} so far${left}`;
}
