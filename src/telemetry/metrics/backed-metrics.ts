/** The unsaved entries of backed caches (`ringcache/store`), as their owners see them. */
import { type Metric, one } from "./metric.ts";

export const backedMetrics: readonly Metric[] = [
  {
    name: "ringcache_unsaved_entries",
    type: "gauge",
    help: "Entries of backed caches in this node's partitions that the database may not have yet.",
    labels: [],
    advice: "Normally the keys written within one `delay`.",
    read: ({ unsaved }) => one(unsaved.entries),
  },
  {
    name: "ringcache_unsaved_age_seconds",
    type: "gauge",
    help: "Age of the oldest unsaved write in this node's partitions.",
    labels: [],
    advice:
      "If the age far exceeds `delay`, saves are failing, or no running process defines the backed cache.",
    read: ({ unsaved }) => one(unsaved.ageSeconds),
  },
  {
    name: "ringcache_unsaved_failing_entries",
    type: "gauge",
    help: "Unsaved entries whose last save has failed.",
    labels: [],
    advice: "`cache.status()`, `ringcache status` and the dashboard show the last error.",
    read: ({ unsaved }) => one(unsaved.failing),
  },
  {
    name: "ringcache_memory_unsaved_bytes",
    type: "gauge",
    help: "Memory used by unsaved entries, including replicas.",
    labels: [],
    advice: "At a quarter of `ringcache_memory_limit_bytes`, writes that add unsaved data are rejected.",
    read: ({ unsaved }) => one(unsaved.sizeBytes),
  },
];
