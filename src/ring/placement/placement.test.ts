import { expect, onTestFinished, test } from "vitest";
import { Embedded, joinRing } from "../index.ts";
import { type Assignment, emptyMap, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { plan } from "./plan.ts";

/** One member per letter, which is its host and the start of its id. */
function membersOn(hosts: string): Member[] {
  const rest = { incarnation: "1", http: "", zone: "", leaving: false, dead: "" } as const;
  return [...hosts].map((host, i) => ({ ...rest, id: `${host}${i}`, host, port: i }));
}

const holdersOf = (assignment: Assignment): string[] => [
  assignment.incoming || assignment.owner,
  ...assignment.wanted,
];
const machinesOf = (assignment: Assignment): number => new Set(holdersOf(assignment).map((id) => id[0])).size;

function imbalanceOf({ members, assignments }: PartitionMap): number {
  const counts = members.map(({ id }) => assignments.filter(({ wanted }) => wanted.includes(id)).length);
  return Math.max(...counts) - Math.min(...counts);
}

test.each([1, 2, 3])(
  "%i replicas are all placed, on as many machines as possible, after every join",
  (replicaCount) => {
    const grow = (hosts: string, before: PartitionMap): void => {
      const members = membersOn(hosts);
      const map = plan(before, members, { replicaCount })!;
      for (const assignment of map.assignments) {
        expect(new Set(holdersOf(assignment)).size, hosts).toBe(Math.min(replicaCount + 1, hosts.length));
        expect(machinesOf(assignment), hosts).toBe(Math.min(replicaCount + 1, new Set(hosts).size));
      }
      expect(plan(map, members, { replicaCount }), hosts).toBeUndefined();
      if (hosts.length < 6) for (const host of "abc") grow(hosts + host, map);
    };
    grow("a", emptyMap(12));
  },
);

test.each(["aaaa", "aabb", "aaaabbbb", "aabbcc"])(
  "replicas are balanced across the equally sized machines %s",
  (hosts) => {
    for (const replicaCount of [1, 2, 3]) {
      expect(imbalanceOf(plan(emptyMap(48), membersOn(hosts), { replicaCount })!)).toBeLessThanOrEqual(1);
    }
  },
);

test("a reachable member on the owner's machine is preferred to an unreachable one elsewhere", () => {
  const separated = new Map([["a0", new Set(["b2"])]]);
  const { assignments } = plan(emptyMap(3), membersOn("aab"), { replicaCount: 1, separated })!;
  expect(assignments.find(({ owner }) => owner === "a0")!.wanted).toEqual(["a1"]);
});

test("the option machine overrides the advertised address", async () => {
  const nats = new Embedded();
  for (const node of ["a0", "a1", "b2", "b3"]) {
    const ring = await joinRing({ nats, node, machine: node[0]!, partitions: 16 });
    onTestFinished(() => ring.stop());
    expect(new Set(ring.map.assignments.map(machinesOf))).toEqual(new Set([node < "b" ? 1 : 2]));
  }
  await expect(joinRing({ nats, machine: "a b" })).rejects.toMatchObject({ code: "OPTION_INVALID" });
});
