/** The interface through which the ring controls partition data. A plain ring has no host; the cache provides one. */
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Assignment, Member } from "../partition-map/partition-map.ts";
import type { DataSource } from "../recovery/local-data.ts";
import type { OwnReason } from "./hook-types.ts";

/**
 * Why ownership ended.
 *
 * - `handed`: this node handed the partition over, and keeps its data as a replica for as long as the map
 *   lists it.
 * - `taken`: another node was made the owner, and the local data is invalid.
 * - `fenced`: this incarnation is dead, but the cluster may still resume the partition from its data.
 */
export type Release = "handed" | "taken" | "fenced";

export interface PartitionHost extends DataSource {
  /**
   * This node owns the partition from the assignment's `ownershipEpoch` on, but doesn't serve it yet, so operations
   * wait. The host starts from its replica (`promotion`, `handover`) or from nothing (`empty`).
   */
  own(partition: number, assignment: Assignment): void;
  /**
   * Sets an owned partition's replicas, dead or alive, as the map lists them. Called with every new term.
   * From this tick on, a write is neither acknowledged nor readable until all of them have it, so a dead
   * replica blocks writes until it leaves the map. Other members receive nothing more, unless they are being
   * synced. A replica inherited from the previous owner is reconciled with this owner's state.
   */
  setReplicas(partition: number, term: number, replicas: readonly Member[]): void;
  /** Resolves when all current replicas are up to date. Waits indefinitely for one that doesn't answer. */
  ready(partition: number): Promise<void>;
  /**
   * Called after {@link ready} and before `onOwn`, again for each retry. Makes the data fit for the hook, and says where it
   * comes from.
   */
  prepare?(partition: number): OwnReason;
  /** Starts executing operations, from this tick on. */
  activate(partition: number): void;
  /**
   * Syncs an active partition to `to` while it is being served. Once this resolves, `to` is up to date,
   * receives every write, and is required for its acknowledgement. Rejects if `to` is unreachable or refuses
   * (with MEMORY_FULL if it has no room), or if {@link forget} is called.
   */
  syncReplica(partition: number, to: Member): Promise<void>;
  /**
   * Cancels a running or completed sync, because `to` won't become a replica. Does nothing if there is no such sync.
   */
  forget(partition: number, to: Member): void;
  /**
   * Called before {@link seal}. The host starts no new multi-step work until {@link unseal}. Resolves when the running
   * work has ended; returns undefined if there is none.
   */
  drain?(partition: number): Promise<void> | undefined;
  /**
   * Queues operations from this tick on, and resolves when every replica is up to date. Waits as {@link ready} does.
   */
  seal(partition: number): Promise<void>;
  /** Resumes serving after {@link seal}. */
  unseal(partition: number): void;
  /** This node no longer owns the partition. Unacknowledged operations have an unknown outcome. */
  release(partition: number, how: Release): void;
  /**
   * Called before activation. Removes the entries that the summarized copy lacked, from the disk too. Resolves to false
   * if that fails, as when the difference is too large to decode.
   */
  reconcile?(partition: number, summary: string): Promise<boolean>;
  /** Whether that replica reports that it doesn't have the partition, so that it must be dropped from the map. */
  isBroken(partition: number, replica: PeerIdentity): boolean;
}
