/** The string form of entry versions and of the fencing tokens of locks. */

import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import type { Version } from "../../engine/operations/types/entries.ts";
import { parseToken, tokenOf } from "../../ring/partition-map/tokens.ts";

/** Formats a version as 25 digits. A later version of a key is greater, whether compared as a string or as a number. */
export function versionText({ tokenEpoch, lsn, isStale = false }: Version): string {
  return tokenOf(tokenEpoch, 2 * lsn + (isStale ? 1 : 0));
}

/** Throws OPTION_INVALID. */
export function versionOf(text: string): Version {
  const parts = typeof text === "string" ? parseToken(text) : undefined;
  if (parts !== undefined) {
    const [tokenEpoch, change] = parts;
    return { tokenEpoch, lsn: Math.floor(change / 2), isStale: change % 2 === 1 };
  }
  throw new RingcacheError(
    "OPTION_INVALID",
    `version must be a value returned by entry(), not ${described(text)}`,
  );
}
