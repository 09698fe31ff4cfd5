/** Runs work on several partitions in isolation, by two-phase locking of slots: see `docs/contributing/internals/transactions.md`. */
import type { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { AtomicBatch } from "../../engine/keyspace/operation.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import type { Via } from "../../telemetry/metrics/operations.ts";
import type { DeadlineExtension } from "../routing/deadline-extension.ts";
import type { Router } from "../routing/router.ts";
import { type LockContext, LockSet } from "./lock-set.ts";
import { Pipeline, type PipelineOptions } from "./pipeline.ts";
import { Reservations } from "./reservation.ts";
import { Attempts, Transaction, type TransactionOptions } from "./transaction.ts";

const attemptsMax = 16;

export class Transactions implements LockContext {
  readonly runtime: Runtime;
  readonly leaseMs: number;
  readonly requestDeadlineMs: number;
  readonly extension: DeadlineExtension;
  readonly #router: Router;
  readonly #running = new Set<Promise<void>>();
  readonly #reservations: Reservations;
  #names = 0;

  constructor(router: Router) {
    this.#router = router;
    this.#reservations = new Reservations(router);
    this.runtime = router.runtime;
    this.leaseMs = router.ring.config.leaseMs;
    this.requestDeadlineMs = router.ring.config.requestDeadlineMs;
    this.extension = router.extension;
  }

  /** Calls `attempt` under the locks, and again after each restart. A rejection with outcome `none` has changed nothing. */
  run(options: TransactionOptions, attempt: (transaction: Transaction) => Promise<void>): Promise<void> {
    const running = this.#run(options, attempt).finally(() => this.#running.delete(running));
    this.#running.add(running);
    return running;
  }

  /** `via` is the API that its requests are counted under. */
  pipeline(via: Via, options: PipelineOptions): Pipeline {
    return new Pipeline(this.#router, via, this.#reservations, options);
  }

  get hasLeft(): boolean {
    return this.#router.ring.state === "left";
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  /** Resolves when the transactions that are running now have ended. */
  async finished(): Promise<void> {
    await Promise.allSettled(this.#running);
  }

  /** Whether this node owns the key and has its slot locked or reserved. */
  isLocked(key: Uint8Array): boolean {
    const { partitions, ring } = this.#router;
    const slot = slotOf(key);
    return partitions.find(partitionOf(slot, ring.config.partitions))?.locks.isTaken(slot) === true;
  }

  newName(): Buffer {
    return Buffer.from(`${this.#router.ring.incarnation}/${++this.#names}`, "latin1");
  }

  send(request: AtomicBatch, timeoutMs: number = this.requestDeadlineMs): Promise<number | RingcacheError> {
    return new Promise((resolve) =>
      this.#router.executeInternal(request, timeoutMs, {
        done: (_, results) => resolve((results as number[]).at(-1)!),
        failed: (_, error) => resolve(error),
      }),
    );
  }

  async #run(
    options: TransactionOptions,
    attempt: (transaction: Transaction) => Promise<void>,
  ): Promise<void> {
    const { requestDeadlineMs } = this;
    const attempts = new Attempts(options.isSpeculative === true);
    let deadlineAtMs = this.runtime.monotonicMs() + requestDeadlineMs;
    for (let count = 1; ; count++) {
      const locks = new LockSet(this, options.isReadOnly === true);
      const transaction = new Transaction(options, attempts, locks, (request) =>
        this.#router.partitionOf(request),
      );
      let isCommitted = false;
      try {
        await locks.acquire(options.scope, deadlineAtMs);
        await attempt(transaction);
        await transaction.finish();
        isCommitted = transaction.error === undefined;
      } finally {
        if (transaction.beforeUnlock !== undefined) {
          locks.isComputing = true;
          await transaction.beforeUnlock(isCommitted);
        }
        locks.release(transaction.lastMicros);
      }
      if (transaction.error === undefined) return;
      if (transaction.isRerun) deadlineAtMs = this.runtime.monotonicMs() + requestDeadlineMs;
      const isOver = count === attemptsMax || this.runtime.monotonicMs() >= this.extension.of(deadlineAtMs);
      if (!transaction.isRetryable || isOver) throw transaction.error;
    }
  }
}
