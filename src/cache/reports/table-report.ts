/**
 * Pure functions that encode the partition map for watchers, either in full as columns or as a difference.
 */

import type { About } from "../../config/release.ts";
import { formatAddress } from "../../net/addresses.ts";
import {
  aboutOf,
  changedPartitions,
  featureLevelOf,
  type Member,
  type Row,
  type Table,
} from "../../ring/partition-map/partition-map.ts";
import type { ClientReport, MemberReport, RowReport, TableChange, TableReport } from "./report.ts";

/** Returns a member's self-description. `Ring.inside` has more of it than the map does. */
export type Telling = (member: Member) => About;

export function tableReport(table: Table, coordinator: string, about: Telling = aboutOf): TableReport {
  const at = placesOf(table);
  const incoming: Record<string, number> = {};
  const wanted: Record<string, number[]> = {};
  table.rows.forEach((row, partition) => {
    if (row.incoming !== "") incoming[partition] = at(row.incoming);
    if (!sameIds(row.wanted, row.backups)) wanted[partition] = row.wanted.map(at);
  });
  return {
    epoch: table.epoch,
    coordinator,
    feature_level: featureLevelOf(table),
    members: table.members.map((member) => memberReport(member, about)),
    owners: table.rows.map((row) => at(row.owner)),
    backups: table.rows.map((row) => row.backups.map(at)),
    terms: table.rows.map((row) => row.term),
    incoming,
    wanted,
  };
}

/**
 * Omits unchanged assignments even if their members' indexes have changed, because the receiver stores IDs
 * instead of indexes.
 */
export function tableChange(
  table: Table,
  previous: Table,
  coordinator: string,
  about: Telling = aboutOf,
): TableChange {
  const at = placesOf(table);
  const rows: RowReport[] = [];
  for (const partition of changedPartitions(table, previous)) {
    const row = table.rows[partition]!;
    if (sameRow(row, previous.rows[partition])) continue;
    rows.push([
      partition,
      at(row.owner),
      row.backups.map(at),
      row.term,
      at(row.incoming),
      row.wanted.map(at),
    ]);
  }
  const { epoch } = table;
  const cluster = { coordinator, feature_level: featureLevelOf(table) };
  const members = table.members.map((member) => memberReport(member, about));
  return { epoch, previous: previous.epoch, ...cluster, members, rows };
}

export function memberReport(member: Member, about: Telling): MemberReport {
  const { id, http, zone, leaving, dead } = member;
  const { release, level, disk } = about(member);
  const known = { release, feature_level: level, ...(disk !== undefined && { disk: true as const }) };
  return { id, peer: formatAddress(member), http, zone, leaving, dead, ...known };
}

export function clientReport(client: Member): ClientReport {
  const { release, level } = aboutOf(client);
  return { id: client.id, http: client.http, release, feature_level: level };
}

function placesOf(table: Table): (id: string) => number {
  const places = new Map(table.members.map(({ id }, i) => [id, i]));
  return (id) => places.get(id) ?? -1;
}

function sameRow(row: Row, was: Row | undefined): boolean {
  return (
    was !== undefined &&
    row.owner === was.owner &&
    row.term === was.term &&
    row.incoming === was.incoming &&
    sameIds(row.backups, was.backups) &&
    sameIds(row.wanted, was.wanted)
  );
}

function sameIds(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}
