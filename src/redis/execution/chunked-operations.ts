/**
 * Executes operations that need not be atomic in chunks. No node spends long on one chunk, only a few
 * megabytes of results are in flight, and the next round waits until the client has read the results of the
 * previous one.
 */

import type { RingcacheError } from "../../base/errors.ts";
import { Code, type Operation, operation } from "../../cache/keyspace/operation.ts";
import { detached, type Result } from "../../cache/keyspace/result.ts";
import { atomicBatchOperationsMax } from "../../cache/operations/execute.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { type Key, Span } from "../../storage/span.ts";
import { keyBytesMax } from "../resp/limits.ts";
import { type Ended, executeAtomicBatch } from "./atomic-batch.ts";
import type { Call } from "./call.ts";
import type { OperationList } from "./operation-list.ts";

const mib = 1024 * 1024;
/**
 * Operations per round; fewer if their results are large. Each is several objects that live until the round ends. Those of
 * wider rounds are promoted to the old generation, where garbage accumulates beyond the node's memory budget.
 */
const operationsMax = 4_096;
/** About a millisecond of work. */
const operationsPerChunk = 1_024;
/** A request with at most this many operations is fast enough to bypass the scheduler. */
const fewOperations = 256;
/**
 * Limits on the bytes that a round sends, and on results buffered behind earlier ones. A single operation may
 * exceed them.
 */
const requestBytesMax = 4 * mib;
const resultBytesMax = 8 * mib;
/** The cost of an operation to its node, excluding its keys and values; see `costOf`. */
const operationBytes = 256;

/**
 * Executes the operations: atomically if all their keys are in one slot, otherwise in per-partition chunks.
 * Calls `each` with every result in order; a result is valid only during that call. Then calls `ended`. After
 * a failure `ended` is called early, and other operations may still have executed.
 */
export function eachResult(
  call: Call,
  operations: OperationList,
  each: (result: Result) => void,
  ended: (error: RingcacheError | undefined) => void,
): void {
  if (operations.length === 0) {
    ended(undefined);
    return;
  }
  const together = ofOnePartition(call, operations);
  if (together === undefined || together.isTruncated) {
    new ChunkedOperations(call, operations, each, ended).next();
    return;
  }
  executeAtomicBatch(call, together.operations, (error, results) => {
    if (
      error?.code === "OPERATION_TOO_LARGE" &&
      (call.attempt !== undefined || !isOneSlot(together.operations))
    ) {
      new ChunkedOperations(call, operations, each, ended).next();
      return;
    }
    for (const result of results) each(result);
    ended(error);
  });
}

export interface PartitionBatch {
  readonly operations: readonly Operation[];
  /**
   * True if there are too many operations for one atomic batch. `operations` then holds only the first ones.
   */
  readonly isTruncated: boolean;
}

/** Returns undefined if the operations' keys are in several partitions. */
export function ofOnePartition(
  { context: { ring } }: Call,
  operations: OperationList,
): PartitionBatch | undefined {
  const first: Operation[] = [];
  let keyBytes = 0;
  let partition: number | undefined;
  for (let i = 0; i < operations.length; i++) {
    if (i > atomicBatchOperationsMax || keyBytes > keyBytesMax)
      return { operations: first, isTruncated: true };
    const one = operations.at(i)!;
    const its = ring?.partitionFor(one.keys[0]!.buffer);
    partition ??= its;
    if (its !== partition) return undefined;
    first.push(one);
    for (const key of one.keys) keyBytes += key.length;
  }
  return { operations: first, isTruncated: first.length > atomicBatchOperationsMax };
}

/** Atomicity is guaranteed only within one slot. */
export function isOneSlot(operations: readonly Operation[]): boolean {
  const slots = new Set<number>();
  for (const { keys } of operations) for (const key of keys) slots.add(slotOfKey(key));
  return slots.size <= 1;
}

function slotOfKey({ bytes, from, to }: Key): number {
  return slotOf(bytes, from, to);
}

/** Like {@link eachResult}, but collects the results, which must be small. */
export function runEach(call: Call, operations: OperationList, ended: Ended): void {
  const all: Result[] = [];
  eachResult(
    call,
    operations,
    (result) => all.push(result),
    (error) => ended(error, all),
  );
}

/** Operations of one partition that are sent as one batch, and the indexes of their results. */
interface Group {
  readonly operations: Operation[];
  readonly indexes: number[];
}

class ChunkedOperations {
  readonly #call: Call;
  readonly #operations: OperationList;
  readonly #each: (result: Result) => void;
  readonly #ended: (error: RingcacheError | undefined) => void;
  /** The index of the first operation whose result has not been delivered. */
  #from = 0;
  /** How many operations the round covers. */
  #width = operationsMax;
  /** Results from {@link #from} onward; undefined for operations that have not executed yet. */
  #results: (Result | undefined)[] = [];
  #heldBytes = 0;
  /**
   * The state of the current round: its operations by partition, the next index to collect, and the request
   * bytes collected so far.
   */
  readonly #groups = new Map<number, Group>();
  #next = 0;
  #requestBytes = 0;
  /** Groups that are still in flight. */
  #left = 0;
  #error: RingcacheError | undefined;

