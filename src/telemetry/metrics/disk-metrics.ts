/** The metrics of nodes that keep their partitions on disks (`--data`); others have none of them. */
import { each, flag, type Metric, one } from "./metric.ts";
import type { DiskReading, NodeSnapshot } from "./snapshot.ts";

function ofDisk<V>(read: (disk: DiskReading) => readonly V[]): (snapshot: NodeSnapshot) => readonly V[] {
  return ({ disk }) => (disk === null ? [] : read(disk));
}

export const diskMetrics: readonly Metric[] = [
  {
    name: "ringcache_disk_lag_seconds",
    type: "gauge",
    help: "Time since all writes were last synced to disk; 0 if none are pending. Not reported with --fsync never.",
    labels: [],
    advice:
      "Normally up to 2 s with `everysec` and near 0 with `always`. Higher values mean that a slow disk is delaying writes. A power failure would lose writes from this window.",
    read: ofDisk(({ lagMs }) => (lagMs === null ? [] : one(lagMs / 1_000))),
  },
  {
    name: "ringcache_disk_sync_duration_seconds",
    type: "histogram",
    help: "Duration of disk syncs: one per journal write with --fsync always, otherwise one per second.",
    labels: [],
    advice: "With `always`, this is the minimum write latency.",
    read: ofDisk(({ syncs }) => one(syncs)),
  },
  {
    name: "ringcache_disk_used_bytes",
    type: "gauge",
    help: "Disk space used by the journal and checkpoints.",
    labels: ["kind"],
    advice:
      "`journal` should not much exceed the larger of 0.75 × `checkpoints` and 128 MiB. If it does, the disk is full or too slow for checkpoints.",
    read: ofDisk(({ journalBytes, checkpointBytes }) =>
      each("kind", { journal: journalBytes, checkpoints: checkpointBytes }),
    ),
  },
  {
    name: "ringcache_disk_attic_bytes",
    type: "gauge",
    help: "Size of the data folder's attic, which holds data that the cluster no longer serves.",
    labels: [],
    advice: "",
    read: ofDisk(({ atticBytes }) => one(atticBytes)),
  },
  {
    name: "ringcache_disk_free_bytes",
    type: "gauge",
    help: "Free space on the data folder's file system.",
    labels: [],
    advice: "Below 128 MiB, writes that add data are rejected.",
    read: ofDisk(({ freeBytes }) => (freeBytes === null ? [] : one(freeBytes))),
  },
  {
    name: "ringcache_disk_checkpoint_age_seconds",
    type: "gauge",
    help: "Age of the oldest checkpoint whose partition has changed since; 0 if there is none.",
    labels: [],
    advice:
      "An age of days is normal at low write rates, because checkpoints are triggered by the journal's size, not by time. See `ringcache_disk_used_bytes`.",
    read: ofDisk(({ checkpointAgeMs }) => one(checkpointAgeMs / 1_000)),
  },
  {
    name: "ringcache_disk_full",
    type: "gauge",
    help: "Whether a full disk makes this node reject writes that add data.",
    labels: [],
    advice:
      "Clients receive `DISK_FULL`. Reads and deletes still work. Writes resume automatically once space is freed.",
    read: ofDisk(({ isFull }) => flag(isFull)),
  },
  {
    name: "ringcache_disk_failed",
    type: "gauge",
    help: "Whether persistence has stopped because the disk failed.",
    labels: [],
    advice: "",
    read: ofDisk(({ hasFailed }) => flag(hasFailed)),
  },
  {
    name: "ringcache_rejoins_total",
    type: "counter",
    help: "Syncs to restarted nodes that had a replica on disk: incremental (delta) or full (fill).",
    labels: ["by"],
    advice:
      "`fill` is expected after long downtime. After short downtime, it means that deletes and evictions overflow the removal history, which is limited to 1/64 of memory.",
    read: ({ rejoins }) => each("by", { delta: rejoins.delta.count, fill: rejoins.fill.count }),
  },
  {
    name: "ringcache_rejoin_sent_bytes_total",
    type: "counter",
    help: "Bytes sent for syncs to restarted nodes.",
    labels: ["by"],
    advice: "",
    read: ({ rejoins }) => each("by", { delta: rejoins.delta.sentBytes, fill: rejoins.fill.sentBytes }),
  },
  {
    name: "ringcache_cluster_partitions_on_disks",
    type: "gauge",
    help: "Partitions by the number of disks that hold them, according to this node. Absent if no node uses persistence.",
    labels: ["disks"],
    advice: "Partitions on 0 disks are lost if the whole cluster stops.",
    read: ({ cluster }) => each("disks", cluster.onDisks),
  },
  {
    name: "ringcache_cluster_on_one_disk_partitions",
    type: "gauge",
    help: "Partitions stored on at most one disk although two are possible, according to this node.",
    labels: [],
    advice:
      "Expected after a failure or restart. If it persists, check `ringcache_copies_total`: losing another disk could lose entries when the cluster stops.",
    read: ({ cluster }) => one(cluster.onOneDisk),
  },
];
