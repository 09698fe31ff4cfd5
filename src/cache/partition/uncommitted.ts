/** A partition's writes that some replica still lacks, and the answers that wait for them. Nothing is allocated per write. */
import type { RingcacheError } from "../../base/errors.ts";
import type { Result } from "../keyspace/result.ts";
import type { Answer } from "../protocol/answers.ts";

/** In place of a key's hash: the write is about no key, or about all. */
export const anyHash: number = 2 ** 33;
/** The place only waits for the writes before it. */
const noHash = -anyHash;

/** Answers of one partition that wait for its backups. */
export const waitingMax = 65_536;
/** So many writes are searched faster than they are indexed. */
const searchedMax = 64;
/** So many places are kept for reuse. */
const spareMax = 2_048;

class Place {
  lsn = 0;
  hash = noHash;
  /** Undefined: nobody waits for it, any more or at all. */
  answer: Answer | undefined;
  result: Result = null;
  deadlineAtMs = 0;
  next: Place | undefined;
}

/** Shared by all partitions, so that the next one is likely in the CPU cache. */
const spare: Place[] = [];

export class Uncommitted {
  /** How many answers wait, and writes. */
  waiting = 0;
  #first: Place | undefined;
  #last: Place | undefined;
  /** By hash, the last LSN. It exists only once a long queue has been searched. */
  #index: Map<number, number> | undefined;

  /** Every key is as all backups have it. */
  get isEmpty(): boolean {
    return this.waiting === 0;
  }

  /** Whether some backup may lack the last write of a key with that hash. Keys that share one wait for each other. */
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

  /** A write of a key with that hash; numbers never go back. */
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

  /** An answer that rests on the writes up to `lsn`, which is the last one. `result` must stay as it is. */
  wait(lsn: number, answer: Answer, result: Result, deadlineAtMs: number): void {
    if (this.#last?.lsn !== lsn || this.#last.answer !== undefined) this.add(lsn, noHash);
    const last = this.#last!;
    last.answer = answer;
    last.result = result;
    last.deadlineAtMs = deadlineAtMs;
  }

  /** All backups have every write up to `lsn`: what waited for it is answered, in order. */
  settle(lsn: number): void {
    for (let place = this.#first; place !== undefined && place.lsn <= lsn; place = this.#first) {
      const { answer, result } = place;
      this.#removeFirst(place);
      answer?.done(result);
    }
  }

  /** Fails the answers whose time is over; the writes are still to be settled. */
  expire(nowMs: number, error: () => RingcacheError): void {
    const late: Answer[] = [];
    for (let place = this.#first; place !== undefined; place = place.next) {
      if (place.answer === undefined || place.deadlineAtMs > nowMs) continue;
      late.push(place.answer);
      place.answer = undefined;
    }
    for (const answer of late) answer.failed(error());
  }

  /** Forgets everything; returns the answers that waited. */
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
