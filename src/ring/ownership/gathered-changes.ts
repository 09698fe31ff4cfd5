/**
 * When a node joins or dies in a large cluster, dozens of owners have something to change at the same time, and every table goes to every node. So there
 * they give their changes to the coordinator, which makes one table of all that come within a few milliseconds.
 *
 * Changes are made to the very table that their owner knew, or not at all. So for the owner nothing differs from a compare-and-set of its own: the
 * next table that it sees says what has come of them.
 */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { sameName, type TableName } from "../partition-map/map-wire.ts";
import type { Table } from "../partition-map/partition-map.ts";
import { type Change, reconfigure } from "./reconfigure.ts";

/** From the first change to the table. Operations on a partition that is handed over wait meanwhile. */
const gatherMs = 10;

/** What an owner wants to change about its partitions in the table `base`. */
export interface OwnersChanges {
  readonly base: TableName;
  readonly owner: PeerIdentity;
  readonly changes: readonly Change[];
}

export interface GatheredChangesOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly tables: MapStore;
}

export class GatheredChanges {
  readonly #options: GatheredChangesOptions;
  /** By the id of the owner, the latest that it has asked for. */
  #asked = new Map<string, OwnersChanges>();

  constructor(options: GatheredChangesOptions) {
    this.#options = options;
  }

  add(asked: OwnersChanges): void {
    if (this.#asked.size === 0) this.#options.runtime.after(gatherMs, () => void this.#publish());
    this.#asked.set(asked.owner.id, asked);
  }

  async #publish(): Promise<void> {
    const { log, tables } = this.#options;
    const all = [...this.#asked.values()];
    this.#asked = new Map();
    try {
      await tables.publish((base) => together(base, all));
    } catch (error) {
      // The owners do it themselves.
      if (error instanceof RingcacheError && error.code === "CLOSED") return;
      log.error({ event: "publish-failed", error: messageOf(error) }, "publishing a partition map failed");
    }
  }
}

/** The table after all that was asked for on `base`; undefined if that changes nothing. */
function together(base: Table, all: readonly OwnersChanges[]): Table | undefined {
  let next: Table | undefined;
  for (const asked of all) {
    if (!sameName(asked.base, base) && !mutants.gatherForAnyTable) continue;
    next = reconfigure(next ?? base, asked.owner, asked.changes, base.epoch + 1) ?? next;
  }
  return next;
}
