/**
 * Executes multi-key requests that need not be atomic, such as a DEL across slots. Each partition gets one
 * operation, or several in sequence if it has many of the keys. Only some of the keys are processed per tick,
 * so even a hundred thousand don't block other clients.
 */

import type { RingcacheError } from "../../base/errors.ts";
import type { Operation } from "../../cache/keyspace/operation.ts";
import type { Result } from "../../cache/keyspace/result.ts";
import { atomicBatchOperationsMax } from "../../cache/operations/execute.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { keyBytesMax } from "../resp/limits.ts";
import type { Call } from "./call.ts";

/** Keys per operation: about a millisecond of work, both here and at the partition's owner. */
const keysMax = 512;
/** The limit for all operations in flight. Other clients' requests queue behind them on the peer links. */
const underWayKeysMax = 2_048;
const sizeBytesMax = 1024 * 1024;
/** The limit for all operations in flight. A single operation may exceed it. */
const underWayBytesMax = 16 * 1024 * 1024;
/** A request with at most this many keys is fast enough to bypass the scheduler. */
const fewKeys = 256;

/** The request's keys in one partition, as indexes into its arguments. */
interface Share {
  readonly places: number[];
  /** How many of the keys have been sent. */
  done: number;
}

/** Creates the operation for the keys at the given argument indexes. */
export type MakeOperation = (places: readonly number[]) => Operation;

export class ByPartition {
  readonly #call: Call;
  readonly #args: readonly Buffer[];
  readonly #step: 1 | 2;
  readonly #make: MakeOperation;
  readonly #ended: (error: RingcacheError | undefined, results: readonly Result[]) => void;
  readonly #shares = new Map<number, Share>();
  /**
   * Partitions whose next operation may be sent. Each has at most one in flight, which preserves the order of
   * its keys.
   */
  readonly #ready: Share[] = [];
  readonly #results: Result[] = [];
  #underWayKeys = 0;
  #underWayBytes = 0;
  #isWorking = false;
  #error: RingcacheError | undefined;

  /**
   * The keys are every `step`th argument after the command name, each followed by its value if `step` is 2.
   * `ended` receives the operations' results in any order. After a failure no further operations start, but
   * others may already have executed.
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

  /** Groups the keys from index `from` onward by partition, in chunks. */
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

  /** Starts as many operations as the in-flight limits allow, and ends the request when none are left. */
  #goOn(): void {
    if (this.#isWorking) return;
    // Only reads are abandoned: the writes of a disconnected client are still completed.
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

/**
 * Whether the request's keys (every `step`th argument after the command name) are all in one slot and few
 * enough for a single operation.
 */
export function isAtOnce(args: readonly Buffer[], step: 1 | 2 = 1): boolean {
  if (args.length > atomicBatchOperationsMax * step) return false;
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
