/**
 * Decides which applicants have a better claim to the cluster than its members, in case the two can't reach each other.
 */
import type { About } from "../../config/release.ts";
import { type DiskReport, hasDisk } from "../partition-map/disks.ts";
import { aboutOf, livingMembers, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { hasDataOfAny, isWhollyUnavailable, unavailableIn } from "../partition-map/unavailable.ts";
import { countMachines } from "./eligibility.ts";

export interface Applicant extends Member {
  readonly offer: DiskReport | undefined;
  /** Whether the deciding member took this applicant for dead, and admitted itself in its place. */
  readonly wasReplaced: boolean;
}

/** Returns the applicants to which the member `self` would yield. `isEmpty`: its partitions have no entries. */
export function decideClaimants(
  map: PartitionMap,
  self: Member,
  applicants: readonly Applicant[],
  isEmpty: boolean,
): Applicant[] {
  const members = livingMembers(map);
  const { holders } = unavailableIn(map);
  const returning = applicants.filter(({ offer }) => hasDataOfAny(holders, offer));
  if (returning.length > 0 && isWhollyUnavailable(map)) return returning;
  const founder = provisionalMarkOf(map);
  if (founder !== undefined) {
    // Only the earlier outsider yields, so that two never yield to each other in turn.
    const later = applicants.filter(
      (one) => (aboutOf(one).outsider?.sinceMs ?? 0) > founder.sinceMs && !hasDisk(one),
    );
    // The founder yields last, because its `about.outsider` tells the other members that the cluster is provisional.
    const isNext = members.length === 1 || members[0]!.id !== self.id;
    return isNext && countMachines(later) >= countMachines(members) ? later : [];
  }
  const hasNothing = members.length === 1 && isEmpty && !hasDisk(self) && holders.length === 0;
  return applicants.filter(({ wasReplaced }) => hasNothing && wasReplaced);
}

/** The oldest member's `about.outsider` if the cluster is provisional: founded by an outsider, and without disks. */
export function provisionalMarkOf(map: PartitionMap): About["outsider"] {
  const { outsider } = aboutOf(livingMembers(map)[0] ?? {});
  return outsider?.foundedAtMs === undefined || map.members.some(hasDisk) ? undefined : outsider;
}

/** Also true for an outsider's first partition maps, which serve requests before it has announced `foundedAtMs`. */
export function mayBeProvisional(map: PartitionMap): boolean {
  return aboutOf(livingMembers(map)[0] ?? {}).outsider !== undefined && !map.members.some(hasDisk);
}
