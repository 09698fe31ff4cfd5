import { describe, expect, test } from "vitest";
import { emptyTable, type Member, type Row, type Table } from "../partition-map/partition-map.ts";
import { plan } from "./plan.ts";

const noBackups = { backups: 0 };

function member(id: string, extra: Partial<Member> = {}): Member {
  return { id, incarnation: "1", host: "h", port: 1, http: "", zone: "", leaving: false, dead: "", ...extra };
}

function members(...ids: string[]): Member[] {
  return ids.map((id) => member(id));
}

function row(owner: string, extra: Partial<Row> = {}): Row {
  return {
    owner,
    backups: [],
    term: 1,
    since: 1,
    came: "empty",
    wait: false,
    incoming: "",
    wanted: [],
    ...extra,
  };
}

/** The fields of an assignment whose owner changed in the map after {@link tableOf}. */
const begun = { term: 6, since: 6 };

/** A map at epoch 5 with these assignments. */
function tableOf(of: readonly Member[], rows: readonly Row[]): Table {
  return { epoch: 5, members: of, rows, writer: "w" };
}

function targets(table: Table): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { owner, incoming } of table.rows) {
    const id = incoming === "" ? owner : incoming;
    counts.set(id, (counts.get(id) ?? 0) + 1);
  }
  return counts;
}

const moves = (table: Table): number => table.rows.filter((r) => r.incoming !== "").length;

function settled(of: readonly Member[], partitions: number): Table {
  return plan(emptyTable(partitions), of, noBackups) ?? emptyTable(partitions);
}

describe("owners", () => {
  test("the first members become owners of all partitions directly", () => {
    const table = settled(members("a", "b", "c"), 7);
    expect(table.epoch).toBe(1);
    expect(table.writer).toBe("");
    for (const r of table.rows) expect(r).toEqual(row(r.owner));
    expect([...targets(table).values()].sort()).toEqual([2, 2, 3]);
  });

  test("without a staying member, no partition gets an owner", () => {
    expect(plan(emptyTable(4), [], noBackups)).toBeUndefined();
    expect(plan(emptyTable(4), [member("a", { leaving: true })], noBackups)?.rows).toEqual(
      emptyTable(4).rows,
    );
  });

  test("a join moves its share and touches neither owner nor term", () => {
    const before = settled(members("a", "b"), 64);
    const after = plan(before, members("a", "b", "c"), noBackups)!;
    expect(moves(after)).toBe(21);
    after.rows.forEach((r, i) => {
      expect(["", "c"]).toContain(r.incoming);
      expect(r).toEqual({ ...before.rows[i], incoming: r.incoming });
    });
  });

  test("a leaving member's partitions are planned to move, and it owns them until then", () => {
    const before = settled(members("a", "b", "c"), 9);
    const after = plan(before, [member("a"), member("b", { leaving: true }), member("c")], noBackups)!;
    expect(moves(after)).toBe(3);
    expect(after.rows.filter((r) => r.owner === "b" && r.incoming !== "")).toHaveLength(3);
  });

  test("when everyone leaves, all keep what they own", () => {
    const before = settled(members("a", "b"), 5);
    const of = members("a", "b").map((m) => ({ ...m, leaving: true }));
    expect(plan(before, of, noBackups)!.rows).toEqual(before.rows);
  });

  test("a move to a dead, replaced or leaving member is cancelled", () => {
    const before = tableOf(members("a", "b"), [row("a"), row("a", { incoming: "b" })]);
    const takenBack = [row("a"), row("a")];
    expect(plan(before, members("a"), noBackups)!.rows).toEqual(takenBack);
    const silent = [member("a"), member("b", { dead: "silent" })];
    expect(plan(before, silent, noBackups)!.rows).toEqual(takenBack);
    const leaving = [member("a"), member("b", { leaving: true })];
    expect(plan(before, leaving, noBackups)!.rows).toEqual(takenBack);
  });

  test("a move in progress continues", () => {
    const of = members("a", "b");
    const before = tableOf(of, [row("a"), row("a", { incoming: "b" }), row("a"), row("a")]);
    const after = plan(before, of, noBackups)!;
    expect(after.rows[1]).toEqual(before.rows[1]);
    expect(moves(after)).toBe(2);
  });

  test("a member with a surplus gives up pending moves first, preferably to their current owner", () => {
    const of = members("a", "b", "c", "d");
    const moving = [row("a", { incoming: "b" }), row("c", { incoming: "b" }), row("c"), row("d")];
    expect(plan(tableOf(of, moving), of, noBackups)!.rows).toEqual([row("a"), ...moving.slice(1)]);
    const atRest = [row("b"), row("c", { incoming: "b" }), row("c"), row("d")];
    expect(plan(tableOf(of, atRest), of, noBackups)!.rows.map((r) => r.incoming)).toEqual(["", "a", "", ""]);
  });

  test("among equivalent moves, those that need no transfer are chosen", () => {
    const of = members("a", "b", "c");
    const rows = ["c", "b", "b", "b", "b"].map((id) => row("a", { backups: [id], wanted: [id] }));
    const toC = plan(tableOf(of, [...rows, row("b", { backups: ["c"] })]), of, { backups: 1 })!;
    expect(toC.rows[0]!.incoming).toBe("c");
    const leaving = [member("a", { leaving: true }), member("b"), member("c")];
    const given = tableOf(
      leaving,
      ["c", "c", "b", "b"].map((id) => row("a", { backups: [id] })),
    );
    expect(plan(given, leaving, { backups: 1 })!.rows.map((r) => r.incoming)).toEqual(["c", "c", "b", "b"]);
  });

  test("an incoming owner that already owns the partition is cleared", () => {
    const of = members("a");
    expect(plan(tableOf(of, [row("a", { incoming: "a" })]), of, noBackups)!.rows).toEqual([row("a")]);
  });

  test("a changed address is published without changing any assignment", () => {
    const before = settled(members("a", "b"), 4);
    const after = plan(before, [member("a"), member("b", { http: "h:8080" })], noBackups)!;
    expect(after.rows).toEqual(before.rows);
    expect(after.members[1]!.http).toBe("h:8080");
  });
});

