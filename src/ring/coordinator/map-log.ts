/** The coordinator's log lines for a map that it has published. */
import { counted } from "../../base/counted.ts";
import type { Log } from "../../telemetry/log.ts";
import { hasDisk } from "../partition-map/disks.ts";
import type { PartitionMap } from "../partition-map/partition-map.ts";

export function logMap(log: Log, after: PartitionMap, before: PartitionMap): void {
  const moves = after.assignments.filter((assignment) => assignment.incoming !== "").length;
  const members = after.members.filter((member) => member.dead === "").length;
  log.info(
    {
      event: "table-published",
      epoch: after.epoch,
      members,
      before: before.members.filter((member) => member.dead === "").length,
      moves,
    },
    `partition map ${after.epoch}: ${counted(members, "member")}, ${counted(moves, "partition")} to move`,
  );
  const [now, was] = [countWaitingPartitions(after), countWaitingPartitions(before)];
  if (now.disks > 0 && now.disks !== was.disks) {
    const nodes = after.members.filter((member) => member.dead !== "" && hasDisk(member)).map(({ id }) => id);
    const message = `${counted(now.disks, "partition is", "partitions are")} waiting for the disks of stopped nodes: start ${nodes.join(", ")}`;
    log.warn({ event: "partitions-awaited", partitions: now.disks, nodes }, message);
  }
  if (now.silent === 0 || now.silent === was.silent) return;
  const silent = after.members.filter((member) => member.dead === "silent").map((member) => member.id);
  const message =
    `${counted(now.silent, "partition is", "partitions are")} unavailable: the last holders are unresponsive and may only be paused or disconnected; ` +
    `if ${silent.join(", ")} failed permanently, run \`ringcache recover --accept-loss\``;
  log.error({ event: "partitions-orphaned", partitions: now.silent, silent }, message);
}

/**
 * Counts the partitions whose dead owner has no successor yet, because a disk may have their data (`disks`)
 * or the owner may still be serving (`silent`).
 */
function countWaitingPartitions({ members, assignments }: PartitionMap): { disks: number; silent: number } {
  const waiting = { disks: 0, silent: 0 };
  const dead = new Map(
    members.flatMap((member) => (member.dead === "" ? [] : [[member.id, hasDisk(member)]])),
  );
  for (const { owner, replicas } of assignments) {
    if (!dead.has(owner)) continue;
    if ([owner, ...replicas].some((id) => dead.get(id) === true)) waiting.disks++;
    else waiting.silent++;
  }
  return waiting;
}
