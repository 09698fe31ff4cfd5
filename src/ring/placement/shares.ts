/**
 * Shares of partitions in proportion to the members' memory limits. A cache is full when its fullest member is, so the
 * shares minimize the highest ratio of partitions to memory. That is the D'Hondt method, under which a new member never
 * increases another's share (Balinski and Young, "Fair Representation", 1982).
 */
import { aboutOf, type Member } from "../partition-map/partition-map.ts";
import { domainsOf } from "./failure-domains.ts";

/**
 * Per member, its memory limit. Undefined if the staying members get equal shares: their limits are equal, or one
 * announces none, like the members of a plain ring.
 */
export function weightsOf(members: readonly Member[]): Float64Array | undefined {
  const limits = new Set(members.filter(({ leaving }) => !leaving).map(limitOf));
  if (limits.size <= 1 || limits.has(undefined)) return undefined;
  return Float64Array.from(members, (member) => limitOf(member) ?? 1);
}

function limitOf(member: Member): number | undefined {
  const { memory = 0 } = aboutOf(member);
  return Number.isSafeInteger(memory) && memory > 0 ? memory : undefined;
}

/** Between members with the same claim to one more partition, the higher preference wins, and then the older member. */
export type Preference = (member: number, share: number) => number;

/**
 * Per member, how many of `count` partitions it should own. At least one member must stay; leaving members get none.
 */
export function ownerShares(
  members: readonly Member[],
  count: number,
  replicaCount: number,
  preference: Preference,
): Int32Array {
  const weights = weightsOf(members);
  const staying = members.flatMap(({ leaving }, i) => (leaving ? [] : [i]));
  const groups = weights === undefined ? [staying] : groupsOf(members, staying, replicaCount);
  const shares = new Int32Array(members.length);
  groups.forEach((group, at) => {
    const part = Math.floor(count / groups.length) + (at < count % groups.length ? 1 : 0);
    apportion(part, group, (i) => weights?.[i] ?? 1, preference, shares);
  });
  return shares;
}

/**
 * Groups that own equally many partitions. With more copies than failure domains, the owner's domain holds one copy and
 * the others hold the rest. A domain that grew and therefore owned more would push replicas onto the others.
 */
function groupsOf(members: readonly Member[], staying: number[], replicaCount: number): number[][] {
  const domains = domainsOf(members);
  const distinct = [...new Set(staying.map((i) => domains[i]))];
  if (distinct.length > replicaCount) return [staying];
  return distinct.map((domain) => staying.filter((i) => domains[i] === domain));
}

function apportion(
  count: number,
  group: readonly number[],
  weightOf: (member: number) => number,
  preference: Preference,
  shares: Int32Array,
): void {
  const total = group.reduce((sum, i) => sum + weightOf(i), 0);
  let left = count;
  for (const i of group) {
    shares[i] = Math.floor((count * weightOf(i)) / total);
    left -= shares[i]!;
  }
  const nextRatio = (i: number): number => (shares[i]! + 1) / weightOf(i);
  const precedes = (a: number, b: number): boolean =>
    (nextRatio(a) - nextRatio(b) || preference(b, shares[b]!) - preference(a, shares[a]!)) < 0;
  for (; left > 0; left--) shares[group.reduce((best, i) => (precedes(i, best) ? i : best))]!++;
}
