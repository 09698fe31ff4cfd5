/**
 * Rolling upgrades. The map holds the feature level that members may use with each other. It rises once all
 * members have supported a higher level for an uninterrupted hour, or when an operator finishes the upgrade.
 * Until then any member can be rolled back to the previous release. Afterwards older nodes are refused.
 */

import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { About } from "../../config/release.ts";
import type { Log } from "../../telemetry/log.ts";
import type { MapStore } from "./map-store.ts";
import { aboutOf, featureLevelOf, type Member, type PartitionMap } from "./partition-map.ts";

const hourMs = 3_600_000;
/** After the hour, how often a member rechecks whether it is the coordinator and must raise the level. */
const recheckMs = 60_000;

/** The highest level that all these members support. Dead members count, because they may return. */
export function commonLevel(members: readonly Member[]): number {
  return members.reduce((lowest, member) => Math.min(lowest, aboutOf(member).level), Number.MAX_SAFE_INTEGER);
}

/** Sets a new cluster's feature level to the highest that its first members support. */
export function withInitialLevel(map: PartitionMap): PartitionMap {
  return { ...map, featureLevel: commonLevel(map.members) };
}

/** The next map, at the highest level that all members and clients support; undefined if it is already there. */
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
    const before = featureLevelOf(mapStore.map);
    await mapStore.publish((map) => withRaisedLevel(map, clients()));
    const level = featureLevelOf(mapStore.map);
    if (level > before) {
      log.info(
        { event: "feature-level", level, before },
        `the cluster now uses feature level ${level}: older releases can no longer join`,
      );
    }
    return level;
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
