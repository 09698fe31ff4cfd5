/**
 * Manages the partitions that this node owns:
 *
 * - Acquire: the map names this node as owner → the previous owner can no longer serve → `onOwn` → every
 *   replica matches this node → the host serves the partition.
 * - Maintain: wanted members are synced and become replicas. Dead and surplus replicas are dropped.
 * - Hand over: the map names a replica as incoming → running handlers end → the host seals → `onRelease` → the
 *   map names the replica as owner. A closing node releases its last partitions in the same order.
 *
 * Everything is re-evaluated with each new map, and only this node changes the owner and replicas of its
 * partitions. The outcome of a change is learned only from the next map, never from the store's reply.
 */

import type { RingcacheError } from "../../base/errors.ts";
import { microtask, type Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { TakeoverDelay } from "../health/takeover-delay.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import {
  type Assignment,
  holds,
  type Member,
  memberOf,
  type PartitionMap,
} from "../partition-map/partition-map.ts";
import { ownershipTokenOf } from "../partition-map/tokens.ts";
import { Activations } from "./activations.ts";
import type { CallDrain } from "./call-drain.ts";
import { Closing } from "./closing.ts";
import type { ChangeRequest } from "./gathered-changes.ts";
import { Handovers } from "./handovers.ts";
import type { HeldPartitions } from "./held-partitions.ts";
import type { Hooks } from "./hooks.ts";
import { OwnerChanges } from "./owner-changes.ts";
import { type Health, newOwnershipEpoch, type OwnershipEpoch, View } from "./ownership-epoch.ts";
import type { PartitionHost } from "./partition-host.ts";
import type { Change } from "./reconfigure.ts";
import { ReplicaSyncs } from "./replica-syncs.ts";

export interface OwnershipOptions extends Health {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly mapStore: MapStore;
  readonly self: Member;
  readonly held: HeldPartitions;
  /** Undefined in a ring without data, where every step of a sync or handover succeeds at once. */
  readonly host: PartitionHost | undefined;
  readonly hooks: Hooks;
  readonly drain: CallDrain;
  /**
   * A node that has `left` ignores new assignments: its data is gone, and it would sync that empty state to the intact
   * replicas.
   */
  readonly departure: { readonly state: string };
  readonly takeoverDelay: Pick<TakeoverDelay, "leftMs">;
  /** See `Fencing.mayServe`. */
  mayServe(partition: number): boolean;
  /** See `HandoverPacing.wait`. */
  pace(to: Member): Promise<void> | undefined;
  /** Called when the set of partitions that this node serves has changed. */
  changed(): void;
  /** Asks the coordinator to publish these changes together with other owners'. Rejects if the call fails. */
  gather(asked: ChangeRequest): Promise<void>;
}

export class Ownership {
  readonly #options: OwnershipOptions;
  readonly #ownershipEpochs: (OwnershipEpoch | undefined)[];
  readonly #activations: Activations;
  readonly #syncs: ReplicaSyncs;
  readonly #handovers: Handovers;
  readonly #closing: Closing;
  readonly #changes: OwnerChanges;
  #self: Member;
  #view: View;
  #isNotifyPending = false;
  #stopped = false;

