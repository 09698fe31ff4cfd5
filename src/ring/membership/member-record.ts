/** The format of a node's record in the members bucket. */
import { type DiskReport, isDiskReportLike } from "../partition-map/disks.ts";
import { isPeerLike } from "../partition-map/map-wire.ts";
import type { History, Member } from "../partition-map/partition-map.ts";
import type { SharedSettings } from "./shared-settings.ts";

/** A member's reachability report. */
export interface Reach {
  /** IDs of the members that the reporting node can't reach. */
  readonly unreachable: readonly string[];
  /** IDs of the members that don't answer the reporting node, but don't count as unreachable yet. */
  readonly unknown: readonly string[];
}

/** {@link Reach} as encoded by `reach.ts`: base64 bitmaps with one bit per member of a map. */
export interface ReachBits {
  /** A checksum that identifies the member list that the bitmaps refer to. */
  readonly members: string;
  readonly unreachable: string;
  readonly unknown: string;
}

/** Why a joining node isn't admitted. */
export interface Refusal {
  readonly incarnation: string;
  /** A human-readable sentence. */
  readonly why: string;
}

/** {@link Reach} and `cut` are both absent in a death record, and while a node has no links yet. */
export interface MemberRecord extends Omit<Member, "dead">, Partial<Reach> {
  /** Absent for a member, or a node that is joining as one. */
  readonly role?: "client";
  /** Replaces {@link Reach} if that would list many ids. */
  readonly cut?: ReachBits;
  /** True in the death record that replaces a member's record when it is declared dead. */
  readonly dead?: boolean;
  /** The coordinator's reasons for not admitting nodes; absent if there are none. */
  readonly refusals?: readonly Refusal[];
  /** The epoch of the last map that this member knows, and the store generation that it knows of; absent if none. */
  readonly lastTable?: LastMap;
  /**
   * The member's lease duration. Other nodes wait at least this long before declaring it dead, even if their
   * own lease is shorter.
   */
  readonly leaseMs?: number;
  /** The member's values of the options that should match on all nodes. A client has none. */
  readonly settings?: SharedSettings;
  /** The partition data that the member offers from before a restart or a pause. */
  readonly disk?: DiskReport;
  /** A counter that makes every renewal a different value. */
  readonly beat: number;
}

export interface LastMap {
  readonly generation: string;
  readonly epoch: number;
  /** The map's {@link History.id}, if it has one. */
  readonly history?: string;
}

/** Any non-member role that a later release may add also counts as a client. */
export function isClient(record: MemberRecord | undefined): boolean {
  return record?.role !== undefined;
}

export function memberOfRecord(record: MemberRecord): Member {
  const { id, incarnation, host, port, http, redisCluster, zone, leaving, about } = record;
  const more = { ...(redisCluster && { redisCluster }), ...(about !== undefined && { about }) };
  return { id, incarnation, host, port, http, ...more, zone, leaving, dead: "" };
}

/** The death record for the member's incarnation. */
export function deathRecordOf(member: Member): MemberRecord {
  return { ...member, dead: true, beat: 0 };
}

export function encodeRecord(record: MemberRecord): Uint8Array {
  return Buffer.from(JSON.stringify(record));
}

/** Throws if the bytes aren't a record. */
export function decodeRecord(value: Uint8Array): MemberRecord {
  const record = JSON.parse(Buffer.from(value).toString("utf8")) as MemberRecord;
  if (!isPeerLike(record) || !isReachLike(record)) throw new Error("invalid member record");
  return record;
}

const beatKey = Buffer.from('"beat":');
const bytesOf = ({ buffer, byteOffset, length }: Uint8Array): Buffer =>
  Buffer.from(buffer, byteOffset, length);

/** Whether the two encoded records differ only in their `beat`. */
export function isRenewalOf(before: Uint8Array, after: Uint8Array): boolean {
  const [a, b] = [bytesOf(before), bytesOf(after)];
  const at = b.lastIndexOf(beatKey);
  if (at < 0 || !a.subarray(0, at).equals(b.subarray(0, at))) return false;
  return [a, b].every((value) => /^"beat":\d+}$/.test(value.toString("latin1", at)));
}

function isReachLike(record: MemberRecord): boolean {
  const { unreachable = [], unknown = [], cut, refusals = [], leaseMs = 0, disk, role = "" } = record;
  const areIds = (ids: unknown): boolean => Array.isArray(ids) && ids.every((id) => typeof id === "string");
  return (
    areIds(unreachable) &&
    areIds(unknown) &&
    (cut === undefined || areIds([cut?.members, cut?.unreachable, cut?.unknown])) &&
    Array.isArray(refusals) &&
    areIds(refusals.map((refusal) => refusal?.why)) &&
    Number.isFinite(leaseMs) &&
    typeof role === "string" &&
    (disk === undefined || isDiskReportLike(disk))
  );
}
