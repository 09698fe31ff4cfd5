import { describe, expect, test } from "vitest";
import { type Assignment, emptyMap, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { plan } from "./plan.ts";

const noReplicas = { replicaCount: 0 };

function member(id: string, extra: Partial<Member> = {}): Member {
  return { id, incarnation: "1", host: "h", port: 1, http: "", zone: "", leaving: false, dead: "", ...extra };
}

function members(...ids: string[]): Member[] {
  return ids.map((id) => member(id));
}

function assignment(owner: string, extra: Partial<Assignment> = {}): Assignment {
  return {
    owner,
    replicas: [],
    term: 1,
    ownershipEpoch: 1,
    came: "empty",
    wait: false,
    incoming: "",
    wanted: [],
    ...extra,
  };
}

/** The fields of an assignment whose owner changed in the map after {@link mapOf}. */
const begun = { term: 6, ownershipEpoch: 6 };

/** A map at epoch 5 with these assignments. */
function mapOf(of: readonly Member[], assignments: readonly Assignment[]): PartitionMap {
  return { epoch: 5, members: of, assignments, writer: "w" };
}

function targets(map: PartitionMap): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { owner, incoming } of map.assignments) {
    const id = incoming === "" ? owner : incoming;
    counts.set(id, (counts.get(id) ?? 0) + 1);
  }
  return counts;
}

const moves = (map: PartitionMap): number => map.assignments.filter((r) => r.incoming !== "").length;

function stableMapOf(of: readonly Member[], partitions: number): PartitionMap {
  return plan(emptyMap(partitions), of, noReplicas) ?? emptyMap(partitions);
}

describe("owners", () => {
  test("the first members become owners of all partitions directly", () => {
    const map = stableMapOf(members("a", "b", "c"), 7);
    expect(map.epoch).toBe(1);
    expect(map.writer).toBe("");
    for (const r of map.assignments) expect(r).toEqual(assignment(r.owner));
    expect([...targets(map).values()].sort()).toEqual([2, 2, 3]);
  });

  test("without a staying member, no partition gets an owner", () => {
    expect(plan(emptyMap(4), [], noReplicas)).toBeUndefined();
    expect(plan(emptyMap(4), [member("a", { leaving: true })], noReplicas)?.assignments).toEqual(
      emptyMap(4).assignments,
    );
  });

  test("a join moves its share and touches neither owner nor term", () => {
    const before = stableMapOf(members("a", "b"), 64);
    const after = plan(before, members("a", "b", "c"), noReplicas)!;
    expect(moves(after)).toBe(21);
    after.assignments.forEach((r, i) => {
      expect(["", "c"]).toContain(r.incoming);
      expect(r).toEqual({ ...before.assignments[i], incoming: r.incoming });
    });
  });

  test("a leaving member's partitions are planned to move, and it owns them until then", () => {
    const before = stableMapOf(members("a", "b", "c"), 9);
    const after = plan(before, [member("a"), member("b", { leaving: true }), member("c")], noReplicas)!;
    expect(moves(after)).toBe(3);
    expect(after.assignments.filter((r) => r.owner === "b" && r.incoming !== "")).toHaveLength(3);
  });

  test("when everyone leaves, all keep what they own", () => {
    const before = stableMapOf(members("a", "b"), 5);
    const of = members("a", "b").map((m) => ({ ...m, leaving: true }));
    expect(plan(before, of, noReplicas)!.assignments).toEqual(before.assignments);
  });

  test("a move to a dead, replaced or leaving member is cancelled", () => {
    const before = mapOf(members("a", "b"), [assignment("a"), assignment("a", { incoming: "b" })]);
    const takenBack = [assignment("a"), assignment("a")];
    expect(plan(before, members("a"), noReplicas)!.assignments).toEqual(takenBack);
    const silent = [member("a"), member("b", { dead: "silent" })];
    expect(plan(before, silent, noReplicas)!.assignments).toEqual(takenBack);
    const leaving = [member("a"), member("b", { leaving: true })];
    expect(plan(before, leaving, noReplicas)!.assignments).toEqual(takenBack);
  });

  test("a move in progress continues", () => {
    const of = members("a", "b");
    const before = mapOf(of, [
      assignment("a"),
      assignment("a", { incoming: "b" }),
      assignment("a"),
      assignment("a"),
    ]);
    const after = plan(before, of, noReplicas)!;
    expect(after.assignments[1]).toEqual(before.assignments[1]);
    expect(moves(after)).toBe(2);
  });

  test("a member with a surplus gives up pending moves first, preferably to their current owner", () => {
    const of = members("a", "b", "c", "d");
    const moving = [
      assignment("a", { incoming: "b" }),
      assignment("c", { incoming: "b" }),
      assignment("c"),
      assignment("d"),
    ];
    expect(plan(mapOf(of, moving), of, noReplicas)!.assignments).toEqual([
      assignment("a"),
      ...moving.slice(1),
    ]);
    const atRest = [assignment("b"), assignment("c", { incoming: "b" }), assignment("c"), assignment("d")];
    expect(plan(mapOf(of, atRest), of, noReplicas)!.assignments.map((r) => r.incoming)).toEqual([
      "",
      "a",
      "",
      "",
    ]);
  });

  test("among equivalent moves, those that need no transfer are chosen", () => {
    const of = members("a", "b", "c");
    const assignments = ["c", "b", "b", "b", "b"].map((id) =>
      assignment("a", { replicas: [id], wanted: [id] }),
    );
    const toC = plan(mapOf(of, [...assignments, assignment("b", { replicas: ["c"] })]), of, {
      replicaCount: 1,
    })!;
    expect(toC.assignments[0]!.incoming).toBe("c");
    const leaving = [member("a", { leaving: true }), member("b"), member("c")];
    const given = mapOf(
      leaving,
      ["c", "c", "b", "b"].map((id) => assignment("a", { replicas: [id] })),
    );
    expect(plan(given, leaving, { replicaCount: 1 })!.assignments.map((r) => r.incoming)).toEqual([
      "c",
      "c",
      "b",
      "b",
    ]);
  });

  test("an incoming owner that already owns the partition is cleared", () => {
    const of = members("a");
    expect(plan(mapOf(of, [assignment("a", { incoming: "a" })]), of, noReplicas)!.assignments).toEqual([
      assignment("a"),
    ]);
  });

  test("a changed address is published without changing any assignment", () => {
    const before = stableMapOf(members("a", "b"), 4);
    const after = plan(before, [member("a"), member("b", { http: "h:8080" })], noReplicas)!;
    expect(after.assignments).toEqual(before.assignments);
    expect(after.members[1]!.http).toBe("h:8080");
  });
});

