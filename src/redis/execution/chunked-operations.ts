/**
 * Operations that need not happen at once, in pieces: no node works long on one, no more than some megabytes of results are on their way, and
 * the next waits until the client has taken what the last has given.
 */

import type { RingcacheError } from "../../base/errors.ts";
import { Code, type Operation, operation } from "../../cache/keyspace/operation.ts";
import { kept, type Result } from "../../cache/keyspace/result.ts";
import { runOperationsMax } from "../../cache/operations/execute.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { type Key, Span } from "../../storage/span.ts";
import { keyBytesMax } from "../resp/limits.ts";
import { type Ended, runTogether } from "./atomic-batch.ts";
import type { Call } from "./call.ts";
import type { OperationList } from "./operation-list.ts";

const mib = 1024 * 1024;
/**
 * Operations per round; fewer if their results are large. Each is several objects that live until the round ends. Those of
 * wider rounds are promoted to the old generation, where garbage accumulates beyond the node's memory budget.
 */
const operationsMax = 4_096;
/** So many are dealt with at once: about a millisecond's work. */
const operationsAtOnce = 1_024;
/** A request with fewer takes no time that is worth sharing. */
const fewOperations = 256;
/** Of what a round sends, and of results that wait for those before them. One operation may have more. */
const requestBytesMax = 4 * mib;
const resultBytesMax = 8 * mib;
/** What an operation may cost its node beside what it is given; see `costOf`. */
const operationBytes = 256;

/**
 * Carries the operations out: atomically if all their keys are in one slot, else in pieces, each in a partition. Calls `each` with every operation's
 * result, in order, valid during the call; then `ended`, early if something fails: other operations may have been carried out all the same.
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
  if (together === undefined || together.isCut) {
    new ChunkedOperations(call, operations, each, ended).next();
    return;
  }
  runTogether(call, together.operations, (error, results) => {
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

export interface Together {
  readonly operations: readonly Operation[];
  /** These are the first, and there are more than can happen at once. */
  readonly isCut: boolean;
}

/** Undefined if their keys are in several partitions. */
export function ofOnePartition({ context: { ring } }: Call, operations: OperationList): Together | undefined {
  const first: Operation[] = [];
  let keyBytes = 0;
  let partition: number | undefined;
  for (let i = 0; i < operations.length; i++) {
    if (i > runOperationsMax || keyBytes > keyBytesMax) return { operations: first, isCut: true };
    const one = operations.at(i)!;
    const its = ring?.partitionFor(one.keys[0]!.buffer);
    partition ??= its;
    if (its !== partition) return undefined;
    first.push(one);
    for (const key of one.keys) keyBytes += key.length;
  }
  return { operations: first, isCut: first.length > runOperationsMax };
}

/** Only what is in one slot is promised to happen at once. */
export function isOneSlot(operations: readonly Operation[]): boolean {
  const slots = new Set<number>();
  for (const { keys } of operations) for (const key of keys) slots.add(slotOfKey(key));
  return slots.size <= 1;
}

function slotOfKey({ bytes, from, to }: Key): number {
  return slotOf(bytes, from, to);
}

/** As {@link eachResult}, for results that are small. */
export function runEach(call: Call, operations: OperationList, ended: Ended): void {
  const all: Result[] = [];
  eachResult(
    call,
    operations,
    (result) => all.push(result),
    (error) => ended(error, all),
  );
}

/** Operations of one partition that are carried out together, and the places of their results. */
interface Group {
  readonly operations: Operation[];
  readonly places: number[];
}

