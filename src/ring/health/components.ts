/** Decides which members continue as the cluster during a network partition. */
import { type Holders, isHeldBy } from "../partition-map/partition-map.ts";

export interface Reachability {
  readonly id: string;
  /** Ids of the members that this one can't reach. Ids of non-members are ignored. */
  readonly unreachable: readonly string[];
  /** Ids of the members whose links to this one may be cut too. */
  readonly unknown?: readonly string[];
  /** The member is leaving, so it counts less when choosing the main component. */
  readonly leaving?: boolean;
  /** The member holds no data, even if the map assigns some to its id. */
  readonly isNewcomer?: boolean;
}

/**
 * Returns the ids of the connected component that continues as the cluster. Components are ranked by:
 *
 * 1. the number of partitions that they hold, so that empty newcomers can't outvote a partition's last
 *    holder;
 * 2. the number of members that aren't leaving;
 * 3. the total number of members;
 * 4. the earliest member in the given order.
 *
 * Two members are connected only if each can reach the other, because a one-way link is useless. The result
 * is deterministic for the same members, order and assignments. Ids must be unique.
 */
export function mainComponent(
  members: readonly Reachability[],
  assignments: readonly Holders[] = [],
): ReadonlySet<string> {
  const components = connectedComponents(members);
  if (components.length <= 1) return components[0] ?? new Set();
  const byId = new Map(members.map((member) => [member.id, member]));
  const ranked = components.map((component) => {
    const all = [...component].map((id) => byId.get(id)!);
    const holders = new Set(all.filter(({ isNewcomer }) => isNewcomer !== true).map(({ id }) => id));
    return {
      component,
      partitionsHeld: assignments.filter((assignment) => isHeldBy(assignment, holders)).length,
      staying: all.filter(({ leaving }) => leaving !== true).length,
    };
  });
  return ranked.reduce((main, other) => {
    // Leaving members only break ties: they still hold the partitions that they haven't handed over.
    const more =
      other.partitionsHeld - main.partitionsHeld ||
      other.staying - main.staying ||
      other.component.size - main.component.size;
    return more > 0 ? other : main;
  }).component;
}

/**
 * Maps each id to the members that it is separated from: both report the other as unreachable, but a third
 * member reaches both. A hung member reports nothing, so it never qualifies. Separated members stay in the
 * cluster, but can't replicate to each other.
 */
export function separations(members: readonly Reachability[]): ReadonlyMap<string, ReadonlySet<string>> {
  const cutOff = new Map(members.map(({ id, unreachable }) => [id, new Set(unreachable)]));
  const reportsUnreachable = (a: string, b: string): boolean => cutOff.get(a)!.has(b);
  // A partition is noticed one link at a time, and must not pass for a separation meanwhile.
  const doubted = new Map(
    members.map(({ id, unreachable, unknown = [] }) => [id, new Set([...unreachable, ...unknown])]),
  );
  const linked = (a: string, b: string): boolean =>
    a !== b && !doubted.get(a)!.has(b) && !doubted.get(b)!.has(a);
  const ids = [...cutOff.keys()];
  const separated = new Map<string, ReadonlySet<string>>();
  for (const id of ids) {
    const others = ids.filter(
      (other) =>
        reportsUnreachable(id, other) &&
        reportsUnreachable(other, id) &&
        ids.some((third) => linked(id, third) && linked(third, other)),
    );
    if (others.length > 0) separated.set(id, new Set(others));
  }
  return separated;
}

/** The connected components, in the order of their first members. */
function connectedComponents(members: readonly Reachability[]): Set<string>[] {
  const cutOff = new Map(members.map(({ id, unreachable }) => [id, new Set(unreachable)]));
  const linked = (a: string, b: string): boolean => !cutOff.get(a)!.has(b) && !cutOff.get(b)!.has(a);
  const unvisited = new Set(cutOff.keys());
  const components: Set<string>[] = [];
  for (const { id } of members) {
    if (!unvisited.delete(id)) continue;
    const component = new Set([id]);
    // Breadth-first search: iterating a `Set` also visits the elements that are added during the loop.
    for (const member of component) {
      for (const other of unvisited) {
        if (!linked(member, other)) continue;
        unvisited.delete(other);
        component.add(other);
      }
    }
    components.push(component);
  }
  return components;
}
