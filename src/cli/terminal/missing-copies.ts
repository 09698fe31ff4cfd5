/** Replicas that `under_replicated_partitions` doesn't count, because the cluster has no place for them. */
import { counted } from "../../base/counted.ts";
import type { StatusReport } from "../../reports/report.ts";

/** The number of partitions that have fewer copies than --backups asks for. */
export function shortOfCopies({ copies, backups }: StatusReport): number {
  return Object.entries(copies).reduce(
    (sum, [held, count]) => sum + (Number(held) <= backups ? count : 0),
    0,
  );
}

/** A clause about those partitions. Empty if there are none. */
export function missingCopies(report: StatusReport): string {
  const partitions = shortOfCopies(report);
  if (partitions === 0) return "";
  return `${counted(partitions, "partition has", "partitions have")} fewer than ${report.backups + 1} copies`;
}