  constructor(
    call: Call,
    operations: OperationList,
    each: (result: Result) => void,
    ended: (error: RingcacheError | undefined) => void,
  ) {
    this.#call = call;
    this.#operations = operations;
    this.#each = each;
    this.#ended = ended;
  }

  next(): void {
    if (this.#from === this.#operations.length) {
      this.#ended(undefined);
      return;
    }
    this.#next = this.#from;
    this.#requestBytes = 0;
    this.#schedule(() => this.#collect());
  }

  #schedule(work: () => void): void {
    if (this.#operations.length <= fewOperations) work();
    else this.#call.work(work);
  }

  /** Collects the round's operations, in chunks. */
  #collect(): void {
    const last = Math.min(this.#from + this.#width, this.#operations.length);
    const end = Math.min(this.#next + operationsPerChunk, last);
    const endBytes = this.#requestBytes + keyBytesMax;
    let fits = true;
    while (fits && this.#next < end && this.#requestBytes < endBytes) {
      fits = this.#results[this.#next - this.#from] !== undefined || this.#add(this.#next);
      if (fits) this.#next++;
    }
    if (fits && this.#next < last) this.#schedule(() => this.#collect());
    else this.#sendRound();
  }

  /** Returns false if the operation doesn't fit in this round. */
  #add(i: number): boolean {
    const one = this.#operations.at(i)!;
    this.#requestBytes += requestBytesOf(one);
    if (this.#requestBytes > requestBytesMax && this.#groups.size > 0) return false;
    const partition = this.#call.context.ring?.partitionFor(one.keys[0]!.buffer) ?? 0;
    let group = this.#groups.get(partition);
    if (group === undefined) {
      group = { operations: [], indexes: [] };
      this.#groups.set(partition, group);
    }
    // To preserve the order within a partition, its further operations wait for the next round.
    if (group.indexes.length === operationsPerChunk) return false;
    group.operations.push(one);
    group.indexes.push(i - this.#from);
    return true;
  }

  #sendRound(): void {
    const groups = [...this.#groups.values()];
    this.#groups.clear();
    this.#left = groups.length;
    const shareBytes = Math.max(resultBytesMax - this.#heldBytes, 0) / groups.length;
    // If a round has only one operation, it executes however large its result is.
    const isOne = groups.length === 1 && groups[0]!.indexes.length === 1;
    for (const group of groups)
      this.#schedule(() => this.#sendGroup(group, isOne ? Number.POSITIVE_INFINITY : shareBytes));
  }

  /** Executes as many of the group's operations as fit in `shareBytes`. */
  #sendGroup({ operations, indexes }: Group, shareBytes: number): void {
    const limited = shareBytes !== Number.POSITIVE_INFINITY;
    if (limited)
      operations.unshift(limitOf(operations.reduce((sum, one) => sum + requestBytesOf(one), shareBytes)));
    executeAtomicBatch(this.#call, operations, (error, results) => {
      // Too many steps for one batch: the next round is narrower.
      const mayNarrow =
        limited && error?.code === "OPERATION_TOO_LARGE" && error !== this.#call.attempt?.transaction.error;
      if (!mayNarrow) this.#error ??= error;
      const skipped = limited ? 1 : 0;
      for (let n = skipped; n < results.length; n++) {
        // A result must be copied to remain valid after this tick.
        const result = detached(results[n]!);
        this.#hold(sizeOf(result));
        this.#results[indexes[n - skipped]!] = result;
      }
      if (--this.#left === 0) this.#schedule(() => this.#deliver(0));
    });
  }

  /**
   * Delivers results in chunks up to the first missing one, and then ends the round. `delivered` is the number
   * delivered so far.
   */
  #deliver(delivered: number): void {
    if (this.#error !== undefined) {
      this.#hold(-this.#heldBytes);
      this.#ended(this.#error);
      return;
    }
    let i = delivered;
    for (const end = delivered + operationsPerChunk; i < end; i++) {
      const result = this.#results[i];
      if (result === undefined) {
        this.#endRound(i);
        return;
      }
      this.#hold(-sizeOf(result));
      this.#each(result);
    }
    this.#schedule(() => this.#deliver(i));
  }

  #endRound(delivered: number): void {
    this.#from += delivered;
    this.#results = this.#results.slice(delivered);
    // An operation whose result didn't fit is retried in a smaller round.
    if (delivered === 0) this.#width = Math.max(this.#width >> 2, 1);
    else this.#width = Math.min(delivered * 4, operationsMax);
    // Only reads are abandoned: the writes of a disconnected client are still completed.
    if (this.#call.isAbandoned) return;
    this.#call.whenRoom(() => this.next());
  }

  /** Accounts for buffered result bytes. */
  #hold(sizeBytes: number): void {
    this.#heldBytes += sizeBytes;
    this.#call.hold(sizeBytes);
  }
}

/**
 * An operation that cuts the batch short: the operations after it execute in order only while their writes
 * and results fit in `sizeBytes`.
 */
function limitOf(sizeBytes: number): Operation {
  return operation(Code.limit, [], { numbers: [sizeBytes] });
}

function requestBytesOf({ keys, values }: Operation): number {
  let sizeBytes = operationBytes;
  for (const key of keys) sizeBytes += key.length;
  for (const value of values) sizeBytes += value.length;
  return sizeBytes;
}

function sizeOf(result: Result): number {
  return result instanceof Span ? result.length : 0;
}
