/**
 * The state of one period as a partition's owner, and the work that the map requires of that owner. Which members to
 * sync, drop or hand over to is always derived from the latest map and never cached, because any map may change it.
 */

import type { Timer } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { CrashDetector } from "../health/crash-detector.ts";
import type { Isolation } from "../health/isolation.ts";
import { isStopping } from "../partition-map/disks.ts";
import { type Assignment, type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import type { Admission } from "../rpc/dispatcher.ts";
import { OwnershipSignal } from "./ownership-signal.ts";
import type { PartitionHost } from "./partition-host.ts";

/**
 * The priority of a replica sync, lowest first.
 *
 * - 0: only leaving nodes hold the partition, so it would be lost if this node were killed now.
 * - 1: one more failure could lose the partition, or a move is waiting for this sync.
 * - 2: all others.
 */
export type SyncRank = 0 | 1 | 2;

/** The sync of an active partition to a new replica. */
export interface ReplicaSync {
  readonly ownershipEpoch: OwnershipEpoch;
  readonly to: Member;
  /** `"synced"`: the target is up to date and required for every write, but the map doesn't list it yet. */
  state: "waiting" | "running" | "synced" | "pausing" | "ended";
  rank: SyncRank;
  /**
   * The epoch of the map on which adding this replica was last attempted. Set while the outcome is unknown,
   * that is, until a newer map arrives.
   */
  sentOnEpoch: number | undefined;
  /** Failed attempts so far, and the back-off after the last one. */
  failures: number;
  pause: Timer | undefined;
}

/** A handover in progress. It may change the map only in the phase `handing`. */
export interface Handover {
  readonly to: Member;
  /** Since when operations have been waiting, on the monotonic clock. */
  sealedAtMs: number;
  phase: "sealing" | "releasing" | "handing";
  /**
   * Like {@link ReplicaSync.sentOnEpoch}. While it is set the partition stays sealed, because another node may
   * already own it.
   */
  sentOnEpoch: number | undefined;
  /** Signals that the handover has completed or been cancelled. */
  ended(): void;
}

/** `"opening"` → `"active"` → `"sealed"` → `"over"`. A cancelled handover leads back to `"active"`. */
export interface OwnershipEpoch {
  readonly partition: number;
  /** The assignment's `ownershipEpoch`. A map with a different value ends this ownership epoch. */
  readonly id: number;
  /** The fencing token that hooks and handlers get. */
  readonly token: string;
  state: "opening" | "active" | "sealed" | "over";
  /** `running` while the data is compared with the assignment's summary, and then the kind of change to publish. */
  reconciliation?: "running" | "resume" | "restart";
  /** The term and replicas last passed to the host, and the number of such updates. */
  term: number;
  replicas: readonly Member[];
  replicaUpdates: number;
  /** `loading` and `releasing`: `onOwn` or `onRelease` is running. `owned` and `released`: it has succeeded. */
  hooks: "none" | "loading" | "owned" | "releasing" | "released";
  /** Ends when the state is released, or fails to load. Each `onOwn` after that gets a new one. */
  lifetime: OwnershipSignal;
  /** Which calls may start while the partition is active. */
  admission: Admission;
  /** The partition is opening, but no hook loads it: `onOwn` has failed and awaits its retry, or the node is closing. */
  isUnloaded: boolean;
  /** The replica syncs in progress, by the target's ID. */
  readonly syncs: Map<string, ReplicaSync>;
  handover: Handover | undefined;
  /** Whether the host has activated the partition. If it is opening again, the host is sealed. */
  hasServed: boolean;
  /** Since when the map has named an incoming owner, on the monotonic clock. */
  movesSinceMs: number | undefined;
  /** Consecutive failed handovers, and the back-off after the last one. */
  failures: number;
  pause: Timer | undefined;
  /**
   * Ids of the replicas whose drop was attempted on the map of epoch `dropsSentOnEpoch`. See
   * {@link ReplicaSync.sentOnEpoch}.
   */
  readonly dropsSent: Set<string>;
  dropsSentOnEpoch: number;
}

export function newOwnershipEpoch(partition: number, id: number, token: string): OwnershipEpoch {
  return {
    partition,
    id,
    token,
    state: "opening",
    term: -1,
    replicas: [],
    replicaUpdates: 0,
    hooks: "none",
    lifetime: new OwnershipSignal(),
    admission: "start",
    isUnloaded: false,
    syncs: new Map(),
    handover: undefined,
    hasServed: false,
    movesSinceMs: undefined,
    failures: 0,
    pause: undefined,
    dropsSent: new Set(),
    dropsSentOnEpoch: -1,
  };
}

/** Local knowledge about members that isn't in the map. */
export interface Health {
  readonly crashDetector: Pick<CrashDetector, "isDead">;
  readonly isolation: Pick<Isolation, "shouldDrop">;
  readonly host: Pick<PartitionHost, "isBroken"> | undefined;
  readonly membership: { readonly leaseHolds: boolean };
}

/** A partition map from the perspective of the member `self`. */
export class View {
  readonly map: PartitionMap;
  readonly #self: PeerIdentity;
  readonly #health: Health;
  readonly #members: Map<string, Member>;

  constructor(map: PartitionMap, self: PeerIdentity, health: Health) {
    this.map = map;
    this.#self = self;
    this.#health = health;
    this.#members = new Map(map.members.map((member) => [member.id, member]));
  }

  /** Whether the map lists this incarnation as alive. */
  get isMember(): boolean {
    const member = memberOf(this.map, this.#self.id);
    return member?.incarnation === this.#self.incarnation && member.dead === "";
  }

  /** The partition's assignment, or undefined if it belongs to a different ownership epoch. */
  assignmentOf(ownershipEpoch: OwnershipEpoch): Assignment | undefined {
    const assignment = this.map.assignments[ownershipEpoch.partition];
    return assignment !== undefined &&
      assignment.owner === this.#self.id &&
      assignment.ownershipEpoch === ownershipEpoch.id
      ? assignment
      : undefined;
  }

  /**
   * The assignment's replicas. If a new incarnation has taken a replica's id, the old incarnation is
   * returned, because the new one was never synced.
   */
  replicasOf(ownershipEpoch: OwnershipEpoch, assignment: Assignment): Member[] {
    return assignment.replicas.flatMap((id) => {
      const known =
        ownershipEpoch.replicas.find((member) => member.id === id) ?? ownershipEpoch.syncs.get(id)?.to;
      return known ?? this.#members.get(id) ?? [];
    });
  }

  /** The replicas to drop from the assignment now, as the map lists them. */
  replicasToDrop(ownershipEpoch: OwnershipEpoch, assignment: Assignment): Member[] {
    const named = assignment.replicas.flatMap((id) => this.#members.get(id) ?? []);
    // Holders that are stopped together all stay in the assignment; see `areAllStopping` in `ring/placement/plan.ts`.
    const self = this.#members.get(this.#self.id);
    if (self !== undefined && isStopping(self) && named.every(isStopping)) return [];
    const replicas = this.replicasOf(ownershipEpoch, assignment);
    const gone = named.filter(
      (member) =>
        !this.#isUsable(member) ||
        this.#health.host?.isBroken(ownershipEpoch.partition, member) === true ||
        !replicas.some(({ incarnation }) => incarnation === member.incarnation),
    );
    if (gone.length > 0) return gone;
    if (!this.isMovable(ownershipEpoch) || assignment.incoming !== "") return [];
    // Drop a surplus replica only once all wanted replicas are in place.
    if (!assignment.wanted.every((id) => assignment.replicas.includes(id))) return [];
    // Keep surplus replicas while this node has no lease: if none are wanted, the previous owner is the only other
    // holder.
    if (!this.#health.membership.leaseHolds) return [];
    return named.filter(({ id }) => !assignment.wanted.includes(id));
  }

  /** Whether the member should become or remain a replica of the assignment. */
  isWanted(assignment: Assignment, member: Member): boolean {
    if (assignment.incoming !== member.id && !assignment.wanted.includes(member.id)) return false;
    const current = this.#members.get(member.id);
    return current?.incarnation === member.incarnation && this.#isUsable(current);
  }

  /**
   * Whether the partition may be synced and handed over. An unloaded one may, so that it isn't tied to a node whose hook
   * keeps failing. Its next owner can tell only from the load marker.
   */
  isMovable({ state, isUnloaded }: OwnershipEpoch): boolean {
    return state === "active" || isUnloaded;
  }

  /** The members that need a replica sync, the incoming owner first. */
  membersToSync(ownershipEpoch: OwnershipEpoch, assignment: Assignment): Member[] {
    if (!this.isMovable(ownershipEpoch)) return [];
    // Leave the remaining syncs to the next owner, unless the handover is failing.
    if (this.successorOf(assignment) !== undefined && ownershipEpoch.failures === 0) return [];
    return [...new Set([assignment.incoming, ...assignment.wanted])].flatMap((id) => {
      if (id === this.#self.id || assignment.replicas.includes(id)) return [];
      const member = this.#members.get(id);
      return member !== undefined && this.#isUsable(member) ? member : [];
    });
  }

  /** How many usable nodes that aren't leaving hold the complete partition, its owner included. */
  stayingCopies(assignment: Assignment): number {
    const stays = (id: string): boolean => {
      const member = this.#members.get(id);
      return member !== undefined && !member.leaving && this.#isUsable(member);
    };
    return [assignment.owner, ...assignment.replicas].filter(stays).length;
  }

  /** The incoming owner, if it is a usable replica. */
  successorOf(assignment: Assignment): Member | undefined {
    if (assignment.incoming === "" || !assignment.replicas.includes(assignment.incoming)) return undefined;
    const member = this.#members.get(assignment.incoming);
    return member !== undefined && this.#isUsable(member) ? member : undefined;
  }

  #isUsable(member: Member): boolean {
    const { crashDetector, isolation } = this.#health;
    return member.dead === "" && !crashDetector.isDead(member) && !isolation.shouldDrop(member);
  }
}
