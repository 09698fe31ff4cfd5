/** What one watcher has yet to be told by this owner. */
import { mutants } from "../../base/mutants.ts";
import {
  type Change,
  ChangeKind,
  changeSizeBytes,
  type FeedAnswer,
  type Filter,
  feedSizeBytesMax,
  feedsSizeBytesMax,
} from "./change.ts";

/** Of all feeds of a node together. */
export interface Held {
  sizeBytes: number;
}

export class Feed {
  readonly filter: Filter;
  /** When it was asked last, on the monotonic clock. */
  askedAtMs: number;
  readonly #held: Held;
  #changes: Change[] = [];
  #sizeBytes = 0;
  /** The number of the first of them. */
  #from = 1;
  #asked: ((answer: FeedAnswer) => void) | undefined;

  constructor(filter: Filter, nowMs: number, held: Held) {
    this.filter = filter;
    this.askedAtMs = nowMs;
    this.#held = held;
  }

  /** The watcher waits for an answer. */
  get isAsked(): boolean {
    return this.#asked !== undefined;
  }

  /** Answers with what has come after change `after`, or once something comes. The watcher has all before that. */
  ask(after: number, nowMs: number, told: (answer: FeedAnswer) => void): void {
    // It may ask again because its link broke.
    this.answer();
    this.askedAtMs = nowMs;
    const known = Math.min(Math.max(after + 1 - this.#from, 0), this.#changes.length);
    this.#take(known);
    this.#asked = told;
    if (this.#changes.length > 0) this.answer();
  }

  add(change: Change): void {
    const sizeBytes = changeSizeBytes(change);
    const isFull = this.#sizeBytes + sizeBytes > feedSizeBytesMax;
    if (isFull || this.#held.sizeBytes + sizeBytes > feedsSizeBytesMax) {
      if (mutants.dropWithoutGap) return;
      // A gap stands for all that the watcher hasn't got.
      this.#take(this.#changes.length);
      this.#push({ ...change, kind: ChangeKind.gap, name: "" });
    } else this.#push(change);
  }

  /** Tells who waits what there is. */
  answer(state: FeedAnswer["state"] = "open"): void {
    const asked = this.#asked;
    this.#asked = undefined;
    asked?.({ state, from: this.#from, changes: [...this.#changes] });
    if (mutants.sentIsHeard && asked !== undefined) this.#take(this.#changes.length);
  }

  end(): void {
    this.#take(this.#changes.length);
    this.answer("over");
  }

  #push(change: Change): void {
    this.#changes.push(change);
    this.#count(changeSizeBytes(change));
  }

  /** Their numbers aren't used again. */
  #take(count: number): void {
    for (const change of this.#changes.splice(0, count)) this.#count(-changeSizeBytes(change));
    this.#from += count;
  }

  #count(sizeBytes: number): void {
    this.#sizeBytes += sizeBytes;
    this.#held.sizeBytes += sizeBytes;
  }
}
