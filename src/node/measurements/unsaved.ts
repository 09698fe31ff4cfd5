/** Reads the unsaved entries of the partitions that a node owns. */
import { mergeUnsaved, type UnsavedReport } from "../../reports/unsaved-report.ts";
import type { UnsavedList } from "../../storage/backed/unsaved-index.ts";
import { backedKeyOf } from "../../storage/databases.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partitions } from "../partition/partitions.ts";

const keyCharsMax = 200;

export function unsavedOf(partitions: Partitions, wallMs: number): UnsavedReport[] {
  const reports: UnsavedReport[] = [];
  for (const owned of partitions.all()) {
    for (const [name, list] of owned.data.store.unsaved.lists)
      reports.push(reportOf(owned, name, list, wallMs));
  }
  return mergeUnsaved(reports);
}

function reportOf(
  { partition, data }: OwnedPartition,
  name: string,
  list: UnsavedList,
  wallMs: number,
): UnsavedReport {
  const ageSeconds = Math.max(Math.round(wallMs + data.clockOffsetMs - list.oldestMs), 0) / 1_000;
  const [key, error] = [...list.errors].at(-1) ?? [];
  return {
    name: Buffer.from(name, "latin1").toString(),
    unsaved_entries: list.listings.size,
    unsaved_bytes: list.sizeBytes,
    failing_entries: list.errors.size,
    oldest_unsaved_seconds: ageSeconds,
    ...(error && {
      last_error: {
        key: backedKeyOf(Buffer.from(key!, "latin1")).toString().slice(0, keyCharsMax),
        message: error.message,
        at_ms: error.atMs - data.clockOffsetMs,
      },
    }),
    partitions: [[partition, ageSeconds]],
  };
}
