/** One attempt of a transaction: executes requests under its locks, and decides what a lost lock means. */
import { RingcacheError } from "../../base/errors.ts";
import type { ResultOf } from "../../engine/keyspace/operation.ts";
import { atomicBatchCode, type Request } from "../../engine/keyspace/operation.ts";
import { kindOf, mayChange, partsOf } from "../../engine/operations/execute.ts";
import type { Result } from "../../engine/results/result.ts";
import type { Done } from "../protocol/answers.ts";
import {
  accepted,
  allSlots,
  Declined,
  type LockId,
  refused,
  slotsOf,
  TokenFlag,
  underLock,
} from "../protocol/lock-wire.ts";
import type { LockScope } from "./lock-scope.ts";
import type { LockSet } from "./lock-set.ts";

const keyCharsShown = 128;
/**
 * After this many restarts because of a stale script time, a transaction locks everything. Otherwise other
 * scripts could keep overtaking it on new slots.
 */
const staleTimesMax = 3;

export interface TransactionOptions {
  /** It grows when the transaction touches other slots. */
  readonly scope: LockScope;
  /** See {@link Attempts.isSpeculative}. */
  readonly isSpeculative?: boolean;
  /** It only reads its scope, so other readers need not wait. */
  readonly isReadOnly?: boolean;
  execute<R extends Result>(request: Request<R>, done: Done<R>): void;
}

/** State shared by all attempts of a transaction. */
export class Attempts {
  /** The number of attempts that were restarted because of a stale script time. */
  staleTimes = 0;
  /**
   * An attempt may call {@link Transaction.rerun}, which needs a rollback. Before a write that can't be undone, this is
   * set to false and the transaction is rerun.
   */
  isSpeculative: boolean;

  constructor(isSpeculative: boolean) {
    this.isSpeculative = isSpeculative;
  }
}

export class Transaction {
  readonly attempts: Attempts;
  /** Why the attempt failed. From then on every request fails with it. */
  error: RingcacheError | undefined;
  /** Another attempt may succeed. */
  isRetryable = false;
  /** It was ended by {@link rerun}. */
  isRerun = false;
  /** The latest time that its scripts have seen, in microseconds since 1970, or 0. */
  lastMicros = 0;
  /** A move must have its destination replicated before it changes its source, even in a long transaction. */
  movesInFlight = 0;
  /** Runs when the attempt has ended. The locks are kept until it resolves. */
  beforeUnlock: ((isCommitted: boolean) => Promise<void>) | undefined;
  readonly #options: TransactionOptions;
  readonly #locks: LockSet;
  readonly #partitionOf: (request: Request) => number;
  /** Partitions that it has written to, the most recent one last. */
  readonly #written = new Set<number>();
  /** Partitions whose locks have ended. */
  readonly #lost = new Set<number>();
  #isResumable = true;
  #isExtended = false;
  #firstMicros = 0;
  /** See {@link continueAsLong}. */
  #extensionWaitMs: (() => number) | undefined;
  /** Some results haven't waited for replicas. */
  #mustCommit = false;
  #pending = 0;
  #pendingWrites = 0;
  #onIdle: (() => void) | undefined;

  constructor(
    options: TransactionOptions,
    attempts: Attempts,
    locks: LockSet,
    partitionOf: (request: Request) => number,
  ) {
    this.attempts = attempts;
    this.#options = options;
    this.#locks = locks;
    this.#partitionOf = partitionOf;
  }

  /**
   * Declares that writes depend on earlier reads, so losing a lock ends the attempt. By default, a
   * transaction that loses a lock after writing finishes without that lock.
   */
  requireIsolation(): void {
    this.#isResumable = false;
    if (this.#lost.size > 0) this.#restart(lockLost());
  }

  /** Any error but OPERATION_TOO_LARGE aborts the transaction. The request's bytes must stay valid until `done`. */
  execute(request: Request, done: Done): void {
    this.#pending++;
    // A write to the whole partition, such as a flush, can't be undone.
    if (this.attempts.isSpeculative && mayChange(request) && slotsOf(request)[0] === allSlots)
      this.#stopSpeculating();
    this.#dispatch(request, this.#partitionOf(request), (error, result, node) => {
      this.#locks.hasProgressed = true;
      if (error !== undefined && error.code !== "OPERATION_TOO_LARGE") this.abort(error);
      if (--this.#pending === 0) this.#onIdle?.();
      done(error, result, node);
    });
  }

  /**
   * For a script with many commands, which can afford neither a restart nor three round trips per key. From now on, the
   * transaction waits up to `waitMs()` for slots that others hold, and waits for replicas only once, at its end.
   */
  continueAsLong(waitMs: () => number): void {
    this.#extensionWaitMs = waitMs;
  }

  /** The script has ended, and later commands of the transaction run as usual. */
  continueAsUsual(): void {
    this.#extensionWaitMs = undefined;
  }

  /** While true, its locks are renewed although it sends no requests. */
  set isComputing(isComputing: boolean) {
    this.#locks.isComputing = isComputing;
  }

  /**
   * The time for a script: `choose` is given the earliest one that follows all scripts on the locked slots. If a slot that
   * is locked later turns out to have seen a later time, the transaction restarts.
   */
  async chooseTime(choose: (earliestMicros: number) => number): Promise<number> {
    const earliestMicros = await this.#locks.readClock();
    if (earliestMicros === undefined) this.#restart(lockLost());
    this.lastMicros = choose(Math.max(earliestMicros ?? 0, this.lastMicros + 1));
    this.#firstMicros ||= this.lastMicros;
    return this.lastMicros;
  }

