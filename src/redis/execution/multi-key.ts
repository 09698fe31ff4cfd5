/**
 * Executes commands on several keys. There are three entry points, by what the command needs:
 *
 * - {@link executeAtomicBatch}: operations of one partition, applied together.
 * - {@link eachResult}: one result per operation, in order, as for MGET or EXEC. Results may be large, so only a
 *   few megabytes are in flight, and the next round waits until the client has read the previous one.
 * - {@link executeOnKeys}: the same operation on every key, and only a total, as for DEL or MSET. Order across
 *   partitions doesn't matter, so hundreds of keys share one operation.
 *
 * Large requests run in chunks, so even a hundred thousand keys don't block other clients. Isolation across
 * partitions is the caller's job: see `isolation.ts`.
 */
import type { RingcacheError } from "../../base/errors.ts";
import type { ResultsOf } from "../../engine/keyspace/operation.ts";
import {
  atomicBatchOf,
  Code,
  type CodeOf,
  type Operation,
  operation,
} from "../../engine/keyspace/operation.ts";
import { atomicBatchOperationsMax } from "../../engine/operations/execute.ts";
import { detached, type Result } from "../../engine/results/result.ts";
import { Removal, removedIn } from "../../node/routing/removal.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { type Key, Span } from "../../storage/span.ts";
import { keyBytesMax } from "../resp/limits.ts";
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
/** A request with at most this many operations or keys is fast enough to bypass the scheduler. */
const fewOperations = 256;
/**
 * Limits on the bytes that a round sends, and on results buffered behind earlier ones. A single operation may
 * exceed them.
 */
const requestBytesMax = 4 * mib;
const resultBytesMax = 8 * mib;
/** The cost of an operation to its node, excluding its keys and values; see `costOf`. */
const operationBytes = 256;

/** After an error, there are no results. */
export type Ended<Results = readonly Result[]> = (
  error: RingcacheError | undefined,
  results: Results,
) => void;

/**
 * All keys must be in one partition. `partition` names it if the operations have no keys. A guard or limit
 * operation may end the batch early, which yields fewer results than operations.
 */
export function executeAtomicBatch<const Parts extends readonly Operation[]>(
  call: Call,
  operations: Parts,
  ended: Ended<ResultsOf<Parts>>,
  partition?: number,
): void {
  call.execute(atomicBatchOf(operations, partition), (error, results) =>
    ended(error, error === undefined ? results : ([] as ResultsOf<Parts>)),
  );
}

/**
 * Executes the operations: atomically if all their keys are in one slot, otherwise in per-partition chunks.
 * Calls `visit` with every result in order; a result is valid only during that call. Then calls `ended`. After
 * a failure `ended` is called early, and other operations may still have executed.
 */
export function eachResult<R extends Result>(
  call: Call,
  operations: OperationList<R>,
  visit: (result: R) => void,
  ended: (error: RingcacheError | undefined) => void,
): void {
  if (operations.length === 0) {
    ended(undefined);
    return;
  }
  const each = visit as (result: Result) => void;
  const together = ofOnePartition(call, operations);
  const inChunks = (): void => new ChunkedOperations(call, operations, each, ended).next();
  if (together === undefined || together.isTruncated) {
    call.exclusively(inChunks);
    return;
  }
  const maySplit = call.attempt !== undefined || !isOneSlot(together.operations);
  const asBatch = (): void =>
    executeAtomicBatch(call, together.operations, (error, results) => {
      if (error?.code === "OPERATION_TOO_LARGE" && maySplit) return inChunks();
      for (const result of results) each(result);
      ended(error);
    });
  if (maySplit) call.exclusively(asBatch);
  else asBatch();
}

