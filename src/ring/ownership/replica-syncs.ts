/**
 * Schedules and retries the replica syncs of this node's partitions, both to incoming owners and to missing replicas.
 */

import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { MoveCounters } from "../../telemetry/metrics/moves.ts";
import { type Assignment, type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import type { OwnershipEpoch, ReplicaSync, SyncRank, View } from "./ownership-epoch.ts";
import type { PartitionHost } from "./partition-host.ts";
import { retryDelayMs } from "./retry-delay.ts";

const concurrentSyncsMax = 8;
/**
 * Caps the back-off after a refusal for lack of room at about a second: asking is cheap, and room may appear at any
 * time.
 */
const noRoomRetriesMax = 3;

export interface ReplicaSyncsOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly host: PartitionHost | undefined;
  readonly counters: MoveCounters;
  /** Called when a sync has completed, so that its target is added to the map as a replica. */
  synced(ownershipEpoch: OwnershipEpoch): void;
}

export class ReplicaSyncs {
  readonly #options: ReplicaSyncsOptions;
  /** The queues of waiting syncs, indexed by {@link SyncRank}. */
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
  review(ownershipEpoch: OwnershipEpoch, assignment: Assignment, view: View): void {
    for (const sync of [...ownershipEpoch.syncs.values()]) {
      // A newer map shows whether the addition was applied.
      if (sync.sentOnEpoch !== undefined && view.map.epoch > sync.sentOnEpoch) sync.sentOnEpoch = undefined;
      if (assignment.replicas.includes(sync.to.id)) this.#end(sync);
      else if (sync.sentOnEpoch === undefined && !view.isWanted(assignment, sync.to)) this.#cancel(sync);
    }
    let copies = view.stayingCopies(assignment);
    for (const to of view.membersToSync(ownershipEpoch, assignment)) {
      const sync = ownershipEpoch.syncs.get(to.id) ?? this.#add(ownershipEpoch, to);
      sync.rank = Math.min(copies++, assignment.incoming === to.id ? 1 : 2) as SyncRank;
      if (sync.state === "waiting") this.#enqueue(sync);
    }
  }

  /**
   * Ends the partition's syncs along with its ownership epoch. `map` is the map that ended it, if any. A
   * target that may have become a replica keeps its data.
   */
  endOwnershipEpoch(ownershipEpoch: OwnershipEpoch, map: PartitionMap | undefined): void {
    for (const sync of [...ownershipEpoch.syncs.values()]) {
      if (sync.sentOnEpoch === undefined) this.#cancel(sync);
      else if (map !== undefined && !holdsPartition(map, ownershipEpoch.partition, sync.to))
        this.#cancel(sync);
      else this.#end(sync);
    }
  }

  start(): void {
    if (this.#stopped) return;
    for (const queue of this.#waiting) {
      for (const sync of queue) {
        if (this.#running.size >= concurrentSyncsMax) return;
        // The sync of a sealed partition waits until it is active again.
        if (sync.ownershipEpoch.state !== "active" && !sync.ownershipEpoch.isUnloaded) continue;
        queue.delete(sync);
        this.#running.add(sync);
        sync.state = "running";
        void this.#run(sync);
      }
    }
  }

  /** Starts no more syncs, and ignores the results of running ones. */
  stop(): void {
    this.#stopped = true;
    for (const sync of this.#running) sync.state = "ended";
  }

  #add(ownershipEpoch: OwnershipEpoch, to: Member): ReplicaSync {
    const sync: ReplicaSync = {
      ownershipEpoch,
      to,
      state: "waiting",
      rank: 2,
      sentOnEpoch: undefined,
      failures: 0,
      pause: undefined,
    };
    ownershipEpoch.syncs.set(to.id, sync);
    return sync;
  }

  #enqueue(sync: ReplicaSync): void {
    this.#waiting.forEach((queue, rank) => {
      if (rank === sync.rank) queue.add(sync);
      else queue.delete(sync);
    });
  }

  async #run(sync: ReplicaSync): Promise<void> {
    const { counters, host, synced, runtime } = this.#options;
    const { ownershipEpoch, to } = sync;
    const fromMs = runtime.monotonicMs();
    try {
      await host?.syncReplica(ownershipEpoch.partition, to);
    } catch (error) {
      if (!isNoRoom(error)) counters.copiesFailed++;
      if (sync.state === "running") this.#retry(sync, error);
      return;
    }
    // The sync was cancelled meanwhile, and the host has already been notified.
    if (sync.state !== "running") {
      counters.copiesFailed++;
      return;
    }
    counters.copied++;
    counters.copy.add(runtime.monotonicMs() - fromMs);
    this.#running.delete(sync);
    sync.state = "synced";
    synced(ownershipEpoch);
    this.start();
  }

  #retry(sync: ReplicaSync, error: unknown): void {
    const { log, runtime } = this.#options;
    const { partition } = sync.ownershipEpoch;
    // A lack of room isn't logged here, because the receiver reports it once for all partitions.
    if (isNoRoom(error)) sync.failures = Math.min(sync.failures, noRoomRetriesMax);
    else {
      log.warn(
        { event: "fill-retry", partition, to: sync.to.id, error: messageOf(error) },
        `syncing partition ${partition} to ${sync.to.id} failed, retrying`,
      );
    }
    this.#running.delete(sync);
    sync.state = "pausing";
    sync.pause = runtime.after(retryDelayMs(runtime, sync.failures++), () => {
      sync.state = "waiting";
      this.#enqueue(sync);
      this.start();
    });
    this.start();
  }

  /** Cancels the sync, which invalidates the data that the target has received. */
  #cancel(sync: ReplicaSync): void {
    const { state, to } = sync;
    this.#end(sync);
    if (state === "running" || state === "synced")
      this.#options.host?.forget(sync.ownershipEpoch.partition, to);
  }

  #end(sync: ReplicaSync): void {
    sync.state = "ended";
    sync.pause?.cancel();
    sync.ownershipEpoch.syncs.delete(sync.to.id);
    for (const queue of this.#waiting) queue.delete(sync);
    this.#running.delete(sync);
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