class ChunkedOperations {
  readonly #call: Call;
  readonly #operations: OperationList;
  readonly #each: (result: Result) => void;
  readonly #ended: (error: RingcacheError | undefined) => void;
  /** The first one without a result that was given. */
  #from = 0;
  /** How many operations the round looks at. */
  #width = operationsMax;
  /** From that operation on; undefined: not carried out yet. */
  #results: (Result | undefined)[] = [];
  #heldBytes = 0;
  /** Of this round: by partition; the next operation to look at; what those before it are given. */
  readonly #groups = new Map<number, Group>();
  #next = 0;
  #givenBytes = 0;
  /** Groups without an answer. */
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
    this.#givenBytes = 0;
    this.#inTime(() => this.#collect());
  }

  #inTime(work: () => void): void {
    if (this.#operations.length <= fewOperations) work();
    else this.#call.work(work);
  }

  /** Finds what the round carries out, some operations at a time. */
  #collect(): void {
    const last = Math.min(this.#from + this.#width, this.#operations.length);
    const end = Math.min(this.#next + operationsAtOnce, last);
    const endBytes = this.#givenBytes + keyBytesMax;
    let fits = true;
    while (fits && this.#next < end && this.#givenBytes < endBytes) {
      fits = this.#results[this.#next - this.#from] !== undefined || this.#add(this.#next);
      if (fits) this.#next++;
    }
    if (fits && this.#next < last) this.#inTime(() => this.#collect());
    else this.#ask();
  }

  /** False: that would be too much for this round. */
  #add(i: number): boolean {
    const one = this.#operations.at(i)!;
    this.#givenBytes += givenBytes(one);
    if (this.#givenBytes > requestBytesMax && this.#groups.size > 0) return false;
    const partition = this.#call.context.ring?.partitionFor(one.keys[0]!.buffer) ?? 0;
    let group = this.#groups.get(partition);
    if (group === undefined) {
      group = { operations: [], places: [] };
      this.#groups.set(partition, group);
    }
    // What is to be done in one partition keeps its order: more of it has to wait for the next round.
    if (group.places.length === operationsAtOnce) return false;
    group.operations.push(one);
    group.places.push(i - this.#from);
    return true;
  }

  #ask(): void {
    const groups = [...this.#groups.values()];
    this.#groups.clear();
    this.#left = groups.length;
    const shareBytes = Math.max(resultBytesMax - this.#heldBytes, 0) / groups.length;
    // The only operation of a round is carried out whatever its result takes.
    const isOne = groups.length === 1 && groups[0]!.places.length === 1;
    for (const group of groups)
      this.#inTime(() => this.#askFor(group, isOne ? Number.POSITIVE_INFINITY : shareBytes));
  }

  /** Has the group's operations carried out, as many as fit. */
  #askFor({ operations, places }: Group, shareBytes: number): void {
    const limited = shareBytes !== Number.POSITIVE_INFINITY;
    if (limited)
      operations.unshift(limitOf(operations.reduce((sum, one) => sum + givenBytes(one), shareBytes)));
    runTogether(this.#call, operations, (error, results) => {
      // Too many steps for one batch: the next round is narrower.
      const mayNarrow =
        limited && error?.code === "OPERATION_TOO_LARGE" && error !== this.#call.attempt?.transaction.error;
      if (!mayNarrow) this.#error ??= error;
      const skipped = limited ? 1 : 0;
      for (let n = skipped; n < results.length; n++) {
        // Beyond this turn only what is copied stays as it is.
        const result = kept(results[n]!);
        this.#hold(sizeOf(result));
        this.#results[places[n - skipped]!] = result;
      }
      if (--this.#left === 0) this.#inTime(() => this.#give(0));
    });
  }

  /** Gives the results before the first that is missing, some at a time, then goes on. `given`: how many were. */
  #give(given: number): void {
    if (this.#error !== undefined) {
      this.#hold(-this.#heldBytes);
      this.#ended(this.#error);
      return;
    }
    let i = given;
    for (const end = given + operationsAtOnce; i < end; i++) {
      const result = this.#results[i];
      if (result === undefined) {
        this.#endRound(i);
        return;
      }
      this.#hold(-sizeOf(result));
      this.#each(result);
    }
    this.#inTime(() => this.#give(i));
  }

  #endRound(given: number): void {
    this.#from += given;
    this.#results = this.#results.slice(given);
    // What didn't fit is asked for with less beside it.
    if (given === 0) this.#width = Math.max(this.#width >> 2, 1);
    else this.#width = Math.min(given * 4, operationsMax);
    // What a client that has gone wanted to have written is written all the same.
    if (this.#call.isAbandoned) return;
    this.#call.whenRoom(() => this.next());
  }

  /** So many bytes more wait here. */
  #hold(sizeBytes: number): void {
    this.#heldBytes += sizeBytes;
    this.#call.hold(sizeBytes);
  }
}

/** What follows need not all be carried out: only as much, from the first on, as writes and answers no more than so many bytes. */
function limitOf(sizeBytes: number): Operation {
  return operation(Code.limit, [], { numbers: [sizeBytes] });
}

function givenBytes({ keys, values }: Operation): number {
  let sizeBytes = operationBytes;
  for (const key of keys) sizeBytes += key.length;
  for (const value of values) sizeBytes += value.length;
  return sizeBytes;
}

function sizeOf(result: Result): number {
  return result instanceof Span ? result.length : 0;
}
