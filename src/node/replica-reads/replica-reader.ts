/** Finds the replica that can answer a library read, and keeps its lease renewed for as long as there are reads. */

import type { Runtime, Timer } from "../../base/runtime.ts";
import { Code, type Request } from "../../engine/keyspace/operation.ts";
import { readCodeOf } from "../../engine/operations/types/loads.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import { tokenBaseOf } from "../../ring/partition-map/tokens.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { NearReader } from "../near/near-reader.ts";
import type { Partitions } from "../partition/partitions.ts";
import { readLeaseMs, renewEveryMs } from "../protocol/leases.ts";
import type { Replicas } from "../replication/replicas.ts";
import { decodeLeaseReply, decodeWatermarks, encodeLeaseRequest, type ReplicaRef } from "./lease-wire.ts";
import { ReadHints } from "./read-hints.ts";
import { type Lessor, ReadLease } from "./read-lease.ts";

export interface ReplicaReaderOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly partitions: Partitions;
  readonly replicas: Pick<Replicas, "get" | "entries">;
  readonly near: NearReader | undefined;
  /** Takes leases only while they save more messages than they cost. Default: after any read. */
  readonly isThrifty?: boolean;
}

/** A thrifty reader renews its leases from an owner after this many reads in one interval. */
const thriftyReadsMin = 4;

/** Whether a replica can answer requests of that kind. */
export function isReplicaRead(request: Request): boolean {
  const code = readCodeOf(request);
  const isRead = code === Code.get || code === Code.find || code === Code.exists;
  return isRead && request.keys.length === 1;
}

export class ReplicaReader {
  readonly #options: ReplicaReaderOptions;
  /** By partition. Ended leases stay until the next renewal. */
  readonly #leases: (ReadLease | undefined)[];
  /** By incarnation: the owners whose leases are being renewed. */
  readonly #lessors = new Map<string, Lessor>();
  readonly #readsMin: number;
  #timer: Timer | undefined;
  #reviewedAtMs = 0;
  #isClosed = false;

  constructor(options: ReplicaReaderOptions) {
    const { ring } = options;
    this.#options = options;
    this.#readsMin = options.isThrifty === true ? thriftyReadsMin : 1;
    this.#leases = new Array<undefined>(ring.config.partitions).fill(undefined);
    ring.peers.sendNotices(PeerKind.readHints, ({ incarnation }) =>
      this.#lessors.get(incarnation)?.hints.take(),
    );
    ring.peers.handleNotices(PeerKind.watermarks, (from, payload) => {
      for (const watermark of decodeWatermarks(payload))
        this.#leaseOf(from, watermark)?.advance(watermark.visible);
    });
  }

  /** Returns the partition's lease if it is valid. Otherwise requests one, if this node has a replica. */
  leaseFor(partition: number, nowMs: number): ReadLease | undefined {
    const lease = this.#leases[partition];
    if (lease?.isValid(nowMs) === true && this.#options.ring.state === "open") {
      lease.lessor.reads++;
      return lease;
    }
    const owner = this.#ownerOf(partition);
    if (owner !== undefined) this.#want(owner);
    return undefined;
  }

  /** The lease that can answer the request in this tick, if any. The request must be an {@link isReplicaRead}. */
  find(request: Request, partition: number): ReadLease | undefined {
    if (this.#leases[partition] === undefined && this.#options.replicas.get(partition) === undefined)
      return undefined;
    const nowMs = this.#options.runtime.monotonicMs();
    const lease = this.leaseFor(partition, nowMs);
    return lease?.mayRead(request.keys[0]!, nowMs) === true ? lease : undefined;
  }

  /** The incarnation that this node's replica of the partition follows; undefined if it has none that could answer reads. */
  #ownerOf(partition: number): string | undefined {
    const replica = this.#options.replicas.get(partition);
    const isUsable = replica?.isComplete === true && replica.from !== "" && replica.born !== undefined;
    return isUsable && !this.#isClosed ? replica.from : undefined;
  }

