/** Works out from the log's details which columns of a table have changed, in the rows with each watched value. */
import type { CatalogTable } from "./catalog-sql.ts";
import type { LogEntry } from "./change-log.ts";

/**
 * Stands for virtual columns, and for those that were added after the catalog was read. Every update may change them, and `*` reads
 * them. No identifier can contain this character.
 */
export const uncomparedColumns = "\0";

/** The old or the new version of some rows. */
export interface ChangedRows {
  readonly hashes: readonly string[];
  /** Undefined if the rows were inserted or deleted, or nothing more is known. */
  columns: readonly string[] | undefined;
}

interface Candidate extends ChangedRows {
  readonly xid: string;
  readonly isDeleted: boolean;
  /** The digest of the columns outside the primary key, followed by that of the whole row. */
  readonly digest: string;
}

const digestLength = 16;

/** `entries` must be all of the table's entries from each of their transactions. */
export function changedRowsOf(table: CatalogTable, entries: readonly LogEntry[]): ChangedRows[] {
  const rows: ChangedRows[] = [];
  const candidates: Candidate[] = [];
  for (const { xid, hashes, details } of entries) {
    const [operation, layout, ...items] = details ?? [];
    // Otherwise the trigger has compared other columns than the table has.
    const isKnown = layout === table.layout;
    if (isKnown && operation === "UPDATE")
      rows.push({ hashes: hashes.flat(), columns: [uncomparedColumns, ...(items as string[])] });
    else
      for (const [i, ofRow] of hashes.entries()) {
        const row = { hashes: ofRow, columns: undefined };
        const digest = items[i];
        // An equal row that moves from a child table to its parent would appear in `ONLY parent`.
        if (!isKnown || !digest || table.members.length > 1) rows.push(row);
        else candidates.push({ ...row, xid, isDeleted: operation === "DELETE", digest });
      }
  }
  pairUp(candidates, 2 * digestLength, []);
  pairUp(candidates, digestLength, [uncomparedColumns, ...table.primary_key]);
  return [...rows, ...candidates];
}

/** Turns a deleted and an inserted row of one transaction into an update of `columns`, if their digests start alike. */
function pairUp(candidates: readonly Candidate[], length: number, columns: readonly string[]): void {
  const keyOf = ({ xid, digest }: Candidate): string => `${xid} ${digest.slice(0, length)}`;
  const unpaired = candidates.filter((row) => row.columns === undefined);
  const deleted = new Map<string, Candidate[]>();
  for (const row of unpaired.filter(({ isDeleted }) => isDeleted))
    deleted.get(keyOf(row))?.push(row) ?? deleted.set(keyOf(row), [row]);
  for (const row of unpaired.filter(({ isDeleted }) => !isDeleted)) {
    const old = deleted.get(keyOf(row))?.pop();
    if (old !== undefined) old.columns = row.columns = columns;
  }
}
