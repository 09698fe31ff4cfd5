/**
 * Decides when a node is ready, meaning that a supervisor may stop the next node. This requires that the node
 * has its share of the partitions and that no replica is missing in the cluster, so that any one node can
 * fail without loss.
 *
 * Once reached, readiness lasts for the whole incarnation. Otherwise the failure of one node would take all
 * the others out of their load balancer at once.
 */

import type { Runtime, Timer } from "../../base/runtime.ts";
import {
  incompletePartitions,
  livingMembers,
  memberOf,
  type PartitionMap,
} from "../../ring/partition-map/partition-map.ts";
import { unavailableIn } from "../../ring/partition-map/unavailable.ts";
import type { Ring } from "../../ring/ring.ts";
import type { Log } from "../../telemetry/log.ts";

export interface ReadinessOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly log: Log;
  /** After this, moves and missing replicas are tolerated as long as stopping one node would lose nothing. */
  readonly timeoutMs: number;
}

export class Readiness {
  /** Resolves when this node first becomes ready. Never resolves if it is closed before that. */
  readonly first: Promise<void>;
  readonly #options: ReadinessOptions;
  #resolveFirst = (): void => {};
  /**
   * The incarnation that is waiting, and the one that became ready. A node that rejoins holds no partitions,
   * so it must wait again.
   */
  #waitingAs = "";
  #completeAs = "";
  #sinceMs = 0;
  #hasTimedOut = false;
  /** The timeout has passed, but the cluster's wait for unresponsive members hasn't. */
  #awaitsSilent = false;
  #timer: Timer | undefined;

  constructor(options: ReadinessOptions) {
    this.#options = options;
    this.first = new Promise((resolve) => {
      this.#resolveFirst = resolve;
    });
    if (options.ring.isClient) this.#resolveFirst();
    options.ring.on("map", () => this.#check());
    this.#check();
  }

  get isComplete(): boolean {
    const { ring } = this.#options;
    return ring.isClient || this.#completeAs === ring.incarnation;
  }

  /** Why this node isn't ready, or undefined if it is. */
  get notReadyReason(): string | undefined {
    if (this.isComplete) return undefined;
    const { map } = this.#options.ring;
    if (this.#hasTimedOut)
      return `This node is serving, but ${this.#atRisk()} partitions have a single copy: stopping another node could lose them.`;
    return `This node is serving, but ${incompletePartitions(map).length} partitions are still moving or under-replicated.`;
  }

  close(): void {
    this.#timer?.cancel();
  }

  #check(): void {
    const { ring, runtime, timeoutMs, log } = this.#options;
    const { incarnation, map } = ring;
    if (this.isComplete || memberOf(map, ring.nodeId)?.incarnation !== incarnation) return;
    if (this.#waitingAs !== incarnation) {
      this.#waitingAs = incarnation;
      this.#hasTimedOut = false;
      this.#sinceMs = runtime.monotonicMs();
      this.#timer?.cancel();
      this.#timer = runtime.after(timeoutMs, () => this.#timedOut(incarnation));
    }
    if (incompletePartitions(map).length > 0) {
      if (this.#hasTimedOut && this.#atRisk() === 0) this.#complete();
      return;
    }
    const tookMs = Math.round(runtime.monotonicMs() - this.#sinceMs);
    log.info({ event: "ready", tookMs }, "this node has its partitions, and no replica sync is pending");
    this.#complete();
  }

  #timedOut(incarnation: string): void {
    const { ring, runtime, timeoutMs, log } = this.#options;
    if (this.isComplete || ring.incarnation !== incarnation) return;
    this.#hasTimedOut = true;
    const leftMs = ring.config.recoveryWaitMs - timeoutMs;
    this.#awaitsSilent = leftMs > 0;
    if (this.#awaitsSilent) {
      this.#timer = runtime.after(leftMs, () => {
        this.#awaitsSilent = false;
        this.#check();
      });
    }
    const partitions = incompletePartitions(ring.map).length;
    const single = this.#atRisk();
    const outcome =
      single === 0
        ? "ready anyway, because stopping one live node would lose nothing"
        : `not ready while ${single} of them have a single copy`;
    log.warn(
      { event: "ready-incomplete", partitions, timeoutMs },
      `${partitions} partitions are still moving or under-replicated after ${timeoutMs} ms: ${outcome}`,
    );
    if (single === 0) this.#complete();
  }

  /** The number of partitions that stopping one node could lose. That node may be a paused member. */
  #atRisk(): number {
    const { map } = this.#options.ring;
    const { holders, partitions } = unavailableIn(map);
    const mayReturn = this.#awaitsSilent && holders.some(({ dead }) => dead === "silent");
    return singleCopies(map) + (mayReturn ? partitions.length : 0);
  }

  #complete(): void {
    this.#timer?.cancel();
    this.#completeAs = this.#options.ring.incarnation;
    this.#resolveFirst();
  }
}

/** The number of partitions that should have a replica, but are on only one living member. */
function singleCopies(map: PartitionMap): number {
  const living = new Set(livingMembers(map).map(({ id }) => id));
  return map.assignments.filter(
    ({ owner, replicas, wanted }) =>
      wanted.length > 0 && [owner, ...replicas].filter((id) => living.has(id)).length === 1,
  ).length;
}
