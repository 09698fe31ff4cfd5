import { keyFor } from "../../../src/ring/partition-map/map-bases.ts";
import { parseMap, sameName } from "../../../src/ring/partition-map/map-wire.ts";
import type { PartitionMap } from "../../../src/ring/partition-map/partition-map.ts";

/**
 * Decodes a stored partition map, using `get` to read its base from another key. Throws if the value is
 * invalid or the base is missing.
 */
export function publishedMap(value: Uint8Array, get: (key: string) => Uint8Array | undefined): PartitionMap {
  const { base, read } = parseMap(value);
  if (base === undefined) return read();
  const kept = get(keyFor(base));
  const map = kept && parseMap(kept).read();
  if (map === undefined || !sameName(map, base))
    throw new BaseMissing(`partition map ${base.epoch} is missing`);
  return read(map);
}

export class BaseMissing extends Error {}
