/** Replicas that `under_replicated_partitions` doesn't count, because the cluster has no place for them. */
import type { StatusReport } from "../../cache/reports/report.ts";

/** A clause about the partitions that have fewer copies than --backups asks for. Empty if there are none. */
export function missingCopies({ copies, backups }: StatusReport): string {
  const short = Object.entries(copies).filter(([count]) => Number(count) <= backups);
  if (short.length === 0) return "";
  const partitions = short.reduce((sum, [, count]) => sum + count, 0);
  const subject = partitions === 1 ? "1 partition has" : `${partitions} partitions have`;
  return `${subject} fewer than ${backups + 1} copies`;
}

/** Whether these members offer every owner among them `backups` replicas, none of which may be in its zone. */
export function canHoldReplicas(members: readonly { readonly zone: string }[], backups: number): boolean {
  const placesFor = (zone: string): number =>
    zone === "" ? members.length - 1 : members.filter((other) => other.zone !== zone).length;
  return members.every(({ zone }) => placesFor(zone) >= backups);
}
