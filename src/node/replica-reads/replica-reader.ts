/**
 * Keeps the right to read this node's replicas, so that it has that right when an owner becomes slow. A right lasts until
 * it is revoked, but is usable only under this node's lease.
 */

import { type Runtime, type Timer, untilNext, wakeEveryMs } from "../../base/runtime.ts";
import { atomicBatchCode, Code, type Request } from "../../engine/keyspace/operation.ts";
import { selectorsOf } from "../../engine/keyspace/selectors.ts";
import { partsOf } from "../../engine/operations/execute.ts";
import { readCodeOf } from "../../engine/operations/types/loads.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import { type Member, memberOf } from "../../ring/partition-map/partition-map.ts";
import { tokenBaseOf } from "../../ring/partition-map/tokens.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Key } from "../../storage/span.ts";
import type { ReaderLease } from "../leases/reader-lease.ts";
import type { Listener } from "../protocol/answers.ts";
import type { Replicas } from "../replication/replicas.ts";
import { ReadableReplica, type ReadableReplicaContext } from "./readable-replica.ts";
import {
  decodeRights,
  decodeWatermarks,
  encodeReplicaRefs,
  type ReadRight,
  type ReplicaRef,
} from "./rights-wire.ts";

export interface ReplicaReaderOptions extends Omit<ReadableReplicaContext, "tokenBase"> {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly lease: ReaderLease;
  readonly replicas: Pick<Replicas, "get">;
  /** Renews the lease only while that saves more messages than it costs. Default: after any read. */
  readonly isThrifty?: boolean;
}

export interface LateRead extends Pick<Listener, "done"> {
  refused(): void;
}

/** A thrifty reader renews the lease after this many reads in one interval. */
const thriftyReadsMin = 8;
/** Rights are requested again at this interval, which refreshes the partitions' clocks and repairs lost watermarks. */
const refreshEveryMs = 3_000;

/** Whether a replica can answer requests of that kind. */
export function isReplicaRead(request: Request): boolean {
  if (request.code === atomicBatchCode) return request.parts.every(isReplicaRead) && request.keys.length > 0;
  const code = readCodeOf(request);
  const isRead = code === Code.get || code === Code.find || code === Code.exists;
  return isRead && request.keys.length === 1;
}

export class ReplicaReader {
  readonly #options: ReplicaReaderOptions;
  /** By partition. */
  readonly #readable = new Map<number, ReadableReplica>();
  /** By the incarnation of an owner: the partitions of the unanswered request that haven't been revoked since. */
  readonly #requested = new Map<string, Set<number>>();
  /** The partitions that this node has begun to hand over, and that haven't been revoked since. */
  readonly #sealed = new Set<number>();
  readonly #readsMin: number;
  /** The reads since the last review, which is when the lease is renewed. */
  #reads = 0;
  #reviewedAtMs = 0;
  #review: Timer | undefined;
  #refresh: Timer | undefined;
  #isRefreshSoon = false;
  #isClosed = false;

