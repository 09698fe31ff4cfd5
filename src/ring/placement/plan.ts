/**
 * The planner decides each partition's owner and replicas. It is a pure function from one map to the next,
 * without a clock or randomness, so two coordinators with the same view produce the same plan.
 *
 * The planner never replaces a live owner. It only sets `incoming` and `wanted`, and the owner applies those
 * changes itself (`ring/ownership/reconfigure.ts`). Only a dead owner is replaced directly: by a replica,
 * which has every acknowledged write, or, if none is left, by any member without data.
 */

import { decidePartition, type Verdicts } from "../decisions/partitions.ts";
import { type DiskReport, hasDisk, isStopping } from "../partition-map/disks.ts";
import {
  type Assignment,
  holdersOf,
  type Member,
  type PartitionMap,
  withoutSummary,
} from "../partition-map/partition-map.ts";
import { withStandbys } from "../partition-map/standby.ts";
import { balance, type Layout, noMember } from "./balance.ts";
import { assignTrials, avoidingFailing } from "./failing-members.ts";
import { disklessOf, workersOf } from "./failure-domains.ts";
import { type MemberStates, memberStatesOf } from "./member-states.ts";
import { type PlacementInput, place } from "./placement.ts";
import { resumeCandidatesOf } from "./resumption.ts";
import { Room, redirectOwners } from "./room.ts";
import { weightsOf } from "./shares.ts";

export interface PlanOptions extends Verdicts {
  /** Synchronous replicas per partition, not counting the owner. */
  readonly replicaCount: number;
  /** By id, the members that a member can't reach and therefore can't replicate to; see `ring/health/components.ts`. */
  readonly separated?: ReadonlyMap<string, ReadonlySet<string>>;
  /** By incarnation, the data that joining nodes have on their disks. */
  readonly disks?: ReadonlyMap<string, DiskReport>;
  /** Incarnations that were stopped a moment ago and are expected back with their disks. */
  readonly awaited?: ReadonlySet<string>;
}

/**
 * What happens to a partition's ownership.
 *
 * - `stays`: the owner is alive.
 * - `promoted`: a replica takes over.
 * - `restored`: a returning node resumes it from its data.
 * - `empty`: it restarts without data.
 * - `orphan`: it must wait, because its owner may still be serving or its holders are about to stop.
 * - `awaited`: it must wait, because a disk or a paused node with its data may return.
 */
type Disposition = "stays" | "promoted" | "restored" | "empty" | "orphan" | "awaited";

/**
 * Returns the next map, or undefined if the current one needs no change. The caller sets its `writer`.
 *
 * `members` are the nodes that should be in the map now, in join order, plus the map's members that have died. Members
 * are matched by both id and incarnation. A member of the map that is missing from `members`, or whose id another
 * incarnation has taken, is gone. A member that is dead or gone in the map stays so. Dead members remain in the map
 * while an assignment names them as owner or replica, or they are expected back.
 *
 * The result is balanced: counted by final owner (`incoming`, else `owner`) and excluding orphans, all live members
 * that aren't leaving have their shares (`shares.ts`). It is also minimal: no balanced plan changes the final owner of
 * fewer partitions that have a live or promoted owner. See `placement.ts` for replicas. The exceptions are members
 * without room (`room.ts`) or whose `onOwn` fails (`failing-members.ts`), and nodes that return with their disks (`handover-chains.ts`).
 */
