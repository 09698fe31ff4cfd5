/**
 * Planning: who should serve which partition, and who should hold copies of it. A pure function from one table to the
 * next, without clock or chance, so that two coordinators with the same view plan the same.
 *
 * A living owner is never replaced here: it is told by `incoming` and `wanted` what is to become of its partition, and
 * changes owner and backups itself (`ring/ownership/reconfigure.ts`). Only a partition whose owner is dead gets another one directly:
 * one of its backups, which has everything that was acknowledged; or anyone, without data, if none of them is left.
 */

import { type DiskReport, hasDisk, isStopping } from "../partition-map/disks.ts";
import { holdersOf, type Member, type Row, type Table } from "../partition-map/partition-map.ts";
import { begun } from "../partition-map/upgrade.ts";
import { balance, nobody, type Seats } from "./balance.ts";
import { type MemberStates, memberStatesOf } from "./member-states.ts";
import { place } from "./placement.ts";
import { resumersOf } from "./resumption.ts";
import { Room, redirectOwners } from "./room.ts";
import { weightsOf } from "./shares.ts";

export interface PlanOptions {
  /** Synchronous copies per partition beside the owner's. */
  readonly backups: number;
  /** By id, those that a member can't reach and make no copies for: see `ring/health/components.ts`. */
  readonly separated?: ReadonlyMap<string, ReadonlySet<string>>;
  /** By incarnation, what those who aren't members yet have on their disks. */
  readonly disks?: ReadonlyMap<string, DiskReport>;
  /** Incarnations that were stopped a moment ago and are expected back with their disks. */
  readonly awaited?: ReadonlySet<string>;
  /** Dead incarnations that may only have paused: a partition waits for their memory instead of restarting empty. */
  readonly paused?: ReadonlySet<string>;
}

/**
 * What becomes of a row: it stays with its owner, a backup takes over, a node that is back has a copy, it begins anew; or nothing can be done
 * yet, as its owner may still serve or its holders are about to stop (`orphan`), or as a disk or a paused node that has it may be back (`awaited`).
 */
type Fate = "stays" | "promoted" | "restored" | "empty" | "orphan" | "awaited";

/**
 * The next table, or undefined if the present one needs no change. The writer is left empty for the caller to fill in.
 *
 * `members`: who should be in the table now, in the order in which they joined, and those of the table that have died.
 * A member is the same as the table's only if id and incarnation are. One of the table that is missing here, or whose id
 * another incarnation has taken, is gone. Who is dead in the table stays dead, who is gone there stays gone. The dead
 * remain members for as long as a row names them as owner or backup.
 *
 * Balanced: counted by the final owner (`incoming`, else owner), living members that don't leave have their shares
 * (`shares.ts`), orphans apart, and no plan that is balanced changes the final owner of fewer rows that have a living owner, or
 * got one by promotion. Backups: see `placement.ts`. Members without room are an exception: see `room.ts`.
 */
export function plan(table: Table, members: readonly Member[], options: PlanOptions): Table | undefined {
  const epoch = table.epoch + 1;
  const cast = memberStatesOf(table, members, options.disks);
  const fates = table.rows.map((row, partition) => fateOf(row, partition, cast, options.paused));
  const seats = seat(table, cast, fates);
  promote(table, fates, seats, cast);
  // While somebody is expected back nothing moves, and nobody takes its place, unless a partition can't stay where it is.
  const away = [...cast.dead.values()].filter(
    ({ incarnation }) => options.awaited?.has(incarnation) === true,
  );
  const isOpen = (target: number, partition: number): boolean =>
    target === nobody && seats.apart[partition] === 0;
  const rests = away.length > 0 && !seats.target.some(isOpen);
  const places = [...cast.living, ...(rests ? away : [])];
  const room = Room.of(places, seats);
  const unbalanced = seats.target.slice();
  if (!rests) balance(seats, options.backups);
  if (room !== undefined) redirectOwners(seats, unbalanced, room);
  const wantedBefore = table.rows.map((row, partition) =>
    wantedOf(row, seats.target[partition]!, places, cast, options.backups),
  );
  const idOf = (i: number): string => (i === nobody ? "" : places[i]!.id);
  const { separated } = options;
  const areSeparated =
    separated === undefined || separated.size === 0
      ? undefined
      : (i: number, other: number): boolean => separated.get(idOf(i))?.has(idOf(other)) === true;
  const wanted = place(
    { ...seats, members: places, wanted: wantedBefore, areSeparated, room },
    options.backups,
    !rests,
  );

  const named = new Set<string>();
  let changed = false;
  const rows = table.rows.map((row, partition) => {
    const target = idOf(seats.target[partition]!);
    const owned = ownedRow(row, fates[partition]!, partition, seats, cast, epoch);
    const isSame = !rests && wanted[partition] === wantedBefore[partition];
    const next = aimedRow(owned, target, isSame ? row.wanted : wanted[partition]!.map(idOf));
    if (next !== row) changed = true;
    named.add(next.owner);
    for (const id of next.backups) named.add(id);
    if (rests) for (const id of next.wanted) named.add(id);
    return next;
  });
  const present = cast.all.filter((member) => member.dead === "" || named.has(member.id));
  if (!changed && sameMembers(table.members, present)) return undefined;
  const next: Table = { ...table, epoch, members: present, rows, writer: "" };
  return table.epoch === 0 ? begun(next) : next;
}

