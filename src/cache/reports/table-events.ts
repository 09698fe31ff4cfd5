/** Pure functions that derive events for operators from the difference between two partition maps. */
import {
  changedPartitions,
  type Member,
  membersDiffer,
  type Row,
  type Table,
} from "../../ring/partition-map/partition-map.ts";
import type { ClusterEvent } from "./report.ts";

/** An event before it is numbered. */
export type Happening = Omit<ClusterEvent, "id" | "at_ms">;

export function tableEvents(table: Table, previous: Table): Happening[] {
  return [...memberEvents(table, previous), ...partitionEvents(table, previous)];
}

/**
 * Counts the under-replicated partitions. `before` is the count for the map `previous`. Every node calls this
 * for every map, so it examines only the changed partitions when possible.
 */
export function countFew(table: Table, previous: Table, before: number): number {
  const living = new Set<string>();
  for (const { id, dead } of table.members) if (dead === "") living.add(id);
  const isFew = ({ owner, backups, wanted }: Row): boolean => {
    let copies = living.has(owner) ? 1 : 0;
    for (const id of backups) if (living.has(id)) copies++;
    return copies < 1 + wanted.length;
  };
  const count = (rows: readonly Row[]): number => rows.reduce((few, row) => few + (isFew(row) ? 1 : 0), 0);
  if (membersDiffer(table, previous)) return count(table.rows);
  const changed = changedPartitions(table, previous);
  const rowsIn = ({ rows }: Table): Row[] => changed.map((partition) => rows[partition]!);
  return before + count(rowsIn(table)) - count(rowsIn(previous));
}

/**
 * Derives `degraded` and `restored` events from the number of under-replicated partitions in the new and the
 * previous map.
 */
export function strengthEvents(few: number, fewBefore: number): Happening[] {
  if (few > 0 && fewBefore === 0) return [{ kind: "degraded", node: "", partitions: few }];
  return few === 0 && fewBefore > 0 ? [{ kind: "restored", node: "" }] : [];
}

function memberEvents(table: Table, previous: Table): Happening[] {
  if (!membersDiffer(table, previous)) return [];
  const before = new Map(previous.members.map((member) => [member.incarnation, member]));
  const now = new Set(table.members.map(({ incarnation }) => incarnation));
  const events = previous.members.flatMap((was) => (now.has(was.incarnation) ? [] : departure(was)));
  for (const member of table.members) {
    const was = before.get(member.incarnation);
    if (was === undefined) events.push({ kind: "joined", node: member.id });
    else if (member.leaving && !was.leaving) events.push({ kind: "leaving", node: member.id });
    if (member.dead !== "" && (was === undefined || was.dead === ""))
      events.push({ kind: "died", node: member.id, reason: member.dead });
  }
  return events;
}

/** Returns no event if the member was already dead, because that has been reported. */
function departure({ id, dead, leaving }: Member): Happening[] {
  if (dead !== "") return [];
  return [leaving ? { kind: "left", node: id } : { kind: "died", node: id, reason: "gone" }];
}

function partitionEvents(table: Table, previous: Table): Happening[] {
  const moves = new Map<string, Happening & { partitions: number }>();
  const before = new Map(previous.members.map(({ id, incarnation }) => [id, incarnation]));
  // A member that is new in the map can have a partition's data only from its disk.
  const newcomers = new Set(
    table.members.flatMap(({ id, incarnation }) => (before.get(id) === incarnation ? [] : id)),
  );
  for (const partition of changedPartitions(table, previous)) {
    const row = table.rows[partition]!;
    const was = previous.rows[partition];
    if (was === undefined || row.since === was.since || row.owner === "") continue;
    // An empty start is a loss only if there was an earlier owner, since the first owner also starts empty.
    const isRecovered = row.came === "promotion" && newcomers.has(row.owner);
    const kind = isRecovered
      ? "recovered"
      : row.came === "empty" && was.owner !== ""
        ? "lost"
        : kinds[row.came];
    const key = `${kind} ${was.owner} ${row.owner}`;
    const move = moves.get(key);
    if (move !== undefined) move.partitions++;
    else
      moves.set(key, { kind, node: row.owner, partitions: 1, ...(was.owner !== "" && { from: was.owner }) });
  }
  return [...moves.values()];
}

const kinds = { empty: "assigned", handover: "handed-over", promotion: "promoted" } as const;
