/** The partitions that this node owns. Only `Ownership` changes them. */
import { MoveCounters } from "../../telemetry/metrics/moves.ts";
import type { OwnedStates } from "../../telemetry/metrics/snapshot.ts";
import type { Member } from "../partition-map/partition-map.ts";
import type { Admission } from "../rpc/dispatcher.ts";
import type { OwnershipEpoch } from "./ownership-epoch.ts";

export class HeldPartitions {
  readonly counters = new MoveCounters();
  /** By partition. */
  readonly epochs: (OwnershipEpoch | undefined)[];
  /** Set once the node has begun its last `onRelease`. No `onOwn` starts afterwards. */
  isClosing = false;
  /** Whether a partition host serves partitions after that `onRelease`, as it does on standby. */
  servesReleased = false;

  constructor(partitions: number) {
    this.epochs = new Array<OwnershipEpoch | undefined>(partitions).fill(undefined);
  }

  /** Whether the partition is active on this node. Leases must be checked separately. */
  isActive(partition: number): boolean {
    return this.epochs[partition]?.state === "active";
  }

  /**
   * Whether the partition is activating, active or sealed here. Its operations are routed here, but may have to wait.
   */
  holds(partition: number): boolean {
    return this.epochs[partition] !== undefined;
  }

  /** Whether the application has the partition's state, so that it may act as the owner if the partition is served. */
  isLoaded(partition: number): boolean {
    return this.epochs[partition]?.hooks === "owned";
  }

  /** How many partitions wait for their first `onOwn`, or for a step before it. */
  get loading(): number {
    return this.isClosing ? 0 : this.all().filter(({ hasServed }) => !hasServed).length;
  }

  /** Whether a call to the ownership epoch `id` may start, given a lease. `epoch` is that of the latest map. */
  admission(partition: number, id: number, epoch: number): Admission {
    const ownershipEpoch = this.epochs[partition];
    if (ownershipEpoch?.id !== id) return id > epoch ? "wait" : "refuse";
    const { admission, hooks, state } = ownershipEpoch;
    if (this.isClosing && (hooks === "none" || hooks === "released")) return "refuse";
    return state === "active" ? admission : "wait";
  }

  all(): OwnershipEpoch[] {
    return this.epochs.filter((ownershipEpoch) => ownershipEpoch !== undefined);
  }

  active(): number[] {
    return this.epochs.flatMap((ownershipEpoch, partition) =>
      ownershipEpoch?.state === "active" ? [partition] : [],
    );
  }

  states(): OwnedStates {
    const states = { opening: 0, active: 0, sealed: 0 };
    for (const ownershipEpoch of this.epochs) {
      if (ownershipEpoch !== undefined && ownershipEpoch.state !== "over") states[ownershipEpoch.state]++;
    }
    return states;
  }

  /**
   * The members that could become an active partition's next owner. With a peer lease from each, this node is
   * the only owner even without its store lease. An empty list means that peer leases aren't enough. Covers
   * the map's replicas and both outcomes of a change that was sent but is still undecided.
   */
  grantors(partition: number): readonly Member[] {
    const ownershipEpoch = this.epochs[partition];
    if (ownershipEpoch?.state !== "active") return [];
    if (ownershipEpoch.replicas.every(({ id }) => ownershipEpoch.dropsSent.has(id))) return [];
    const added = [...ownershipEpoch.syncs.values()].filter((sync) => sync.sentOnEpoch !== undefined);
    return added.length === 0
      ? ownershipEpoch.replicas
      : [...ownershipEpoch.replicas, ...added.map((sync) => sync.to)];
  }
}
