/**
 * Every metric that a node exposes; `docs/metrics.md` has its tables from here. Labels never name keys or clients: a node has
 * as many series as it has peers and its application has namespaces, up to a bound, and a fixed number beside.
 */
import { linkMetrics, partitionMetrics, standingMetrics } from "./cluster-metrics.ts";
import { namespaceMetrics, operationMetrics, storageMetrics } from "./data-metrics.ts";
import { diskMetrics } from "./disk-metrics.ts";
import type { Metric } from "./metric.ts";
import { nearMetrics } from "./near-metrics.ts";

/** By chapter of the documentation. */
export const metricTable: Readonly<Record<string, readonly Metric[]>> = {
  Operations: operationMetrics,
  Namespaces: namespaceMetrics,
  "Near cache": nearMetrics,
  "Entries and memory": storageMetrics,
  "Partitions and moves": partitionMetrics,
  Disks: diskMetrics,
  "Node and cluster": standingMetrics,
  "Peer links": linkMetrics,
};

export const metrics: readonly Metric[] = Object.values(metricTable).flat();
