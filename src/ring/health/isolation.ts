/**
 * Handles network partitions in which all members still reach the coordination store. Each member publishes which peers
 * it can't reach, and the connected group with the most partitions stays ({@link mainComponent}). A node outside that
 * group fences itself, unless it holds a partition that the group lacks. Until then, writes to the partitions that it
 * replicates are blocked, so it must leave soon, and before it would drop the others as unreachable replicas.
 */

import { backoff } from "../../base/backoff.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Reach } from "../membership/member-record.ts";
import type { Membership } from "../membership/membership.ts";
import {
  holds,
  isHeldBy,
  isLarge,
  livingMembers,
  memberOf,
  type PartitionMap,
} from "../partition-map/partition-map.ts";
import { isWhollyUnavailable } from "../partition-map/unavailable.ts";
import { mainComponent, type Reachability, separations } from "./components.ts";
import { type PeerHeartbeats, pingIntervalMs } from "./peer-heartbeats.ts";

/** Consecutive evaluations in which a node must be outside the main component before it leaves. */
const evaluationsMin = 3;
/** How many heartbeats a node must be outside the main component before it leaves. */
const outsideHeartbeats = 2;
/**
 * The maximum age, in heartbeats, of a report that can make this node leave. An older report's author may be dead. Less
 * than {@link outsideHeartbeats}, so every report that keeps a node outside was renewed during that time.
 */
const freshHeartbeats = 1.5;
/** The maximum delay before rejoining. The delay doubles whenever a node is isolated again soon after joining. */
const rejoinMsMax = 60_000;

export interface IsolationOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly heartbeatMs: number;
  readonly leaseMs: number;
  readonly maps: { readonly map: PartitionMap };
  readonly membership: Pick<Membership, "self" | "leaseHolds" | "reports">;
  readonly heartbeats: Pick<PeerHeartbeats, "unreachable" | "unknown" | "isUnreachableFor">;
  /** Called once per incarnation, when this node is cut off from the main component and must fence itself. */
  isolated(): void;
}

export class Isolation {
  readonly #options: IsolationOptions;
  readonly #intervalMs: number;
  /** This node's running time, in ping intervals. */
  #tick = 0;
  /**
   * Since when this node has been outside the main component, both by fresh reports and by all reports;
   * infinite if it isn't.
   */
  #outsideSinceTick = Number.POSITIVE_INFINITY;
  /**
   * Since when this node has been inside the main component. Uses all reports, because a late one may be
   * about to be renewed.
   */
  #insideSinceTick = Number.POSITIVE_INFINITY;
  /** The main component, computed from all reports, including stale ones. */
  #main: ReadonlySet<string> = new Set();
  /** Since when members have been separated from this one, by id. */
  readonly #separatedSinceTick = new Map<string, number>();
  #incarnation = "";
  #incarnationStartTick = 0;
  #isolated = false;
  #rejoinTick = 0;
  #rejoins = 0;

  constructor(options: IsolationOptions) {
    this.#options = options;
    this.#intervalMs = pingIntervalMs(options.heartbeatMs, options.leaseMs);
  }

  /**
   * Must be called after each round of pings, with this node's running time since the previous round. Returns
   * true if the lease is valid and no member reports a broken link.
   */
  check(ranMs = this.#intervalMs): boolean {
    this.#tick += Math.max(Math.round(ranMs / this.#intervalMs), 1);
    this.#evaluate();
    const { heartbeats, membership } = this.#options;
    const isCut = ({ unreachable }: Pick<Reach, "unreachable">): boolean => unreachable.length > 0;
    return (
      membership.leaseHolds && heartbeats.unreachable().length === 0 && !membership.reports().some(isCut)
    );
  }

