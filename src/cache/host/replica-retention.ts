/** Decides when this node may delete a replica that the partition map no longer assigns to it. */
import { mutants } from "../../base/mutants.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import { aboutOf, type Member, memberOf, namedIn } from "../../ring/partition-map/partition-map.ts";
import { type Position, recoveryLevel } from "../../ring/partition-map/position.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import { noBytes } from "../keyspace/limits.ts";
import { positionOf } from "../partition/partition.ts";
import { copyOfBefore, type Replica } from "../sync/replica.ts";
import type { Replicas } from "../sync/replicas.ts";
import { decodeAncestry, encodeMessage, no, TransferStage } from "../sync/transfer-wire.ts";

const askEveryMs = 1_000;

export interface ReplicaRetentionOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly copies: Replicas;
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
    for (const [partition, copy] of this.#options.copies.entries()) {
      if (copy.isOfBefore) positions.set(partition, positionOf(copy));
    }
    return positions;
  }

  /**
   * Called when this incarnation has been declared dead. Its replicas no longer follow an owner, but may be
   * the last copies of their partitions.
   */
  fenced(): void {
    const { copies } = this.#options;
    for (const [partition, copy] of copies.entries()) {
      if (!copy.whole || mutants.forgetWhenFenced) copies.delete(partition);
      else copies.replace(partition, copyOfBefore(copy, copy.settled));
    }
  }

  mapChanged(): void {
    const { copies, ring } = this.#options;
    const self = memberOf(ring.map, ring.nodeId);
    if (self?.incarnation !== ring.incarnation || self.dead !== "") return;
    for (const [partition, copy] of copies.entries()) this.#review(partition, copy);
  }

  #review(partition: number, copy: Replica): void {
    const { copies, hasDisk, ring } = this.#options;
    const assignment = ring.map.assignments[partition]!;
    if (assignment.owner === ring.nodeId || assignment.since < copy.since) return;
    if (assignment.replicas.includes(ring.nodeId) || mutants.keepDroppedCopy) return;
    // The owner may have dropped this replica, or synced it after this map was published: maps can arrive
    // late.
    if (assignment.since === copy.since) void this.#askOwner(partition, copy);
    else if (!hasDisk || !copy.whole) copies.delete(partition);
    else {
      const retained = copy.isOfBefore ? copy : copyOfBefore(copy, copy.settled);
      copies.replace(partition, retained);
      void this.#askOwner(partition, retained);
    }
  }

  /**
   * Polls the owner until the replica is deleted or is assigned to this node again, in which case the owner
   * syncs it. A partition without a live owner may still need the replica.
   */
  async #askOwner(partition: number, copy: Replica): Promise<void> {
    const { copies, ring, runtime } = this.#options;
    if (this.#asking.has(copy)) return;
    this.#asking.add(copy);
    while (copies.get(partition) === copy) {
      const assignment = ring.map.assignments[partition]!;
      const owner = memberOf(ring.map, assignment.owner);
      if (owner?.dead !== "" || namedIn(assignment, ring.nodeId)) break;
      if (copy.isOfBefore) await this.#removeByAncestry(partition, copy, owner);
      else await this.#removeIfUnneeded(partition, copy, owner);
      if (copies.get(partition) === copy) await sleep(runtime, askEveryMs);
    }
    this.#asking.delete(copy);
  }

  async #removeIfUnneeded(partition: number, copy: Replica, owner: Member): Promise<void> {
    if (owner.incarnation !== copy.from) return;
    const answer = await this.#ask(owner, TransferStage.needed, partition, copy);
    if (answer?.equals(no)) this.#options.copies.delete(partition);
  }

  async #removeByAncestry(partition: number, copy: Replica, owner: Member): Promise<void> {
    // An owner of an earlier release can't report its ancestry, so the replica stays until the owner is
    // upgraded.
    if (aboutOf(owner).level < recoveryLevel) return;
    const answer = await this.#ask(owner, TransferStage.ancestry, partition, copy);
    if (answer === undefined || answer.equals(no)) return;
    const { copies } = this.#options;
    if (copies.preserve(partition, decodeAncestry(answer)) === undefined) copies.delete(partition);
  }

  /** Resolves to undefined if the owner didn't reply, or the replica was replaced meanwhile. */
  async #ask(owner: Member, step: number, partition: number, copy: Replica): Promise<Buffer | undefined> {
    const { copies, ring } = this.#options;
    const { since, session } = copy;
    const question = encodeMessage({ step, partition, since, session, body: noBytes });
    const answer = await ring.peers
      .requestPromise(owner, PeerKind.handoff, question, askEveryMs)
      .catch(() => undefined);
    return copies.get(partition) === copy && copy.since === since ? answer : undefined;
  }
}
