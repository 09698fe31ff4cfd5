/** `ringcache remove`: tells members to leave through the coordination store, as they may be unreachable otherwise. */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import { isSameProcess } from "../membership/incarnation.ts";
import { removedKey, withRemoved } from "../membership/removed-members.ts";
import { type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import {
  openStoredCluster,
  put,
  readRecords,
  renewedWithinLease,
  type StoredCluster,
} from "./stored-cluster.ts";

export interface RemoveOptions {
  readonly coordination: Coordination;
  readonly clusterName: string;
  readonly runtime: Runtime;
  readonly timeoutMs: number;
}

/**
 * Resolves when none of the members renews its record any more. Throws NODE_UNKNOWN without changing
 * anything, DEADLINE_EXCEEDED, and the errors of the store.
 */
export async function removeMembers(
  ids: readonly string[],
  { coordination, clusterName, runtime, timeoutMs }: RemoveOptions,
): Promise<void> {
  const untilMs = runtime.monotonicMs() + timeoutMs;
  const cluster = await openStoredCluster(coordination, clusterName, runtime);
  const map = await cluster.readMap();
  const members = ids.map((id) => requireMember(map, id));
  const before = await cluster.ring.get(removedKey);
  await put(cluster.ring, removedKey, withRemoved(before?.value, members), before);
  for (;;) {
    const [running] = await runningAmong(members, cluster, runtime);
    if (running === undefined) return;
    if (runtime.monotonicMs() >= untilMs)
      throw new RingcacheError("DEADLINE_EXCEEDED", `${running.id} was told to leave, but hasn't left yet.`);
  }
}

function requireMember(map: PartitionMap, id: string): Member {
  const member = memberOf(map, id);
  if (member !== undefined) return member;
  const known = map.members.map((one) => one.id).join(", ") || "none";
  throw new RingcacheError("NODE_UNKNOWN", `There is no member "${id}". Members: ${known}.`);
}

/** Finds the members that still renew their records. Waits one lease period, unless none has a live record. */
async function runningAmong(
  members: readonly Member[],
  cluster: StoredCluster,
  runtime: Runtime,
): Promise<Member[]> {
  const records = (await readRecords(cluster.members)).filter(
    ({ record }) =>
      record.dead !== true &&
      members.some(({ incarnation }) => isSameProcess(incarnation, record.incarnation)),
  );
  const renewed = await renewedWithinLease(cluster.members, records, runtime);
  return members.filter(({ id }) => renewed.includes(id));
}
