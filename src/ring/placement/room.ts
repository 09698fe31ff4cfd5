/**
 * Steers the plan around members that have refused partitions for lack of memory (`About.refused`). This is only a
 * hint: the receiver decides. If no member has room, an assignment stays, so that the missing replica remains visible.
 */
import { aboutOf, type Member } from "../partition-map/partition-map.ts";
import { type Layout, noMember } from "./balance.ts";

/** A member counts as full after refusing this many partitions. With fewer, those partitions may just be large. */
const fullFromRefusals = 8;

export class Room {
  readonly #refused: readonly ReadonlySet<number>[];
  readonly #holders: Pick<Layout, "owner" | "replicas">;

  /** Collects the members' refusals. Returns undefined if there are none. */
  static of(members: readonly Member[], holders: Pick<Layout, "owner" | "replicas">): Room | undefined {
    const refused = members.map((member) => {
      const partitions = aboutOf(member).refused;
      return new Set<number>(Array.isArray(partitions) ? partitions : []);
    });
    return refused.some(({ size }) => size > 0) ? new Room(refused, holders) : undefined;
  }

  private constructor(refused: readonly ReadonlySet<number>[], holders: Pick<Layout, "owner" | "replicas">) {
    this.#refused = refused;
    this.#holders = holders;
  }

  /**
   * Whether the member has refused the partition and lacks its data, so that it should be planned elsewhere. Other
   * partitions stay planned even for a full member, because their syncs may be running.
   */
  refuses(member: number, partition: number): boolean {
    return this.#refused[member]!.has(partition) && !this.holds(member, partition);
  }

  /** Whether the member may have room for the partition, or already holds it. */
  accepts(member: number, partition: number): boolean {
    const refused = this.#refused[member]!;
    return (refused.size < fullFromRefusals && !refused.has(partition)) || this.holds(member, partition);
  }

  /** Whether the member already has the partition's data, and so needs no room for it. */
  holds(member: number, partition: number): boolean {
    const { owner, replicas } = this.#holders;
    return owner[partition] === member || replicas[partition]!.includes(member);
  }
}

/** Replaces the planned owners that lack room. `before` holds the planned owners from before balancing. */
export function redirectOwners(layout: Layout, before: Int32Array, room: Room): void {
  const { members, owner, target, replicas } = layout;
  const staying = members.flatMap(({ leaving }, i) => (leaving ? [] : [i]));
  target.forEach((to, partition) => {
    if (to === noMember || owner[partition] === noMember) return;
    const was = before[partition]!;
    if (to !== was && room.accepts(to, partition)) return;
    if (was !== noMember && !room.refuses(was, partition)) {
      target[partition] = was;
      return;
    }
    const candidates = [owner[partition]!, ...replicas[partition]!, ...staying];
    target[partition] = candidates.find((i) => !members[i]!.leaving && room.accepts(i, partition)) ?? to;
  });
}
