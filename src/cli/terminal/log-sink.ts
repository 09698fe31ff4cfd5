/**
 * Writes lines to stdout or stderr without ever waiting for whoever reads them. A write to a pipe or a terminal whose reader has stopped
 * would block this process: on the event loop at once, on libuv's threads at its exit. So those are written to in non-blocking mode, and
 * what isn't taken waits here, up to a bound. Writing to a file can take long but ends: libuv's threads do it.
 */
import { constants, fstatSync, openSync, write, writeSync } from "node:fs";
import type { Runtime } from "../../base/runtime.ts";
import { SurvivedDefects } from "../../telemetry/log.ts";

/** Of lines that wait. Beyond it the oldest are dropped: the last ones say why a process ended. */
const queuedBytesMax = 256 * 1024;
/** Of one write, but for a longer line. */
const batchBytesMax = 16 * 1024;
const retryAfterMs = 50;
/** How long the end of the process may take to write the last lines to a reader that is slow. */
const lastWordsMs = 500;
const lastWordsRetryMs = 5;

interface Batch {
  readonly lines: number;
  readonly bytes: Buffer;
  /** How many of them are written. */
  written: number;
}

export class LogSink {
  /** Called when lines are written again after others were dropped, with how many those were. */
  recovered: (lines: number) => void = () => {};
  /** Called before a line is written: on a terminal something may be in its way. */
  before: () => void = () => {};
  readonly #runtime: Runtime;
  readonly #fd: number;
  /** Whether a write may block this thread. */
  readonly #blocks: boolean;
  #queue: Buffer[] = [];
  #queuedBytes = 0;
  #batch: Batch | undefined;
  /** A write is under way, or will be tried again. */
  #isBusy = false;
  /** The last line that was begun has no end. */
  #isCut = false;
  /** Those that the log was told of. */
  readonly defects = new SurvivedDefects();
  #dropped = 0;
  /** Of those dropped, how many {@link recovered} was told. */
  #told = 0;

  constructor(fd: 1 | 2, runtime: Runtime) {
    this.#runtime = runtime;
    const { fd: own, blocks } = openFor(fd);
    this.#fd = own;
    this.#blocks = blocks;
    process.on("exit", () => this.#writeLastWords());
  }

  /** How many lines were not written, and never will be. */
  get dropped(): number {
    return this.#dropped;
  }

  /** `line` ends with a line feed. */
  write(line: string): void {
    this.before();
    const bytes = Buffer.from(line);
    this.#queue.push(bytes);
    this.#queuedBytes += bytes.length;
    while (this.#queuedBytes > queuedBytesMax) {
      this.#queuedBytes -= this.#queue.shift()!.length;
      this.#dropped++;
    }
    this.#write();
  }

  #write(): void {
    while (!this.#isBusy) {
      this.#batch ??= this.#nextBatch();
      const batch = this.#batch;
      if (batch === undefined) return;
      const rest = batch.bytes.subarray(batch.written);
      if (this.#blocks) {
        this.#isBusy = true;
        write(this.#fd, rest, (error, count) => {
          this.#isBusy = false;
          if (error === null) this.#advance(batch, count);
          else this.#giveUp(batch);
          this.#write();
        });
        return;
      }
      try {
        this.#advance(batch, writeSync(this.#fd, rest));
      } catch (error) {
        if (isFull(error)) {
          this.#isBusy = true;
          this.#runtime.after(retryAfterMs, () => {
            this.#isBusy = false;
            this.#write();
          });
          return;
        }
        this.#giveUp(batch);
      }
    }
  }

  #nextBatch(): Batch | undefined {
    if (this.#queue.length === 0) return undefined;
    let count = 0;
    let size = 0;
    while (
      count < this.#queue.length &&
      (count === 0 || size + this.#queue[count]!.length <= batchBytesMax)
    ) {
      size += this.#queue[count++]!.length;
    }
    const lines = this.#queue.splice(0, count);
    this.#queuedBytes -= size;
    return { lines: count, bytes: Buffer.concat(this.#isCut ? [lineFeed, ...lines] : lines), written: 0 };
  }

  #advance(batch: Batch, count: number): void {
    batch.written += count;
    if (batch.written < batch.bytes.length) return;
    this.#batch = undefined;
    this.#isCut = false;
    if (this.#queue.length > 0 || this.#told === this.#dropped) return;
    const lines = this.#dropped - this.#told;
    this.#told = this.#dropped;
    this.recovered(lines);
  }

  /** The disk is full, or nobody can read any more. The next line is tried again. */
  #giveUp(batch: Batch): void {
    this.#batch = undefined;
    this.#isCut ||= batch.written > 0;
    this.#dropped += batch.lines;
  }

  /** As the process ends: nothing of the event loop runs any more. */
  #writeLastWords(): void {
    const untilMs = this.#runtime.monotonicMs() + lastWordsMs;
    // What one of libuv's threads is writing comes first, and the process waits for it.
    if (this.#blocks && this.#isBusy) {
      this.#batch = undefined;
      pause(lastWordsRetryMs);
    }
    for (;;) {
      this.#batch ??= this.#nextBatch();
      const batch = this.#batch;
      if (batch === undefined) return;
      try {
        batch.written += writeSync(this.#fd, batch.bytes.subarray(batch.written));
        if (batch.written === batch.bytes.length) this.#batch = undefined;
      } catch (error) {
        if (!isFull(error) || this.#runtime.monotonicMs() >= untilMs) return;
        pause(lastWordsRetryMs);
      }
    }
  }
}

const lineFeed = Buffer.from("\n");

function isFull(error: unknown): boolean {
  return error instanceof Error && "code" in error && error.code === "EAGAIN";
}

function pause(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

function openFor(fd: 1 | 2): { readonly fd: number; readonly blocks: boolean } {
  if (fstatSync(fd).isFile()) return { fd, blocks: true };
  try {
    // Opened anew, as the mode would hold for every process that shares the terminal or the pipe.
    const flags = constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY;
    return { fd: openSync(`/proc/self/fd/${fd}`, flags), blocks: false };
  } catch {
    // A socket, or a system other than Linux. Node's own stream makes pipes and sockets non-blocking, but not terminals.
    const stream = fd === 1 ? process.stdout : process.stderr;
    return { fd, blocks: stream.isTTY === true };
  }
}
