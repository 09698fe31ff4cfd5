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

interface JoiningRing {
  readonly config: NodeConfig;
  readonly map: PartitionMap;
  readonly peers: Pick<Peers, "probe">;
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
  const isOtherKind = async (member: Member): Promise<boolean> =>
    (member.about?.kind ?? kind) !== kind && (await ring.peers.probe(member, askTimeoutMs)) === "alive";
  const other = members[(await Promise.all(members.map(isOtherKind))).indexOf(true)];
  if (other === undefined) return;
  throw new RingcacheError(
    "JOIN_REFUSED",
    `${self.id} can't join cluster "${ring.config.platform}": ${explainKinds(kind, other)}.`,
  );
}