describe("a dead owner", () => {
  const silentA = member("a", { dead: "silent" });
  const goneA = member("a", { dead: "gone" });

  test("without replicas is replaced immediately, and its partitions restart empty", () => {
    const before = settled(members("a", "b", "c"), 9);
    const after = plan(before, [member("a"), member("b", { dead: "gone" }), member("c")], noBackups)!;
    after.rows.forEach((r, i) => {
      const old = before.rows[i]!;
      expect(r).toEqual(old.owner === "b" ? { ...old, owner: r.owner, term: 2, since: 2 } : old);
    });
    expect(after.members).toEqual(members("a", "c"));
    expect(plan(before, members("a", "c"), noBackups)).toEqual(after);
  });

  test("is replaced by a replica that isn't leaving, and the other replicas are kept", () => {
    const before = tableOf(members("a", "b", "c", "d"), [
      row("a", { backups: ["b", "c"], wanted: ["b", "c"] }),
    ]);
    const of = [goneA, member("b", { leaving: true }), member("c"), member("d")];
    expect(plan(before, of, { backups: 1 })!.rows).toEqual([
      row("c", { ...begun, came: "promotion", backups: ["b"], wanted: ["d"] }),
    ]);
  });

  test("is replaced by the replica that was already the incoming owner", () => {
    const before = tableOf(members("a", "b", "c"), [row("a", { backups: ["b", "c"], incoming: "c" })]);
    const after = plan(before, [goneA, member("b"), member("c")], { backups: 1 })!;
    expect(after.rows).toEqual([row("c", { ...begun, came: "promotion", backups: ["b"], wanted: ["b"] })]);
  });

  test("is replaced by a leaving replica if there is no other, which then hands over", () => {
    const before = tableOf(members("a", "b", "c"), [row("a", { backups: ["b"] })]);
    const after = plan(before, [goneA, member("b", { leaving: true }), member("c")], { backups: 1 })!;
    expect(after.rows).toEqual([row("b", { ...begun, came: "promotion", incoming: "c" })]);
  });

  test("has its partitions spread evenly over its replicas", () => {
    const rows = Array.from({ length: 6 }, () => row("a", { backups: ["b", "c", "d"] }));
    const after = plan(tableOf(members("a", "b", "c", "d"), rows), members("b", "c", "d"), { backups: 2 })!;
    expect([...targets(after).values()]).toEqual([2, 2, 2]);
    expect(moves(after)).toBe(0);
  });

  test("that is only silent makes its successor wait, and stays in the map only while an assignment names it", () => {
    const before = tableOf(members("a", "b", "c"), [
      row("a", { backups: ["b"], wanted: ["b"] }),
      row("c", { backups: ["a"], wanted: ["a"] }),
    ]);
    const after = plan(before, [silentA, member("b"), member("c")], { backups: 1 })!;
    expect(after.members).toEqual([silentA, member("b"), member("c")]);
    expect(after.rows).toEqual([
      row("b", { ...begun, came: "promotion", wait: true, wanted: ["c"] }),
      row("c", { backups: ["a"], wanted: ["b"] }),
    ]);
    const without = tableOf(members("a", "b", "c"), [before.rows[0]!]);
    expect(plan(without, [silentA, member("b"), member("c")], { backups: 1 })!.members).toEqual(
      members("b", "c"),
    );
  });

  test("whose successor dies during the takeover delay makes the next owner wait too", () => {
    const promoted = row("a", { came: "promotion", wait: true, backups: ["b"], term: 4, since: 4 });
    const of = [goneA, member("b")];
    const after = plan(tableOf(members("a", "b"), [promoted, { ...promoted, backups: [] }]), of, noBackups)!;
    expect(after.rows).toEqual([
      row("b", { ...begun, came: "promotion", wait: true }),
      row("b", { ...begun, wait: true }),
    ]);
  });

  test("that is silent and has no replicas needs no takeover delay", () => {
    const before = tableOf(members("a", "b"), [row("a", { term: 4, since: 3 })]);
    expect(plan(before, [silentA, member("b")], { backups: 1 })!.rows).toEqual([row("b", begun)]);
  });

  test("that is silent along with all its replicas isn't replaced, because it may still be serving", () => {
    const of = members("a", "b", "c", "d");
    const before = tableOf(of, [row("a", { backups: ["b", "c"], wanted: ["b", "c"] }), row("d")]);
    const silent = [silentA, member("b", { dead: "silent" }), member("c", { dead: "silent" }), member("d")];
    const after = plan(before, silent, { backups: 2 })!;
    expect(after.rows).toEqual([row("a", { backups: ["b", "c"] }), row("d")]);
    expect(after.members).toEqual(silent);
    expect(plan(after, silent, { backups: 2 })).toBeUndefined();

    const proven = silent.map((m) => (m.id === "c" ? { ...m, dead: "gone" as const } : m));
    const emptied = row("d", { term: 7, since: 7, wait: true });
    expect(plan(after, proven, { backups: 2 })!.rows).toEqual([emptied, row("d")]);
    const ownerProven = silent.map((m) => (m.id === "a" ? { ...m, dead: "gone" as const } : m));
    expect(plan(after, ownerProven, { backups: 2 })!.rows[0]).toEqual({ ...emptied, wait: false });
  });

  test("never changes back to alive, nor from gone to silent", () => {
    const before = tableOf([member("a", { dead: "gone" }), member("b")], [row("b", { backups: ["a"] })]);
    for (const dead of ["", "silent"] as const) {
      const after = plan(before, [member("a", { dead }), member("b")], { backups: 1 });
      expect(after).toBeUndefined();
    }
  });

  test("that was the last member leaves its partitions unowned, at a new term", () => {
    const after = plan(settled(members("a"), 2), [], noBackups)!;
    expect(after.rows).toEqual([row("", { term: 2, since: 2 }), row("", { term: 2, since: 2 })]);
    expect(after.members).toEqual([]);
    expect(plan(after, [], noBackups)).toBeUndefined();
  });
});

