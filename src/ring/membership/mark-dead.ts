/** How a member or a client is declared dead: on exactly the revision of its record that was seen last. */

import { mutants } from "../../base/mutants.ts";
import type { Bucket, Change, WriteResult } from "../../coordination/coordination.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { deathOf, encodeRecord, isClient } from "./member-record.ts";
import type { SeenRecord } from "./membership-view.ts";

/**
 * Puts a mark of death in the place of a member's record, and nothing in that of a client's: there may be many, and nobody asks how they ended. Resolves with
 * what is there now, or undefined if the record isn't the one that was seen. Throws what the bucket throws.
 */
export async function bury(
  bucket: Bucket,
  member: Member,
  { record, revision }: Pick<SeenRecord, "record" | "revision"> = { record: undefined, revision: 0 },
): Promise<Change | undefined> {
  const key = member.id;
  const isOwn = record?.incarnation === member.incarnation;
  const written = (result: WriteResult, value?: Uint8Array): Change | undefined =>
    result.written ? { key, value, revision: result.revision } : undefined;
  const leaseMs = record?.leaseMs;
  const mark = { ...deathOf(member), ...(leaseMs !== undefined && { leaseMs }) };
  if (isOwn && isClient(record) && revision > 0) {
    const removed = written(await bucket.remove(key, revision));
    if (removed !== undefined || (await bucket.get(key)) !== undefined) return removed;
    // It went while this node heard nothing, and that has been forgotten since: so it is removed once more, for all to see.
    const made = await bucket.create(key, encodeRecord(mark));
    return made.written ? written(await bucket.remove(key, made.revision)) : undefined;
  }
  // Another's record is written again as it is, which does it no harm: if that succeeds, it is the latest.
  const value = encodeRecord(isOwn || record === undefined ? mark : record);
  const seen = mutants.verdictOnRenewed ? ((await bucket.get(key))?.revision ?? revision) : revision;
  return written(await (seen === 0 ? bucket.create(key, value) : bucket.update(key, value, seen)), value);
}
