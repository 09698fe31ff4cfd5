/**
 * Chooses the rate-limit counters to evict, with the CLOCK algorithm under both eviction policies. Each call after a
 * client's first saves its counter for one more pass, up to two. So a flood of distinct keys displaces its own counters,
 * and not those of clients that keep calling.
 */
import type { Entries } from "./entries.ts";
import { Flag } from "./extension.ts";
import { smallIntegerAt } from "./integer.ts";
import { isExpiredAt, Mark, recordBytesAt } from "./record.ts";
import { Queue, type Segment } from "./segments.ts";
import type { Span } from "./span.ts";

/** A counter that arrives from a sync or the disk has no access history, so its count stands in for that. */
export function initialFrequencyOf({ bytes, from, to }: Span, flags: number): number {
  const count = smallIntegerAt(bytes, from + (flags & Flag.length), to);
  return count > 0 ? Math.min(count, Mark.frequency) : 0;
}

export class CounterEvictor {
  readonly #entries: Entries;
  /** The scan position in the queue's oldest segment. */
  #segment: Segment | undefined;
  #at = 0;

  constructor(entries: Entries) {
    this.#entries = entries;
  }

  /** Visits the oldest record of the queue, if there is one, and evicts or requeues it. */
  step(
    nowMs: number,
    evicted: (key: Buffer, hasExpired: boolean) => void,
    isLocked?: (key: Buffer) => boolean,
  ): void {
    const { segments } = this.#entries;
    const { oldest } = segments.list(Queue.counters);
    if (oldest === undefined) return;
    const { bytes } = oldest;
    const at = this.#segment === oldest ? this.#at : 0;
    this.#segment = oldest;
    this.#at = at + recordBytesAt(bytes, at);
    if ((bytes[at]! & Mark.dead) !== 0) return;
    const ref = segments.refAt(oldest.number, at);
    const frequency = bytes[at]! & Mark.frequency;
    const hasExpired = isExpiredAt(bytes, at, nowMs);
    if (isLocked?.(segments.keyOf(ref)) === true) this.#entries.move(ref, Queue.counters, frequency);
    else if (frequency > 1 && !hasExpired) this.#entries.move(ref, Queue.counters, frequency - 1);
    else {
      evicted(segments.keyOf(ref), hasExpired);
      this.#entries.remove(ref);
    }
  }
}
