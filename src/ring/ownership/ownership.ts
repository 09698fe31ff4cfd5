/**
 * Manages the partitions that this node owns:
 *
 * - Acquire: the map names this node as owner → the previous owner can no longer serve → `onOwn` → every
 *   replica matches this node → the host serves the partition.
 * - Maintain: wanted members are synced and become replicas. Dead and surplus replicas are dropped.
 * - Hand over: the map names a replica as incoming → the host seals → `onRelease` → the map names the replica
 *   as owner.
 *
 * Everything is re-evaluated with each new map, and only this node changes the owner and replicas of its
 * partitions. The outcome of a change is learned only from the next map, never from the store's reply.
 */

import { mutants } from "../../base/mutants.ts";
import { microtask, type Runtime } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import { MoveCounters } from "../../telemetry/metrics/moves.ts";
import type { OwnedStates } from "../../telemetry/metrics/snapshot.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import type { Assignment, Member, PartitionMap } from "../partition-map/partition-map.ts";
import { Activations } from "./activations.ts";
import type { OwnersChanges } from "./gathered-changes.ts";
import { Handovers } from "./handovers.ts";
import { Hooks, type PartitionsHook } from "./hooks.ts";
import { OwnerChanges } from "./owner-changes.ts";
import { newOwnershipEpoch, type OwnershipEpoch, View } from "./ownership-epoch.ts";
import type { PartitionHost } from "./partition-host.ts";
import type { Change } from "./reconfigure.ts";
import { ReplicaSyncs } from "./replica-syncs.ts";

export type { PartitionsHook } from "./hooks.ts";

export interface OwnershipOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly mapStore: MapStore;
  /** Undefined: there is no data, and every step succeeds at once. */
  readonly host: PartitionHost | undefined;
  onOwn(): readonly PartitionsHook[];
  onRelease(): readonly PartitionsHook[];
  /** Partitions this node serves have changed. */
  changed(): void;
  /** Whether the member's crash is proven. */
  isDead(member: PeerIdentity): boolean;
  /**
   * Whether the member has been unreachable long enough to be dropped as a replica, and this node is on the
   * surviving side.
   */
  isUnreachable(member: PeerIdentity): boolean;
  /** Whether the replica reports that it doesn't have the partition. */
  isBroken(partition: number, member: PeerIdentity): boolean;
  /**
   * Whether this node has left. It then ignores new assignments: its data is gone, and it would sync that
   * empty state to the intact replicas.
   */
  hasLeft(): boolean;
  /** This node's lease holds: without it, it may be declared dead at any time. */
  isLeased(): boolean;
  /** Asks the coordinator to publish these changes together with other owners'. Rejects if the call fails. */
  gather(asked: OwnersChanges): Promise<void>;
  /** The remaining takeover delay for an assignment with `wait`, or 0. Called again after that time. */
  waitMs(assignment: Assignment): number;
}

export class Ownership {
  readonly counters = new MoveCounters();
  readonly #options: OwnershipOptions;
  readonly #reigns: (OwnershipEpoch | undefined)[];
  readonly #hooks: Hooks;
  readonly #activations: Activations;
  readonly #syncs: ReplicaSyncs;
  readonly #handovers: Handovers;
  readonly #changes: OwnerChanges;
  #self: Member;
  #view: View;
  #telling = false;
  #stopped = false;

