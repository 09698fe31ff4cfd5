/** Runs work on several partitions in isolation, by two-phase locking of slots: see `docs/internals/transactions.md`. */
import type { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import type { Run } from "../keyspace/operation.ts";
import type { Router } from "../routing/router.ts";
import { type LockContext, LockSet } from "./lock-set.ts";
import { Transaction, type TransactionOptions } from "./transaction.ts";

const attemptsMax = 16;

export class Transactions implements LockContext {
  readonly runtime: Runtime;
  readonly leaseMs: number;
  readonly #router: Router;
  readonly #running = new Set<Promise<void>>();
  #names = 0;

  constructor(router: Router) {
    this.#router = router;
    this.runtime = router.runtime;
    this.leaseMs = router.ring.config.leaseMs;
  }

  /** Calls `attempt` under the locks, and again after each restart. A rejection with outcome `none` has changed nothing. */
  run(options: TransactionOptions, attempt: (transaction: Transaction) => Promise<void>): Promise<void> {
    const running = this.#run(options, attempt).finally(() => this.#running.delete(running));
    this.#running.add(running);
    return running;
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

  /** Whether this node owns the key and has its slot locked. */
  isLocked(key: Uint8Array): boolean {
    const { partitions, ring } = this.#router;
    const slot = slotOf(key);
    return partitions.find(partitionOf(slot, ring.config.partitions))?.locks.isLocked(slot) === true;
  }

  newName(): Buffer {
    return Buffer.from(`${this.#router.ring.incarnation}/${++this.#names}`, "latin1");
  }

  send(
    request: Run,
    timeoutMs: number = this.#router.ring.config.requestDeadlineMs,
  ): Promise<number | RingcacheError> {
    return new Promise((resolve) =>
      this.#router.executeInternal(request, timeoutMs, (error, results) =>
        resolve(error ?? (results as number[]).at(-1)!),
      ),
    );
  }

  async #run(
    options: TransactionOptions,
    attempt: (transaction: Transaction) => Promise<void>,
  ): Promise<void> {
    const deadlineAtMs = this.runtime.monotonicMs() + this.#router.ring.config.requestDeadlineMs;
    for (let attempts = 1; ; attempts++) {
      const locks = new LockSet(this);
      const transaction = new Transaction(options, locks, (request) => this.#router.partitionOf(request));
      try {
        await locks.acquire(options.scope, deadlineAtMs);
        await attempt(transaction);
        await transaction.finish();
      } finally {
        locks.release();
      }
      if (transaction.error === undefined) return;
      const isOver = attempts === attemptsMax || this.runtime.monotonicMs() >= deadlineAtMs;
      if (!transaction.isRetryable || isOver) throw transaction.error;
    }
  }
}
