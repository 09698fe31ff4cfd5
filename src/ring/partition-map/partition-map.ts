/**
 * The agreed state of a platform, as it is published under one key of the ring bucket by compare-and-set: who the
 * members are and, per partition, who serves it. Values here are immutable: a change makes a new table.
 */

import { type About, firstReleases, isAboutLike } from "../../config/release.ts";
import type { PeerAddress, PeerIdentity } from "../../peers/messages.ts";

export interface Member extends PeerAddress {
  /** Where the HTTP door listens, `host:port`; empty if there is none. */
  readonly http: string;
  /** Where clients of Redis Cluster reach it, `host:port`; absent if it has no such door. */
  readonly redisCluster?: string;
  /** @deprecated The name of {@link redisCluster} in 0.1.0. */
  readonly redis?: string;
  /** Failure zone; empty if none is named. */
  readonly zone: string;
  /** A leaving member keeps what it owns until it has been handed over, and gets nothing new. */
  readonly leaving: boolean;
  /**
   * Empty while it lives. A dead one stays in the table for as long as a row names it: `gone` if its process is known
   * not to serve any more, `silent` if only its lease ran out, so that grants of its backups may still keep it serving.
   */
  readonly dead: "" | "gone" | "silent";
  /** Absent: see {@link aboutOf}. */
  readonly about?: About;
}

export interface Row {
  /** The id of the member that serves the partition; empty before the first assignment. */
  readonly owner: string;
  /** Ids of the members that hold everything that the owner has acknowledged; never the owner's. */
  readonly backups: readonly string[];
  /** The epoch at which owner or backups last changed. */
  readonly term: number;
  /** The epoch at which the owner became the owner; what an owner of an earlier one still sends is void. */
  readonly since: number;
  /** How the owner came to the partition: without data, by a handover, or as a backup of an owner that died. */
  readonly came: "empty" | "handover" | "promotion";
  /** The owner before may still be kept serving by grants: the owner serves only when they have run out. */
  readonly wait: boolean;
  /** The member that is to be the owner; empty if the present one stays. */
  readonly incoming: string;
  /** Ids of the members that are to be the backups, once the owner is the one that is to be; the owner sees to it. */
  readonly wanted: readonly string[];
  /** What a later release adds; kept as it is. Absent: nothing. */
  readonly later?: readonly unknown[];
}

export interface Table {
  /** Grows by one with every published table; 0 is the table before the first. */
  readonly epoch: number;
  /** In the order in which they joined. Ids are unique. */
  readonly members: readonly Member[];
  readonly rows: readonly Row[];
  /** Who published this table and which of its attempts it was: tells one's own ambiguous write from another's. */
  readonly writer: string;
  /** Absent in a platform's first tables, those made by hand, and those that a plan or a change makes: {@link MapStore} adds it. */
  readonly history?: History;
  /** What members may send to each other and store: see {@link featureLevelOf}. Only the coordinator raises it. */
  readonly featureLevel?: number;
  /** Settings that override each node's own options: see `cache/runtime-config.ts`. From feature level 4 on. */
  readonly overrides?: Overrides;
  /** Fields that a later release adds; kept as they are. Absent: none. */
  readonly later?: Readonly<Record<string, unknown>>;
}

export type Overrides = Readonly<Record<string, string | number>>;

/** Which tables are the ones before this one. */
export interface History {
  /**
   * The same in all tables from the first on, and in no others: not in those of another platform of the same name, nor in those
   * that a node began with, started on a store that had lost its data, under the same settings.
   */
  readonly id: string;
  /** The epoch of the table from which the store was last restored after it had lost its data; 0: it never was. */
  readonly restoredFrom: number;
}

/** For a table; nothing if there is nothing to say. */
export function withHistory({ id = "", restoredFrom }: { id: string | undefined; restoredFrom: number }): {
  history?: History;
} {
  return id === "" && restoredFrom === 0 ? {} : { history: { id, restoredFrom } };
}

/** Whether they are known to be of two clusters. */
export function isAnother(a: History | undefined, b: History | undefined): boolean {
  return a !== undefined && b !== undefined && a.id !== b.id;
}

/** Whether it is a later one of the same history. */
export function follows(table: Table, known: Table): boolean {
  return table.epoch > known.epoch && !isAnother(table.history, known.history);
}

/** Whether it knows nothing of `known`, on which somebody may have acted. */
export function undoes(table: Table, known: Table): boolean {
  const from = table.history?.restoredFrom ?? 0;
  const isRestored = from !== (known.history?.restoredFrom ?? 0);
  return isAnother(table.history, known.history) || (isRestored && known.epoch > from);
}

const emptyRow: Row = {
  owner: "",
  backups: [],
  term: 0,
  since: 0,
  came: "empty",
  wait: false,
  incoming: "",
  wanted: [],
};

export function emptyTable(partitions: number): Table {
  return { epoch: 0, members: [], rows: new Array<Row>(partitions).fill(emptyRow), writer: "" };
}

/** Every member knows this level, and nobody joins who doesn't. */
export function featureLevelOf({ featureLevel }: Table): number {
  return featureLevel ?? firstReleases.level;
}

/** What can't be understood counts as nothing said: for its sake alone no table or record is refused. */
export function aboutOf({ about }: Member): About {
  return isAboutLike(about) ? about : firstReleases;
}

/** The Redis Cluster address under both of its names, so that 0.1.0 and later nodes keep each other in their slot maps. */
export function redisAddressOf(member: RedisAddress): RedisAddress {
  const address = member.redisCluster ?? member.redis;
  return typeof address === "string" && address !== "" ? { redisCluster: address, redis: address } : {};
}

