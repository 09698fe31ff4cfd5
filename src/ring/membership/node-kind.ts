/**
 * Keeps caches and plain rings (`joinRing`) out of each other's clusters. A plain ring can neither receive nor send
 * entries, so partitions that move between the two kinds never arrive.
 */

import { RingcacheError } from "../../base/errors.ts";
import type { NodeConfig } from "../../config/config.ts";
import type { Peers } from "../../peers/peers.ts";
import { explainKinds } from "../decisions/compatibility.ts";
import { livingMembers, type Member, type PartitionMap } from "../partition-map/partition-map.ts";

const askTimeoutMs = 1_000;
/** Caches of 0.1.0 and 0.2.0 announce no kind, but serve this read-only call. */
const releasedCacheMethod = "cache.events";

interface JoiningRing {
  readonly config: NodeConfig;
  readonly map: PartitionMap;
  readonly peers: Pick<Peers, "probe">;
  call(node: string, method: string, payload: unknown, timeoutMs: number): Promise<unknown>;
}

/**
 * Throws JOIN_REFUSED if a member of the other kind answers. The map alone is no proof, because it outlives a
 * cluster that has crashed.
 */
export async function requireSameKind(ring: JoiningRing, self: Member): Promise<void> {
  const kind = self.about?.kind;
  // A ring's client owns nothing, and only makes calls.
  if (kind === undefined || (kind === "ring" && ring.config.role === "client")) return;
  const members = livingMembers(ring.map);
  // Make no call if a member has this node's ID, because the new link could displace that member's.
  const mayCall = members.every(({ id }) => id !== self.id);
  const isOtherKind = async (member: Member): Promise<boolean> => {
    const announced = member.about?.kind;
    if (announced !== undefined)
      return announced !== kind && (await ring.peers.probe(member, askTimeoutMs)) === "alive";
    if (kind === "cache" || !mayCall) return false;
    return await ring.call(member.id, releasedCacheMethod, undefined, askTimeoutMs).then(
      () => true,
      () => false,
    );
  };
  const other = members[(await Promise.all(members.map(isOtherKind))).indexOf(true)];
  if (other === undefined) return;
  throw new RingcacheError(
    "JOIN_REFUSED",
    `${self.id} can't join cluster "${ring.config.platform}": ${explainKinds(kind, other)}.`,
  );
}
