/** Keeps tokens rising across a full stop, during which a cluster in another store may have handed out higher ones. */
import { isSameProcess } from "../membership/incarnation.ts";
import { holds, livingMembers, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import { tokenBaseAt, withTokenBase } from "../partition-map/tokens.ts";

/**
 * Advances the token epochs to the clock if `next` assigns partitions while no running process holds one. Otherwise the
 * base must stay, because it is part of the versions of the entries in memory.
 */
export function withRestartTokens(next: PartitionMap, map: PartitionMap, wallMs: number): PartitionMap {
  const hasHolder = livingMembers(next).some(
    ({ id, incarnation }) =>
      isSameProcess(incarnation, memberOf(map, id)?.incarnation ?? "") &&
      map.assignments.some((assignment) => holds(assignment, id)),
  );
  const isRestart =
    !hasHolder && next.assignments.some(({ ownershipEpoch }) => ownershipEpoch === next.epoch);
  return isRestart ? withTokenBase(next, tokenBaseAt(wallMs) - map.epoch) : next;
}
