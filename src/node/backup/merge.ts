/** Applies one write of an attic restore. Keys that have changed since it was planned are left alone. */

import { atomicBatchOf, Code, type Operation, ofKey, operation } from "../../engine/keyspace/operation.ts";
import { versionsOf } from "../../engine/operations/types/keys.ts";
import { logRestoreOf } from "../../engine/operations/types/restore-log.ts";
import { succeeded } from "../../engine/results/result.ts";
import {
  checkedEntriesOf,
  commitOf,
  execute,
  type ImportTarget,
  isPart,
  stagingKeyOf,
  writeOf,
} from "./import.ts";
import type { MergeReply, MergeRequest } from "./merge-wire.ts";
import { type BackupEntry, isExpired } from "./split-collection.ts";

const notApplied: MergeReply = { applied: false, version: 0, changed: [] };

/** Rejects with a RangeError, before any write, if the request is malformed. */
export async function mergeImage(service: ImportTarget, request: MergeRequest): Promise<MergeReply> {
  const { born: tokenEpoch, log, partition, staged } = request;
  const entries = checkedEntriesOf(request.image);
  const fits = (entry: BackupEntry): boolean =>
    service.owner(entry.key).partition === partition && isPart(entry) === (staged !== undefined);
  if (partition >= service.partitionCount || !entries.every(fits) || (staged && entries.length !== 1))
    throw new RangeError("the entries don't match the request");
  const logging = log === undefined ? [] : [logRestoreOf(Buffer.from(log.text), log.version, tokenEpoch)];
  // Each round that fails leaves out at least one more key.
  for (let pending = entries; ;) {
    const writes = await writesOf(service, pending, request);
    if (writes === undefined) return notApplied;
    const guards = [...guardOf(pending, tokenEpoch), ...writes.guards];
    const parts = [...guards, ...logging, ...writes.changes];
    const results = parts.length === 0 ? [] : await execute(service, atomicBatchOf(parts, partition));
    if (results.length === parts.length && results[guards.length + logging.length - 1] !== 0) {
      const written = new Set(pending);
      const changed = entries.flatMap((entry, i) => (written.has(entry) ? [] : [i]));
      return { applied: true, version: log ? Number(results[guards.length]) : 0, changed };
    }
    const unchanged = await unchangedOf(service, pending, tokenEpoch);
    if (unchanged === undefined || unchanged.length === pending.length) return notApplied;
    pending = unchanged;
  }
}

function guardOf(entries: readonly BackupEntry[], tokenEpoch: number): Operation[] {
  if (entries.length === 0) return [];
  const versions = [...entries.map(({ version }) => version), tokenEpoch];
  return [operation(Code.guard, keysOf(entries), { versions })];
}

/** Undefined if the partition has restarted, which makes versions incomparable. */
async function unchangedOf(
  service: ImportTarget,
  entries: readonly BackupEntry[],
  tokenEpoch: number,
): Promise<BackupEntry[] | undefined> {
  if (entries.length === 0) return [];
  const [versions] = await execute(service, atomicBatchOf([operation(Code.version, keysOf(entries))]));
  const live = versionsOf(succeeded(versions));
  return live.tokenEpoch === tokenEpoch
    ? entries.filter(({ version }, i) => live.lsns[i] === version)
    : undefined;
}

/** Undefined if the staging key is incomplete. */
async function writesOf(
  service: ImportTarget,
  entries: readonly BackupEntry[],
  { nowMs, staged }: MergeRequest,
): Promise<{ guards: Operation[]; changes: Operation[] } | undefined> {
  const options = { nowMs, replace: true };
  const [first] = entries;
  if (staged === undefined || first === undefined) {
    const change = (entry: BackupEntry): Operation =>
      isExpired(entry, nowMs) ? ofKey(Code.delete, entry.key) : writeOf(entry, options);
    return { guards: [], changes: entries.map(change) };
  }
  const staging = stagingKeyOf(first.key, staged.id, service.partitionCount);
  const commit = await commitOf(service, staging, first, { ...options, ...staged });
  return commit && { guards: commit.slice(0, 1), changes: commit.slice(1) };
}

function keysOf(entries: readonly BackupEntry[]): Buffer[] {
  return entries.map(({ key }) => key);
}
