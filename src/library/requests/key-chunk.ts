/**
 * One chunk of a call with many keys. The operations on a partition share a request, because a request and its
 * replication cost far more than an operation.
 */
import { RingcacheError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import {
  atomicBatchCode,
  atomicBatchOf,
  Code,
  type Operation,
  type Request,
} from "../../engine/keyspace/operation.ts";
import { kindOf, mayChange } from "../../engine/operations/execute.ts";
import type { Failure } from "../../engine/results/result.ts";
import { failureErrorOf, isFailure, type Result, resultSizeBytes } from "../../engine/results/result.ts";
import { operationSizeBytes, recordBytesMax } from "../../node/protocol/frame-wire.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import type { Results } from "../encoding/results.ts";
import type { BulkCall } from "./bulk-call.ts";
import { mayBeLockSpan } from "./reserved-keys.ts";
import type { Limits } from "./send.ts";

/** Keeps a request small enough to share a frame. */
const batchBytesMax = recordBytesMax / 2;

type Outcome<T> = T | undefined | Promise<T | undefined>;

interface Queued {
  readonly index: number;
  readonly operation: Operation;
  decode(result: Result): unknown;
}

interface Batch {
  readonly items: Queued[];
  sizeBytes: number;
}

/** A batch is refused as a whole, although some of its operations would be accepted alone. */
const refusalCodes: ReadonlySet<string> = new Set(["MEMORY_FULL", "OPERATION_TOO_LARGE"]);

export class KeyChunk<T> {
  /** The size of the results that have arrived. */
  resultBytes = 0;
  readonly #bulk: BulkCall;
  readonly #partitionCount: number;
  readonly #names: string[] = [];
  readonly #values: (T | undefined)[] = [];
  readonly #errors = new Map<number, Error>();
  readonly #unsent = new Map<number, Batch>();
  readonly #pending: Promise<unknown>[] = [];
  /** The index of the key whose `start` is running. */
  #adding: number | undefined;

  constructor(bulk: BulkCall) {
    this.#bulk = bulk;
    this.#partitionCount = bulk.partitionCount;
  }

  /** `start` returns the key's result or a promise of it, or else calls {@link queue}. Undefined means no result. */
  add(name: string, start: () => Outcome<T>): void {
    this.#adding = this.#names.push(name) - 1;
    this.#values.push(undefined);
    this.#settle(this.#adding, start);
    this.#adding = undefined;
  }

  /** Adds the operation to its partition's request. `decode` gives the result of the key that is being added. */
  queue<R extends Result>(operation: Operation<R | Failure>, decode: (result: R) => unknown): undefined {
    const index = this.#adding;
    invariant(index !== undefined, "an operation was queued after its key had been added");
    const name = this.#names[index]!;
    if (this.#bulk.scope.mustWait("write", name) && mayChange(operation)) {
      const send = (rest?: Limits): Promise<void> => this.#send([{ index, operation, decode }], rest);
      const sent = this.#bulk.inOrder(name, operationSizeBytes(operation), send);
      this.#pending.push(sent.catch((error: Error) => this.#errors.set(index, error)));
      return;
    }
    const key = operation.keys[0]!;
    const partition = partitionOf(slotOf(key.bytes, key.from, key.to), this.#partitionCount);
    // A replica can answer a batch only if no read in it fills the near cache.
    const id = 2 * partition + Number(operation.code === Code.nearFind);
    const sizeBytes = operationSizeBytes(operation);
    // `Scope.execute` holds these back, which it decides by a request's first key.
    const isHeld = mayBeLockSpan(key) || this.#bulk.scope.host.pendingWrite(key) !== undefined;
    if (isHeld || (this.#unsent.get(id)?.sizeBytes ?? 0) + sizeBytes > batchBytesMax) this.#flush(id);
    let batch = this.#unsent.get(id);
    if (batch === undefined) {
      batch = { items: [], sizeBytes: 0 };
      this.#unsent.set(id, batch);
    }
    batch.items.push({ index, operation, decode });
    batch.sizeBytes += sizeBytes;
    if (isHeld || batch.items.length === batchOperationsMax) this.#flush(id);
  }

  /** Sends the queued operations, so that a later request of one of their keys can't overtake them. */
  flush(): void {
    for (const id of this.#unsent.keys()) this.#flush(id);
  }

  /** Waits for all keys, and adds their results and errors to `results`. */
  async end(results: Results<T>): Promise<void> {
    this.flush();
    while (this.#pending.length > 0) await Promise.all(this.#pending.splice(0));
    this.#values.forEach((value, index) => {
      if (value !== undefined) results.set(this.#names[index]!, value);
    });
    if (this.#errors.size + results.errors.size === 0) return;
    // The last attempt decides whether a repeated key has failed.
    this.#names.forEach((name, index) => {
      const error = this.#errors.get(index);
      if (error === undefined) results.errors.delete(name);
      else results.errors.set(name, error);
    });
  }

  #flush(id: number): void {
    const batch = this.#unsent.get(id);
    if (this.#unsent.delete(id)) this.#pending.push(this.#send(batch!.items));
  }

  async #send(items: readonly Queued[], rest?: Limits): Promise<void> {
    const request = this.#requestOf(items.map(({ operation }) => operation));
    const decodeAll = (given: Result): void => {
      this.resultBytes += resultSizeBytes(given);
      const results = request.code === atomicBatchCode ? (given as readonly Result[]) : [given];
      // A removal's own result comes first.
      const offset = results.length - items.length;
      items.forEach(({ index, decode }, i) => {
        const result = results[offset + i]!;
        if (isFailure(result)) this.#errors.set(index, failureErrorOf(result));
        else this.#settle(index, decode as (result: Result) => Outcome<T>, result);
      });
    };
    const fail = (failed: readonly Queued[], error: unknown): void => {
      for (const { index } of failed) this.#errors.set(index, error as Error);
    };
    const { host } = this.#bulk.scope;
    const answer = this.#bulk.execute(request, decodeAll, rest);
    const later = items.length > 1 && mayChange(request) ? host.laterWrites.follow() : undefined;
    try {
      await answer;
    } catch (error) {
      if (items.length === 1 || !(error instanceof RingcacheError) || !refusalCodes.has(error.code))
        return fail(items, error);
      const isWritten = later?.written();
      for (const item of items) {
        const key = item.operation.keys[0]!;
        if (isWritten && (isWritten(key) || host.pendingWrite(key) !== undefined)) fail([item], error);
        else this.#pending.push(this.#send([item]));
      }
    } finally {
      later?.end();
    }
  }

  #requestOf(operations: readonly Operation[]): Request {
    const request = this.#bulk.removal?.requestOf(operations[0]!, operations.slice(1));
    if (operations.length === 1) return request ?? operations[0]!;
    const parts = request?.code === atomicBatchCode ? request.parts : operations;
    return { ...atomicBatchOf(parts), kind: kindOf(operations[0]!) };
  }

  #settle(index: number, outcomeOf: (result: Result) => Outcome<T>, result: Result = null): void {
    try {
      const outcome = outcomeOf(result);
      if (outcome instanceof Promise) this.#await(index, outcome);
      else if (outcome !== undefined) this.#values[index] = outcome;
    } catch (error) {
      this.#errors.set(index, error as Error);
    }
  }

  #await(index: number, outcome: Promise<T | undefined>): void {
    const keep = (value: T | undefined): unknown => (this.#values[index] = value);
    this.#pending.push(outcome.then(keep, (error: Error) => this.#errors.set(index, error)));
  }
}
