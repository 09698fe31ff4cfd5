import type { Table } from "../../src/ring/partition-map/partition-map.ts";

/** Whether `a` and `b` say the same, apart from epoch and writer. */
export function sameContent(a: Table, b: Table): boolean {
  return JSON.stringify([a.members, a.rows]) === JSON.stringify([b.members, b.rows]);
}
