import * as fc from "fast-check";
import { expect, test } from "vitest";
import { copiesByMember, memberWith, settle } from "../../../tests/support/ring/planned-maps.ts";
import { emptyMap, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { plan } from "./plan.ts";

/** In MB: what the cluster holds when its first member is full. */
function capacityOf(map: PartitionMap): number {
  const copies = copiesByMember(map);
  const perPartition = map.members.map(({ id, about }) => about!.memory! / 2 ** 20 / copies[id]!);
  return map.assignments.length * Math.min(...perPartition);
}

/** The members join one by one. */
function grown(members: readonly Member[], partitions: number, replicaCount: number): PartitionMap {
  return members.reduce(
    (map, _, i) => settle(map, members.slice(0, i + 1), replicaCount),
    emptyMap(partitions),
  );
}

const limit = fc.oneof(fc.constantFrom(16, 100, 1_024), fc.integer({ min: 4, max: 400 }));

test("a 16 MB member that joins three of 100 MB gets a share in proportion, and only it receives data", () => {
  const large = ["a", "b", "c"].map((id) => memberWith(id, 100));
  const before = grown(large, 64, 1);
  const after = settle(before, [...large, memberWith("d", 16)], 1);
  expect(after.assignments.filter(({ owner }) => owner === "d")).toHaveLength(3);
  expect(Object.values(copiesByMember(after)).sort((a, b) => a - b)).toEqual([6, 40, 41, 41]);
  const moved = after.assignments.filter(({ owner }, i) => owner !== before.assignments[i]!.owner);
  expect(moved.map(({ owner }) => owner)).toEqual(["d", "d", "d"]);
  const receivers = after.assignments.flatMap(({ owner, replicas }, i) => {
    const was = before.assignments[i]!;
    return [owner, ...replicas].filter((id) => id !== was.owner && !was.replicas.includes(id));
  });
  expect(receivers).toEqual(Array(6).fill("d"));
});

test("a member too small for one partition gets none", () => {
  const members = [memberWith("a", 1_024), memberWith("b", 1_024), memberWith("c", 4)];
  expect(copiesByMember(grown(members, 64, 1))).toEqual({ a: 64, b: 64, c: 0 });
});

test("replicas go to the small members when the large one has every partition", () => {
  const members = [memberWith("a", 1_024), memberWith("b", 48), memberWith("c", 16)];
  expect(copiesByMember(grown(members, 64, 1))).toEqual({ a: 64, b: 48, c: 16 });
});

test.each([
  ["one machine", 1, "host"],
  ["two machines", 2, "host"],
  ["three machines", 3, "host"],
  ["two zones", 2, "zone"],
  ["three zones", 3, "zone"],
] as const)("on %s, a member that joins never reduces the capacity", async (_, domains, kind) => {
  const property = fc.property(
    fc.integer({ min: 0, max: 2 }),
    fc.array(limit, { minLength: 9, maxLength: 9 }),
    fc.array(fc.tuple(limit, fc.nat(domains - 1)), { minLength: 1, maxLength: 3 }),
    (replicaCount, founders, joiners) => {
      const at = (i: number, mb: number, domain: number): Member =>
        memberWith(`n${i}`, mb, { [kind]: `d${domain}` });
      // Enough for every replica, so that a new member adds no redundancy.
      const members = founders.slice(0, domains * (replicaCount + 1)).map((mb, i) => at(i, mb, i % domains));
      let map = settle(emptyMap(64), members, replicaCount);
      for (const [mb, domain] of joiners) {
        members.push(at(members.length, mb, domain));
        fc.pre(new Set(members.map(({ about }) => about!.memory)).size > 1);
        const next = settle(map, members, replicaCount);
        expect(capacityOf(next)).toBeGreaterThanOrEqual(capacityOf(map));
        for (const { owner, replicas } of next.assignments) {
          const holders = members.filter(({ id }) => id === owner || replicas.includes(id));
          expect(holders).toHaveLength(replicaCount + 1);
          expect(new Set(holders.map((member) => member[kind])).size).toBe(
            Math.min(replicaCount + 1, domains),
          );
        }
        map = next;
      }
    },
  );
  await fc.assert(property, { numRuns: 50 });
});

test("equal limits, or a member that announces none, give the placement of a ring without limits", async () => {
  const property = fc.property(
    fc.integer({ min: 0, max: 2 }),
    fc.array(fc.tuple(limit, fc.constantFrom("", "x", "y")), { minLength: 1, maxLength: 7 }),
    (replicaCount, drawn) => {
      const assignmentsWith = (limitOf: (mb: number, i: number) => number | undefined) => {
        const members = drawn.map(([mb, zone], i) => memberWith(`n${i}`, limitOf(mb, i), { zone }));
        return grown(members, 32, replicaCount).assignments;
      };
      const plain = assignmentsWith(() => undefined);
      expect(assignmentsWith(() => 100)).toEqual(plain);
      expect(assignmentsWith((mb, i) => (i === 0 ? undefined : mb))).toEqual(plain);
    },
  );
  await fc.assert(property, { numRuns: 40 });
});

test("a plan for unequal limits is final, whichever member has left", async () => {
  const property = fc.property(
    fc.integer({ min: 0, max: 2 }),
    fc.array(fc.tuple(limit, fc.constantFrom("", "x", "y")), { minLength: 2, maxLength: 7 }),
    fc.nat(),
    (replicaCount, drawn, pick) => {
      const members = drawn.map(([mb, zone], i) => memberWith(`n${i}`, mb, { zone }));
      const after = members.map((member, i) => ({ ...member, leaving: i === pick % members.length }));
      const planned = plan(grown(members, 32, replicaCount), after, { replicaCount })!;
      expect(plan(planned, after, { replicaCount })).toBeUndefined();
    },
  );
  await fc.assert(property, { numRuns: 60 });
});

test.each([0, -1, 1.5, "1gb", null])("the invalid limit %j counts as none", (memory) => {
  const odd = memberWith("b", 1);
  const members = [memberWith("a", 100), { ...odd, about: { ...odd.about!, memory: memory as number } }];
  expect(copiesByMember(grown(members, 8, 0))).toEqual({ a: 4, b: 4 });
});
