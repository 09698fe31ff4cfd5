/** Reads and writes a cluster's state for the commands that work on the coordination store without joining. */
import { RingcacheError } from "../../base/errors.ts";
import { keptAlive, type Runtime, sleep } from "../../base/runtime.ts";
import { defaultNodeConfig } from "../../config/config.ts";
import type { Bucket, Coordination, Entry, WriteResult } from "../../coordination/coordination.ts";
import { silentLog } from "../../telemetry/log.ts";
import { clockDriftMax } from "../membership/clocks.ts";
import { decodeRecord, type MemberRecord } from "../membership/member-record.ts";
import { MapStore } from "../partition-map/map-store.ts";
import type { PartitionMap } from "../partition-map/partition-map.ts";
import { readSettings } from "../partition-map/settings.ts";

export interface StoredRecord extends Entry {
  readonly record: MemberRecord;
}

export interface StoredCluster {
  readonly ring: Bucket;
  readonly members: Bucket;
  readMap(): Promise<PartitionMap>;
}

/** Throws COORDINATION_REFUSED if the store has no cluster of that name. */
export async function openStoredCluster(
  coordination: Coordination,
  clusterName: string,
  runtime: Runtime,
): Promise<StoredCluster> {
  const ring = await coordination.openBucket(`${clusterName}-ring`);
  const settings = await readSettings(ring, clusterName);
  if (settings === undefined) throw unknownCluster(clusterName, coordination.location);
  const readMap = async (): Promise<PartitionMap> => {
    const { partitions } = settings;
    const mapStore = new MapStore({ bucket: ring, partitions, runtime, log: silentLog, writer: "" });
    await mapStore.start().finally(() => mapStore.close());
    return mapStore.map;
  };
  return { ring, members: await coordination.openBucket(`${clusterName}-members`), readMap };
}

export function unknownCluster(clusterName: string, location: string): RingcacheError {
  return new RingcacheError(
    "COORDINATION_REFUSED",
    `There is no cluster "${clusterName}" in ${location}. Check that --coordination and --platform match the options of its members.`,
  );
}

/** The readable records of members and clients. */
export async function readRecords(members: Bucket): Promise<StoredRecord[]> {
  return (await readEntries(members)).flatMap((entry) => {
    const record = tryDecode(entry, decodeRecord);
    return record === undefined ? [] : [{ ...entry, record }];
  });
}

export async function put(
  bucket: Bucket,
  key: string,
  value: Uint8Array,
  before: Entry | undefined,
): Promise<void> {
  requireWritten(await (before ? bucket.update(key, value, before.revision) : bucket.create(key, value)));
}

/**
 * Waits for the longest lease among `records`, and returns the keys of those that changed meanwhile. A paused member
 * looks stopped. If the caller removes its record, it is fenced when it resumes.
 */
export async function renewedWithinLease(
  members: Bucket,
  records: readonly StoredRecord[],
  runtime: Runtime,
): Promise<string[]> {
  if (records.length === 0) return [];
  const leaseMs = records.reduce(
    (ms, { record }) => Math.max(ms, record.leaseMs ?? defaultNodeConfig.leaseMs),
    0,
  );
  await keptAlive(runtime, sleep(runtime, leaseMs * (1 + clockDriftMax)));
  const renewed: string[] = [];
  for (const { key, revision } of records)
    if ((await members.get(key))?.revision !== revision) renewed.push(key);
  return renewed;
}

export function requireWritten({ written }: WriteResult): void {
  if (written) return;
  throw new RingcacheError(
    "COORDINATION_REFUSED",
    "A node changed the cluster's state meanwhile. Stop all nodes and try again.",
  );
}

/** Decodes an entry. Returns undefined if it is absent or malformed, which must not prevent a recovery. */
export function tryDecode<T>(entry: Entry | undefined, decode: (value: Uint8Array) => T): T | undefined {
  try {
    return entry && decode(entry.value);
  } catch {
    return undefined;
  }
}

export function readEntries(bucket: Bucket): Promise<Entry[]> {
  const entries = new Map<string, Entry>();
  return new Promise((resolve, reject) => {
    const watch = bucket.watch({
      change: ({ key, value, revision }) =>
        value ? entries.set(key, { key, value, revision }) : entries.delete(key),
      lost: () => entries.clear(),
      current: () => {
        watch.stop();
        resolve([...entries.values()]);
      },
      ended: reject,
    });
  });
}
