/** Looks at an entry without counting a hit, protecting it from eviction or extending its idle timeout. */
import { Flag, Type } from "../../../storage/extension.ts";
import { spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import type { Entry } from "../../keyspace/entry.ts";
import { ttlMsAt } from "../../keyspace/expiry.ts";
import { headUnder } from "../../keyspace/fragments.ts";
import { noBytes } from "../../keyspace/limits.ts";
import type { Failure } from "../../results/result.ts";
import { describeTuple } from "../../results/tuples.ts";
import type { Execute } from "./strings.ts";

/** Bits, so that a request can select several; the numbers are on the wire. Ordinary reads find only fresh entries. */
export const State = { fresh: 1, stale: 2, negative: 4 } as const;

export function stateOf({ flags, isStale }: Entry): number {
  if ((flags & Flag.nothing) !== 0) return State.negative;
  return isStale ? State.stale : State.fresh;
}

const damaged: Failure = { failure: "The value is damaged: it cannot be decompressed." };

/** Returns null if the entry is missing, or in none of the selected states. */
export const describe: Execute<"describe"> = (keyspace, { keys, numbers }) => {
  const valueBytes = numbers[At.describe.valueBytes]!;
  const states = numbers[At.describe.states];
  const entry = keyspace.peekAny(keys[0]!);
  if (entry === undefined || (stateOf(entry) & (states ?? State.fresh)) === 0) return null;
  const { plainBytes, tags } = entry.extension;
  const start = startOf(entry, entry.type === Type.string ? valueBytes : 0);
  if (start === undefined) return damaged;
  return describeTuple.encode({
    type: entry.type,
    sizeBytes: headUnder(keyspace.store, keys[0]!)?.sizeBytes ?? (plainBytes || entry.storedBytes),
    ttlMs: ttlMsAt(entry.isStale ? entry.endsAtMs : entry.expiresAtMs, keyspace.nowMs),
    tags: tags.map((tag) => spanOf(tag)),
    start: spanOf(start),
    state: states === undefined ? undefined : stateOf(entry),
  });
};

/** Undefined if decompression fails. */
function startOf(entry: Entry, sizeBytes: number): Buffer | undefined {
  try {
    return sizeBytes > 0 ? entry.value.subarray(0, sizeBytes) : noBytes;
  } catch {
    return undefined;
  }
}