  constructor(options: OwnershipOptions) {
    const { host, log, runtime, mapStore, self } = options;
    const { counters, epochs } = options.held;
    this.#options = options;
    this.#self = self;
    this.#ownershipEpochs = epochs;
    this.#view = new View(mapStore.map, self, options);
    this.#changes = new OwnerChanges({
      runtime,
      log,
      mapStore,
      self: () => this.#self,
      changesOf: (base) => this.#changesOf(base),
      gather: (asked) => options.gather(asked),
      sent: (map, base) => this.#noteSent(map, base),
      decided: () => this.check(),
    });
    const shared = { ...options, view: () => this.#view };
    const resume = (ownershipEpoch: OwnershipEpoch): void => this.#resume(ownershipEpoch);
    const review = (ownershipEpoch: OwnershipEpoch): void => {
      this.#review(ownershipEpoch);
      this.#startWork();
    };
    this.#activations = new Activations({
      ...shared,
      self: () => memberOf(this.#view.map, self.id) ?? self,
      waitMs: (assignment) =>
        Math.max(options.takeoverDelay.leftMs(assignment), options.hooks.lateSaves?.leftMs ?? 0),
      reconciled: () => this.#changes.wake(),
      activated: (ownershipEpoch) => {
        this.#serve(ownershipEpoch);
        review(ownershipEpoch);
      },
      unloaded: (ownershipEpoch) => {
        this.#notifyChanged();
        review(ownershipEpoch);
      },
    });
    this.#syncs = new ReplicaSyncs({ runtime, log, host, counters, synced: () => this.#changes.wake() });
    this.#handovers = new Handovers({
      ...shared,
      isStuck: () => this.#changes.isStuck,
      publish: () => this.#changes.wake(),
      resume,
      review,
    });
    this.#closing = new Closing({ ...options, resume });
  }

  get movesInProgress(): number {
    return this.#current().filter(({ assignment }) => assignment.incoming !== "").length;
  }

  /**
   * Reconciles this node's partitions with the map. Must be called with every newer map, in the tick in which
   * it arrives.
   */
  reconcile(map: PartitionMap): void {
    if (this.#stopped) return;
    this.#view = new View(map, this.#self, this.#options);
    const { isMember } = this.#view;
    const begun: OwnershipEpoch[] = [];
    map.assignments.forEach((assignment, partition) => {
      const isOwner = isMember && assignment.owner === this.#self.id;
      const ownershipEpoch = this.#ownershipEpochs[partition];
      // A different `id` means that the partition left and came back in maps that this node didn't see.
      const isSameOwnership = isOwner && ownershipEpoch?.id === assignment.ownershipEpoch;
      if (ownershipEpoch !== undefined && !isSameOwnership) this.#lose(ownershipEpoch, isMember, map);
      if (isSameOwnership) this.#review(ownershipEpoch!);
      else if (isOwner && this.#options.departure.state !== "left")
        begun.push(this.#begin(partition, assignment));
    });
    for (const ownershipEpoch of begun) this.#activations.add(ownershipEpoch);
    this.#activations.review();
    this.#startWork();
  }

  /** Re-evaluates all owned partitions. Call it when a member dies, or becomes unreachable or reachable. */
  check(): void {
    if (this.#stopped) return;
    for (const { ownershipEpoch } of this.#current()) this.#review(ownershipEpoch);
    this.#activations.review();
    this.#startWork();
  }

  /** Gives up all partitions because this incarnation was declared dead. `self` is the new incarnation. */
  loseAll(self: Member): void {
    this.#self = self;
    for (const ownershipEpoch of this.#ownershipEpochs)
      if (ownershipEpoch !== undefined) this.#lose(ownershipEpoch, false, undefined);
    this.#view = new View(this.#options.mapStore.map, self, this.#options);
    this.#notifyChanged();
  }

  /** See {@link Closing.run}. */
  releaseAll(timeoutMs: number, keepsServing: boolean): Promise<RingcacheError | undefined> {
    return this.#closing.run(timeoutMs, keepsServing);
  }

  /** Stops. The partitions that are still loaded are released as `lost`, after any hooks in progress. */
  async stop(): Promise<void> {
    const { drain, held, hooks } = this.#options;
    this.#stopped = true;
    this.#activations.stop();
    this.#changes.stop();
    this.#syncs.stop();
    this.#handovers.stop();
    for (const ownershipEpoch of held.all()) {
      ownershipEpoch.state = "over";
      this.#handovers.endOwnershipEpoch(ownershipEpoch, false);
      drain.close(ownershipEpoch);
      hooks.endOwnershipEpoch(ownershipEpoch);
    }
    this.#ownershipEpochs.fill(undefined);
    await hooks.idle();
  }

  #current(): { ownershipEpoch: OwnershipEpoch; assignment: Assignment }[] {
    return this.#ownershipEpochs.flatMap((ownershipEpoch) => {
      const assignment = ownershipEpoch === undefined ? undefined : this.#view.assignmentOf(ownershipEpoch);
      return ownershipEpoch === undefined || assignment === undefined ? [] : [{ ownershipEpoch, assignment }];
    });
  }

  #begin(partition: number, assignment: Assignment): OwnershipEpoch {
    const token = ownershipTokenOf(this.#view.map, assignment.ownershipEpoch);
    const ownershipEpoch = newOwnershipEpoch(partition, assignment.ownershipEpoch, token);
    if (assignment.came === "promotion") this.#options.held.counters.failovers++;
    this.#ownershipEpochs[partition] = ownershipEpoch;
    this.#options.host?.own(partition, assignment);
    this.#review(ownershipEpoch);
    return ownershipEpoch;
  }

  /** Reconciles the partition's replicas, syncs and handover with its latest assignment. */
  #review(ownershipEpoch: OwnershipEpoch): void {
    const assignment = this.#view.assignmentOf(ownershipEpoch);
    if (assignment === undefined) return;
    if (ownershipEpoch.dropsSentOnEpoch < this.#view.map.epoch) ownershipEpoch.dropsSent.clear();
    if (assignment.term !== ownershipEpoch.term) {
      ownershipEpoch.replicas = this.#view.replicasOf(ownershipEpoch, assignment);
      ownershipEpoch.term = assignment.term;
      ownershipEpoch.replicaUpdates++;
      this.#options.host?.setReplicas(ownershipEpoch.partition, assignment.term, ownershipEpoch.replicas);
    }
    this.#handovers.review(ownershipEpoch, assignment, this.#view);
    this.#syncs.review(ownershipEpoch, assignment, this.#view);
  }

  /** Starts the work that the reviews have queued. */
  #startWork(): void {
    this.#changes.wake();
    this.#syncs.start();
    this.#handovers.start();
  }

  #serve(ownershipEpoch: OwnershipEpoch): void {
    const { partition, hasServed } = ownershipEpoch;
    ownershipEpoch.state = "active";
    ownershipEpoch.admission = "start";
    if (ownershipEpoch.hooks === "owned") ownershipEpoch.lifetime = ownershipEpoch.lifetime.renewed();
    ownershipEpoch.hasServed = true;
    if (hasServed) this.#options.host?.unseal(partition);
    else this.#options.host?.activate(partition);
    this.#notifyChanged();
  }

  /** Continues with a partition that wasn't given up after all. */
  #resume(ownershipEpoch: OwnershipEpoch): void {
    const { hasServed, hooks, state } = ownershipEpoch;
    if (state === "active" || (hasServed && hooks === "owned")) this.#serve(ownershipEpoch);
    else this.#activations.reopen(ownershipEpoch);
  }

  /**
   * Ends an ownership epoch, either by a map in which this node is alive (`isMember`) or by its death. Only the owner
   * itself gives a partition away while it is alive. So if a handover was sent, it has succeeded, even if the partition
   * has moved on since, and the map may rely on this node as a replica. Otherwise the local data is invalid.
   */
  #lose(ownershipEpoch: OwnershipEpoch, isMember: boolean, map: PartitionMap | undefined): void {
    const { partition, state } = ownershipEpoch;
    const handed = isMember && ownershipEpoch.handover?.sentOnEpoch !== undefined;
    ownershipEpoch.state = "over";
    this.#ownershipEpochs[partition] = undefined;
    this.#activations.endOwnershipEpoch(ownershipEpoch);
    this.#handovers.endOwnershipEpoch(ownershipEpoch, handed);
    this.#syncs.endOwnershipEpoch(ownershipEpoch, map);
    this.#options.host?.release(partition, handed ? "handed" : isMember ? "taken" : "fenced");
    this.#options.drain.close(ownershipEpoch);
    this.#options.hooks.endOwnershipEpoch(ownershipEpoch);
    this.#notifyChanged();
    if (!handed) {
      this.#options.log.debug(
        { event: "partition-taken", partition, state },
        `partition ${partition} was taken from this node`,
      );
    }
  }

  /** Coalesces the changes of one tick into one notification. */
  #notifyChanged(): void {
    if (this.#isNotifyPending) return;
    this.#isNotifyPending = true;
    microtask(() => {
      this.#isNotifyPending = false;
      if (!this.#stopped) this.#options.changed();
    });
  }

  #changesOf(map: PartitionMap): Change[] {
    // Never change a map that hasn't been reconciled yet, because it may have ended an ownership epoch.
    if (map !== this.#view.map || !this.#view.isMember) return [];
    return this.#current().flatMap(({ ownershipEpoch, assignment }) => {
      const { partition, id: since, handover, reconciliation = "running" } = ownershipEpoch;
      const changes: Change[] = [];
      if (assignment.summary !== undefined && reconciliation !== "running")
        changes.push({ partition, since, kind: reconciliation, member: this.#self });
      for (const member of this.#view.replicasToDrop(ownershipEpoch, assignment))
        changes.push({ partition, since, kind: "drop", member });
      for (const { state, to } of ownershipEpoch.syncs.values())
        if (state === "synced") changes.push({ partition, since, kind: "add", member: to });
      // The handover comes last, regardless of the target's current health: once sent, it must be repeated
      // until its outcome is known.
      if (handover?.phase === "handing")
        changes.push({ partition, since, kind: "hand", member: handover.to });
      return changes;
    });
  }

  #noteSent(map: PartitionMap, base: PartitionMap): void {
    for (const { ownershipEpoch, assignment: was } of this.#current()) {
      const assignment = map.assignments[ownershipEpoch.partition]!;
      if (assignment === was) continue;
      for (const id of was.replicas) if (!holds(assignment, id)) ownershipEpoch.dropsSent.add(id);
      ownershipEpoch.dropsSentOnEpoch = base.epoch;
      for (const sync of ownershipEpoch.syncs.values())
        if (sync.state === "synced" && assignment.replicas.includes(sync.to.id))
          sync.sentOnEpoch = base.epoch;
      if (assignment.owner !== was.owner && ownershipEpoch.handover !== undefined)
        ownershipEpoch.handover.sentOnEpoch = base.epoch;
    }
  }
}
