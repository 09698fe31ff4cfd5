/**
 * A partition that this node owns: the primary's side of PacificA replication. It executes requests, assigns
 * LSNs to writes and sends them to the replicas. A reply is released only when all replicas have the writes
 * that it depends on. The order is always: apply, replicate, acknowledge.
 */

import { messageOf, RingcacheError } from "../../base/errors.ts";
import { freeBuffer, ownsItsMemory } from "../../base/free-buffer.ts";
import { invariant } from "../../base/invariant.ts";
import { deletionOf, type Effect, EffectKind } from "../../engine/keyspace/effects.ts";
import { dropFragments } from "../../engine/keyspace/fragments.ts";
import { Keyspace, type KeyspaceHost, type ScriptRunner } from "../../engine/keyspace/keyspace.ts";
import { beforeLoad, Code, type Operation, type Request } from "../../engine/keyspace/operation.ts";
import { Savepoint } from "../../engine/keyspace/rollback.ts";
import { UndoLog, type UndoMemory } from "../../engine/keyspace/undo-log.ts";
import { execute, fits, mayAdd, mayChange, partsOf } from "../../engine/operations/execute.ts";
import { mayMatch, mayOverflow } from "../../engine/operations/invalidate.ts";
import { detached, type Result } from "../../engine/results/result.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { Invalidation, Verdict } from "../../storage/invalidations.ts";
import { type Key, keyOf, type Span } from "../../storage/span.ts";
import type { PartitionReaders } from "../near/partition-readers.ts";
import { beginWait, type Listener } from "../protocol/answers.ts";
import { accepted, lockOperationOf, optionsIn, TokenFlag } from "../protocol/lock-wire.ts";
import { errorCodeOf, type RefusalCode, refusalOf } from "../protocol/refusals.ts";
import { resultOf, type WriteAnswer, writeAnswerOf } from "../protocol/wire.ts";
import { atomicBatchKind, type Cause, type DedupRecord, type OneWrite } from "../protocol/write-wire.ts";
import { ConditionVariable } from "./condition-variable.ts";
import { mayExceedShare } from "./exempt-share.ts";
import type { Follower } from "./followers/follower.ts";
import { oneWrite, onlyReplica, resultOnly } from "./followers/one-write.ts";
import { ReplicaStream, type StreamOwner } from "./followers/replica-stream.ts";
import type { HotKeys } from "./hot-keys.ts";
import { LazyFree } from "./lazy-free.ts";
import { LoadWaiters } from "./load-waiters.ts";
import type { Partition } from "./partition.ts";
import type { RemoteReads } from "./remote-reads.ts";
import { type SlotLock, SlotLocks } from "./slot-locks.ts";
import { markerHash, Uncommitted, waitingMax } from "./uncommitted.ts";

/**
 * If a replica has more unacknowledged bytes than this, a long script waits for its writes, so that it can't
 * congest the link.
 */
const deferredBytesMax = 4 * 1024 * 1024;
/** With less room in the exempt share, an ordinary write may soon be refused. */
const ampleRoomBytes = 1024 * 1024;

/** What a partition needs from the node that owns it. */
export interface OwnerHost extends KeyspaceHost {
  readonly nodeId: string;
  /** Whether this node or one of the partition's replicas has no memory for more. */
  isMemoryFull(owned: OwnedPartition): boolean;
  /** The same for their disks. */
  isDiskFull(owned: OwnedPartition): boolean;
  /** How many bytes of exempt entries the partition may still add; 0 or less: none. */
  exemptRoomBytes(owned: OwnedPartition): number;
  /** A request has added about that many bytes. */
  written(sizeBytes: number): void;
  scripts?: ScriptRunner;
  /** For the undo logs of slot locks. */
  readonly undoMemory: UndoMemory;
  /** Requests that wait for a slot lock should try again. */
  unlocked(partition: number): void;
  /** A required replica has reported that it lacks the partition's data. */
  replicaBroken(): void;
  /** An operation has thrown. */
  internalError(thrown: unknown, partition: number): void;
}

