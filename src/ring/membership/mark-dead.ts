/** Marks a member or client dead by a compare-and-set on the last seen revision of its record. */

import type { Bucket, Change, WriteResult } from "../../coordination/coordination.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { deathRecordOf, encodeRecord, isClient } from "./member-record.ts";
import type { SeenRecord } from "./membership-view.ts";

/**
 * Replaces a member's record with a death record. A client's record is deleted instead, because there may be
 * many clients and how they ended doesn't matter. Resolves with the resulting change, or with undefined if
 * the record has changed since it was seen. Bucket errors are rethrown.
 */
export async function markDead(
  bucket: Bucket,
  member: Member,
  { record, revision }: Pick<SeenRecord, "record" | "revision"> = { record: undefined, revision: 0 },
): Promise<Change | undefined> {
  const key = member.id;
  const isOwn = record?.incarnation === member.incarnation;
  const written = (result: WriteResult, value?: Uint8Array): Change | undefined =>
    result.written ? { key, value, revision: result.revision } : undefined;
  const leaseMs = record?.leaseMs;
  const mark = { ...deathRecordOf(member), ...(leaseMs !== undefined && { leaseMs }) };
  if (isOwn && isClient(record) && revision > 0) {
    const removed = written(await bucket.remove(key, revision));
    if (removed !== undefined || (await bucket.get(key)) !== undefined) return removed;
    // The record was deleted and purged while this node received no updates. Recreate and delete it, so that
    // all watchers see the deletion.
    const made = await bucket.create(key, encodeRecord(mark));
    return made.written ? written(await bucket.remove(key, made.revision)) : undefined;
  }
  // Another incarnation's record is rewritten unchanged. That is harmless, and success proves that it is the latest.
  const value = encodeRecord(isOwn || record === undefined ? mark : record);
  const write = revision === 0 ? bucket.create(key, value) : bucket.update(key, value, revision);
  return written(await write, value);
}
