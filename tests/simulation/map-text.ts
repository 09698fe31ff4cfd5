/** Formats partition maps for the trace. */
import type { Assignment, PartitionMap } from "../../src/ring/partition-map/partition-map.ts";

/** Lists the members and the assignments that changed. */
export function describeMap(
  { epoch, members, assignments }: PartitionMap,
  before: PartitionMap | undefined,
): string {
  const states = members.map(
    ({ id, dead, leaving }) => `${id}${leaving ? " leaving" : ""}${dead && ` ${dead}`}`,
  );
  const changed = assignments.flatMap((assignment, partition) => {
    const text = describeAssignment(assignment);
    return before !== undefined && text === describeAssignment(before.assignments[partition]!)
      ? []
      : [`${partition}: ${text}`];
  });
  return [`epoch ${epoch}, members ${states.join(", ")}`, ...changed].join("; ");
}

function describeAssignment({
  owner,
  replicas,
  incoming,
  wanted,
  came,
  ownershipEpoch,
  wait,
}: Assignment): string {
  const to = incoming === "" ? "" : ` to ${incoming}`;
  return `${owner || "-"}+${replicas}${to} wants ${wanted} (${came} ${ownershipEpoch}${wait ? ", waits" : ""})`;
}
