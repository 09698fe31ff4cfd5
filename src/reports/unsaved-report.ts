/** The unsaved entries of backed caches: those of a node's partitions, and their sum over the cluster. */
import { counted } from "../base/counted.ts";
import { RingcacheError } from "../base/errors.ts";
import { livingMembers } from "../ring/partition-map/partition-map.ts";
import type { Ring } from "../ring/ring.ts";
import { poll } from "./poll.ts";
import type { BackedCacheStatus } from "./report.ts";

const unsavedMethod = "cache.unsaved";

export interface UnsavedReport extends BackedCacheStatus {
  /** The partitions that have unsaved entries, each with the age of its oldest. */
  readonly partitions: readonly (readonly [partition: number, ageSeconds: number])[];
}

/** Combines the reports with the same name. */
export function mergeUnsaved<T extends BackedCacheStatus & Partial<UnsavedReport>>(all: Iterable<T>): T[] {
  const byName = new Map<string, T>();
  for (const one of all) {
    const sum = byName.get(one.name);
    byName.set(one.name, sum === undefined ? one : sumOf(sum, one));
  }
  return [...byName.values()];
}

function sumOf<T extends BackedCacheStatus & Partial<UnsavedReport>>(a: T, b: T): T {
  return {
    ...((a.last_error?.at_ms ?? 0) > (b.last_error?.at_ms ?? 0) ? a : b),
    unsaved_entries: a.unsaved_entries + b.unsaved_entries,
    unsaved_bytes: a.unsaved_bytes + b.unsaved_bytes,
    failing_entries: a.failing_entries + b.failing_entries,
    oldest_unsaved_seconds: Math.max(a.oldest_unsaved_seconds, b.oldest_unsaved_seconds),
    ...(a.partitions && { partitions: a.partitions.concat(b.partitions ?? []) }),
  };
}

export function backedStatusOf({ partitions: _, ...status }: UnsavedReport): BackedCacheStatus {
  return status;
}

/** It names no key and quotes no error, because users with access to only some keys can read warnings. */
export function unsavedWarnings(node: string, all: readonly BackedCacheStatus[]): string[] {
  return all
    .filter(({ failing_entries }) => failing_entries > 0)
    .map(
      ({ name, unsaved_entries }) =>
        `saves of the backed cache "${name}" are failing, and ${node} has ${counted(unsaved_entries, "unsaved entry", "unsaved entries")} of it`,
    );
}

/** The error of the last node, if it ends with these entries. Like a warning, it names no key. */
export function lossOf(all: readonly BackedCacheStatus[]): RingcacheError | undefined {
  if (all.length === 0) return undefined;
  const lost = all.map(
    ({ name, unsaved_entries }) =>
      `${counted(unsaved_entries, "unsaved entry", "unsaved entries")} of "${name}"`,
  );
  return new RingcacheError("SAVE_FAILED", `the last node is ending, and loses ${lost.join(", ")}`);
}

export function serveUnsaved(ring: Ring, read: () => readonly UnsavedReport[]): void {
  ring.handle(unsavedMethod, read);
}

/** Never rejects, and leaves out the members that don't answer. */
export async function collectUnsaved(ring: Ring): Promise<UnsavedReport[]> {
  const members = livingMembers(ring.map).map(({ id }) => id);
  const { answers } = await poll<UnsavedReport[]>(ring, { method: unsavedMethod }, members);
  return mergeUnsaved([...answers.values()].flat());
}