describe("a dead owner", () => {
  const silentA = member("a", { dead: "silent" });
  const goneA = member("a", { dead: "gone" });

  test("without replicas is replaced immediately, and its partitions restart empty", () => {
    const before = stableMapOf(members("a", "b", "c"), 9);
    const after = plan(before, [member("a"), member("b", { dead: "gone" }), member("c")], noReplicas)!;
    after.assignments.forEach((r, i) => {
      const old = before.assignments[i]!;
      expect(r).toEqual(old.owner === "b" ? { ...old, owner: r.owner, term: 2, ownershipEpoch: 2 } : old);
    });
    expect(after.members).toEqual(members("a", "c"));
    expect(plan(before, members("a", "c"), noReplicas)).toEqual(after);
  });

  test("is replaced by a replica that isn't leaving, and the other replicas are kept", () => {
    const before = mapOf(members("a", "b", "c", "d"), [
      assignment("a", { replicas: ["b", "c"], wanted: ["b", "c"] }),
    ]);
    const of = [goneA, member("b", { leaving: true }), member("c"), member("d")];
    expect(plan(before, of, { replicaCount: 1 })!.assignments).toEqual([
      assignment("c", { ...begun, came: "promotion", replicas: ["b"], wanted: ["d"] }),
    ]);
  });

  test("is replaced by the replica that was already the incoming owner", () => {
    const before = mapOf(members("a", "b", "c"), [assignment("a", { replicas: ["b", "c"], incoming: "c" })]);
    const after = plan(before, [goneA, member("b"), member("c")], { replicaCount: 1 })!;
    expect(after.assignments).toEqual([
      assignment("c", { ...begun, came: "promotion", replicas: ["b"], wanted: ["b"] }),
    ]);
  });

  test("is replaced by a leaving replica if there is no other, which then hands over", () => {
    const before = mapOf(members("a", "b", "c"), [assignment("a", { replicas: ["b"] })]);
    const after = plan(before, [goneA, member("b", { leaving: true }), member("c")], { replicaCount: 1 })!;
    expect(after.assignments).toEqual([assignment("b", { ...begun, came: "promotion", incoming: "c" })]);
  });

  test("has its partitions spread evenly over its replicas", () => {
    const assignments = Array.from({ length: 6 }, () => assignment("a", { replicas: ["b", "c", "d"] }));
    const after = plan(mapOf(members("a", "b", "c", "d"), assignments), members("b", "c", "d"), {
      replicaCount: 2,
    })!;
    expect([...targets(after).values()]).toEqual([2, 2, 2]);
    expect(moves(after)).toBe(0);
  });

  test("that is only silent makes its successor wait, and stays in the map only while an assignment names it", () => {
    const before = mapOf(members("a", "b", "c"), [
      assignment("a", { replicas: ["b"], wanted: ["b"] }),
      assignment("c", { replicas: ["a"], wanted: ["a"] }),
    ]);
    const after = plan(before, [silentA, member("b"), member("c")], { replicaCount: 1 })!;
    expect(after.members).toEqual([silentA, member("b"), member("c")]);
    expect(after.assignments).toEqual([
      assignment("b", { ...begun, came: "promotion", wait: true, wanted: ["c"] }),
      assignment("c", { replicas: ["a"], wanted: ["b"] }),
    ]);
    const without = mapOf(members("a", "b", "c"), [before.assignments[0]!]);
    expect(plan(without, [silentA, member("b"), member("c")], { replicaCount: 1 })!.members).toEqual(
      members("b", "c"),
    );
  });

  test("whose successor dies during the takeover delay makes the next owner wait too", () => {
    const promoted = assignment("a", {
      came: "promotion",
      wait: true,
      replicas: ["b"],
      term: 4,
      ownershipEpoch: 4,
    });
    const of = [goneA, member("b")];
    const after = plan(mapOf(members("a", "b"), [promoted, { ...promoted, replicas: [] }]), of, noReplicas)!;
    expect(after.assignments).toEqual([
      assignment("b", { ...begun, came: "promotion", wait: true }),
      assignment("b", { ...begun, wait: true }),
    ]);
  });

  test("that is silent and has no replicas needs no takeover delay", () => {
    const before = mapOf(members("a", "b"), [assignment("a", { term: 4, ownershipEpoch: 3 })]);
    expect(plan(before, [silentA, member("b")], { replicaCount: 1 })!.assignments).toEqual([
      assignment("b", begun),
    ]);
  });

  test("that is silent along with all its replicas isn't replaced, because it may still be serving", () => {
    const of = members("a", "b", "c", "d");
    const before = mapOf(of, [
      assignment("a", { replicas: ["b", "c"], wanted: ["b", "c"] }),
      assignment("d"),
    ]);
    const silent = [silentA, member("b", { dead: "silent" }), member("c", { dead: "silent" }), member("d")];
    const after = plan(before, silent, { replicaCount: 2 })!;
    expect(after.assignments).toEqual([assignment("a", { replicas: ["b", "c"] }), assignment("d")]);
    expect(after.members).toEqual(silent);
    expect(plan(after, silent, { replicaCount: 2 })).toBeUndefined();

    const proven = silent.map((m) => (m.id === "c" ? { ...m, dead: "gone" as const } : m));
    const emptied = assignment("d", { term: 7, ownershipEpoch: 7, wait: true });
    expect(plan(after, proven, { replicaCount: 2 })!.assignments).toEqual([emptied, assignment("d")]);
    const ownerProven = silent.map((m) => (m.id === "a" ? { ...m, dead: "gone" as const } : m));
    expect(plan(after, ownerProven, { replicaCount: 2 })!.assignments[0]).toEqual({
      ...emptied,
      wait: false,
    });
  });

  test("never changes back to alive, nor from gone to silent", () => {
    const before = mapOf(
      [member("a", { dead: "gone" }), member("b")],
      [assignment("b", { replicas: ["a"] })],
    );
    for (const dead of ["", "silent"] as const) {
      const after = plan(before, [member("a", { dead }), member("b")], { replicaCount: 1 });
      expect(after).toBeUndefined();
    }
  });

  test("that was the last member leaves its partitions unowned, at a new term", () => {
    const after = plan(stableMapOf(members("a"), 2), [], noReplicas)!;
    expect(after.assignments).toEqual([
      assignment("", { term: 2, ownershipEpoch: 2 }),
      assignment("", { term: 2, ownershipEpoch: 2 }),
    ]);
    expect(after.members).toEqual([]);
    expect(plan(after, [], noReplicas)).toBeUndefined();
  });
});

