/**
 * Schedules and retries the replica syncs of this node's partitions, both to incoming owners and to missing
 * replicas.
 */

import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { MoveCounters } from "../../telemetry/metrics/moves.ts";
import { type Assignment, type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import { backOffMs } from "./back-off.ts";
import type { OwnershipEpoch, ReplicaSync, SyncRank, View } from "./ownership-epoch.ts";
import type { PartitionHost } from "./partition-host.ts";

const fillsMax = 8;
/** Caps the back-off after a refusal for lack of room at about a second: asking is cheap, and room may appear at any time. */
const noRoomRetriesMax = 3;

export interface ReplicaSyncsOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly host: PartitionHost | undefined;
  readonly counters: MoveCounters;
  /** A sync has completed, so its target should be added to the map as a replica. */
  filled(reign: OwnershipEpoch): void;
}

export class ReplicaSyncs {
  readonly #options: ReplicaSyncsOptions;
  /** By rank. */
  readonly #waiting: readonly Set<ReplicaSync>[] = [new Set(), new Set(), new Set()];
  readonly #running = new Set<ReplicaSync>();
  #stopped = false;

  constructor(options: ReplicaSyncsOptions) {
    this.#options = options;
  }

  /**
   * Reconciles the partition's syncs with its assignment. {@link start} then runs as many as the concurrency
   * limit allows.
   */
  review(reign: OwnershipEpoch, assignment: Assignment, view: View): void {
    for (const fill of [...reign.fills.values()]) {
      // A newer map shows whether the addition was applied.
      if (fill.sentOn !== undefined && view.map.epoch > fill.sentOn) fill.sentOn = undefined;
      if (assignment.replicas.includes(fill.to.id)) this.#end(fill);
      else if (fill.sentOn === undefined && !view.isWanted(assignment, fill.to)) this.#callOff(fill);
    }
    let copies = view.stayingCopies(assignment);
    for (const to of view.missingOf(reign, assignment)) {
      const fill = reign.fills.get(to.id) ?? this.#add(reign, to);
      fill.rank = Math.min(copies++, assignment.incoming === to.id ? 1 : 2) as SyncRank;
      if (fill.state === "waiting") this.#enqueue(fill);
    }
  }

  /**
   * Ends the partition's syncs along with its ownership epoch. `map` is the map that ended it, if any. A
   * target that may have become a replica keeps its data.
   */
  endReign(reign: OwnershipEpoch, map: PartitionMap | undefined): void {
    for (const fill of [...reign.fills.values()]) {
      if (fill.sentOn === undefined) this.#callOff(fill);
      else if (map !== undefined && !holdsPartition(map, reign.partition, fill.to)) this.#callOff(fill);
      else this.#end(fill);
    }
  }

  start(): void {
    if (this.#stopped) return;
    for (const queue of this.#waiting) {
      for (const fill of queue) {
        if (this.#running.size >= fillsMax) return;
        // The sync of a sealed partition waits until it is active again.
        if (fill.reign.state !== "active") continue;
        queue.delete(fill);
        this.#running.add(fill);
        fill.state = "running";
        void this.#run(fill);
      }
    }
  }

  /** Starts no more syncs, and ignores the results of running ones. */
  stop(): void {
    this.#stopped = true;
    for (const fill of this.#running) fill.state = "ended";
  }

  #add(reign: OwnershipEpoch, to: Member): ReplicaSync {
    const fill: ReplicaSync = {
      reign,
      to,
      state: "waiting",
      rank: 2,
      sentOn: undefined,
      failures: 0,
      pause: undefined,
    };
    reign.fills.set(to.id, fill);
    return fill;
  }

  #enqueue(fill: ReplicaSync): void {
    this.#waiting.forEach((queue, rank) => {
      if (rank === fill.rank) queue.add(fill);
      else queue.delete(fill);
    });
  }

  async #run(fill: ReplicaSync): Promise<void> {
    const { counters, host, filled, runtime } = this.#options;
    const { reign, to } = fill;
    const fromMs = runtime.monotonicMs();
    try {
      await host?.fill(reign.partition, to);
    } catch (error) {
      if (!isNoRoom(error)) counters.copiesFailed++;
      if (fill.state === "running") this.#retry(fill, error);
      return;
    }
    // The sync was cancelled meanwhile, and the host has already been notified.
    if (fill.state !== "running") {
      counters.copiesFailed++;
      return;
    }
    counters.copied++;
    counters.copy.add(runtime.monotonicMs() - fromMs);
    this.#running.delete(fill);
    fill.state = "filled";
    filled(reign);
    this.start();
  }

  #retry(fill: ReplicaSync, error: unknown): void {
    const { log, runtime } = this.#options;
    const { partition } = fill.reign;
    // The receiver reports a lack of room, once for all partitions.
    if (isNoRoom(error)) fill.failures = Math.min(fill.failures, noRoomRetriesMax);
    else {
      log.warn(
        { event: "fill-retry", partition, to: fill.to.id, error: messageOf(error) },
        `syncing partition ${partition} to ${fill.to.id} failed, retrying`,
      );
    }
    this.#running.delete(fill);
    fill.state = "pausing";
    fill.pause = runtime.after(backOffMs(runtime, fill.failures++), () => {
      fill.state = "waiting";
      this.#enqueue(fill);
      this.start();
    });
    this.start();
  }

  /** Cancels the sync, which invalidates the data that the target has received. */
  #callOff(fill: ReplicaSync): void {
    const { state, to } = fill;
    this.#end(fill);
    if (state === "running" || state === "filled") this.#options.host?.forget(fill.reign.partition, to);
  }

  #end(fill: ReplicaSync): void {
    fill.state = "ended";
    fill.pause?.cancel();
    fill.reign.fills.delete(fill.to.id);
    for (const queue of this.#waiting) queue.delete(fill);
    this.#running.delete(fill);
  }
}

function isNoRoom(error: unknown): boolean {
  return error instanceof RingcacheError && error.code === "MEMORY_FULL";
}

function holdsPartition(map: PartitionMap, partition: number, { id, incarnation }: Member): boolean {
  const assignment = map.assignments[partition]!;
  if (assignment.owner !== id && !assignment.replicas.includes(id)) return false;
  return memberOf(map, id)?.incarnation === incarnation;
}
