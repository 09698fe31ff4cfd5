/** Planning for nodes that keep their partitions on disks. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { settle } from "../../../tests/support/ring/planned-maps.ts";
import { thisRelease } from "../../config/release.ts";
import { type DiskReport, diskReport, withoutDisk } from "../partition-map/disks.ts";
import {
  type Assignment,
  emptyMap,
  livingMembers,
  type Member,
  namedIn,
  type PartitionMap,
} from "../partition-map/partition-map.ts";
import { plan } from "./plan.ts";

const partitions = 6;
const all = [0, 1, 2, 3, 4, 5];

/** The member for a node's start number `boot`. */
function started(id: string, boot: number, more: Partial<Member> = {}): Member {
  const about = { ...thisRelease, disk: `${id}${boot}` };
  return {
    id,
    incarnation: `${id}${boot}`,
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

/** Disk reports by incarnation. `boots` are the starts that the disk has recorded, the current one last. */
function reports(
  ...found: [id: string, boots: readonly number[], has: readonly number[]][]
): Map<string, DiskReport> {
  return new Map(
    found.map(([id, boots, has]) => [
      `${id}${boots.at(-1)}`,
      diskReport(
        boots.map((boot) => `${id}${boot}`),
        has,
        partitions,
      ),
    ]),
  );
}

function assignment(owner: string, ...replicas: string[]): Assignment {
  return {
    owner,
    replicas,
    term: 1,
    ownershipEpoch: 1,
    came: "empty",
    wait: false,
    incoming: "",
    wanted: replicas,
  };
}

const [a, b, c] = [started("a", 1), started("b", 1), started("c", 1)];
const assignments = [
  assignment("a", "b"),
  assignment("a", "c"),
  assignment("b", "a"),
  assignment("b", "c"),
  assignment("c", "a"),
  assignment("c", "b"),
];
const map: PartitionMap = { epoch: 5, members: [a, b, c], assignments, writer: "w" };
const dead = (...members: Member[]): Member[] => members.map((member) => ({ ...member, dead: "gone" }));
const owners = ({ assignments }: PartitionMap): string => assignments.map(({ owner }) => owner).join("");
const replicas = { replicaCount: 1 };

describe("when all nodes have died", () => {
  test("a partition waits for the disk of any of its holders, and resumes from it", () => {
    const a2 = started("a", 2);
    const next = plan(map, [...dead(b, c), a2], { ...replicas, disks: reports(["a", [1, 2], all]) })!;
    expect(next.assignments.map(({ owner, came }) => (came === "promotion" ? owner : "-")).join("")).toBe(
      "aaa-a-",
    );
    // The other disks may no longer be used, because this owner has accepted writes since.
    expect(next.assignments[0]).toMatchObject({ owner: "a", replicas: [], ownershipEpoch: 6 });
    expect(next.assignments[3]).toMatchObject({ owner: "b", replicas: ["c"], ownershipEpoch: 1 });
    const b2 = started("b", 2);
    const after = plan(next, [a2, ...dead(c), b2], { ...replicas, disks: reports(["b", [1, 2], all]) })!;
    expect(after.assignments.every(({ came }) => came === "promotion")).toBe(true);
    expect([after.assignments[3]!.owner, after.assignments[5]!.owner]).toEqual(["b", "b"]);
  });

  test("nodes that return together get the partitions that they had, but as replicas only after a sync", () => {
    const down = plan(map, dead(a, b, c), replicas)!;
    const disks = reports(
      ["a", [1, 2], [0, 1, 2, 4]],
      ["b", [1, 2], [0, 2, 3, 5]],
      ["c", [1, 2], [1, 3, 4, 5]],
    );
    const next = plan(
      down,
      ["c", "b", "a"].map((id) => started(id, 2)),
      { ...replicas, disks },
    )!;
    expect(next.assignments).toMatchObject(
      assignments.map(({ owner, wanted }) => ({ owner, wanted, replicas: [], incoming: "" })),
    );
  });

  test("a partition doesn't resume from an older disk image, a different disk, or a disk that lacks it", () => {
    const a2 = started("a", 2);
    for (const found of [
      reports(["a", [0, 2], all]),
      reports(["a", [2], all]),
      reports(["a", [1, 2], []]),
      new Map(),
    ]) {
      const next = plan(map, [...dead(b, c), a2], { ...replicas, disks: found as Map<string, DiskReport> })!;
      // The partitions that b or c hold keep waiting for them.
      expect(owners(next)).toBe("bcbbcc");
      expect(next.assignments.every(({ came }) => came === "empty")).toBe(true);
      expect(next.assignments[0]).toMatchObject({ owner: "b", replicas: [], ownershipEpoch: 1 });
    }
  });

  test("partitions that exist only on forgotten disks restart empty", () => {
    const a2 = started("a", 2);
    const lost = dead(b, c).map(withoutDisk);
    const next = plan({ ...map, members: [a, ...lost] }, [...lost, a2], {
      ...replicas,
      disks: reports(["a", [1, 2], all]),
    })!;
    expect(owners(next)).toBe("aaaaaa");
    expect([...next.assignments.entries()].flatMap(([i, { came }]) => (came === "empty" ? [i] : []))).toEqual(
      [3, 5],
    );
  });
});

describe("during a stopped node's restart grace period", () => {
  const away = started("a", 1, { about: { ...a.about!, returns: true }, dead: "gone" });
  const stopped: PartitionMap = { ...map, members: [away, b, c] };
  const awaited = new Set([away.incarnation]);

  test("its replicas take over, and it isn't replaced", () => {
    const next = plan(stopped, [away, b, c], { ...replicas, awaited })!;
    expect(owners(next)).toBe("bcbbcc");
    expect(next.assignments.map(({ incoming }) => incoming).join("")).toBe("");
    expect(next.assignments.map(({ wanted }) => wanted.join("")).join("")).toBe("aaacab");
    expect(next.members.map(({ id }) => id)).toEqual(["a", "b", "c"]);
    // The owners drop it; then there is nothing to plan.
    const dropped = next.assignments.map((one) => ({
      ...one,
      replicas: one.replicas.filter((id) => id !== "a"),
    }));
    expect(plan({ ...next, assignments: dropped }, [away, b, c], { ...replicas, awaited })).toBeUndefined();
  });

  test("it stays in the map when the nodes that took its partitions over stop too", () => {
    const taken = {
      ...stopped,
      assignments: [..."bcbbcc"].map((id) => ({ ...assignment(id), wanted: ["a"] })),
    };
    const next = plan(taken, [away, ...dead(b, c)], { ...replicas, awaited })!;
    expect(next.members.map(({ id }) => id)).toEqual(["a", "b", "c"]);
  });

  test("it gets its partitions back if it returns, and is replaced once the period ends", () => {
    const next = plan(stopped, [away, b, c], { ...replicas, awaited })!;
    const rested = {
      ...next,
      assignments: next.assignments.map((one) => ({
        ...one,
        replicas: one.replicas.filter((id) => id !== "a"),
      })),
    };
    const back = plan(rested, [b, c, started("a", 2)], {
      ...replicas,
      disks: reports(["a", [1, 2], [0, 1, 2, 4]]),
    })!;
    const given = back.assignments.flatMap(({ incoming, wanted }, i) =>
      incoming === "a" || wanted.includes("a") ? [i] : [],
    );
    expect([0, 1, 2, 4].filter((i) => given.includes(i)).length).toBeGreaterThanOrEqual(3);
    const late = plan(rested, [away, b, c], replicas)!;
    expect(late.assignments.every(({ wanted }) => !wanted.includes("a") && wanted.length === 1)).toBe(true);
    expect(late.members.map(({ id }) => id)).toEqual(["b", "c"]);
  });
});

test("nodes that stop and return in any order are assigned the partitions on their disks, and own equal shares", async () => {
  const steps = (ids: string[]) =>
    fc.record({
      order: fc.shuffledSubarray(ids, { minLength: ids.length }),
      sharePlan: fc.subarray(ids),
      precedeSync: fc.subarray(ids),
    });
  const restarts = fc.integer({ min: 2, max: 8 }).chain((count) => {
    const ids = [..."abcdefgh"].slice(0, count);
    return fc.tuple(fc.subarray(ids, { minLength: 1 }), steps(ids), steps(ids));
  });
  await fc.assert(
    fc.property(
      restarts,
      fc.boolean(),
      fc.constantFrom(1, 2),
      ([some, stops, starts], allStop, replicaCount) => {
        const ids = stops.order.toSorted();
        const members = new Map<string, Member>();
        let map = emptyMap(64);
        for (const id of ids) map = settle(map, [...members.set(id, started(id, 1)).values()], replicaCount);
        const partitionsOf = (id: string) => map.assignments.flatMap((one, i) => (namedIn(one, id) ? i : []));
        const onDisks = ids.map(partitionsOf);
        const disks = new Map(
          ids.map((id, i) => [`${id}2`, diskReport([`${id}1`, `${id}2`], onDisks[i]!, 64)]),
        );
        const awaited = new Set(ids.map((id) => `${id}1`));
        const stopped = (id: string): Member => ({ ...started(id, 1), dead: "gone" });
        for (const [step, change] of [
          [stops, stopped],
          [starts, (id: string) => started(id, 2)],
        ] as const) {
          const order = step.order.filter((id) => allStop || some.includes(id));
          for (const id of order) {
            members.set(id, change(id));
            if (step.sharePlan.includes(id) && id !== order.at(-1)) continue;
            map = plan(map, [...members.values()], { replicaCount, disks, awaited }) ?? map;
            const added = ids.map(
              (one, i) => partitionsOf(one).filter((at) => !onDisks[i]!.includes(at)).length,
            );
            // If the shares are rounded, other members may get the remainder than before.
            expect(Math.max(...added)).toBeLessThanOrEqual(64 % ids.length === 0 ? 0 : 2);
            if (!step.precedeSync.includes(id)) map = synced(map);
          }
        }
        const owned = ids.map(
          (id) => map.assignments.filter((one) => (one.incoming || one.owner) === id).length,
        );
        expect(Math.max(...owned) - Math.min(...owned)).toBeLessThanOrEqual(1);
        expect(plan(map, [...members.values()], { replicaCount, disks })).toBeUndefined();
      },
    ),
    { numRuns: 300 },
  );
});

/** The live owners drop their dead replicas and sync the planned ones. */
function synced(map: PartitionMap): PartitionMap {
  const living = new Set(livingMembers(map).map(({ id }) => id));
  const assignments = map.assignments.map((one) =>
    living.has(one.owner)
      ? { ...one, replicas: one.wanted.filter((id) => living.has(id) && id !== one.owner) }
      : one,
  );
  return { ...map, assignments };
}