describe("a new incarnation", () => {
  const before = tableOf(members("a", "b", "c"), [
    row("b", { backups: ["c"], wanted: ["c"] }),
    row("c", { backups: ["b"], wanted: ["b"] }),
    row("a", { backups: ["b"], wanted: ["b"], incoming: "b" }),
  ]);
  const b2 = member("b", { incarnation: "2" });

  test.each([
    ["alone", [member("a"), member("c"), b2]],
    ["beside the dead one", [member("a"), member("b", { dead: "silent" }), member("c"), b2]],
  ])("inherits no partitions from the previous one (%s)", (_, of) => {
    const after = plan(before, of, { backups: 1 })!;
    expect(after.members).toEqual([member("a"), member("c"), b2]);
    // The id now refers to the new incarnation, so no assignment may list it as a replica.
    expect(after.rows.map(({ owner, backups, term, since }) => ({ owner, backups, term, since }))).toEqual([
      { owner: "c", backups: [], term: 6, since: 6 },
      { owner: "c", backups: [], term: 6, since: 1 },
      { owner: "a", backups: [], term: 6, since: 1 },
    ]);
    expect([...targets(after).values()]).toEqual([1, 1, 1]);
  });

  test("of the last replica makes the owner's successor wait, since the owner may rely on the old peer lease", () => {
    const after = plan(before, [member("a"), member("c"), b2], { backups: 1 })!;
    expect(after.rows.map((r) => r.wait)).toEqual([false, true, true]);
    const silentC = plan(after, [member("a"), member("c", { dead: "silent" }), b2], { backups: 1 })!;
    expect(silentC.rows[1]).toMatchObject({ came: "empty", since: 7, wait: true });
    const more = tableOf(members("a", "b", "c"), [row("a", { backups: ["b", "c"] })]);
    expect(plan(more, [member("a"), member("c"), b2], { backups: 1 })!.rows[0]).toMatchObject({
      backups: ["c"],
      term: 6,
      wait: false,
    });
  });
});

