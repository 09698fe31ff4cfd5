/** Steers the plan around members whose `onOwn` has never succeeded; see `ring/ownership/load-trials.ts`. Likewise for those that lack `handlers`. */
import { aboutOf, type Member } from "../partition-map/partition-map.ts";
import { type Layout, noMember } from "./balance.ts";

export function failsToLoad(member: Member): boolean {
  return Array.isArray(aboutOf(member).loadsOnly);
}

/** If `needed` other members are staying, the failing ones count as leaving. So nothing moves if all members fail. */
export function avoidingFailing(members: readonly Member[], needed: number): readonly Member[] {
  const hasHandlers = members.some(
    (member) => !member.leaving && !failsToLoad(member) && aboutOf(member).hasHandlers,
  );
  // A script that joins only to make calls would fail those to its own keys.
  const fails = (member: Member): boolean =>
    failsToLoad(member) || (hasHandlers && aboutOf(member).hasHandlers === false);
  if (members.filter((member) => !member.leaving && !fails(member)).length < needed) return members;
  return members.map((member) => (fails(member) ? { ...member, leaving: true } : member));
}

/** Gives each failing member the partition that it wants to try. `living` are the layout's members as they announce themselves. */
export function assignTrials({ owner, target }: Layout, living: readonly Member[]): void {
  living.forEach((member, i) => {
    if (member.leaving || !failsToLoad(member)) return;
    const [partition = -1] = aboutOf(member).loadsOnly!;
    if ((owner[partition] ?? noMember) !== noMember) target[partition] = i;
  });
}
