/** A partition's uncommitted writes and the replies that wait for them. Nothing is allocated per write. */
import type { RingcacheError } from "../../base/errors.ts";
import type { Result } from "../keyspace/result.ts";
import type { Answer } from "../protocol/answers.ts";

/** A special key hash for a write without a key, which may affect all keys. */
export const anyHash: number = 2 ** 33;
/** Marks a queue item that is not a write, but only a reply that waits for earlier writes. */
const noHash = -anyHash;

/** The limit on one partition's replies that wait for its replicas. */
export const waitingMax = 65_536;
/** Up to this queue length, a linear search is faster than an index. */
const searchedMax = 64;
/** The size limit of the pool of reusable queue items. */
const spareMax = 2_048;

class Place {
  lsn = 0;
  hash = noHash;
  /** Undefined if no reply is waiting. */
  answer: Answer | undefined;
  result: Result = null;
  deadlineAtMs = 0;
  next: Place | undefined;
}

/** Shared by all partitions, so that the next one is likely in the CPU cache. */
const spare: Place[] = [];

export class Uncommitted {
  /** The number of queued writes and replies. */
  waiting = 0;
  #first: Place | undefined;
  #last: Place | undefined;
  /** By hash, the last LSN. It exists only once a long queue has been searched. */
  #index: Map<number, number> | undefined;

  /** Whether all writes are committed. */
  get isEmpty(): boolean {
    return this.waiting === 0;
  }

  /**
   * Whether a key with this hash may have an uncommitted write. Keys with the same hash wait for each other.
   */
  has(hash: number): boolean {
    if (this.waiting > searchedMax) {
      this.#index ??= this.#newIndex();
      return this.#index.has(hash) || this.#index.has(anyHash);
    }
    for (let place = this.#first; place !== undefined; place = place.next) {
      if (place.hash === hash || place.hash === anyHash) return true;
    }
    return false;
  }

  /** Queues a write to a key with this hash. LSNs must not decrease. */
  add(lsn: number, hash: number): void {
    const place = spare.pop() ?? new Place();
    place.lsn = lsn;
    place.hash = hash;
    place.next = undefined;
    if (this.#last === undefined) this.#first = place;
    else this.#last.next = place;
    this.#last = place;
    this.waiting++;
    this.#index?.set(hash, lsn);
  }

  /**
   * Queues a reply that depends on the writes up to `lsn`, which must be the latest. `result` must not change
   * afterwards.
   */
  wait(lsn: number, answer: Answer, result: Result, deadlineAtMs: number): void {
    if (this.#last?.lsn !== lsn || this.#last.answer !== undefined) this.add(lsn, noHash);
    const last = this.#last!;
    last.answer = answer;
    last.result = result;
    last.deadlineAtMs = deadlineAtMs;
  }

  /** Marks the writes up to `lsn` as committed, and delivers their waiting replies in order. */
  commit(lsn: number): void {
    for (let place = this.#first; place !== undefined && place.lsn <= lsn; place = this.#first) {
      const { answer, result } = place;
      this.#removeFirst(place);
      answer?.done(result);
    }
  }

  /** Fails the replies whose deadline has passed. Their writes stay queued until they commit. */
  expire(nowMs: number, error: () => RingcacheError): void {
    const late: Answer[] = [];
    for (let place = this.#first; place !== undefined; place = place.next) {
      if (place.answer === undefined || place.deadlineAtMs > nowMs) continue;
      late.push(place.answer);
      place.answer = undefined;
    }
    for (const answer of late) answer.failed(error());
  }

  /** Empties the queue and returns the replies that were waiting. */
  clear(): Answer[] {
    const waiting: Answer[] = [];
    for (let place = this.#first; place !== undefined; place = this.#first) {
      if (place.answer !== undefined) waiting.push(place.answer);
      this.#removeFirst(place);
    }
    return waiting;
  }

  #removeFirst(place: Place): void {
    this.#first = place.next;
    if (--this.waiting === 0) {
      this.#last = undefined;
      this.#index = undefined;
    }
    if (this.#index?.get(place.hash) === place.lsn) this.#index.delete(place.hash);
    place.answer = undefined;
    place.result = null;
    place.next = undefined;
    if (spare.length < spareMax) spare.push(place);
  }

  #newIndex(): Map<number, number> {
    const index = new Map<number, number>();
    for (let place = this.#first; place !== undefined; place = place.next) index.set(place.hash, place.lsn);
    return index;
  }
}
