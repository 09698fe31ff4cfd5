/** Formats partition maps for the trace. */
import type { Row, Table } from "../../src/ring/partition-map/partition-map.ts";

/** Lists the members and the assignments that changed. */
export function describeTable({ epoch, members, rows }: Table, before: Table | undefined): string {
  const states = members.map(
    ({ id, dead, leaving }) => `${id}${leaving ? " leaving" : ""}${dead && ` ${dead}`}`,
  );
  const changed = rows.flatMap((row, partition) => {
    const text = describeRow(row);
    return before !== undefined && text === describeRow(before.rows[partition]!)
      ? []
      : [`${partition}: ${text}`];
  });
  return [`${epoch} of ${states.join(", ")}`, ...changed].join("; ");
}

function describeRow({ owner, backups, incoming, wanted, came, since, wait }: Row): string {
  const to = incoming === "" ? "" : ` to ${incoming}`;
  return `${owner || "-"}+${backups}${to} wants ${wanted} (${came} ${since}${wait ? ", waits" : ""})`;
}