  /**
   * Whether a fenced node may rejoin: it reaches the current members, or there are none. A node that is still
   * cut off would only block the members again, or displace those that now hold its former data. The delay
   * therefore grows if it is isolated soon after joining.
   */
  mayRejoin(): boolean {
    if (this.#tick < this.#rejoinTick) return false;
    // Members without data yield to a node that has the data, but only once that node has registered.
    if (isWhollyUnavailable(this.#options.maps.map)) return true;
    return this.#component("outside", true).has(this.#options.membership.self.id);
  }

  /**
   * Whether to drop the peer as a replica: it has been unreachable for long enough, and this node is in the main
   * component. A peer outside that component gets time to leave by itself. A peer inside it stays a member, so waiting
   * longer is pointless, especially if it reports the broken link too and so isn't merely slow.
   */
  shouldDrop(peer: PeerIdentity): boolean {
    const { heartbeats, heartbeatMs, leaseMs, maps, membership } = this.#options;
    const settleMs = outsideHeartbeats * heartbeatMs;
    if (!membership.leaseHolds || this.#elapsedMs(this.#insideSinceTick) < settleMs) return false;
    // In a large cluster, the reports of a partition arrive over seconds. Its smaller side must not drop the larger one
    // meanwhile, or it would hold partitions alone and never leave.
    const isOutnumbered =
      isLarge(maps.map) && 2 * heartbeats.unreachable().length >= livingMembers(maps.map).length;
    const staysMember = this.#main.has(peer.id) && !isOutnumbered;
    const separatedSinceTick = this.#separatedSinceTick.get(peer.id) ?? Number.POSITIVE_INFINITY;
    // Require two consecutive evaluations: a node that is cut off from all peers may notice them one at a time.
    if (staysMember && this.#tick > separatedSinceTick) return heartbeats.isUnreachableFor(peer, 0);
    return heartbeats.isUnreachableFor(peer, settleMs + (staysMember ? this.#intervalMs : leaseMs));
  }

  /** Fences this node, and delays its rejoining. */
  leave(): void {
    const { isolated, leaseMs } = this.#options;
    this.#isolated = true;
    const soon = this.#elapsedMs(this.#incarnationStartTick) < rejoinMsMax;
    this.#rejoins = soon ? this.#rejoins + 1 : 0;
    const delayMs = soon ? backoff({ firstMs: leaseMs, maxMs: rejoinMsMax })(this.#rejoins) : leaseMs;
    this.#rejoinTick = this.#tick + Math.ceil(delayMs / this.#intervalMs);
    isolated();
  }

  #elapsedMs(tick: number): number {
    return (this.#tick - tick) * this.#intervalMs;
  }

  #evaluate(): void {
    const { heartbeatMs, membership, maps } = this.#options;
    const { id, incarnation } = membership.self;
    if (incarnation !== this.#incarnation) {
      this.#incarnation = incarnation;
      this.#incarnationStartTick = this.#tick;
      this.#isolated = false;
    }
    const own = memberOf(maps.map, id);
    // Without a lease, the other members' reports may be outdated.
    if (!membership.leaseHolds || own?.incarnation !== incarnation || own.dead !== "") {
      this.#outsideSinceTick = Number.POSITIVE_INFINITY;
      this.#insideSinceTick = Number.POSITIVE_INFINITY;
      this.#separatedSinceTick.clear();
      return;
    }
    this.#findSeparated();
    this.#main = this.#component("inside");
    const inside = this.#main.has(id);
    this.#insideSinceTick = inside ? Math.min(this.#insideSinceTick, this.#tick) : Number.POSITIVE_INFINITY;
    const main = this.#component("outside");
    // Check all reports too. Otherwise a report that is stale only here could make both sides consider
    // themselves outside.
    if (inside || main.has(id)) {
      this.#outsideSinceTick = Number.POSITIVE_INFINITY;
      return;
    }
    this.#outsideSinceTick = Math.min(this.#outsideSinceTick, this.#tick);
    const evaluations = this.#tick - this.#outsideSinceTick + 1;
    const outsideMs = this.#elapsedMs(this.#outsideSinceTick);
    if (this.#isolated || evaluations < evaluationsMin || outsideMs < outsideHeartbeats * heartbeatMs) return;
    // Stay if this node holds a partition that the main component lacks.
    if (maps.map.assignments.some((assignment) => holds(assignment, id) && !isHeldBy(assignment, main)))
      return;
    this.#isolate(main);
  }

  #findSeparated(): void {
    const since = this.#separatedSinceTick;
    const separated = separations(this.#graph("outside")).get(this.#options.membership.self.id);
    for (const id of since.keys()) if (separated?.has(id) !== true) since.delete(id);
    for (const id of separated ?? []) since.set(id, since.get(id) ?? this.#tick);
  }

  #isolate(main: ReadonlySet<string>): void {
    const { log } = this.#options;
    const members = [...main];
    log.error(
      { event: "isolated", members },
      `isolated from ${members.join(", ")}, which continue without this node`,
    );
    this.leave();
  }

  #component(toProve: "outside" | "inside", isNewcomer = false): ReadonlySet<string> {
    return mainComponent(this.#graph(toProve, isNewcomer), this.#options.maps.map.assignments);
  }

  /**
   * The reachability of the live members in map order, with this node last if it is joining. `toProve` selects
   * the conclusion that must be reliable: `outside` counts only fresh reports of broken links, and `inside`
   * counts only links that are known to have worked.
   */
  #graph(toProve: "outside" | "inside", isNewcomer = false): Reachability[] {
    const onlyFresh = toProve === "outside";
    const cut = ({ unreachable, unknown }: Reach): readonly string[] =>
      toProve === "outside" ? unreachable : [...unreachable, ...unknown];
    const { heartbeats, heartbeatMs, membership, runtime, maps } = this.#options;
    const { id } = membership.self;
    const freshSinceMs = runtime.monotonicMs() - freshHeartbeats * heartbeatMs;
    const reports = new Map(membership.reports().map((report) => [report.incarnation, report]));
    const graph: Reachability[] = [];
    const own = { unreachable: heartbeats.unreachable(), unknown: heartbeats.unknown() };
    const self: Reachability = {
      id,
      ...own,
      unreachable: cut(own),
      leaving: membership.self.leaving,
      isNewcomer,
    };
    for (const member of maps.map.members) {
      const report = reports.get(member.incarnation);
      if (member.id === id) {
        if (!isNewcomer) graph.push(self);
      } else if (report !== undefined && member.dead === "" && !(onlyFresh && report.seenAtMs < freshSinceMs))
        graph.push({
          id: member.id,
          unreachable: cut(report),
          unknown: report.unknown,
          leaving: member.leaving,
        });
    }
    if (!graph.includes(self)) graph.push(self);
    return graph;
  }
}
