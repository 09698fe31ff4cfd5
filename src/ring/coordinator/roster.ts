/** Computes the member list of the next map from what is known about live and dead nodes. */
import { RecentMap } from "../../base/recent-map.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Membership } from "../membership/membership.ts";
import { hasDisk, withoutDisk } from "../partition-map/disks.ts";
import type { Member, PartitionMap } from "../partition-map/partition-map.ts";
import { hasEarlierPhase } from "../partition-map/standby.ts";

const incarnationsKept = 1024;

export class Roster {
  readonly #membership: Pick<Membership, "living" | "isGone" | "hasEnded">;
  /** Incarnations whose processes are known to be dead. */
  readonly #proofs = new RecentMap<true>(incarnationsKept);
  /**
   * Incarnations that maps have shown to be dead or departed. They never return, even if a stale record shows
   * them alive.
   */
  readonly #departed = new RecentMap<true>(incarnationsKept);

  constructor(membership: Pick<Membership, "living" | "isGone" | "hasEnded">) {
    this.#membership = membership;
  }

  /** Records that the process is proven dead. Returns false if that was already known. */
  prove({ incarnation }: PeerIdentity): boolean {
    if (this.#proofs.has(incarnation)) return false;
    this.#proofs.set(incarnation, true);
    return true;
  }

  isProvenDead({ incarnation }: PeerIdentity): boolean {
    return this.#proofs.has(incarnation);
  }

  /** Must be called with every new map. */
  mapChanged(map: PartitionMap, previous: PartitionMap): void {
    const isLiving = ({ dead }: Member): boolean => dead === "";
    const living = new Set(map.members.filter(isLiving).map((member) => member.incarnation));
    // A member that is missing from a restored map may have joined after that map and still be alive.
    const isSameHistory = restoredFrom(map) === restoredFrom(previous);
    for (const { incarnation } of [...(isSameHistory ? previous.members : []), ...map.members]) {
      if (!living.has(incarnation)) this.#departed.set(incarnation, true);
    }
  }

  /**
   * Returns the map's members, live or dead, followed by the new ones. A node that has rejoined holds none of
   * its former partitions, so it counts as new.
   */
  expected(map: PartitionMap): Member[] {
    const membership = this.#membership;
    const isNew = (member: Member): boolean => !this.#departed.has(member.incarnation);
    const living = new Map(membership.living().map((member) => [member.id, member]));
    const expected: Member[] = [];
    const rejoined: Member[] = [];
    for (const member of map.members) {
      const current = living.get(member.id);
      living.delete(member.id);
      const isGone = membership.isGone(member);
      const isSame = current?.incarnation === member.incarnation;
      if (member.dead !== "" || isGone) expected.push({ ...member, dead: this.#deathStateOf(member) });
      // Keep a member that isn't known to be gone: this node has seen no record of it, or only that of an
      // earlier incarnation or standby phase.
      else if (!isSame || hasEarlierPhase(current, member)) expected.push(member);
      // An incarnation never stops leaving, so a record that says otherwise is stale.
      else {
        // Likewise, it never regains a disk that has failed.
        const present = hasDisk(current) && !hasDisk(member) ? withoutDisk(current) : current;
        expected.push({ ...present, leaving: current.leaving || member.leaving });
      }
      // The node has rejoined as another incarnation. Unless the old one is certainly gone, the record could
      // be stale instead.
      if (isGone && current !== undefined && !isSame && isNew(current)) rejoined.push(current);
    }
    return [...expected, ...rejoined, ...[...living.values()].filter(isNew)];
  }

  /** Without proof of a crash, a member that was declared dead may still be serving under its replicas' peer leases. */
  #deathStateOf(member: Member): "gone" | "silent" {
    return this.isProvenDead(member) || this.#membership.hasEnded(member) ? "gone" : "silent";
  }
}

function restoredFrom(map: PartitionMap): number {
  return map.history?.restoredFrom ?? 0;
}