export function plan(
  map: PartitionMap,
  members: readonly Member[],
  options: PlanOptions,
): PartitionMap | undefined {
  const epoch = map.epoch + 1;
  const states = memberStatesOf(map, members, options.disks);
  const dispositions = map.assignments.map((assignment, partition) =>
    dispositionOf(assignment, partition, states, options),
  );
  const layout = layoutOf(map, states, dispositions);
  promote(map, dispositions, layout, states);
  // During a restart grace period nothing is rebalanced and the absent node isn't replaced, unless some
  // partition or replica has to move.
  const away = [...states.dead.values()].filter(
    ({ incarnation }) => options.awaited?.has(incarnation) === true,
  );
  const needsTarget = (target: number, partition: number): boolean =>
    target === noMember && layout.excluded[partition] === 0;
  const isInGracePeriod =
    away.length > 0 &&
    !layout.target.some(needsTarget) &&
    !map.assignments.some((assignment) => delaysDeparture(assignment, states));
  const eligible = eligibleOf(
    [...states.living, ...(isInGracePeriod ? away : [])],
    options.replicaCount + 1,
    map,
  );
  const room = Room.of(eligible, layout);
  const unbalanced = layout.target.slice();
  if (!isInGracePeriod) balance(layout, options.replicaCount, holdersAtRestart(map, layout, states));
  if (room !== undefined) redirectOwners(layout, unbalanced, room);
  assignTrials(layout, states.living);
  const wantedBefore = map.assignments.map((assignment, partition) =>
    wantedOf(assignment, layout.target[partition]!, eligible, states, options.replicaCount),
  );
  const idOf = (i: number): string => (i === noMember ? "" : eligible[i]!.id);
  const areSeparated = separationOf(eligible, options);
  const wanted = place(
    { ...layout, members: eligible, wanted: wantedBefore, areSeparated, room },
    options.replicaCount,
    !isInGracePeriod,
  );

  const named = new Set<string>();
  let changed = false;
  const assignments = map.assignments.map((assignment, partition) => {
    const target = idOf(layout.target[partition]!);
    const owned = withLiveOwner(assignment, dispositions[partition]!, partition, layout, states, epoch);
    const isSame = !isInGracePeriod && wanted[partition] === wantedBefore[partition];
    // A partition that waits keeps its planned replicas, because it is on their disks.
    const planned =
      isInGracePeriod && layout.excluded[partition] === 1
        ? wantedBefore[partition]!.filter((i) => isStayingDisk(eligible[i]!) && idOf(i) !== owned.owner)
        : wanted[partition]!;
    const next = withPlannedHolders(owned, target, isSame ? assignment.wanted : planned.map(idOf));
    if (next !== assignment) changed = true;
    named.add(next.owner);
    for (const id of next.replicas) named.add(id);
    if (isInGracePeriod) for (const id of next.wanted) named.add(id);
    return next;
  });
  // Forgetting a stopped node that no assignment names would restart the cluster on too few members.
  if (layout.excluded.includes(1)) for (const { id } of away) named.add(id);
  const present = states.all.filter((member) => member.dead === "" || named.has(member.id));
  if (!changed && sameMembers(map.members, present)) return undefined;
  return { ...map, epoch, members: present, assignments, writer: "" };
}

/** The members, with `leaving` set for those that get nothing if a partition needs `needed` holders. */
function eligibleOf(members: readonly Member[], needed: number, map: PartitionMap): readonly Member[] {
  return avoidingFailing(withStandbys(members, needed, map), needed);
}

/** Whether a leaving member must remain a replica because the planned replacement is down. */
function delaysDeparture({ replicas, wanted }: Assignment, states: MemberStates): boolean {
  const isLeaving = (id: string): boolean =>
    states.living[states.survivors.get(id) ?? noMember]?.leaving === true && !wanted.includes(id);
  return replicas.some(isLeaving) && wanted.some((id) => states.dead.has(id));
}

/** Tells which two of `members` shouldn't replicate to each other. Undefined if any two may. */
function separationOf(
  members: readonly Member[],
  { replicaCount, separated }: PlanOptions,
): PlacementInput["areSeparated"] {
  if (separated !== undefined && separated.size > 0)
    return (i, other) => separated.get(members[i]?.id ?? "")?.has(members[other]?.id ?? "") === true;
  const workers = workersOf(members);
  // With more than one replica, spreading over failure domains takes precedence over reaching a disk.
  const apart = workers.size > 1 || replicaCount > 1 ? workers : disklessOf(members);
  if (apart.size < 2) return undefined;
  return (i, other) => apart.has(members[i]!) && apart.has(members[other]!);
}

function dispositionOf(
  assignment: Assignment,
  partition: number,
  states: MemberStates,
  verdicts: Verdicts,
): Disposition {
  const { survivors, dead } = states;
  if (survivors.has(assignment.owner)) return "stays";
  if (assignment.owner === "") return "empty";
  if (assignment.replicas.some((id) => survivors.has(id)))
    return areAllStopping(assignment, states) ? "orphan" : "promoted";
  if (resumeCandidatesOf(assignment, partition, states).length > 0) return "restored";
  const holders = holdersOf(assignment).map((id) => dead.get(id));
  return decidePartition(holders, verdicts);
}

/**
 * Holders that are stopped together all stay in the assignment, so that the partition can resume from any of
 * their disks.
 */
function areAllStopping(assignment: Assignment, { dead, living, survivors }: MemberStates): boolean {
  return holdersOf(assignment).every((id) => {
    const member = dead.get(id) ?? living[survivors.get(id) ?? noMember];
    return member !== undefined && isStopping(member);
  });
}

