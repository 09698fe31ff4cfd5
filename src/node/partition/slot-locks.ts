/**
 * The slot locks and reservations of one owned partition. They exist only in the owner's memory. Blocked requests wait in the router's
 * waiting room, which retries them in arrival order whenever a lock is released.
 */

import { invariant } from "../../base/invariant.ts";
import { RecentMap } from "../../base/recent-map.ts";
import { At } from "../../engine/arguments/fields.ts";
import { Code, type Operation, type Request } from "../../engine/keyspace/operation.ts";
import { mayOverflow } from "../../engine/keyspace/rollback.ts";
import type { ScriptClock } from "../../engine/keyspace/script-clock.ts";
import type { UndoLog } from "../../engine/keyspace/undo-log.ts";
import { mayChange, partsOf } from "../../engine/operations/execute.ts";
import {
  allSlots,
  Declined,
  departedLeaseMs,
  holderOf,
  LockMode,
  lockOperationOf,
  modeOf,
  optionsIn,
  refused,
  sharedFlag,
  slotsOf,
  slotsToLock,
  TokenFlag,
  type TokenOptions,
} from "../protocol/lock-wire.ts";

const cancelledKept = 256;
const tokensPerEpoch = 2 ** 24;

export interface SlotLock {
  readonly name: string;
  readonly token: number;
  readonly slots: Set<number>;
  /** Its slots count as reserved for reading, instead of locked. */
  readonly isShared: boolean;
  /** The partition's clock stands still for the holder, so its keys don't expire. */
  readonly nowMs: number;
  /** The partition's LSN when the lock was granted. */
  readonly lsn: number;
  readonly undo: UndoLog;
  readonly leaseMs: number;
  /** On the monotonic clock. Undefined if the lock was used since the last check. */
  idleSinceMs: number | undefined;
  /** A request to extend it has had to wait. */
  hasQueued: boolean;
}

/** The reservations and shared locks on one slot. */
interface Reserved {
  count: number;
  /** The node that has them all, or {@link several}. */
  origin: string;
  hasWrites: boolean;
}

/** As an origin, it shares a slot with no writer. */
export const several = "";

export interface SlotLocksOptions {
  /** The ownership epoch. */
  readonly ownershipEpoch: number;
  readonly clock: ScriptClock;
  newUndoLog(): UndoLog;
  /** Blocked requests should try again. */
  released(): void;
}

export class SlotLocks {
  isEmpty = true;
  /** No new lock is granted, because the partition is about to move. */
  isDraining = false;
  readonly #options: SlotLocksOptions;
  readonly #byName = new Map<string, SlotLock>();
  readonly #bySlot = new Map<number, SlotLock>();
  readonly #reserved = new Map<number, Reserved>();
  /** Slots that blocked requests need. Later locks queue behind them, so that wide requests don't starve. */
  readonly #wanted = new Set<number>();
  /** Locks whose release overtook their request. */
  readonly #cancelled = new RecentMap<true>(cancelledKept);
  /** The last departed holder whose lock expired. Each of its queued requests would block the others again. */
  #deadHolder: string | undefined;
  #isMember: (incarnation: string) => boolean = () => true;
  #grants = 0;

  constructor(options: SlotLocksOptions) {
    this.#options = options;
  }

