/**
 * Turns a partition's writes into changes for watchers. Watchers are notified after the write is committed
 * and near caches are invalidated.
 */

import type { Runtime } from "../../base/runtime.ts";
import { type Effect, EffectKind } from "../../engine/keyspace/effects.ts";
import { isReserved } from "../../engine/keyspace/fragments.ts";
import { preparesCounter } from "../../engine/operations/types/entries.ts";
import { isBackedKey, prefixOf } from "../../storage/databases.ts";
import { decodeInvalidation, Invalidation } from "../../storage/invalidations.ts";
import { type Key, spanOf } from "../../storage/span.ts";
import type { Follower } from "../partition/followers/follower.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { OneWrite } from "../protocol/write-wire.ts";
import { type Change, ChangeKind, changeSizeBytes, feedsSizeBytesMax } from "./change.ts";
import { eventsOf } from "./entry-events.ts";
import type { FeedMemory } from "./feed.ts";

export interface ChangeFollowerOptions {
  readonly owned: OwnedPartition;
  readonly runtime: Runtime;
  /** Whether any watcher's filter matches the key. */
  isWatched(name: string): boolean;
  /** The keys that are watched individually, as opposed to by prefix. */
  watchedKeys(): Iterable<Key>;
  /** The size of all partitions' changes that are waiting to be committed. Beyond a limit, a gap replaces them. */
  readonly memory: FeedMemory;
  /** Whether any watcher wants changes other than keyspace events. */
  wantsChanges(): boolean;
  /** Whether any watcher wants keyspace events. */
  wantsEvents(): boolean;
  publish(changes: readonly Change[]): void;
}

export class ChangeFollower implements Follower {
  readonly required = false;
  readonly acked: number = Number.POSITIVE_INFINITY;
  readonly isCongested = false;
  readonly #options: ChangeFollowerOptions;
  /** Watched keys that were invalidated and not written since. Used to report each invalidated entry only once. */
  #ended = new Map<string, ChangeKind>();
  #pending: Change[] = [];
  /** Earlier changes, which are published as soon as their writes are visible. */
  #due: Change[] = [];
  readonly #waiters = new Set<() => void>();
  #isWaiting = false;
  #isClosed = false;

  constructor(options: ChangeFollowerOptions) {
    this.#options = options;
  }

  get needsExpiries(): boolean {
    return this.#options.wantsEvents();
  }