/**
 * The replicas planned so far, as indexes in `eligible`; `noMember` for one that is no longer eligible. A node
 * that is expected back keeps its partitions.
 */
function wantedOf(
  assignment: Assignment,
  target: number,
  eligible: readonly Member[],
  states: MemberStates,
  replicaCount: number,
): number[] {
  const away = eligible.slice(states.living.length);
  const placeOf = (id: string): number => {
    const i = away.findIndex((member) => member.id === id);
    return i === -1
      ? (states.survivors.get(id) ?? states.returned.get(id)?.index ?? noMember)
      : states.living.length + i;
  };
  const wanted = assignment.wanted.map(placeOf);
  if (away.length === 0) return wanted;
  const stay = wanted.filter((i) => i !== noMember && i !== target);
  const more = holdersOf(assignment)
    .map(placeOf)
    .filter((i) => i >= states.living.length && !stay.includes(i));
  const next = [...stay, ...more].slice(0, replicaCount);
  return next.length === wanted.length && next.every((i, at) => i === wanted[at]) ? wanted : next;
}

/**
 * Builds the planner's initial state: each partition's current owner and replicas, and the targets that are
 * still valid.
 */
function layoutOf(map: PartitionMap, states: MemberStates, dispositions: readonly Disposition[]): Layout {
  const { survivors } = states;
  const living = eligibleOf(states.living, 1, map);
  const size = map.assignments.length;
  const owner = new Int32Array(size).fill(noMember);
  const target = new Int32Array(size).fill(noMember);
  const stays = (i: number): boolean => i !== noMember && !living[i]!.leaving;
  const replicas = map.assignments.map((assignment, partition) => {
    if (dispositions[partition] === "stays") {
      const present = survivors.get(assignment.owner)!;
      const incoming = survivors.get(assignment.incoming) ?? noMember;
      owner[partition] = present;
      target[partition] = stays(incoming) ? incoming : stays(present) ? present : noMember;
    }
    const disposition = dispositions[partition];
    if (disposition === "restored") return resumeCandidatesOf(assignment, partition, states);
    const candidates = indexesOf(assignment.replicas, states);
    if (disposition === "promoted") return candidates;
    return [...candidates, ...disksWith(partition, states)];
  });
  const excluded = Uint8Array.from(dispositions, (disposition) =>
    disposition === "orphan" || disposition === "awaited" ? 1 : 0,
  );
  return { members: living, owner, target, replicas, excluded };
}

/** The members that have returned with the partition on their disks. They need only a delta, and no further memory. */
function disksWith(partition: number, { living, returned }: MemberStates): number[] {
  return [...returned.values()]
    .filter(({ index, positionOf }) => hasDisk(living[index]!) && positionOf(partition) !== undefined)
    .map(({ index }) => index);
}

/**
 * If a node has returned with its disk: per partition, the staying members that hold it or are planned to. A node that
 * returned a moment earlier may be only a planned replica yet.
 */
function holdersAtRestart(map: PartitionMap, layout: Layout, states: MemberStates): number[][] | undefined {
  if (![...states.returned.values()].some((node) => node.with === "disk")) return undefined;
  return map.assignments.map(({ wanted }, partition) =>
    [layout.owner[partition]!, ...layout.replicas[partition]!, ...indexesOf(wanted, states)].filter(
      (i) => i !== noMember && !layout.members[i]!.leaving,
    ),
  );
}

function isStayingDisk(member: Member): boolean {
  return hasDisk(member) && !member.leaving;
}

/**
 * Replaces each dead owner with a member that has all its data: the incoming owner if it is a replica, or the same
 * node if it has returned, otherwise the least loaded one, preferring members that aren't leaving.
 */
function promote(
  map: PartitionMap,
  dispositions: readonly Disposition[],
  layout: Layout,
  states: MemberStates,
): void {
  const { members, owner, target, replicas } = layout;
  const load = new Int32Array(members.length);
  for (const i of target) if (i !== noMember) load[i]!++;
  const weights = weightsOf(members);
  const nextRatio = (i: number): number => (load[i]! + 1) / (weights?.[i] ?? 1);
  dispositions.forEach((disposition, partition) => {
    if (disposition !== "promoted" && disposition !== "restored") return;
    const candidates = replicas[partition]!;
    const before = map.assignments[partition]!;
    const preferred = states.survivors.get(before.incoming) ?? states.returned.get(before.owner)?.index;
    const staying = candidates.filter((i) => !members[i]!.leaving);
    const among = staying.length > 0 ? staying : candidates;
    const least = among.reduce((best, i) => (nextRatio(i) < nextRatio(best) ? i : best));
    const successor = preferred !== undefined && staying.includes(preferred) ? preferred : least;
    owner[partition] = successor;
    target[partition] = members[successor]!.leaving ? noMember : successor;
    const others = disposition === "restored" ? disksWith(partition, states) : candidates;
    replicas[partition] = others.filter((i) => i !== successor);
    load[successor]!++;
  });
}

