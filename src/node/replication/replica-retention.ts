/** Decides when this node may delete a replica that the partition map no longer assigns to it. */
import { type Runtime, sleep } from "../../base/runtime.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import { type Member, memberOf, namedIn } from "../../ring/partition-map/partition-map.ts";
import type { Position } from "../../ring/partition-map/position.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { positionOf } from "../partition/partition.ts";
import { type Replica, retainedReplicaOf } from "./replica.ts";
import type { Replicas } from "./replicas.ts";
import { decodeAncestry, encodeMessage, no, TransferStage } from "./transfer-wire.ts";

const askEveryMs = 1_000;

export interface ReplicaRetentionOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly replicas: Replicas;
  readonly hasDisk: boolean;
}

export class ReplicaRetention {
  readonly #options: ReplicaRetentionOptions;
  readonly #asking = new Set<Replica>();

  constructor(options: ReplicaRetentionOptions) {
    this.#options = options;
  }

  /** See `PartitionHost.retained`. */
  retained(): Map<number, Position> {
    const positions = new Map<number, Position>();
    for (const [partition, replica] of this.#options.replicas.entries()) {
      if (replica.isRetained) positions.set(partition, positionOf(replica));
    }
    return positions;
  }

  /**
   * Called when this incarnation has been declared dead. Its replicas no longer follow an owner, but may be
   * the last copies of their partitions.
   */
  fenced(): void {
    const { replicas } = this.#options;
    for (const [partition, replica] of replicas.entries()) {
      if (!replica.isComplete) replicas.delete(partition);
      else replicas.replace(partition, retainedReplicaOf(replica, replica.committedLsn));
    }
  }

  mapChanged(): void {
    const { replicas, ring } = this.#options;
    const self = memberOf(ring.map, ring.nodeId);
    if (self?.incarnation !== ring.incarnation || self.dead !== "") return;
    for (const [partition, replica] of replicas.entries()) this.#review(partition, replica);
  }

  #review(partition: number, replica: Replica): void {
    const { replicas, hasDisk, ring } = this.#options;
    const assignment = ring.map.assignments[partition]!;
    if (assignment.owner === ring.nodeId || assignment.ownershipEpoch < replica.ownershipEpoch) return;
    if (assignment.replicas.includes(ring.nodeId)) return;
    // The owner may have dropped this replica, or synced it after this map was published: maps can arrive
    // late.
    if (assignment.ownershipEpoch === replica.ownershipEpoch) void this.#askOwner(partition, replica);
    else if (!hasDisk || !replica.isComplete) replicas.delete(partition);
    else {
      const retained = replica.isRetained ? replica : retainedReplicaOf(replica, replica.committedLsn);
      replicas.replace(partition, retained);
      void this.#askOwner(partition, retained);
    }
  }

  /**
   * Polls the owner until the replica is deleted or is assigned to this node again, in which case the owner
   * syncs it. A partition without a live owner may still need the replica.
   */
  async #askOwner(partition: number, replica: Replica): Promise<void> {
    const { replicas, ring, runtime } = this.#options;
    if (this.#asking.has(replica)) return;
    this.#asking.add(replica);
    while (replicas.get(partition) === replica) {
      const assignment = ring.map.assignments[partition]!;
      const owner = memberOf(ring.map, assignment.owner);
      if (owner?.dead !== "" || namedIn(assignment, ring.nodeId)) break;
      if (replica.isRetained) await this.#removeByAncestry(partition, replica, owner);
      else await this.#removeIfUnneeded(partition, replica, owner);
      if (replicas.get(partition) === replica) await sleep(runtime, askEveryMs);
    }
    this.#asking.delete(replica);
  }

  async #removeIfUnneeded(partition: number, replica: Replica, owner: Member): Promise<void> {
    if (owner.incarnation !== replica.from) return;
    const answer = await this.#ask(owner, TransferStage.needed, partition, replica);
    if (answer?.equals(no)) this.#options.replicas.delete(partition);
  }

  async #removeByAncestry(partition: number, replica: Replica, owner: Member): Promise<void> {
    const answer = await this.#ask(owner, TransferStage.ancestry, partition, replica);
    if (answer === undefined || answer.equals(no)) return;
    const { replicas } = this.#options;
    if (replicas.preserve(partition, decodeAncestry(answer)) === undefined) replicas.delete(partition);
  }

  /** Resolves to undefined if the owner didn't reply, or the replica was replaced meanwhile. */
  async #ask(owner: Member, step: number, partition: number, replica: Replica): Promise<Buffer | undefined> {
    const { replicas, ring } = this.#options;
    const { ownershipEpoch, session } = replica;
    const question = encodeMessage({ step, partition, ownershipEpoch, session, body: noBytes });
    const answer = await ring.peers
      .requestPromise(owner, PeerKind.handoff, question, askEveryMs)
      .catch(() => undefined);
    return replicas.get(partition) === replica && replica.ownershipEpoch === ownershipEpoch
      ? answer
      : undefined;
  }
}
