/** An owner's buffer of the changes that one watcher hasn't acknowledged yet. */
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

/** The total size of all feeds of a node. */
export interface FeedMemory {
  sizeBytes: number;
}

export class Feed {
  readonly filter: Filter;
  /** The time of the last poll, on the monotonic clock. */
  polledAtMs: number;
  readonly #held: FeedMemory;
  #changes: Change[] = [];
  #sizeBytes = 0;
  /** The sequence number of the first buffered change. */
  #from = 1;
  #pendingReply: ((answer: FeedAnswer) => void) | undefined;

  constructor(filter: Filter, nowMs: number, held: FeedMemory) {
    this.filter = filter;
    this.polledAtMs = nowMs;
    this.#held = held;
  }

  /** Whether a poll is waiting for its reply. */
  get hasPendingPoll(): boolean {
    return this.#pendingReply !== undefined;
  }

  /**
   * Acknowledges the changes up to number `after`, and replies with the later ones as soon as there are any.
   */
  poll(after: number, nowMs: number, reply: (answer: FeedAnswer) => void): void {
    // End any earlier poll: the watcher may be polling again because its link broke.
    this.answer();
    this.polledAtMs = nowMs;
    const known = Math.min(Math.max(after + 1 - this.#from, 0), this.#changes.length);
    this.#take(known);
    this.#pendingReply = reply;
    if (this.#changes.length > 0) this.answer();
  }

  add(change: Change): void {
    const sizeBytes = changeSizeBytes(change);
    const isFull = this.#sizeBytes + sizeBytes > feedSizeBytesMax;
    if (isFull || this.#held.sizeBytes + sizeBytes > feedsSizeBytesMax) {
      if (mutants.dropWithoutGap) return;
      // Replace all buffered changes with one gap.
      this.#take(this.#changes.length);
      this.#push({ ...change, kind: ChangeKind.gap, name: "" });
    } else this.#push(change);
  }

  /** Replies to the waiting poll, if any, with the buffered changes. */
  answer(state: FeedAnswer["state"] = "open"): void {
    const asked = this.#pendingReply;
    this.#pendingReply = undefined;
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

  /** Removes the first `count` changes. Their sequence numbers are not reused. */
  #take(count: number): void {
    for (const change of this.#changes.splice(0, count)) this.#count(-changeSizeBytes(change));
    this.#from += count;
  }

  #count(sizeBytes: number): void {
    this.#sizeBytes += sizeBytes;
    this.#held.sizeBytes += sizeBytes;
  }
}
