/**
 * Decides whether a stopping worker evacuates its folder or leaves its entries there. The other workers may be about to
 * stop too, and evacuating would then push all entries into the last one, which would evict them.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { CacheNode } from "../../node/node.ts";
import { hasDisk, isStopping } from "../../ring/partition-map/disks.ts";
import { livingMembers, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { isOnStandby } from "../../ring/partition-map/standby.ts";
import { fitsInOneMember } from "../node/cache-size.ts";

/** For how long after its join a new member counts as a replacement. */
const replacementMs = 120_000;

export class Evacuation {
  readonly #node: CacheNode;
  readonly #runtime: Runtime;
  /** By member count: when the cluster last grew from that count while its entries didn't fit in one member. */
  readonly #grownAtMs = new Map<number, number>();

  constructor(node: CacheNode, runtime: Runtime) {
    this.#node = node;
    this.#runtime = runtime;
    let size = memberCountOf(node.ring.map);
    node.ring.on("map", (map) => {
      // Workers that start together find a small cache, and must not count as each other's replacements.
      if (memberCountOf(map) > size && !fitsInOneMember(node))
        this.#grownAtMs.set(size, runtime.monotonicMs());
      size = memberCountOf(map);
    });
  }

  /** Whether the remaining members have disks and enough room: the cache is small, or a replacement has joined. */
  isSafe(nodes: readonly CacheNode[]): boolean {
    const { ring } = this.#node;
    if (!ring.isMember || !ring.hasOthers) return false;
    const staying = livingMembers(ring.map).filter(
      (member) => member.id !== ring.nodeId && !member.leaving && !isStopping(member),
    );
    if (!staying.every(hasDisk)) return false;
    const nowMs = this.#runtime.monotonicMs();
    const remaining = staying.filter((member) => !isOnStandby(member)).length;
    const isReplaced = [...this.#grownAtMs].some(
      ([size, atMs]) => remaining >= size && nowMs - atMs < replacementMs,
    );
    return isReplaced || nodes.every(fitsInOneMember);
  }
}

/** Counts dead members too, so that a member that returns with its folder isn't taken for a replacement. */
function memberCountOf({ members }: PartitionMap): number {
  return members.filter(({ leaving }) => !leaving).length;
}
