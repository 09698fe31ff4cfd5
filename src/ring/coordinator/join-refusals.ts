/** The admission refusals that coordinators publish in their member records. */
import type { Log } from "../../telemetry/log.ts";
import type { Refusal } from "../membership/member-record.ts";
import type { Membership } from "../membership/membership.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { memberOf } from "../partition-map/partition-map.ts";

export interface JoinRefusalsOptions {
  readonly log: Log;
  readonly membership: Membership;
  readonly mapStore: MapStore;
}

export class JoinRefusals {
  /** Why this node isn't admitted; empty if it hasn't been refused. */
  own = "";
  readonly #options: JoinRefusalsOptions;

  constructor(options: JoinRefusalsOptions) {
    this.#options = options;
  }

  /** The refusals published by current and former coordinators. */
  all(): Refusal[] {
    return this.#options.membership.reports().flatMap(({ refusals }) => refusals);
  }

  /** To be called when member records have changed. */
  review(): void {
    const { id, incarnation } = this.#options.membership.self;
    const isMember = memberOf(this.#options.mapStore.map, id)?.incarnation === incarnation;
    const refusal = this.all().find((each) => each.incarnation === incarnation);
    // A former coordinator's record may still contain an outdated refusal.
    const why = isMember ? "" : (refusal?.why ?? "");
    if (why === this.own) return;
    this.own = why;
    if (why !== "") this.#options.log.error({ event: "join-refused" }, why);
  }
}
