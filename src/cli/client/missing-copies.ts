/** Replicas that `under_replicated_partitions` doesn't count, because the cluster has no place for them. */
import type { StatusReport } from "../../reports/report.ts";

/** A clause about the partitions that have fewer copies than --backups asks for. Empty if there are none. */
export function missingCopies({ copies, backups }: StatusReport): string {
  const short = Object.entries(copies).filter(([count]) => Number(count) <= backups);
  if (short.length === 0) return "";
  const partitions = short.reduce((sum, [, count]) => sum + count, 0);
  const subject = partitions === 1 ? "1 partition has" : `${partitions} partitions have`;
  return `${subject} fewer than ${backups + 1} copies`;
}
