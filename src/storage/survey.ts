/** Store statistics that require visiting every entry. */
import { crc32 } from "node:zlib";
import type { Access } from "./access.ts";
import type { Entries } from "./entries.ts";
import { Flag } from "./extension.ts";
import { Verdict } from "./invalidations.ts";
import { cursorEnd } from "./key-index.ts";
import { expiresAtMsAt } from "./record.ts";

const entriesAtOnce = 256;

function* refsOf({ index }: Entries): Generator<number, void> {
  for (let cursor = 0; cursor < cursorEnd;) {
    const found = { hash: [], ref: [] as number[] };
    cursor = index.range(cursor, entriesAtOnce, found);
    yield* found.ref;
  }
}

/** Counts the database's entries, excluding fragments and entries removed by an invalidation. */
export function countOf(entries: Entries, access: Access, database: number): number {
  let count = 0;
  for (const ref of refsOf(entries)) {
    if (entries.databaseAt(ref) !== database) continue;
    if (access.verdict(ref) !== Verdict.over && (access.flagsOf(ref) & Flag.fragment) === 0) count++;
  }
  return count;
}

/** See `PartitionStore.digest`. */
export function digestOf(entries: Entries, access: Access): number {
  const { segments, invalidations } = entries;
  let sum = invalidations.digest();
  for (const ref of refsOf(entries)) {
    const value = segments.valueOf(ref);
    const expiresAtMs = expiresAtMsAt(segments.bytesOf(ref), segments.placeOf(ref));
    const about = `:${expiresAtMs}:${value.length}:${access.flagsOf(ref) || ""}`;
    sum = (sum + crc32(value, crc32(about, crc32(segments.keyOf(ref))))) >>> 0;
  }
  return sum;
}
