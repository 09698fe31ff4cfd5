/** Builds a node's stats and status reports, as pure functions of the partition map and a few counters. */
import type { NodeConfig } from "../config/config.ts";
import { hasDisk } from "../ring/partition-map/disks.ts";
import {
  type Assignment,
  aboutOf,
  copiesOf,
  featureLevelOf,
  type Member,
  type PartitionMap,
} from "../ring/partition-map/partition-map.ts";
import type { RingStats } from "../ring/ring-options.ts";
import { clientReport, type DescribeMember, memberReport } from "./map-report.ts";
import type { StatsReport, StatusReport } from "./report.ts";

/** This node's current data size, and its counters since startup. */
export interface Totals {
  /** Entries in owned partitions. */
  readonly entries: number;
  readonly entriesWithTtl: number;
  /** Entries in replicas. */
  readonly replicaEntries: number;
  /** The memory used by entries, including replicas. */
  readonly memoryBytes: number;
  readonly memoryMaxBytes: number;
  readonly hits: number;
  readonly misses: number;
  readonly expired: number;
  readonly evicted: number;
  readonly cleaned: number;
  readonly lost: number;
}

export interface StatsSources {
  readonly node: string;
  readonly map: PartitionMap;
  /** The partitions that the node serves, in order. */
  readonly owned: readonly number[];
  readonly totals: Totals;
  readonly ring: RingStats;
}

export function statsReport({ node, map, owned, totals, ring }: StatsSources): StatsReport {
  const copies = copiesOf(map);
  const replicas = map.assignments.flatMap((assignment, partition) =>
    assignment.replicas.includes(node) ? [partition] : [],
  );
  return {
    node_id: node,
    entries: totals.entries,
    entries_with_ttl: totals.entriesWithTtl,
    partitions: owned,
    partition_count: owned.length,
    partition_copies: owned.map((partition) => copies[partition] ?? 0),
    backup_partitions: replicas,
    backup_partition_count: replicas.length,
    backup_entries: totals.replicaEntries,
    under_replicated: underReplicated(map, copies),
    memory_bytes: totals.memoryBytes,
    memory_max_bytes: totals.memoryMaxBytes,
    total_hits: totals.hits,
    total_misses: totals.misses,
    total_expired_by_ttl: totals.expired,
    total_evicted: totals.evicted,
    total_cleaned_by_release: totals.cleaned,
    total_partitions_lost: totals.lost,
    ring,
  };
}

export interface StatusSources {
  readonly config: Pick<NodeConfig, "platform" | "backups"> & Partial<Pick<NodeConfig, "eviction">>;
  readonly map: PartitionMap;
  /** Empty if none is known. */
  readonly coordinator: string;
  /** The state of the connection to the coordination store. */
  readonly coordination: string;
  readonly warnings: readonly string[];
  readonly clients?: readonly Member[];
  readonly about?: DescribeMember;
}

export function statusReport({
  config,
  map,
  coordinator,
  coordination,
  warnings,
  clients = [],
  about = aboutOf,
}: StatusSources): StatusReport {
  const copies = copiesOf(map);
  const owned = count(map.assignments.map((assignment) => assignment.owner));
  const held = count(map.assignments.flatMap((assignment) => assignment.replicas));
  const living = livingIds(map);
  const lacking = new Set(underReplicated(map, copies));
  const isUnowned = (assignment: Assignment): boolean => !living.has(assignment.owner);
  const isUnstable = (assignment: Assignment, partition: number): boolean =>
    lacking.has(partition) ||
    isSyncing(assignment, living) ||
    assignment.incoming !== "" ||
    isUnowned(assignment);
  return {
    platform: config.platform,
    epoch: map.epoch,
    coordinator,
    coordination,
    warnings,
    feature_level: featureLevelOf(map),
    ...(config.eviction !== undefined && { eviction: config.eviction }),
    backups: config.backups,
    members: map.members.map((member) => ({
      ...memberReport(member, about),
      partitions: owned.get(member.id) ?? 0,
      backups: held.get(member.id) ?? 0,
    })),
    clients: clients.map(clientReport),
    copies: Object.fromEntries(count(copies)),
    ...diskCounts(map),
    ...awaitedDisks(map, copies),
    under_replicated_partitions: lacking.size,
    copying_partitions: map.assignments.filter((assignment) => isSyncing(assignment, living)).length,
    moving_partitions: map.assignments.filter((assignment) => assignment.incoming !== "").length,
    unowned_partitions: map.assignments.filter(isUnowned).length,
    unsettled_partitions: map.assignments.filter(isUnstable).length,
  };
}

/**
 * Partitions with fewer replicas than planned. This excludes partitions that have enough replicas on other
 * nodes than planned, as after a join, because their data is not at risk.
 */
function underReplicated(map: PartitionMap, copies: readonly number[]): number[] {
  return map.assignments.flatMap(({ wanted }, partition) =>
    copies[partition]! < 1 + wanted.length ? [partition] : [],
  );
}

/** Whether a live owner still has to sync a planned replica or owner. */
function isSyncing({ owner, replicas, wanted, incoming }: Assignment, living: ReadonlySet<string>): boolean {
  const lacks = (id: string): boolean => id !== owner && !replicas.includes(id);
  return living.has(owner) && (wanted.some(lacks) || (incoming !== "" && lacks(incoming)));
}

/** Empty if no node has a disk. */
function diskCounts({
  members,
  assignments,
}: PartitionMap): Pick<StatusReport, "on_disks" | "on_one_disk_partitions"> {
  const withDisk = new Set(members.filter(hasDisk).map(({ id }) => id));
  if (withDisk.size === 0) return {};
  const disks = assignments.map(
    ({ owner, replicas }) => [owner, ...replicas].filter((id) => withDisk.has(id)).length,
  );
  const couldBeTwo = ({ wanted }: Assignment): boolean => withDisk.size > 1 && wanted.length > 0;
  return {
    on_disks: Object.fromEntries(count(disks)),
    on_one_disk_partitions: assignments.filter(
      (assignment, partition) => disks[partition]! < 2 && couldBeTwo(assignment),
    ).length,
  };
}

function awaitedDisks(
  { members, assignments }: PartitionMap,
  copies: readonly number[],
): Pick<StatusReport, "awaited_disks"> {
  const unavailable = assignments.filter((_, partition) => copies[partition] === 0);
  const holders = new Set(unavailable.flatMap(({ owner, replicas }) => [owner, ...replicas]));
  const awaited = members.filter((member) => holders.has(member.id) && hasDisk(member));
  return awaited.length === 0 ? {} : { awaited_disks: awaited.map(({ id }) => id).sort() };
}

function livingIds(map: PartitionMap): ReadonlySet<string> {
  return new Set(map.members.filter(({ dead }) => dead === "").map(({ id }) => id));
}

function count<T>(items: readonly T[]): Map<T, number> {
  const counts = new Map<T, number>();
  for (const item of items) counts.set(item, (counts.get(item) ?? 0) + 1);
  return counts;
}
