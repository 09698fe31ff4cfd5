/**
 * Keeps what a node stores within its memory. What is too much is evicted by the owners, whose copies lose it by the same writes:
 * a node evicts from the partitions that it owns, and asks the owners of the copies that it holds to evict from theirs. The largest
 * partition gives first, so that all together are one cache. A node whose disk is full tells those owners, too: they add nothing that it would have to keep.
 * So does a node whose share of exempt entries is full.
 */

import type { Runtime, Timer } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { noBytes } from "../keyspace/limits.ts";
import { exemptLevel } from "../operations/types/entries.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Stores } from "../partition/stores.ts";

/** While there is too much, a node looks this often what it and others can do about it. */
const reliefEveryMs = 20;
/** In one turn: about a millisecond. */
const looksPerTurn = 2_000;
/** For one write: a few, and more for a large one or if the limit itself is passed. */
const looksPerWrite = 4;
const bytesPerLook = 64;
const looksPerWriteMax = 512;
/** About what an entry takes beside its key and its value. */
const entryBytes = 32;
/** After so many, or once it has given this part of what it had, the largest partition is chosen anew. */
const looksPerChoice = 256;
const sharePerChoice = 1 / 8;
/** A node's own partitions, and those of each other node, give from this part of an even share on. */
const evenShare = 0.8;
/** For how long a node counts as full after it said so; while it is, it says so every {@link reliefEveryMs}. */
const fullForMs = 1_000;
/** The exempt share may stay full for long, so that is repeated less often. */
const exemptNoticeEveryMs = 200;
const requestBytes = 7;
/** What of a node is full: bits of a request's first byte. */
const Full = { memory: 1, disk: 2, exempt: 4 } as const;

export interface PressureOptions {
  readonly peers: Peers;
  readonly runtime: Runtime;
  readonly stores: Stores;
  readonly partitions: Partitions;
  /** This node's disk has no room for what is added. */
  isDiskFull(): boolean;
  featureLevel(): number;
  /** The copies that this node holds for others, each with its owner; undefined if that can't be reached. */
  copies(): Iterable<{ readonly store: PartitionStore; readonly owner: PeerIdentity | undefined }>;
  /** How a member is reached; undefined if it isn't one any more. */
  member(incarnation: string): Parameters<Peers["requestPromise"]>[0] | undefined;
}

export class MemoryPressure {
  readonly #options: PressureOptions;
  #timer: Timer | undefined;
  /** The one that gave last, for this node itself. */
  #choice: Choice | undefined;
  /** This node's own partitions have their share of its memory. */
  #gives = true;
  /** By incarnation: what a node has asked this one to evict, in bytes, and until when it counts as full. */
  readonly #asked = new Map<string, number>();
  readonly #fullUntilMs = new Map<string, number>();
  /** The same for its disk. */
  readonly #diskFullUntilMs = new Map<string, number>();
  /** The same for its exempt share. */
  readonly #exemptFullUntilMs = new Map<string, number>();
  #exemptNoticeAtMs = Number.NEGATIVE_INFINITY;
  #working = false;
  #closed = false;

  constructor(options: PressureOptions) {
    this.#options = options;
    options.peers.handle(PeerKind.pressure, (request) => {
      const { from, payload } = request;
      if (payload.length === requestBytes) this.#heard(from, payload[0]!, payload.readUIntBE(1, 6));
      request.reply(noBytes);
    });
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  /** A write of this node's own partitions has added about so many bytes: as much goes. */
  written(sizeBytes: number): void {
    const { memory, eviction } = this.#options.stores;
    if (!memory.isShort) return;
    if (eviction !== "none" && this.#gives) {
      const factor = memory.excessBytes > 0 ? 4 : 1;
      const looks = (looksPerWrite + Math.ceil(sizeBytes / bytesPerLook)) * factor;
      this.#evict(Math.min(looks, looksPerWriteMax), (sizeBytes + entryBytes) * factor, undefined);
    }
    this.noticed();
  }

  /** Something was stored here that this node doesn't answer for: if it is too much, its owner is told. */
  noticed(): void {
    if (this.#timer !== undefined || this.#closed || !this.#hasToTell()) return;
    this.#timer = this.#options.runtime.after(reliefEveryMs, () => {
      this.#timer = undefined;
      this.#tellLimits();
      this.#work();
      this.noticed();
    });
  }