  constructor(options: ReplicaReaderOptions) {
    const { lease, ring } = options;
    this.#options = options;
    this.#readsMin = options.isThrifty === true ? thriftyReadsMin : 1;
    ring.peers.handleNotices(PeerKind.watermarks, (from, payload) => {
      for (const watermark of decodeWatermarks(payload))
        if (this.#follows(from, watermark))
          this.#readable.get(watermark.partition)?.advance(watermark.visible);
    });
    lease.on("changed", () => {
      for (const { source } of this.#readable.values())
        if (!source.isOver) source.leaseEndsAtMs = lease.endsAtMs;
    });
    // A sponsor that has joined after a drop lacks the owner's note, but is known only from a later map.
    ring.on("map", () => this.revoke([...this.#readable.keys()].filter((one) => !this.#isListed(one))));
  }

  /** The partition's replica if it may be read at `nowMs`. Keeps the lease renewed for as long as there are reads. */
  leased(partition: number, nowMs: number): ReadableReplica | undefined {
    const readable = this.#readable.get(partition);
    if (readable === undefined || readable.source.isOver) return undefined;
    if (++this.#reads === this.#readsMin && nowMs >= readable.source.leaseEndsAtMs)
      this.#options.lease.keep();
    this.#review ??= this.#scheduleReview();
    return readable.isValid(nowMs) && this.#options.ring.state !== "left" ? readable : undefined;
  }

  /** The replica that can answer the request in this tick, if any. The request must be an {@link isReplicaRead}. */
  find(request: Request, partition: number): ReadableReplica | undefined {
    if (!this.#readable.has(partition)) return undefined;
    const nowMs = this.#options.runtime.monotonicMs();
    const readable = this.leased(partition, nowMs);
    return readable?.mayRead(request, nowMs) === true ? readable : undefined;
  }

  /**
   * Answers a late read out of its caller's order, as the owner or from a replica, whose lapsed lease is renewed first.
   * For `selectors`, see `SentRequest.atReplica`.
   * Calls `to` exactly once.
   */
  read(request: Request, partition: number, selectors: readonly number[], to: LateRead): void {
    const { lease, partitions, ring, runtime } = this.#options;
    const keys = partsOf(request).map(({ keys }) => keys[0]!);
    const isSelected = (store: PartitionStore): boolean =>
      keys.some((key) => hasSelector(store, key, selectors));
    if (ring.serves(partition)) {
      const owned = partitions.get(partition);
      if (!keys.every((key) => owned.isClean(key)) || isSelected(owned.data.store)) to.refused();
      else owned.submit(request, listenerOf(to), 0, runtime.wallMs());
      return;
    }
    const startMs = runtime.monotonicMs();
    const answer = (): void => {
      const readable = this.leased(partition, startMs);
      if (readable?.mayRead(request, runtime.monotonicMs()) !== true || isSelected(readable.replica.store))
        to.refused();
      else readable.submit(request, to, 0);
    };
    // Further reads are likely while the owner is slow.
    this.#reads += this.#readsMin;
    if (startMs < lease.endsAtMs || !this.#readable.has(partition)) answer();
    else void lease.cover(startMs).then(answer);
  }

  /** Counts as a request for the right, because the next owner assumes that every replica has it. */
  sealed(partition: number): void {
    this.#sealed.add(partition);
  }

  /** Keeps a former owner's data readable, because a node that has just joined is the likeliest to be slow. */
  handed(partition: number, visible: number): void {
    const { replicas, runtime } = this.#options;
    if (!this.#sealed.delete(partition) || this.#isClosed || !this.#isListed(partition)) return;
    const nowMs = runtime.wallMs() + replicas.get(partition)!.clockOffsetMs;
    this.#accept({ partition, session: 0, visible, nowMs }, runtime.monotonicMs());
  }

  /** Ends the rights for these partitions. Only a later request regains one. */
  revoke(partitions: Iterable<number>): void {
    for (const partition of partitions) {
      this.#readable.get(partition)?.close();
      this.#readable.delete(partition);
      this.#sealed.delete(partition);
      for (const requested of this.#requested.values()) requested.delete(partition);
    }
    if (!this.#isRefreshSoon) this.#scheduleRefresh(true);
  }

  /** Ends all rights permanently. Must be called before other nodes may consider this node gone. */
  close(): void {
    this.#isClosed = true;
    this.#review?.cancel();
    this.#refresh?.cancel();
    this.revoke([...this.#readable.keys()]);
  }

  #scheduleReview(): Timer {
    const { lease, runtime } = this.#options;
    return runtime.after(lease.untilRenewalMs, () => {
      for (const { source } of this.#readable.values())
        if (source.usedAtMs >= this.#reviewedAtMs) this.#reads++;
      if (this.#reads >= this.#readsMin) lease.keep();
      this.#reviewedAtMs = runtime.monotonicMs();
      // Near-cache hits of a replica's entries go on until the lease ends.
      const isUsed = this.#reads > 0 || this.#reviewedAtMs < lease.endsAtMs;
      this.#review = isUsed ? this.#scheduleReview() : undefined;
      this.#reads = 0;
    });
  }

  #scheduleRefresh(isSoon: boolean): void {
    const { ring, runtime } = this.#options;
    if (this.#isClosed || ring.isClient) return;
    this.#refresh?.cancel();
    this.#isRefreshSoon = isSoon;
    this.#refresh = runtime.after(untilNext(runtime, isSoon ? wakeEveryMs : refreshEveryMs), () => {
      const byOwner = new Map<Member, ReplicaRef[]>();
      let isIncomplete = false;
      for (const [partition, { owner: id }] of ring.map.assignments.entries()) {
        if (!this.#isListed(partition)) continue;
        const [owner, replica] = [memberOf(ring.map, id), this.#options.replicas.get(partition)];
        const isDue =
          this.#readable.get(partition)?.isDue(runtime.monotonicMs() - refreshEveryMs / 2) ?? true;
        isIncomplete ||= replica?.reads === undefined || replica.from !== owner?.incarnation;
        if (!isDue || owner === undefined || replica?.from !== owner.incarnation) continue;
        byOwner.set(owner, [...(byOwner.get(owner) ?? []), { partition, session: replica.session }]);
      }
      for (const [owner, held] of byOwner)
        if (!this.#requested.has(owner.incarnation)) void this.#request(owner, held);
      this.#scheduleRefresh(isIncomplete);
    });
  }

  async #request(owner: Member, held: readonly ReplicaRef[]): Promise<void> {
    const { ring, runtime } = this.#options;
    const requested = new Set(held.map(({ partition }) => partition));
    this.#requested.set(owner.incarnation, requested);
    const askedAtMs = runtime.monotonicMs();
    const rights = await ring.peers
      .requestPromise(owner, PeerKind.readRights, encodeReplicaRefs(held), refreshEveryMs)
      .then(decodeRights, () => []);
    this.#requested.delete(owner.incarnation);
    for (const right of this.#isClosed ? [] : rights) {
      const { partition } = right;
      if (requested.has(partition) && this.#isListed(partition) && this.#follows(owner, right))
        this.#accept(right, askedAtMs);
    }
  }

  #accept(right: ReadRight, askedAtMs: number): void {
    const { lease, replicas, ring } = this.#options;
    const { partition } = right;
    let readable = this.#readable.get(partition);
    if (readable === undefined || readable.source.isOver) {
      const context = { ...this.#options, tokenBase: () => tokenBaseOf(ring.map) };
      readable = new ReadableReplica(partition, replicas.get(partition)!, context);
      readable.source.leaseEndsAtMs = lease.endsAtMs;
      this.#readable.set(partition, readable);
    }
    readable.refresh(right, askedAtMs);
  }

  #isListed(partition: number): boolean {
    const { map, nodeId } = this.#options.ring;
    return map.assignments[partition]!.replicas.includes(nodeId);
  }

  #follows({ incarnation }: PeerIdentity, { partition, session }: ReplicaRef): boolean {
    const replica = this.#options.replicas.get(partition);
    const isUsable = replica?.isComplete === true && replica.dataEpoch !== undefined;
    return isUsable && replica.from === incarnation && replica.session === session;
  }
}

function hasSelector(store: PartitionStore, key: Key, selectors: readonly number[]): boolean {
  return (
    selectors.length > 0 && selectorsOf(key.buffer, store.tagsOf(key)).some((one) => selectors.includes(one))
  );
}

function listenerOf(read: LateRead): Listener {
  return { done: (number, result) => read.done(number, result), failed: () => read.refused() };
}
