/**
 * Applies an owner's changes to its own assignments. Only a live owner adds or drops replicas or hands a
 * partition over, so it always knows every replica that could be promoted. (This is PacificA's
 * reconfiguration by the primary: Lin et al., "PacificA: Replication in Log-Based Distributed Storage
 * Systems", 2008.)
 */
import type { PeerIdentity } from "../../peers/messages.ts";
import { type Member, memberOf, type Row, type Table } from "../partition-map/partition-map.ts";

/** `since` identifies the ownership epoch in which the change was requested. It is ignored in a later one. */
export interface Change {
  readonly partition: number;
  readonly since: number;
  /**
   * - `add`: the member is synced and already required for every write, and becomes a replica.
   * - `drop`: the member stops being a replica.
   * - `hand`: the replica becomes the owner, and the owner a replica.
   */
  readonly kind: "add" | "drop" | "hand";
  readonly member: PeerIdentity;
}

/**
 * Applies those of `owner`'s changes that are still valid, and returns the new map with an empty `writer`, or
 * undefined if none is. Pass the same `epoch` when merging several owners' changes into one map.
 */
export function reconfigure(
  table: Table,
  owner: PeerIdentity,
  changes: readonly Change[],
  epoch = table.epoch + 1,
): Table | undefined {
  if (living(table, owner) === undefined) return undefined;
  const rows = table.rows.slice();
  let changed = false;
  for (const change of changes) {
    const row = rows[change.partition];
    if (row === undefined || row.owner !== owner.id || row.since !== change.since) continue;
    const next = changeRow(row, change, table, epoch);
    if (next === undefined) continue;
    rows[change.partition] = next;
    changed = true;
  }
  return changed ? { ...table, epoch, rows, writer: "" } : undefined;
}

function changeRow(row: Row, { kind, member }: Change, table: Table, epoch: number): Row | undefined {
  const { id } = member;
  const isBackup = row.backups.includes(id);
  switch (kind) {
    case "add":
      // `wanted` lists the next owner's replicas, so it may include the current owner.
      if (isBackup || id === row.owner || living(table, member) === undefined) return undefined;
      if (row.incoming !== id && !row.wanted.includes(id)) return undefined;
      // An owner that adds a replica is already serving, so its takeover delay is over.
      return { ...row, backups: [...row.backups, id], term: epoch, wait: false };
    case "drop":
      if (!isBackup || memberOf(table, id)?.incarnation !== member.incarnation) return undefined;
      return { ...row, backups: row.backups.filter((other) => other !== id), term: epoch };
    case "hand":
      if (!isBackup || row.incoming !== id || living(table, member) === undefined) return undefined;
      return {
        ...row,
        owner: id,
        backups: [row.owner, ...row.backups.filter((other) => other !== id)],
        term: epoch,
        since: epoch,
        came: "handover",
        wait: false,
        incoming: "",
      };
  }
}

function living(table: Table, { id, incarnation }: PeerIdentity): Member | undefined {
  const member = memberOf(table, id);
  return member?.incarnation === incarnation && member.dead === "" ? member : undefined;
}
