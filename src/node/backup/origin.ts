/** Places a replica or an export in its partition's history, so that its writes can be compared with another's. */

import { comparePositions } from "../../ring/partition-map/position.ts";
import type { Ancestor } from "../partition/ancestry.ts";
import { ancestorFromWire, ancestorToWire, type WireAncestor } from "../partition/ancestry-wire.ts";
import { ancestryOf, type Partition, positionOf } from "../partition/partition.ts";

/** Sent and stored as JSON. */
export interface Origin extends WireAncestor {
  readonly ancestors: readonly WireAncestor[];
}

export function originOf(data: Partition, committedLsn: number): Origin {
  const ancestors = ancestryOf(data).ancestors.map(ancestorToWire);
  return { ...ancestorToWire({ ...positionOf(data), committedLsn }), ancestors };
}

/** The position of the replica itself, followed by its ancestors. */
function chainOf(origin: Origin): Ancestor[] {
  return [origin, ...origin.ancestors].map(ancestorFromWire);
}

export function replicationIdOf(origin: Origin): string {
  return ancestorFromWire(origin).replicationId;
}

/**
 * The LSN up to which `other` contains or supersedes the writes of `subject`. Undefined if their histories have nothing
 * in common, because one of them started empty.
 */
export function knownUpTo(subject: Origin, other: Origin): number | undefined {
  const others = chainOf(other);
  for (const own of chainOf(subject)) {
    const shared = others.find(({ replicationId }) => replicationId === own.replicationId);
    if (shared === undefined) continue;
    if (comparePositions(own, shared) <= 0) return own.lsn;
    // Under different owners, the same LSN can name different writes unless it was committed.
    return own.epoch === shared.epoch ? shared.lsn : Math.min(shared.committedLsn, shared.lsn);
  }
  return undefined;
}
