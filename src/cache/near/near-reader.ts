/**
 * This node as a reader of what others own, and of what it owns itself: which of its near copies hold. A copy is good for as long as its owner's lease runs and nothing that
 * may be about it was dropped since it was asked for; what came first, the reply or the word to drop it, makes no difference.
 */

import { mutants } from "../../base/mutants.ts";
import { microtask, type Runtime, type Timer } from "../../base/runtime.ts";
import type { PeerAddress } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { memberOf, type Table } from "../../ring/partition-map/partition-map.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import type { NamespaceCounts, Namespaces } from "../../telemetry/metrics/namespaces.ts";
import { readLeaseMs, renewEveryMs } from "../protocol/leases.ts";
import { decodeRenewal, encodeRenewRequest, everyPlace, partsOfPlace, Renewal } from "./near-wire.ts";
import type { LocalReader } from "./readers.ts";

const nearLevel = 2;
/** An owner of whose entries nothing was read in this time is asked for no lease. */
const idleMs = 60_000;
/** Places that share a number here are dropped together. */
const numbersMax = 65_536;
const never = Number.NEGATIVE_INFINITY;
const usedKeysMax = 256;
/** Longer keys aren't told. */
const usedKeyCharsMax = 128;

/** An owner, as its readers know it. */
export class Source {
  /** Names the reader at the owner. Unused if a replica tracks its entries. */
  readonly session: number;
  /** Undefined: this node. */
  readonly owner: PeerAddress | undefined;
  /** On the monotonic clock; counted from before it was asked for. */
  leaseEndsAtMs = never;
  isNew = true;
  /** Its copies never hold again. */
  isOver = false;
  usedAtMs: number;
  /** Keys for which copies of its entries have answered since {@link renewals}. */
  used: string[] = [];
  renewals = 0;

  constructor(session: number, owner: PeerAddress | undefined, nowMs: number) {
    this.session = session;
    this.owner = owner;
    this.usedAtMs = nowMs;
  }

  end(): void {
    this.isOver = true;
    this.leaseEndsAtMs = never;
  }
}

/** What says whether a near copy holds. */
export interface Copy {
  readonly source: Source;
  readonly partition: number;
  /** As `placeOf` gives it. */
  readonly place: number;
  /** By {@link NearReader.now}, before it was asked for. */
  readonly askedAt: number;
}

export interface NearReaderOptions {
  readonly ring: {
    readonly peers: Peers;
    readonly nodeId: string;
    readonly table: Table;
    readonly leaseLeftMs: number;
    readonly featureLevel: number;
    readonly config: { readonly partitions: number };
  };
  readonly runtime: Runtime;
  readonly isEventual: boolean;
  readonly namespaces: Namespaces;
}

/** What a near cache needs of the rest of its node. */
export interface NearNeighbours {
  /** Has this node's replica invalidate the key when it is next written. Undefined: only the owner can track it. */
  trackAtReplica(partition: number, key: Buffer, nowMs: number): Pick<Copy, "source" | "place"> | undefined;
  /** Identifies the key for {@link hasEarlier}. */
  orderOf(key: Buffer): number;
  /** Whether the library has an unfinished operation on the key, which a read must not overtake. */
  hasEarlier(partition: number, order: number): boolean;
}

