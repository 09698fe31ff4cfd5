/** Numbers a router's writes, and knows which ones it still waits for. Owners deduplicate by these numbers. */
import type { WriteAnswer } from "../protocol/wire.ts";

export interface SentWrite {
  /** The write is committed. */
  completed(answer: WriteAnswer): void;
}

/** Below the number of deduplication records that an owner keeps for one router. */
const unansweredMax = 250_000;
/** Answered writes are removed in batches of at least this size. */
const answeredMax = 256;

export class UnansweredWrites {
  /** Ascending. The writes before `#head` are answered, as are those that are undefined. */
  #sequences: number[] = [];
  #writes: (SentWrite | undefined)[] = [];
  #head = 0;
  #answered = 0;
  #next = 1;

  /** The sequence number of the oldest unanswered write, or the next number if there is none. */
  get oldest(): number {
    while (this.#head < this.#writes.length && this.#writes[this.#head] === undefined) this.#head++;
    return this.#sequences[this.#head] ?? this.#next;
  }

  get isFull(): boolean {
    return this.#writes.length - this.#answered >= unansweredMax;
  }

  /** Returns the write's number. */
  add(write: SentWrite): number {
    this.#sequences.push(this.#next);
    this.#writes.push(write);
    return this.#next++;
  }

  answered(sequence: number): void {
    this.#writes[this.#indexOf(sequence)] = undefined;
    if (++this.#answered < answeredMax + this.#writes.length / 2) return;
    this.#sequences = this.#sequences.filter((_, i) => this.#writes[i] !== undefined);
    this.#writes = this.#writes.filter((write) => write !== undefined);
    this.#head = 0;
    this.#answered = 0;
  }

  /** This node holds the write's only replica and has received it, so its client need not wait for the owner's reply. */
  completed(sequence: number, answer: WriteAnswer): void {
    const at = this.#indexOf(sequence);
    if (this.#sequences[at] === sequence) this.#writes[at]?.completed(answer);
  }

  /** The index of the first write whose number is at least `sequence`. */
  #indexOf(sequence: number): number {
    let low = this.#head;
    let high = this.#sequences.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#sequences[middle]! < sequence) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
