import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { emptyTable, type Member, type Row, type Table } from "../../ring/partition-map/partition-map.ts";
import type { TableReport } from "./report.ts";
import { countFew, strengthEvents, tableEvents } from "./table-events.ts";
import { tableChange, tableReport } from "./table-report.ts";

const member = (id: string, more: Partial<Member> = {}): Member => ({
  ...{ id, incarnation: `${id}1`, host: "h", port: 1, http: `${id}:80`, zone: "" },
  ...{ leaving: false, dead: "" as const, ...more },
});

const row = (owner: string, backups: string[], since: number, more: Partial<Row> = {}): Row => ({
  ...{ owner, backups, since, term: since, came: "handover", wait: false, incoming: "", wanted: backups },
  ...more,
});

const table = (epoch: number, members: Member[], rows: Row[]): Table => ({
  ...{ epoch, members, rows, writer: "" },
});

test("the incremental count of under-replicated partitions equals a full recount", () => {
  const ids = ["a", "b", "c"];
  const someRow = fc
    .tuple(fc.constantFrom(...ids), fc.subarray(ids), fc.subarray(ids))
    .map(([owner, backups, wanted]) => row(owner, backups, 1, { wanted }));
  const change = fc.record({
    rows: fc.dictionary(fc.constantFrom("0", "1", "2", "3"), someRow),
    dead: fc.option(fc.subarray(ids)),
  });
  fc.assert(
    fc.property(fc.array(change), (changes) => {
      let known = table(0, [], []);
      let few = 0;
      for (const { rows, dead } of [{ rows: {}, dead: [] }, ...changes]) {
        const members =
          dead === null
            ? known.members
            : ids.map((id) => member(id, { dead: dead.includes(id) ? "gone" : "" }));
        const next = [0, 1, 2, 3].map((at) => rows[String(at)] ?? known.rows[at] ?? row("a", [], 1));
        const then = table(known.epoch + 1, [...members], next);
        few = countFew(then, known, few);
        expect(few).toBe(countFew(then, emptyTable(4), 0));
        known = then;
      }
    }),
  );
});

describe("events derived from a partition map", () => {
  const [a, b, c] = [member("a"), member("b"), member("c")];

  test("report members that joined, are leaving, left or died", () => {
    const rows = [row("a", [], 1)];
    const before = table(1, [a, b, c], rows);
    const joined = table(2, [a, b, c, member("d")], rows);
    expect(tableEvents(joined, before)).toEqual([{ kind: "joined", node: "d" }]);
    const leaving = table(2, [a, member("b", { leaving: true }), member("c", { dead: "silent" })], rows);
    expect(tableEvents(leaving, before)).toEqual([
      { kind: "leaving", node: "b" },
      { kind: "died", node: "c", reason: "silent" },
    ]);
    // The death of c was already reported, and b had announced that it was leaving.
    expect(tableEvents(table(3, [a], rows), leaving)).toEqual([{ kind: "left", node: "b" }]);
    // c disappears without notice and rejoins immediately.
    expect(tableEvents(table(2, [a, b, member("c", { incarnation: "c2" })], rows), before)).toEqual([
      { kind: "died", node: "c", reason: "gone" },
      { kind: "joined", node: "c" },
    ]);
  });

  test("report the old and new owners of partitions, and how they moved", () => {
    const members = [a, b, c];
    const before = table(5, members, [row("a", [], 1), row("a", [], 1), row("b", [], 1), row("b", [], 1)]);
    const after = table(6, members, [
      row("c", [], 6),
      row("c", [], 6),
      row("c", [], 6, { came: "promotion" }),
      row("a", [], 6, { came: "empty" }),
    ]);
    expect(tableEvents(after, before)).toEqual([
      { kind: "handed-over", node: "c", from: "a", partitions: 2 },
      { kind: "promoted", node: "c", from: "b", partitions: 1 },
      { kind: "lost", node: "a", from: "b", partitions: 1 },
    ]);
    const first = table(1, [a], [row("a", [], 1, { came: "empty" })]);
    expect(tableEvents(first, emptyTable(1))).toEqual([
      { kind: "joined", node: "a" },
      { kind: "assigned", node: "a", partitions: 1 },
    ]);
  });

  test("report when replication becomes degraded and when it is restored", () => {
    expect([strengthEvents(3, 0), strengthEvents(2, 3), strengthEvents(0, 2), strengthEvents(0, 0)]).toEqual([
      [{ kind: "degraded", node: "", partitions: 3 }],
      [],
      [{ kind: "restored", node: "" }],
      [],
    ]);
  });
});

test("applying a change to a map report yields the newer map's report, even if member indexes shift", () => {
  const [a, b, c, d] = [member("a"), member("b"), member("c"), member("d")];
  const before = table(
    7,
    [a, b, c],
    [row("a", ["b"], 1), row("b", ["c"], 2), row("c", ["b"], 3, { incoming: "b" })],
  );
  const after = table(
    8,
    [b, c, d],
    [row("b", ["c"], 8, { wanted: ["d"] }), row("b", ["c"], 2), row("c", ["b"], 3, { incoming: "d" })],
  );
  const change = tableChange(after, before, "b");
  expect(change).toMatchObject({ epoch: 8, previous: 7 });
  expect(change.rows.map(([partition]) => partition)).toEqual([0, 2]);
  expect(named(tableReport(after, "b"), tableReport(before, "a"), change)).toEqual(
    named(tableReport(after, "b")),
  );
});

/** The report with member IDs instead of indexes, as a watcher stores it. */
function named(report: TableReport, from?: TableReport, change?: ReturnType<typeof tableChange>): unknown[] {
  const start = from ?? report;
  const idIn =
    (members: TableReport["members"]) =>
    (place: number): string =>
      members[place]?.id ?? "";
  const before = idIn(start.members);
  const rows = start.owners.map((owner, p) => [
    before(owner),
    start.backups[p]!.map(before),
    start.terms[p],
    before(start.incoming[p] ?? -1),
    (start.wanted[p] ?? start.backups[p]!).map(before),
  ]);
  const now = idIn(change?.members ?? []);
  for (const [p, owner, backups, term, incoming, wanted] of change?.rows ?? [])
    rows[p] = [now(owner), backups.map(now), term, now(incoming), wanted.map(now)];
  return rows;
}
