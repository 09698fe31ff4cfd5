/**
 * The cache's partition host. It holds, replicates and moves the data of partitions, while the ring decides
 * when to sync, activate, seal and release them.
 */

import { EventEmitter } from "node:events";
import { RingcacheError } from "../../base/errors.ts";
import { spareMemoryBytes } from "../../base/machine.ts";
import type { Runtime } from "../../base/runtime.ts";
import { hasLevel11 } from "../../config/release.ts";
import type { ScriptRunner } from "../../engine/keyspace/keyspace.ts";
import type { RemovalWindows } from "../../engine/keyspace/removal-windows.ts";
import { unrestorableTagBytes } from "../../engine/keyspace/reserved-tags.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import { mayBeProvisional } from "../../ring/decisions/claimants.ts";
import type { OwnReason } from "../../ring/ownership/hook-types.ts";
import type { PartitionHost, Release } from "../../ring/ownership/partition-host.ts";
import {
  type Assignment,
  featureLevelOf,
  type Member,
  memberOf,
  type PartitionMap,
} from "../../ring/partition-map/partition-map.ts";
import type { Position } from "../../ring/partition-map/position.ts";
import { isOnStandby } from "../../ring/partition-map/standby.ts";
import { tokenBaseOf, writeTimeMsOf } from "../../ring/partition-map/tokens.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Revocations } from "../leases/revocations.ts";
import { memoryWarnings } from "../memory/memory-warnings.ts";
import { MemoryPressure } from "../memory/pressure.ts";
import { ReplicaRoom } from "../memory/replica-room.ts";
import { ShareWarnings } from "../memory/share-warnings.ts";
import { skewWarnings } from "../memory/skew-warnings.ts";
import type { Readers } from "../near/readers.ts";
import { PendingRevocation } from "../partition/followers/pending-revocation.ts";
import { ReplicaStream } from "../partition/followers/replica-stream.ts";
import { OwnedPartition, type OwnerHost } from "../partition/owned-partition.ts";
import { ancestryOf, discard } from "../partition/partition.ts";
import { ownershipLostError, type Partitions } from "../partition/partitions.ts";
import type { Stores } from "../partition/stores.ts";
import type { WriteAnswer } from "../protocol/wire.ts";
import { dataToOwn, formerOwnerReplicaOf, type Replica, retainedReplicaOf } from "../replication/replica.ts";
import { ReplicaLink } from "../replication/replica-link.ts";
import { ReplicaRetention } from "../replication/replica-retention.ts";
import { Replicas } from "../replication/replicas.ts";
import type { Saver } from "../replication/saver.ts";
import { Summaries } from "../replication/summaries.ts";
import { SyncScheduler } from "../replication/sync-scheduler.ts";
import { reserve, resume, SyncTraffic, syncReplica, type TransferOptions } from "../replication/transfer.ts";
import type { Watches } from "../watches/watches.ts";
import { beginLoad, endLoad, hasLoadMarker } from "./load-marker.ts";
import { WindowHandover } from "./window-handover.ts";

export interface CacheHostOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly partitions: Partitions;
  readonly stores: Stores;
  /** Default: {@link spareMemoryBytes}. */
  readonly spareBytes?: (() => number) | undefined;
  /** Replicas that the {@link saver} loaded from disk at startup. */
  readonly saved?: ReadonlyMap<number, Replica> | undefined;
  /** Undefined: partitions are in memory only. */
  readonly saver?: Saver | undefined;
  /** Tracks the near caches that hold entries of this node's partitions. */
  readonly readers: Readers;
  readonly revocations: Revocations;
  /** The watch feeds of this node's partitions. If absent, the partitions can't be watched. */
  readonly watches?: Pick<Watches, "feeds" | "handover">;
  /** See `ReplicaLinkOptions`. */
  readonly buffersBytes?: number;
}

