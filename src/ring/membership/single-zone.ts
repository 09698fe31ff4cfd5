import type { Log } from "../../telemetry/log.ts";

/** No replica is placed in its owner's zone, so a cluster within one named zone has none, and none counts as missing. */
export class SingleZoneCheck {
  /** Empty while replicas can be placed. */
  warnings: readonly string[] = [];
  readonly #backups: number;
  readonly #log: Log;

  constructor(backups: number, log: Log) {
    this.#backups = backups;
    this.#log = log;
  }

  update(members: readonly { readonly zone: string }[]): void {
    const zone = members[0]?.zone ?? "";
    if (
      this.#backups === 0 ||
      zone === "" ||
      members.length < 2 ||
      members.some((member) => member.zone !== zone)
    ) {
      this.warnings = [];
      return;
    }
    const warning = `all members are in zone ${zone}, so no partition has a replica. Add a member in another zone, or unset --zone (RINGCACHE_ZONE) on all nodes.`;
    if (this.warnings[0] !== warning) this.#log.warn({ event: "single-zone", zone }, warning);
    this.warnings = [warning];
  }
}