export interface SubmitOptions {
  /** Identifies a write that its router may resend. */
  readonly dedupRecord?: DedupRecord | undefined;
  /** The caller has already checked that there is enough memory. */
  readonly isAdmitted?: boolean;
  /** The request comes from a hook. No client sees the result, so it is answered at once, and a read renews no idle timeout. */
  readonly isHook?: boolean;
}

const noSubmitOptions: SubmitOptions = {};

/** How a request that `submit` has accepted is executed. */
interface Execution extends SubmitOptions {
  /** The time on the partition's clock. */
  readonly nowMs: number;
  /** The slot lock that the request's transaction holds. */
  readonly lock: SlotLock | undefined;
  /** The reply doesn't wait for replicas, because the transaction hides it until a renewal with `TokenFlag.commit`. */
  readonly commitsLater: boolean;
}

export class OwnedPartition implements StreamOwner {
  readonly partition: number;
  readonly ownershipEpoch: number;
  readonly data: Partition;
  /**
   * Keys whose last write arrived while this node was a replica, and may be missing on other replicas. Used
   * only during activation.
   */
  tail: readonly Buffer[];
  term: number;
  /** Undefined if near caches are not tracked. */
  readonly readers: PartitionReaders | undefined;
  readonly locks: SlotLocks;
  /** The followers that are replicas. */
  streams: readonly ReplicaStream[] = [];
  serving = false;
  /** The partition has been activated in this ownership epoch. Until then, `onOwn` may not have loaded its entries. */
  hasServed = false;
  /** `onOwn` may be storing entries, so the partition evicts although it isn't served. */
  isLoading = false;
  /** Shared by the node's partitions. Undefined if hot keys are not tracked. */
  hotKeys: HotKeys | undefined;
  remoteReads: RemoteReads | undefined;
  sweeps: { readonly isSleeping: boolean; wake(owned: OwnedPartition): void } | undefined;
  /** Counts of expired and evicted entries. */
  expired = 0;
  evicted = 0;
  readonly #host: OwnerHost;
  readonly #keyspace: Keyspace;
  readonly #lazyFree: LazyFree;
  readonly #loadWaiters: LoadWaiters;
  readonly #progress = new ConditionVariable();
  readonly #uncommitted = new Uncommitted();
  #followers: readonly Follower[] = [];
  /** The follower that reports to watchers. */
  #watched: Follower | undefined;
  #committedLsn: number;
  /**
   * The LSN at which no write, lock or load was pending, unless a request has been executed since. It saves an invalidation
   * from reading the state of each partition, which is rarely in the CPU's cache.
   */
  #idleAtLsn = -1;
  #closed = false;