export interface HostEvents {
  /** The requests that are waiting for the partition should be retried. */
  wake: [partition: number];
  /** A handover has begun. */
  sealed: [partition: number];
  /** It has succeeded, and this node's data is now a replica. `visible`: see `OwnedPartition.visible`. */
  handed: [partition: number, visible: number];
  /** See `UnansweredWrites.completed`. */
  completed: [sequence: number, answer: WriteAnswer];
}

export interface ReplicaState {
  /** The ownership epoch of the owner that holds this data, or that the replica follows. */
  readonly ownershipEpoch: number;
  /** The LSN of the last applied write. */
  readonly lsn: number;
  /** See `PartitionStore.digest`. */
  digest(): number;
}

export class CacheHost extends EventEmitter<HostEvents> implements PartitionHost {
  readonly #options: CacheHostOptions;
  readonly #replicas: Replicas;
  /** By incarnation. */
  readonly #links = new Map<string, ReplicaLink>();
  readonly #retention: ReplicaRetention;
  readonly #summaries: Summaries;
  readonly #windowHandover: WindowHandover;
  readonly #room: ReplicaRoom;
  readonly #scheduler: SyncScheduler;
  /** Bytes sent and received by replica syncs. */
  readonly traffic = new SyncTraffic();
  readonly #pressure: MemoryPressure;
  readonly #shareWarnings: ShareWarnings;
  readonly #host: OwnerHost;
  #sessions = 0;

