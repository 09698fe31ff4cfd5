/** Decides whether a node's release, link protection and kind allow it to join. */
import { RingcacheError } from "../../base/errors.ts";
import { type NodeKind, oldestPeer } from "../../config/release.ts";
import {
  aboutOf,
  featureLevelOf,
  isTooOld,
  livingMembers,
  type Member,
  type PartitionMap,
} from "../partition-map/partition-map.ts";

/**
 * Why the node's release is incompatible with the cluster, as a sentence without a final period; empty if it
 * is compatible.
 */
export function releaseMismatchOf(map: PartitionMap, node: Member): string {
  const about = aboutOf(node);
  const level = Math.max(featureLevelOf(map), oldestPeer.level);
  const names = (members: readonly Member[]): string =>
    [...new Set(members.map((member) => aboutOf(member).release))].sort().join(" and ");
  const runs = `it runs ringcache ${about.release}`;
  if (about.level < level) {
    const users = map.members.filter((member) => aboutOf(member).level >= level);
    const release = users.length === 0 ? "a later release" : `ringcache ${names(users)}`;
    return (
      `${runs}, but the cluster requires ${release} ` +
      `(feature level ${level}, ${about.release} supports ${about.level}): start that release`
    );
  }
  const [lowest, highest] = about.protocols;
  const incompatible = livingMembers(map).filter((member) => {
    const { protocols } = aboutOf(member);
    // The map may still list the members of a cluster that an old release has left behind.
    return member.id !== node.id && !isTooOld(member) && (protocols[0] > highest || protocols[1] < lowest);
  });
  if (incompatible.length === 0) return "";
  return (
    `${runs}, which has no protocol in common with ringcache ${names(incompatible)} of ${incompatible[0]!.id}: ` +
    "upgrade through an intermediate release"
  );
}

/** Whether there are other live members and all of them use certificates for their links. */
export function isCertified(map: PartitionMap, id: string): boolean {
  const others = livingMembers(map).filter((member) => member.id !== id);
  return others.length > 0 && others.every((member) => aboutOf(member).links === "certificate");
}

/** Why the member's link protection is too weak for the cluster; empty if it isn't. */
export function linkMismatchOf(map: PartitionMap, member: Member): string {
  const isWeaker = aboutOf(member).links !== "certificate" && isCertified(map, member.id);
  return isWeaker
    ? "all members use certificates for the links between them. Start it with --peer-tls certificate"
    : "";
}

/** Throws RELEASE_REFUSED and JOIN_REFUSED. */
export function requireCompatible(map: PartitionMap, self: Member): void {
  const mismatch = releaseMismatchOf(map, self);
  if (mismatch !== "")
    throw new RingcacheError("RELEASE_REFUSED", `${self.id} can't join the cluster: ${mismatch}.`);
  const linkMismatch = linkMismatchOf(map, self);
  if (linkMismatch !== "")
    throw new RingcacheError("JOIN_REFUSED", `${self.id} can't join the cluster: ${linkMismatch}.`);
}

/** Why the newcomer cannot join these members; empty if none of them announces another kind. */
export function kindMismatchOf(members: readonly Member[], newcomer: Member): string {
  const kind = newcomer.about?.kind;
  if (kind === undefined) return "";
  const other = members.find(({ about }) => (about?.kind ?? kind) !== kind);
  return other === undefined ? "" : explainKinds(kind, other);
}

export function explainKinds(kind: NodeKind, other: Member): string {
  return kind === "ring"
    ? `${other.id} is a cache, and joinRing stores no entries. Give the ring its own platform, such as { platform: "workers" }, or use cache.node.ring`
    : `${other.id} was started with joinRing and stores no entries. Give the cache its own platform`;
}