  /** This node, or one of the partition's backups, has no room and evicts nothing. */
  isFull(owned: OwnedPartition): boolean {
    const { stores, runtime } = this.#options;
    if (stores.eviction === "none" && stores.memory.excessBytes > 0) return true;
    return isAnyFull(owned, this.#fullUntilMs, runtime);
  }

  /** Whether the disk of this node, or of one of the partition's replicas, is full. */
  isDiskFull(owned: OwnedPartition): boolean {
    const { isDiskFull, runtime } = this.#options;
    return isDiskFull() || isAnyFull(owned, this.#diskFullUntilMs, runtime);
  }

  /** What is left of this node's exempt share; 0 if that of one of the partition's replicas is full. */
  exemptRoomBytes(owned: OwnedPartition): number {
    const { stores, runtime } = this.#options;
    if (isAnyFull(owned, this.#exemptFullUntilMs, runtime)) return 0;
    return stores.exemptBytesMax - stores.memory.exemptBytes;
  }

  #hasToTell(): boolean {
    const { isDiskFull, stores } = this.#options;
    return stores.memory.isShort || isDiskFull() || this.#isExemptFull();
  }

  #isExemptFull(): boolean {
    const { stores } = this.#options;
    return stores.memory.exemptBytes >= stores.exemptBytesMax;
  }

  /** Tells the owners of the copies what they must not add. */
  #tellLimits(): void {
    const { isDiskFull, featureLevel, runtime } = this.#options;
    if (isDiskFull()) this.#tellOwners(Full.disk);
    if (!this.#isExemptFull() || featureLevel() < exemptLevel) return;
    const nowMs = runtime.monotonicMs();
    if (nowMs < this.#exemptNoticeAtMs) return;
    this.#exemptNoticeAtMs = nowMs + exemptNoticeEveryMs;
    this.#tellOwners(Full.exempt);
  }

  #tellOwners(full: number): void {
    const owners = new Set([...this.#options.copies()].map(({ owner }) => owner?.incarnation ?? ""));
    for (const incarnation of owners) this.#ask(incarnation, 0, full);
  }

  /** Evicts here, and asks the owners of the copies for their share. */
  #work(): void {
    const { stores, partitions, copies } = this.#options;
    const { memory } = stores;
    const tooMuchBytes = memory.costBytes - memory.shortFromBytes;
    if (tooMuchBytes <= 0) return;
    const held = new Map<string, Held>();
    for (const { data } of partitions.all()) add(held, "", data.store);
    for (const { store, owner } of copies()) {
      add(held, owner?.incarnation ?? "unknown", store);
      // What its owner has evicted already may only wait to be compacted.
      store.compact(looksPerTurn >> 3);
    }
    const evenBytes = evenBytesOf(held, memory.costBytes);
    const evicts = stores.eviction !== "none";
    // Who has more of this node's memory than others gives more of it back, if this node may say so for itself.
    let allOver = 0;
    for (const [incarnation, one] of held) {
      if (incarnation === "" && !evicts) continue;
      one.overBytes = Math.max(one.bytes - evenShare * evenBytes * one.count, 0);
      allOver += one.overBytes;
    }
    this.#gives = (held.get("")?.overBytes ?? 0) > 0;
    const isFull = memory.excessBytes > 0;
    for (const [incarnation, { overBytes }] of held) {
      const askedBytes = allOver > 0 ? Math.ceil((tooMuchBytes * overBytes) / allOver) : 0;
      if (incarnation === "") this.#evict(looksPerTurn, askedBytes, undefined);
      else if (askedBytes > 0 || (isFull && !evicts))
        this.#ask(incarnation, askedBytes, isFull ? Full.memory : 0);
    }
  }

  /** `full`: {@link Full}. */
  #ask(incarnation: string, sizeBytes: number, full: number): void {
    const { peers, member } = this.#options;
    const to = member(incarnation);
    if (to === undefined) return;
    const request = Buffer.allocUnsafe(requestBytes);
    request[0] = full;
    request.writeUIntBE(sizeBytes, 1, 6);
    // It is asked again if there is need.
    peers.requestPromise(to, PeerKind.pressure, request, fullForMs).catch(() => {});
  }

  #heard(from: PeerIdentity, full: number, sizeBytes: number): void {
    if ((full & Full.disk) !== 0) this.#note(this.#diskFullUntilMs, from, true);
    else if ((full & Full.exempt) !== 0) this.#note(this.#exemptFullUntilMs, from, true);
    else this.#relieve(from, sizeBytes, (full & Full.memory) !== 0);
  }

  #relieve(from: PeerIdentity, sizeBytes: number, isFull: boolean): void {
    // Full, and nothing to be evicted here would help: then nothing more may be written there, whatever the policy here.
    if (this.#options.stores.eviction === "none" || sizeBytes === 0) {
      this.#note(this.#fullUntilMs, from, isFull);
      return;
    }
    // Not more than it has asked for last: it counts what is still on its way to it.
    this.#asked.set(from.incarnation, sizeBytes);
    if (this.#working) return;
    this.#working = true;
    this.#goOn();
  }

  #note(fullUntilMs: Map<string, number>, { incarnation }: PeerIdentity, isFull: boolean): void {
    const nowMs = this.#options.runtime.monotonicMs();
    for (const [other, untilMs] of fullUntilMs) if (untilMs <= nowMs) fullUntilMs.delete(other);
    if (isFull) fullUntilMs.set(incarnation, nowMs + fullForMs);
  }

