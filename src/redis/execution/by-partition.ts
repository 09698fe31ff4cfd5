/**
 * Requests on many keys that need not happen at once, such as a DEL of keys of several slots: one operation in each partition, or one after the
 * other where a partition has many of the keys. A turn deals with some of the keys, so a hundred thousand of them hold nobody up.
 */

import type { RingcacheError } from "../../base/errors.ts";
import type { Operation } from "../../cache/keyspace/operation.ts";
import type { Result } from "../../cache/keyspace/result.ts";
import { runOperationsMax } from "../../cache/operations/execute.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { keyBytesMax } from "../resp/limits.ts";
import type { Call } from "./call.ts";

/** Of one operation: about a millisecond's work, here and at the partition's owner. */
const keysMax = 512;
/** Of all operations under way. Other clients' requests queue behind them on the peer links. */
const underWayKeysMax = 2_048;
const sizeBytesMax = 1024 * 1024;
/** Of all operations under way; one alone may have more. */
const underWayBytesMax = 16 * 1024 * 1024;
/** A request with fewer keys takes no time that is worth sharing. */
const fewKeys = 256;

/** The request's keys in one partition, as places among its arguments. */
interface Share {
  readonly places: number[];
  /** How many of them were dealt with. */
  done: number;
}

/** Makes the operation on some of the keys, whose places among the arguments are given. */
export type MakeOperation = (places: readonly number[]) => Operation;

export class ByPartition {
  readonly #call: Call;
  readonly #args: readonly Buffer[];
  readonly #step: 1 | 2;
  readonly #make: MakeOperation;
  readonly #ended: (error: RingcacheError | undefined, results: readonly Result[]) => void;
  readonly #shares = new Map<number, Share>();
  /** Those of which something may be carried out now: what a partition is asked keeps its order. */
  readonly #ready: Share[] = [];
  readonly #results: Result[] = [];
  #underWayKeys = 0;
  #underWayBytes = 0;
  #isWorking = false;
  #error: RingcacheError | undefined;

  /**
   * The keys are every `step`th argument from the second on; their values, if there are any, lie between them. `ended`: with the operations'
   * results, in any order. If one fails no more are begun, but others may have been carried out.
   */
  constructor(
    call: Call,
    step: 1 | 2,
    make: MakeOperation,
    ended: (error: RingcacheError | undefined, results: readonly Result[]) => void,
  ) {
    this.#call = call;
    this.#args = call.args;
    this.#step = step;
    this.#make = make;
    this.#ended = ended;
  }

  begin(): void {
    this.#inTime(() => this.#sort(1));
  }

  #inTime(work: () => void): void {
    if (this.#args.length <= fewKeys * this.#step) work();
    else this.#call.work(work);
  }

  /** Finds the partitions of the keys from that place on, some at a time. */
  #sort(from: number): void {
    const { ring } = this.#call.context;
    const end = Math.min(from + 4 * keysMax * this.#step, this.#args.length);
    let i = from;
    for (let keyBytes = 0; i < end && keyBytes < sizeBytesMax; i += this.#step) {
      keyBytes += this.#args[i]!.length;
      const partition = ring?.partitionFor(this.#args[i]!) ?? 0;
      let share = this.#shares.get(partition);
      if (share === undefined) {
        share = { places: [], done: 0 };
        this.#shares.set(partition, share);
        this.#ready.push(share);
      }
      share.places.push(i);
    }
    if (i < this.#args.length) this.#inTime(() => this.#sort(i));
    else this.#goOn();
  }

  /** Begins as many operations as may be under way, and ends once nothing is left. */
  #goOn(): void {
    if (this.#isWorking) return;
    // What a client that has gone wanted to have written is written all the same.
    if (this.#call.isAbandoned) this.#ready.length = 0;
    if (this.#ready.length === 0) {
      if (this.#underWayKeys === 0) this.#ended(this.#error, this.#results);
      return;
    }
    if (this.#underWayKeys >= underWayKeysMax || this.#underWayBytes >= underWayBytesMax) return;
    this.#isWorking = true;
    this.#inTime(() => {
      const share = this.#ready.shift();
      if (share !== undefined) this.#askFor(share);
      this.#isWorking = false;
      this.#goOn();
    });
  }

  #askFor(share: Share): void {
    const { places, done } = share;
    let sizeBytes = 0;
    let end = done;
    while (end < places.length && end - done < keysMax && sizeBytes < sizeBytesMax) {
      const place = places[end++]!;
      for (let i = place; i < place + this.#step; i++) sizeBytes += this.#args[i]!.length;
    }
    share.done = end;
    this.#underWayKeys += end - done;
    this.#underWayBytes += sizeBytes;
    this.#call.execute(this.#make(places.slice(done, end)), (error, result) => {
      this.#underWayKeys -= end - done;
      this.#underWayBytes -= sizeBytes;
      if (error === undefined) this.#results.push(result);
      this.#answered(share, error);
    });
  }

  #answered(share: Share, error: RingcacheError | undefined): void {
    this.#error ??= error;
    if (this.#error !== undefined) this.#ready.length = 0;
    else if (share.done < share.places.length) this.#ready.push(share);
    this.#goOn();
  }
}

/** Whether all keys of the request, every `step`th argument from the second on, are in one slot, and few enough to be dealt with at once. */
export function isAtOnce(args: readonly Buffer[], step: 1 | 2 = 1): boolean {
  if (args.length > runOperationsMax * step) return false;
  const slot = slotOf(args[1]!);
  let keyBytes = args[1]!.length;
  for (let i = 1 + step; i < args.length; i += step) {
    keyBytes += args[i]!.length;
    if (keyBytes > keyBytesMax || slotOf(args[i]!) !== slot) return false;
  }
  return true;
}

export function sumOf(counts: readonly Result[]): number {
  return counts.reduce<number>((sum, count) => sum + Number(count), 0);
}
