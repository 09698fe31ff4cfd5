/** Decides when a process reports ready, which tells its supervisor that the next old process may be stopped. */
import { hasDisk } from "../partition-map/disks.ts";
import {
  holdersOf,
  incompletePartitions,
  isHeldBy,
  livingMembers,
  type PartitionMap,
} from "../partition-map/partition-map.ts";
import { isWhollyUnavailable, unavailableIn } from "../partition-map/unavailable.ts";
import { type Absence, seemsStopped } from "./partitions.ts";

/** How long holders must stay unreachable. This outlasts a short network outage or a suspended virtual machine. */
const unreachableMs = 10_000;

/** The waits that begin at a node's admission: for failure detection, `recoveryWaitMs` and `readyTimeoutMs`. */
export type Wait = "detection" | "recovery" | "ready";

/**
 * Counts the partitions that keep a member from being ready. After `readyTimeoutMs`, a partition counts only if
 * stopping a node could lose it. `unlinked` are the live members to which this one has no link, and which their
 * supervisor may just have killed.
 */
export function countUnready(
  map: PartitionMap,
  ended: ReadonlySet<Wait>,
  unlinked: ReadonlySet<string>,
): number {
  const doubtful = ended.has("detection") ? [] : map.assignments.filter((one) => isHeldBy(one, unlinked));
  if (!ended.has("ready")) return incompletePartitions(map).length || doubtful.length;
  const living = new Set(livingMembers(map).map(({ id }) => id));
  const single = map.assignments.filter(
    (one) => one.wanted.length > 0 && holdersOf(one).filter((id) => living.has(id)).length === 1,
  );
  const { holders, partitions } = unavailableIn(map);
  const mayReturn = !ended.has("recovery") && holders.some(({ dead }) => dead === "silent");
  return single.length + (mayReturn ? partitions.length : 0);
}

/** Whether an application should start without its cache, because no old process is left to serve or to protect. */
export function mayStartWithoutCache(map: PartitionMap, missing: ReadonlyMap<string, Absence>): boolean {
  if (!isWhollyUnavailable(map) || map.members.some(hasDisk)) return false;
  return unavailableIn(map).holders.every(({ incarnation }) => {
    const absence = missing.get(incarnation);
    return seemsStopped(absence) || (absence?.sign === "unreachable" && absence.missingMs >= unreachableMs);
  });
}
