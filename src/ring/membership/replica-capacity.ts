/** Warns if a cluster has too few members or zones for its replicas. Unplaceable replicas don't count as missing. */
import type { Log } from "../../telemetry/log.ts";

type Zoned = readonly { readonly zone: string }[];

/** Whether these members offer every owner among them `replicaCount` replicas, none of which may be in its zone. */
export function canHoldReplicas(members: Zoned, replicaCount: number): boolean {
  const candidatesFor = (zone: string): number =>
    zone === "" ? members.length - 1 : members.filter((other) => other.zone !== zone).length;
  return [...new Set(members.map(({ zone }) => zone))].every((zone) => candidatesFor(zone) >= replicaCount);
}

export class ReplicaCapacityCheck {
  /** Empty while all replicas can be placed, and for a single node, which is a valid deployment without replicas. */
  warnings: readonly string[] = [];
  readonly #replicaCount: number;
  readonly #log: Log;

  constructor(replicaCount: number, log: Log) {
    this.#replicaCount = replicaCount;
    this.#log = log;
  }

  update(members: Zoned): void {
    const isFine = members.length < 2 || canHoldReplicas(members, this.#replicaCount);
    this.warnings = isFine ? [] : [this.#warningFor(members)];
  }

  #warningFor(members: Zoned): string {
    const { zone } = members[0]!;
    if (zone === "" || members.some((member) => member.zone !== zone)) {
      const needed =
        members.length > this.#replicaCount
          ? "as many members outside each zone"
          : `${this.#replicaCount + 1} members`;
      return `partitions have too few replicas, because --backups ${this.#replicaCount} needs ${needed}`;
    }
    const warning = `all members are in zone ${zone}, so no partition has a replica. Add a member in another zone, or unset --zone (RINGCACHE_ZONE) on all nodes.`;
    if (this.warnings[0] !== warning) this.#log.warn({ event: "single-zone", zone }, warning);
    return warning;
  }
}
