/**
 * What one connection asks at once of keys of one slot that another node owns: it goes there as one run, so none of it overtakes another, and nothing waits for an answer
 * before it is sent.
 */

import type { CacheService } from "../../cache/cache-service.ts";
import { type Operation, runOf } from "../../cache/keyspace/operation.ts";
import type { Result } from "../../cache/keyspace/result.ts";
import type { Listener } from "../../cache/protocol/answers.ts";

/** Of keys and values. */
const sizeBytesMax = 1024 * 1024;

export class SlotBatch {
  readonly #operations: Operation[] = [];
  /** By place among the operations. */
  readonly #numbers: number[] = [];
  #sizeBytes = 0;

  get isFull(): boolean {
    return this.#sizeBytes >= sizeBytesMax;
  }

  /** `number`: as which the listener knows it. */
  add(operation: Operation, number: number): void {
    this.#operations.push(operation);
    this.#numbers.push(number);
    for (const { length } of operation.keys) this.#sizeBytes += length;
    for (const { length } of operation.values) this.#sizeBytes += length;
  }

  send(door: Pick<CacheService, "execute">, listener: Listener): void {
    const operations = this.#operations;
    if (operations.length === 1) {
      this.#sendOne(door, listener, 0);
      return;
    }
    door.execute(runOf(operations), (error, results) => {
      // Together they answer with more than one message may have.
      if (error?.code === "OPERATION_TOO_LARGE") this.#sendOne(door, listener, 0);
      else if (error !== undefined) for (const number of this.#numbers) listener.failed(number, error);
      else
        for (const [i, result] of (results as readonly Result[]).entries())
          listener.done(this.#numbers[i]!, result);
    });
  }

  /** And then those behind it, one after the other. */
  #sendOne(door: Pick<CacheService, "execute">, listener: Listener, i: number): void {
    const operation = this.#operations[i];
    if (operation === undefined) return;
    const number = this.#numbers[i]!;
    door.execute(operation, (error, result) => {
      if (error === undefined) listener.done(number, result);
      else listener.failed(number, error);
      this.#sendOne(door, listener, i + 1);
    });
  }
}