describe("a new incarnation", () => {
  const before = mapOf(members("a", "b", "c"), [
    assignment("b", { replicas: ["c"], wanted: ["c"] }),
    assignment("c", { replicas: ["b"], wanted: ["b"] }),
    assignment("a", { replicas: ["b"], wanted: ["b"], incoming: "b" }),
  ]);
  const b2 = member("b", { incarnation: "2" });

  test.each([
    ["alone", [member("a"), member("c"), b2]],
    [
      "listed alongside the dead incarnation",
      [member("a"), member("b", { dead: "silent" }), member("c"), b2],
    ],
  ])("inherits no partitions from the previous one (%s)", (_, of) => {
    const after = plan(before, of, { replicaCount: 1 })!;
    expect(after.members).toEqual([member("a"), member("c"), b2]);
    // The id now refers to the new incarnation, so no assignment may list it as a replica.
    expect(
      after.assignments.map(({ owner, replicas, term, ownershipEpoch }) => ({
        owner,
        replicas,
        term,
        ownershipEpoch,
      })),
    ).toEqual([
      { owner: "c", replicas: [], term: 6, ownershipEpoch: 6 },
      { owner: "c", replicas: [], term: 6, ownershipEpoch: 1 },
      { owner: "a", replicas: [], term: 6, ownershipEpoch: 1 },
    ]);
    expect([...targets(after).values()]).toEqual([1, 1, 1]);
  });

  test("of the last replica makes the owner's successor wait, since the owner may rely on the old peer lease", () => {
    const after = plan(before, [member("a"), member("c"), b2], { replicaCount: 1 })!;
    expect(after.assignments.map((r) => r.wait)).toEqual([false, true, true]);
    const silentC = plan(after, [member("a"), member("c", { dead: "silent" }), b2], { replicaCount: 1 })!;
    expect(silentC.assignments[1]).toMatchObject({ came: "empty", ownershipEpoch: 7, wait: true });
    const more = mapOf(members("a", "b", "c"), [assignment("a", { replicas: ["b", "c"] })]);
    expect(plan(more, [member("a"), member("c"), b2], { replicaCount: 1 })!.assignments[0]).toMatchObject({
      replicas: ["c"],
      term: 6,
      wait: false,
    });
  });
});

