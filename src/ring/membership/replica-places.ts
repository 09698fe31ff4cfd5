/** A replica that has no place doesn't count as missing, so a cluster with too few members or zones gets a warning. */
import type { Log } from "../../telemetry/log.ts";

type Zoned = readonly { readonly zone: string }[];

/** Whether these members offer every owner among them `backups` replicas, none of which may be in its zone. */
export function canHoldReplicas(members: Zoned, backups: number): boolean {
  const placesFor = (zone: string): number =>
    zone === "" ? members.length - 1 : members.filter((other) => other.zone !== zone).length;
  return [...new Set(members.map(({ zone }) => zone))].every((zone) => placesFor(zone) >= backups);
}

export class ReplicaPlacesCheck {
  /** Empty while all replicas can be placed, and for a single node, which is a deployment of its own. */
  warnings: readonly string[] = [];
  readonly #backups: number;
  readonly #log: Log;

  constructor(backups: number, log: Log) {
    this.#backups = backups;
    this.#log = log;
  }

  update(members: Zoned): void {
    const isFine = members.length < 2 || canHoldReplicas(members, this.#backups);
    this.warnings = isFine ? [] : [this.#warningFor(members)];
  }

  #warningFor(members: Zoned): string {
    const { zone } = members[0]!;
    if (zone === "" || members.some((member) => member.zone !== zone)) {
      const needed =
        members.length > this.#backups ? "as many members outside each zone" : `${this.#backups + 1} members`;
      return `partitions have too few replicas, because --backups ${this.#backups} needs ${needed}`;
    }
    const warning = `all members are in zone ${zone}, so no partition has a replica. Add a member in another zone, or unset --zone (RINGCACHE_ZONE) on all nodes.`;
    if (this.warnings[0] !== warning) this.#log.warn({ event: "single-zone", zone }, warning);
    return warning;
  }
}
