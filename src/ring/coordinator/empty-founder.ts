/**
 * A node that starts while the members have lost the store can't tell them from dead ones, and admits itself. When they
 * return with the data and can't reach it, it would refuse them for ever. A member without data therefore yields to them.
 */

import type { Log } from "../../telemetry/log.ts";
import { isSameProcess } from "../membership/incarnation.ts";
import type { Membership } from "../membership/membership.ts";
import { watchRenewals } from "../membership/renewals.ts";
import { hasDisk } from "../partition-map/disks.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { livingMembers, type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import { isWhollyUnavailable, returnsAsOneOf, unavailableIn } from "../partition-map/unavailable.ts";
import type { Connectivity } from "./connectivity.ts";

export interface EmptyFounderOptions {
  readonly log: Log;
  readonly membership: Membership;
  readonly mapStore: Pick<MapStore, "map">;
  readonly connectivity: Pick<Connectivity, "check">;
  /** Whether this node's partitions have no entries. */
  isEmpty(): boolean;
  /** Must fence this node in the same tick. */
  yieldTo(applicants: readonly Member[]): void;
}

export class EmptyFounder {
  readonly #options: EmptyFounderOptions;
  /** The members that this node has replaced, if it admitted itself when it started. */
  #replaced: readonly Member[] = [];
  #hasJoined = false;
  /** Whether an applicant has renewed since all of them last failed the check. */
  #hasRenewed: (() => boolean) | undefined;
  #isChecking = false;

  constructor(options: EmptyFounderOptions) {
    this.#options = options;
  }

  /** Must be called with every new map. `isAdmission`: it is the first to include this incarnation. */
  mapChanged(map: PartitionMap, isAdmission: boolean): void {
    if (isAdmission && (this.#hasJoined || livingMembers(map).length > 1)) this.#replaced = [];
    this.#hasJoined ||= isAdmission;
    if (!this.#hasJoined && map.members.length > 0) this.#replaced = map.members;
  }

  /** To be called at every heartbeat. */
  async check(): Promise<void> {
    if (this.#isChecking) return;
    const { connectivity, membership } = this.#options;
    const applicants = this.#applicants();
    const hasRenewed = this.#hasRenewed;
    this.#hasRenewed = undefined;
    if (applicants.length === 0) return;
    this.#isChecking = true;
    const reasons = await Promise.all(applicants.map((applicant) => connectivity.check(applicant)));
    this.#isChecking = false;
    if (reasons.includes("") || this.#applicants().length === 0) return;
    if (hasRenewed?.() === true) this.#yield(applicants);
    else this.#hasRenewed = watchRenewals(membership.view, applicants);
  }

  /** The former members that are trying to return, if the current ones have no data. */
  #applicants(): Member[] {
    const { isEmpty, mapStore, membership } = this.#options;
    const { map } = mapStore;
    const isInMap = ({ id, incarnation }: Member): boolean => memberOf(map, id)?.incarnation === incarnation;
    const joining = membership.living().filter((node) => !isInMap(node));
    if (joining.length === 0 || !membership.leaseHolds || !isInMap(membership.self)) return [];
    if (isWhollyUnavailable(map)) {
      const { holders } = unavailableIn(map);
      return joining.filter(({ id }) => returnsAsOneOf(holders, membership.view.get(id)?.record?.disk));
    }
    // Partitions without replicas have restarted on this node. If it had a disk, they would wait for it.
    if (livingMembers(map).length > 1 || hasDisk(membership.self) || !isEmpty()) return [];
    return joining.filter((node) =>
      this.#replaced.some((was) => isSameProcess(was.incarnation, node.incarnation)),
    );
  }

  #yield(applicants: readonly Member[]): void {
    const members = applicants.map(({ id }) => id);
    this.#options.log.error(
      { event: "founder-yields", members },
      `this node holds no data and can't reach the former members ${members.join(", ")}: leaving the cluster to them`,
    );
    this.#options.yieldTo(applicants);
  }
}
