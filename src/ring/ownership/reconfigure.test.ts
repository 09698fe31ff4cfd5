import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { decodeMap, encodeMap } from "../partition-map/map-wire.ts";
import { type Assignment, emptyMap, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { type Change, reconfigure } from "./reconfigure.ts";

function member(id: string, dead: Member["dead"] = ""): Member {
  return { id, incarnation: `${id}1`, host: "h", port: 1, http: "", zone: "", leaving: false, dead };
}

const [a, b, c, d] = ["a", "b", "c", "d"].map((id) => member(id)) as [Member, Member, Member, Member];
const another = { id: "b", incarnation: "b2" };

const assignment: Assignment = {
  owner: "a",
  replicas: ["b", "c"],
  term: 4,
  ownershipEpoch: 3,
  came: "empty",
  wait: true,
  incoming: "b",
  wanted: ["b", "d"],
};

function mapOf(changes: Partial<Assignment> = {}, members: readonly Member[] = [a, b, c, d]): PartitionMap {
  const base = emptyMap(2);
  return {
    ...base,
    epoch: 7,
    members,
    assignments: [{ ...assignment, ...changes }, { ...assignment }],
    writer: "someone",
  };
}

const change = (kind: Change["kind"], of: Change["member"], ownershipEpoch = 3): Change => ({
  partition: 0,
  since: ownershipEpoch,
  kind,
  member: of,
});

describe("an owner", () => {
  test("adds a wanted member or the incoming owner as a replica", () => {
    const added = reconfigure(mapOf(), a, [change("add", d)]);
    expect(added).toEqual({
      epoch: 8,
      members: [a, b, c, d],
      // An owner that adds a replica is serving, so `wait` is cleared.
      assignments: [{ ...assignment, replicas: ["b", "c", "d"], term: 8, wait: false }, assignment],
      writer: "",
    });
    const incoming = { replicas: [], wanted: [] };
    expect(reconfigure(mapOf(incoming), a, [change("add", b)])?.assignments[0]).toEqual({
      ...assignment,
      ...incoming,
      replicas: ["b"],
      term: 8,
      wait: false,
    });
  });

  test("drops any replica, dead or alive", () => {
    const dead = mapOf({}, [a, { ...b, dead: "silent" }, c, d]);
    for (const map of [dead, mapOf()]) {
      expect(reconfigure(map, a, [change("drop", b)])?.assignments[0]).toEqual({
        ...assignment,
        replicas: ["c"],
        term: 8,
      });
    }
  });

  test("hands over to the incoming replica, and becomes a replica itself", () => {
    expect(reconfigure(mapOf(), a, [change("hand", b)])?.assignments[0]).toEqual({
      ...assignment,
      owner: "b",
      replicas: ["a", "c"],
      term: 8,
      ownershipEpoch: 8,
      came: "handover",
      wait: false,
      incoming: "",
    });
  });

  test("applies several changes to one assignment in order", () => {
    const changes = [change("drop", c), change("add", d), change("hand", b)];
    expect(reconfigure(mapOf(), a, changes)?.assignments[0]).toMatchObject({
      owner: "b",
      replicas: ["a", "d"],
    });
    // A dropped replica can't become the owner, and a former owner can't change anything.
    expect(reconfigure(mapOf(), a, [change("drop", b), change("hand", b)])?.assignments[0]).toMatchObject({
      owner: "a",
      replicas: ["c"],
    });
    expect(reconfigure(mapOf(), a, [change("hand", b), change("drop", c)])?.assignments[0]).toMatchObject({
      replicas: ["a", "c"],
    });
  });
});

describe("a change is ignored", () => {
  const cases: [string, PartitionMap, Member | typeof another, Change][] = [
    ["from a non-member", mapOf(), { id: "x", incarnation: "x1" } as Member, change("drop", b)],
    ["from an earlier incarnation", mapOf(), { ...a, incarnation: "a0" }, change("drop", b)],
    ["from a dead member", mapOf({}, [{ ...a, dead: "silent" }, b, c, d]), a, change("drop", b)],
    ["from a non-owner", mapOf(), c, change("drop", b)],
    ["for another ownership epoch", mapOf(), a, change("drop", b, 2)],
    ["for a nonexistent partition", mapOf(), a, { ...change("drop", b), partition: 2 }],
    ["add: the target is already a replica", mapOf(), a, change("add", b)],
    ["add: the target is the owner", mapOf({ wanted: ["a"] }), a, change("add", a)],
    ["add: the target isn't a planned replica", mapOf({ replicas: [], wanted: ["b"] }), a, change("add", d)],
    ["add: the target isn't a member", mapOf({ wanted: ["d"] }, [a, b, c]), a, change("add", d)],
    ["add: the target is dead", mapOf({}, [a, b, c, { ...d, dead: "gone" }]), a, change("add", d)],
    ["add: the target's incarnation differs", mapOf({ replicas: [] }), a, change("add", another)],
    ["drop: the target isn't a replica", mapOf(), a, change("drop", d)],
    ["drop: the target's incarnation differs", mapOf(), a, change("drop", another)],
    ["hand: the target isn't a replica", mapOf({ replicas: ["c"] }), a, change("hand", b)],
    ["hand: the target isn't the planned owner", mapOf({ incoming: "c" }), a, change("hand", b)],
    ["hand: no move is planned", mapOf({ incoming: "" }), a, change("hand", b)],
    ["hand: the target is dead", mapOf({}, [a, { ...b, dead: "silent" }, c, d]), a, change("hand", b)],
    ["hand: the target's incarnation differs", mapOf(), a, change("hand", another)],
  ];

  test.each(cases)("%s", (_why, map, owner, of) => {
    expect(reconfigure(map, owner, [of])).toBeUndefined();
  });

  test("without affecting the same owner's valid changes", () => {
    const map = reconfigure(mapOf(), a, [change("add", c), { ...change("drop", c), partition: 1 }]);
    expect(map?.assignments).toEqual([assignment, { ...assignment, replicas: ["b"], term: 8 }]);
  });
});

test("any changes keep assignments well-formed, keep the old owner as a replica, and can't repeat a handover", async () => {
  const ids = ["a", "b", "c", "d"];
  const assignmentOf = fc.record({
    owner: fc.constantFrom(...ids),
    others: fc.subarray(ids),
    wanted: fc.subarray(ids),
    incoming: fc.constantFrom("", ...ids),
    ownershipEpoch: fc.integer({ min: 1, max: 3 }),
  });
  const changeOf = fc.record({
    partition: fc.integer({ min: 0, max: 1 }),
    since: fc.integer({ min: 1, max: 3 }),
    kind: fc.constantFrom("add" as const, "drop" as const, "hand" as const),
    member: fc.constantFrom(a, b, c, d, another),
  });
  const membersOf = fc.tuple(
    ...ids.map((id) =>
      fc.constantFrom("", "", "", "gone", "silent").map((dead) => member(id, dead as Member["dead"])),
    ),
  );
  await fc.assert(
    fc.property(
      fc.tuple(assignmentOf, assignmentOf),
      fc.array(changeOf, { maxLength: 8 }),
      membersOf,
      (drawn, changes, members) => {
        const assignments = drawn.map(
          ({ owner, others, wanted, incoming, ownershipEpoch }): Assignment => ({
            ...assignment,
            owner,
            replicas: others.filter((id) => id !== owner),
            wanted,
            incoming: incoming === owner ? "" : incoming,
            ownershipEpoch,
            term: 3,
          }),
        );
        const map: PartitionMap = { ...emptyMap(2), epoch: 5, members, assignments };
        const next = reconfigure(map, a, changes);
        if (next === undefined) return;
        expect(next.epoch).toBe(6);
        expect(next.members).toBe(members);
        expect(decodeMap(encodeMap(next)).assignments).toEqual(next.assignments);
        next.assignments.forEach((after, partition) => {
          const before = assignments[partition]!;
          if (after === before) return;
          // Only the live owner's assignments change, and only in permitted ways.
          expect([before.owner, members[0]!.dead]).toEqual(["a", ""]);
          expect(after.term).toBe(6);
          expect(after.wanted).toEqual(before.wanted);
          expect(after.replicas).not.toContain(after.owner);
          expect(new Set(after.replicas).size).toBe(after.replicas.length);
          if (after.owner === "a")
            expect([after.ownershipEpoch, after.incoming]).toEqual([before.ownershipEpoch, before.incoming]);
          else {
            expect(after.owner).toBe(before.incoming);
            expect(after.replicas).toContain("a");
            expect([after.ownershipEpoch, after.came, after.wait, after.incoming]).toEqual([
              6,
              "handover",
              false,
              "",
            ]);
          }
          const added = after.replicas.filter((id) => id !== "a" && !before.replicas.includes(id));
          for (const id of added) {
            expect([before.incoming, ...before.wanted]).toContain(id);
            expect(members.find((one) => one.id === id)?.dead).toBe("");
          }
        });
        // An ignored handover may become valid through a later addition in the list.
        const enabled = ({ partition, member }: Change, from: number): boolean =>
          changes.slice(from).some((later) => {
            return later.kind === "add" && later.partition === partition && later.member.id === member.id;
          });
        const hands = changes.filter((one, i) => one.kind === "hand" && !enabled(one, i));
        expect(reconfigure(next, a, hands)).toBeUndefined();
      },
    ),
  );
});
