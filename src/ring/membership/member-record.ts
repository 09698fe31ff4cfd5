/** What a node writes into the members bucket: itself, and whether it has been declared dead. */
import { type DiskReport, isDiskReportLike } from "../partition-map/disks.ts";
import { isPeerLike } from "../partition-map/map-wire.ts";
import { type History, type Member, redisAddressOf } from "../partition-map/partition-map.ts";
import type { SharedSettings } from "./shared-settings.ts";

/** What a member knows of its links to the others. */
export interface Reach {
  /** Ids of the members that it can't reach. */
  readonly unreachable: readonly string[];
  /** Ids of those that it hasn't reached yet. */
  readonly unknown: readonly string[];
}

/** {@link Reach} as `reach.ts` writes it: a bit for each member of a table, in base64. */
export interface ReachBits {
  /** Tells which members. */
  readonly members: string;
  readonly unreachable: string;
  readonly unknown: string;
}

/** Why a node that wants to join isn't taken in. */
export interface Refusal {
  readonly incarnation: string;
  /** A sentence for people. */
  readonly why: string;
}

/** Without {@link Reach} and `cut`: a mark of death, or a node that has no links yet. */
export interface MemberRecord extends Omit<Member, "dead">, Partial<Reach> {
  /** Absent: it is a member, or wants to be one. */
  readonly role?: "client";
  /** In place of {@link Reach}, if that would name many. */
  readonly cut?: ReachBits;
  /** Written in place of a member's record when it is declared dead. */
  readonly dead?: boolean;
  /** By the member that coordinates; absent if there are none. */
  readonly refusals?: readonly Refusal[];
  /** The epoch of the last table that this member knows, and the life of the store that it knows of; absent if none. */
  readonly lastTable?: LastTable;
  /** For how long the member trusts its last renewal: who judges it waits that long, whatever its own lease is. */
  readonly leaseMs?: number;
  /** What the member was told and all should have alike; absent in records of older releases. */
  readonly settings?: SharedSettings;
  /** The copies that it offers from before a restart or a pause. */
  readonly disk?: DiskReport;
  /** Makes every renewal a different value. */
  readonly beat: number;
}

export interface LastTable {
  readonly generation: string;
  readonly epoch: number;
  /** Of which history the table is, {@link History.id}; absent if it has none. */
  readonly history?: string;
}

/** Whatever else a later release may know that isn't a member counts as one. */
export function isClient(record: MemberRecord | undefined): boolean {
  return record?.role !== undefined;
}

export function memberOfRecord(record: MemberRecord): Member {
  const { id, incarnation, host, port, http, zone, leaving, about } = record;
  const more = { ...redisAddressOf(record), ...(about !== undefined && { about }) };
  return { id, incarnation, host, port, http, ...more, zone, leaving, dead: "" };
}

/** What marks the member's incarnation dead. */
export function deathOf(member: Member): MemberRecord {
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

/** Whether the two values are of one record before and after a renewal. */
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
