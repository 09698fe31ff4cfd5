/**
 * The partition map: the cluster's agreed list of members, and each partition's owner and replicas. It is published
 * under one key of the ring bucket by compare-and-set. All values are immutable, so a change creates a new map.
 */

import { type About, firstReleases, isAboutLike, oldestPeer } from "../../config/release.ts";
import type { PeerAddress, PeerIdentity } from "../../peers/messages.ts";

export interface Member extends PeerAddress {
  /** The `host:port` of the member's HTTP server; empty if there is none. */
  readonly http: string;
  /** The `host:port` for Redis Cluster clients; absent if the member doesn't serve them. */
  readonly redisCluster?: string;
  /** Failure zone; empty if none is named. */
  readonly zone: string;
  /**
   * A leaving member keeps what it owns until it has been handed over, and gets nothing new, unless it is on standby.
   */
  readonly leaving: boolean;
  /**
   * Empty while the member is alive. A dead member stays in the map while an assignment names it. It is
   * `gone` if its process is known to have stopped serving, and `silent` if only its lease expired, so that
   * it may still serve under its replicas' peer leases.
   */
  readonly dead: "" | "gone" | "silent";
  /** The member's release metadata, which may be absent. Read it with {@link aboutOf}. */
  readonly about?: About;
}

export interface Assignment {
  /** The id of the member that serves the partition; empty before the first assignment. */
  readonly owner: string;
  /** Ids of the replicas, which hold every write that the owner has acknowledged. Never includes the owner. */
  readonly replicas: readonly string[];
  /** The epoch at which the owner or the replicas last changed. */
  readonly term: number;
  /** The epoch at which the current ownership began. Messages from an earlier ownership epoch are invalid. */
  readonly ownershipEpoch: number;
  /** How the owner acquired the partition: without data, by a handover, or as a replica of an owner that died. */
  readonly came: "empty" | "handover" | "promotion";
  /** The previous owner may still be serving under peer leases, so the new one must wait until they have expired. */
  readonly wait: boolean;
  /** The planned next owner; empty if the current one stays. */
  readonly incoming: string;
  /** Ids of the planned replicas, for after any planned move. The owner adds and drops replicas to match. */
  readonly wanted: readonly string[];
  /**
   * Present if the partition was handed back to the owner's disk, which may be outdated. The owner clears the summary
   * after reconciling its data, and serves only then. See `ring/recovery/hand-back.ts`.
   */
  readonly summary?: string;
  /** Fields added by a later release, if any. They are preserved unchanged. */
  readonly later?: readonly unknown[];
}

export interface PartitionMap {
  /**
   * Increases by one with every published map, and by more when a lost map is restored. 0 until the first is published.
   */
  readonly epoch: number;
  /** In the order in which they joined. Ids are unique. */
  readonly members: readonly Member[];
  readonly assignments: readonly Assignment[];
  /** The publisher and its attempt number, which distinguish a node's own unacknowledged write from another node's. */
  readonly writer: string;
  /**
   * Added by {@link MapStore} on publication. Absent in the empty map of epoch 0, in maps published without a
   * cluster id, and in handwritten ones. An unpublished plan or change need not carry it.
   */
  readonly history?: History;
  /** Limits the features that members may use; see {@link featureLevelOf}. See `ring/coordinator/upgrade.ts`. */
  readonly featureLevel?: number;
  /** Settings that override each node's own options: see `node/runtime-config.ts`. */
  readonly overrides?: Overrides;
  /** Added to epochs in versions and fencing tokens: see `tokens.ts`. It never falls. */
  readonly tokenBase?: number;
  /** Fields added by a later release, if any, which are preserved unchanged. */
  readonly later?: Readonly<Record<string, unknown>>;
}

export type Overrides = Readonly<Record<string, string | number>>;

/** Identifies the sequence of maps that a map descends from. */
export interface History {
  /**
   * The cluster id, which is the same in all of a cluster's maps. It differs for another cluster of the same
   * name, including one that a node founded with the same settings on a store that had lost its data.
   */
  readonly id: string;
  /** The epoch of the map from which the store was last restored after losing its data; 0 if it never was. */
  readonly restoredFrom: number;
}

/** The `history` field for spreading into a map, omitted if it would be empty. */
export function withHistory({ id = "", restoredFrom }: { id: string | undefined; restoredFrom: number }): {
  history?: History;
} {
  return id === "" && restoredFrom === 0 ? {} : { history: { id, restoredFrom } };
}

