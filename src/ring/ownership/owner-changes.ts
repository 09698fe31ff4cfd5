/**
 * Publishes what this node changes about the partitions that it owns, one table at a time: what comes up while one is
 * being published goes together into the next. In a large cluster the coordinator does it for all owners.
 */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { isLarge, type Table } from "../partition-map/partition-map.ts";
import { waitUntil } from "../partition-map/wait.ts";
import type { OwnersChanges } from "./gathered-changes.ts";
import { type Change, reconfigure } from "./reconfigure.ts";

const retryDelayMs = 100;
/** A publication that takes longer than this says that the store doesn't answer. */
const stuckMs = 250;
/** For so long the coordinator may take. */
const gatheredMsMax = 150;
/** So often in a row it is asked. To a node that hears of tables late it could give one after the other without its changes. */
const gatheringsMax = 3;

export interface OwnerChangesOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly tables: MapStore;
  self(): PeerIdentity;
  /**
   * All that is to be changed of `base` now. What has been `sent` once, and may have been stored, must stay part of it for as long as `base` is the
   * newest: else its outcome would go unknown.
   */
  changesOf(base: Table): readonly Change[];
  /** Has the coordinator publish that with what other owners have to change. Rejects if it can't be asked. */
  gather(asked: OwnersChanges): Promise<void>;
  /** `table` may become the one after `base` from this turn on. */
  sent(table: Table, base: Table): void;
  /** A publication is over. */
  decided(): void;
}

export class OwnerChanges {
  readonly #options: OwnerChangesOptions;
  #awake = false;
  #sinceMs: number | undefined;
  #stopped = false;

  constructor(options: OwnerChangesOptions) {
    this.#options = options;
  }

  /** The store hasn't answered for a while: what needs a new table now waits long. */
  get isStuck(): boolean {
    return this.#sinceMs !== undefined && this.#options.runtime.monotonicMs() - this.#sinceMs > stuckMs;
  }

  /** To be called when there may be something to publish; what comes up in the same turn goes with it. */
  wake(): void {
    if (this.#awake || this.#stopped) return;
    this.#awake = true;
    this.#options.runtime.soon(() => void this.#run());
  }

  stop(): void {
    this.#stopped = true;
  }

  async #run(): Promise<void> {
    const { decided, log, runtime, tables } = this.#options;
    for (let gatherings = 0; !this.#stopped && this.#next(tables.table) !== undefined; ) {
      this.#sinceMs = runtime.monotonicMs();
      try {
        if (gatherings < gatheringsMax && (await this.#gather())) gatherings++;
        else {
          gatherings = 0;
          await tables.publish((base) => this.#change(base));
        }
      } catch (error) {
        if (this.#stopped || (error instanceof RingcacheError && error.code === "CLOSED")) break;
        log.error({ event: "publish-failed", error: messageOf(error) }, "publishing a partition map failed");
        await sleep(runtime, retryDelayMs * (1 + runtime.random()));
      }
      this.#sinceMs = undefined;
      if (!this.#stopped) decided();
    }
    this.#sinceMs = undefined;
    this.#awake = false;
  }

  /** False: no newer table has come, so this node has to publish one itself. */
  async #gather(): Promise<boolean> {
    const { changesOf, gather, runtime, self, tables } = this.#options;
    const base = tables.table;
    if (!isLarge(base) || tables.isRestoring || this.#change(base) === undefined) return false;
    const { epoch, writer } = base;
    const { id, incarnation } = self();
    const changes = changesOf(base).map((change) => {
      const { id, incarnation } = change.member;
      return { ...change, member: { id, incarnation } };
    });
    const isOver = (): boolean => tables.table !== base;
    const over = waitUntil(isOver, "a newer partition map", gatheredMsMax, runtime, tables);
    const asked = gather({ base: { epoch, writer }, owner: { id, incarnation }, changes });
    return Promise.race([over, asked.then(() => over)]).then(
      () => true,
      () => false,
    );
  }

  #next(base: Table): Table | undefined {
    const { changesOf, self } = this.#options;
    const changes = changesOf(base);
    return changes.length === 0 ? undefined : reconfigure(base, self(), changes);
  }

  /** It is sent from this turn on. */
  #change(base: Table): Table | undefined {
    const table = this.#stopped ? undefined : this.#next(base);
    if (table !== undefined) this.#options.sent(table, base);
    return table;
  }
}
