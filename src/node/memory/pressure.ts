/**
 * Keeps a node's entries within its memory limit.
 *
 * Only owners evict, and their evictions reach the replicas as ordinary writes. A node under pressure
 * therefore evicts from its own partitions, and asks the owners of its replicas to evict from theirs. The
 * largest partition is evicted from first, so that all partitions behave like one cache.
 *
 * A node whose disk, or share of eviction-exempt or unsaved entries, is full also notifies those owners, which then refuse
 * writes that it has no room for.
 */

import type { Runtime, Timer } from "../../base/runtime.ts";
import { unsavedShare } from "../../config/config.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { evictsLoaded } from "../../storage/evictor.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Stores } from "../partition/stores.ts";
import { CounterShare } from "./counter-share.ts";
import type { ShareWarnings } from "./share-warnings.ts";

/** How often a node under pressure evicts and sends requests to the owners of its replicas. */
const reliefEveryMs = 20;
/** Eviction candidates examined per tick, which takes about a millisecond. */
const candidatesPerTick = 2_000;
/** Eviction candidates examined per write. More are examined for a large write, or if the limit is already exceeded. */
const candidatesPerWrite = 4;
const bytesPerCandidate = 64;
const candidatesPerWriteMax = 512;
/** The approximate overhead of an entry, excluding its key and value. */
const entryBytes = 32;
/** The largest partition is chosen again after this many candidates, or once it has shrunk by `sharePerChoice`. */
const candidatesPerChoice = 256;
const sharePerChoice = 1 / 8;
/**
 * An owner (including this node) must evict once its partitions use more than this fraction of an even share
 * of this node's memory.
 */
const evenShare = 0.8;
/** How long a node counts as full after reporting so. A full node repeats the report every {@link reliefEveryMs}. */
const fullForMs = 1_000;
/** The exempt share may stay full for a long time, so it is reported less often. */
const exemptNoticeEveryMs = 200;
const requestBytes = 7;
/**
 * Flags in a request's first byte that say which of the sender's resources is full. The bytes to evict follow or, with
 * `counters`, the bytes of counters that each partition may keep. With `ofLoaded`, only loaded values may be evicted.
 */
const Full = { memory: 1, disk: 2, exempt: 4, counters: 8, unsaved: 16, ofLoaded: 32 } as const;

export interface PressureOptions {
  readonly peers: Peers;
  readonly runtime: Runtime;
  readonly stores: Stores;
  readonly partitions: Partitions;
  readonly warnings?: ShareWarnings;
  /** Whether this node's disk has no room for new data. */
  isDiskFull(): boolean;
  /** This node's replicas and their owners. `owner` is undefined if the owner can't be reached. */
  replicas(): Iterable<{ readonly store: PartitionStore; readonly owner: PeerIdentity | undefined }>;
  /** A member's address, or undefined if it is no longer a member. */
  member(incarnation: string): Parameters<Peers["requestPromise"]>[0] | undefined;
}

export class MemoryPressure {
  readonly #options: PressureOptions;
  /** Undefined with `--eviction none`, which evicts nothing. */
  readonly #counters: CounterShare | undefined;
  #timer: Timer | undefined;
  /** The partition last evicted from to relieve this node's own memory. */
  #choice: Choice | undefined;
  /** Whether this node's own partitions use enough of its memory that they must evict. */
  #mustEvictOwn = true;
  /** The nodes for which only loaded values are evicted, because they have the most of those. This node is undefined. */
  readonly #fullOfLoaded = new Set<string | undefined>();
  /**
   * By incarnation: the bytes that a peer has asked this node to evict and, below, until when its memory
   * counts as full.
   */
  readonly #requestedBytes = new Map<string, number>();
  readonly #fullUntilMs = new Map<string, number>();
  /** The same for its disk. */
  readonly #diskFullUntilMs = new Map<string, number>();
  /** The same for its exempt share. */
  readonly #exemptFullUntilMs = new Map<string, number>();
  /** The same for its share of unsaved entries. */
  readonly #unsavedFullUntilMs = new Map<string, number>();
  #exemptNoticeAtMs = Number.NEGATIVE_INFINITY;
  #working = false;
  #closed = false;

