/**
 * Gives up a cache's members when all of them have vanished, as when their machines are replaced. Nothing proves that they
 * have stopped: they could be serving under peer leases, cut off from both the store and the new members. But waiting
 * for ever would leave the cache unusable, so the partitions restart empty after {@link vanishedMs}.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { NodeConfig } from "../../config/config.ts";
import { lostMembersLevel } from "../../config/release.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import { probeTimeoutMs, signOfLife } from "../health/signs-of-life.ts";
import type { Membership } from "../membership/membership.ts";
import { hasDisk } from "../partition-map/disks.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import {
  aboutOf,
  livingMembers,
  lostPartitions,
  type Member,
  type PartitionMap,
} from "../partition-map/partition-map.ts";
import { returnsAsOneOf, unavailableIn } from "../partition-map/unavailable.ts";

const vanishedMs = 120_000;
const namesMax = 5;

export interface LostMembersOptions {
  readonly config: Pick<NodeConfig, "platform" | "leaseMs" | "role">;
  readonly coordination: Pick<Coordination, "seek">;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly peers: Pick<Peers, "identify">;
  readonly membership: Pick<Membership, "reports" | "leaseRanOut">;
  readonly mapStore: Pick<MapStore, "map">;
  /** See `clusterFlags`. */
  readonly clusterFlags: string;
  coordinates(): boolean;
  /** Has the coordinator treat the member as crashed. */
  giveUp(member: Member): void;
}

export class LostMembers {
  readonly #options: LostMembersOptions;
  /** Partitions that have restarted empty while others wait. Their owners are no survivors of the old members. */
  readonly #restarted = new Set<number>();
  /** By incarnation: since when each check has found the member missing. */
  #missingSinceMs = new Map<string, number>();
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #isChecking = false;

  constructor(options: LostMembersOptions) {
    this.#options = options;
  }

  /** Must be called with every new map. */
  mapChanged(map: PartitionMap, previous: PartitionMap): void {
    if (unavailableIn(map).partitions.length === 0) this.#restarted.clear();
    else for (const partition of lostPartitions(map, previous)) this.#restarted.add(partition);
  }

  /** Says which partitions wait for dead members, and how to end the wait; empty if none does. */
  get warning(): string {
    const { clusterFlags, config, mapStore, membership } = this.#options;
    const living = livingMembers(mapStore.map);
    // Without a member, nothing declares the others dead, so the map still looks healthy.
    if (config.role === "client" && living.length > 0 && living.every((one) => membership.leaseRanOut(one)))
      return "No member is renewing its lease. If all members have stopped, start new ones";
    const { partitions, holders } = unavailableIn(mapStore.map);
    if (partitions.length === 0) return "";
    const ids = holders.map(({ id }) => id).sort();
    const more = ids.length > namesMax ? ` and ${ids.length - namesMax} more` : "";
    const command = `\`ringcache recover --accept-loss ${clusterFlags}\``;
    const remedy =
      this.#candidates().length > 0
        ? `They restart empty after two minutes without a sign of those nodes, or now with ${command}`
        : `If those nodes are permanently lost, run ${command}`;
    return `${partitions.length} partitions are unavailable, waiting for ${ids.slice(0, namesMax).join(", ")}${more}. ${remedy}`;
  }

  /** To be called at every heartbeat. */
  async check(): Promise<void> {
    if (this.#isChecking) return;
    const { config, coordinates, runtime } = this.#options;
    const members = coordinates() ? this.#candidates() : [];
    if (members.length === 0) return this.#missingSinceMs.clear();
    this.#isChecking = true;
    const signs = await Promise.all(members.map((member) => signOfLife(this.#options, member)));
    this.#isChecking = false;
    const nowMs = runtime.monotonicMs();
    // This node may have been paused, or cut off from the store.
    if (nowMs - this.#checkedAtMs > 2 * probeTimeoutMs + config.leaseMs) this.#missingSinceMs.clear();
    this.#checkedAtMs = nowMs;
    if (signs.includes("running") || !coordinates() || this.#candidates().length === 0)
      return this.#missingSinceMs.clear();
    this.#missingSinceMs = new Map(
      members.map(({ incarnation }) => [incarnation, this.#missingSinceMs.get(incarnation) ?? nowMs]),
    );
    if ([...this.#missingSinceMs.values()].every((sinceMs) => nowMs - sinceMs >= vanishedMs))
      this.#giveUp(members);
  }

  /** The dead members that all partitions wait for, if the rules allow giving them up. */
  #candidates(): readonly Member[] {
    const { mapStore, membership } = this.#options;
    const { map } = mapStore;
    const { partitions, holders } = unavailableIn(map);
    if (new Set([...partitions, ...this.#restarted]).size < map.assignments.length) return [];
    if (holders.some(hasDisk) || !map.members.every(allowsRestart)) return [];
    return membership.reports().some(({ disk }) => returnsAsOneOf(holders, disk)) ? [] : holders;
  }

  #giveUp(members: readonly Member[]): void {
    const { giveUp, log } = this.#options;
    const ids = members.map(({ id }) => id);
    log.error(
      { event: "members-lost", members: ids },
      `no sign of ${ids.join(", ")} for two minutes: their partitions restart empty`,
    );
    this.#missingSinceMs.clear();
    for (const member of members) giveUp(member);
  }
}

/** One member that wants to wait decides for all, so that a stray node with default options can't overrule it. */
function allowsRestart(member: Member): boolean {
  const { kind, level, membersLost } = aboutOf(member);
  return kind === "cache" && level >= lostMembersLevel && membersLost !== "wait";
}