  /** Rolls back and starts again, however long this attempt took. The caller must make sure that this doesn't recur. */
  rerun(reason: string): void {
    this.isRerun ||= this.error === undefined;
    this.#restart(new RingcacheError("OPERATION_TOO_LARGE", reason));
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
    if ((this.#isExtended || this.#mustCommit) && this.error === undefined) {
      for (const partition of await this.#locks.renew(this.#mustCommit ? TokenFlag.commit : 0))
        this.#lost.add(partition);
      if (this.#lost.size > 0) this.#restart(lockLost());
    }
    if (this.error === undefined) return;
    const { code, message, outcome } = this.error;
    if (outcome === "none" && (await this.#rollBack())) return;
    throw new RingcacheError(code, `${message}; the command may be partly applied`, { outcome: "unknown" });
  }

  #dispatch(request: Request, partition: number, done: Done, isContended = false): void {
    if (this.error !== undefined) done(this.error, null, "");
    else if (this.#lost.has(partition)) {
      if (mayChange(request)) this.#written.add(partition);
      this.#options.execute(request, done);
    } else {
      const slots = slotsOf(request);
      const lock = this.#locks.covering(partition, slots);
      const extensible = this.#isLong && !isContended ? this.#locks.granted(partition) : undefined;
      if (lock !== undefined) this.#send(request, lock, done);
      else if (extensible !== undefined) this.#send(request, extensible, done, slots);
      else void this.#extend(request, partition, slots).then(() => this.#dispatch(request, partition, done));
    }
  }

  async #extend(request: Request, partition: number, slots: readonly number[]): Promise<void> {
    this.#widenScope(partition, slots);
    if (await this.#locks.extend(partition, slots, this.#extensionWaitMs?.() ?? 0)) return;
    const [key] = request.keys;
    const what =
      key === undefined
        ? "the keyspace"
        : `the undeclared key ${JSON.stringify(key.text.slice(0, keyCharsShown))}`;
    this.#restart(new RingcacheError("OVERLOADED", `${what} could not be locked`));
  }

  #widenScope(partition: number, slots: readonly number[]): void {
    this.#isExtended = true;
    for (const slot of slots) this.#options.scope.add(partition, slot);
  }

  get #isLong(): boolean {
    return this.#extensionWaitMs !== undefined;
  }

  /** `newSlots` are slots to which the owner should extend the lock. */
  #send(request: Request, lock: LockId, done: Done, newSlots?: readonly number[]): void {
    const { partition } = lock;
    const writes = Number(mayChange(request));
    const commitsLater = this.#isLong && this.movesInFlight === 0;
    const isSpeculative = writes > 0 && this.attempts.isSpeculative;
    const flags =
      (this.#isLong ? TokenFlag.long : 0) |
      (commitsLater ? TokenFlag.commitLater : 0) |
      (isSpeculative ? TokenFlag.speculative : 0);
    const options = { flags, timeMicros: this.#firstMicros };
    if (newSlots !== undefined) this.#widenScope(partition, newSlots);
    this.#mustCommit ||= commitsLater;
    this.#pendingWrites += writes;
    this.#options.execute(
      { ...underLock(lock, partsOf(request), options), kind: kindOf(request) },
      (error, result, node) => {
        this.#pendingWrites -= writes;
        if (error !== undefined) return done(error, null, node);
        const [answer] = result;
        if (answer !== accepted) {
          this.#declined(partition, answer);
          this.#dispatch(request, partition, done, true);
        } else {
          if (newSlots !== undefined) this.#locks.extended(partition, newSlots);
          if (writes > 0) {
            this.#written.delete(partition);
            this.#written.add(partition);
          }
          done(undefined, request.code === atomicBatchCode ? result.slice(1) : result[1]!, node);
        }
      },
    );
  }

  /** The owner hasn't executed a request. After a conflict, it is sent again once its slots are locked. */
  #declined(partition: number, reason: ResultOf<"token">): void {
    if (reason === refused) this.#lose(partition);
    else if (reason === Declined.irreversible) this.#stopSpeculating();
    else if (reason === Declined.undoFull)
      this.abort(new RingcacheError("OPERATION_TOO_LARGE", "the script changed too many keys"));
    else if (reason === Declined.staleTime && this.error === undefined) {
      if (++this.attempts.staleTimes >= staleTimesMax) this.#options.scope.addEverything();
      this.#restart(new RingcacheError("OVERLOADED", "other scripts kept using the keys with a later TIME"));
    }
  }

  #stopSpeculating(): void {
    this.attempts.isSpeculative = false;
    this.rerun("the script had to be rerun before a write that can't be undone");
  }

  #lose(partition: number): void {
    this.#lost.add(partition);
    const hasWritten = this.#written.size > 0 || this.#pendingWrites > 0;
    if (!(this.#isResumable && hasWritten)) this.#restart(lockLost());
  }

  #restart(error: RingcacheError): void {
    if (this.error !== undefined) return;
    this.error = error;
    this.isRetryable = true;
  }

  /** Newest first, and only up to the first failure: a move must get its source back before it loses its target. */
  async #rollBack(): Promise<boolean> {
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