type RedisAddress = Pick<Member, "redis" | "redisCluster">;

export function memberOf(table: Table, id: string): Member | undefined {
  return table.members.find((member) => member.id === id);
}

/** Who holds a part of the row, or is to. */
export function namedIn(row: Row, id: string): boolean {
  return row.owner === id || row.incoming === id || row.backups.includes(id) || row.wanted.includes(id);
}

/** With more members, tables that each owner publishes would be many. */
const smallMembersMax = 8;

export function isLarge({ members }: Table): boolean {
  return members.length > smallMembersMax;
}

/** Who else holds a part of what this one has a part of, or is to. */
export function partners({ rows }: Table, id: string): Set<string> {
  const found = new Set<string>();
  for (const row of rows) {
    if (!namedIn(row, id)) continue;
    for (const other of [row.owner, row.incoming, ...row.backups, ...row.wanted]) found.add(other);
  }
  return found;
}

/** Every partition has a living owner and none is on the move. */
export function isSettled(table: Table): boolean {
  const living = livingIds(table);
  return table.rows.every((row) => living.has(row.owner) && row.incoming === "");
}

/** How many copies of the partition, the owner's included, live members hold. */
export function copiesOf(table: Table, partition: number): number {
  const { owner, backups } = table.rows[partition]!;
  const living = livingIds(table);
  return [owner, ...backups].filter((id) => living.has(id)).length;
}

/** The partitions that lack an owner or one of the backups that they are to have. */
export function underReplicated(table: Table): number[] {
  const living = livingIds(table);
  return table.rows.flatMap((row, partition) => {
    const full = living.has(row.owner) && row.wanted.every((id) => holds(row, id) && living.has(id));
    return full ? [] : [partition];
  });
}

/** The partitions that move, or lack an owner or one of their backups: while there are any, one more death may lose entries. */
export function incompletePartitions(table: Table): number[] {
  const lacking = new Set(underReplicated(table));
  return table.rows.flatMap((row, partition) =>
    row.incoming !== "" || lacking.has(partition) ? [partition] : [],
  );
}

/** Settled, and every partition has exactly the backups that it is to have. */
export function isAtRest(table: Table): boolean {
  return (
    isSettled(table) &&
    underReplicated(table).length === 0 &&
    table.rows.every((row) => row.backups.length === row.wanted.length)
  );
}

/** Who has everything of a partition. */
export type Holders = Pick<Row, "owner" | "backups">;

export function holdersOf({ owner, backups }: Holders): string[] {
  return [owner, ...backups];
}

export function holds({ owner, backups }: Holders, id: string): boolean {
  return owner === id || backups.includes(id);
}

/** Whether one of those has everything of the partition. */
export function isHeldBy({ owner, backups }: Holders, ids: ReadonlySet<string>): boolean {
  return ids.has(owner) || backups.some((id) => ids.has(id));
}

export function livingMembers(table: Table): Member[] {
  return table.members.filter((member) => member.dead === "");
}

function livingIds(table: Table): Set<string> {
  return new Set(livingMembers(table).map((member) => member.id));
}

/**
 * The table knows that the member leaves, so that no later one gives it anything, and the member has no part in any
 * partition. Without the first, a table that isn't the latest could seem to say the second.
 */
export function isDrained(table: Table, { id, incarnation }: PeerIdentity): boolean {
  const member = memberOf(table, id);
  if (member?.incarnation !== incarnation || !member.leaving) return false;
  return !table.rows.some((row) => namedIn(row, id));
}

/** How many partitions each member serves, those that serve none included. */
export function partitionsByOwner(table: Table): Record<string, number> {
  // Not an object: an id may be `__proto__`.
  const counts = new Map(table.members.map((member) => [member.id, 0]));
  for (const { owner } of table.rows) if (owner !== "") counts.set(owner, (counts.get(owner) ?? 0) + 1);
  return Object.fromEntries(counts);
}

/** Whether the members may be others, or something else may be said of one, than in `previous`. */
export function membersDiffer({ members }: Table, previous: Table): boolean {
  return (
    members.length !== previous.members.length ||
    members.some((one, index) => one !== previous.members[index])
  );
}

/** Who came and who went; a new incarnation is both. */
export function memberChanges(table: Table, previous: Table): { joined: Member[]; left: Member[] } {
  if (!membersDiffer(table, previous)) return { joined: [], left: [] };
  const before = new Map(previous.members.map((member) => [member.incarnation, member]));
  const joined = table.members.filter((member) => !before.delete(member.incarnation));
  return { joined, left: [...before.values()] };
}

/** The members that this table is the first to call dead. */
export function newlyDead(table: Table, previous: Table): Member[] {
  if (!membersDiffer(table, previous)) return [];
  const living = new Set(livingMembers(previous).map(({ incarnation }) => incarnation));
  return table.members.filter(({ dead, incarnation }) => dead !== "" && living.has(incarnation));
}

/** The partitions whose rows may say something else than in `previous`; of tables that were published one after the other, only those. */
export function changedPartitions(table: Table, previous: Table): number[] {
  const changed: number[] = [];
  for (let partition = 0; partition < table.rows.length; partition++)
    if (table.rows[partition] !== previous.rows[partition]) changed.push(partition);
  return changed;
}

/** The partitions that had an owner and have begun anew without data from `previous` to `table`. */
export function lostPartitions(table: Table, previous: Table): number[] {
  return changedPartitions(table, previous).filter((partition) => {
    const [row, was] = [table.rows[partition]!, previous.rows[partition]!];
    return was.owner !== "" && row.since !== was.since && row.came === "empty";
  });
}
