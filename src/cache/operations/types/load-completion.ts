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

/** Ends the flight of that token, and has those who waited told. Whether what was made may be stored. */
export function land(
  space: Keyspace,
  key: Key,
  { reign, id }: Token,
  tags: readonly Span[],
  found: Result,
): boolean {
  if (reign !== space.reign) return mutants.acceptOldToken;
  const flight = space.flights.end(id);
  if (flight === undefined || flight.name !== nameOf(key)) return false;
  const names = tags.map(({ buffer }) => buffer);
  tellAll(space, flight, [Status.made, 0, 0, found], space.flights.isOutdated(flight, names));
  return space.flights.counts(flight, names);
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
