/** Groups members that fail together: by zone, or by machine if there is only one zone, and by process. */
import { hasDisk } from "../partition-map/disks.ts";
import { aboutOf, type Member } from "../partition-map/partition-map.ts";

/**
 * Each member's failure domain, as a number below twice the member count. If only other members name a zone, a member
 * is alone in its domain.
 */
export function domainsOf(members: readonly Member[]): Int32Array {
  const byZone = new Set(members.flatMap(({ zone, leaving }) => (leaving ? [] : zone))).size > 1;
  return numbered(members.map((member) => (byZone ? member.zone : (aboutOf(member).machine ?? member.host))));
}

/** Each member's process, numbered like the domains. Undefined if all or none of the staying members share one. */
export function processesOf(members: readonly Member[]): Int32Array | undefined {
  const processes = numbered(members.map((member) => aboutOf(member).process ?? ""));
  const staying = processes.filter((_, i) => !members[i]!.leaving);
  const { size } = new Set(staying);
  return size > 1 && size < staying.length ? processes : undefined;
}

/**
 * The members in worker threads of a process whose main thread has one too. They shouldn't replicate to each other,
 * because a thread pool terminates them together.
 */
export function workersOf(members: readonly Member[]): Set<Member> {
  const staying = members.filter(({ leaving }) => !leaving);
  const isWorker = (member: Member): boolean => aboutOf(member).isWorker === true;
  const withMain = new Set(staying.filter((one) => !isWorker(one)).map((one) => aboutOf(one).process));
  return new Set(staying.filter((one) => isWorker(one) && withMain.has(aboutOf(one).process)));
}

/** Gives equal names the same number, and each empty name its own. */
function numbered(names: readonly string[]): Int32Array {
  const numbers = new Map<string, number>();
  return Int32Array.from(names, (name, i) => {
    if (name === "") return names.length + i;
    if (!numbers.has(name)) numbers.set(name, numbers.size);
    return numbers.get(name)!;
  });
}

/**
 * The members without disks, if they shouldn't replicate to each other, so that every partition reaches a disk. Empty
 * if that would overload the members with disks, or keep a partition's copies on one of several machines.
 */
export function disklessOf(members: readonly Member[]): Set<Member> {
  const staying = members.filter(({ leaving }) => !leaving);
  const diskless = staying.filter((member) => !hasDisk(member));
  const memoryOf = (nodes: readonly Member[]): number =>
    nodes.reduce((sum, one) => sum + (aboutOf(one).memory ?? 0), 0);
  if (diskless.length < 2 || diskless.length === staying.length || 2 * memoryOf(diskless) > memoryOf(staying))
    return new Set();
  const domains = domainsOf(staying);
  const hasDiskElsewhere = (i: number): boolean =>
    staying.some((one, at) => hasDisk(one) && domains[at] !== domains[i]);
  const isSafe =
    new Set(domains).size === 1 || staying.every((one, i) => hasDisk(one) || hasDiskElsewhere(i));
  return new Set(isSafe ? diskless : []);
}