  isLocked(slot: number): boolean {
    return !this.isEmpty && overlaps(this.#bySlot, slot);
  }

  /** Whether the slot is locked or reserved. */
  isTaken(slot: number): boolean {
    return this.isLocked(slot) || (this.#reserved.size > 0 && overlaps(this.#reserved, slot));
  }

  /** Whether no slot is locked or reserved. */
  get isFree(): boolean {
    return this.isEmpty && this.#reserved.size === 0;
  }

  /** Readers share a slot, and so do the reservations of one `origin`, whose router orders their requests. */
  mayReserve(slot: number, isWrite: boolean, origin: string): boolean {
    if (this.isDraining || this.isLocked(slot) || (this.#wanted.size > 0 && overlaps(this.#wanted, slot)))
      return false;
    const reserved = this.#reserved.get(slot);
    return reserved === undefined || !(isWrite || reserved.hasWrites) || reserved.origin === origin;
  }

  reserve(slot: number, isWrite: boolean, origin: string): void {
    const reserved = this.#reserved.get(slot);
    if (reserved === undefined) this.#reserved.set(slot, { count: 1, origin, hasWrites: isWrite });
    else {
      reserved.count++;
      reserved.hasWrites ||= isWrite;
      if (reserved.origin !== origin) reserved.origin = several;
    }
  }

  unreserve(slot: number): void {
    if (this.#leave(slot) && (this.#wanted.size > 0 || this.isDraining)) this.#wake();
  }

  /** Returns whether that was the slot's last reservation. */
  #leave(slot: number): boolean {
    return --this.#reserved.get(slot)!.count === 0 && this.#reserved.delete(slot);
  }

  /** No write up to this one was made under a lock that is still held. */
  get unlockedLsn(): number {
    // Locks are in the order in which they were granted.
    return this.isEmpty ? Number.POSITIVE_INFINITY : this.#byName.values().next().value!.lsn;
  }

  /** The latest time up to which expired entries may be removed. */
  expirableUntil(nowMs: number): number {
    let untilMs = nowMs;
    for (const lock of this.#byName.values()) untilMs = Math.min(untilMs, lock.nowMs);
    return untilMs;
  }

  /** Whether the request has to wait before it is submitted. If so, it now has a place in the queue. `isReserved`: it passes reservations. */
  blocks(request: Request, isReserved = false): boolean {
    const mayBlock = !this.isEmpty || this.isDraining || (this.#reserved.size > 0 && !isReserved);
    return mayBlock && this.#blocks(request, isReserved);
  }

  #blocks(request: Request, isReserved: boolean): boolean {
    const first = lockOperationOf(request);
    if (first === undefined) {
      const slots = slotsOf(request);
      if (!isReserved && this.#meetsReservation(slots, mayChange(request))) return this.#want(slots);
      return slots.some((slot) => this.isLocked(slot)) && this.#want(slots);
    }
    if (first.code !== Code.lock || modeOf(first) === LockMode.try) return false;
    const held = this.#byName.get(nameIn(first));
    if (this.isDraining && held === undefined) return modeOf(first) === LockMode.wait;
    const slots = slotsToLock(first);
    if (!this.#conflicts(slots, held, isShared(first))) return false;
    if (held !== undefined) held.hasQueued = true;
    return this.#want(slots);
  }

  #meetsReservation(slots: readonly number[], isWrite: boolean): boolean {
    const conflicts = (reserved: Reserved | undefined): boolean =>
      reserved !== undefined && (isWrite || reserved.hasWrites);
    return slots.some((slot) =>
      slot === allSlots ? [...this.#reserved.values()].some(conflicts) : conflicts(this.#reserved.get(slot)),
    );
  }

  /** Returns the token, or `refused`. `nowMs`: on the partition's clock. `lsn`: its last write. */
  lock(operation: Operation, nowMs: number, lsn: number): number {
    const name = nameIn(operation);
    const slots = slotsToLock(operation);
    const held = this.#byName.get(name);
    if (held === undefined && (this.isDraining || this.#cancelled.has(name))) return refused;
    if (modeOf(operation) !== LockMode.try && holderOf(name) === this.#deadHolder) return refused;
    if (this.#conflicts(slots, held, isShared(operation))) return refused;
    const lock = held ?? this.#grant(operation, nowMs, lsn);
    this.#extend(lock, slots);
    return lock.token;
  }

  unlock(operation: Operation): void {
    const name = nameIn(operation);
    const lock = this.#byName.get(name);
    // First, because a release retries the queued requests.
    if (lock?.hasQueued !== false) this.#cancelled.set(name, true);
    if (lock === undefined) return;
    const { timeMicros } = optionsIn(operation);
    if (timeMicros > 0) this.#options.clock.record(lock.slots, timeMicros);
    this.#release(lock);
  }

  /** Renews and returns the token's lock, if the request may be executed under it. A number is the request's only result. */
  use(token: Operation, request: Request, { flags, timeMicros }: TokenOptions): SlotLock | number {
    const lock = this.#byName.get(nameIn(token));
    if (lock === undefined || lock.token !== token.numbers[At.token.token]) return refused;
    lock.idleSinceMs = undefined;
    const slots = slotsOf(request);
    const isLong = (flags & TokenFlag.long) !== 0;
    if (!lock.slots.has(allSlots) && !slots.every((slot) => lock.slots.has(slot))) {
      if (!isLong) return refused;
      if (this.#conflicts(slots, lock, lock.isShared)) return Declined.conflict;
      this.#extend(lock, slots);
    }
    if (timeMicros > 0 && timeMicros < this.#options.clock.earliestFor(slots)) return Declined.staleTime;
    if (isLong && lock.undo.isNearlyFull && mayChange(request)) return Declined.undoFull;
    const isSpeculative = (flags & TokenFlag.speculative) !== 0;
    return isSpeculative && mayOverflow(lock.undo, partsOf(request).filter(mayChange))
      ? Declined.irreversible
      : lock;
  }

  /** Releases the locks of stalled holders. `nowMs`: on the monotonic clock. */
  expire(nowMs: number): void {
    for (const lock of this.#byName.values()) {
      lock.idleSinceMs ??= nowMs;
      const holder = holderOf(lock.name);
      const hasLeft = !this.#isMember(holder);
      if (nowMs - lock.idleSinceMs < (hasLeft ? departedLeaseMs : lock.leaseMs)) continue;
      if (hasLeft) this.#deadHolder = holder;
      this.#release(lock);
    }
  }

  review(isMember: (incarnation: string) => boolean): void {
    this.#isMember = isMember;
  }

  close(): void {
    for (const { undo } of this.#byName.values()) undo.discard();
  }

  #grant(operation: Operation, nowMs: number, lsn: number): SlotLock {
    invariant(!this.isDraining, "a lock was granted during a handover");
    const { ownershipEpoch, newUndoLog } = this.#options;
    const token = ownershipEpoch * tokensPerEpoch + (this.#grants++ % tokensPerEpoch) + 1;
    const lock: SlotLock = {
      name: nameIn(operation),
      token,
      slots: new Set(),
      isShared: isShared(operation),
      nowMs,
      lsn,
      undo: newUndoLog(),
      leaseMs: operation.numbers[At.lock.leaseMs]!,
      idleSinceMs: undefined,
      hasQueued: false,
    };
    this.#byName.set(lock.name, lock);
    this.isEmpty = false;
    return lock;
  }

  #extend(lock: SlotLock, slots: readonly number[]): void {
    for (const slot of slots) {
      invariant((this.#bySlot.get(slot) ?? lock) === lock, "a slot was locked by two holders");
      if (!lock.isShared) this.#bySlot.set(slot, lock);
      else if (!lock.slots.has(slot)) this.reserve(slot, false, several);
      lock.slots.add(slot);
    }
  }

  /** A holder doesn't queue behind waiters, because they may be waiting for it. */
  #conflicts(slots: readonly number[], held: SlotLock | undefined, isShared: boolean): boolean {
    if (this.#reserved.size > 0 && this.#meetsReservation(slots, !isShared)) return true;
    if (held === undefined) return slots.some((slot) => this.isLocked(slot) || overlaps(this.#wanted, slot));
    return slots.some((slot) =>
      slot === allSlots ? this.#byName.size > 1 : (this.#bySlot.get(slot) ?? held) !== held,
    );
  }

  #want(slots: readonly number[]): true {
    for (const slot of slots) this.#wanted.add(slot);
    return true;
  }

  #release({ name, slots, isShared, undo }: SlotLock): void {
    undo.discard();
    this.#byName.delete(name);
    for (const slot of slots) {
      if (isShared) this.#leave(slot);
      else this.#bySlot.delete(slot);
    }
    this.isEmpty = this.#byName.size === 0;
    invariant(!this.isEmpty || this.#bySlot.size === 0, "a slot is locked without a holder");
    this.#wake();
  }

  #wake(): void {
    // Requests that are still blocked add their slots again, in order.
    if (this.#wanted.size > 0) this.#wanted.clear();
    this.#options.released();
  }
}

function isShared({ flags }: Operation): boolean {
  return (flags & sharedFlag) !== 0;
}

function nameIn({ code, values }: Operation): string {
  const at = code === Code.lock ? At.lock : code === Code.token ? At.token : At.unlock;
  return values[at.name]!.latin1;
}

function overlaps(slots: Pick<ReadonlySet<number>, "has" | "size">, slot: number): boolean {
  return slot === allSlots ? slots.size > 0 : slots.has(slot) || slots.has(allSlots);
}
