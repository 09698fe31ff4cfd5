/**
 * Presents the ring as a Redis Cluster topology: masters with slot ranges. No Redis replicas are reported,
 * because every node holds both owned partitions and replicas.
 */
import { createHash } from "node:crypto";
import type { Member, PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { slotRange } from "../../ring/partition-map/slots.ts";

/** Redis names its nodes by 40 hexadecimal digits. */
export function nodeIdOf(id: string): string {
  return createHash("sha1").update(id).digest("hex");
}

/** A live member that Redis Cluster clients can reach. */
export interface Master extends Member {
  readonly redisCluster: string;
}

/**
 * The masters announced to clients, in partition map order. A leaving member is omitted as soon as it has no
 * slots, because its server is about to close.
 */
export function announcedMasters(map: PartitionMap): Master[] {
  const withSlots = new Set(mastersOf(map));
  return mastersIn(map).filter((member) => !member.leaving || withSlots.has(member));
}

function mastersIn(map: PartitionMap): Master[] {
  return map.members.filter((member): member is Master => member.dead === "" && Boolean(member.redisCluster));
}

const known = new WeakMap<PartitionMap, readonly (Master | undefined)[]>();

/**
 * For each partition, the node that Redis Cluster clients see as its master; undefined if no member has a
 * cluster port.
 *
 * The incoming owner becomes the master as soon as a move is planned. Clients then see a join or leave as one
 * topology change instead of many, and a client that scans all masters during the move gets each key once.
 * The master forwards requests until the partition has moved. If the owner has no cluster port, another
 * member acts as the master and forwards them.
 */
export function mastersOf(map: PartitionMap): readonly (Master | undefined)[] {
  let masters = known.get(map);
  if (masters === undefined) {
    const all = mastersIn(map);
    const byId = new Map(all.map((member) => [member.id, member]));
    const staying = all.filter((member) => !member.leaving);
    const others = staying.length > 0 ? staying : all;
    masters = map.assignments.map(
      ({ owner, incoming }, partition) =>
        byId.get(incoming) ?? byId.get(owner) ?? others[partition % others.length],
    );
    known.set(map, masters);
  }
  return masters;
}

export interface SlotRange {
  readonly first: number;
  readonly last: number;
}

/** The slots of consecutive partitions that have the same master. Ranges are listed in ascending order. */
export interface ServedRange extends SlotRange {
  readonly master: Master;
}

export function servedRanges(map: PartitionMap): ServedRange[] {
  const ranges: ServedRange[] = [];
  mastersOf(map).forEach((master, partition) => {
    if (master === undefined) return;
    const [first, last] = slotRange(partition, map.assignments.length);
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

/** Parses `host:port`. */
export function splitAddress(address: string): { host: string; port: number } {
  const at = address.lastIndexOf(":");
  return { host: address.slice(0, at).replace(/^\[(.*)\]$/, "$1"), port: Number(address.slice(at + 1)) };
}
