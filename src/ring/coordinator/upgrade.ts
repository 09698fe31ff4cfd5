/**
 * Rolling upgrades. The map holds the feature level that members may use with each other. It rises once all
 * members have supported a higher level for an uninterrupted hour, or when an operator finishes the upgrade.
 * Until then any member can be rolled back to the previous release. Afterwards older nodes are refused.
 * A cluster that starts with none of its former members running takes the highest level at once.
 */

import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { About } from "../../config/release.ts";
import type { Log } from "../../telemetry/log.ts";
import { isSameProcess } from "../membership/incarnation.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import {
  aboutOf,
  featureLevelOf,
  livingMembers,
  type Member,
  type PartitionMap,
} from "../partition-map/partition-map.ts";

const hourMs = 3_600_000;
/** After the hour, how often a member rechecks whether it is the coordinator and must raise the level. */
const recheckMs = 60_000;

/** The highest level that all these nodes support. */
function commonLevel(members: readonly Member[]): number {
  return members.reduce((lowest, member) => Math.min(lowest, aboutOf(member).level), Number.MAX_SAFE_INTEGER);
}

/** If `next` starts or restarts the cluster, gives it the highest level that the running nodes support. */
export function withStartLevel(
  next: PartitionMap,
  map: PartitionMap,
  clients: readonly Member[],
): PartitionMap {
  const living = livingMembers(next);
  const wasMember = ({ incarnation }: Member): boolean =>
    map.members.some((member) => isSameProcess(member.incarnation, incarnation));
  if (living.length === 0 || living.some(wasMember)) return next;
  return { ...next, featureLevel: Math.max(featureLevelOf(next), commonLevel([...living, ...clients])) };
}

export function logRaisedLevel(log: Log, map: PartitionMap, previous: PartitionMap): void {
  const [level, before] = [featureLevelOf(map), featureLevelOf(previous)];
  if (previous.epoch === 0 || level <= before) return;
  log.info(
    { event: "feature-level", level, before },
    `the cluster now uses feature level ${level}: older releases can no longer join`,
  );
}

/**
 * The next map, at the highest level that all members and clients support; undefined if it is already there. Dead
 * members count, because they may return.
 */
function withRaisedLevel(map: PartitionMap, clients: readonly Member[]): PartitionMap | undefined {
  const featureLevel = commonLevel([...map.members, ...clients]);
  const rises = map.members.length > 0 && featureLevel > featureLevelOf(map);
  return rises ? { ...map, epoch: map.epoch + 1, featureLevel } : undefined;
}

/** Throws UPGRADE_INCOMPLETE if the members support different feature levels. Pass the `about` of `Ring.inside`. */
export function requireUpgraded(members: readonly Member[], about: (member: Member) => About): void {
  const highest = members.reduce((level, member) => Math.max(level, about(member).level), 0);
  const older = members.filter((member) => about(member).level < highest);
  if (older.length === 0) return;
  const names = older.map((member) => `${member.id} (ringcache ${about(member).release})`);
  throw new RingcacheError(
    "UPGRADE_INCOMPLETE",
    `Some members still run an older release: ${names.join(", ")}. Upgrade them, or wait until dead members have been removed.`,
  );
}

export interface UpgradeOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly mapStore: MapStore;
  coordinates(): boolean;
  /** The live clients, which must also support the level because members send them messages. */
  clients(): readonly Member[];
}

export class Upgrade {
  readonly #options: UpgradeOptions;
  /** Runs while every member supports {@link #level} but the cluster doesn't use it yet. */
  #timer: Timer | undefined;
  #level = 0;

  constructor(options: UpgradeOptions) {
    this.#options = options;
    options.mapStore.subscribe(() => this.check());
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Raises the feature level as far as all members and clients allow, and resolves with the resulting level. */
  async finish(): Promise<number> {
    const { clients, log, mapStore } = this.#options;
    const previous = mapStore.map;
    await mapStore.publish((map) => withRaisedLevel(map, clients()));
    logRaisedLevel(log, mapStore.map, previous);
    return featureLevelOf(mapStore.map);
  }

  /** Restarts the one-hour wait if the attainable level has changed. Must be called when the clients change. */
  check(): void {
    const { clients, mapStore } = this.#options;
    const level = withRaisedLevel(mapStore.map, clients())?.featureLevel ?? 0;
    if (level === this.#level) return;
    this.stop();
    this.#level = level;
    if (level > 0) this.#schedule(hourMs);
  }

  #schedule(delayMs: number): void {
    this.#timer = this.#options.runtime.after(delayMs, () => {
      this.#schedule(recheckMs);
      if (this.#options.coordinates()) this.finish().catch(() => undefined);
    });
  }
}