  constructor(options: PressureOptions) {
    this.#options = options;
    if (options.stores.eviction !== "none")
      this.#counters = new CounterShare({
        runtime: options.runtime,
        memory: options.stores.memory,
        owned: () => options.partitions.all(),
        replicas: options.replicas,
        askOwners: (quotaBytes) => this.#notifyOwners(Full.counters, quotaBytes),
        exceeded: () => options.warnings?.countersEvicted(),
      });
    options.peers.handle(PeerKind.pressure, (request) => {
      const { from, payload } = request;
      if (payload.length === requestBytes) this.#onRequest(from, payload[0]!, payload.readUIntBE(1, 6));
      request.reply(noBytes);
    });
  }

  close(): void {
    this.#closed = true;
    this.#counters?.close();
    this.#timer?.cancel();
  }

  /** Called after a write adds about `sizeBytes` to an owned partition. Evicts as much if memory is short. */
  written(sizeBytes: number): void {
    const { memory, eviction } = this.#options.stores;
    this.#options.warnings?.check();
    this.#counters?.written(sizeBytes);
    if (!memory.isShort) return;
    if (eviction !== "none" && this.#mustEvictOwn) {
      const factor = memory.excessBytes > 0 ? 4 : 1;
      const candidates = (candidatesPerWrite + Math.ceil(sizeBytes / bytesPerCandidate)) * factor;
      this.#evict(Math.min(candidates, candidatesPerWriteMax), (sizeBytes + entryBytes) * factor, undefined);
    }
    this.check();
  }

  /**
   * Called when usage may have grown, such as after a replicated write. Under pressure, schedules eviction
   * and requests to the owners.
   */
  check(): void {
    this.#options.warnings?.check();
    this.#counters?.check();
    if (this.#timer !== undefined || this.#closed || !this.#isUnderPressure()) return;
    this.#timer = this.#options.runtime.after(reliefEveryMs, () => {
      this.#timer = undefined;
      this.#reportLimits();
      this.#freeMemory();
      this.check();
    });
  }

  /** Whether this node or one of the partition's replicas is out of memory that eviction won't free. */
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

  /** The room left in this node's exempt share, or 0 if the share is full on one of the partition's replicas. */
  exemptRoomBytes(owned: OwnedPartition): number {
    const { stores, runtime } = this.#options;
    if (isAnyFull(owned, this.#exemptFullUntilMs, runtime)) return 0;
    return stores.exemptBytesMax - stores.memory.exemptBytes;
  }

  /** An entry that is larger than the share is accepted while there are no others. */
  hasUnsavedRoom(owned: OwnedPartition, sizeBytes: number): boolean {
    const { stores, runtime } = this.#options;
    const { unsavedBytes, limitBytes } = stores.memory;
    if (isAnyFull(owned, this.#unsavedFullUntilMs, runtime)) return false;
    return unsavedBytes === 0 || unsavedBytes + sizeBytes <= limitBytes * unsavedShare;
  }

  get isUnsavedFilling(): boolean {
    const { unsavedBytes, limitBytes } = this.#options.stores.memory;
    return unsavedBytes >= (limitBytes * unsavedShare) / 2;
  }

  #isUnsavedFull(): boolean {
    const { unsavedBytes, limitBytes } = this.#options.stores.memory;
    return unsavedBytes >= limitBytes * unsavedShare;
  }

  #isUnderPressure(): boolean {
    const { isDiskFull, stores } = this.#options;
    return stores.memory.isShort || isDiskFull() || this.#isExemptFull() || this.#isUnsavedFull();
  }

  #isExemptFull(): boolean {
    const { stores } = this.#options;
    return stores.memory.exemptBytes >= stores.exemptBytesMax;
  }

  /** Notifies the owners of this node's replicas if its disk or one of its shares is full. */
  #reportLimits(): void {
    const { isDiskFull, runtime } = this.#options;
    if (isDiskFull()) this.#notifyOwners(Full.disk);
    const full = (this.#isExemptFull() ? Full.exempt : 0) | (this.#isUnsavedFull() ? Full.unsaved : 0);
    if (full === 0) return;
    const nowMs = runtime.monotonicMs();
    if (nowMs < this.#exemptNoticeAtMs) return;
    this.#exemptNoticeAtMs = nowMs + exemptNoticeEveryMs;
    this.#notifyOwners(full);
  }

  #notifyOwners(full: number, sizeBytes = 0): void {
    const owners = new Set([...this.#options.replicas()].map(({ owner }) => owner?.incarnation ?? ""));
    for (const incarnation of owners) this.#sendRequest(incarnation, sizeBytes, full);
  }

  /** Evicts locally, and asks the owners of this node's replicas to evict their share. */
  #freeMemory(): void {
    const { stores, partitions, replicas } = this.#options;
    const { memory } = stores;
    const tooMuchBytes = memory.costBytes - memory.shortFromBytes;
    if (tooMuchBytes <= 0) return;
    const own = Array.from(partitions.all(), ({ data }) => data.store);
    const copies = [...replicas()];
    const ofLoaded = isMostlyLoaded([...own, ...copies.map(({ store }) => store)]);
    this.#noteLoaded(undefined, ofLoaded);
    const held = new Map<string, Held>();
    for (const store of own) add(held, "", store, ofLoaded);
    for (const { store, owner } of copies) {
      add(held, owner?.incarnation ?? "unknown", store, ofLoaded);
      // Entries that the owner has already evicted may only need compaction to free their memory.
      store.compact(candidatesPerTick >> 3);
    }
    const evenBytes = evenBytesOf(held, memory.costBytes);
    const evicts = stores.eviction !== "none";
    // Owners evict in proportion to their excess use of this node's memory. This node takes part only if its
    // policy allows eviction.
    let allOver = 0;
    for (const [incarnation, one] of held) {
      if (incarnation === "" && !evicts) continue;
      one.overBytes = Math.max(one.bytes - evenShare * evenBytes * one.count, 0);
      allOver += one.overBytes;
    }
    this.#mustEvictOwn = (held.get("")?.overBytes ?? 0) > 0;
    const isFull = memory.excessBytes > 0;
    for (const [incarnation, { overBytes }] of held) {
      const askedBytes = allOver > 0 ? Math.ceil((tooMuchBytes * overBytes) / allOver) : 0;
      if (incarnation === "") this.#evict(candidatesPerTick, askedBytes, undefined);
      else if (askedBytes > 0 || (isFull && !evicts))
        this.#sendRequest(
          incarnation,
          askedBytes,
          (isFull ? Full.memory : 0) | (ofLoaded ? Full.ofLoaded : 0),
        );
    }
  }

  /** `full` is a combination of {@link Full} flags. */
  #sendRequest(incarnation: string, sizeBytes: number, full: number): void {
    const { peers, member } = this.#options;
    const to = member(incarnation);
    if (to === undefined) return;
    const request = Buffer.allocUnsafe(requestBytes);
    request[0] = full;
    request.writeUIntBE(sizeBytes, 1, 6);
    // A failed request is repeated in the next round if the pressure persists.
    peers.requestPromise(to, PeerKind.pressure, request, fullForMs).catch(() => {});
  }

  #onRequest(from: PeerIdentity, full: number, sizeBytes: number): void {
    if ((full & Full.unsaved) !== 0) this.#recordFull(this.#unsavedFullUntilMs, from, true);
    if (full === Full.unsaved) return;
    if ((full & Full.disk) !== 0) this.#recordFull(this.#diskFullUntilMs, from, true);
    else if ((full & Full.exempt) !== 0) this.#recordFull(this.#exemptFullUntilMs, from, true);
    else if ((full & Full.counters) !== 0) this.#counters?.trim(sizeBytes, from.incarnation);
    else this.#relieve(from, sizeBytes, full);
  }

  #relieve(from: PeerIdentity, sizeBytes: number, full: number): void {
    // If the peer is full and evicting here won't help, writes that replicate to it must be refused, whatever
    // this node's policy is.
    if (this.#options.stores.eviction === "none" || sizeBytes === 0) {
      this.#recordFull(this.#fullUntilMs, from, (full & Full.memory) !== 0);
      return;
    }
    // Replace the previous request instead of adding to it: the new figure includes evictions that haven't
    // reached the peer yet.
    this.#requestedBytes.set(from.incarnation, sizeBytes);
    this.#noteLoaded(from.incarnation, (full & Full.ofLoaded) !== 0);
    if (this.#working) return;
    this.#working = true;
    // After a pause of this node, several requests arrive together.
    this.#options.runtime.soon(() => this.#serveRequests());
  }

  #noteLoaded(incarnation: string | undefined, isFullOfLoaded: boolean): void {
    if (isFullOfLoaded) this.#fullOfLoaded.add(incarnation);
    else this.#fullOfLoaded.delete(incarnation);
  }

  #recordFull(fullUntilMs: Map<string, number>, { incarnation }: PeerIdentity, isFull: boolean): void {
    const nowMs = this.#options.runtime.monotonicMs();
    for (const [other, untilMs] of fullUntilMs) if (untilMs <= nowMs) fullUntilMs.delete(other);
    if (isFull) fullUntilMs.set(incarnation, nowMs + fullForMs);
  }

  /** Does one tick's worth of eviction for each requesting peer, and repeats until all requests are met. */
  #serveRequests(): void {
    for (const [incarnation, sizeBytes] of this.#requestedBytes) {
      const freedBytes = this.#evict(candidatesPerTick, sizeBytes, incarnation);
      if (freedBytes === 0 || freedBytes >= sizeBytes) {
        this.#requestedBytes.delete(incarnation);
        this.#fullOfLoaded.delete(incarnation);
      } else this.#requestedBytes.set(incarnation, sizeBytes - freedBytes);
    }
    if (this.#requestedBytes.size === 0 || this.#closed) this.#working = false;
    else this.#options.runtime.after(1, () => this.#serveRequests());
  }

  /**
   * Examines up to `candidates` entries of the largest partitions, until `sizeBytes` are evicted. With
   * `incarnation`, only partitions with a replica on that node qualify. Returns the bytes freed.
   */
  #evict(candidates: number, sizeBytes: number, incarnation: string | undefined): number {
    const nowMs = this.#options.runtime.wallMs();
    let freedBytes = 0;
    let choice = incarnation === undefined ? this.#choice : undefined;
    // Partitions whose next entry was locked.
    let skipped: OwnedPartition[] | undefined;
    for (let left = candidates; left > 0 && freedBytes < sizeBytes; left--) {
      if (choice === undefined || isExhausted(choice)) choice = this.#choose(incarnation, skipped);
      if (choice === undefined) break;
      const { store } = choice.owned.data;
      const before = store.liveBytes;
      // Evict one entry at a time, because large entries could overshoot the target.
      if (choice.owned.evict(1, nowMs, choice.ofLoaded) === 0) {
        if (choice.owned.locks.isEmpty) break;
        skipped = [...(skipped ?? []), choice.owned];
        choice = undefined;
        continue;
      }
      freedBytes += before - store.liveBytes;
      choice.candidatesLeft--;
    }
    if (incarnation === undefined) this.#choice = choice;
    return freedBytes;
  }

  /** Chooses between loaded values and other entries, and then the partition that has the most of them. */
  #choose(incarnation: string | undefined, skipped?: readonly OwnedPartition[]): Choice | undefined {
    const eligible = [...this.#options.partitions.all()].filter(
      ({ streams }) => incarnation === undefined || streams.some(({ to }) => to.incarnation === incarnation),
    );
    const ofLoaded =
      this.#fullOfLoaded.has(incarnation) || isMostlyLoaded(eligible.map(({ data }) => data.store));
    let largest: OwnedPartition | undefined;
    let most = 0;
    for (const owned of eligible) {
      const sizeBytes = bytesOf(owned, ofLoaded);
      if (sizeBytes > most && mayEvict(owned) && skipped?.includes(owned) !== true)
        [largest, most] = [owned, sizeBytes];
    }
    const untilBytes = most * (1 - sharePerChoice);
    return largest && { owned: largest, ofLoaded, candidatesLeft: candidatesPerChoice, untilBytes };
  }
}