describe("replica placement", () => {
  function copies(table: Table): number[] {
    const counts = new Map(table.members.map((m) => [m.id, 0]));
    for (const r of table.rows) for (const id of r.wanted) counts.set(id, counts.get(id)! + 1);
    return [...counts.values()];
  }

  test("plans the configured number, limited by the other members, and never on the owner", () => {
    for (const [n, backups, wanted] of [
      [1, 1, 0],
      [2, 1, 1],
      [2, 3, 1],
      [4, 2, 2],
    ] as const) {
      const of = Array.from({ length: n }, (_, i) => member(`n${i}`));
      const table = plan(emptyTable(12), of, { backups })!;
      for (const r of table.rows) {
        expect(new Set([...r.wanted, r.owner]).size).toBe(wanted + 1);
        expect(r.backups).toEqual([]);
      }
      expect(Math.max(...copies(table)) - Math.min(...copies(table))).toBeLessThanOrEqual(1);
    }
  });

  test("avoids the owner's zone, and uses different zones if there are enough", () => {
    const of = ["x", "x", "y", "y", "z", "z"].map((zone, i) => member(`n${i}`, { zone }));
    const zone = new Map(of.map((m) => [m.id, m.zone]));
    const table = plan(emptyTable(60), of, { backups: 2 })!;
    for (const r of table.rows) {
      expect(new Set([r.owner, ...r.wanted].map((id) => zone.get(id))).size).toBe(3);
    }
    expect(copies(table)).toEqual([20, 20, 20, 20, 20, 20]);
    const three = plan(emptyTable(60), of, { backups: 3 })!;
    for (const r of three.rows) {
      expect(r.wanted.every((id) => zone.get(id) !== zone.get(r.owner))).toBe(true);
      expect(new Set(r.wanted).size).toBe(3);
      expect(new Set(r.wanted.map((id) => zone.get(id))).size).toBe(2);
    }
  });

  test("spreads existing replicas with the fewest moves when zones are added later", () => {
    const zones = ["x", "y", "y", "z"];
    const of = zones.map((zone, i) => member(`n${i}`, { zone }));
    const pair = { backups: ["n1", "n2"], wanted: ["n1", "n2"] };
    const before = tableOf(members("n0", "n1", "n2", "n3"), [row("n0", pair)]);
    const [only] = plan(before, of, { backups: 2 })!.rows;
    expect(only).toEqual(row("n0", { backups: ["n1", "n2"], wanted: ["n1", "n3"] }));
  });

  test("plans no replicas if all members are in one zone", () => {
    const of = members("a", "b").map((m) => ({ ...m, zone: "x" }));
    expect(plan(emptyTable(2), of, { backups: 1 })!.rows.map((r) => r.wanted)).toEqual([[], []]);
  });

  test("is as even as zones of different sizes allow", () => {
    const of = ["x", "x", "x", "y", "y"].map((zone, i) => member(`n${i}`, { zone }));
    // Each member owns 12 partitions. Those owned in x need replicas in y, and vice versa.
    expect(copies(plan(emptyTable(60), of, { backups: 1 })!)).toEqual([8, 8, 8, 18, 18]);
  });

  test("replaces a dead replica in the plan, but leaves dropping it to the owner", () => {
    const before = tableOf(members("a", "b", "c"), [row("a", { backups: ["b"], wanted: ["b"] })]);
    const after = plan(before, [member("a"), member("b", { dead: "gone" }), member("c")], { backups: 1 })!;
    expect(after.rows).toEqual([row("a", { backups: ["b"], wanted: ["c"] })]);
    expect(after.members.map((m) => m.dead)).toEqual(["", "gone", ""]);
  });

  test("removes a dead member from the map once no assignment names it", () => {
    const of = [member("a"), member("b", { dead: "silent" }), member("c")];
    const before = tableOf(of, [row("a", { wanted: ["c"] })]);
    expect(plan(before, of, { backups: 1 })!.members).toEqual(members("a", "c"));
  });

  test("plans no replicas on a leaving member", () => {
    const of = members("a", "b", "c");
    const before = tableOf(of, [row("a", { backups: ["b"], wanted: ["b"] }), row("c", { wanted: ["a"] })]);
    const after = plan(before, [member("a"), member("b", { leaving: true }), member("c")], { backups: 1 })!;
    expect(after.rows.map((r) => r.wanted)).toEqual([["c"], ["a"]]);
    expect(after.rows.map((r) => r.backups)).toEqual([["b"], []]);
  });

  test("prefers members with the data: a replica, then the owner of a moving partition", () => {
    const of = members("a", "b", "c", "d");
    const kept = tableOf(of, [row("a", { backups: ["d"] })]);
    expect(plan(kept, of, { backups: 1 })!.rows[0]!.wanted).toEqual(["d"]);
    const moving = tableOf(of, [row("d", { incoming: "a" }), row("d")]);
    expect(plan(moving, of, { backups: 1 })!.rows[0]!.wanted).toEqual(["d"]);
  });

  test("keeps a valid plan, whichever replicas exist so far", () => {
    const of = members("a", "b", "c");
    const before = plan(emptyTable(9), of, { backups: 1 })!;
    const third = (r: Row): string => of.find((m) => m.id !== r.owner && !r.wanted.includes(m.id))!.id;
    const rows = before.rows.map((r, i) => ({ ...r, backups: i % 2 === 0 ? r.wanted : [third(r)] }));
    expect(plan({ ...before, rows }, of, { backups: 1 })).toBeUndefined();
  });

  test("drops the surplus from the plan when the replica count is lowered", () => {
    const of = members("a", "b", "c");
    const before = tableOf(of, [row("a", { backups: ["b", "c"], wanted: ["b", "c"] })]);
    expect(plan(before, of, { backups: 1 })!.rows[0]!.wanted).toEqual(["b"]);
    expect(plan(before, of, noBackups)!.rows[0]!.wanted).toEqual([]);
  });
});

