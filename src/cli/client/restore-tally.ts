/** Counts the outcomes of a restore and formats its summary. */
import { counted } from "../../base/counted.ts";
import type { Imported } from "../../node/backup/import.ts";
import { clientKey } from "../../storage/databases.ts";
import { printable } from "../terminal/printable.ts";

const namedConflictsMax = 10;
const nameLengthMax = 100;

export interface RestoreCounts extends Required<Imported> {
  /** Keys of an attic that were deleted later. */
  superseded: number;
  /** Live keys that a newer replica in the attic shows to be deleted or expired. */
  removed: number;
  /** Keys that differ between an attic and the cluster, with neither known to be newer. */
  conflicts: number;
}

export class RestoreTally {
  readonly counts: RestoreCounts = {
    stored: 0,
    kept: 0,
    expired: 0,
    unsaved: 0,
    superseded: 0,
    removed: 0,
    conflicts: 0,
  };
  readonly #conflicting: string[] = [];

  add({
    stored = 0,
    kept = 0,
    expired = 0,
    unsaved = 0,
    superseded = 0,
  }: Partial<Imported & { superseded: number }>): void {
    this.counts.stored += stored;
    this.counts.kept += kept;
    this.counts.expired += expired;
    this.counts.unsaved += unsaved;
    this.counts.superseded += superseded;
  }

  conflict(key: Buffer): void {
    if (++this.counts.conflicts > namedConflictsMax) return;
    this.#conflicting.push(printable(clientKey(key).toString("utf8", 0, nameLengthMax)));
  }

  /** Without a full stop. */
  get summary(): string {
    const { stored, kept, expired, unsaved, superseded, removed } = this.counts;
    const others = [
      ...(kept > 0 ? [`${counted(kept, "already existed and was", "already existed and were")} kept`] : []),
      ...(expired > 0 ? [`${expired.toLocaleString("en-US")} had expired`] : []),
      ...(unsaved > 0
        ? [
            `${counted(unsaved, "unsaved entry of a backed cache was", "unsaved entries of backed caches were")} skipped`,
          ]
        : []),
      ...(superseded > 0
        ? [
            `${counted(superseded, "was left out because it was", "were left out because they were")} deleted later`,
          ]
        : []),
      ...(removed > 0
        ? [`${counted(removed, "that had been deleted was", "that had been deleted were")} removed again`]
        : []),
    ];
    return [`${counted(stored, "entry was", "entries were")} restored`, ...others].join(", ");
  }

  get conflictReport(): string {
    const { conflicts } = this.counts;
    const names = `${this.#conflicting.join(", ")}${conflicts > namedConflictsMax ? ", ..." : ""}`;
    return (
      `${counted(conflicts, "key differs", "keys differ")} between the attic and the cluster, and it is unknown which value is newer: ${names}\n` +
      "Such keys are left unchanged, so don't delete the attic yet. Run the command again with --keep-existing to keep " +
      "the cluster's values, or with --replace to take the attic's."
    );
  }
}
