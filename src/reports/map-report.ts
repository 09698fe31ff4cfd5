/** Pure functions that encode the partition map for watchers, either in full as columns or as a difference. */

import type { About } from "../config/release.ts";
import { formatAddress } from "../net/addresses.ts";
import {
  type Assignment,
  aboutOf,
  changedPartitions,
  featureLevelOf,
  type Member,
  type PartitionMap,
} from "../ring/partition-map/partition-map.ts";
import type { AssignmentReport, ClientReport, MapChange, MapReport, MemberReport } from "./report.ts";

/** Returns a member's self-description. `Ring.inside` has more of it than the map does. */
export type DescribeMember = (member: Member) => About;

export function mapReport(
  map: PartitionMap,
  coordinator: string,
  about: DescribeMember = aboutOf,
): MapReport {
  const at = memberIndexesOf(map);
  const incoming: Record<string, number> = {};
  const wanted: Record<string, number[]> = {};
  map.assignments.forEach((assignment, partition) => {
    if (assignment.incoming !== "") incoming[partition] = at(assignment.incoming);
    if (!sameIds(assignment.wanted, assignment.replicas)) wanted[partition] = assignment.wanted.map(at);
  });
  return {
    epoch: map.epoch,
    coordinator,
    feature_level: featureLevelOf(map),
    members: map.members.map((member) => memberReport(member, about)),
    owners: map.assignments.map((assignment) => at(assignment.owner)),
    backups: map.assignments.map((assignment) => assignment.replicas.map(at)),
    terms: map.assignments.map((assignment) => assignment.term),
    incoming,
    wanted,
  };
}

/**
 * Omits unchanged assignments even if their members' indexes have changed, because the receiver stores IDs
 * instead of indexes.
 */
export function mapChange(
  map: PartitionMap,
  previous: PartitionMap,
  coordinator: string,
  about: DescribeMember = aboutOf,
): MapChange {
  const at = memberIndexesOf(map);
  const assignments: AssignmentReport[] = [];
  for (const partition of changedPartitions(map, previous)) {
    const assignment = map.assignments[partition]!;
    if (sameAssignment(assignment, previous.assignments[partition])) continue;
    assignments.push([
      partition,
      at(assignment.owner),
      assignment.replicas.map(at),
      assignment.term,
      at(assignment.incoming),
      assignment.wanted.map(at),
    ]);
  }
  const { epoch } = map;
  const cluster = { coordinator, feature_level: featureLevelOf(map) };
  const members = map.members.map((member) => memberReport(member, about));
  return { epoch, previous: previous.epoch, ...cluster, members, rows: assignments };
}

export function memberReport(member: Member, about: DescribeMember): MemberReport {
  const { id, http, zone, leaving, dead } = member;
  const { release, level, disk } = about(member);
  const known = { release, feature_level: level, ...(disk !== undefined && { disk: true as const }) };
  return { id, peer: formatAddress(member), http, zone, leaving, dead, ...known };
}

export function clientReport(client: Member): ClientReport {
  const { release, level } = aboutOf(client);
  return { id: client.id, http: client.http, release, feature_level: level };
}

function memberIndexesOf(map: PartitionMap): (id: string) => number {
  const indexes = new Map(map.members.map(({ id }, i) => [id, i]));
  return (id) => indexes.get(id) ?? -1;
}

function sameAssignment(assignment: Assignment, was: Assignment | undefined): boolean {
  return (
    was !== undefined &&
    assignment.owner === was.owner &&
    assignment.term === was.term &&
    assignment.incoming === was.incoming &&
    sameIds(assignment.replicas, was.replicas) &&
    sameIds(assignment.wanted, was.wanted)
  );
}

function sameIds(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}
