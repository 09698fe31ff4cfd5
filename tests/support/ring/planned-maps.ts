/** Runs the planner against owners that carry out its plans at once. */
import { thisRelease } from "../../../src/config/release.ts";
import { holds, type Member, type PartitionMap } from "../../../src/ring/partition-map/partition-map.ts";
import { plan } from "../../../src/ring/placement/plan.ts";

const plansMax = 20;

/** `megabytes`: its memory limit; undefined: it announces none. */
export function memberWith(id: string, megabytes: number | undefined, more: Partial<Member> = {}): Member {
  const about = { ...thisRelease, ...(megabytes !== undefined && { memory: megabytes * 2 ** 20 }) };
  return {
    id,
    incarnation: "1",
    host: "h",
    port: 1,
    http: "",
    zone: "",
    leaving: false,
    dead: "",
    about,
    ...more,
  };
}

/** The map once the planner has nothing left to change. Throws if it never gets there. */
export function settle(from: PartitionMap, members: readonly Member[], replicaCount: number): PartitionMap {
  let map = from;
  for (let plans = 0; plans < plansMax; plans++) {
    const next = plan(map, members, { replicaCount });
    if (next === undefined) return map;
    const assignments = next.assignments.map((assignment) => ({
      ...assignment,
      owner: assignment.incoming || assignment.owner,
      incoming: "",
      replicas: assignment.wanted,
    }));
    map = { ...next, assignments };
  }
  throw new Error("the planner does not converge");
}

/** Owned partitions and replicas together. */
export function copiesByMember({ members, assignments }: PartitionMap): Record<string, number> {
  return Object.fromEntries(
    members.map(({ id }) => [id, assignments.filter((assignment) => holds(assignment, id)).length]),
  );
}