function fateOf(row: Row, partition: number, cast: MemberStates, paused: PlanOptions["paused"]): Fate {
  const { survivors, dead } = cast;
  if (survivors.has(row.owner)) return "stays";
  if (row.owner === "") return "empty";
  if (row.backups.some((id) => survivors.has(id))) return areAllStopping(row, cast) ? "orphan" : "promoted";
  if (resumersOf(row, partition, cast).length > 0) return "restored";
  const holders = holdersOf(row).flatMap((id) => dead.get(id) ?? []);
  if (holders.some(hasDisk)) return "awaited";
  // An owner that was only silent may live and serve on by the grants of its backups for as long as all of those live
  // too: only the proof that one of them doesn't ends that.
  const isSilent = (id: string): boolean => dead.get(id)?.dead === "silent";
  if (isSilent(row.owner) && row.backups.length > 0 && row.backups.every(isSilent)) return "orphan";
  return holders.some(({ incarnation }) => paused?.has(incarnation)) ? "awaited" : "empty";
}

/** Holders that are stopped together all stay in the row, so that the partition can resume from any of their disks. */
function areAllStopping(row: Row, { dead, living, survivors }: MemberStates): boolean {
  return holdersOf(row).every((id) => {
    const member = dead.get(id) ?? living[survivors.get(id) ?? nobody];
    return member !== undefined && isStopping(member);
  });
}

/** Who are to be the backups so far, by place; `nobody` for one that can't be any more. Who is away keeps what it had. */
function wantedOf(
  row: Row,
  target: number,
  places: readonly Member[],
  cast: MemberStates,
  backups: number,
): number[] {
  const away = places.slice(cast.living.length);
  const placeOf = (id: string): number => {
    const i = away.findIndex((member) => member.id === id);
    return i === -1
      ? (cast.survivors.get(id) ?? cast.returned.get(id)?.index ?? nobody)
      : cast.living.length + i;
  };
  const wanted = row.wanted.map(placeOf);
  if (away.length === 0) return wanted;
  const stay = wanted.filter((i) => i !== nobody && i !== target);
  const more = holdersOf(row)
    .map(placeOf)
    .filter((i) => i >= cast.living.length && !stay.includes(i));
  const next = [...stay, ...more].slice(0, backups);
  return next.length === wanted.length && next.every((i, at) => i === wanted[at]) ? wanted : next;
}

/** Who serves each row now, and which targets may stay as they are. */
function seat(table: Table, cast: MemberStates, fates: readonly Fate[]): Seats {
  const { living, survivors } = cast;
  const size = table.rows.length;
  const owner = new Int32Array(size).fill(nobody);
  const target = new Int32Array(size).fill(nobody);
  const stays = (i: number): boolean => i !== nobody && !living[i]!.leaving;
  const backups = table.rows.map((row, partition) => {
    if (fates[partition] === "stays") {
      const present = survivors.get(row.owner)!;
      const incoming = survivors.get(row.incoming) ?? nobody;
      owner[partition] = present;
      target[partition] = stays(incoming) ? incoming : stays(present) ? present : nobody;
    }
    const fate = fates[partition];
    if (fate === "restored") return resumersOf(row, partition, cast);
    const copies = indexesOf(row.backups, cast);
    if (fate === "promoted") return copies;
    // Who is back with its disk lacks only what has changed meanwhile.
    const back = [...cast.returned.values()].filter(
      ({ index, positionOf }) => hasDisk(living[index]!) && positionOf(partition) !== undefined,
    );
    return [...copies, ...back.map(({ index }) => index)];
  });
  const apart = Uint8Array.from(fates, (fate) => (fate === "orphan" || fate === "awaited" ? 1 : 0));
  return { members: living, owner, target, backups, apart };
}