/** Whether the two histories are known to belong to different clusters. */
export function isDifferentCluster(a: History | undefined, b: History | undefined): boolean {
  return a !== undefined && b !== undefined && a.id !== b.id;
}

/** Whether the map is later than `known` in the same history. */
export function follows(map: PartitionMap, known: PartitionMap): boolean {
  return map.epoch > known.epoch && !isDifferentCluster(map.history, known.history);
}

/** Whether the map rolls back `known`: it belongs to another cluster, or was restored from an earlier epoch. */
export function rollsBack(map: PartitionMap, known: PartitionMap): boolean {
  const from = map.history?.restoredFrom ?? 0;
  const isRestored = from !== (known.history?.restoredFrom ?? 0);
  return isDifferentCluster(map.history, known.history) || (isRestored && known.epoch > from);
}

const emptyAssignment: Assignment = {
  owner: "",
  replicas: [],
  term: 0,
  ownershipEpoch: 0,
  came: "empty",
  wait: false,
  incoming: "",
  wanted: [],
};

export function emptyMap(partitions: number): PartitionMap {
  return {
    epoch: 0,
    members: [],
    assignments: new Array<Assignment>(partitions).fill(emptyAssignment),
    writer: "",
  };
}

/** The cluster's feature level. Every member supports it, and nodes that don't can't join. */
export function featureLevelOf({ featureLevel }: PartitionMap): number {
  return featureLevel ?? firstReleases.level;
}

/**
 * Missing or invalid metadata counts as that of the first releases, so it never causes a map or record to be rejected.
 */
export function aboutOf({ about }: Pick<Member, "about">): About {
  return isAboutLike(about) ? about : firstReleases;
}

/** Whether the node's release can't share a live cluster with this one. */
export function isTooOld(node: Pick<Member, "about">): boolean {
  return aboutOf(node).level < oldestPeer.level;
}

export function memberOf(map: PartitionMap, id: string): Member | undefined {
  return map.members.find((member) => member.id === id);
}

/** Whether the map lists this incarnation, alive or dead. */
export function includes(map: PartitionMap, { id, incarnation }: PeerIdentity): boolean {
  return memberOf(map, id)?.incarnation === incarnation;
}

export function isListedAlive(map: PartitionMap, { id, incarnation }: PeerIdentity): boolean {
  const member = memberOf(map, id);
  return member?.incarnation === incarnation && member.dead === "";
}

export function withoutSummary({ summary: _, ...assignment }: Assignment): Assignment {
  return assignment;
}

/** Whether the member is a current or planned owner or replica in the assignment. */
export function namedIn(assignment: Assignment, id: string): boolean {
  return (
    assignment.owner === id ||
    assignment.incoming === id ||
    assignment.replicas.includes(id) ||
    assignment.wanted.includes(id)
  );
}

/** Above this many members, owners that published their changes separately would produce too many maps. */
const smallMembersMax = 8;

export function isLarge({ members }: PartitionMap): boolean {
  return members.length > smallMembersMax;
}

/** The ids of all current and planned holders of the partitions that this member holds or is planned to hold. */
export function partners({ assignments }: PartitionMap, id: string): Set<string> {
  const found = new Set<string>();
  for (const assignment of assignments) {
    if (!namedIn(assignment, id)) continue;
    for (const other of [assignment.owner, assignment.incoming, ...assignment.replicas, ...assignment.wanted])
      found.add(other);
  }
  return found;
}

/** Whether every partition has a live owner and no planned move. */
export function isStable(map: PartitionMap): boolean {
  const living = livingIds(map);
  return map.assignments.every((assignment) => living.has(assignment.owner) && assignment.incoming === "");
}

/** Per partition, how many copies living members hold, the owner's included. */
export function copiesOf(map: PartitionMap): number[] {
  const living = livingIds(map);
  return map.assignments.map(
    ({ owner, replicas }) => (living.has(owner) ? 1 : 0) + replicas.filter((id) => living.has(id)).length,
  );
}

/** The partitions that lack a live owner or one of their wanted replicas. */
export function underReplicated(map: PartitionMap): number[] {
  const living = livingIds(map);
  return map.assignments.flatMap((assignment, partition) => {
    const full =
      living.has(assignment.owner) &&
      assignment.wanted.every((id) => holds(assignment, id) && living.has(id));
    return full ? [] : [partition];
  });
}

