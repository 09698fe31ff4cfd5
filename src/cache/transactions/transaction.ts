/** One attempt of a transaction: executes requests under its locks, and decides what a lost lock means. */
import { RingcacheError } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import { type Request, runCode } from "../keyspace/operation.ts";
import type { Result } from "../keyspace/result.ts";
import { kindOf, mayChange, partsOf } from "../operations/execute.ts";
import type { Done } from "../protocol/answers.ts";
import { type LockId, refused, slotsOf, underLock } from "../protocol/lock-wire.ts";
import type { LockScope } from "./lock-scope.ts";
import type { LockSet } from "./lock-set.ts";

const keyCharsShown = 128;

export interface TransactionOptions {
  /** It grows when the transaction touches other slots. */
  readonly scope: LockScope;
  execute(request: Request, done: Done): void;
}

export class Transaction {
  /** Why the attempt failed. From then on every request fails with it. */
  error: RingcacheError | undefined;
  /** Another attempt may succeed. */
  isRetryable = false;
  readonly #options: TransactionOptions;
  readonly #locks: LockSet;
  readonly #partitionOf: (request: Request) => number;
  /** Partitions that it has written to, the most recent one last. */
  readonly #written = new Set<number>();
  /** Partitions whose locks have ended. */
  readonly #lost = new Set<number>();
  #isResumable = true;
  #isExtended = false;
  #pending = 0;
  #pendingWrites = 0;
  #onIdle: (() => void) | undefined;

  constructor(options: TransactionOptions, locks: LockSet, partitionOf: (request: Request) => number) {
    this.#options = options;
    this.#locks = locks;
    this.#partitionOf = partitionOf;
  }

  /** Declares that writes depend on earlier reads. Otherwise, a transaction that loses a lock after writing finishes without it. */
  requireIsolation(): void {
    this.#isResumable = false;
    if (this.#lost.size > 0) this.#restart(lockLost());
  }

  /** Any error but OPERATION_TOO_LARGE aborts the transaction. The request's bytes must stay valid until `done`. */
  execute(request: Request, done: Done): void {
    this.#pending++;
    this.#dispatch(request, this.#partitionOf(request), (error, result, node) => {
      this.#locks.hasProgressed = true;
      if (error !== undefined && error.code !== "OPERATION_TOO_LARGE") this.abort(error);
      if (--this.#pending === 0) this.#onIdle?.();
      done(error, result, node);
    });
  }

  /** Whether other requests were waiting for its locks at the previous call. Each call asks the owners again. */
  pollContention(): boolean {
    void this.#locks.renew();
    return this.#locks.isContended;
  }

  abort(error: RingcacheError): void {
    if (this.error !== undefined && error.outcome === "none") return;
    this.error = error;
    this.isRetryable = false;
  }

  /** Waits for the requests in flight, and rolls back after a failure. Throws if some writes may remain. */
  async finish(): Promise<void> {
    while (this.#pending > 0) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    }
    // Two-phase locking needs a moment at which all locks were held.
    if (this.#isExtended && this.error === undefined) {
      for (const partition of await this.#locks.renew()) this.#lost.add(partition);
      if (this.#lost.size > 0) this.#restart(lockLost());
    }
    if (this.error === undefined) return;
    const { code, message, outcome } = this.error;
    if (outcome === "none" && (await this.#rollBack())) return;
    throw new RingcacheError(code, `${message}; the command may be partly applied`, { outcome: "unknown" });
  }

  #dispatch(request: Request, partition: number, done: Done): void {
    if (this.error !== undefined) done(this.error, null, "");
    else if (this.#lost.has(partition)) {
      if (mayChange(request)) this.#written.add(partition);
      this.#options.execute(request, done);
    } else {
      const slots = slotsOf(request);
      const lock = this.#locks.covering(partition, slots);
      if (lock !== undefined) this.#send(request, lock, done);
      else void this.#extend(request, partition, slots).then(() => this.#dispatch(request, partition, done));
    }
  }

  async #extend(request: Request, partition: number, slots: readonly number[]): Promise<void> {
    this.#isExtended = true;
    for (const slot of slots) this.#options.scope.add(partition, slot);
    if (await this.#locks.extend(partition, slots)) return;
    const [key] = request.keys;
    const what =
      key === undefined
        ? "the keyspace"
        : `the undeclared key ${JSON.stringify(key.text.slice(0, keyCharsShown))}`;
    this.#restart(new RingcacheError("OVERLOADED", `${what} could not be locked`));
  }

  #send(request: Request, lock: LockId, done: Done): void {
    const { partition } = lock;
    const writes = Number(mayChange(request));
    this.#pendingWrites += writes;
    this.#options.execute(
      { ...underLock(lock, partsOf(request)), kind: kindOf(request) },
      (error, result, node) => {
        this.#pendingWrites -= writes;
        const results = result as readonly Result[];
        if (error !== undefined) done(error, null, node);
        else if (results[0] === refused) {
          this.#lose(partition);
          this.#dispatch(request, partition, done);
        } else {
          if (writes > 0) {
            this.#written.delete(partition);
            this.#written.add(partition);
          }
          done(undefined, request.code === runCode ? results.slice(1) : results[1]!, node);
        }
      },
    );
  }

  #lose(partition: number): void {
    this.#lost.add(partition);
    const hasWritten = this.#written.size > 0 || this.#pendingWrites > 0;
    if (!(this.#isResumable && hasWritten) && !mutants.ignoreLostLock) this.#restart(lockLost());
  }

  #restart(error: RingcacheError): void {
    if (this.error !== undefined) return;
    this.error = error;
    this.isRetryable = true;
  }

  /** Newest first, and only up to the first failure: a move must get its source back before it loses its target. */
  async #rollBack(): Promise<boolean> {
    if (mutants.restartWithoutRollback) return true;
    const written = [...this.#written].reverse();
    if (written.length > 1) for (const partition of await this.#locks.renew()) this.#lost.add(partition);
    if (written.some((partition) => this.#lost.has(partition))) return false;
    for (const partition of written) if (!(await this.#locks.rollBack(partition))) return false;
    return true;
  }
}

function lockLost(): RingcacheError {
  return new RingcacheError("LINK_LOST", "a node failed or stalled while the keys were locked");
}