  constructor(options: CacheHostOptions) {
    super();
    this.#options = options;
    const { ring, log, partitions, stores, saver, runtime, spareBytes = spareMemoryBytes } = options;
    const isLeaving = ({ leaving, dead }: Member): boolean => leaving && dead === "";
    this.#scheduler = new SyncScheduler(
      runtime,
      () => ring.map.members.some(isLeaving),
      () => partitions.activity,
    );
    const storeOf = (partition: number): PartitionStore | undefined => this.#replicas.get(partition)?.store;
    this.#room = new ReplicaRoom({ ring, runtime, log, stores, storeOf, spareBytes });
    this.#replicas = new Replicas({
      room: this.#room,
      log,
      stores,
      saver,
      refuses: (partition) => !ring.acceptsReplicas || ring.holds(partition),
      ownershipEpoch: (partition) => ring.map.assignments[partition]?.ownershipEpoch ?? 0,
      self: () => ring.incarnation,
      runtime,
      aheadMs: (incarnation) => ring.aheadMs(incarnation),
      completed: (sequence, answer) => this.emit("completed", sequence, answer),
      needs: (partition, ownershipEpoch, session) => {
        const owned = partitions.find(partition);
        return (
          owned?.ownershipEpoch !== ownershipEpoch ||
          owned.streams.some((stream) => stream.session === session)
        );
      },
      ancestry: (partition) =>
        ring.serves(partition) ? ancestryOf(partitions.get(partition).data) : undefined,
    });
    this.#retention = new ReplicaRetention({
      ring,
      runtime,
      replicas: this.#replicas,
      hasDisk: saver !== undefined,
    });
    this.#summaries = new Summaries({ ...options, replicas: this.#replicas, scheduler: this.#scheduler });
    for (const [partition, replica] of options.saved ?? []) this.#replicas.keep(partition, replica);
    saver?.serve((partition) => {
      const owned = partitions.find(partition);
      if (owned !== undefined) return { data: owned.data, committedLsn: owned.committedLsn };
      const replica = this.#replicas.get(partition);
      return replica?.isComplete === true ? { data: replica, committedLsn: replica.committedLsn } : undefined;
    });
    this.#shareWarnings = new ShareWarnings({ node: ring.nodeId, runtime, log, stores });
    this.#pressure = new MemoryPressure({
      warnings: this.#shareWarnings,
      peers: ring.peers,
      runtime,
      stores,
      partitions,
      isDiskFull: () => saver?.isFull === true,
      replicas: () => this.#replicasByOwner(),
      member: (incarnation) => ring.map.members.find((member) => member.incarnation === incarnation),
    });
    this.#windowHandover = new WindowHandover(ring, runtime);
    this.#host = {
      nodeId: ring.nodeId,
      windows: this.#windowHandover.windows,
      tokenBase: () => tokenBaseOf(ring.map),
      hasUnsavedRoom: (partition, sizeBytes) =>
        this.#pressure.hasUnsavedRoom(partitions.get(partition), sizeBytes),
      isUnsavedFilling: () => this.#pressure.isUnsavedFilling,
      nextWriteUs: (afterUs) =>
        stores.memory.writeClock.next(writeTimeMsOf(ring.map, ring.fastestWallMs), afterUs),
      recordsOrigins: () => hasLevel11(featureLevelOf(ring.map)),
      mayLoseEntries: () => mayLoseEntries(ring.map),
      isMemoryFull: (owned) => this.#pressure.isFull(owned),
      isDiskFull: (owned) => this.#pressure.isDiskFull(owned),
      exemptRoomBytes: (owned) => this.#pressure.exemptRoomBytes(owned),
      written: (sizeBytes) => this.#pressure.written(sizeBytes),
      undoMemory: stores.undo,
      unlocked: (partition) => this.emit("wake", partition),
      replicaBroken: () => ring.backupsChanged(),
      internalError: (err, partition) =>
        log.error(
          { event: "defect-survived", where: "partition", err },
          `an operation on partition ${partition} has failed`,
        ),
    };
    ring.peers.handle(PeerKind.handoff, (request) => {
      this.traffic.receivedBytes += request.payload.length;
      this.#replicas.serveTransfer(request);
      this.#pressure.check();
    });
    ring.peers.handle(PeerKind.replica, (request) => {
      this.#replicas.serveWrites(request);
      this.#pressure.check();
    });
  }

  /** The replicas that this node holds. */
  get replicas(): Pick<Replicas, "get" | "entries"> {
    return this.#replicas;
  }

  get windows(): RemovalWindows {
    return this.#windowHandover.windows;
  }

  get warnings(): string[] {
    const { partitions, ring, stores } = this.#options;
    const owned = Array.from(partitions.all(), ({ partition, data }) => [partition, data.store] as const);
    return [
      ...skewWarnings(owned, this.replicaStats()),
      ...memoryWarnings(ring.nodeId, ring.map, stores.memory, this.#room),
      ...this.#shareWarnings.current,
    ];
  }

  serveScripts(runner: ScriptRunner): void {
    this.#host.scripts = runner;
  }

  /**
   * Counts this node's replicas: complete ones, which could be promoted, and those still syncing. `entries`
   * covers only complete replicas, while `sizeBytes` covers all.
   */
  replicaStats(): { complete: number; filling: number; entries: number; sizeBytes: number } {
    const held = { complete: 0, filling: 0, entries: 0, sizeBytes: 0 };
    for (const [, { isComplete, store }] of this.#replicas.entries()) {
      held.sizeBytes += store.allocatedBytes;
      if (!isComplete) held.filling++;
      else {
        held.complete++;
        held.entries += store.size - store.fragments;
      }
    }
    return held;
  }

  /**
   * The state of this node's data for the partition, as its owner or a replica. Undefined if it has no
   * current, complete data.
   */
  replica(partition: number): ReplicaState | undefined {
    const owned = this.#options.partitions.find(partition);
    if (owned !== undefined) {
      const { ownershipEpoch, data } = owned;
      return { ownershipEpoch, lsn: data.lsn, digest: () => data.store.digest() };
    }
    const replica = this.#replicas.get(partition);
    if (replica?.isComplete !== true || replica.isRetained) return undefined;
    return { ownershipEpoch: replica.ownershipEpoch, lsn: replica.lsn, digest: () => replica.store.digest() };
  }

  /** The largest backlog of unacknowledged bytes on any replica link. */
  get unconfirmedBytes(): number {
    let most = 0;
    for (const { unconfirmedBytes } of this.#links.values()) most = Math.max(most, unconfirmedBytes);
    return most;
  }

  /** Applies a new partition map, and drops the replicas and links that it makes unnecessary. */
  mapChanged(): void {
    const { partitions, ring } = this.#options;
    const { map } = ring;
    partitions.reviewLoads(ring.departed());
    this.#retention.mapChanged();
    this.#summaries.mapChanged();
    for (const [incarnation, link] of this.#links) {
      if (map.members.some((member) => member.incarnation === incarnation)) continue;
      link.close();
      this.#links.delete(incarnation);
    }
  }

  own(partition: number, assignment: Assignment): void {
    const { log, partitions, readers, saver, stores } = this.#options;
    const wanted = assignment.came !== "empty";
    const archived = wanted ? saver?.archiving(partition) : this.#replicas.preserve(partition);
    const replica = this.#replicas.take(partition);
    if (wanted && replica === undefined) {
      log.error(
        { event: "copy-missing", partition, came: assignment.came },
        `partition ${partition} was assigned by ${assignment.came}, but has no local replica: it starts empty`,
      );
      partitions.lost([partition]);
    }
    if (!wanted) discard(replica);
    const data = dataToOwn(
      wanted ? replica : undefined,
      assignment.ownershipEpoch,
      stores,
      saver !== undefined,
    );
    const tail = wanted ? (replica?.tail ?? []) : [];
    const owned = new OwnedPartition(
      this.#host,
      partition,
      assignment.ownershipEpoch,
      data,
      tail,
      readers.of(partition, data.store),
    );
    partitions.open(owned);
    const follow = (): void => {
      if (partitions.find(partition) === owned) saver?.follow(owned, data.lsn === 0);
    };
    // Following overwrites the partition on disk, so archiving must finish first. `ready` waits for the same
    // promise.
    if (archived === undefined) follow();
    else void archived.then(follow);
  }

  setReplicas(partition: number, term: number, replicas: readonly Member[]): void {
    const owned = this.#options.partitions.find(partition);
    if (owned === undefined) return;
    owned.term = term;
    for (const stream of owned.streams) {
      if (stream.role === "assigned" && !replicas.some((member) => stream.leadsTo(member)))
        this.#drop(owned, stream);
    }
    for (const member of replicas) {
      let stream = owned.streams.find((one) => one.leadsTo(member));
      if (stream === undefined) {
        stream = this.#stream(owned, member);
        stream.mayAnswerReads = true;
        void resume(this.#transfer(owned, stream));
      }
      stream.becomeAssigned();
    }
    owned.progressed();
  }

  async ready(partition: number): Promise<void> {
    const { partitions, readers, ring, saver } = this.#options;
    const owned = partitions.present(partition);
    // In a handover, the previous owner has already invalidated the near caches.
    const isHandedOver = ring.map.assignments[partition]!.came === "handover";
    const read = isHandedOver ? undefined : readers.begin(partition);
    if (!(await owned.until(() => owned.isCommitted))) throw ownershipLostError(partition);
    await Promise.all([read, saver?.archiving(partition)]);
  }

  /** Starts evicting if the new limit requires it. */
  memoryLimitChanged(): void {
    this.#pressure.check();
  }

  prepare(partition: number): OwnReason {
    const { partitions, ring } = this.#options;
    const owned = partitions.get(partition);
    const { came } = ring.map.assignments[partition]!;
    // Without any write, even the marker is missing: the last owner had no hooks, or died before it began to load.
    if (came === "empty" || owned.data.lsn === 0 || hasLoadMarker(owned)) {
      beginLoad(owned);
      return "empty";
    }
    removeUnrestorable(owned);
    if (owned.data.isRetained === true) return "resumed";
    return came === "handover" ? "handover" : "failover";
  }

  activate(partition: number): void {
    const owned = this.#options.partitions.get(partition);
    removeUnrestorable(owned);
    endLoad(owned);
    // A handover may have been tried while `onOwn` was failing.
    owned.locks.isDraining = false;
    this.#windowHandover.activated(owned);
    owned.serving = true;
    owned.hasServed = true;
    owned.tail = [];
    this.#options.watches?.feeds.activated(owned);
    // The disk may have held more than fits in memory.
    this.#pressure.check();
    this.emit("wake", partition);
  }

  async syncReplica(partition: number, to: Member): Promise<void> {
    const { partitions, readers, stores } = this.#options;
    const owned = partitions.present(partition);
    const known = owned.streams.find((stream) => stream.leadsTo(to));
    if (known !== undefined) owned.unfollow(known);
    // Register the stream before the first await: {@link forget} must find it, or a cancelled sync would keep
    // running.
    const stream = this.#stream(owned, to);
    const transfer = this.#transfer(owned, stream);
    try {
      if (stores.eviction === "none" || owned.data.store.exemptBytes > 0) await reserve(transfer);
      await readers.introductions.introduceAllTo(to);
      if (stream.state === "closed") throw ownershipLostError(partition);
      await syncReplica(transfer);
    } catch (error) {
      owned.unfollow(stream);
      throw error;
    }
  }

  forget(partition: number, to: Member): void {
    const owned = this.#options.partitions.find(partition);
    const stream = owned?.streams.find((one) => one.leadsTo(to));
    if (stream !== undefined && stream.role !== "assigned") owned!.unfollow(stream);
  }

  drain(partition: number): Promise<void> | undefined {
    const owned = this.#options.partitions.find(partition);
    if (owned === undefined) return undefined;
    const drained = owned.drainLocks();
    return owned.locks.isFree ? undefined : drained;
  }

  async seal(partition: number): Promise<void> {
    const owned = this.#options.partitions.present(partition);
    owned.serving = false;
    owned.isLoading = false;
    this.emit("sealed", partition);
    const sendingWindows = this.#windowHandover.send(partition);
    if (sendingWindows !== undefined) await sendingWindows;
    const { watches } = this.#options;
    if (watches?.handover.isNeeded === true) await watches.handover.prepare(owned);
    if (!(await owned.until(() => owned.isCommitted))) throw ownershipLostError(partition);
    await owned.readers?.dropped();
    // The handover may have been cancelled meanwhile.
    if (!owned.serving && owned.isCommitted) watches?.feeds.sealed(owned);
  }

  unseal(partition: number): void {
    const owned = this.#options.partitions.find(partition);
    if (owned !== undefined) {
      owned.serving = true;
      owned.locks.isDraining = false;
    }
    this.emit("wake", partition);
  }

  release(partition: number, how: Release): void {
    const { partitions, ring } = this.#options;
    const error = new RingcacheError(
      "LINK_LOST",
      `this node lost partition ${partition} before its replicas had confirmed the operation`,
      { outcome: "unknown" },
    );
    const visible = partitions.find(partition)?.visible;
    const owned = partitions.remove(partition, error);
    const assignment = ring.map.assignments[partition]!;
    // The partition may already have returned to this node, through maps that this node skipped.
    const named = assignment.owner === ring.nodeId || assignment.replicas.includes(ring.nodeId);
    if (owned !== undefined && how !== "handed") {
      this.#replicas.keep(partition, retainedReplicaOf(owned.data, owned.committedLsn));
      if (how === "taken" && this.#replicas.preserve(partition) === undefined)
        this.#replicas.delete(partition);
    } else if (owned !== undefined && how === "handed" && named) {
      this.#replicas.keep(partition, formerOwnerReplicaOf(owned.data, owned.ownershipEpoch));
      // The listeners let this node go on reading its copy, which an unloaded partition must not allow.
      if (owned.hasServed) this.emit("handed", partition, visible!);
    } else {
      this.#replicas.delete(partition);
      discard(owned?.data);
    }
    this.emit("wake", partition);
  }

  /** Whether that replica has reported that it lacks the partition's data. */
  isBroken(partition: number, replica: PeerIdentity): boolean {
    return (
      this.#options.partitions.find(partition)?.broken.some((stream) => stream.leadsTo(replica)) === true
    );
  }

  /** Drops the deduplication records of routers that left long ago, in both owned partitions and replicas. */
  reviewDedupRecords(): void {
    const { partitions, ring, runtime } = this.#options;
    const members = new Set([...ring.map.members, ...ring.clients].map(({ incarnation }) => incarnation));
    const isMember = (origin: string): boolean => members.has(origin);
    const nowMs = runtime.monotonicMs();
    partitions.reviewDedupRecords(isMember, nowMs);
    for (const [, replica] of this.#replicas.entries()) replica.dedupRecords.review(isMember, nowMs);
  }

  /** Called when this incarnation has been declared dead. */
  fenced(): void {
    this.#retention.fenced();
  }

  retained(): ReadonlyMap<number, Position> {
    return this.#retention.retained();
  }

  summarize(partition: number, sizeBytes: number): Promise<string | undefined> {
    return this.#summaries.summarize(partition, sizeBytes);
  }

  reconcile(partition: number, summary: string): Promise<boolean> {
    return this.#summaries.reconcile(partition, summary);
  }

  isEmpty(): boolean {
    return this.#options.partitions.totals().entries === 0;
  }

  /** Stops accepting data from other owners. Replicas that are already on disk stay there. */
  closeReplicas(): void {
    this.#replicas.close();
  }

  close(): void {
    this.#pressure.close();
    this.#room.close();
    this.#replicas.close();
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
  }

  /** Ends the replica's reads before any write commits without it. */
  #drop(owned: OwnedPartition, stream: ReplicaStream): void {
    const { readers, revocations } = this.#options;
    if (stream.mayAnswerReads && !revocations.hasDeparted(stream.to)) {
      const pending = new PendingRevocation();
      owned.follow(pending);
      void readers.revoke(stream.to, owned.partition).then(() => {
        owned.unfollow(pending);
        owned.progressed();
      });
    }
    owned.unfollow(stream);
  }

  *#replicasByOwner(): Generator<{ store: PartitionStore; owner: Member | undefined }> {
    const { map } = this.#options.ring;
    for (const [partition, { store }] of this.#replicas.entries()) {
      yield { store, owner: memberOf(map, map.assignments[partition]!.owner) };
    }
  }

  #transfer(owned: OwnedPartition, stream: ReplicaStream): TransferOptions {
    const { ring, runtime, stores } = this.#options;
    const link = this.#links.get(stream.to.incarnation)!;
    return {
      peers: ring.peers,
      runtime,
      owned,
      stream,
      link,
      scheduler: this.#scheduler,
      traffic: this.traffic,
      writeClock: stores.memory.writeClock,
    };
  }

  #stream(owned: OwnedPartition, to: Member): ReplicaStream {
    let link = this.#links.get(to.incarnation);
    if (link === undefined) {
      const { ring, runtime, saver } = this.#options;
      link = new ReplicaLink({
        peers: ring.peers,
        runtime,
        to,
        buffersBytes: this.#options.buffersBytes,
        isPersisted: saver && (() => saver.isPersisted()),
      });
      this.#links.set(to.incarnation, link);
    }
    const stream = new ReplicaStream(owned, ++this.#sessions, to, link);
    owned.follow(stream);
    return stream;
  }
}

/** Whether no member stays, or the cluster may yield to another. */
function mayLoseEntries(map: PartitionMap): boolean {
  const stays = (member: Member): boolean => member.dead === "" && !member.leaving && !isOnStandby(member);
  return !map.members.some(stays) || mayBeProvisional(map);
}

/**
 * Retained data may lack acknowledged invalidations. This write needs a ready partition: the disk must already follow it, and
 * a summary must have been compared with the unchanged entries.
 */
function removeUnrestorable(owned: OwnedPartition): void {
  if (owned.data.isRetained === true) owned.removeTagged(unrestorableTagBytes);
}
