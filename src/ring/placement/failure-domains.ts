/** Groups members that fail together: by zone, or by machine if no member names a zone. */
import { aboutOf, type Member } from "../partition-map/partition-map.ts";

export function hasNamedZones(members: readonly Member[]): boolean {
  return members.some((member) => member.zone !== "");
}

/** Per member, the number of its domain, below twice the number of members. One without a zone is alone in its domain. */
export function domainsOf(members: readonly Member[]): Int32Array {
  const byZone = hasNamedZones(members);
  const numbers = new Map<string, number>();
  return Int32Array.from(members, (member, i) => {
    const name = byZone ? member.zone : (aboutOf(member).machine ?? member.host);
    if (name === "") return members.length + i;
    if (!numbers.has(name)) numbers.set(name, numbers.size);
    return numbers.get(name)!;
  });
}
