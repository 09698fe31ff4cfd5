/** Versions of entries, and fencing tokens, as applications see them. */

import { RingcacheError } from "../../base/errors.ts";
import type { Version } from "../../cache/operations/types/entries.ts";
import { described } from "../../config/options.ts";

const sinceDigits = 10;
/** Of twice the number of the write; and one more once the entry's life has ended. */
const changeDigits = 15;
const form = new RegExp(`^\\d{${sinceDigits + changeDigits}}$`);

/** 25 digits. A later version of a key is greater, compared as texts or as numbers. */
export function versionText({ since, lsn, isStale = false }: Version): string {
  const change = 2 * lsn + (isStale ? 1 : 0);
  return `${since}`.padStart(sinceDigits, "0") + `${change}`.padStart(changeDigits, "0");
}

/** Throws OPTION_INVALID. */
export function versionOf(text: string): Version {
  if (typeof text === "string" && form.test(text)) {
    const change = Number(text.slice(sinceDigits));
    const since = Number(text.slice(0, sinceDigits));
    return { since, lsn: Math.floor(change / 2), isStale: change % 2 === 1 };
  }
  throw new RingcacheError(
    "OPTION_INVALID",
    `version must be a value returned by entry(), not ${described(text)}`,
  );
}