describe("replica placement", () => {
  function replicaCounts(map: PartitionMap): number[] {
    const counts = new Map(map.members.map((m) => [m.id, 0]));
    for (const r of map.assignments) for (const id of r.wanted) counts.set(id, counts.get(id)! + 1);
    return [...counts.values()];
  }

  test("plans the configured number, limited by the other members, and never on the owner", () => {
    for (const [n, replicaCount, wanted] of [
      [1, 1, 0],
      [2, 1, 1],
      [2, 3, 1],
      [4, 2, 2],
    ] as const) {
      const of = Array.from({ length: n }, (_, i) => member(`n${i}`));
      const map = plan(emptyMap(12), of, { replicaCount })!;
      for (const r of map.assignments) {
        expect(new Set([...r.wanted, r.owner]).size).toBe(wanted + 1);
        expect(r.replicas).toEqual([]);
      }
      expect(Math.max(...replicaCounts(map)) - Math.min(...replicaCounts(map))).toBeLessThanOrEqual(1);
    }
  });

  test("avoids the owner's zone, and uses different zones if there are enough", () => {
    const of = ["x", "x", "y", "y", "z", "z"].map((zone, i) => member(`n${i}`, { zone }));
    const zone = new Map(of.map((m) => [m.id, m.zone]));
    const map = plan(emptyMap(60), of, { replicaCount: 2 })!;
    for (const r of map.assignments) {
      expect(new Set([r.owner, ...r.wanted].map((id) => zone.get(id))).size).toBe(3);
    }
    expect(replicaCounts(map)).toEqual([20, 20, 20, 20, 20, 20]);
    const three = plan(emptyMap(60), of, { replicaCount: 3 })!;
    for (const r of three.assignments) {
      expect(r.wanted.every((id) => zone.get(id) !== zone.get(r.owner))).toBe(true);
      expect(new Set(r.wanted).size).toBe(3);
      expect(new Set(r.wanted.map((id) => zone.get(id))).size).toBe(2);
    }
  });

  test("spreads existing replicas with the fewest moves when zones are added later", () => {
    const zones = ["x", "y", "y", "z"];
    const of = zones.map((zone, i) => member(`n${i}`, { zone }));
    const pair = { replicas: ["n1", "n2"], wanted: ["n1", "n2"] };
    const before = mapOf(members("n0", "n1", "n2", "n3"), [assignment("n0", pair)]);
    const [only] = plan(before, of, { replicaCount: 2 })!.assignments;
    expect(only).toEqual(assignment("n0", { replicas: ["n1", "n2"], wanted: ["n1", "n3"] }));
  });

  test("spreads replicas over the machines if all members are in one zone", () => {
    const of = ["h1", "h1", "h2", "h2"].map((host, i) => member(`n${i}`, { host, zone: "x" }));
    const host = new Map(of.map((m) => [m.id, m.host]));
    for (const r of plan(emptyMap(8), of, { replicaCount: 1 })!.assignments)
      expect([r.owner, ...r.wanted].map((id) => host.get(id)).sort()).toEqual(["h1", "h2"]);
  });

  test("adds a replica in the owner's zone if the other zones have too few members", () => {
    const of = ["x", "x", "x", "y"].map((zone, i) => member(`n${i}`, { zone }));
    for (const r of plan(emptyMap(8), of, { replicaCount: 2 })!.assignments) {
      expect(new Set(r.wanted).size).toBe(2);
      expect([r.owner, ...r.wanted]).toContain("n3");
    }
  });

  test("is as even as zones of different sizes allow", () => {
    const of = ["x", "x", "x", "y", "y"].map((zone, i) => member(`n${i}`, { zone }));
    // Each member owns 12 partitions. Those owned in x need replicas in y, and vice versa.
    expect(replicaCounts(plan(emptyMap(60), of, { replicaCount: 1 })!)).toEqual([8, 8, 8, 18, 18]);
  });

  test("replaces a dead replica in the plan, but leaves dropping it to the owner", () => {
    const before = mapOf(members("a", "b", "c"), [assignment("a", { replicas: ["b"], wanted: ["b"] })]);
    const after = plan(before, [member("a"), member("b", { dead: "gone" }), member("c")], {
      replicaCount: 1,
    })!;
    expect(after.assignments).toEqual([assignment("a", { replicas: ["b"], wanted: ["c"] })]);
    expect(after.members.map((m) => m.dead)).toEqual(["", "gone", ""]);
  });

  test("removes a dead member from the map once no assignment names it", () => {
    const of = [member("a"), member("b", { dead: "silent" }), member("c")];
    const before = mapOf(of, [assignment("a", { wanted: ["c"] })]);
    expect(plan(before, of, { replicaCount: 1 })!.members).toEqual(members("a", "c"));
  });

  test("plans no replicas on a leaving member", () => {
    const of = members("a", "b", "c");
    const before = mapOf(of, [
      assignment("a", { replicas: ["b"], wanted: ["b"] }),
      assignment("c", { wanted: ["a"] }),
    ]);
    const after = plan(before, [member("a"), member("b", { leaving: true }), member("c")], {
      replicaCount: 1,
    })!;
    expect(after.assignments.map((r) => r.wanted)).toEqual([["c"], ["a"]]);
    expect(after.assignments.map((r) => r.replicas)).toEqual([["b"], []]);
  });

  test("prefers members with the data: a replica, then the owner of a moving partition", () => {
    const of = members("a", "b", "c", "d");
    const kept = mapOf(of, [assignment("a", { replicas: ["d"] })]);
    expect(plan(kept, of, { replicaCount: 1 })!.assignments[0]!.wanted).toEqual(["d"]);
    const moving = mapOf(of, [assignment("d", { incoming: "a" }), assignment("d")]);
    expect(plan(moving, of, { replicaCount: 1 })!.assignments[0]!.wanted).toEqual(["d"]);
  });

  test("keeps a valid plan, whichever replicas exist so far", () => {
    const of = members("a", "b", "c");
    const before = plan(emptyMap(9), of, { replicaCount: 1 })!;
    const third = (r: Assignment): string => of.find((m) => m.id !== r.owner && !r.wanted.includes(m.id))!.id;
    const assignments = before.assignments.map((r, i) => ({
      ...r,
      replicas: i % 2 === 0 ? r.wanted : [third(r)],
    }));
    expect(plan({ ...before, assignments }, of, { replicaCount: 1 })).toBeUndefined();
  });

  test("drops the surplus from the plan when the replica count is lowered", () => {
    const of = members("a", "b", "c");
    const before = mapOf(of, [assignment("a", { replicas: ["b", "c"], wanted: ["b", "c"] })]);
    expect(plan(before, of, { replicaCount: 1 })!.assignments[0]!.wanted).toEqual(["b"]);
    expect(plan(before, of, noReplicas)!.assignments[0]!.wanted).toEqual([]);
  });
});

