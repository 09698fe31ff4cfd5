/**
 * Whether a supervisor may stop the next node once this one serves: only if this node has its share of the partitions and no copy
 * is missing in the cluster, as then any one node can die without loss. That is asked once in the life of a member. Later a missing copy is
 * not this node's doing: if one node died, all others would drop out of their load balancer at once.
 */

import type { Runtime, Timer } from "../../base/runtime.ts";
import { incompletePartitions, memberOf } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import type { Log } from "../../telemetry/log.ts";

export interface ReadinessOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly log: Log;
  /** A member is taken for complete after so long in any case. */
  readonly timeoutMs: number;
}

export class Readiness {
  /** Resolves when this node is complete for the first time; never if it is closed before. */
  readonly first: Promise<void>;
  readonly #options: ReadinessOptions;
  #resolveFirst = (): void => {};
  /** The incarnations that the wait was begun for, and that are complete: one that joins anew has nothing. */
  #waitingAs = "";
  #completeAs = "";
  #sinceMs = 0;
  #timer: Timer | undefined;

  constructor(options: ReadinessOptions) {
    this.#options = options;
    this.first = new Promise((resolve) => {
      this.#resolveFirst = resolve;
    });
    if (options.ring.isClient) this.#resolveFirst();
    options.ring.on("table", () => this.#look());
    this.#look();
  }

  get isComplete(): boolean {
    const { ring } = this.#options;
    return ring.isClient || this.#completeAs === ring.incarnation;
  }

  close(): void {
    this.#timer?.cancel();
  }

  #look(): void {
    const { ring, runtime, timeoutMs, log } = this.#options;
    const { incarnation, table } = ring;
    if (this.isComplete || memberOf(table, ring.nodeId)?.incarnation !== incarnation) return;
    if (this.#waitingAs !== incarnation) {
      this.#waitingAs = incarnation;
      this.#sinceMs = runtime.monotonicMs();
      this.#timer?.cancel();
      this.#timer = runtime.after(timeoutMs, () => this.#giveUp(incarnation));
    }
    if (incompletePartitions(table).length > 0) return;
    const tookMs = Math.round(runtime.monotonicMs() - this.#sinceMs);
    log.info(
      { event: "ready", tookMs },
      "this node has its partitions, and all partitions are fully replicated",
    );
    this.#complete();
  }

  #giveUp(incarnation: string): void {
    const { ring, timeoutMs, log } = this.#options;
    if (this.isComplete || ring.incarnation !== incarnation) return;
    const partitions = incompletePartitions(ring.table).length;
    log.warn(
      { event: "ready-incomplete", partitions, timeoutMs },
      `ready after ${timeoutMs} ms although ${partitions} partitions are moving or under-replicated: stopping another node may lose entries`,
    );
    this.#complete();
  }

  #complete(): void {
    this.#timer?.cancel();
    this.#completeAs = this.#options.ring.incarnation;
    this.#resolveFirst();
  }
}
