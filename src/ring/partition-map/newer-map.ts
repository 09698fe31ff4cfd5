/**
 * The record that a starting node leaves in the ring bucket when its folder has a newer partition map than the
 * coordination store. Without it, nodes that had stopped earlier would agree with the old map and serve their stale
 * disks.
 */
import type { Bucket } from "../../coordination/coordination.ts";
import type { PartitionMap } from "./partition-map.ts";

export const newerMapKey = "newer-map";

export interface NewerMap {
  readonly node: string;
  readonly cluster: string;
  readonly epoch: number;
}

export function isAheadOf(newer: NewerMap | undefined, map: PartitionMap): newer is NewerMap {
  return newer !== undefined && newer.cluster === map.history?.id && newer.epoch > map.epoch;
}

export function describeNewerMap({ node, cluster }: NewerMap, clusterName: string): string {
  const command = `ringcache recover --cluster ${cluster} --platform ${clusterName}`;
  return `the data folder of ${node} has a newer partition map than the coordination store. Stop all nodes, run \`${command}\` with the store's address, and start them again`;
}

/** Records that the node's folder has a newer map. Tries one compare-and-set, and rejects with the store's errors. */
export async function announceNewerMap(bucket: Bucket, node: string, saved: PartitionMap): Promise<void> {
  const value = Buffer.from(JSON.stringify({ node, cluster: saved.history?.id, epoch: saved.epoch }));
  const before = await bucket.get(newerMapKey);
  await (before ? bucket.update(newerMapKey, value, before.revision) : bucket.create(newerMapKey, value));
}

/** Undefined if the value is absent or malformed. */
export function decodeNewerMap(value: Uint8Array | undefined): NewerMap | undefined {
  try {
    const { node, cluster, epoch } = JSON.parse(Buffer.from(value ?? []).toString("utf8")) as NewerMap;
    return Number.isSafeInteger(epoch) ? { node, cluster, epoch } : undefined;
  } catch {
    return undefined;
  }
}
