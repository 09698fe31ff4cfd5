/** Near-cache metrics: the reads served, and the cost to writers. */
import { type Metric, one } from "./metric.ts";

export const nearMetrics: readonly Metric[] = [
  {
    name: "ringcache_near_hits_total",
    type: "counter",
    help: "Library reads served from the near cache. Also counted as `hit` in `ringcache_namespace_reads_total`.",
    labels: [],
    advice: "A low share of all reads means that `near.maxMemory` is too small or the values change often.",
    read: ({ near }) => one(near.hits),
  },
  {
    name: "ringcache_near_invalidations_total",
    type: "counter",
    help: "Near-cache invalidations received by this process.",
    labels: [],
    advice:
      "If invalidations become as frequent as near-cache hits, the near cache costs more than it saves.",
    read: ({ near }) => one(near.invalidations),
  },
  {
    name: "ringcache_near_readers",
    type: "gauge",
    help: "Other processes whose near caches hold entries owned by this node.",
    labels: [],
    advice: "",
    read: ({ near }) => one(near.readers),
  },
  {
    name: "ringcache_near_waits_total",
    type: "counter",
    help: "Replies that waited for near-cache invalidations to be confirmed.",
    labels: [],
    advice:
      "Each wait costs a round trip. If writes are slow, check `ringcache_near_lost_readers_total` or use `eventual` consistency.",
    read: ({ near }) => one(near.waits),
  },
  {
    name: "ringcache_near_lost_readers_total",
    type: "counter",
    help: "Readers that didn't confirm an invalidation in time, delaying writes until their 500 ms lease expired.",
    labels: [],
    advice: "If frequent, look for a reader with a stalled event loop or an unreliable connection.",
    read: ({ near }) => one(near.lostReaders),
  },
];
