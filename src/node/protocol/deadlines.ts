/** One timer for the deadlines of many operations. */
import { type Runtime, type Timer, untilCheck } from "../../base/runtime.ts";

/** Operations end within this time after their deadline. */
const sweepMs = 10;

export interface Pending {
  /** On the monotonic clock. It may move later, but never earlier. */
  readonly dueAtMs: number;
  /** The index in the pending list, managed by {@link Deadlines}. */
  place: number;
  /** Called when it is due. It must remove itself, or move {@link dueAtMs}. */
  overdue(): void;
  /** The node is closing. */
  close(): void;
}

export class Deadlines {
  readonly #runtime: Runtime;
  /** Not a Set, whose deletions allocate in V8's old generation. */
  readonly #pending: Pending[] = [];
  #timer: Timer | undefined;
  #sweepAtMs = Number.POSITIVE_INFINITY;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  add(operation: Pending): void {
    operation.place = this.#pending.push(operation) - 1;
    this.#sweepBy(operation.dueAtMs);
  }

  /** Does nothing if it isn't pending. */
  remove(operation: Pending): void {
    if (this.#pending[operation.place] !== operation) return;
    const last = this.#pending.pop()!;
    if (last === operation) return;
    this.#pending[operation.place] = last;
    last.place = operation.place;
  }

  close(): void {
    this.#timer?.cancel();
    for (const operation of [...this.#pending]) operation.close();
  }

  #sweepBy(dueAtMs: number): void {
    if (dueAtMs + sweepMs >= this.#sweepAtMs) return;
    const runtime = this.#runtime;
    const nowMs = runtime.monotonicMs();
    this.#sweepAtMs = Math.max(dueAtMs, nowMs) + sweepMs;
    this.#timer?.cancel();
    // After a stall, replies that are ready to be read come first.
    this.#timer = runtime.after(untilCheck(runtime, this.#sweepAtMs - nowMs), () =>
      runtime.soon(() => this.#sweep()),
    );
  }

  #sweep(): void {
    const nowMs = this.#runtime.monotonicMs();
    const due = this.#pending.filter(({ dueAtMs }) => dueAtMs <= nowMs);
    // Ending one operation may end another.
    for (const late of due.sort((a, b) => a.dueAtMs - b.dueAtMs))
      if (this.#pending[late.place] === late) late.overdue();
    this.#sweepAtMs = Number.POSITIVE_INFINITY;
    this.#sweepBy(this.#pending.reduce((first, { dueAtMs }) => Math.min(first, dueAtMs), this.#sweepAtMs));
  }
}