/** The partitions that are moving or under-replicated. While there are any, one more failure may lose entries. */
export function incompletePartitions(map: PartitionMap): number[] {
  const lacking = new Set(underReplicated(map));
  return map.assignments.flatMap((assignment, partition) =>
    assignment.incoming !== "" || lacking.has(partition) ? [partition] : [],
  );
}

/** Whether the map is stable and every partition has exactly its wanted replicas. */
export function isAtRest(map: PartitionMap): boolean {
  return (
    isStable(map) &&
    underReplicated(map).length === 0 &&
    map.assignments.every((assignment) => assignment.replicas.length === assignment.wanted.length)
  );
}

/** The members that hold a complete partition. */
export type Holders = Pick<Assignment, "owner" | "replicas">;

export function holdersOf({ owner, replicas }: Holders): string[] {
  return [owner, ...replicas];
}

export function holds({ owner, replicas }: Holders, id: string): boolean {
  return owner === id || replicas.includes(id);
}

/** Whether one of `ids` is the partition's owner or a replica. */
export function isHeldBy({ owner, replicas }: Holders, ids: ReadonlySet<string>): boolean {
  return ids.has(owner) || replicas.some((id) => ids.has(id));
}

export function livingMembers(map: PartitionMap): Member[] {
  return map.members.filter((member) => member.dead === "");
}

function livingIds(map: PartitionMap): Set<string> {
  return new Set(livingMembers(map).map((member) => member.id));
}

/**
 * Whether the map marks the member as leaving and assigns it nothing. The mark ensures that no later map
 * assigns it anything; without it, a stale map could make the member look drained.
 */
export function isDrained(map: PartitionMap, { id, incarnation }: PeerIdentity): boolean {
  const member = memberOf(map, id);
  if (member?.incarnation !== incarnation || !member.leaving) return false;
  return !map.assignments.some((assignment) => namedIn(assignment, id));
}

/** How many partitions each member serves, those that serve none included. */
export function partitionsByOwner(map: PartitionMap): Record<string, number> {
  // Count in a `Map` rather than an object, because an ID may be `__proto__`.
  const counts = new Map(map.members.map((member) => [member.id, 0]));
  for (const { owner } of map.assignments) if (owner !== "") counts.set(owner, (counts.get(owner) ?? 0) + 1);
  return Object.fromEntries(counts);
}

/** Whether the member list or any member's details may have changed since `previous`. Compares by identity. */
export function membersDiffer({ members }: PartitionMap, previous: PartitionMap): boolean {
  return (
    members.length !== previous.members.length ||
    members.some((one, index) => one !== previous.members[index])
  );
}

/** The members that joined and left. A new incarnation of an id appears in both lists. */
export function memberChanges(
  map: PartitionMap,
  previous: PartitionMap,
): { joined: Member[]; left: Member[] } {
  if (!membersDiffer(map, previous)) return { joined: [], left: [] };
  const before = new Map(previous.members.map((member) => [member.incarnation, member]));
  const joined = map.members.filter((member) => !before.delete(member.incarnation));
  return { joined, left: [...before.values()] };
}

/** The members that are dead in this map but were alive in `previous`. */
export function newlyDead(map: PartitionMap, previous: PartitionMap): Member[] {
  if (!membersDiffer(map, previous)) return [];
  const living = new Set(livingMembers(previous).map(({ incarnation }) => incarnation));
  return map.members.filter(({ dead, incarnation }) => dead !== "" && living.has(incarnation));
}

/** The partitions whose assignments may have changed since `previous`. Exact for consecutively published maps. */
export function changedPartitions(map: PartitionMap, previous: PartitionMap): number[] {
  const changed: number[] = [];
  for (let partition = 0; partition < map.assignments.length; partition++)
    if (map.assignments[partition] !== previous.assignments[partition]) changed.push(partition);
  return changed;
}

/** The partitions that had an owner in `previous` and have since restarted without data. */
export function lostPartitions(map: PartitionMap, previous: PartitionMap): number[] {
  return changedPartitions(map, previous).filter((partition) => {
    const [assignment, was] = [map.assignments[partition]!, previous.assignments[partition]!];
    return (
      was.owner !== "" && assignment.ownershipEpoch !== was.ownershipEpoch && assignment.came === "empty"
    );
  });
}
