/** An owner's buffer of the changes that one watcher hasn't acknowledged yet. */

import { Queue } from "../../base/queue.ts";
import {
  type Change,
  ChangeKind,
  changeSizeBytes,
  type FeedAnswer,
  type Filter,
  feedSizeBytesMax,
} from "./change.ts";

/** The total size of all feeds of a node. */
export interface FeedMemory {
  sizeBytes: number;
}

/** A change in the feeds, which counts once however many of them hold it. */
export interface SharedChange {
  readonly change: Change;
  holders: number;
}

const referenceBytes = 8;
const sharedOverheadBytes = 64;

export class WatchFeed {
  filter: Filter;
  /** See `FeedRequest.watcher`. */
  watcher: string | undefined;
  /** False while the feed is only prepared. */
  hasBegun = false;
  /** The time of the last poll, on the monotonic clock. */
  polledAtMs: number;
  readonly #held: FeedMemory;
  readonly #changes = new Queue<SharedChange>();
  #sizeBytes = 0;
  /** The sequence number of the first buffered change. */
  #from = 1;
  #pendingReply: ((answer: FeedAnswer) => void) | undefined;

  constructor(filter: Filter, nowMs: number, held: FeedMemory) {
    this.filter = filter;
    this.polledAtMs = nowMs;
    this.#held = held;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** The sequence number of the last change that the watcher has. */
  get acknowledged(): number {
    return this.#from - 1;
  }

  /** The sequence number of the last change. */
  get last(): number {
    return this.acknowledged + this.#changes.length;
  }

  /** Whether a poll is waiting for its reply. */
  get hasPendingPoll(): boolean {
    return this.#pendingReply !== undefined;
  }

  /** Acknowledges the changes up to number `after`, and replies with the later ones as soon as there are any. */
  poll(after: number, nowMs: number, reply: (answer: FeedAnswer) => void): void {
    // End any earlier poll: the watcher may be polling again because its link broke.
    this.answer();
    this.polledAtMs = nowMs;
    const known = Math.min(Math.max(after + 1 - this.#from, 0), this.#changes.length);
    this.#take(known);
    this.#pendingReply = reply;
    if (this.#changes.length > 0) this.answer();
  }

  add(shared: SharedChange): void {
    const isFull = this.#sizeBytes + changeSizeBytes(shared.change) > feedSizeBytesMax;
    if (!isFull || this.filter.isLossless === true) this.#push(shared);
    else this.overflow(shared.change);
  }

  /** Replaces all buffered changes, up to `last`, with one gap. */
  overflow(last: Change = this.#changes.at(this.#changes.length - 1)!.change): void {
    this.#take(this.#changes.length);
    this.#push({ change: { ...last, kind: ChangeKind.gap, name: "" }, holders: 0 });
  }

  /** Replies to the waiting poll, if any, with the buffered changes. */
  answer(state: FeedAnswer["state"] = "open"): void {
    const asked = this.#pendingReply;
    this.#pendingReply = undefined;
    asked?.({ state, from: this.#from, changes: this.#page() });
  }

  end(): void {
    this.#take(this.#changes.length);
    this.answer("over");
  }

  #page(): Change[] {
    const page: Change[] = [];
    for (let sizeBytes = 0; sizeBytes < feedSizeBytesMax && page.length < this.#changes.length;) {
      const { change } = this.#changes.at(page.length)!;
      page.push(change);
      sizeBytes += changeSizeBytes(change);
    }
    return page;
  }

  #push(shared: SharedChange): void {
    this.#changes.push(shared);
    const sizeBytes = changeSizeBytes(shared.change);
    this.#sizeBytes += sizeBytes;
    this.#held.sizeBytes += referenceBytes + (shared.holders++ === 0 ? sharedOverheadBytes + sizeBytes : 0);
  }

  /** Removes the first `count` changes. Their sequence numbers are not reused. */
  #take(count: number): void {
    for (let i = 0; i < count; i++) {
      const shared = this.#changes.shift()!;
      const sizeBytes = changeSizeBytes(shared.change);
      this.#sizeBytes -= sizeBytes;
      this.#held.sizeBytes -= referenceBytes + (--shared.holders === 0 ? sharedOverheadBytes + sizeBytes : 0);
    }
    this.#from += count;
  }
}
