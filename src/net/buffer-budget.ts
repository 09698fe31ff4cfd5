/**
 * One limit for a node's memory other than entries: partly received requests, unsent replies and queues.
 * Large transfers wait for an {@link TransferAdmission}, which keeps clients that make progress within the limit.
 *
 * Large holders also report their usage. Above the limit, the clients that hold the most are disconnected, as with
 * Redis's `maxmemory-clients`. Among clients of similar size, the longest-stalled one goes first.
 */

import type { Runtime } from "../base/runtime.ts";
import type { Log } from "../telemetry/log.ts";
import { LogThrottle } from "../telemetry/log-throttle.ts";
import { TransferAdmission } from "./admission.ts";

/** A client connection or internal queue that holds memory. */
export interface BufferHolder {
  readonly heldBytes: number;
  /**
   * Total bytes received and sent, so that stalled clients are closed before active ones. Absent for a queue,
   * which is never closed.
   */
  readonly movedBytes?: number;
  /** Releases all buffers in this tick, and sends the client an error if possible. */
  closeForMemory?(): void;
}

/** Holders below this size needn't report, and don't count against the budget. */
export const unreportedBytesMax: number = 16 * 1024;
/** A larger budget admits no more transfers at once: they would only queue on the peer links, where they can time out. */
const admittedBudgetBytesMax = 128 * 1024 * 1024;
const logEveryMs = 10_000;

/** Used when no limit is configured. */
export const defaultBuffersBytesMax: number = 64 * 1024 * 1024;

/** `maxBuffersBytes` or, if that is 0, a quarter of the entry memory but at least {@link defaultBuffersBytesMax}. */
export function buffersBytesOf(maxBuffersBytes: number, maxMemoryBytes: number): number {
  return maxBuffersBytes || Math.max(Math.floor(maxMemoryBytes / 4), defaultBuffersBytesMax);
}

interface Report {
  bytes: number;
  moved: number;
  /** When the holder was last seen to send or receive data. */
  movedAtMs: number;
}

export interface BufferBudgetOptions {
  readonly sizeBytesMax: number;
  readonly runtime: Runtime;
  readonly log: Log;
}

export class BufferBudget {
  readonly sizeBytesMax: number;
  /** Admits the requests and replies of this node's clients. */
  readonly clients: TransferAdmission;
  /** Admits the requests that other nodes route here. */
  readonly peers: TransferAdmission;
  /** Counts of clients closed, and of requests refused, because the budget was exhausted. */
  closed = 0;
  refused = 0;
  /**
   * A client was closed in this tick, and its memory is freed only afterwards. Until then no request may
   * start, because its reply might be large.
   */
  isFreeing = false;
  readonly #runtime: Runtime;
  readonly #log: Log;
  readonly #reports = new Map<BufferHolder, Report>();
  readonly #queues = new Set<BufferHolder>();
  #transitBytes: () => number = () => 0;
  #sumBytes = 0;
  readonly #logThrottle = new LogThrottle(logEveryMs);

  constructor({ sizeBytesMax, runtime, log }: BufferBudgetOptions) {
    this.sizeBytesMax = sizeBytesMax;
    // The default budget admits one of the largest values from clients, and one from peers. The rest is for their copies
    // on the peer links, and for input that is read ahead.
    const bytes = Math.min(sizeBytesMax, admittedBudgetBytesMax);
    this.clients = new TransferAdmission(runtime, bytes / 8, bytes / 5);
    this.peers = new TransferAdmission(runtime, bytes / 16, bytes / 8);
    this.#runtime = runtime;
    this.#log = log;
  }

  /** Registers an internal queue. Queues don't report; they are measured whenever another holder does. */
  include(queue: BufferHolder): void {
    this.#queues.add(queue);
  }

  /** Releases the queues of a node that failed to start. Its servers keep this budget for the next attempt. */
  excludeQueues(): void {
    for (const queue of this.#queues) this.gone(queue);
    this.#queues.clear();
  }

  /** Registers the data on the peer links. Flow control limits it and closing a client wouldn't free it, so it closes none. */
  includeTransit(sizeBytes: () => number): void {
    this.#transitBytes = sizeBytes;
  }

  /** Measures all buffers and returns their total. */
  get heldBytes(): number {
    return this.#measureAll() + this.#transitBytes();
  }

  #measureAll(): number {
    this.#measureQueues();
    for (const holder of this.#reports.keys()) this.#measure(holder);
    return this.#sumBytes;
  }

  /** Cheap, because it uses the last reported sizes. */
  get usedFraction(): number {
    return this.#sumBytes / this.sizeBytesMax;
  }

  /**
   * Call when `holder` has grown. May close clients, including `holder`. Very cheap below
   * {@link unreportedBytesMax}.
   */
  grown(holder: BufferHolder): void {
    this.#measure(holder);
    this.#measureQueues();
    while (this.#sumBytes > this.sizeBytesMax) {
      if (this.#measureAll() <= this.sizeBytesMax) return;
      const largest = this.#largest();
      if (largest === undefined) return;
      this.#close(largest);
    }
  }

  /** Call when `holder` has closed. */
  gone(holder: BufferHolder): void {
    this.#sumBytes -= this.#reports.get(holder)?.bytes ?? 0;
    this.#reports.delete(holder);
  }

  /**
   * Call before allocating `bytes`. To make room, it closes clients that hold at least half as much, stalled
   * ones first. If it returns false, the request must be refused.
   */
  hasRoomFor(bytes: number): boolean {
    this.#measureQueues();
    while (this.#sumBytes + bytes > this.sizeBytesMax && this.#measureAll() + bytes > this.sizeBytesMax) {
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

  /** The longest-stalled client among those that hold more than half as much as the largest. */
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
    if (!this.isFreeing) this.#runtime.soon(this.#freed);
    this.isFreeing = true;
    holder.closeForMemory!();
    const closed = this.#logThrottle.admit(this.#runtime.monotonicMs());
    if (closed === 0) return;
    this.#log.warn(
      { event: "buffers-full", closed, bytes, maxBuffersBytes: this.sizeBytesMax },
      `client buffers exceed --max-buffers (${Math.round(this.sizeBytesMax / 1024 ** 2)} MB): disconnected the largest client`,
    );
  }
}
