/** Numbers a router's writes, and knows which ones it still waits for. Owners deduplicate by these numbers. */
import type { WriteAnswer } from "../protocol/wire.ts";

/** One write, or a batch with consecutive numbers. */
export interface SentWrites {
  /** The write at that index is committed. */
  completed(answer: WriteAnswer, index: number): void;
}

interface Range {
  readonly first: number;
  readonly end: number;
  /** Of its unanswered writes. */
  count: number;
  writes: SentWrites | undefined;
}

/** Answered ranges are removed together. */
const answeredMax = 64;

export class UnansweredWrites {
  /** Ascending. Those before `#head` are answered. */
  #ranges: Range[] = [];
  #head = 0;
  #answered = 0;
  #next = 1;

  /** No write with a lower number is waited for. */
  get oldest(): number {
    while (this.#head < this.#ranges.length && this.#ranges[this.#head]!.count === 0) this.#head++;
    return this.#ranges[this.#head]?.first ?? this.#next;
  }

  /** Returns the first of `count` new numbers. */
  add(writes: SentWrites, count = 1): number {
    const first = this.#next;
    this.#next += count;
    this.#ranges.push({ first, end: this.#next, count, writes });
    return first;
  }

  /**
   * So many writes of the range with that number are answered. A write that leaves its batch to be retried keeps the
   * whole range unanswered.
   */
  answered(sequence: number, count = 1): void {
    const range = this.#find(sequence)!;
    range.count -= count;
    if (range.count > 0) return;
    range.writes = undefined;
    if (++this.#answered < answeredMax + this.#ranges.length / 2) return;
    this.#ranges = this.#ranges.filter(({ count: left }) => left > 0);
    this.#head = 0;
    this.#answered = 0;
  }

  /** The batch with that number is being reused, so it must not be told of {@link completed} writes any more. */
  release(sequence: number): void {
    const range = this.#find(sequence);
    if (range !== undefined) range.writes = undefined;
  }

  /** This node holds the write's only replica and has received it, so its client need not wait for the owner's reply. */
  completed(sequence: number, answer: WriteAnswer): void {
    const range = this.#find(sequence);
    range?.writes?.completed(answer, sequence - range.first);
  }

  #find(sequence: number): Range | undefined {
    let low = this.#head;
    let high = this.#ranges.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#ranges[middle]!.end <= sequence) low = middle + 1;
      else high = middle;
    }
    const range = this.#ranges[low];
    return range !== undefined && range.first <= sequence ? range : undefined;
  }
}