/** Whoever has everything follows each dead owner: of the backups the one that was to own the row anyway, else of those that stay whoever has least. */
function promote(table: Table, fates: readonly Fate[], seats: Seats, { survivors }: MemberStates): void {
  const { members, owner, target, backups } = seats;
  const load = new Int32Array(members.length);
  for (const i of target) if (i !== nobody) load[i]!++;
  const weights = weightsOf(members);
  const nextRatio = (i: number): number => (load[i]! + 1) / (weights?.[i] ?? 1);
  fates.forEach((fate, partition) => {
    if (fate !== "promoted" && fate !== "restored") return;
    const copies = backups[partition]!;
    const incoming = survivors.get(table.rows[partition]!.incoming);
    const staying = copies.filter((i) => !members[i]!.leaving);
    const among = staying.length > 0 ? staying : copies;
    const least = among.reduce((best, i) => (nextRatio(i) < nextRatio(best) ? i : best));
    const heir = incoming !== undefined && staying.includes(incoming) ? incoming : least;
    owner[partition] = heir;
    target[partition] = members[heir]!.leaving ? nobody : heir;
    // What others have on their disks is of before, once this one has taken its first write.
    backups[partition] = fate === "restored" ? [] : copies.filter((i) => i !== heir);
    load[heir]!++;
  });
}

/** The survivors among `ids`. */
function indexesOf(ids: readonly string[], { survivors }: MemberStates): number[] {
  return ids.flatMap((id) => survivors.get(id) ?? []);
}

/** The row with an owner that lives, if there may be one; `row` itself if it keeps owner and backups. */
function ownedRow(
  row: Row,
  fate: Fate,
  partition: number,
  seats: Seats,
  cast: MemberStates,
  epoch: number,
): Row {
  const { living, survivors, dead } = cast;
  const idOf = (i: number): string => (i === nobody ? "" : living[i]!.id);
  const ownerIsSilent = dead.get(row.owner)?.dead === "silent";
  switch (fate) {
    case "orphan":
      return row;
    case "awaited": {
      // An id that is another's now, or whose disk came without it, names nobody who has it.
      const [first, ...others] = holdersOf(row).filter((id) => dead.has(id));
      const isSame = first === row.owner && others.length === row.backups.length;
      return isSame ? row : { ...row, owner: first!, backups: others, term: epoch, wait: true };
    }
    case "stays": {
      // Dead backups are the owner's to drop. But an id that is another's now names nobody who has a copy.
      const isStill = (id: string): boolean => survivors.has(id) || dead.has(id);
      if (row.backups.every(isStill)) return row;
      const backups = row.backups.filter(isStill);
      // The owner, which had no part in this, may go on relying on its last backup's grant: who follows it has to wait.
      return { ...row, backups, term: epoch, wait: row.wait || backups.length === 0 };
    }
    case "promoted":
    case "restored": {
      const owner = idOf(seats.owner[partition]!);
      const backups = seats.backups[partition]!.map(idOf);
      // Whoever owned the row before the one that died now may still serve too, if the wait for that wasn't over.
      const isUncertain = (id: string): boolean => dead.get(id)?.dead === "silent";
      const wait = row.wait || (fate === "restored" ? holdersOf(row).some(isUncertain) : ownerIsSilent);
      return { ...row, owner, backups, term: epoch, since: epoch, came: "promotion", wait };
    }
    case "empty": {
      const owner = idOf(seats.target[partition]!);
      if (owner === row.owner && row.owner === "") return row;
      // With a backup, a silent owner may still be kept serving by grants. Without one it isn't: it drops them itself.
      const wait = row.wait || (ownerIsSilent && row.backups.length > 0);
      return { ...row, owner, backups: [], term: epoch, since: epoch, came: "empty", wait };
    }
  }
}

/** The row with what is to become of it; `row` itself if that is in it already. */
function aimedRow(row: Row, target: string, wanted: readonly string[]): Row {
  const incoming = target === row.owner ? "" : target;
  const isSame =
    wanted === row.wanted ||
    (wanted.length === row.wanted.length && wanted.every((id, i) => id === row.wanted[i]));
  return isSame && incoming === row.incoming ? row : { ...row, incoming, wanted };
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
