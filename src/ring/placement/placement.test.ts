import { expect, onTestFinished, test } from "vitest";
import { thisRelease } from "../../config/release.ts";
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
/** How many machines or processes hold the partition. */
const lettersOf = (assignment: Assignment): number => new Set(holdersOf(assignment).map((id) => id[0])).size;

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
        expect(lettersOf(assignment), hosts).toBe(Math.min(replicaCount + 1, new Set(hosts).size));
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

/** One member per letter, which is its process and the start of its id. */
function membersIn(processes: string, hosts = "h".repeat(processes.length)): Member[] {
  return membersOn(processes).map((member, i) => ({
    ...member,
    host: hosts[i]!,
    about: { ...thisRelease, process: processes[i]! },
  }));
}

test.each([1, 2, 3])(
  "%i replicas on one machine are all placed, in as many processes as possible, after every join",
  (replicaCount) => {
    const grow = (processes: string, before: PartitionMap): void => {
      const members = membersIn(processes);
      const map = plan(before, members, { replicaCount })!;
      const copies = Math.min(replicaCount + 1, processes.length);
      for (const assignment of map.assignments) {
        expect(new Set(holdersOf(assignment)).size, processes).toBe(copies);
        expect(lettersOf(assignment), processes).toBe(Math.min(copies, new Set(processes).size));
      }
      expect(plan(map, members, { replicaCount }), processes).toBeUndefined();
      if (processes.length < 6) for (const process of "abc") grow(processes + process, map);
    };
    grow("a", emptyMap(12));
  },
);

test.each<[string, Member[], ReadonlyMap<string, ReadonlySet<string>>?]>([
  ["its nodes name different machines", membersIn("aaaab", "vwxyy")],
  [
    "only the other process names a zone",
    membersIn("aaaab").map((one, i) => ({ ...one, zone: i < 4 ? "" : "z" })),
  ],
  ["the other process is unreachable", membersIn("aaaab"), new Map([["a0", new Set(["b4"])]])],
  [
    "the other process has little memory",
    membersIn("aaaab").map((one, i) => ({ ...one, about: { ...one.about!, memory: i < 4 ? 1_000 : 1 } })),
  ],
])("no process holds all copies of a partition, even if %s", (_, members, separated = new Map()) => {
  for (const replicaCount of [1, 2, 3]) {
    for (const assignment of plan(emptyMap(20), members, { replicaCount, separated })!.assignments)
      expect([lettersOf(assignment), assignment.wanted.length]).toEqual([2, replicaCount]);
  }
});

test.each<[string, string, Partial<Member>]>([
  ["the other process is leaving", "aaaab", { leaving: true }],
  ["all members share one", "aaaaa", {}],
])("processes don't affect the placement if %s", (_, processes, last) => {
  const members = membersIn(processes).map((one, i) => (i < 4 ? one : { ...one, ...last }));
  const unnamed = members.map((one) => ({ ...one, about: thisRelease }));
  const placed = (all: Member[]) => plan(emptyMap(20), all, { replicaCount: 1 })!.assignments;
  expect(placed(members)).toEqual(placed(unnamed));
});

test("the option machine overrides the advertised address", async () => {
  const coordination = new Embedded();
  for (const node of ["a0", "a1", "b2", "b3"]) {
    const ring = await joinRing({ coordination, node, machine: node[0]!, partitions: 16 });
    onTestFinished(() => ring.stop());
    expect(new Set(ring.map.assignments.map(lettersOf))).toEqual(new Set([node < "b" ? 1 : 2]));
  }
  await expect(joinRing({ coordination, machine: "a b" })).rejects.toMatchObject({ code: "OPTION_INVALID" });
});
