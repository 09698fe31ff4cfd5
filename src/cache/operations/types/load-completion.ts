/** The end of a flight: what its maker brings goes to everybody who waits, and to the store if nothing has overtaken it. */
import { mutants } from "../../../base/mutants.ts";
import type { Key, Span } from "../../../storage/span.ts";
import { nameOf } from "../../keyspace/key-name.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { kept, type Result } from "../../keyspace/result.ts";
import type { Flight, Waiter } from "../../keyspace/single-flight.ts";

/** The right to make the value of a key for everybody. It is good for as long as its owner's reign. */
export interface Token {
  readonly reign: number;
  readonly id: number;
}

/** How a load goes on; the numbers are on the wire. */
export const Status = {
  /** There is a value. */
  hit: 0,
  /** The caller is to make it. */
  granted: 1,
  /** Somebody else does, or has failed to a moment ago: the stale one has to do. */
  others: 2,
  /** It was made while the caller waited. */
  made: 3,
  /** There is none: whoever was to make it says so. */
  nothing: 4,
  failed: 5,
  /** Too many wait: the caller has to do without the others. */
  full: 6,
  /** Ask again. */
  again: 7,
  /** As `others`, but a tag was invalidated since they began: see {@link Flight.isLate}. */
  late: 8,
} as const;
export type Status = (typeof Status)[keyof typeof Status];

export const askAgain: Result = [Status.again, 0, 0, null];

/** The result of a `put` that was not stored, when the key may still hold a value from before the load. */
const notStored: Result = [0, 0, 0];

export interface Completion {
  readonly token: Token;
  readonly tags: readonly Span[];
  /** What the waiters receive. */
  readonly found: Result;
  /** The factory returned undefined. */
  readonly isNothing: boolean;
  store(): Result;
}

/**
 * Completes a load: returns the value to waiting callers, and stores it unless the key was written or invalidated
 * meanwhile. The result is that of a `put`. If the value isn't stored, it has a version only if the key has been
 * overwritten or deleted since the load began.
 */
export function land(
  space: Keyspace,
  key: Key,
  { token, tags, found, isNothing, store }: Completion,
): Result {
  if (token.reign !== space.reign) return mutants.acceptOldToken ? store() : notStored;
  const { flights } = space;
  const flight = flights.end(token.id);
  if (flight === undefined || flight.name !== nameOf(key)) return notStored;
  const names = tags.map(({ buffer }) => buffer);
  // A factory that finds nothing may not know the tags of what it was looking for.
  const isOutdated = (isNothing && flight.isLate) || flights.isOutdated(flight, names);
  tellAll(space, flight, [Status.made, 0, 0, found], isOutdated);
  if (flights.counts(flight, names)) return flights.voidingUpTo(flight.name, flight.id, store);
  const entry = space.peekAny(key);
  // `expire` voids a load too, but keeps the old value.
  return flight.isVoid && entry?.isStale !== true ? [0, space.born, entry?.writtenAt ?? 0] : notStored;
}

/** Tells all who wait for it what has become of the flight. `isOutdated`: those who came late have to ask again. */
export function tellAll(space: Keyspace, { waiters }: Flight, result: Result, isOutdated: boolean): void {
  if (waiters.length === 0) return;
  const isTold = ({ isLate }: Waiter): boolean => !isOutdated || !isLate || mutants.shareOutdated;
  const told = waiters.filter(isTold);
  const others = waiters.filter((waiter) => !isTold(waiter));
  space.landed = [
    { waiters: told, result: kept(result) },
    { waiters: others, result: askAgain },
  ];
}