function isMostlyLoaded(stores: readonly PartitionStore[]): boolean {
  let [loadedBytes, evictableBytes] = [0, 0];
  for (const store of stores) {
    loadedBytes += store.loadedBytes;
    evictableBytes += store.evictableBytes;
  }
  return evictsLoaded(loadedBytes, evictableBytes);
}

/** The size of the partition's loaded values, or of its other evictable entries. */
function bytesOf({ data: { store } }: OwnedPartition, ofLoaded: boolean): number {
  return ofLoaded ? store.loadedBytes : store.evictableBytes - store.loadedBytes;
}

/** Whether any required replica of the partition is full. `fullUntilMs` is keyed by incarnation. */
function isAnyFull(
  owned: OwnedPartition,
  fullUntilMs: ReadonlyMap<string, number>,
  runtime: Runtime,
): boolean {
  if (fullUntilMs.size === 0) return false;
  const nowMs = runtime.monotonicMs();
  return owned.streams.some(({ required, to }) => required && (fullUntilMs.get(to.incarnation) ?? 0) > nowMs);
}

/** The partition to evict from, until its entries of that kind shrink to `untilBytes` or `candidatesLeft` reaches zero. */
interface Choice {
  readonly owned: OwnedPartition;
  readonly ofLoaded: boolean;
  readonly untilBytes: number;
  candidatesLeft: number;
}

