/** A partition's uncommitted writes and the replies that wait for them. Nothing is allocated per write. */

import type { RingcacheError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import type { Result } from "../../engine/results/result.ts";
import type { Listener } from "../protocol/answers.ts";

/** Takes the place of the key hash for an invalidation's marker, which has no key. */
export const markerHash: number = 2 ** 33;
/** Marks a queue item that is not a write, but only a reply that waits for earlier writes. */
const noHash = -markerHash;

/** The limit on one partition's replies that wait for its replicas. */
export const waitingMax = 65_536;
/** Up to this queue length, a linear search is faster than an index. */
const searchedMax = 64;
/** The size limit of the pool of reusable queue items. */
const spareMax = 2_048;

class QueueItem {
  lsn = 0;
  hash = noHash;
  /** Undefined if no reply is waiting. */
  listener: Listener | undefined;
  number = 0;
  result: Result = null;
  deadlineAtMs = 0;
  next: QueueItem | undefined;
}

/** Shared by all partitions, so that the next one is likely in the CPU cache. */
const spare: QueueItem[] = [];

export class Uncommitted {
  /** The number of queued writes and replies. */
  waiting = 0;
  #first: QueueItem | undefined;
  #last: QueueItem | undefined;
  /** By hash, the last LSN. It exists only once a long queue has been searched. */
  #index: Map<number, number> | undefined;

  /** Whether all writes are committed. */
  get isEmpty(): boolean {
    return this.waiting === 0;
  }

  /** Whether a key with this hash may have an uncommitted write. Keys with the same hash wait for each other. */
  has(hash: number): boolean {
    if (this.waiting > searchedMax) {
      this.#index ??= this.#newIndex();
      return this.#index.has(hash);
    }
    for (let item = this.#first; item !== undefined; item = item.next) {
      if (item.hash === hash) return true;
    }
    return false;
  }

  /** Queues a write to a key with this hash. LSNs must not decrease. */
  add(lsn: number, hash: number): void {
    invariant(lsn >= (this.#last?.lsn ?? 0), "uncommitted writes are out of order");
    const item = spare.pop() ?? new QueueItem();
    item.lsn = lsn;
    item.hash = hash;
    item.next = undefined;
    if (this.#last === undefined) this.#first = item;
    else this.#last.next = item;
    this.#last = item;
    this.waiting++;
    this.#index?.set(hash, lsn);
  }

  /**
   * Queues a reply that depends on the writes up to `lsn`, which must be the latest. `result` must not change
   * afterwards.
   */
  wait(lsn: number, listener: Listener, number: number, result: Result, deadlineAtMs: number): void {
    if (this.#last?.lsn !== lsn || this.#last.listener !== undefined) this.add(lsn, noHash);
    const last = this.#last!;
    last.listener = listener;
    last.number = number;
    last.result = result;
    last.deadlineAtMs = deadlineAtMs;
  }

  /** Marks the writes up to `lsn` as committed, and delivers their waiting replies in order. */
  commit(lsn: number): void {
    for (let item = this.#first; item !== undefined && item.lsn <= lsn; item = this.#first) {
      const { listener, number, result } = item;
      this.#removeFirst(item);
      listener?.done(number, result);
    }
  }

  /** Whether a reply's deadline may pass before this monotonic time. */
  mayExpireBefore(atMs: number): boolean {
    if (this.waiting > searchedMax) return true;
    for (let item = this.#first; item !== undefined; item = item.next)
      if (item.listener !== undefined && item.deadlineAtMs < atMs) return true;
    return false;
  }

  /** Fails the replies whose deadline has passed. Their writes stay queued until they commit. */
  expire(nowMs: number, error: () => RingcacheError): void {
    const late: [Listener, number][] = [];
    for (let item = this.#first; item !== undefined; item = item.next) {
      if (item.listener === undefined || item.deadlineAtMs > nowMs) continue;
      late.push([item.listener, item.number]);
      item.listener = undefined;
    }
    for (const [listener, number] of late) listener.failed(number, error());
  }

  /** Empties the queue and returns the replies that were waiting. */
  clear(): [Listener, number][] {
    const waiting: [Listener, number][] = [];
    for (let item = this.#first; item !== undefined; item = this.#first) {
      if (item.listener !== undefined) waiting.push([item.listener, item.number]);
      this.#removeFirst(item);
    }
    return waiting;
  }

  #removeFirst(item: QueueItem): void {
    this.#first = item.next;
    if (--this.waiting === 0) {
      this.#last = undefined;
      this.#index = undefined;
    }
    if (this.#index?.get(item.hash) === item.lsn) this.#index.delete(item.hash);
    item.listener = undefined;
    item.result = null;
    item.next = undefined;
    if (spare.length < spareMax) spare.push(item);
  }

  #newIndex(): Map<number, number> {
    const index = new Map<number, number>();
    for (let item = this.#first; item !== undefined; item = item.next) index.set(item.hash, item.lsn);
    return index;
  }
}
