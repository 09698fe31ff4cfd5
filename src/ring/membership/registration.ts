/** Claims a starting node's id, which no live node may hold. */

import { isTransientStoreError, RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { Bucket, Entry } from "../../coordination/coordination.ts";
import { formatAddress } from "../../net/addresses.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import { aboutOf } from "../partition-map/partition-map.ts";
import type { MembershipFacts } from "./facts.ts";
import { decodeRecord, type MemberRecord } from "./member-record.ts";

export interface Registration {
  readonly bucket: Bucket;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly leaseMs: number;
  readonly facts: MembershipFacts;
  /** Writes this node's record over `revision`, or creates it for 0. Returns false on a conflict. */
  write(revision: number): Promise<boolean>;
  /** Whether the record's incarnation was this process before fencing. */
  isPast(record: MemberRecord): boolean;
  /**
   * How long a member must be silent before its lease has certainly run out. `record` is undefined if it is unreadable.
   */
  waitMs(record: MemberRecord | undefined): number;
  isStopped(): boolean;
}

/**
 * Resolves with true once this node's record is stored. Resolves with false if an unacknowledged write stored
 * it earlier and this incarnation has since been declared dead, so it can never be a member. Throws
 * NODE_ID_IN_USE, CLOSED and store errors; transient ones are retried for ten leases.
 */
export async function claimId(
  { id, incarnation }: PeerIdentity,
  registration: Registration,
): Promise<boolean> {
  const { bucket, runtime, log, leaseMs, facts, isPast, write, isStopped } = registration;
  let holder: { revision: number; sinceMs: number } | undefined;
  const giveUpAtMs = runtime.monotonicMs() + 10 * leaseMs;
  while (!isStopped()) {
    try {
      const entry = await bucket.get(id);
      const record = entry === undefined ? undefined : recordOf(entry);
      if (record?.dead === true && record.incarnation === incarnation) return false;
      const isOurs = record !== undefined && (record.incarnation === incarnation || isPast(record));
      const isEnded =
        record !== undefined &&
        (record.dead === true || (!isOurs && (await waitOutPredecessor(record, registration))));
      const isTaken = entry !== undefined && !isEnded && !isOurs;
      let free = !isTaken;
      if (isTaken) {
        const isFirst = holder === undefined;
        holder ??= { revision: entry.revision, sinceMs: runtime.monotonicMs() };
        // A renewal while we wait proves that the holder is alive.
        const isRenewed = entry.revision > holder.revision;
        if (record === undefined) {
          if (isRenewed) throw foreignKeyError(entry, bucket.name);
        } else if (isRenewed || (await facts.isAlive(record))) throw idInUseError(record);
        // Silence proves nothing, so wait out the lease. If the other members prove a crash, they mark the
        // record dead sooner.
        free = hasWaitedOutLease(holder.sinceMs, record, registration);
        free ||= record !== undefined && (await facts.hasExited(record));
        if (isFirst && !free) logWait(log, id, record);
      }
      if (free && (await write(entry?.revision ?? 0))) return true;
    } catch (error) {
      if (!isTransientStoreError(error) || runtime.monotonicMs() > giveUpAtMs) throw error;
    }
    await sleep(runtime, Math.min(100, leaseMs / 10));
  }
  throw new RingcacheError("CLOSED", "the ring was closed");
}

function hasWaitedOutLease(
  sinceMs: number,
  record: MemberRecord | undefined,
  { runtime, facts, waitMs }: Registration,
): boolean {
  return runtime.monotonicMs() - sinceMs >= waitMs(record) && !facts.isOutsider();
}

/**
 * Whether the record is that of this disk's previous node. If so, first waits until that node's near cache has expired,
 * because only its thread may have died.
 */
async function waitOutPredecessor(record: MemberRecord, { runtime, facts }: Registration): Promise<boolean> {
  if (!facts.isPredecessor(record)) return false;
  const { lingersMs = 0 } = aboutOf(record);
  if (lingersMs > 0) await sleep(runtime, lingersMs);
  return true;
}

function logWait(log: Log, id: string, record: MemberRecord | undefined): void {
  const address = record === undefined ? "" : formatAddress(record);
  const why =
    record === undefined
      ? `the member record of ${id} is unreadable: waiting one lease in case a live node rewrites it`
      : `another process has the id ${id} and is unresponsive at ${address}: waiting for its lease to expire`;
  log.warn({ event: "id-waits", address }, why);
}

function recordOf({ value }: Entry): MemberRecord | undefined {
  try {
    return decodeRecord(value);
  } catch {
    return undefined;
  }
}

function foreignKeyError({ key }: Entry, bucket: string): RingcacheError {
  const message = `the key ${key} of the bucket ${bucket} is being written but is not a member record: another application uses that bucket, so choose another --platform`;
  return new RingcacheError("COORDINATION_REFUSED", message);
}

function idInUseError(record: MemberRecord): RingcacheError {
  return new RingcacheError(
    "NODE_ID_IN_USE",
    `node "${record.id}" is already running at ${formatAddress(record)}: choose another node id or stop that one`,
  );
}
