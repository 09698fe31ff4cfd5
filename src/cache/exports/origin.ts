/**
 * Places a replica or an export in its partition's history, so that its writes can be compared with
 * another's.
 */
import { comparePositions } from "../../ring/partition-map/position.ts";
import type { Ancestor, Ancestry } from "../partition/ancestry.ts";
import { ancestryOf, type Partition, positionOf } from "../partition/partition.ts";

export interface Origin extends Ancestor, Ancestry {}

export function originOf(data: Partition, settled: number): Origin {
  return { ...positionOf(data), settled, ancestors: ancestryOf(data).ancestors };
}

/**
 * The LSN up to which `other` contains or supersedes the writes of `subject`. Undefined if their histories have nothing
 * in common, because one of them started empty.
 */
export function knownUpTo(subject: Origin, other: Origin): number | undefined {
  for (const own of [subject, ...subject.ancestors]) {
    const shared = [other, ...other.ancestors].find(({ lineage }) => lineage === own.lineage);
    if (shared === undefined) continue;
    if (comparePositions(own, shared) <= 0) return own.lsn;
    // Under different owners, the same LSN can name different writes unless it was committed.
    return own.epoch === shared.epoch ? shared.lsn : Math.min(shared.settled, shared.lsn);
  }
  return undefined;
}
