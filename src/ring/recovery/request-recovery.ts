/** `ringcache recover --cluster`: makes the next start trust the data folders instead of the coordination store. */

import { RingcacheError } from "../../base/errors.ts";
import { keptAlive, type Runtime, sleep, systemRuntime } from "../../base/runtime.ts";
import { defaultNodeConfig } from "../../config/config.ts";
import type { Bucket, Coordination, Entry, WriteResult } from "../../coordination/coordination.ts";
import { nameInStore } from "../health/crash-detector.ts";
import { clockDriftMax } from "../membership/clocks.ts";
import { decodeRecord, isClient, type MemberRecord } from "../membership/member-record.ts";
import { tableKey } from "../partition-map/map-bases.ts";
import { newerMapKey } from "../partition-map/newer-map.ts";
import type { Table } from "../partition-map/partition-map.ts";
import {
  decodeRecoveryRequest,
  encodeRecoveryRequest,
  recoveryKey,
} from "../partition-map/recovery-request.ts";

const seekTimeoutMs = 2_000;

interface StoredRecord extends Entry {
  readonly record: MemberRecord;
}

/**
 * Removes the partition map and the member records, and records which cluster is to be restored. Touches no cache data, and can be
 * repeated after a failure. Throws COORDINATION_REFUSED while a member is running, and the errors of the store.
 */
export async function requestRecovery(
  coordination: Coordination,
  platform: string,
  cluster: string,
  runtime: Runtime = systemRuntime,
): Promise<void> {
  const ring = await coordination.openBucket(`${platform}-ring`);
  const members = await coordination.openBucket(`${platform}-members`);
  const records = (await entriesOf(members)).flatMap((entry) => {
    const record = parsed<MemberRecord>(entry, decodeRecord);
    return record === undefined || isClient(record) ? [] : [{ ...entry, record }];
  });
  let running: string[] = [];
  const undecided: StoredRecord[] = [];
  for (const stored of records) {
    const presence = await coordination.seek(nameInStore(platform, stored.record), seekTimeoutMs);
    if (presence === "unknown" && coordination.mayLackPresence === true) undecided.push(stored);
    else if (presence !== "absent") running.push(stored.record.id);
  }
  if (running.length === 0) running = await renewedWithinLease(members, undecided, runtime);
  if (running.length > 0) {
    throw new RingcacheError(
      "COORDINATION_REFUSED",
      `Stop all nodes first. Still running: ${running.join(", ")}.`,
    );
  }
  const [map, before] = [await ring.get(tableKey), await ring.get(recoveryKey)];
  // A map that is stored as a delta has these fields too.
  const table = parsed<Partial<Table>>(map, (value) => JSON.parse(Buffer.from(value).toString("utf8")));
  const earlier = decodeRecoveryRequest(before?.value);
  const request = encodeRecoveryRequest({
    cluster,
    replaces: table?.history?.id ?? earlier?.replaces ?? "",
    epoch: Math.max(table?.epoch ?? 0, earlier?.epoch ?? 0),
  });
  for (const { key, revision } of records) requireWritten(await members.remove(key, revision));
  requireWritten(
    await (before ? ring.update(recoveryKey, request, before.revision) : ring.create(recoveryKey, request)),
  );
  const newer = await ring.get(newerMapKey);
  if (newer !== undefined) requireWritten(await ring.remove(newerMapKey, newer.revision));
  // Last: a node that found neither a map nor the request would found a new cluster.
  if (map !== undefined) requireWritten(await ring.remove(tableKey, map.revision));
}

/** Waits out the longest lease. A member that is only paused loses its record, and so is fenced when it resumes. */
async function renewedWithinLease(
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

function requireWritten({ written }: WriteResult): void {
  if (written) return;
  throw new RingcacheError(
    "COORDINATION_REFUSED",
    "A node changed the cluster's state meanwhile. Stop all nodes and try again.",
  );
}

/** Undefined if the entry is absent or malformed, which must not prevent a recovery. */
function parsed<T>(entry: Entry | undefined, decode: (value: Uint8Array) => T): T | undefined {
  try {
    return entry && decode(entry.value);
  } catch {
    return undefined;
  }
}

function entriesOf(bucket: Bucket): Promise<Entry[]> {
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