  /** A turn's worth for each who has asked, until all have been served. */
  #goOn(): void {
    for (const [incarnation, sizeBytes] of this.#asked) {
      const freedBytes = this.#evict(looksPerTurn, sizeBytes, incarnation);
      if (freedBytes === 0 || freedBytes >= sizeBytes) this.#asked.delete(incarnation);
      else this.#asked.set(incarnation, sizeBytes - freedBytes);
    }
    if (this.#asked.size === 0 || this.#closed) this.#working = false;
    else this.#options.runtime.after(1, () => this.#goOn());
  }

  /**
   * Looks at up to so many entries of the largest partitions, of those with a backup on that node if one is named, until so many
   * bytes of entries are gone. Returns how many are.
   */
  #evict(looks: number, sizeBytes: number, incarnation: string | undefined): number {
    const nowMs = this.#options.runtime.wallMs();
    let freedBytes = 0;
    let choice = incarnation === undefined ? this.#choice : undefined;
    // Partitions whose next entry was locked.
    let skipped: OwnedPartition[] | undefined;
    for (let left = looks; left > 0 && freedBytes < sizeBytes; left--) {
      if (choice === undefined || isOver(choice)) choice = this.#choose(incarnation, skipped);
      if (choice === undefined) break;
      const { store } = choice.owned.data;
      const before = store.liveBytes;
      // One by one: entries may be large, and more than was wanted would be gone.
      if (choice.owned.evict(1, nowMs) === 0) {
        if (choice.owned.locks.isEmpty) break;
        skipped = [...(skipped ?? []), choice.owned];
        choice = undefined;
        continue;
      }
      freedBytes += before - store.liveBytes;
      choice.looksLeft--;
    }
    if (incarnation === undefined) this.#choice = choice;
    return freedBytes;
  }

  #choose(incarnation: string | undefined, skipped?: readonly OwnedPartition[]): Choice | undefined {
    const owned = this.#largest(incarnation, skipped);
    if (owned === undefined) return undefined;
    const { evictableBytes } = owned.data.store;
    return { owned, looksLeft: looksPerChoice, untilBytes: evictableBytes * (1 - sharePerChoice) };
  }

  #largest(incarnation: string | undefined, skipped?: readonly OwnedPartition[]): OwnedPartition | undefined {
    let largest: OwnedPartition | undefined;
    let most = 0;
    for (const owned of this.#options.partitions.all()) {
      const { evictableBytes } = owned.data.store;
      if (evictableBytes <= most || !mayGive(owned) || skipped?.includes(owned) === true) continue;
      const isThere =
        incarnation === undefined || owned.streams.some(({ to }) => to.incarnation === incarnation);
      if (!isThere) continue;
      largest = owned;
      most = evictableBytes;
    }
    return largest;
  }
}

/** Whether one of the partition's backups is; `fullUntilMs`: by incarnation. */
function isAnyFull(
  owned: OwnedPartition,
  fullUntilMs: ReadonlyMap<string, number>,
  runtime: Runtime,
): boolean {
  if (fullUntilMs.size === 0) return false;
  const nowMs = runtime.monotonicMs();
  return owned.streams.some(({ required, to }) => required && (fullUntilMs.get(to.incarnation) ?? 0) > nowMs);
}

/** A partition that gives, until its evictable entries have so many bytes or so many were looked at. */
interface Choice {
  readonly owned: OwnedPartition;
  readonly untilBytes: number;
  looksLeft: number;
}

function isOver({ owned, looksLeft, untilBytes }: Choice): boolean {
  return looksLeft <= 0 || owned.data.store.evictableBytes <= untilBytes || !mayGive(owned);
}

/** What a node holds of one owner. */
interface Held {
  /** Without `exemptBytes`, which the owner can't give back. */
  bytes: number;
  exemptBytes: number;
  count: number;
  overBytes: number;
}

function add(held: Map<string, Held>, owner: string, store: PartitionStore): void {
  const one = held.get(owner) ?? { bytes: 0, exemptBytes: 0, count: 0, overBytes: 0 };
  const { allocatedBytes } = store;
  const bytes =
    store.exemptBytes === 0 ? allocatedBytes : (allocatedBytes * store.evictableBytes) / store.liveBytes;
  one.bytes += bytes;
  one.exemptBytes += allocatedBytes - bytes;
  one.count++;
  held.set(owner, one);
}

/** Each partition's even share of the memory in use, without the part that exempt entries take. */
function evenBytesOf(held: ReadonlyMap<string, Held>, costBytes: number): number {
  let [bytes, exemptBytes, count] = [0, 0, 0];
  for (const one of held.values()) {
    bytes += one.bytes;
    exemptBytes += one.exemptBytes;
    count += one.count;
  }
  return (exemptBytes === 0 ? costBytes : (costBytes * bytes) / (bytes + exemptBytes)) / count;
}

/** While a partition is sealed, opening or behind with its backups, nothing is written that nobody asked for. */
function mayGive(owned: OwnedPartition): boolean {
  return owned.serving && !owned.isCongested && owned.data.store.size > 0;
}