test.each([
  ["no zones", () => ""],
  ["five zones", (i: number) => `z${i % 5}`],
  ["one large zone and two small ones", (i: number) => (i < 40 ? "x" : i < 45 ? "y" : "z")],
])("16,384 partitions and 50 members are planned quickly: %s", (_, zoneOf) => {
  const of = Array.from({ length: 50 }, (_, i) => member(`n${i}`, { zone: zoneOf(i) }));
  const tookMs: number[] = [];
  const timed = (map: PartitionMap, members: readonly Member[]): PartitionMap => {
    // Measure CPU time, so that other load on the machine doesn't count.
    const from = process.cpuUsage();
    const planned = plan(map, members, { replicaCount: 2 })!;
    const { user, system } = process.cpuUsage(from);
    tookMs.push((user + system) / 1000);
    return planned;
  };
  const placed = timed(emptyMap(16_384), of);
  const before = { ...placed, assignments: placed.assignments.map((r) => ({ ...r, replicas: r.wanted })) };
  const after = timed(before, [...of.slice(1), member("x", { zone: "z1" }), member("y", { zone: "x" })]);
  expect(moves(after)).toBeGreaterThan(0);
  timed(after, [...of.slice(2), member("x", { zone: "z1" })]);
  // Some tens of milliseconds on a quiet machine; anything quadratic takes many seconds.
  expect(Math.max(...tookMs)).toBeLessThan(3_000);
});