  write(_partition: number, _lsn: number, _committedLsn: number, write: OneWrite): void {
    if (write.cause === "use" || write.cause === "tidying") return;
    const wantsEvents = this.#options.wantsEvents();
    const wantsChanges = this.#options.wantsChanges();
    for (const effect of write.effects!) {
      if (isReserved(effect.key) || isBackedKey(effect.key)) continue;
      if (effect.by !== undefined && preparesCounter(effect.by)) continue;
      if (wantsChanges) this.#note(effect, write.cause);
      if (wantsEvents && effect.kind !== EffectKind.invalidate) this.#noteEvents(effect, write.cause);
    }
    if (this.#isWaiting || this.#pending.length === 0) return;
    this.#isWaiting = true;
    this.#options.runtime.soon(() => this.#flush());
  }

  /** Only for a partition whose writes are all visible. */
  publishAll(): void {
    this.#options.publish([...this.#take(this.#due), ...this.#take(this.#pending)]);
  }

  /** Resolves once the changes so far have been published or dropped. */
  async published(): Promise<void> {
    // One round for the due changes, and one for those that are pending behind them.
    for (let round = 0; round < 2 && this.#isWaiting; round++)
      await new Promise<void>((resolve) => this.#waiters.add(resolve));
  }

  close(): void {
    // Pending changes can be dropped, because the next owner's activation is then a gap.
    this.#isClosed = true;
    this.#take(this.#due);
    this.#take(this.#pending);
    this.#endRound();
  }

  #flush(): void {
    if (this.#isClosed) return;
    const { owned, publish } = this.#options;
    this.#due = this.#pending;
    this.#pending = [];
    owned.whenVisible(() => {
      publish(this.#take(this.#due));
      this.#endRound();
    });
  }

  #endRound(): void {
    for (const resolve of this.#waiters) resolve();
    this.#waiters.clear();
    this.#isWaiting = this.#pending.length > 0;
    if (this.#isWaiting) this.#flush();
  }

  /** Empties the list. */
  #take(changes: Change[]): Change[] {
    for (const change of changes) this.#options.memory.sizeBytes -= changeSizeBytes(change);
    return changes.splice(0);
  }

  #note({ kind, key, value }: Pick<Effect, "kind" | "key" | "value">, cause: OneWrite["cause"]): void {
    if (kind === EffectKind.invalidate) {
      this.#invalidated(value.buffer);
      return;
    }
    const name = key.latin1;
    if (!this.#options.isWatched(name)) return;
    this.#ended.delete(name);
    if (kind === EffectKind.touch) {
      const isStale = this.#invalidationKindOf(key) === ChangeKind.expire;
      this.#add(isStale ? ChangeKind.expire : ChangeKind.touch, name);
    } else if (kind !== EffectKind.delete) this.#add(ChangeKind.set, name);
    else if (cause === "expiry") this.#add(ChangeKind.expire, name);
    else this.#add(cause === "eviction" ? ChangeKind.evict : ChangeKind.delete, name);
  }

  #noteEvents(effect: Effect, cause: OneWrite["cause"]): void {
    const { data } = this.#options.owned;
    const nowMs = this.#options.runtime.wallMs() + data.clockOffsetMs;
    let events: readonly string[] = [];
    if (effect.by !== undefined) events = eventsOf(effect, effect.by, nowMs);
    else if (cause === undefined || this.#options.owned.isInvalidated(effect.key)) return;
    else if (cause === "expiry") events = ["expired"];
    else if (cause === "eviction") events = ["evicted"];
    for (const event of events) this.#add(ChangeKind.event, effect.key.latin1, event);
  }

  /**
   * Reports an invalidation, in the format of `encodeInvalidation`. Watchers of single keys get its effect on
   * their entry.
   */
  #invalidated(encoded: Buffer): void {
    const kind = invalidations[encoded[0]!];
    // Other kinds only clean up earlier invalidations, and affect no entry.
    if (kind === undefined || isBackedKey(spanOf(decodeInvalidation(encoded).name))) return;
    this.#add(kind, kind === ChangeKind.gap ? "" : subjectOf(encoded));
    const before = this.#ended;
    this.#ended = new Map();
    for (const key of this.#options.watchedKeys()) {
      const outcome = this.#invalidationKindOf(key);
      if (outcome === undefined) continue;
      const name = key.latin1;
      this.#ended.set(name, outcome);
      if (before.get(name) !== outcome) this.#add(outcome, name);
    }
  }

  /** Whether an entry from before the current write is now deleted or stale. Undefined if it is fresh or missing. */
  #invalidationKindOf(key: Key): ChangeKind | undefined {
    const { data } = this.#options.owned;
    const { access } = data.store;
    const ref = access.refOf(data.store.hash(key), key);
    const nowMs = this.#options.runtime.wallMs() + data.clockOffsetMs;
    if (ref === 0) return undefined;
    if (access.isGone(ref, nowMs)) return ChangeKind.delete;
    return access.isStale(ref, nowMs) ? ChangeKind.expire : undefined;
  }

  #add(kind: ChangeKind, name: string, event?: string): void {
    if (this.#options.memory.sizeBytes < feedsSizeBytesMax) this.#push(kind, name, event);
    else {
      this.#take(this.#pending);
      this.#push(ChangeKind.gap, "", undefined);
      this.#push(ChangeKind.gap, "", "");
    }
  }

  #push(kind: ChangeKind, name: string, event: string | undefined): void {
    const { memory, owned } = this.#options;
    const change = { kind, name, partition: owned.partition, since: owned.ownershipEpoch, event };
    memory.sizeBytes += changeSizeBytes(change);
    this.#pending.push(change);
  }
}

const invalidations: Readonly<Partial<Record<number, ChangeKind>>> = {
  [Invalidation.deleteTag]: ChangeKind.deleteTag,
  [Invalidation.expireTag]: ChangeKind.expireTag,
  [Invalidation.clear]: ChangeKind.clear,
  [Invalidation.clearDatabase]: ChangeKind.clear,
  // A watcher can't tell which entries were kept, so it must reload.
  [Invalidation.clearCached]: ChangeKind.gap,
};

/** The tag or key prefix of an invalidation. */
function subjectOf(encoded: Buffer): string {
  const { kind, name } = decodeInvalidation(encoded);
  if (kind !== Invalidation.clearDatabase) return name.toString("latin1");
  const database = name[0]!;
  return database === 0 ? "" : prefixOf(database).toString("latin1");
}