test.each([
  ["no zones", () => ""],
  ["five zones", (i: number) => `z${i % 5}`],
  ["one large zone and two small ones", (i: number) => (i < 40 ? "x" : i < 45 ? "y" : "z")],
])("16,384 partitions and 50 members are planned quickly: %s", (_, zoneOf) => {
  const of = Array.from({ length: 50 }, (_, i) => member(`n${i}`, { zone: zoneOf(i) }));
  const tookMs: number[] = [];
  const timed = (table: Table, members: readonly Member[]): Table => {
    // Measure CPU time, so that other load on the machine doesn't count.
    const from = process.cpuUsage();
    const planned = plan(table, members, { backups: 2 })!;
    const { user, system } = process.cpuUsage(from);
    tookMs.push((user + system) / 1000);
    return planned;
  };
  const placed = timed(emptyTable(16_384), of);
  const before = { ...placed, rows: placed.rows.map((r) => ({ ...r, backups: r.wanted })) };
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
  const isAtBoth = ({ owner, wanted }: Row): boolean => {
    return ["a", "b"].includes(owner) && wanted.some((id) => ["a", "b"].includes(id));
  };

  test.each([
    [1, ["a", "b", "c"]],
    [2, ["a", "b", "c", "d"]],
  ])("aren't each other's replicas if there are enough others: %i replicas among %s", (backups, ids) => {
    const of = members(...ids);
    const whole = plan(emptyTable(24), of, { backups })!;
    expect(whole.rows.some(isAtBoth)).toBe(true);
    const cut = plan(whole, of, { backups, separated })!;
    expect(cut.rows.filter(isAtBoth)).toEqual([]);
    expect(cut.rows.every(({ wanted }) => wanted.length === backups)).toBe(true);
    expect(cut.rows.map(({ owner, incoming }) => [owner, incoming])).toEqual(
      whole.rows.map(({ owner }) => [owner, ""]),
    );
    expect(plan(cut, of, { backups, separated })).toBeUndefined();
    // As even as before once they reach each other.
    const healed = plan(cut, of, { backups }) ?? cut;
    const copies = ids.map((id) => healed.rows.filter(({ wanted }) => wanted.includes(id)).length);
    expect(Math.max(...copies) - Math.min(...copies)).toBeLessThanOrEqual(1);
  });

  test("are each other's replicas if there are too few others, but reachable members come first", () => {
    const of = members("a", "b", "c");
    const { rows } = plan(emptyTable(6), of, { backups: 2, separated })!;
    for (const { wanted } of rows) expect(wanted).toHaveLength(2);
    const four = members("a", "b", "c", "d");
    const alone = new Map([...separated, ["a", new Set(["b", "c"])], ["c", new Set(["a"])]]);
    for (const { owner, wanted } of plan(emptyTable(24), four, { backups: 2, separated: alone })!.rows) {
      if (owner === "a") expect(wanted).toContain("d");
    }
  });
});
