/** Classifies the members of the current and the next map for planning: survivors, dead and returned. */
import {
  type DiskReport,
  type FolderReport,
  positionsIn,
  type RetainedData,
  retainedDataOf,
} from "../partition-map/disks.ts";
import type { Member, PartitionMap } from "../partition-map/partition-map.ts";
import type { Position } from "../partition-map/position.ts";

/** The partition data that a newcomer offers. */
export interface Offer {
  /** The newcomer's index in {@link MemberStates.living}. */
  readonly index: number;
  positionOf(partition: number): Position | undefined;
}

/** A newcomer that has the data of the map's member with the same id. */
export interface Returned extends Offer {
  readonly with: RetainedData;
}

/** The states of the map's current and prospective members. */
export interface MemberStates {
  readonly living: readonly Member[];
  /** By id, the index in `living` of each member of the current map that is still the same incarnation. */
  readonly survivors: ReadonlyMap<string, number>;
  /** By id, the dead members of the current map, except those whose id another incarnation has taken. */
  readonly dead: ReadonlyMap<string, Member>;
  /** Live and dead members, as the next map will list them. */
  readonly all: readonly Member[];
  /** By ID, the newcomers that have the memory or disk of the map's member with that ID. */
  readonly returned: ReadonlyMap<string, Returned>;
  /** By id, the newcomers that have started on a data folder of this cluster, however old. */
  readonly folders: ReadonlyMap<string, Offer & FolderReport>;
}

/** Classifies `members` against the current map. `disks` holds the joining nodes' reports, by incarnation. */
export function memberStatesOf(
  map: PartitionMap,
  members: readonly Member[],
  disks: ReadonlyMap<string, DiskReport> | undefined,
): MemberStates {
  const known = new Map(map.members.map((member) => [member.id, member]));
  const living: Member[] = [];
  const survivors = new Map<string, number>();
  const dead = new Map<string, Member>();
  const returned = new Map<string, Returned>();
  const folders = new Map<string, Offer & FolderReport>();
  for (const member of members) {
    const was = known.get(member.id);
    const isSame = was?.incarnation === member.incarnation;
    if (isSame && (member.dead !== "" || was.dead !== "")) {
      const isGone = member.dead === "gone" || was.dead === "gone";
      dead.set(member.id, { ...was, dead: isGone ? "gone" : "silent" });
    } else if (member.dead === "") {
      if (isSame) survivors.set(member.id, living.length);
      const report = isSame ? undefined : disks?.get(member.incarnation);
      const how = was && retainedDataOf(was, report);
      const offer = report && { index: living.length, positionOf: positionsIn(report) };
      if (offer && how) returned.set(member.id, { ...offer, with: how });
      if (offer && report.folder) folders.set(member.id, { ...report.folder, ...offer });
      living.push(member);
    }
  }
  const taken = new Set(living.map((member) => member.id));
  const all: Member[] = [];
  for (const member of members) {
    const deadMember = dead.get(member.id);
    if (taken.has(member.id)) {
      if (living.includes(member)) all.push(member);
    } else if (deadMember?.incarnation === member.incarnation) all.push(deadMember);
  }
  for (const id of taken) dead.delete(id);
  for (const member of map.members) {
    if (taken.has(member.id) || dead.has(member.id)) continue;
    const gone: Member = { ...member, dead: "gone" };
    dead.set(member.id, gone);
    all.push(gone);
  }
  return { living, survivors, dead, all, returned, folders };
}
