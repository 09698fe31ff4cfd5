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
const inFlightKeysMax = 2_048;
const sizeBytesMax = 1024 * 1024;
/** The limit for all operations in flight. A single operation may exceed it. */
const inFlightBytesMax = 16 * 1024 * 1024;
/** A request with at most this many keys is fast enough to bypass the scheduler. */
const fewKeys = 256;

/** The request's keys in one partition, as indexes into its arguments. */
interface PartitionKeys {
  readonly indexes: number[];
  /** How many of the keys have been sent. */
  done: number;
}

/** Creates the operation for the keys at the given argument indexes. */
export type MakeOperation = (indexes: readonly number[]) => Operation;

export class ByPartition {
  readonly #call: Call;
  readonly #args: readonly Buffer[];
  readonly #step: 1 | 2;
  readonly #make: MakeOperation;
  readonly #ended: (error: RingcacheError | undefined, results: readonly Result[]) => void;
  readonly #keysByPartition = new Map<number, PartitionKeys>();
  /**
   * Partitions whose next operation may be sent. Each has at most one in flight, which preserves the order of
   * its keys.
   */
  readonly #ready: PartitionKeys[] = [];
  readonly #results: Result[] = [];
  #inFlightKeys = 0;
  #inFlightBytes = 0;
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
    this.#schedule(() => this.#groupKeys(1));
  }

  #schedule(work: () => void): void {
    if (this.#args.length <= fewKeys * this.#step) work();
    else this.#call.work(work);
  }

  /** Groups the keys from index `from` onward by partition, in chunks. */
  #groupKeys(from: number): void {
    const { ring } = this.#call.context;
    const end = Math.min(from + 4 * keysMax * this.#step, this.#args.length);
    let i = from;
    for (let keyBytes = 0; i < end && keyBytes < sizeBytesMax; i += this.#step) {
      keyBytes += this.#args[i]!.length;
      const partition = ring?.partitionFor(this.#args[i]!) ?? 0;
      let group = this.#keysByPartition.get(partition);
      if (group === undefined) {
        group = { indexes: [], done: 0 };
        this.#keysByPartition.set(partition, group);
        this.#ready.push(group);
      }
      group.indexes.push(i);
    }
    if (i < this.#args.length) this.#schedule(() => this.#groupKeys(i));
    else this.#sendMore();
  }

  /** Starts as many operations as the in-flight limits allow, and ends the request when none are left. */
  #sendMore(): void {
    if (this.#isWorking) return;
    // Only reads are abandoned: the writes of a disconnected client are still completed.
    if (this.#call.isAbandoned) this.#ready.length = 0;
    if (this.#ready.length === 0) {
      if (this.#inFlightKeys === 0) this.#ended(this.#error, this.#results);
      return;
    }
    if (this.#inFlightKeys >= inFlightKeysMax || this.#inFlightBytes >= inFlightBytesMax) return;
    this.#isWorking = true;
    this.#schedule(() => {
      const group = this.#ready.shift();
      if (group !== undefined) this.#send(group);
      this.#isWorking = false;
      this.#sendMore();
    });
  }

  #send(group: PartitionKeys): void {
    const { indexes, done } = group;
    let sizeBytes = 0;
    let end = done;
    while (end < indexes.length && end - done < keysMax && sizeBytes < sizeBytesMax) {
      const index = indexes[end++]!;
      for (let i = index; i < index + this.#step; i++) sizeBytes += this.#args[i]!.length;
    }
    group.done = end;
    this.#inFlightKeys += end - done;
    this.#inFlightBytes += sizeBytes;
    this.#call.execute(this.#make(indexes.slice(done, end)), (error, result) => {
      this.#inFlightKeys -= end - done;
      this.#inFlightBytes -= sizeBytes;
      if (error === undefined) this.#results.push(result);
      this.#answered(group, error);
    });
  }

  #answered(group: PartitionKeys, error: RingcacheError | undefined): void {
    this.#error ??= error;
    if (this.#error !== undefined) this.#ready.length = 0;
    else if (group.done < group.indexes.length) this.#ready.push(group);
    this.#sendMore();
  }
}

/**
 * Whether the request's keys (every `step`th argument after the command name) are all in one slot and few
 * enough for a single operation.
 */
export function fitsOneOperation(args: readonly Buffer[], step: 1 | 2 = 1): boolean {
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
