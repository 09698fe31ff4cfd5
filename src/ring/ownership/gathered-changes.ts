/**
 * Batches the owners' map changes on the coordinator. When a node joins or dies in a large cluster, dozens of
 * owners have changes at once, and every map is sent to every node. The coordinator therefore merges the
 * changes that arrive within a few milliseconds into one map.
 *
 * Changes are applied to exactly the map that their owner based them on, or not at all. For the owner this is
 * equivalent to its own compare-and-set: the next map that it sees shows the outcome.
 */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { type MapName, sameName } from "../partition-map/map-wire.ts";
import type { PartitionMap } from "../partition-map/partition-map.ts";
import { type Change, reconfigure } from "./reconfigure.ts";

/**
 * Delay from the first change to the publication. Operations on a partition that is being handed over wait meanwhile.
 */
const gatherMs = 10;

/** An owner's changes to its partitions, based on the map `base`. */
export interface ChangeRequest {
  readonly base: MapName;
  readonly owner: PeerIdentity;
  readonly changes: readonly Change[];
}

export interface GatheredChangesOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly mapStore: MapStore;
}

export class GatheredChanges {
  readonly #options: GatheredChangesOptions;
  /** Each owner's latest request, by id. */
  #requests = new Map<string, ChangeRequest>();

  constructor(options: GatheredChangesOptions) {
    this.#options = options;
  }

  add(asked: ChangeRequest): void {
    if (this.#requests.size === 0) this.#options.runtime.after(gatherMs, () => void this.#publish());
    this.#requests.set(asked.owner.id, asked);
  }

  async #publish(): Promise<void> {
    const { log, mapStore } = this.#options;
    const all = [...this.#requests.values()];
    this.#requests = new Map();
    try {
      await mapStore.publish((base) => mergeChanges(base, all));
    } catch (error) {
      // No retry is needed: the owners fall back to publishing their changes themselves.
      if (error instanceof RingcacheError && error.code === "CLOSED") return;
      log.error({ event: "publish-failed", error: messageOf(error) }, "publishing a partition map failed");
    }
  }
}

/** Applies all requests that are based on `base`. Returns undefined if nothing changes. */
function mergeChanges(base: PartitionMap, all: readonly ChangeRequest[]): PartitionMap | undefined {
  let next: PartitionMap | undefined;
  for (const asked of all) {
    if (!sameName(asked.base, base)) continue;
    next = reconfigure(next ?? base, asked.owner, asked.changes, base.epoch + 1) ?? next;
  }
  return next;
}
