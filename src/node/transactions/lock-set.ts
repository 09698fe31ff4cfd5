/** The locks of one attempt of a transaction, on the node that has the client. */

import { backoff } from "../../base/backoff.ts";
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { type AtomicBatch, Code, operation } from "../../engine/keyspace/operation.ts";
import { Compensated } from "../../engine/keyspace/rollback.ts";
import {
  allSlots,
  departedLeaseMs,
  type LockId,
  LockMode,
  lockOf,
  notGranted,
  refused,
  sharedFlag,
  TokenFlag,
  underLock,
  unlockOf,
} from "../protocol/lock-wire.ts";
import type { DeadlineExtension } from "../routing/deadline-extension.ts";
import type { LockScope } from "./lock-scope.ts";

/** How long a transaction waits for a lock while it holds others. It doubles after each timeout, for slow networks. */
const holdingWaitMs = backoff({ firstMs: 250, maxMs: 1_000 });
/** A page takes the owner and its replicas about 10 ms. */
const rollbackInPages = operation(Code.rollback, [], { keysPerPage: 2_048 });

export interface LockContext {
  readonly runtime: Runtime;
  readonly leaseMs: number;
  /** This node has left the cluster, so its locks expire unless renewed within {@link departedLeaseMs}. */
  readonly hasLeft: boolean;
  readonly extension: DeadlineExtension;
  newName(): Buffer;
  /** Resolves with the last result, or with the error. */
  send(request: AtomicBatch, timeoutMs?: number): Promise<number | RingcacheError>;
}

interface HeldLock extends LockId {
  token: number;
  readonly slots: Set<number>;
}

export class LockSet {
  /** Set by the transaction. Locks are renewed only while it makes progress. */
  hasProgressed = false;
  /** The transaction waits for a script that runs in a thread, which counts as progress. */
  isComputing = false;
  readonly #context: LockContext;
  readonly #flags: number;
  /** By partition, including those that are only requested. */
  readonly #locks = new Map<number, HeldLock>();
  #timeouts = 0;
  #renewal: Timer | undefined;
  /**
   * The number of queued lock extensions. Waiting for one counts as progress, because it may take longer than
   * a lease.
   */
  #queuedExtensions = 0;

  /** `isShared`: the transaction only reads. */
  constructor(context: LockContext, isShared: boolean) {
    this.#flags = isShared ? sharedFlag : 0;
    this.#context = context;
  }

  /** The partition's lock, if it covers the slots. */
  covering(partition: number, slots: readonly number[]): LockId | undefined {
    const lock = this.#locks.get(partition);
    if (lock === undefined) return undefined;
    return lock.slots.has(allSlots) || slots.every((slot) => lock.slots.has(slot)) ? lock : undefined;
  }

  /** The partition's lock, if it has been granted. */
  granted(partition: number): LockId | undefined {
    const lock = this.#locks.get(partition);
    return lock?.token === notGranted ? undefined : lock;
  }

  /** The owner has extended the partition's lock along with a request. */
  extended(partition: number, slots: readonly number[]): void {
    for (const slot of slots) this.#locks.get(partition)!.slots.add(slot);
  }

  /** Throws if the locks aren't granted by `deadlineAtMs`, on the monotonic clock. */
  async acquire({ byPartition }: LockScope, deadlineAtMs: number): Promise<void> {
    this.#scheduleRenewal();
    const context = this.#context;
    const leftMs = (): number => context.extension.of(deadlineAtMs) - context.runtime.monotonicMs();
    const wanted = [...byPartition].sort(([a], [b]) => a - b);
    for (
      let missing = await this.#lockAll(wanted);
      missing !== undefined;
      missing = await this.#lockAll(wanted)
    ) {
      // An unavailable partition must not block healthy ones.
      this.#unlockFrom(0);
      if (leftMs() <= 0)
        throw new RingcacheError("DEADLINE_EXCEEDED", "the keys could not be locked in time");
      const outcome = await this.#lock(missing, byPartition.get(missing)!, LockMode.wait, leftMs());
      const isExtended = context.extension.of(deadlineAtMs) > deadlineAtMs;
      if (outcome instanceof RingcacheError && !(isExtended && outcome.code === "DEADLINE_EXCEEDED"))
        throw new RingcacheError(outcome.code, outcome.message);
      this.#timeouts++;
    }
  }

