/**
 * The figures that a node samples every second. They are cheaper than a snapshot, which visits every
 * assignment in the map.
 */

import type { Runtime } from "../../base/runtime.ts";
import type { Measures } from "../../reports/sampler.ts";
import { backedStatusOf, unsavedWarnings } from "../../reports/unsaved-report.ts";
import type { Ring } from "../../ring/ring.ts";
import { OperationCounters } from "../../telemetry/metrics/operations.ts";
import type { DiskReading } from "../../telemetry/metrics/snapshot.ts";
import type { CountedParts } from "./snapshot.ts";

/** With `everysec` writes wait after two seconds without a sync. */
const lagMsMax = 5_000;

export function measuresOf(ring: Ring, parts: CountedParts, runtime: Runtime): Measures {
  const { partitions, host, stores, counters, namespaces, persistence } = parts;
  const { entries, evicted, hits, misses } = partitions.totals();
  return {
    incarnation: ring.incarnation,
    atMs: runtime.monotonicMs(),
    operations: (counters ?? new OperationCounters(runtime)).read(),
    entries,
    evicted,
    hits,
    misses,
    namespaces: namespaces.read().namespaces,
    hotKeys: partitions.hotKeys.read(runtime.monotonicMs()),
    executed: partitions.hotKeys.operations,
    replicaEntries: host.replicaStats().entries,
    memoryBytes: stores.memory.usedBytes,
    memoryMaxBytes: stores.memory.limitBytes,
    disk: persistence?.read(),
    backedCaches: parts.unsaved().map(backedStatusOf),
    ...livenessOf(ring, parts),
  };
}

/** The node's connection to the coordination store, and its warnings about persistent problems. */
export function livenessOf(
  ring: Ring,
  { host, persistence, certificates, slowness, fileWarnings, unsaved }: CountedParts,
): { coordination: string; warnings: readonly string[] } {
  const { isStoring, warnings } = ring.inside();
  return {
    coordination: isStoring ? ring.coordination.status : "refusing",
    warnings: [
      ...warnings,
      ...host.warnings,
      ...diskWarnings(ring.nodeId, persistence?.read()),
      ...unsavedWarnings(ring.nodeId, unsaved()),
      ...certificates.warnings(),
      ...slowness.warnings(),
      ...fileWarnings(),
    ],
  };
}

export function diskWarnings(node: string, disk: DiskReading | undefined): string[] {
  if (disk === undefined) return [];
  if (disk.hasFailed)
    return [`the disk of ${node} has failed: it is serving from memory without persistence`];
  const warnings: string[] = [];
  if (disk.isFull)
    warnings.push(`the disk of ${node} is full: writes that add data are rejected until space is freed`);
  if (disk.atticBytes > 0)
    warnings.push(`the attic of ${node} holds data that isn't served: see \`ringcache inspect DIR/attic\``);
  if ((disk.lagMs ?? 0) > lagMsMax) {
    const seconds = Math.round(disk.lagMs! / 1_000);
    warnings.push(`the disk of ${node} is slow: writes from the last ${seconds} s are not synced yet`);
  }
  return warnings;
}
