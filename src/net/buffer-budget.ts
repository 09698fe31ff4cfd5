/**
 * One bound for the memory of a node that isn't entries: requests being received, answers that nobody reads, queues. Whoever holds much
 * reports it; past the bound the client that holds the most is closed, as Redis does with `maxmemory-clients`.
 */

import type { Runtime } from "../base/runtime.ts";
import type { Log } from "../telemetry/log.ts";

/** Something that holds memory: a client's connection, or a queue of the node's own. */
export interface BufferHolder {
  /** At this moment. */
  readonly heldBytes: number;
  /** All bytes that it has received and sent: one that stands still is closed before one that moves. Absent: a queue, never closed. */
  readonly movedBytes?: number;
  /** Gives everything back in this turn, and tells the client why if it can. */
  closeForMemory?(): void;
}

/** Who holds less needn't report it; the room for that is beside the budget. */
export const unreportedBytesMax: number = 16 * 1024;
const tellEveryMs = 10_000;

/** Room for the largest request and the largest answer. */
export const buffersBytesMin: number = 32 * 1024 * 1024;
/** For those that are given none. */
export const defaultBuffersBytesMax: number = 64 * 1024 * 1024;

/** `maxBuffersBytes`, or, if that is 0, a quarter of what a node has for entries, and at least {@link defaultBuffersBytesMax}. */
export function buffersBytesOf(maxBuffersBytes: number, maxMemoryBytes: number): number {
  return maxBuffersBytes || Math.max(Math.floor(maxMemoryBytes / 4), defaultBuffersBytesMax);
}

interface Report {
  bytes: number;
  moved: number;
  /** When it was last seen to have moved something. */
  movedAtMs: number;
}

export interface BufferBudgetOptions {
  readonly sizeBytesMax: number;
  readonly runtime: Runtime;
  readonly log: Log;
}

export class BufferBudget {
  readonly sizeBytesMax: number;
  /** Clients that were closed, or whose request was refused, for want of room. */
  closed = 0;
  refused = 0;
  /**
   * A client was closed in this turn of the event loop, and what it held comes back after it: until then no request is to be begun, as
   * its answer may be large.
   */
  isFreeing = false;
  readonly #runtime: Runtime;
  readonly #log: Log;
  readonly #reports = new Map<BufferHolder, Report>();
  readonly #queues = new Set<BufferHolder>();
  #sumBytes = 0;
  #toldMs = Number.NEGATIVE_INFINITY;
  #untold = 0;

  constructor({ sizeBytesMax, runtime, log }: BufferBudgetOptions) {
    this.sizeBytesMax = sizeBytesMax;
    this.#runtime = runtime;
    this.#log = log;
  }

  /** Queues of the node's own: they needn't report, but are looked at whenever somebody does. */
  include(queue: BufferHolder): void {
    this.#queues.add(queue);
  }

  /** What all hold just now. */
  get heldBytes(): number {
    this.#measureQueues();
    for (const holder of this.#reports.keys()) this.#measure(holder);
    return this.#sumBytes;
  }

  /** By the last reports, so it costs nothing. */
  get isHalfUsed(): boolean {
    return 2 * this.#sumBytes >= this.sizeBytesMax;
  }

  /**
   * To be called when `holder` has come to hold more. May close clients, `holder` too. Costs next to nothing below
   * {@link unreportedBytesMax}.
   */
  grown(holder: BufferHolder): void {
    this.#measure(holder);
    this.#measureQueues();
    while (this.#sumBytes > this.sizeBytesMax) {
      if (this.heldBytes <= this.sizeBytesMax) return;
      const largest = this.#largest();
      if (largest === undefined) return;
      this.#close(largest);
    }
  }

  /** To be called when it is gone. */
  gone(holder: BufferHolder): void {
    this.#sumBytes -= this.#reports.get(holder)?.bytes ?? 0;
    this.#reports.delete(holder);
  }

  /**
   * Whether there is room for `bytes` more, asked before they are taken. Closes clients that hold as much and stand still; false: the
   * request is to be refused.
   */
  hasRoomFor(bytes: number): boolean {
    this.#measureQueues();
    while (this.#sumBytes + bytes > this.sizeBytesMax && this.heldBytes + bytes > this.sizeBytesMax) {
      const largest = this.#largest();
      if (
        bytes > this.sizeBytesMax ||
        largest === undefined ||
        this.#reports.get(largest)!.bytes < bytes / 2
      ) {
        this.refused++;
        return false;
      }
      this.#close(largest);
    }
    return true;
  }

  #measureQueues(): void {
    for (const queue of this.#queues) this.#measure(queue);
  }

  #measure(holder: BufferHolder): void {
    const { heldBytes: bytes, movedBytes: moved = 0 } = holder;
    const report = this.#reports.get(holder);
    if (bytes < unreportedBytesMax) {
      if (report !== undefined) this.gone(holder);
      return;
    }
    this.#sumBytes += bytes - (report?.bytes ?? 0);
    if (report === undefined) {
      this.#reports.set(holder, { bytes, moved, movedAtMs: this.#runtime.monotonicMs() });
      return;
    }
    report.bytes = bytes;
    if (report.moved === moved) return;
    report.moved = moved;
    report.movedAtMs = this.#runtime.monotonicMs();
  }

  /** Of the clients that hold more than half as much as the largest: the one that has stood still for the longest. */
  #largest(): BufferHolder | undefined {
    let mostBytes = 0;
    for (const [holder, { bytes }] of this.#reports) {
      if (holder.closeForMemory !== undefined) mostBytes = Math.max(mostBytes, bytes);
    }
    let found: BufferHolder | undefined;
    let sinceMs = Number.POSITIVE_INFINITY;
    for (const [holder, { bytes, movedAtMs }] of this.#reports) {
      if (holder.closeForMemory === undefined || bytes <= mostBytes / 2 || movedAtMs >= sinceMs) continue;
      found = holder;
      sinceMs = movedAtMs;
    }
    return found;
  }

  readonly #freed = (): void => {
    this.isFreeing = false;
  };

  #close(holder: BufferHolder): void {
    const bytes = this.#reports.get(holder)!.bytes;
    this.gone(holder);
    this.closed++;
    this.#untold++;
    if (!this.isFreeing) this.#runtime.soon(this.#freed);
    this.isFreeing = true;
    holder.closeForMemory!();
    const nowMs = this.#runtime.monotonicMs();
    if (nowMs - this.#toldMs < tellEveryMs) return;
    this.#log.warn(
      { event: "buffers-full", closed: this.#untold, bytes, maxBuffersBytes: this.sizeBytesMax },
      `client buffers exceed --max-buffers (${Math.round(this.sizeBytesMax / 1024 ** 2)} MB): disconnected the largest client`,
    );
    this.#toldMs = nowMs;
    this.#untold = 0;
  }
}