  /** Locks more slots. Waiting for locks out of order can deadlock, so the wait is limited to `waitMs`. */
  async extend(partition: number, slots: readonly number[], waitMs: number): Promise<boolean> {
    const wanted = new Set(slots);
    if (waitMs === 0) return (await this.#lock(partition, wanted, LockMode.try)) === true;
    this.#queuedExtensions++;
    const outcome = await this.#lock(partition, wanted, LockMode.wait, waitMs);
    this.#queuedExtensions--;
    return outcome === true;
  }

  /** Resolves to the partitions whose locks have ended. `flags` is a combination of `TokenFlag` values. */
  async renew(flags = 0): Promise<number[]> {
    return (await this.#renewAll(flags))
      .filter(({ result }) => result === refused)
      .map(({ partition }) => partition);
  }

  /** The earliest time that a script may see on the locked slots; undefined if a lock has ended. */
  async readClock(): Promise<number | undefined> {
    const renewals = await this.#renewAll(TokenFlag.readClock);
    if (renewals.some(({ result }) => result === refused)) return undefined;
    return renewals.reduce((latest, { result }) => Math.max(latest, result), 0);
  }

  /** An error counts as `refused`. */
  #renewAll(flags: number): Promise<{ partition: number; result: number }[]> {
    const held = [...this.#locks.values()].filter(({ token }) => token !== notGranted);
    return Promise.all(
      held.map(async (lock) => {
        const result = await this.#context.send(underLock(lock, [], { flags, timeMicros: 0 }));
        return { partition: lock.partition, result: typeof result === "number" ? result : refused };
      }),
    );
  }

  /** Whether the writes under the partition's lock were undone. */
  async rollBack(partition: number): Promise<boolean> {
    for (;;) {
      this.hasProgressed = true;
      const result = await this.#context.send(underLock(this.#locks.get(partition)!, [rollbackInPages]));
      if (result !== Compensated.partly) return result === Compensated.whole;
    }
  }

  /** Releases all locks. `timeMicros` is the latest time that the transaction's scripts have seen, or 0. */
  release(timeMicros: number): void {
    this.#renewal?.cancel();
    this.#unlockFrom(0, timeMicros);
  }

  /** Tries all locks in parallel, queues for the first conflict, and then does the same for those after it. Resolves with a partition that it didn't get. */
  async #lockAll(wanted: readonly (readonly [number, Set<number>])[]): Promise<number | undefined> {
    const tried = await Promise.all(
      wanted.map(([partition, slots]) => this.#lock(partition, slots, LockMode.try)),
    );
    const unavailable = tried.findIndex((outcome) => outcome instanceof RingcacheError);
    if (unavailable !== -1) return wanted[unavailable]![0];
    const conflict = tried.indexOf(false);
    if (conflict === -1) return undefined;
    const [partition, slots] = wanted[conflict]!;
    this.#unlockFrom(partition);
    // With no other lock held, a timeout would only cost it its place in the queue.
    const timeoutMs = this.#locks.size === 0 ? this.#context.leaseMs : holdingWaitMs(this.#timeouts);
    if ((await this.#lock(partition, slots, LockMode.queue, timeoutMs)) !== true) return partition;
    return await this.#lockAll(wanted.slice(conflict + 1));
  }

  async #lock(
    partition: number,
    slots: ReadonlySet<number>,
    mode: LockMode,
    timeoutMs: number = holdingWaitMs(this.#timeouts),
  ): Promise<boolean | RingcacheError> {
    const context = this.#context;
    const lock = this.#locks.get(partition) ?? {
      partition,
      name: context.newName(),
      token: notGranted,
      slots: new Set(),
    };
    this.#locks.set(partition, lock);
    const token = await context.send(lockOf(lock, slots, mode | this.#flags, context.leaseMs), timeoutMs);
    if (token instanceof RingcacheError) return token;
    if (token === refused || (lock.token !== notGranted && lock.token !== token)) return false;
    lock.token = token;
    for (const slot of slots) lock.slots.add(slot);
    this.hasProgressed = true;
    return true;
  }

  #unlockFrom(first: number, timeMicros = 0): void {
    for (const [partition, lock] of this.#locks) {
      if (partition < first) continue;
      this.#locks.delete(partition);
      void this.#context.send(unlockOf(lock, timeMicros));
    }
  }

  #scheduleRenewal(renewedAtMs: number = this.#context.runtime.monotonicMs()): void {
    const context = this.#context;
    this.#renewal = context.runtime.after(departedLeaseMs / 3, () => {
      const nowMs = context.runtime.monotonicMs();
      this.hasProgressed ||= this.isComputing || this.#queuedExtensions > 0;
      const isDue = context.hasLeft || (this.hasProgressed && nowMs - renewedAtMs >= context.leaseMs / 3);
      if (isDue) {
        this.hasProgressed = false;
        void this.renew();
      }
      this.#scheduleRenewal(isDue ? nowMs : renewedAtMs);
    });
  }
}
