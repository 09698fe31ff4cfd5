import { expect, test } from "vitest";
import {
  type Assignment,
  emptyMap,
  type Member,
  type PartitionMap,
} from "../ring/partition-map/partition-map.ts";
import type { RingStats } from "../ring/ring-options.ts";
import { statsReport, statusReport } from "./status-report.ts";

function member(id: string, extra: Partial<Member> = {}): Member {
  const address = { id, incarnation: `${id}1`, host: "h", port: 1, http: `${id}:80` };
  return { ...address, zone: "", leaving: false, dead: "", ...extra };
}

const blank = emptyMap(1).assignments[0]!;
const assignment = (owner: string, replicas: string[], extra: Partial<Assignment> = {}): Assignment => ({
  ...blank,
  ...{ owner, replicas, wanted: replicas, term: 1, ownershipEpoch: 1 },
  ...extra,
});

const about = { release: "9.1.0", protocols: [2, 3], level: 7 } as const;
/** One assignment of every kind. */
const map: PartitionMap = {
  epoch: 9,
  writer: "",
  members: [
    member("a", { zone: "z", about }),
    member("b", { leaving: true }),
    member("c", { dead: "silent" }),
  ],
  assignments: [
    assignment("a", ["b"]), // 0: healthy
    assignment("a", ["c"], { wanted: ["b"] }), // 1: its replica is dead, and another must be synced
    assignment("b", ["a"], { incoming: "a", wanted: ["b"] }), // 2: about to be handed to its replica
    assignment("c", ["c2"], { wanted: [] }), // 3: no live holder
    assignment("a", [], { wanted: [] }), // 4: no node is available for a replica
    assignment("b", ["a"], { wanted: ["d"] }), // 5: enough replicas, but one will move
    blank, // 6: never owned
    assignment("b", [], { incoming: "a", wanted: [] }), // 7: its next owner is being synced
  ],
};
const ring: RingStats = {
  num_partitions: 8,
  num_nodes: 3,
  owned_partitions: 3,
  is_coordinator: true,
  is_rebalancing: false,
  partitions_by_node: { a: 3 },
};

test("status counts copies, and under-replicated, syncing, moving and unowned partitions", () => {
  const config = { platform: "p", backups: 1 };
  const first = { release: "0.1.0", feature_level: 1 };
  expect(statusReport({ config, map, coordinator: "a", coordination: "connected", warnings: [] })).toEqual({
    platform: "p",
    epoch: 9,
    coordinator: "a",
    coordination: "connected",
    warnings: [],
    feature_level: 1,
    backups: 1,
    members: [
      {
        ...{
          id: "a",
          peer: "h:1",
          http: "a:80",
          zone: "z",
          leaving: false,
          dead: "",
          partitions: 3,
          backups: 2,
        },
        ...{ release: "9.1.0", feature_level: 7 },
      },
      {
        ...{
          id: "b",
          peer: "h:1",
          http: "b:80",
          zone: "",
          leaving: true,
          dead: "",
          partitions: 3,
          backups: 1,
        },
        ...first,
      },
      {
        ...{ id: "c", peer: "h:1", http: "c:80", zone: "", leaving: false, ...first },
        ...{ dead: "silent", partitions: 1, backups: 1 },
      },
    ],
    clients: [],
    copies: { 0: 2, 1: 3, 2: 3 },
    under_replicated_partitions: 3,
    copying_partitions: 3,
    moving_partitions: 2,
    unowned_partitions: 2,
    unsettled_partitions: 6,
  });
});

test("status counts the disks per partition, and the partitions that could be on more disks", () => {
  const withDisk = (id: string): Member => member(id, { about: { ...about, disk: "boot" } });
  const reported = (members: Member[], assignments: Assignment[]) => {
    const config = { platform: "p", backups: 1 };
    const known = { ...map, members, assignments };
    return statusReport({ config, map: known, coordinator: "a", coordination: "connected", warnings: [] });
  };
  const assignments = [
    assignment("a", ["b"]),
    assignment("a", ["c"]),
    assignment("c", []),
    assignment("b", [], { wanted: [] }),
  ];
  const report = reported([withDisk("a"), withDisk("b"), member("c")], assignments);
  expect(report.on_disks).toEqual({ 0: 1, 1: 2, 2: 1 });
  expect(report.on_one_disk_partitions).toBe(1);
  expect(report.members.map(({ disk }) => disk)).toEqual([true, true, undefined]);
  // With one disk no partition can be on two.
  expect(reported([withDisk("a"), member("b"), member("c")], assignments).on_one_disk_partitions).toBe(0);
  expect(Object.keys(reported([member("a"), member("b"), member("c")], assignments))).not.toContain(
    "on_disks",
  );
});

test("stats lists the node's owned partitions with their copy counts, and its replicas", () => {
  const totals = {
    entries: 5,
    entriesWithTtl: 2,
    memoryBytes: 7,
    memoryMaxBytes: 9,
    hits: 10,
    misses: 11,
    evicted: 6,
    replicaEntries: 7,
    expired: 1,
    cleaned: 3,
    lost: 4,
  };
  expect(statsReport({ node: "a", map, owned: [0, 1, 4], totals, ring })).toEqual({
    node_id: "a",
    entries: 5,
    entries_with_ttl: 2,
    partitions: [0, 1, 4],
    partition_count: 3,
    partition_copies: [2, 1, 1],
    backup_partitions: [2, 5],
    backup_partition_count: 2,
    backup_entries: 7,
    under_replicated: [1, 3, 6],
    memory_bytes: 7,
    memory_max_bytes: 9,
    total_hits: 10,
    total_misses: 11,
    total_expired_by_ttl: 1,
    total_evicted: 6,
    total_cleaned_by_release: 3,
    total_partitions_lost: 4,
    ring,
  });
});

test("status handles a cluster of the maximum size", () => {
  const ids = Array.from({ length: 50 }, (_, i) => `n${i}`);
  const assignments = Array.from({ length: 16_384 }, (_, i) =>
    assignment(ids[i % 50]!, [ids[(i + 1) % 50]!]),
  );
  const large = { ...map, members: ids.map((id) => member(id)), assignments };
  const report = statusReport({
    config: { platform: "p", backups: 1 },
    map: large,
    coordinator: "",
    coordination: "",
    warnings: [],
  });
  expect(report.copies).toEqual({ 2: 16_384 });
  expect(report.under_replicated_partitions).toBe(0);
});
