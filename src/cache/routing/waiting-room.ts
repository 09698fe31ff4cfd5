/** Operations that can't go on just now: their partition is sealed, opening or without an owner, or their slot is locked. Bounded. */
import type { Runtime, Timer } from "../../base/runtime.ts";

export interface Waiter {
  readonly partition: number;
  readonly deadlineAtMs: number;
  /** What it keeps in memory. */
  readonly sizeBytes: number;
  /** Something has changed, or the time it asked for has come: it may enter again. */
  retry(): void;
  expire(): void;
  close(): void;
}

interface Seat {
  readonly waiter: Waiter;
  readonly deadlineAtMs: number;
  readonly retryAtMs: number;
}

export const waitersMax = 65_536;
const waitingBytesMax = 256 * 1024 * 1024;
/** About what the objects of one operation take. */
const operationBytes = 256;
/** At least so long between two looks at who is due, and at most. */
const sweepMs = 10;
const sweepMsMax = 60_000;

export class WaitingRoom {
  readonly #runtime: Runtime;
  readonly #sizeBytesMax: number;
  readonly #seats = new Map<number, Seat[]>();
  #count = 0;
  #sizeBytes = 0;
  #timer: Timer | undefined;
  /** When {@link #timer} looks again. */
  #sweepAtMs = Number.POSITIVE_INFINITY;
  #closed = false;

  /** `sizeBytesMax`: what all that wait may keep in memory. */
  constructor(runtime: Runtime, sizeBytesMax: number = waitingBytesMax) {
    this.#runtime = runtime;
    this.#sizeBytesMax = Math.min(sizeBytesMax, waitingBytesMax);
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get count(): number {
    return this.#count;
  }

  /** False: it is full, and the waiter was not taken. `retryInMs`: also retried after that time, changed or not. */
  enter(waiter: Waiter, retryInMs = Number.POSITIVE_INFINITY): boolean {
    if (this.#closed) {
      waiter.close();
      return true;
    }
    if (this.#count >= waitersMax || this.#sizeBytes + waiter.sizeBytes > this.#sizeBytesMax) return false;
    this.#count++;
    this.#sizeBytes += waiter.sizeBytes;
    const seats = this.#seats.get(waiter.partition);
    const { deadlineAtMs } = waiter;
    const seat = { waiter, deadlineAtMs, retryAtMs: this.#runtime.monotonicMs() + retryInMs };
    if (seats === undefined) this.#seats.set(waiter.partition, [seat]);
    else seats.push(seat);
    this.#sweepBy(dueAtMs(seat));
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

  /** Lets everybody who waits for the partition try again, in the order in which they came. */
  wake(partition: number): void {
    for (const seat of this.#take(partition)) seat.waiter.retry();
  }

  wakeAll(): void {
    for (const partition of [...this.#seats.keys()]) this.wake(partition);
  }

  /** Whoever waits, or comes later, is told that the node is closed. */
  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const partition of [...this.#seats.keys()]) {
      for (const seat of this.#take(partition)) seat.waiter.close();
    }
  }

  #take(partition: number): Seat[] {
    const seats = this.#seats.get(partition) ?? [];
    this.#seats.delete(partition);
    for (const seat of seats) this.#left(seat);
    return seats;
  }

  #left(seat: Seat): void {
    this.#count--;
    this.#sizeBytes -= seat.waiter.sizeBytes;
  }

  /** Soon after somebody is due, and not before. */
  #sweepBy(dueAtMs: number): void {
    if (dueAtMs >= this.#sweepAtMs) return;
    this.#timer?.cancel();
    const nowMs = this.#runtime.monotonicMs();
    const delayMs = Math.min(Math.max(dueAtMs - nowMs, sweepMs), sweepMsMax);
    this.#sweepAtMs = nowMs + delayMs;
    this.#timer = this.#runtime.after(delayMs, () => this.#sweep());
  }

  #sweep(): void {
    this.#timer = undefined;
    this.#sweepAtMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#runtime.monotonicMs();
    const late: Seat[] = [];
    const due: Seat[] = [];
    let nextAtMs = Number.POSITIVE_INFINITY;
    for (const [partition, seats] of this.#seats) {
      const staying = seats.filter((seat) => {
        if (seat.deadlineAtMs <= nowMs) late.push(seat);
        else if (seat.retryAtMs <= nowMs) due.push(seat);
        else {
          nextAtMs = Math.min(nextAtMs, dueAtMs(seat));
          return true;
        }
        this.#left(seat);
        return false;
      });
      if (staying.length > 0) this.#seats.set(partition, staying);
      else this.#seats.delete(partition);
    }
    for (const seat of late) seat.waiter.expire();
    for (const seat of due) seat.waiter.retry();
    if (this.#count > 0 && !this.#closed) this.#sweepBy(nextAtMs);
  }
}

function dueAtMs({ deadlineAtMs, retryAtMs }: Seat): number {
  return Math.min(deadlineAtMs, retryAtMs);
}
