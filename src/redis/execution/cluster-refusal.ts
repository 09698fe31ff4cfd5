/** The redirect or error for a request that this node does not execute, per the Redis Cluster specification. */
import { slotOf } from "../../ring/partition-map/slots.ts";
import { mastersOf } from "../cluster/cluster-map.ts";
import { keyBytesMax } from "../resp/limits.ts";
import type { RedisContext } from "./session.ts";

/** Returns undefined if this node serves the request. A request for a partition that is being moved waits for it. */
export function clusterRefusal(
  { ring, mastership }: RedisContext,
  keys: readonly Buffer[],
): string | undefined {
  const [first] = keys;
  if (first === undefined) return undefined;
  const slot = slotOf(first);
  let sizeBytes = 0;
  for (let i = 1; i < keys.length; i++) {
    sizeBytes += keys[i]!.length;
    if (sizeBytes > keyBytesMax) return `ERR the keys exceed ${keyBytesMax} bytes in total`;
    if (slotOf(keys[i]!) !== slot) return "CROSSSLOT Keys in request don't hash to the same slot";
  }
  if (ring === undefined || mastership === undefined) return "CLUSTERDOWN The cluster is down";
  const partition = ring.partitionFor(first);
  if (mastership.serves(partition)) return undefined;
  const master = mastersOf(ring.map)[partition];
  if (master === undefined) return "CLUSTERDOWN Hash slot not served";
  if (master.id === ring.nodeId) return undefined;
  return `MOVED ${slot} ${unbracketed(master.redisCluster)}`;
}

/** Redis writes an IPv6 address without brackets, and clients compare it with the one in CLUSTER SLOTS. */
function unbracketed(address: string): string {
  return address.replace(/^\[(.*)\]:/, "$1:");
}