  constructor(
    host: OwnerHost,
    partition: number,
    ownershipEpoch: number,
    data: Partition,
    tail: readonly Buffer[] = [],
    readers?: PartitionReaders,
  ) {
    this.#host = host;
    this.partition = partition;
    this.ownershipEpoch = ownershipEpoch;
    this.term = ownershipEpoch;
    this.data = data;
    this.tail = tail;
    this.readers = readers;
    this.#committedLsn = data.lsn;
    this.#keyspace = new Keyspace(data.store, data.dataEpoch ?? ownershipEpoch, ownershipEpoch, readers);
    this.#keyspace.host = host;
    this.#keyspace.partition = partition;
    this.#loadWaiters = new LoadWaiters(this.#keyspace, (to, number, result) =>
      this.#answer(to, number, result),
    );
    this.locks = new SlotLocks({
      ownershipEpoch,
      clock: this.#keyspace.scriptClock,
      newUndoLog: () => new UndoLog(data.store, host.undoMemory),
      released: () => {
        host.unlocked(partition);
        this.#progress.step();
      },
    });
    this.#lazyFree = new LazyFree(
      this.#keyspace,
      (nowMs, change) => this.#write(nowMs, change, "tidying"),
      () => this.isFull() || host.exemptRoomBytes(this) < ampleRoomBytes,
    );
  }

  /** See `Keyspace.tokenEpoch`. */
  get tokenEpoch(): number {
    return this.#keyspace.tokenEpoch;
  }

  /** Whether writes that add data must be refused for lack of memory. */
  isFull(): boolean {
    return this.#host.isMemoryFull(this);
  }

  /** Whether the request may be refused because of the exempt share. */
  mayExceedShare(request: Request): boolean {
    return mayExceedShare(request, this.data.store, this.#host.exemptRoomBytes(this));
  }

  /** The number of lookups that found their key. */
  get hits(): number {
    return this.#keyspace.hits;
  }

  get misses(): number {
    return this.#keyspace.misses;
  }

  /** The number of writes and replies that are waiting for replicas or near caches. */
  get waiting(): number {
    return this.#uncommitted.waiting + (this.readers?.waiting ?? 0);
  }

  /** The committed LSN: every write up to it is on all required replicas. */
  get committedLsn(): number {
    return this.#committedLsn;
  }

  /** Replicas may show every write up to this one: it is committed, gone from near caches, and not under a slot lock. */
  get visible(): number {
    const droppedLsn = this.readers?.droppedLsn ?? this.#committedLsn;
    return Math.min(this.#committedLsn, this.locks.unlockedLsn, droppedLsn);
  }

  /** Sends all future writes to the follower. */
  follow(follower: Follower): void {
    this.#setFollowers([...this.#followers, follower]);
  }

  unfollow(follower: Follower): void {
    this.#setFollowers(this.#followers.filter((other) => other !== follower));
    follower.close();
  }

  #setFollowers(followers: readonly Follower[]): void {
    this.#followers = followers;
    this.#watched = followers.find(({ needsExpiries }) => needsExpiries !== undefined);
    this.#keyspace.isWatched = this.#watched !== undefined;
    this.streams = followers.filter((follower) => follower instanceof ReplicaStream);
  }

  /** Whether anything consumes the effects of writes, so that they must be recorded. */
  #isFollowed(): boolean {
    return (
      this.#followers.length > 0 ||
      this.data.history !== undefined ||
      this.readers?.hasReaders === true ||
      !this.#keyspace.absent.isEmpty
    );
  }

  /** Whether the followers are so far behind that requests must be refused. */
  get isCongested(): boolean {
    if (this.waiting >= waitingMax) return true;
    for (const follower of this.#followers) if (follower.isCongested) return true;
    return false;
  }

  /** Whether the key's value is committed, not outdated in any near cache, and not locked. */
  isClean(key: Key): boolean {
    if (!this.locks.isEmpty && this.locks.isLocked(slotOf(key.bytes, key.from, key.to))) return false;
    return this.#isKeyCommitted(key) && this.readers?.isClean(key) !== false;
  }

  #isKeyCommitted(key: Key): boolean {
    if (this.#uncommitted.isEmpty) return true;
    const hash = this.#keyspace.hash(key);
    if (this.#uncommitted.has(hash)) return false;
    if (!this.#uncommitted.has(markerHash)) return true;
    // An entry that no marker hides is the same with and without it.
    const { access } = this.data.store;
    const ref = access.refOf(hash, key);
    return ref !== 0 && access.verdict(ref) === Verdict.alive;
  }

  /** Whether {@link submit} would answer the invalidation at once, and change nothing. */
  isUnaffectedBy(invalidation: Operation): boolean {
    const { lsn, store } = this.data;
    if (this.#idleAtLsn !== lsn) {
      if (this.visible !== lsn || !this.locks.isEmpty || !this.#keyspace.loads.isEmpty) return false;
      this.#idleAtLsn = lsn;
    }
    return !mayMatch(store, this.#watched !== undefined, invalidation);
  }

  /** Whether all writes are committed and acknowledged by every required follower. */
  get isCommitted(): boolean {
    const { lsn } = this.data;
    return (
      this.#committedLsn === lsn && this.#followers.every(({ required, acked }) => !required || acked >= lsn)
    );
  }

  /** The required replicas that have reported that they lack the partition's data. */
  get broken(): readonly ReplicaStream[] {
    return this.streams.filter((stream) => stream.required && stream.state === "refused");
  }

  /**
   * The single entry point for requests. Executes the request, and replies once the writes that the result
   * depends on are committed. May be called only while this node serves the partition, or for a hook, and while
   * {@link locks} don't block the request.
   *
   * Fails with OVERLOADED, MEMORY_FULL, DISK_FULL, OPERATION_TOO_LARGE or DEADLINE_EXCEEDED, all with outcome
   * `none`. A reply that is already waiting can fail through {@link expire} or {@link close}.
   *
   * @param wallMs This node's wall clock.
   * @returns Whether the request was answered synchronously.
   */
  submit(request: Request, to: Listener, number: number, wallMs: number, options = noSubmitOptions): boolean {
    const { dedupRecord, isAdmitted = false, isHook = false } = options;
    const { data } = this;
    if (this.sweeps?.isSleeping === true) this.sweeps.wake(this);
    if (this.locks.blocks(request, true)) return this.#refuse(to, number, "OVERLOADED");
    const locking = lockOperationOf(request);
    if (locking !== undefined && partsOf(request).length === 1)
      return this.#changeLock(locking, request, to, number, wallMs);
    if (this.#followers.length > 0 && this.isCongested) return this.#refuse(to, number, "OVERLOADED");
    const isGet = request.code === Code.get && request.flags < beforeLoad && dedupRecord === undefined;
    const value = isGet ? this.readPlain(request.keys[0]!, wallMs) : undefined;
    if (value !== undefined) return answerNow(to, number, value);
    if (dedupRecord !== undefined) {
      const before = data.dedupRecords.find(dedupRecord.origin, dedupRecord.sequence);
      if (before === "over") return this.#refuse(to, number, "DEADLINE_EXCEEDED");
      if (before !== "new") {
        const result = resultOf(request, before);
        if (dedupRecord.keepsResult === true)
          this.#replicateResult(dedupRecord, writeAnswerOf(request, result, true));
        return this.#answer(to, number, result);
      }
    }
    // After deduplication: a write that survived a failover has happened, although its lock is gone.
    const lockOptions = locking && optionsIn(locking);
    const lock = lockOptions && this.locks.use(locking, request, lockOptions);
    if (typeof lock === "number") return answerNow(to, number, [lock]);
    const nowMs = lock?.nowMs ?? wallMs + data.clockOffsetMs;
    const commitsLater = lockOptions !== undefined && this.#mayCommitLater(lockOptions.flags);
    return this.#execute(request, to, number, { nowMs, dedupRecord, isAdmitted, lock, commitsLater, isHook });
  }

  #mayCommitLater(tokenFlags: number): boolean {
    if ((tokenFlags & TokenFlag.commitLater) === 0) return false;
    return this.streams.every(({ link }) => link.unconfirmedBytes < deferredBytesMax);
  }

  /** The fast path for a GET that changes nothing and waits for nothing. Undefined if the read doesn't qualify. */
  readPlain(key: Key, wallMs: number): Span | null | undefined {
    if (!this.#isKeyCommitted(key) || this.readers?.isClean(key) === false) return undefined;
    const value = this.#keyspace.readPlain(key, wallMs + this.data.clockOffsetMs);
    if (value !== undefined) this.#sample(key);
    return value;
  }

  #sample(key: Key | undefined): void {
    if (this.hotKeys !== undefined && --this.hotKeys.left === 0) this.hotKeys.add(key);
  }

  /** Acquires, renews or releases a slot lock. */
  #changeLock(operation: Operation, request: Request, to: Listener, number: number, wallMs: number): boolean {
    const { locks, data } = this;
    this.#idleAtLsn = -1;
    if (operation.code === Code.lock)
      return answerNow(to, number, [locks.lock(operation, wallMs + data.clockOffsetMs, data.lsn)]);
    if (operation.code === Code.unlock) {
      locks.unlock(operation);
      return answerNow(to, number, [accepted]);
    }
    const options = optionsIn(operation);
    const lock = locks.use(operation, request, options);
    if (typeof lock === "number") return answerNow(to, number, [lock]);
    if ((options.flags & TokenFlag.commit) !== 0) return this.#answer(to, number, [accepted]);
    const readsClock = (options.flags & TokenFlag.readClock) !== 0;
    return answerNow(to, number, [
      readsClock ? this.#keyspace.scriptClock.earliestFor(lock.slots) : accepted,
    ]);
  }

  /** Stops granting slot locks and reservations, and resolves when none is held. */
  async drainLocks(): Promise<void> {
    this.locks.isDraining = true;
    await this.until(() => this.locks.isFree);
  }

  #execute(request: Request, to: Listener, number: number, execution: Execution): boolean {
    const { nowMs, dedupRecord: sent, isAdmitted, lock, commitsLater, isHook } = execution;
    const { data } = this;
    const adds = mayAdd(request);
    if (adds && this.#host.isDiskFull(this)) return this.#refuse(to, number, "DISK_FULL");
    if (adds && !isAdmitted && this.isFull()) return this.#refuse(to, number, "MEMORY_FULL");
    if (!fits(request, data.store, nowMs)) return this.#refuse(to, number, "OPERATION_TOO_LARGE");
    if (mayOverflow(data.store, request)) return this.#refuse(to, number, "OVERLOADED");
    this.#sample(request.keys[0]);
    if (this.#watched?.needsExpiries === true) this.#removeGone(request, nowMs);
    const keyspace = this.#keyspace;
    keyspace.begin(nowMs, data.lsn + 1, this.#isFollowed());
    keyspace.undo = lock?.undo;
    this.#idleAtLsn = -1;
    let result: Result | undefined;
    try {
      const isLimited = adds && !isAdmitted && this.mayExceedShare(request);
      result = isLimited ? this.#executeWithinShare(request) : execute(keyspace, request);
    } catch (thrown) {
      return this.#failed(to, number, thrown);
    }
    if (result === undefined) {
      const { completedLoads } = keyspace;
      this.#refuse(to, number, "EXEMPT_FULL");
      this.#end(completedLoads);
      return true;
    }
    if (keyspace.awaited !== undefined) {
      this.#loadWaiters.wait(request, to, number);
      return false;
    }
    const hasChanged = keyspace.changes > 0;
    // A read that is resent without the write that followed it may be executed again.
    const dedupRecord =
      sent === undefined || sent.keepsResult === true || mayChange(request) ? sent : undefined;
    let written: WriteAnswer | undefined;
    if (dedupRecord !== undefined) {
      written = writeAnswerOf(request, result, !hasChanged && dedupRecord.keepsResult);
      const { origin, sequence, oldest } = dedupRecord;
      data.dedupRecords.recordExecution(origin, sequence, oldest, written);
    }
    const cause = keyspace.keepsValues ? "use" : undefined;
    if (hasChanged) this.#changed(keyspace.effects, dedupRecord, written, cause, commitsLater);
    else if (dedupRecord?.keepsResult === true) this.#replicateResult(dedupRecord, written!);
    const waits = this.#committedLsn < data.lsn && (hasChanged || this.#isDirty(request));
    // Read these before replying, because the reply's callback may submit another request synchronously.
    const addedBytes = adds && hasChanged ? keyspace.addedBytes : 0;
    this.#lazyFree.addedBytes += addedBytes;
    const { used, completedLoads } = keyspace;
    const isAnswered =
      commitsLater || isHook
        ? answerNow(to, number, result)
        : this.#answer(to, number, result, waits, request);
    // Evict only after replying: eviction moves entries, and the result may point into one.
    if (addedBytes > 0) this.#host.written(addedBytes);
    if (used.length > 0 && !this.#closed && !isHook) this.#prolong(used, nowMs);
    this.#end(completedLoads);
    return isAnswered;
  }

  /** Removes the entries that a write names if they are only waiting to be swept. */
  #removeGone(request: Request, nowMs: number): void {
    if (!mayChange(request)) return;
    const { store } = this.data;
    for (const { keys } of partsOf(request)) {
      for (const key of keys) {
        const ref = store.access.refOf(store.hash(key), key);
        if (ref === 0 || !store.access.isGone(ref, nowMs)) continue;
        const cause = this.isInvalidated(key) ? "tidying" : "expiry";
        if (cause === "expiry") this.expired++;
        this.#write(nowMs, () => this.#keyspace.remove(key), cause);
      }
    }
  }

  /** Whether the key has an entry that a flush or another invalidation has deleted, and whose memory is not yet freed. */
  isInvalidated(key: Key): boolean {
    return this.data.store.verdictOf(key) === Verdict.over;
  }

  /** Undefined: the request added more exempt bytes than there is room for, and was rolled back. */
  #executeWithinShare(request: Request): Result | undefined {
    const { store } = this.data;
    const sizeBytesMax = store.exemptBytes + Math.max(this.#host.exemptRoomBytes(this), 0);
    const savepoint = new Savepoint(this.#keyspace);
    const result = execute(this.#keyspace, request);
    if (store.exemptBytes > sizeBytesMax && savepoint.rollBack()) return undefined;
    savepoint.release();
    return result;
  }

  /** Ends a request. If it completed a load, the waiting callers get the value, even if it wasn't stored. */
  #end(completions: Keyspace["completedLoads"]): void {
    const keyspace = this.#keyspace;
    if (completions.length > 0) for (const one of completions) this.#loadWaiters.complete(one);
    keyspace.end();
    const { freed } = keyspace.loads;
    if (freed.length > 0) this.#loadWaiters.free(freed);
    if (!keyspace.turns.isEmpty) this.#loadWaiters.grantTurns();
  }

  /**
   * Replicates the deduplication record of a request that changed nothing, as a write without effects. Otherwise a retry
   * after a failover would execute it again, behind the write that followed it.
   */
  #replicateResult(dedupRecord: DedupRecord, written: WriteAnswer): void {
    if (this.#followers.length > 0) this.#replicate(++this.data.lsn, resultOnly(dedupRecord, written));
  }

  /** Extends the idle deadlines of entries that were used. No reply waits for this write. */
  #prolong(used: Keyspace["used"], nowMs: number): void {
    const prolong = (): void => {
      for (const { key, expiresAtMs } of used) {
        if (this.#keyspace.has(key)) this.#keyspace.retime(key, expiresAtMs);
      }
    };
    this.#write(nowMs, prolong, "use");
  }

  /** Applies `change` as one owner-initiated write. */
  #write(nowMs: number, change: () => void, cause: Cause): void {
    const keyspace = this.#keyspace;
    keyspace.begin(nowMs, this.data.lsn + 1, this.#isFollowed());
    change();
    if (keyspace.changes > 0) this.#changed(keyspace.effects, undefined, undefined, cause);
  }

  /** Removes expired or invalidated entries through owner-initiated writes. Returns the number of entries examined. */
  sweep(wallMs: number, limit: number): number {
    const nowMs = wallMs + this.data.clockOffsetMs;
    const examined = this.data.store.sweep(this.locks.expirableUntil(nowMs), limit, (key) =>
      this.#removed(key, "expiry"),
    );
    return examined || this.#lazyFree.step(nowMs, limit);
  }

  /**
   * When {@link sweep} or {@link expire} next has work, on this node's wall clock. In the past if that is
   * unknown. Deadlines of replies count only if they are before the monotonic time `horizonMs`.
   */
  dueAtMs(horizonMs: number): number {
    const { loads, turns } = this.#keyspace;
    if (!loads.isEmpty || !turns.isEmpty || !this.locks.isEmpty) return 0;
    if (this.#uncommitted.mayExpireBefore(horizonMs)) return 0;
    return Math.min(this.data.store.dueAtMs, this.#lazyFree.dueAtMs) - this.data.clockOffsetMs;
  }

  /** Evicts through owner-initiated writes: see `PartitionStore.evict`. Returns the number of entries examined. */
  evict(limit: number, wallMs: number, ofLoaded?: boolean): number {
    return this.data.store.evict(
      limit,
      wallMs + this.data.clockOffsetMs,
      (key, hasExpired) => this.#removed(key, hasExpired ? "expiry" : "eviction"),
      this.locks.isEmpty ? undefined : (key) => this.locks.isTaken(slotOf(key)),
      this.remoteReads?.spares,
      ofLoaded,
    );
  }

  /** Like {@link evict}: see `PartitionStore.evictCounter`. */
  evictCounter(wallMs: number): void {
    this.data.store.evictCounter(
      wallMs + this.data.clockOffsetMs,
      (key, hasExpired) => this.#removed(key, hasExpired ? "expiry" : "eviction"),
      this.locks.isEmpty ? undefined : (key) => this.locks.isTaken(slotOf(key)),
    );
  }

  /** Removes an entry in any state through an owner-initiated write. */
  remove(key: Key): void {
    this.#write(0, () => this.#keyspace.remove(key), "tidying");
  }

  /** Executes an operation as an owner-initiated write, which no limit refuses. */
  apply(operation: Operation): void {
    this.#write(0, () => execute(this.#keyspace, operation), "tidying");
  }

  /** Removes the entries with the tag through an owner-initiated write, if there are any. */
  removeTagged(tag: Buffer): void {
    if (this.data.store.keysWithTag(tag)?.length === 0) return;
    this.#write(0, () => this.#keyspace.invalidate(Invalidation.deleteTag, tag), "tidying");
  }

  /** Cancels the loads of nodes that have left the cluster, and lets their locks expire early. */
  reviewLoads(isMember: (incarnation: string) => boolean): void {
    this.#loadWaiters.review(isMember);
    this.locks.review(isMember);
  }

  /** Fails the replies whose deadline has passed. Their writes continue to replicate. */
  expire(nowMs: number): void {
    this.#loadWaiters.expire(nowMs);
    this.locks.expire(nowMs);
    this.#keyspace.absent.expire(nowMs);
    if (this.waiting === 0) return;
    const why = `the replicas of partition ${this.partition} did not confirm in time`;
    this.#uncommitted.expire(
      nowMs,
      () => new RingcacheError("DEADLINE_EXCEEDED", why, { outcome: "unknown" }),
    );
  }

  /**
   * Resolves to true once `holds` is true, which is checked whenever a follower makes progress. Resolves to
   * false if the partition closes first.
   */
  until(holds: () => boolean): Promise<boolean> {
    return this.#progress.until(holds);
  }

  /**
   * Calls back once all writes so far are committed and near caches are invalidated. Never calls back if the
   * partition closes first.
   */
  whenVisible(callback: () => void): void {
    this.#answer({ done: () => callback(), failed: () => {} }, 0, null);
  }

  progressed(): void {
    // Closing the followers commits nothing: a later delta sync starts from the last committed write.
    if (this.#closed) return;
    const { lsn } = this.data;
    let committedLsn = lsn;
    for (const { required, acked } of this.#followers)
      if (required && acked < committedLsn) committedLsn = acked;
    invariant(this.#committedLsn <= lsn, "more writes are committed than were applied");
    if (committedLsn > this.#committedLsn) this.#committedLsn = committedLsn;
    this.#uncommitted.commit(this.#committedLsn);
    this.#progress.step();
  }

  refusedBy(stream: ReplicaStream): void {
    this.progressed();
    if (stream.required) this.#host.replicaBroken();
  }

  /** Ends this node's ownership. Unacknowledged writes have an unknown outcome. */
  close(error: RingcacheError): void {
    if (this.#closed) return;
    this.#closed = true;
    this.serving = false;
    this.readers?.dropAll();
    this.#loadWaiters.close();
    this.locks.close();
    // Take the waiting replies first: a closed stream is no longer required, which must not cause them to be
    // acknowledged.
    const waiting = this.#uncommitted.clear();
    for (const follower of this.#followers) follower.close();
    this.#setFollowers([]);
    for (const [listener, number] of waiting) listener.failed(number, error);
    this.#progress.end();
  }

  /**
   * Returns whether the reply was delivered synchronously. Without `request`, the result is assumed to depend
   * on every key.
   */
  #answer(
    to: Listener,
    number: number,
    result: Result,
    waits = this.#committedLsn < this.data.lsn,
    request?: Request,
  ): boolean {
    const gated = this.readers?.gated(to, request) ?? to;
    if (!waits || this.#closed) {
      gated.done(number, result);
      return gated === to;
    }
    this.#uncommitted.wait(
      this.data.lsn,
      gated,
      number,
      detached(result),
      beginWait(gated, number, this.streams),
    );
    return false;
  }

  /** Handles an internal error. Changes made before the exception stay, and are sent to all followers. */
  #failed(to: Listener, number: number, thrown: unknown): true {
    const { changes, effects } = this.#keyspace;
    if (changes > 0) this.#changed(effects, undefined, undefined);
    this.#host.internalError(thrown, this.partition);
    const outcome = changes > 0 ? "unknown" : "none";
    to.failed(number, new RingcacheError("INTERNAL", messageOf(thrown), { cause: thrown, outcome }));
    return true;
  }

  #refuse(to: Listener, number: number, code: RefusalCode): true {
    to.failed(number, new RingcacheError(errorCodeOf(code), refusalOf(code, this.#host.nodeId)));
    return true;
  }

  /** Whether the request has read uncommitted data. */
  #isDirty(request: Request): boolean {
    const parts = partsOf(request);
    // A request without keys covers the whole partition.
    if (parts.every(({ keys }) => keys.length === 0)) return true;
    // The version of a missing key is an LSN, which a failover must not reuse.
    return parts.some(
      ({ code, keys }) => code === Code.watch || keys.some((key) => !this.#isKeyCommitted(key)),
    );
  }

  #removed(key: Buffer, cause: "expiry" | "eviction"): void {
    if (cause === "expiry") this.expired++;
    else this.evicted++;
    const effects = [keyOf(key), ...dropFragments(this.data.store, keyOf(key))].map(deletionOf);
    this.#changed(this.#isFollowed() ? effects : noEffects, undefined, undefined, cause);
  }

  /**
   * The single exit point for changes. Publishes the effects of a request, or of the node itself, as one
   * write. `effects` is empty if nothing follows the partition. `written` is the result of the request that
   * `dedupRecord` identifies.
   */
  #changed(
    effects: readonly Effect[],
    dedupRecord: DedupRecord | undefined,
    written: WriteAnswer | undefined,
    cause?: Cause,
    commitsLater = false,
  ): void {
    const lsn = ++this.data.lsn;
    if (effects.length === 0) {
      this.#committedLsn = lsn;
      return;
    }
    const isRead = cause !== "use" && this.readers?.changed(effects, lsn) === true;
    const { absent } = this.#keyspace;
    if (!absent.isEmpty) {
      for (const { kind, key } of effects)
        if (kind !== EffectKind.delete) absent.written(this.#keyspace.hash(key));
    }
    const { history } = this.data;
    if (history !== undefined) {
      for (const { kind, key } of effects)
        if (kind === EffectKind.delete) history.removals.add(lsn, key.buffer);
    }
    if (this.#followers.length === 0) {
      this.#committedLsn = lsn;
      return;
    }
    const only = isRead ? undefined : onlyReplica(this.#followers);
    const completes = dedupRecord !== undefined && only?.to.incarnation === dedupRecord.origin;
    const visibleAt = this.locks.isEmpty ? only : undefined;
    this.#replicate(lsn, oneWrite(effects, dedupRecord, written, completes, cause, visibleAt, commitsLater));
  }

  #replicate(lsn: number, write: OneWrite): void {
    let mustWait = false;
    for (const follower of this.#followers) {
      follower.write(this.partition, lsn, this.#committedLsn, write);
      mustWait ||= follower.required && follower.acked < lsn;
    }
    // The effects were encoded only for the followers, which have copied them.
    if (write.kind === atomicBatchKind && ownsItsMemory(write.value.buffer)) freeBuffer(write.value.buffer);
    if (!mustWait) this.#committedLsn = lsn;
    else {
      for (const { key } of write.effects!) {
        this.#uncommitted.add(lsn, key.length === 0 ? markerHash : this.#keyspace.hash(key));
      }
    }
  }
}

function answerNow(to: Listener, number: number, result: Result): true {
  to.done(number, result);
  return true;
}

const noEffects: readonly Effect[] = [];
