/**
 * Finds members that answer at their addresses but have no record in this node's store. They may be serving on another
 * store, with a newer partition map. Restoring the map without them would split the cluster, and serve old data.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { Bucket } from "../../coordination/coordination.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Membership } from "../membership/membership.ts";
import { addClaim } from "../partition-map/claim.ts";
import { hasDisk } from "../partition-map/disks.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import type { Member } from "../partition-map/partition-map.ts";

const checksPerLease = 6;

export interface StrayMembersOptions {
  readonly bucket: Bucket;
  readonly runtime: Runtime;
  readonly leaseMs: number;
  readonly peers: Pick<Peers, "identify">;
  readonly mapStore: MapStore;
  readonly membership: Pick<Membership, "view">;
  /** Whether the member held its lease according to its last answer. */
  holdsLease(member: Member): boolean;
}

export class StrayMembers {
  readonly #options: StrayMembersOptions;
  /** By ID, since when each stray member has answered every probe. */
  #answeringSinceMs = new Map<string, number>();
  /** Ids of members with a disk that have run elsewhere. The store keeps them across restarts of this node. */
  #awaited = new Set<string>();
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #isChecking = false;
  /** Whether the cluster's claim has been read from the store. Until then, the awaited members may be incomplete. */
  isKnown = false;

  constructor(options: StrayMembersOptions) {
    this.#options = options;
  }

  reset(): void {
    this.#answeringSinceMs.clear();
    this.#awaited.clear();
    this.#checkedAtMs = Number.NEGATIVE_INFINITY;
    this.isKnown = false;
  }

  isAnswering({ id }: Member): boolean {
    return this.#answeringSinceMs.has(id);
  }

  /**
   * Whether the member answers, or has answered and may have newer data on its disk. An operator's recovery
   * gives that disk up.
   */
  includes(member: Member): boolean {
    const isAwaited = this.#awaited.has(member.id) && !this.#options.mapStore.isRecoveryRequested;
    return isAwaited || this.isAnswering(member);
  }

  /** Probes `missing`, the members that haven't reported their partition map to this node. */
  async check(missing: readonly Member[]): Promise<void> {
    const { leaseMs, runtime } = this.#options;
    const nowMs = runtime.monotonicMs();
    if (missing.length === 0 || this.#isChecking || nowMs - this.#checkedAtMs < leaseMs / checksPerLease)
      return;
    this.#checkedAtMs = nowMs;
    this.#isChecking = true;
    await this.#probe(missing, nowMs);
    await this.#shareAwaited();
    this.#isChecking = false;
  }

  async #probe(missing: readonly Member[], nowMs: number): Promise<void> {
    const { leaseMs, mapStore } = this.#options;
    const answers = await Promise.all(missing.map((member) => this.#answersAsStray(member)));
    const answering = missing.filter((_, i) => answers[i]);
    this.#answeringSinceMs = new Map(
      answering.map(({ id }) => [id, this.#answeringSinceMs.get(id) ?? nowMs]),
    );
    // A running cluster's members need a moment to notice that their store was emptied.
    const graceMs = mapStore.isFromDisk ? 0 : leaseMs;
    for (const member of answering)
      if (hasDisk(member) && nowMs - this.#answeringSinceMs.get(member.id)! > graceMs)
        this.#awaited.add(member.id);
  }

  async #shareAwaited(): Promise<void> {
    const { bucket, mapStore } = this.#options;
    const cluster = mapStore.map.history?.id;
    try {
      if (cluster !== undefined)
        for (const id of (await addClaim(bucket, cluster, this.#awaited)).awaited) this.#awaited.add(id);
      this.isKnown = true;
    } catch {
      // The next check retries.
    }
  }

  async #answersAsStray(member: Member): Promise<boolean> {
    const { holdsLease, leaseMs, membership, peers, mapStore } = this.#options;
    const found = await peers.identify(member, leaseMs / checksPerLease);
    const isHere = ({ id, host, port }: Member): boolean =>
      id === member.id || (host === member.host && port === member.port);
    // Records from before the loss are still known, at revision 0.
    const { view } = membership;
    if (view.living().some((one) => isHere(one) && view.get(one.id)!.revision > 0)) return false;
    // A member that has merely failed to notice the loss can't renew its lease.
    if (found === "alive") return mapStore.isFromDisk || holdsLease(member);
    // During a requested recovery, another process at the address may be a proxy, or a node that awaits the recovery.
    if (mapStore.isRecoveryRequested) return false;
    // A rejected handshake may come from the member itself, since a node that starts on an empty store makes a new
    // secret.
    return found === "replaced" || (found === "rejected" && mapStore.isFromDisk);
  }
}
