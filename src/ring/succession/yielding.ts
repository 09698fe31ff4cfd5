/**
 * Finds the applicants to which this member must leave the cluster: claimants that keep running and stay unreachable.
 */
import { isSlow } from "../coordinator/connectivity.ts";
import { decideClaimants } from "../decisions/claimants.ts";
import { isSameProcess } from "../membership/incarnation.ts";
import { watchRenewals } from "../membership/renewals.ts";
import { includes, livingMembers, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import type { Context } from "./context.ts";

export class Yielding {
  readonly #context: Context;
  /** The members that this node has replaced, if it admitted itself when it started. */
  #replaced: readonly Member[] = [];
  #hasJoined = false;
  /** Whether a claimant has renewed since all of them last failed the check. */
  #hasRenewed: (() => boolean) | undefined;
  #isChecking = false;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Must be called with every new map. `isAdmission`: the map is the first to include this incarnation. */
  mapChanged(map: PartitionMap, isAdmission: boolean): void {
    if (isAdmission && (this.#hasJoined || livingMembers(map).length > 1)) this.#replaced = [];
    this.#hasJoined ||= isAdmission;
    if (!this.#hasJoined && map.members.length > 0) this.#replaced = map.members;
  }

  /** Runs one round of two-way checks, unless one is running. `yieldTo` must fence this node in the same tick. */
  async check(yieldTo: (claimants: readonly Member[]) => void): Promise<void> {
    if (this.#isChecking) return;
    const { connectivity, membership } = this.#context;
    const [claimants, hasRenewed] = [this.#claimants(), this.#hasRenewed];
    this.#hasRenewed = undefined;
    if (claimants.length === 0) return;
    this.#isChecking = true;
    const reasons = await Promise.all(claimants.map((claimant) => connectivity.check(claimant)));
    this.#isChecking = false;
    if (reasons.includes("") || reasons.some(isSlow) || this.#claimants().length === 0) return;
    if (hasRenewed?.() === true) yieldTo(claimants);
    else this.#hasRenewed = watchRenewals(membership.view, claimants);
  }

  #claimants(): Member[] {
    const { localData, mapStore, membership } = this.#context;
    const joining = membership.living().filter((node) => !includes(mapStore.map, node));
    if (joining.length === 0 || !membership.leaseHolds || !includes(mapStore.map, membership.self)) return [];
    const applicants = joining.map((node) => ({
      ...node,
      offer: membership.view.get(node.id)?.record?.disk,
      wasReplaced: this.#replaced.some((was) => isSameProcess(was.incarnation, node.incarnation)),
    }));
    return decideClaimants(mapStore.map, membership.self, applicants, localData.isEmpty);
  }
}
