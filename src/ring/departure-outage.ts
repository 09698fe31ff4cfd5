/**
 * Decides when a leaving member gives up its handover because the coordination store is down. The store can't show who
 * else is leaving then, so the member tells the others over the peer links, and each answers whether it stays.
 */

import { RingcacheError } from "../base/errors.ts";
import { type Runtime, sleep } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import type { PeerIdentity } from "../peers/messages.ts";
import type { Peers } from "../peers/peers.ts";
import type { StoreHealth } from "./health/store-health.ts";
import type { Membership } from "./membership/membership.ts";
import type { MapStore } from "./partition-map/map-store.ts";
import { aboutOf, holds, isHeldBy, livingMembers, type Member } from "./partition-map/partition-map.ts";
import { isOnStandby } from "./partition-map/standby.ts";
import type { HandBack } from "./recovery/hand-back.ts";
import { PeerKind } from "./rpc/peer-kinds.ts";

/**
 * The share of `drainTimeoutMs` for which the store may be down before a handover is given up. The default of 6 s
 * outlasts a restart of the store, and ends before Docker kills the container.
 */
const outageShareMax = 0.1;
const askEveryMs = 250;
const askTimeoutMs = 1_000;

/** `withdrawing`: the member stops with its data on disk. It won't wait for the store, but may still receive partitions. */
const Answer = { staying: 0, leaving: 1, withdrawing: 2 } as const;

export interface DepartureOutageOptions {
  readonly config: NodeConfig;
  readonly runtime: Runtime;
  readonly peers: Peers;
  readonly mapStore: MapStore;
  readonly membership: Membership;
  readonly store: StoreHealth;
  readonly handBack: HandBack;
}

export class DepartureOutage {
  readonly #options: DepartureOutageOptions;
  /** The incarnations that have said that they are leaving. They may have ended since, and can't be asked again. */
  #leavers = new Set<string>();

  constructor(options: DepartureOutageOptions) {
    this.#options = options;
    options.peers.handle(PeerKind.leaving, (request) => {
      this.#addLeaver(request.from);
      request.reply(Buffer.of(answerOf(options.membership.self)));
    });
  }

  /** The lease alone doesn't tell, because it is renewed only at the next heartbeat after the store's return. */
  get isCutOff(): boolean {
    return this.#options.membership.isCutOff && this.#options.store.outage !== "";
  }

  /**
   * Runs until `hasEnded`, or throws COORDINATION_UNAVAILABLE if the handover should be given up. This node must already
   * answer `leaving`, so that no two members rely on each other.
   */
  async watch(hasEnded: () => boolean): Promise<void> {
    const { config, membership, runtime, store } = this.#options;
    for (; !hasEnded(); await sleep(runtime, askEveryMs)) {
      if (membership.leaseHolds && store.outage === "") continue;
      const staying = await this.#askMembers();
      const isDue = this.isCutOff && membership.leaseAgeMs >= config.drainTimeoutMs * outageShareMax;
      if (isDue && !this.#couldSaveEntries(staying))
        throw new RingcacheError("COORDINATION_UNAVAILABLE", `gave up waiting for ${store.name}`);
    }
  }

  /** Tells the other members that this one is leaving. Returns the incarnations that answer `staying`. */
  async #askMembers(): Promise<Set<string>> {
    const { mapStore, peers } = this.#options;
    const staying = new Set<string>();
    const ask = async (member: Member): Promise<void> => {
      const [answer] = await peers.requestPromise(member, PeerKind.leaving, Buffer.alloc(0), askTimeoutMs);
      if (answer === Answer.staying) staying.add(member.incarnation);
      else if (answer === Answer.leaving) this.#addLeaver(member);
    };
    const linked = livingMembers(mapStore.map).filter((member) => peers.isUp(member));
    await Promise.allSettled(linked.map(ask));
    return staying;
  }

  /** Whether this node has a partition that no staying member has, and a member or a disk might take it. */
  #couldSaveEntries(staying: ReadonlySet<string>): boolean {
    const { config, handBack, mapStore, membership } = this.#options;
    // A ring without a cache has no entries.
    if (aboutOf(membership.self).kind === "ring") return false;
    const mayStay = ({ id, incarnation, leaving }: Member): boolean =>
      id !== config.node && !leaving && !this.#leavers.has(incarnation);
    const members = livingMembers(mapStore.map).filter(mayStay);
    if (members.length === 0 && !membership.living().some(mayStay) && !handBack.isNeeded) return false;
    const stayingIds = new Set(
      members.flatMap(({ id, incarnation }) => (staying.has(incarnation) ? [id] : [])),
    );
    return mapStore.map.assignments.some((one) => holds(one, config.node) && !isHeldBy(one, stayingIds));
  }

  /** Also forgets the leavers that are no longer in the map. */
  #addLeaver({ incarnation }: PeerIdentity): void {
    const listed = this.#options.mapStore.map.members.map((member) => member.incarnation);
    this.#leavers = new Set(listed.filter((one) => one === incarnation || this.#leavers.has(one)));
  }
}

function answerOf(self: Member): number {
  if (self.leaving) return Answer.leaving;
  return isOnStandby(self) || aboutOf(self).returns === true ? Answer.withdrawing : Answer.staying;
}