export interface PartitionBatch {
  readonly operations: readonly Operation[];
  /** True if there are too many operations for one atomic batch. `operations` then holds only the first ones. */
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

/** Operations of one partition that are sent as one batch, and the indexes of their results. */
interface Group {
  readonly operations: Operation[];
  readonly indexes: number[];
}

/** Implements {@link eachResult} across partitions, in rounds. */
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
  return operation(Code.limit, [], { sizeBytes });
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

/** Keys per operation: about a millisecond of work, both here and at the partition's owner. */
export const keysMax = 512;
/** The limit for all operations in flight. Other clients' requests queue behind them on the peer links. */
const inFlightKeysMax = 2_048;
const sizeBytesMax = mib;
/** The limit for all operations in flight. A single operation may exceed it. */
const inFlightBytesMax = 16 * mib;

type Counted = (error: RingcacheError | undefined, count: number) => void;

type KeysCode = CodeOf<"delete" | "exists" | "setEach" | "setAll">;

/**
 * Executes the operation `code` on the request's keys, which are every `step`th argument after the command name.
 * `ended` receives the sum of the numeric results. After a failure no further operations start, but others may
 * already have executed.
 */
export function executeOnKeys(call: Call, code: KeysCode, step: 1 | 2, ended: Counted): void {
  new KeysByPartition(call, step, code, ended).begin();
}

/** One operation on all of a request's keys, or on those at `indexes`. A set operation also takes the value after each key. */
export function operationOnKeys(
  code: KeysCode,
  args: readonly Buffer[],
  step: 1 | 2,
  indexes?: readonly number[],
): Operation {
  const isSet = code === Code.setEach || code === Code.setAll;
  const keys: Buffer[] = [];
  const values: Buffer[] = [];
  const add = (i: number): void => {
    keys.push(args[i]!);
    if (isSet) values.push(args[i + 1]!);
  };
  if (indexes !== undefined) indexes.forEach(add);
  else for (let i = 1; i < args.length; i += step) add(i);
  return isSet ? operation(code, keys, { values }) : operation(code, keys);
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

/** The request's keys in one partition, as indexes into its arguments. */
interface PartitionKeys {
  readonly indexes: number[];
  /** How many of the keys have been sent. */
  done: number;
}

/** Implements {@link executeOnKeys}. */
class KeysByPartition {
  readonly #call: Call;
  readonly #args: readonly Buffer[];
  readonly #step: 1 | 2;
  readonly #code: KeysCode;
  readonly #ended: Counted;
  /** Set for a delete in several partitions that holds no locks. */
  #removal: Removal | undefined;
  readonly #keysByPartition = new Map<number, PartitionKeys>();
  /**
   * Partitions whose next operation may be sent. Each has at most one in flight, which preserves the order of
   * its keys.
   */
  readonly #ready: PartitionKeys[] = [];
  #count = 0;
  #inFlightKeys = 0;
  #inFlightBytes = 0;
  #isWorking = false;
  #error: RingcacheError | undefined;

  constructor(call: Call, step: 1 | 2, code: KeysCode, ended: Counted) {
    this.#call = call;
    this.#args = call.args;
    this.#step = step;
    this.#code = code;
    this.#ended = ended;
  }

  begin(): void {
    this.#schedule(() => this.#groupKeys(1));
  }

  #schedule(work: () => void): void {
    if (this.#args.length <= fewOperations * this.#step) work();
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
    else this.#sendFirst();
  }

  #sendFirst(): void {
    const { attempt, context } = this.#call;
    if (this.#code === Code.delete && attempt === undefined && this.#keysByPartition.size > 1)
      this.#removal = new Removal(context.service, context.runtime, context.service.sharesWindow);
    this.#sendMore();
  }

  /** Starts as many operations as the in-flight limits allow, and ends the request when none are left. */
  #sendMore(): void {
    if (this.#isWorking) return;
    // Only reads are abandoned: the writes of a disconnected client are still completed.
    if (this.#call.isAbandoned) this.#ready.length = 0;
    if (this.#ready.length === 0) {
      if (this.#inFlightKeys > 0) return;
      this.#removal?.end();
      this.#ended(this.#error, this.#count);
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
    const part = operationOnKeys(this.#code, this.#args, this.#step, indexes.slice(done, end));
    this.#call.execute(this.#removal?.requestOf(part) ?? part, (error, given) => {
      const result = error === undefined && this.#removal !== undefined ? removedIn(given) : given;
      this.#inFlightKeys -= end - done;
      this.#inFlightBytes -= sizeBytes;
      if (error === undefined && typeof result === "number") this.#count += result;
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
