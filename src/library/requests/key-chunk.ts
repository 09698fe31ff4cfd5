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
import type { Removal } from "../../node/routing/removal.ts";
import { partitionOf, slotCount, slotOf } from "../../ring/partition-map/slots.ts";
import type { Results } from "../encoding/results.ts";
import type { CallOptions } from "../options/calls.ts";
import { mayBeLockSpan } from "./reserved-keys.ts";
import type { Scope } from "./scope.ts";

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

interface ChunkTerms {
  /** Given if the operations are deletes. */
  readonly removal?: Removal;
  /** Reads fail as soon as their circuit opens, whatever the scope's policy. */
  readonly failsFast?: boolean;
}

export class KeyChunk<T> {
  /** The size of the results that have arrived. */
  resultBytes = 0;
  readonly #scope: Scope<unknown>;
  readonly #call: CallOptions | undefined;
  readonly #removal: Removal | undefined;
  readonly #failsFast: boolean;
  readonly #partitionCount: number;
  readonly #names: string[] = [];
  readonly #values: (T | undefined)[] = [];
  readonly #errors = new Map<number, Error>();
  readonly #unsent = new Map<number, Batch>();
  readonly #pending: Promise<unknown>[] = [];
  /** The index of the key whose `start` is running. */
  #adding: number | undefined;

  constructor(
    scope: Scope<unknown>,
    call: CallOptions | undefined,
    { removal, failsFast = false }: ChunkTerms = {},
  ) {
    const { handle } = scope.host;
    this.#scope = scope;
    this.#call = call;
    this.#removal = removal;
    this.#failsFast = failsFast;
    // Before the join, only the keys of one slot are known to share a partition.
    this.#partitionCount = handle.joining === undefined ? handle.facts.partitionCount : slotCount;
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
    const key = operation.keys[0]!;
    const partition = partitionOf(slotOf(key.bytes, key.from, key.to), this.#partitionCount);
    // A replica can answer a batch only if no read in it fills the near cache.
    const id = 2 * partition + Number(operation.code === Code.nearFind);
    const sizeBytes = operationSizeBytes(operation);
    // `Scope.execute` holds these back, which it decides by a request's first key.
    const isHeld = mayBeLockSpan(key) || this.#scope.host.pendingWrite(key) !== undefined;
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

  /** Sends the request at once, on the chunk's terms. */
  execute<R extends Result, D>(request: Request<R | Failure>, decode: (result: R) => D): Promise<D> {
    const answer = this.#scope.execute(request, decode, this.#call);
    return this.#failsFast ? this.#scope.host.breaker.guard(request.keys[0]!.buffer, answer, "none") : answer;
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
    for (const [index, error] of [...this.#errors].sort(([a], [b]) => a - b))
      results.errors.set(this.#names[index]!, error);
  }

  #flush(id: number): void {
    const batch = this.#unsent.get(id);
    if (this.#unsent.delete(id)) this.#pending.push(this.#send(batch!.items));
  }

  async #send(items: readonly Queued[]): Promise<void> {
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
    try {
      await this.execute(request, decodeAll);
    } catch (error) {
      const isTooLarge = error instanceof RingcacheError && error.code === "OPERATION_TOO_LARGE";
      if (isTooLarge && items.length > 1 && !mayChange(request))
        await Promise.all(items.map((item) => this.#send([item])));
      else for (const { index } of items) this.#errors.set(index, error as Error);
    }
  }

  #requestOf(operations: readonly Operation[]): Request {
    const request = this.#removal?.requestOf(operations[0]!, operations.slice(1));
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