  /** Ends all leases permanently. Must be called before other nodes may consider this node gone. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#lessors.clear();
    for (const lease of this.#leases) if (lease?.replica.reads === lease) lease?.replica.endReads();
    this.#leases.fill(undefined);
  }

  #want(incarnation: string): void {
    const known = this.#lessors.get(incarnation);
    if (known !== undefined) {
      known.reads++;
      return;
    }
    const lessor = { incarnation, hints: new ReadHints(), reads: 1 };
    this.#lessors.set(incarnation, lessor);
    if (lessor.reads >= this.#readsMin) void this.#renew(lessor);
    this.#timer ??= this.#schedule();
  }

  #schedule(): Timer {
    return this.#options.runtime.after(renewEveryMs, () => {
      const nowMs = this.#options.runtime.monotonicMs();
      const holding = new Set<Lessor>();
      for (const [partition, lease] of this.#leases.entries()) {
        if (lease === undefined) continue;
        this.#reportNearHits(lease);
        if (lease.isValid(nowMs)) holding.add(lease.lessor);
        if (lease.source.isOver) this.#leases[partition] = undefined;
      }
      this.#reviewedAtMs = nowMs;
      for (const lessor of this.#lessors.values()) {
        if (lessor.reads >= this.#readsMin) void this.#renew(lessor);
        else if (lessor.reads > 0) lessor.reads = 0;
        else if (!holding.has(lessor)) this.#lessors.delete(lessor.incarnation);
      }
      this.#timer = this.#lessors.size === 0 ? undefined : this.#schedule();
    });
  }

  #reportNearHits({ lessor, source }: ReadLease): void {
    if (source.isOver) return;
    if (source.usedAtMs >= this.#reviewedAtMs) lessor.reads++;
    for (const { partition, hash } of source.hints.splice(0, lessor.hints.room))
      lessor.hints.add(partition, hash);
  }

  async #renew(lessor: Lessor): Promise<void> {
    const { replicas, ring, runtime } = this.#options;
    lessor.reads = 0;
    const owner = ring.map.members.find(
      ({ incarnation, dead }) => incarnation === lessor.incarnation && dead === "",
    );
    if (owner === undefined) return;
    const held = [...replicas.entries()]
      .filter(([partition]) => this.#ownerOf(partition) === owner.incarnation)
      .map(([partition, { session }]) => ({ partition, session }));
    const askedAtMs = runtime.monotonicMs();
    // Without an answer the leases run out, unless the next attempt succeeds.
    const reply = await ring.peers
      .requestPromise(owner, PeerKind.readLease, encodeLeaseRequest(held), readLeaseMs)
      .catch(() => undefined);
    if (reply === undefined) return;
    const { leaseMs, leases } = decodeLeaseReply(reply);
    // Once its own lease ends, this node may be declared dead, and writes no longer wait for it.
    const endsAtMs = Math.min(askedAtMs + leaseMs, runtime.monotonicMs() + ring.leaseLeftMs);
    for (const granted of leases) this.#open(owner, granted)?.renew(granted, askedAtMs, endsAtMs);
  }

  /** Returns the replica's lease, creating it if necessary. Undefined if the replica is gone. */
  #open(owner: PeerIdentity, held: ReplicaRef): ReadLease | undefined {
    const { near, partitions, replicas } = this.#options;
    const { partition } = held;
    const replica = replicas.get(partition);
    if (this.#ownerOf(partition) !== owner.incarnation || replica?.session !== held.session) return undefined;
    const lessor = this.#lessors.get(owner.incarnation);
    if (lessor === undefined) return undefined;
    const known = this.#leaseOf(owner, held);
    if (known !== undefined) {
      known.lessor = lessor;
      return known;
    }
    const lease = new ReadLease(partition, replica, lessor, partitions, near, () =>
      tokenBaseOf(this.#options.ring.map),
    );
    replica.reads = lease;
    this.#leases[partition] = lease;
    return lease;
  }

  #leaseOf({ incarnation }: PeerIdentity, { partition, session }: ReplicaRef): ReadLease | undefined {
    const lease = this.#leases[partition];
    return lease?.source.isOver === false &&
      lease.replica.from === incarnation &&
      lease.replica.session === session
      ? lease
      : undefined;
  }
}
