/** The string form of entry versions and fencing tokens. */

import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import type { Version } from "../../engine/operations/types/entries.ts";

const sinceDigits = 10;
/** The second part of a version is twice the LSN, plus one if the entry is stale. */
const changeDigits = 15;
const versionPattern = new RegExp(`^\\d{${sinceDigits + changeDigits}}$`);

/** Formats a version as 25 digits. A later version of a key is greater, whether compared as a string or as a number. */
export function versionText({ since, lsn, isStale = false }: Version): string {
  const change = 2 * lsn + (isStale ? 1 : 0);
  return `${since}`.padStart(sinceDigits, "0") + `${change}`.padStart(changeDigits, "0");
}

/** Throws OPTION_INVALID. */
export function versionOf(text: string): Version {
  if (typeof text === "string" && versionPattern.test(text)) {
    const change = Number(text.slice(sinceDigits));
    const since = Number(text.slice(0, sinceDigits));
    return { since, lsn: Math.floor(change / 2), isStale: change % 2 === 1 };
  }
  throw new RingcacheError(
    "OPTION_INVALID",
    `version must be a value returned by entry(), not ${described(text)}`,
  );
}
