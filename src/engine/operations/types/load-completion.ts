/**
 * Completion of single-flight loads: the loaded value is sent to all waiters, and stored unless the key was
 * written or invalidated meanwhile.
 */
import type { Key, Span } from "../../../storage/span.ts";
import { nameOf } from "../../keyspace/key-name.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import type { ResultOf } from "../../keyspace/operation.ts";
import { covers } from "../../keyspace/removal-windows.ts";
import { keySelectorOf, selectorsOf } from "../../keyspace/selectors.ts";
import type { Load, Waiter } from "../../keyspace/single-flight.ts";
import { detached } from "../../results/result.ts";
import type { FindTuple, LoadTuple, PutTuple } from "../../results/tuples.ts";
import { loadTuple, putTuple } from "../../results/tuples.ts";

/** The right to load a key's value for the whole cluster. Valid only in the ownership epoch that issued it. */
export interface Token {
  readonly ownershipEpoch: number;
  readonly id: number;
}

/** The outcome of a load request. The numbers are sent over the wire. */
export const Status = {
  /** The value is cached. */
  hit: 0,
  /** The caller must load the value. */
  granted: 1,
  /** Another caller is loading the value, or recently failed to. Use the stale value, if any. */
  others: 2,
  /** The value was loaded while the caller waited. */
  made: 3,
  /** The loading caller reported that there is no value. */
  nothing: 4,
  failed: 5,
  /** There are too many waiters, so the caller must load independently. */
  full: 6,
  /** The caller must retry. */
  again: 7,
  /** Like `others`, but a tag was invalidated after that load began: see {@link Load.isLate}. */
  late: 8,
} as const;
export type Status = (typeof Status)[keyof typeof Status];

/** What a factory has read. The numbers are sent over the wire. */
export const Basis = {
  /** Nothing from the cache. */
  source: 0,
  /** Entries of the cache, which makes its load a *nested load*. */
  cache: 1,
  /** A stale value, so its own result is stale too. */
  stale: 2,
} as const;
export type Basis = (typeof Basis)[keyof typeof Basis];

export const noToken: Token = { ownershipEpoch: 0, id: 0 };

export function loadResultOf(
  status: Status,
  { ownershipEpoch, id }: Token,
  found: FindTuple | null,
  message?: Span,
): LoadTuple {
  return loadTuple.encode({ status, ownershipEpoch, id, found, message });
}

export const retryResult: LoadTuple = loadResultOf(Status.again, noToken, null);

/** The result of a `put` that has stored nothing, and reports no version. */
export const notStored: PutTuple = putTuple.encode({ isStored: 0, tokenEpoch: 0, lsn: 0 });

/** The result of a `put` that has stored nothing because of the write with this LSN. */
export function notStoredOver({ tokenEpoch }: Keyspace, lsn: number): PutTuple {
  return putTuple.encode({ isStored: 0, tokenEpoch, lsn });
}

export interface Completion {
  readonly token: Token;
  readonly basis: Basis;
  readonly tags: readonly Span[];
  /** What the waiters receive. */
  readonly found: FindTuple;
  /** The factory returned undefined. */
  readonly isNothing: boolean;
  store(): ResultOf<"put">;
}

/**
 * Completes a load: returns the value to waiting callers, and stores it unless the key was written or invalidated
 * meanwhile. The result is that of a `put`. If the value isn't stored, it has a version only if the key has been
 * overwritten or deleted since the load began.
 */
export function completeLoad(
  keyspace: Keyspace,
  key: Key,
  { token, basis, tags, found, isNothing, store }: Completion,
): ResultOf<"put"> {
  if (token.ownershipEpoch !== keyspace.ownershipEpoch) return notStored;
  const { loads } = keyspace;
  const load = loads.end(token.id);
  if (load === undefined || load.name !== nameOf(key)) return notStored;
  if (basis !== Basis.source) keyspace.host?.windows?.nestedLoadEnded?.();
  const names = tags.map(({ buffer }) => buffer);
  // A factory that finds nothing may not know the tags of what it was looking for.
  const isOutdated = (isNothing && load.isLate) || loads.isOutdated(load, names);
  const isExposed = overlapsRemoval(keyspace, key, load, basis, isNothing ? undefined : names);
  notifyWaiters(keyspace, load, loadResultOf(Status.made, limitOf(token, isExposed), found), isOutdated);
  if (!isExposed && loads.mayStore(load, names)) {
    return loads.voidingUpTo(load.name, load.id, () => {
      const stored = store();
      if (basis === Basis.stale && keyspace.peekAny(key) !== undefined) keyspace.outdate(key);
      return stored;
    });
  }
  const entry = keyspace.peekAny(key);
  // `expire` voids a load too, but keeps the old value.
  return load.isVoid && entry?.isStale !== true ? notStoredOver(keyspace, entry?.writtenAt ?? 0) : notStored;
}

/** Whether the load may have read an entry that was being removed together with its own. Without `tags`, these are unknown. */
export function overlapsRemoval(
  keyspace: Keyspace,
  { buffer: key }: Key,
  { windows }: Load,
  basis: Basis,
  tags?: readonly Buffer[],
): boolean {
  if (basis === Basis.source || windows.length === 0) return false;
  if (tags === undefined) return true;
  const selectors = [...selectorsOf(key, tags), keySelectorOf(key), keyspace.partition];
  return windows.some((window) => covers(window, selectors));
}

/** A waiter's result has the load's token if it is valid only for the calls that began before that load. */
export function limitOf(token: Token, isLimited: boolean): Token {
  return isLimited ? token : noToken;
}

/**
 * Queues the load's result for its waiters. With `isOutdated`, those that arrived after the invalidation must
 * retry instead.
 */
export function notifyWaiters(
  keyspace: Keyspace,
  { waiters }: Load,
  result: LoadTuple,
  isOutdated: boolean,
): void {
  if (waiters.length === 0) return;
  const getsResult = ({ isLate }: Waiter): boolean => !isOutdated || !isLate;
  const recipients = waiters.filter(getsResult);
  const others = waiters.filter((waiter) => !getsResult(waiter));
  keyspace.completedLoads = [
    { waiters: recipients, result: detached(result) },
    { waiters: others, result: retryResult },
  ];
}
