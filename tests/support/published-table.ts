import { keyFor } from "../../src/ring/partition-map/map-bases.ts";
import { parseTable, sameName } from "../../src/ring/partition-map/map-wire.ts";
import type { Table } from "../../src/ring/partition-map/partition-map.ts";

/** The table that the store has; `get`: what it has under another key. Throws if it isn't a table, and if its base isn't there. */
export function publishedTable(value: Uint8Array, get: (key: string) => Uint8Array | undefined): Table {
  const { base, read } = parseTable(value);
  if (base === undefined) return read();
  const kept = get(keyFor(base));
  const table = kept && parseTable(kept).read();
  if (table === undefined || !sameName(table, base)) throw new BaseMissing(`table ${base.epoch} isn't there`);
  return read(table);
}

export class BaseMissing extends Error {}