export class NearReader implements LocalReader {
  neighbours: NearNeighbours | undefined;
  readonly isOver = false;
  readonly knownTo: LocalReader["knownTo"] = new Set();
  readonly ownSession: number;
  readonly #options: NearReaderOptions;
  /** By incarnation. */
  readonly #sources = new Map<string, Source>();
  #own: Source;
  /** Grows with everything that is dropped. */
  #now = 1;
  readonly #droppedAt = new Float64Array(numbersMax);
  readonly #partitionsDroppedAt: Float64Array;
  #callbackMs = 0;
  readonly #forgetCallback = (): void => {
    this.#callbackMs = 0;
  };
  #timer: Timer | undefined;
  #isClosed = false;
  /** How many places it was told to drop, and how many reads were answered by copies. */
  invalidations = 0;
  hits = 0;

  constructor(options: NearReaderOptions) {
    this.#options = options;
    const { ring, runtime } = options;
    this.#partitionsDroppedAt = new Float64Array(ring.config.partitions);
    this.ownSession = newSession(runtime);
    this.#own = new Source(this.ownSession, undefined, runtime.monotonicMs());
  }

  countsOf(namespace: string): NamespaceCounts {
    return this.#options.namespaces.of(namespace);
  }

  /** To be kept with what is asked for from now on: see {@link Copy}. */
  get now(): number {
    return this.#now;
  }

  /** Whether all members know such copies: see `config/release.ts`. */
  get isOn(): boolean {
    return this.#options.ring.featureLevel >= nearLevel;
  }

  partitionOf(key: Buffer): number {
    return partitionOf(slotOf(key), this.#partitionsDroppedAt.length);
  }

  /**
   * When the present callback asked first. Nothing can tell it what others have done since, so what held then is as good as what holds now, however long it runs; and a clock costs
   * as much as a look-up.
   */
  get callbackMs(): number {
    if (this.#callbackMs === 0) {
      this.#callbackMs = this.#options.runtime.monotonicMs();
      microtask(this.#forgetCallback);
    }
    return this.#callbackMs;
  }

  /** Of the partition's owner; undefined while its copies wouldn't hold. */
  sourceOf(partition: number): Source | undefined {
    if (this.#isClosed || !this.isOn) return undefined;
    const { ring, runtime } = this.#options;
    const owner = ring.table.rows[partition]?.owner ?? "";
    const nowMs = runtime.monotonicMs();
    this.#timer ??= this.#schedule();
    if (owner === ring.nodeId) {
      this.#own.leaseEndsAtMs = nowMs + Math.min(ring.leaseLeftMs, readLeaseMs);
      this.#own.usedAtMs = nowMs;
      return this.#own;
    }
    const member = memberOf(ring.table, owner);
    if (member === undefined) return undefined;
    let source = this.#sources.get(member.incarnation);
    if (source === undefined) {
      source = new Source(newSession(runtime), member, nowMs);
      this.#sources.set(member.incarnation, source);
      void this.#renew(member.incarnation, source);
    }
    source.usedAtMs = nowMs;
    return source.isNew ? undefined : source;
  }

  /** Whether the copy is what its owner has, in the very turn of `nowMs`, on the monotonic clock. One that {@link isVoid} never is again. */
  holds(copy: Copy, nowMs: number): boolean {
    return (nowMs < copy.source.leaseEndsAtMs || mutants.nearWithoutLease) && !this.isVoid(copy);
  }

  /** Its owner has forgotten it, or something that may be about it was dropped since it was asked for. */
  isVoid(copy: Copy): boolean {
    return (
      this.isOverwritten(copy) ||
      copy.askedAt < this.#partitionsDroppedAt[copy.partition]! ||
      copy.source.isOver
    );
  }

  /** Its key, or one that shares its place, was written since it was asked for. */
  isOverwritten({ place, askedAt }: Copy): boolean {
    return askedAt < this.#droppedAt[place % numbersMax]!;
  }

  /** It has answered from a copy: the owner is told that with the next renewal. */
  uses(source: Source, key: string, nowMs: number): void {
    source.usedAtMs = nowMs;
    if (source.used.length < usedKeysMax && key.length <= usedKeyCharsMax) source.used.push(key);
  }

  drop(place: number): void {
    this.dropPlaces([place]);
  }

  dropPlaces(places: readonly number[]): void {
    const now = ++this.#now;
    this.invalidations += places.length;
    for (const place of places) {
      const parts = partsOfPlace(place);
      if (parts.place === everyPlace) this.#partitionsDroppedAt[parts.partition] = now;
      else this.#droppedAt[place % numbersMax] = now;
    }
  }

  dropPartitions(partitions: readonly number[]): void {
    const now = ++this.#now;
    for (const partition of partitions) this.#partitionsDroppedAt[partition] = now;
  }

  /** No copy holds any more: this incarnation is dead, or leaves. */
  reset(): void {
    for (const source of [this.#own, ...this.#sources.values()]) source.end();
    this.#sources.clear();
    this.#own = new Source(this.ownSession, undefined, this.#options.runtime.monotonicMs());
  }

  close(): void {
    this.#timer?.cancel();
    this.reset();
    this.#isClosed = true;
  }

  #schedule(): Timer {
    return this.#options.runtime.after(renewEveryMs, () => {
      this.#timer = undefined;
      const { ring, runtime } = this.#options;
      const nowMs = runtime.monotonicMs();
      const members = new Set(ring.table.members.map(({ incarnation }) => incarnation));
      for (const [incarnation, source] of [...this.#sources]) {
        if (!members.has(incarnation) || nowMs - source.usedAtMs > idleMs) {
          source.end();
          this.#sources.delete(incarnation);
        } else void this.#renew(incarnation, source);
      }
      this.#own.leaseEndsAtMs = nowMs + Math.min(ring.leaseLeftMs, readLeaseMs);
      if (this.#sources.size > 0 || nowMs - this.#own.usedAtMs <= idleMs) this.#timer ??= this.#schedule();
    });
  }

  async #renew(incarnation: string, source: Source): Promise<void> {
    const { isEventual, ring, runtime } = this.#options;
    const { isNew, owner, session, used } = source;
    source.used = [];
    source.renewals++;
    const keys = used.map((key) => Buffer.from(key));
    const request = encodeRenewRequest({ session, isNew, isEventual, used: keys });
    const askedAtMs = runtime.monotonicMs();
    let leaseMs: number;
    try {
      leaseMs = decodeRenewal(await ring.peers.requestPromise(owner!, PeerKind.near, request, readLeaseMs));
    } catch {
      // Its lease runs out, unless the next attempt succeeds.
      return;
    }
    if (leaseMs === Renewal.unknown) {
      source.end();
      if (this.#sources.get(incarnation) === source) this.#sources.delete(incarnation);
    } else if (leaseMs > 0) {
      source.isNew = false;
      // Whoever lost its own lease may be taken for dead: then nobody tells it anything.
      const endsAtMs = Math.min(askedAtMs + leaseMs, runtime.monotonicMs() + ring.leaseLeftMs);
      source.leaseEndsAtMs = Math.max(source.leaseEndsAtMs, endsAtMs);
    }
  }
}

/** So many that no two are the same. */
export function newSession(runtime: Runtime): number {
  return runtime.randomBytes(6).readUIntBE(0, 6);
}
