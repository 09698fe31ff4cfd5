/**
 * Every metric that a node exposes. The reference in `docs/reference/metrics.md` is generated from this list. Labels
 * never contain keys or clients, so the number of series is fixed, apart from those per peer and per
 * namespace, which are bounded.
 */
import { backedMetrics } from "./backed-metrics.ts";
import { linkMetrics, livenessMetrics, partitionMetrics } from "./cluster-metrics.ts";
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
  "Backed caches": backedMetrics,
  "Partitions and moves": partitionMetrics,
  Disks: diskMetrics,
  "Node and cluster": livenessMetrics,
  "Peer links": linkMetrics,
};

export const metrics: readonly Metric[] = Object.values(metricTable).flat();
