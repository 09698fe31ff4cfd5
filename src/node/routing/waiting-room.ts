/**
 * A bounded queue for operations that can't proceed, because their partition is sealed, activating or without
 * an owner, or their slot is locked.
 */
import type { Runtime } from "../../base/runtime.ts";
import { Deadlines, type Pending } from "../protocol/deadlines.ts";

export interface Waiter {
  readonly partition: number;
  readonly deadlineAtMs: number;
  /** The memory that the waiter retains. */
  readonly sizeBytes: number;
  /** Called when the partition's state has changed or the retry delay has passed. The waiter may enter again. */
  retry(): void;
  expire(): void;
  close(): void;
}

interface WaitingEntry extends Pending {
  readonly waiter: Waiter;
}

export const waitersMax = 65_536;
const waitingBytesMax = 256 * 1024 * 1024;
/** The approximate size of one operation's objects. */
const operationBytes = 256;

export class WaitingRoom {
  readonly #runtime: Runtime;
  readonly #sizeBytesMax: number;
  readonly #waiters = new Map<number, Set<WaitingEntry>>();
  readonly #deadlines: Deadlines;
  #count = 0;
  #sizeBytes = 0;
  #closed = false;

  /** `sizeBytesMax` limits the memory that all waiters together retain. */
  constructor(runtime: Runtime, sizeBytesMax: number = waitingBytesMax) {
    this.#runtime = runtime;
    this.#deadlines = new Deadlines(runtime);
    this.#sizeBytesMax = Math.min(sizeBytesMax, waitingBytesMax);
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get count(): number {
    return this.#count;
  }

  /**
   * Returns false if the room is full. With `retryInMs`, the waiter is retried after that delay even if
   * nothing has changed.
   */
  enter(waiter: Waiter, retryInMs = Number.POSITIVE_INFINITY): boolean {
    if (this.#closed) {
      waiter.close();
      return true;
    }
    if (this.#count >= waitersMax || this.#sizeBytes + waiter.sizeBytes > this.#sizeBytesMax) return false;
    this.#count++;
    this.#sizeBytes += waiter.sizeBytes;
    const { deadlineAtMs, partition } = waiter;
    const entry: WaitingEntry = {
      waiter,
      dueAtMs: Math.min(deadlineAtMs, this.#runtime.monotonicMs() + retryInMs),
      place: 0,
      overdue: () => {
        if (!this.#leave(entry)) return;
        if (deadlineAtMs <= this.#runtime.monotonicMs()) waiter.expire();
        else waiter.retry();
      },
      close: () => this.#leave(entry) && waiter.close(),
    };
    this.#waiters.set(partition, (this.#waiters.get(partition) ?? new Set<WaitingEntry>()).add(entry));
    this.#deadlines.add(entry);
    return true;
  }

  /** Accounts for an operation that waits elsewhere, until {@link release}. False: there is no memory for it. */
  reserve(sizeBytes: number): boolean {
    if (this.#sizeBytes + sizeBytes + operationBytes > this.#sizeBytesMax) return false;
    this.#sizeBytes += sizeBytes + operationBytes;
    return true;
  }

  release(sizeBytes: number): void {
    this.#sizeBytes -= sizeBytes + operationBytes;
  }

  /** Retries the partition's waiters in arrival order. */
  wake(partition: number): void {
    for (const entry of [...(this.#waiters.get(partition) ?? [])].filter((one) => this.#leave(one)))
      entry.waiter.retry();
  }

  wakeAll(): void {
    for (const partition of [...this.#waiters.keys()]) this.wake(partition);
  }

  /** Closes all current and future waiters. */
  close(): void {
    this.#closed = true;
    this.#deadlines.close();
  }

  /** Returns false if the waiter has already left. */
  #leave(entry: WaitingEntry): boolean {
    const { partition, sizeBytes } = entry.waiter;
    const waiters = this.#waiters.get(partition);
    if (waiters?.delete(entry) !== true) return false;
    if (waiters.size === 0) this.#waiters.delete(partition);
    this.#deadlines.remove(entry);
    this.#count--;
    this.#sizeBytes -= sizeBytes;
    return true;
  }
}