/** The indexes in `living` of the survivors among `ids`. */
function indexesOf(ids: readonly string[], { survivors }: MemberStates): number[] {
  return ids.flatMap((id) => survivors.get(id) ?? []);
}

/** Gives the assignment a live owner if possible. Returns the same object if its owner and replicas don't change. */
function withLiveOwner(
  assignment: Assignment,
  disposition: Disposition,
  partition: number,
  layout: Layout,
  states: MemberStates,
  epoch: number,
): Assignment {
  const { living, survivors, dead } = states;
  const idOf = (i: number): string => (i === noMember ? "" : living[i]!.id);
  const ownerIsSilent = dead.get(assignment.owner)?.dead === "silent";
  switch (disposition) {
    case "orphan":
      return assignment;
    case "awaited": {
      // Drop the holders whose id was taken by a node that came without this partition.
      const [first, ...others] = holdersOf(assignment).filter((id) => dead.has(id));
      const isSame = first === assignment.owner && others.length === assignment.replicas.length;
      return isSame
        ? assignment
        : { ...assignment, owner: first!, replicas: others, term: epoch, wait: true };
    }
    case "stays": {
      // The owner drops dead replicas itself. But an id that a new incarnation has taken must go now, because
      // that node has no data.
      const isSameIncarnation = (id: string): boolean => survivors.has(id) || dead.has(id);
      if (assignment.replicas.every(isSameIncarnation)) return assignment;
      const replicas = assignment.replicas.filter(isSameIncarnation);
      // The owner didn't make this change, and may still rely on its last replica's peer lease. Its successor
      // must therefore wait.
      return { ...assignment, replicas, term: epoch, wait: assignment.wait || replicas.length === 0 };
    }
    case "promoted":
    case "restored": {
      const owner = idOf(layout.owner[partition]!);
      // The other disks are stale as soon as the restored owner accepts a write.
      const replicas = disposition === "restored" ? [] : layout.replicas[partition]!.map(idOf);
      // If the dead owner's own takeover delay wasn't over, its predecessor may still be serving too.
      const isUncertain = (id: string): boolean => dead.get(id)?.dead === "silent";
      const wait =
        assignment.wait ||
        (disposition === "restored" ? holdersOf(assignment).some(isUncertain) : ownerIsSilent);
      return { ...assignment, owner, replicas, term: epoch, ownershipEpoch: epoch, came: "promotion", wait };
    }
    case "empty": {
      const owner = idOf(layout.target[partition]!);
      if (owner === assignment.owner && assignment.owner === "") return assignment;
      // A silent owner with replicas may still be serving under peer leases. One without can't be, since it
      // dropped them itself.
      const wait = assignment.wait || (ownerIsSilent && assignment.replicas.length > 0);
      return {
        ...withoutSummary(assignment),
        owner,
        replicas: [],
        term: epoch,
        ownershipEpoch: epoch,
        came: "empty",
        wait,
      };
    }
  }
}

/** Sets the assignment's `incoming` and `wanted`. Returns the same object if they don't change. */
function withPlannedHolders(assignment: Assignment, target: string, wanted: readonly string[]): Assignment {
  const incoming = target === assignment.owner ? "" : target;
  const isSame =
    wanted === assignment.wanted ||
    (wanted.length === assignment.wanted.length && wanted.every((id, i) => id === assignment.wanted[i]));
  return isSame && incoming === assignment.incoming ? assignment : { ...assignment, incoming, wanted };
}

function sameMembers(a: readonly Member[], b: readonly Member[]): boolean {
  return (
    a.length === b.length &&
    a.every((x, i) => {
      const y = b[i]!;
      return (
        x.id === y.id &&
        x.incarnation === y.incarnation &&
        x.host === y.host &&
        x.port === y.port &&
        x.http === y.http &&
        x.redisCluster === y.redisCluster &&
        x.zone === y.zone &&
        x.leaving === y.leaving &&
        x.dead === y.dead &&
        JSON.stringify(x.about) === JSON.stringify(y.about)
      );
    })
  );
}
