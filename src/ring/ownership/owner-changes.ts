/**
 * Publishes this node's changes to the partitions that it owns, one map at a time. Changes that arise during
 * a publication are batched into the next. The coordinator publishes for all owners in a large cluster, and
 * otherwise the changes that no request waits for.
 */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { isLarge, type PartitionMap } from "../partition-map/partition-map.ts";
import { waitUntil } from "../partition-map/wait.ts";
import type { ChangeRequest } from "./gathered-changes.ts";
import { type Change, mayWait, reconfigure } from "./reconfigure.ts";

const retryDelayMs = 100;
/** The store counts as unresponsive if a publication takes longer than this. */
const stuckMs = 250;
/** How long to wait for the coordinator to publish. */
const gatheredMsMax = 150;
/**
 * The maximum number of consecutive requests to the coordinator. A node that receives maps late could
 * otherwise starve, because its base would always be outdated.
 */
const requestsMax = 3;

export interface OwnerChangesOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly mapStore: MapStore;
  self(): PeerIdentity;
  /**
   * All pending changes to `base`. A change that was `sent`, and so may have been stored, must stay included
   * while `base` is the latest map, or its outcome would never be determined.
   */
  changesOf(base: PartitionMap): readonly Change[];
  /** Asks the coordinator to publish these changes together with other owners'. Rejects if the call fails. */
  gather(asked: ChangeRequest): Promise<void>;
  /** Called before `map` is sent. From this tick on, it may become the successor of `base`. */
  sent(map: PartitionMap, base: PartitionMap): void;
  /** Called after each publication attempt. */
  decided(): void;
}

export class OwnerChanges {
  readonly #options: OwnerChangesOptions;
  #isRunning = false;
  #publishingSinceMs: number | undefined;
  /** While the coordinator is awaited: ends that wait if this node must publish by itself now. */
  #reviewWait: (() => void) | undefined;
  #stopped = false;

  constructor(options: OwnerChangesOptions) {
    this.#options = options;
  }

  /** Whether the store has been unresponsive for a while, so that a new map would take long. */
  get isStuck(): boolean {
    return (
      this.#publishingSinceMs !== undefined &&
      this.#options.runtime.monotonicMs() - this.#publishingSinceMs > stuckMs
    );
  }

  /** Call this when there may be changes to publish. Changes from the same tick are batched. */
  wake(): void {
    if (this.#reviewWait !== undefined) this.#options.runtime.soon(this.#reviewWait);
    if (this.#isRunning || this.#stopped) return;
    this.#isRunning = true;
    this.#options.runtime.soon(() => void this.#run());
  }

  stop(): void {
    this.#stopped = true;
  }

  async #run(): Promise<void> {
    const { decided, log, runtime, mapStore } = this.#options;
    for (let requests = 0; !this.#stopped && this.#nextMap(mapStore.map) !== undefined;) {
      this.#publishingSinceMs = runtime.monotonicMs();
      try {
        if (requests < requestsMax && (await this.#publishViaCoordinator())) requests++;
        else {
          requests = 0;
          await mapStore.publish((base) => this.#prepareToSend(base));
        }
      } catch (error) {
        if (this.#stopped || (error instanceof RingcacheError && error.code === "CLOSED")) break;
        log.error({ event: "publish-failed", error: messageOf(error) }, "publishing a partition map failed");
        await sleep(runtime, retryDelayMs * (1 + runtime.random()));
      }
      this.#publishingSinceMs = undefined;
      if (!this.#stopped) decided();
    }
    this.#publishingSinceMs = undefined;
    this.#isRunning = false;
  }

  /** Publishes through the coordinator. Returns false if no newer map arrived, so this node must publish one itself. */
  async #publishViaCoordinator(): Promise<boolean> {
    const { changesOf, gather, runtime, self, mapStore } = this.#options;
    const base = mapStore.map;
    if (!this.#shouldGather(base) || mapStore.isRestoring || this.#prepareToSend(base) === undefined)
      return false;
    const { epoch, writer } = base;
    const { id, incarnation } = self();
    const changes = changesOf(base).map((change) => {
      const { id, incarnation } = change.member;
      return { ...change, member: { id, incarnation } };
    });
    const isOver = (): boolean => mapStore.map !== base;
    const over = waitUntil(isOver, "a newer partition map", gatheredMsMax, runtime, mapStore);
    const asked = gather({ base: { epoch, writer }, owner: { id, incarnation }, changes });
    return new Promise<boolean>((resolve) => {
      this.#reviewWait = () => {
        if (!isOver() && !this.#shouldGather(base)) resolve(false);
      };
      Promise.race([over, asked.then(() => over)]).then(
        () => resolve(true),
        () => resolve(false),
      );
    }).finally(() => {
      this.#reviewWait = undefined;
    });
  }

  #shouldGather(base: PartitionMap): boolean {
    if (isLarge(base)) return true;
    return base.members.length > 2 && this.#options.changesOf(base).every((change) => mayWait(change, base));
  }

  #nextMap(base: PartitionMap): PartitionMap | undefined {
    const { changesOf, self } = this.#options;
    const changes = changesOf(base);
    return changes.length === 0 ? undefined : reconfigure(base, self(), changes);
  }

  /** Builds the next map and marks its changes as sent. */
  #prepareToSend(base: PartitionMap): PartitionMap | undefined {
    const map = this.#stopped ? undefined : this.#nextMap(base);
    if (map !== undefined) this.#options.sent(map, base);
    return map;
  }
}
