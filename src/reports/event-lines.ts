/** Logs the cluster events that concern this node and are not logged elsewhere. */
import { counted } from "../base/counted.ts";
import type { Log } from "../telemetry/log.ts";
import type { NewEvent } from "./map-events.ts";

/** `isCoordinator` is true on the coordinator, which also logs the cluster-wide events. */
export function logClusterEvents(
  log: Log,
  self: string,
  isCoordinator: boolean,
  newEvents: readonly NewEvent[],
): void {
  for (const { kind, node, from = "", partitions = 0 } of newEvents) {
    const isOwn = node === self;
    if (kind === "handed-over" && (isOwn || from === self)) {
      const message = `${counted(partitions, "partition")} moved from ${from} to ${node}`;
      log.info({ event: "partitions-handed-over", partitions, from, to: node }, message);
    } else if (kind === "promoted" && isOwn) {
      const message = `${counted(partitions, "partition")} taken over from ${from}, which died`;
      log.warn({ event: "partitions-promoted", partitions, from }, message);
    } else if (kind === "recovered" && isOwn) {
      log.info(
        { event: "partitions-recovered", partitions },
        `${counted(partitions, "partition")} restored from disk`,
      );
    } else if (kind === "degraded" && isCoordinator) {
      log.info(
        { event: "copies-missing", partitions },
        `${counted(partitions, "partition")} with too few replicas`,
      );
    } else if (kind === "restored" && isCoordinator) {
      log.info({ event: "copies-complete" }, "all partitions are fully replicated again");
    } else if (kind === "evicting" && isOwn) {
      log.info({ event: "evicting" }, "memory limit reached: evicting entries");
    } else if (kind === "evicting-ended" && isOwn) {
      log.info({ event: "evicting-ended" }, "no entry has been evicted for 10 s");
    }
  }
}