function isExhausted({ owned, ofLoaded, candidatesLeft, untilBytes }: Choice): boolean {
  return candidatesLeft <= 0 || bytesOf(owned, ofLoaded) <= untilBytes || !mayEvict(owned);
}

/** The memory that one owner's partitions use on this node. */
interface Held {
  /** Excludes `exemptBytes`, the entries that the owner must not evict now. */
  bytes: number;
  exemptBytes: number;
  count: number;
  overBytes: number;
}

function add(held: Map<string, Held>, owner: string, store: PartitionStore, ofLoaded: boolean): void {
  const one = held.get(owner) ?? { bytes: 0, exemptBytes: 0, count: 0, overBytes: 0 };
  const { allocatedBytes } = store;
  const evictableBytes = ofLoaded ? store.loadedBytes : store.evictableBytes;
  const isAllEvictable = ofLoaded
    ? evictableBytes === store.liveBytes
    : store.exemptBytes + store.counterBytes === 0;
  const bytes = isAllEvictable ? allocatedBytes : (allocatedBytes * evictableBytes) / store.liveBytes;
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

/** Evictions are writes, so they pause while a partition is sealed or waits to be activated, or while its replicas are lagging. */
function mayEvict(owned: OwnedPartition): boolean {
  return (owned.serving || owned.isLoading) && !owned.isCongested && owned.data.store.size > 0;
}
