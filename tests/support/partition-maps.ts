import type { Table } from "../../src/ring/partition-map/partition-map.ts";

/** Whether two maps are equal apart from their epoch and writer. */
export function sameContent(a: Table, b: Table): boolean {
  return JSON.stringify([a.members, a.rows]) === JSON.stringify([b.members, b.rows]);
}