describe("two members that can't reach each other, but reach the others,", () => {
  const separated = new Map([
    ["a", new Set(["b"])],
    ["b", new Set(["a"])],
  ]);
  const isAtBoth = ({ owner, wanted }: Assignment): boolean => {
    return ["a", "b"].includes(owner) && wanted.some((id) => ["a", "b"].includes(id));
  };

  test.each([
    [1, ["a", "b", "c"]],
    [2, ["a", "b", "c", "d"]],
  ])("aren't each other's replicas if there are enough others: %i replicas among %s", (replicaCount, ids) => {
    const of = members(...ids);
    const whole = plan(emptyMap(24), of, { replicaCount })!;
    expect(whole.assignments.some(isAtBoth)).toBe(true);
    const cut = plan(whole, of, { replicaCount, separated })!;
    expect(cut.assignments.filter(isAtBoth)).toEqual([]);
    expect(cut.assignments.every(({ wanted }) => wanted.length === replicaCount)).toBe(true);
    expect(cut.assignments.map(({ owner, incoming }) => [owner, incoming])).toEqual(
      whole.assignments.map(({ owner }) => [owner, ""]),
    );
    expect(plan(cut, of, { replicaCount, separated })).toBeUndefined();
    // As even as before once they reach each other.
    const healed = plan(cut, of, { replicaCount }) ?? cut;
    const replicaCounts = ids.map(
      (id) => healed.assignments.filter(({ wanted }) => wanted.includes(id)).length,
    );
    expect(Math.max(...replicaCounts) - Math.min(...replicaCounts)).toBeLessThanOrEqual(1);
  });

  test("are each other's replicas if there are too few others, but reachable members come first", () => {
    const of = members("a", "b", "c");
    const { assignments } = plan(emptyMap(6), of, { replicaCount: 2, separated })!;
    for (const { wanted } of assignments) expect(wanted).toHaveLength(2);
    const four = members("a", "b", "c", "d");
    const alone = new Map([...separated, ["a", new Set(["b", "c"])], ["c", new Set(["a"])]]);
    for (const { owner, wanted } of plan(emptyMap(24), four, { replicaCount: 2, separated: alone })!
      .assignments) {
      if (owner === "a") expect(wanted).toContain("d");
    }
  });
});
