/** Reads several buckets with one statement, and so from one snapshot. */
import type { Change } from "../coordination.ts";
import { ReadOnlyError } from "./errors.ts";
import type { Session } from "./session.ts";

export interface ReadRequest {
  readonly bucket: string;
  readonly generation: string;
  /** The highest revision that the node has seen. */
  readonly seen: number;
  /** Only changes after this revision are returned. */
  readonly since: number;
}

/** A value for {@link ReadRequest.since} that requests no changes. */
export const noChanges = Number.MAX_SAFE_INTEGER;

export interface Snapshot {
  /** The bucket's counter. Every revision up to it is in this snapshot or was overwritten. */
  readonly revision: number;
  /** The revision of the last write that was not a renewal. */
  readonly announced: number;
  /** In the order of their revisions. */
  readonly changes: readonly Change[];
}

/** Returns undefined for a bucket whose generation has ended. `key` is included even if it is quiet or unchanged. */
export async function readBuckets(
  { client, statements }: Session,
  requests: readonly ReadRequest[],
  key = "",
): Promise<(Snapshot | undefined)[]> {
  const column = (name: keyof ReadRequest): unknown[] => requests.map((request) => request[name]);
  const values = [column("bucket"), column("generation"), column("seen"), column("since"), key];
  const rows = await client.query(statements.read, values);
  // A pooler can switch servers between statements. A standby's lag must not count as a loss.
  if (rows[0]?.standby === "t") throw new ReadOnlyError();
  return requests.map((_, index) => {
    const own = rows.filter((row) => Number(row.index) === index + 1);
    const head = own.find((row) => row.key === "");
    if (head === undefined) return undefined;
    const changes = own
      .filter((row) => row !== head)
      .map(({ key, revision, value }) => ({
        key: key!,
        revision: Number(revision),
        value: typeof value === "string" ? new Uint8Array(Buffer.from(value, "base64")) : undefined,
      }));
    return { revision: Number(head.revision), announced: Number(head.announced), changes };
  });
}
