/**
 * Writes lines to stdout or stderr without ever blocking on the reader. A write to a pipe or terminal whose
 * reader has stalled would hang the process: immediately on the event loop, or at exit on libuv's thread
 * pool. Pipes and terminals are therefore written in non-blocking mode, with a bounded queue for the backlog.
 * Writes to a file may be slow but always finish, so they use the thread pool.
 */
import { constants, fstatSync, openSync, write, writeSync } from "node:fs";
import type { Runtime } from "../../base/runtime.ts";
import { InternalErrors } from "../../telemetry/log.ts";

/** Beyond this, the oldest queued lines are dropped, because the newest explain why a process ended. */
const queuedBytesMax = 256 * 1024;
/** The size limit of one write, unless a single line is longer. */
const batchBytesMax = 16 * 1024;
const retryAfterMs = 50;
/** How long an exit may be delayed to flush the remaining lines to a slow reader. */
const exitFlushMs = 500;
const exitFlushRetryMs = 5;

interface Batch {
  readonly lines: number;
  readonly bytes: Buffer;
  /** The number of bytes written so far. */
  written: number;
}

export class LogSink {
  /** Called with the number of dropped lines once the output has caught up again. */
  recovered: (lines: number) => void = () => {};
  /** Called before each line, for example to clear a progress bar from the terminal. */
  before: () => void = () => {};
  readonly #runtime: Runtime;
  readonly #fd: number;
  /** Whether a write may block this thread. */
  readonly #blocks: boolean;
  #queue: Buffer[] = [];
  #queuedBytes = 0;
  #batch: Batch | undefined;
  /** A write is in progress, or a retry is scheduled. */
  #isBusy = false;
  /** The last write failed partway, so the output may end in the middle of a line. */
  #isCut = false;
  /** The internal errors that have been reported to the log. */
  readonly internalErrors = new InternalErrors();
  #dropped = 0;
  /** The number of dropped lines already reported to {@link recovered}. */
  #reportedDrops = 0;

  constructor(fd: 1 | 2, runtime: Runtime) {
    this.#runtime = runtime;
    const { fd: own, blocks } = openFor(fd);
    this.#fd = own;
    this.#blocks = blocks;
    process.on("exit", () => this.#flushAtExit());
  }

  /** The total number of dropped lines. */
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
          else this.#dropBatch(batch);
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
        this.#dropBatch(batch);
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
    if (this.#queue.length > 0 || this.#reportedDrops === this.#dropped) return;
    const lines = this.#dropped - this.#reportedDrops;
    this.#reportedDrops = this.#dropped;
    this.recovered(lines);
  }

  /** Drops a batch because the disk is full or the reader is gone. Later lines are still attempted. */
  #dropBatch(batch: Batch): void {
    this.#batch = undefined;
    this.#isCut ||= batch.written > 0;
    this.#dropped += batch.lines;
  }

  /** Flushes synchronously at exit, when the event loop no longer runs. */
  #flushAtExit(): void {
    const untilMs = this.#runtime.monotonicMs() + exitFlushMs;
    // Let the write on libuv's thread pool go first. The process waits for it anyway, so it isn't repeated.
    if (this.#blocks && this.#isBusy) {
      this.#batch = undefined;
      pause(exitFlushRetryMs);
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
        pause(exitFlushRetryMs);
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
    // Reopen the file: changing the mode of the inherited descriptor would affect every process that shares
    // the terminal or pipe.
    const flags = constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY;
    return { fd: openSync(`/proc/self/fd/${fd}`, flags), blocks: false };
  } catch {
    // A socket, or a system other than Linux. Node's own stream makes pipes and sockets non-blocking, but not terminals.
    const stream = fd === 1 ? process.stdout : process.stderr;
    return { fd, blocks: stream.isTTY === true };
  }
}