  constructor(options: OwnershipOptions, self: Member, partitions: number) {
    const { host, log, runtime, mapStore } = options;
    const { counters } = this;
    this.#options = options;
    this.#self = self;
    this.#reigns = new Array<OwnershipEpoch | undefined>(partitions).fill(undefined);
    this.#view = new View(mapStore.map, self, options);
    this.#hooks = new Hooks(runtime, log);
    this.#changes = new OwnerChanges({
      runtime,
      log,
      mapStore,
      self: () => this.#self,
      changesOf: (base) => this.#changesOf(base),
      gather: (asked) => options.gather(asked),
      sent: (map, base) => this.#noteSent(map, base),
      decided: () => {
        if (mutants.timeoutIsFailure)
          for (const { reign } of this.#current()) this.#handovers.unanswered(reign);
        this.check();
      },
    });
    this.#activations = new Activations({
      runtime,
      log,
      host,
      hooks: this.#hooks,
      onOwn: () => options.onOwn(),
      waitMs: (assignment) => options.waitMs(assignment),
      view: () => this.#view,
      opened: (reign) => this.#opened(reign),
    });
    this.#syncs = new ReplicaSyncs({ runtime, log, host, counters, synced: () => this.#changes.wake() });
    this.#handovers = new Handovers({
      runtime,
      log,
      host,
      hooks: this.#hooks,
      counters,
      onRelease: () => options.onRelease(),
      isStuck: () => this.#changes.isStuck,
      successorOf: (reign) => {
        const assignment = this.#view.assignmentOf(reign);
        return assignment === undefined ? undefined : this.#view.successorOf(assignment);
      },
      publish: () => this.#changes.wake(),
      serveOn: (reign) => this.#serveOn(reign),
      reopen: (reign) => this.#activations.reopen(reign),
      review: (reign) => {
        this.#review(reign);
        this.#startWork();
      },
    });
  }

  /** Whether the partition is active on this node. Leases must be checked separately. */
  isActive(partition: number): boolean {
    return this.#reigns[partition]?.state === "active";
  }

  /**
   * Whether the partition is activating, active or sealed here. Its operations are routed here, but may have
   * to wait.
   */
  holds(partition: number): boolean {
    return this.#reigns[partition] !== undefined;
  }

  active(): number[] {
    return this.#reigns.flatMap((reign, partition) => (reign?.state === "active" ? [partition] : []));
  }

  /** How many partitions are in each state. */
  states(): OwnedStates {
    const states = { opening: 0, active: 0, sealed: 0 };
    for (const reign of this.#reigns) {
      if (reign !== undefined && reign.state !== "over") states[reign.state]++;
    }
    return states;
  }

  get movesUnderWay(): number {
    return this.#current().filter(({ assignment }) => assignment.incoming !== "").length;
  }

  /**
   * The members one of which would have to be an active partition's next owner. With a peer lease from each,
   * this node is the only owner even without its store lease. An empty list means that peer leases aren't
   * enough. Covers the map's replicas and both outcomes of a change that was sent but is still undecided.
   */
  grantors(partition: number): readonly Member[] {
    const reign = this.#reigns[partition];
    if (reign?.state !== "active") return [];
    if (reign.replicas.every(({ id }) => reign.dropsSent.has(id))) return [];
    const added = [...reign.syncs.values()].filter((sync) => sync.sentOn !== undefined);
    return added.length === 0 ? reign.replicas : [...reign.replicas, ...added.map((sync) => sync.to)];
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
      const reign = this.#reigns[partition];
      // A different `since` means that the partition left and came back in maps that this node didn't see.
      const goesOn = isOwner && reign?.since === assignment.since;
      if (reign !== undefined && !goesOn) this.#lose(reign, isMember, map);
      if (goesOn) this.#review(reign!);
      else if (isOwner && !this.#options.hasLeft()) begun.push(this.#begin(partition, assignment));
    });
    for (const reign of begun) this.#activations.add(reign);
    this.#activations.review();
    this.#startWork();
  }

  /** Re-evaluates all owned partitions. Call it when a member dies, or becomes unreachable or reachable. */
  check(): void {
    if (this.#stopped) return;
    for (const { reign } of this.#current()) this.#review(reign);
    this.#activations.review();
    this.#startWork();
  }

  /** Gives up all partitions because this incarnation was declared dead. `self` is the new incarnation. */
  loseAll(self: Member): void {
    this.#self = self;
    for (const reign of this.#reigns) if (reign !== undefined) this.#lose(reign, false, undefined);
    this.#view = new View(this.#options.mapStore.map, self, this.#options);
    this.#tellChanged();
  }

  /**
   * Stops, and runs `onRelease` for the partitions that this node still owns, after any hooks in progress.
   */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#activations.stop();
    this.#changes.stop();
    this.#syncs.stop();
    this.#handovers.stop();
    const owned: number[] = [];
    for (const reign of this.#reigns) {
      if (reign === undefined) continue;
      if (reign.hooks === "owned") owned.push(reign.partition);
      reign.state = "over";
      this.#handovers.endReign(reign, false);
    }
    this.#reigns.fill(undefined);
    if (owned.length > 0) void this.#hooks.run("onRelease", this.#options.onRelease(), owned);
    await this.#hooks.idle;
  }

  #current(): { reign: OwnershipEpoch; assignment: Assignment }[] {
    return this.#reigns.flatMap((reign) => {
      const assignment = reign === undefined ? undefined : this.#view.assignmentOf(reign);
      return reign === undefined || assignment === undefined ? [] : [{ reign, assignment }];
    });
  }

  #begin(partition: number, assignment: Assignment): OwnershipEpoch {
    const reign = newOwnershipEpoch(partition, assignment.since);
    if (assignment.came === "promotion") this.counters.failovers++;
    this.#reigns[partition] = reign;
    this.#options.host?.own(partition, assignment);
    this.#review(reign);
    return reign;
  }

  /** Reconciles the partition's replicas, syncs and handover with its latest assignment. */
  #review(reign: OwnershipEpoch): void {
    const assignment = this.#view.assignmentOf(reign);
    if (assignment === undefined) return;
    if (reign.dropsSentOn < this.#view.map.epoch) reign.dropsSent.clear();
    if (assignment.term !== reign.term) {
      reign.replicas = this.#view.replicasOf(reign, assignment);
      reign.term = assignment.term;
      reign.timesTold++;
      this.#options.host?.setReplicas(reign.partition, assignment.term, reign.replicas);
    }
    this.#handovers.review(reign, assignment, this.#view);
    this.#syncs.review(reign, assignment, this.#view);
  }

  /** Starts the work that the reviews have queued. */
  #startWork(): void {
    this.#changes.wake();
    this.#syncs.start();
    this.#handovers.start();
  }

  #opened(reign: OwnershipEpoch): void {
    if (reign.isKeptSealed) this.#serveOn(reign);
    else {
      reign.state = "active";
      this.#options.host?.activate(reign.partition);
      this.#tellChanged();
    }
    this.#review(reign);
    this.#startWork();
  }

  #serveOn(reign: OwnershipEpoch): void {
    reign.state = "active";
    reign.isKeptSealed = false;
    this.#options.host?.unseal(reign.partition);
    this.#tellChanged();
  }

  /**
   * Ends an ownership epoch, either by a map in which this node is alive (`isMember`) or by its death. Only
   * the owner itself gives a partition away while it is alive. So if a handover was sent, it has succeeded,
   * even if the partition has moved on since, and the map may rely on this node as a replica. Otherwise the
   * local data is invalid.
   */
  #lose(reign: OwnershipEpoch, isMember: boolean, map: PartitionMap | undefined): void {
    const { partition, state } = reign;
    const handed = isMember && reign.handover?.sentOn !== undefined;
    reign.state = "over";
    this.#reigns[partition] = undefined;
    this.#activations.endReign(reign);
    this.#handovers.endReign(reign, handed);
    this.#syncs.endReign(reign, map);
    this.#options.host?.release(partition, handed ? "handed" : isMember ? "taken" : "fenced");
    this.#tellChanged();
    if (!handed) {
      this.#options.log.debug(
        { event: "partition-taken", partition, state },
        `partition ${partition} was taken from this node`,
      );
      if (reign.hooks === "owned") void this.#hooks.run("onRelease", this.#options.onRelease(), [partition]);
    }
  }

  /** Coalesces the changes of one tick into one notification. */
  #tellChanged(): void {
    if (this.#telling) return;
    this.#telling = true;
    microtask(() => {
      this.#telling = false;
      if (!this.#stopped) this.#options.changed();
    });
  }

  #changesOf(map: PartitionMap): Change[] {
    // Never change a map that hasn't been reconciled yet, because it may have ended an ownership epoch.
    if (map !== this.#view.map || !this.#view.isMember) return [];
    return this.#current().flatMap(({ reign, assignment }) => {
      const { partition, since, handover } = reign;
      const changes: Change[] = [];
      for (const member of this.#view.dropsOf(reign, assignment)) {
        // Waiting for a process that has ended would only delay the failover.
        const hasEnded = member.dead === "gone" || this.#options.isDead(member);
        if (hasEnded || this.#options.host?.mayDrop?.(partition, member) !== false)
          changes.push({ partition, since, kind: "drop", member });
      }
      for (const { state, to } of reign.syncs.values())
        if (state === "filled") changes.push({ partition, since, kind: "add", member: to });
      // The handover comes last, regardless of the target's current health: once sent, it must be repeated
      // until its outcome is known.
      if (handover?.phase === "handing")
        changes.push({ partition, since, kind: "hand", member: handover.to });
      return changes;
    });
  }

  #noteSent(map: PartitionMap, base: PartitionMap): void {
    for (const { reign, assignment: was } of this.#current()) {
      const assignment = map.assignments[reign.partition]!;
      if (assignment === was) continue;
      for (const id of was.replicas) if (!namesHolder(assignment, id)) reign.dropsSent.add(id);
      reign.dropsSentOn = base.epoch;
      for (const sync of reign.syncs.values())
        if (sync.state === "filled" && assignment.replicas.includes(sync.to.id)) sync.sentOn = base.epoch;
      if (assignment.owner !== was.owner && reign.handover !== undefined) {
        reign.handover.sentOn = base.epoch;
        this.#handovers.sent(reign);
      }
    }
  }
}

function namesHolder(assignment: Assignment, id: string): boolean {
  return assignment.owner === id || assignment.replicas.includes(id);
}
