/** The ring as a cluster of Redis sees itself: masters with ranges of slots. Backups are no replicas: a node is both. */
import { createHash } from "node:crypto";
import type { Member, Table } from "../../ring/partition-map/partition-map.ts";
import { slotRange } from "../../ring/partition-map/slots.ts";

/** Redis names its nodes by 40 hexadecimal digits. */
export function nodeIdOf(id: string): string {
  return createHash("sha1").update(id).digest("hex");
}

/** A living member that clients of Redis Cluster can reach. */
export interface Master extends Member {
  readonly redisCluster: string;
}

/** Those that clients are told of, in the order of the table. One that leaves is none of them as soon as it has no slots: its door is about to close. */
export function announcedMasters(table: Table): Master[] {
  const withSlots = new Set(mastersOf(table));
  return mastersIn(table).filter((member) => !member.leaving || withSlots.has(member));
}

function mastersIn(table: Table): Master[] {
  return table.members.filter(
    (member): member is Master => member.dead === "" && Boolean(member.redisCluster),
  );
}

const known = new WeakMap<Table, readonly (Master | undefined)[]>();

/**
 * By partition, the node that answers for it to clients of Redis Cluster; undefined if there is none at all.
 *
 * That is who is to own the partition, from the moment at which the move is planned: to these clients a node that joins or leaves is one
 * change instead of many, and whoever asks all masters for their keys meanwhile gets each key once. Until the partition has moved, its
 * master passes requests on. So does another member where the owner has no cluster door.
 */
export function mastersOf(table: Table): readonly (Master | undefined)[] {
  let masters = known.get(table);
  if (masters === undefined) {
    const all = mastersIn(table);
    const byId = new Map(all.map((member) => [member.id, member]));
    const staying = all.filter((member) => !member.leaving);
    const others = staying.length > 0 ? staying : all;
    masters = table.rows.map(
      ({ owner, incoming }, partition) =>
        byId.get(incoming) ?? byId.get(owner) ?? others[partition % others.length],
    );
    known.set(table, masters);
  }
  return masters;
}

export interface SlotRange {
  readonly first: number;
  readonly last: number;
}

/** Slots of partitions that follow each other and have one master are one range. In ascending order. */
export interface ServedRange extends SlotRange {
  readonly master: Master;
}

export function servedRanges(table: Table): ServedRange[] {
  const ranges: ServedRange[] = [];
  mastersOf(table).forEach((master, partition) => {
    if (master === undefined) return;
    const [first, last] = slotRange(partition, table.rows.length);
    const before = ranges.at(-1);
    if (before?.master === master && before.last + 1 === first) {
      ranges[ranges.length - 1] = { ...before, last };
    } else ranges.push({ first, last, master });
  });
  return ranges;
}

export function rangesOf(ranges: readonly ServedRange[], member: Member): SlotRange[] {
  return ranges.filter(({ master }) => master === member);
}

/** Of `host:port`. */
export function splitAddress(address: string): { host: string; port: number } {
  const at = address.lastIndexOf(":");
  return { host: address.slice(0, at).replace(/^\[(.*)\]$/, "$1"), port: Number(address.slice(at + 1)) };
}
