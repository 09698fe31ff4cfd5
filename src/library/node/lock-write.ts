import { fromNow } from "../../engine/keyspace/expiry.ts";
import { putOf, type Version } from "../../engine/operations/types/entries.ts";
import { Flag } from "../../storage/extension.ts";

/** Takes a free lock, or renews one that has this version. A lock is pinned, so that it is never evicted. */
export function lockWriteOf(
  key: Buffer,
  holder: Buffer,
  ttlMs: number,
  version?: Version,
): ReturnType<typeof putOf> {
  const condition = version === undefined ? "absent" : { tokenEpoch: version.tokenEpoch, lsn: version.lsn };
  return putOf(key, holder, { expiry: fromNow(ttlMs), flags: Flag.pinned, if: condition });
}
