import { keyFor } from "../../src/ring/partition-map/map-bases.ts";
import { parseTable, sameName } from "../../src/ring/partition-map/map-wire.ts";
import type { Table } from "../../src/ring/partition-map/partition-map.ts";

/**
 * Decodes a stored partition map, using `get` to read its base from another key. Throws if the value is
 * invalid or the base is missing.
 */
export function publishedTable(value: Uint8Array, get: (key: string) => Uint8Array | undefined): Table {
  const { base, read } = parseTable(value);
  if (base === undefined) return read();
  const kept = get(keyFor(base));
  const table = kept && parseTable(kept).read();
  if (table === undefined || !sameName(table, base)) throw new BaseMissing(`table ${base.epoch} isn't there`);
  return read(table);
}

export class BaseMissing extends Error {}
