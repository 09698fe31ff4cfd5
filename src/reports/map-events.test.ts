import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  type Assignment,
  emptyMap,
  type Member,
  type PartitionMap,
} from "../ring/partition-map/partition-map.ts";
import { countUnderReplicated, mapEvents, redundancyEvents } from "./map-events.ts";
import { mapChange, mapReport } from "./map-report.ts";
import type { MapReport } from "./report.ts";

const member = (id: string, more: Partial<Member> = {}): Member => ({
  ...{ id, incarnation: `${id}1`, host: "h", port: 1, http: `${id}:80`, zone: "" },
  ...{ leaving: false, dead: "" as const, ...more },
});

const assignment = (
  owner: string,
  replicas: string[],
  ownershipEpoch: number,
  more: Partial<Assignment> = {},
): Assignment => ({
  ...{
    owner,
    replicas,
    ownershipEpoch,
    term: ownershipEpoch,
    came: "handover",
    wait: false,
    incoming: "",
    wanted: replicas,
  },
  ...more,
});

const map = (epoch: number, members: Member[], assignments: Assignment[]): PartitionMap => ({
  ...{ epoch, members, assignments, writer: "" },
});

test("the incremental count of under-replicated partitions equals a full recount", async () => {
  const ids = ["a", "b", "c"];
  const someAssignment = fc
    .tuple(fc.constantFrom(...ids), fc.subarray(ids), fc.subarray(ids))
    .map(([owner, replicas, wanted]) => assignment(owner, replicas, 1, { wanted }));
  const change = fc.record({
    assignments: fc.dictionary(fc.constantFrom<string>("0", "1", "2", "3"), someAssignment),
    dead: fc.option(fc.subarray(ids)),
  });
  await fc.assert(
    fc.property(fc.array(change), (changes) => {
      let known = map(0, [], []);
      let few = 0;
      for (const { assignments, dead } of [{ assignments: {}, dead: [] }, ...changes]) {
        const members =
          dead === null
            ? known.members
            : ids.map((id) => member(id, { dead: dead.includes(id) ? "gone" : "" }));
        const next = [0, 1, 2, 3].map(
          (at) => assignments[String(at)] ?? known.assignments[at] ?? assignment("a", [], 1),
        );
        const then = map(known.epoch + 1, [...members], next);
        few = countUnderReplicated(then, known, few);
        expect(few).toBe(countUnderReplicated(then, emptyMap(4), 0));
        known = then;
      }
    }),
  );
});

describe("events derived from a partition map", () => {
  const [a, b, c] = [member("a"), member("b"), member("c")];

  test("report members that joined, are leaving, left or died", () => {
    const assignments = [assignment("a", [], 1)];
    const before = map(1, [a, b, c], assignments);
    const joined = map(2, [a, b, c, member("d")], assignments);
    expect(mapEvents(joined, before)).toEqual([{ kind: "joined", node: "d" }]);
    const leaving = map(2, [a, member("b", { leaving: true }), member("c", { dead: "silent" })], assignments);
    expect(mapEvents(leaving, before)).toEqual([
      { kind: "leaving", node: "b" },
      { kind: "died", node: "c", reason: "silent" },
    ]);
    // The death of c was already reported, and b had announced that it was leaving.
    expect(mapEvents(map(3, [a], assignments), leaving)).toEqual([{ kind: "left", node: "b" }]);
    // c disappears without notice and rejoins immediately.
    expect(mapEvents(map(2, [a, b, member("c", { incarnation: "c2" })], assignments), before)).toEqual([
      { kind: "died", node: "c", reason: "gone" },
      { kind: "joined", node: "c" },
    ]);
  });

  test("report the old and new owners of partitions, and how they moved", () => {
    const members = [a, b, c];
    const before = map(5, members, [
      assignment("a", [], 1),
      assignment("a", [], 1),
      assignment("b", [], 1),
      assignment("b", [], 1),
    ]);
    const after = map(6, members, [
      assignment("c", [], 6),
      assignment("c", [], 6),
      assignment("c", [], 6, { came: "promotion" }),
      assignment("a", [], 6, { came: "empty" }),
    ]);
    expect(mapEvents(after, before)).toEqual([
      { kind: "handed-over", node: "c", from: "a", partitions: 2 },
      { kind: "promoted", node: "c", from: "b", partitions: 1 },
      { kind: "lost", node: "a", from: "b", partitions: 1 },
    ]);
    const first = map(1, [a], [assignment("a", [], 1, { came: "empty" })]);
    expect(mapEvents(first, emptyMap(1))).toEqual([
      { kind: "joined", node: "a" },
      { kind: "assigned", node: "a", partitions: 1 },
    ]);
  });

  test("name the source of a handover, even if the map with its promotion was skipped", () => {
    const before = map(5, [a, b, c], [assignment("a", ["b"], 1)]);
    expect(mapEvents(map(8, [b, c], [assignment("c", ["b"], 8)]), before)).toEqual([
      { kind: "died", node: "a", reason: "gone" },
      { kind: "handed-over", node: "c", from: "b", partitions: 1 },
    ]);
  });

  test("report when replication becomes degraded and when it is restored", () => {
    expect([
      redundancyEvents(3, 0),
      redundancyEvents(2, 3),
      redundancyEvents(0, 2),
      redundancyEvents(0, 0),
    ]).toEqual([[{ kind: "degraded", node: "", partitions: 3 }], [], [{ kind: "restored", node: "" }], []]);
  });
});

test("applying a change to a map report yields the newer map's report, even if member indexes shift", () => {
  const [a, b, c, d] = [member("a"), member("b"), member("c"), member("d")];
  const before = map(
    7,
    [a, b, c],
    [assignment("a", ["b"], 1), assignment("b", ["c"], 2), assignment("c", ["b"], 3, { incoming: "b" })],
  );
  const after = map(
    8,
    [b, c, d],
    [
      assignment("b", ["c"], 8, { wanted: ["d"] }),
      assignment("b", ["c"], 2),
      assignment("c", ["b"], 3, { incoming: "d" }),
    ],
  );
  const change = mapChange(after, before, "b");
  expect(change).toMatchObject({ epoch: 8, previous: 7 });
  expect(change.rows.map(([partition]) => partition)).toEqual([0, 2]);
  expect(named(mapReport(after, "b"), mapReport(before, "a"), change)).toEqual(named(mapReport(after, "b")));
});

/** The report with member IDs instead of indexes, as a watcher stores it. */
function named(report: MapReport, from?: MapReport, change?: ReturnType<typeof mapChange>): unknown[] {
  const start = from ?? report;
  const idIn =
    (members: MapReport["members"]) =>
    (place: number): string =>
      members[place]?.id ?? "";
  const before = idIn(start.members);
  const assignments = start.owners.map((owner, p) => [
    before(owner),
    start.backups[p]!.map(before),
    start.terms[p],
    before(start.incoming[p] ?? -1),
    (start.wanted[p] ?? start.backups[p]!).map(before),
  ]);
  const now = idIn(change?.members ?? []);
  for (const [p, owner, replicas, term, incoming, wanted] of change?.rows ?? [])
    assignments[p] = [now(owner), replicas.map(now), term, now(incoming), wanted.map(now)];
  return assignments;
}
