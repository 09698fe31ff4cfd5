/**
 * Persists this node's owned partitions and replicas. Every write goes to the journal before its reply is
 * sent. Data found on disk at startup is loaded as replicas, which the partition map can then promote. The
 * files themselves are handled by `src/disk/`, which knows nothing about nodes.
 */

import { EventEmitter } from "node:events";
import { counted } from "../../base/counted.ts";
import { messageOf } from "../../base/errors.ts";
import { type Runtime, settledWithin, sleep } from "../../base/runtime.ts";
import type { AtticPolicy, Fsync } from "../../config/config.ts";
import type { CheckpointContent, Chunk } from "../../disk/checkpoints.ts";
import { DataFolder } from "../../disk/data-folder.ts";
import { type Disk, isFullError } from "../../disk/disk.ts";
import { FrameKind } from "../../disk/frames.ts";
import type { JournalWaiter } from "../../disk/journal.ts";
import type { Lock } from "../../disk/lock.ts";
import type { RingDisk } from "../../ring/partition-map/disks.ts";
import { encodeMap } from "../../ring/partition-map/map-wire.ts";
import type { PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import type { Log } from "../../telemetry/log.ts";
import type { DiskReading } from "../../telemetry/metrics/snapshot.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import { discard, type Partition } from "../partition/partition.ts";
import type { Stores } from "../partition/stores.ts";
import { type OneWrite, putWrite, type WritePosition, writeSizeBytes } from "../protocol/write-wire.ts";
import type { Replica } from "../replication/replica.ts";
import type { LocalPartition, Saver } from "../replication/saver.ts";
import { Attic } from "./attic.ts";
import { AtticQueue } from "./attic-queue.ts";
import { DiskFollower } from "./disk-follower.ts";
import { DiskLoadTracker, type LoadProgress } from "./disk-load-tracker.ts";
import { describeSalvage } from "./salvage.ts";
import { encodeMetadata, SavedPartitions } from "./saved-partitions.ts";
import { readSavedState } from "./saved-state.ts";

const chunkBytes = 64 * 1024;
/** The limit on journal bytes that are waiting for the disk. Beyond it, partitions refuse requests. */
const waitingBytesMax = 48 * 1024 * 1024;
/** The retry interval for saving the partition map while the disk is full. */
const saveAgainMs = 1_000;
const failedCloseMs = 2_000;
const defaultAtticBytesMin = 1024 ** 3;

export interface DataOptions {
  readonly disk: Disk;
  /** See `DataFolderOptions`. */
  readonly lock?: Lock | undefined;
  readonly fsync: Fsync;
  /** 0 or absent: twice the memory for entries, and at least 1 GiB. */
  readonly atticBytesMax?: number;
  /** `refuse` if absent. */
  readonly atticFull?: AtticPolicy;
  /** How long a disk may stall before it counts as failed: see `stall-guard.ts`. */
  readonly timeoutMs?: number;
  /** See `DataFolderOptions`. */
  readonly journalBytesMin?: number;
  /** Called when loading starts. `progress` returns the current progress, or undefined once loading has ended. */
  loading?(progress: () => LoadProgress | undefined): void;
  /** Called once if the disk fails. Nothing is persisted afterwards. */
  failed(error: unknown): void;
}

export interface PersistenceOptions extends DataOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly node: string;
  readonly platform: string;
  readonly partitions: number;
  readonly stores: Stores;
}

export interface PersistenceEvents {
  /** Emitted every second while `stalledMs` is not 0. */
  stalled: [];
  /** Precedes the call of {@link DataOptions.failed}. */
  failed: [];
}

export class Persistence extends EventEmitter<PersistenceEvents> implements Saver {
  /** The replicas loaded at startup, for the partition host to take over. */
  readonly replicas: ReadonlyMap<number, Replica>;
  readonly #options: PersistenceOptions;
  readonly #folder: DataFolder;
  readonly #attic: Attic;
  readonly #atticQueue: AtticQueue;
  /** Whether this process has joined the cluster, so that its maps may replace the saved one. */
  #isCommitted = false;
  /** Finds a partition's complete data for a checkpoint. Until the ring exists, that is the data loaded from disk. */
  #find = (partition: number): LocalPartition | undefined => {
    const replica = this.replicas.get(partition);
    return replica && { data: replica, committedLsn: replica.committedLsn };
  };
  /**
   * The origin of the previous deduplication record in the journal frame at `#originFrame`: see
   * `node/protocol/write-wire.ts`.
   */
  #origin = "";
  #originFrame = -1;
  #isFailed = false;
  /**
   * Waiters that are held after a disk failure until the cluster no longer relies on the disk. Undefined
   * before and after that period.
   */
  #unsafe: Map<JournalWaiter, number> | undefined;
  /** The waiters for requested checkpoints. */
  readonly #requests = new Set<JournalWaiter>();
  #isClosed = false;
  #saving: Promise<void> | undefined;
  #renewing: Promise<string | undefined> | undefined;
  #unsaved: PartitionMap | undefined;

  private constructor(
    options: PersistenceOptions,
    folder: DataFolder,
    attic: Attic,
    replicas: ReadonlyMap<number, Replica>,
  ) {
    super();
    this.#options = options;
    this.#folder = folder;
    this.replicas = replicas;
    this.#attic = attic;
    this.#atticQueue = new AtticQueue({
      ...options,
      attic,
      isOn: () => this.isOn,
      moved: (partition) => folder.checkpoints.drop(partition),
      failed: (error) => folder.journal.fail(error),
    });
  }

  /** Throws ATTIC_FULL and the errors of {@link DataFolder.open}. */
  static async open(options: PersistenceOptions): Promise<Persistence> {
    const { disk, fsync, journalBytesMin, runtime, log, node, platform, partitions, stores } = options;
    const sizeBytesMax =
      options.atticBytesMax || Math.max(2 * stores.memory.limitBytes, defaultAtticBytesMin);
    const attic = new Attic({ ...options, sizeBytesMax, mayDiscard: options.atticFull === "discard" });
    await attic.open();
    const saved = new SavedPartitions(stores);
    let made: Persistence | undefined;
    let loading: DiskLoadTracker | undefined;
    let folder: DataFolder;
    try {
      folder = await DataFolder.open(
        {
          disk,
          runtime,
          log,
          fsync,
          lock: options.lock,
          owner: { node, platform, partitions },
          ...(journalBytesMin !== undefined && { journalBytesMin }),
          reading: (read) => {
            loading = new DiskLoadTracker({ runtime, log, read, entries: () => saved.entries });
            options.loading?.(() => loading?.progress);
          },
          preserve: (files, folderBytes) => attic.addJournal(files, folderBytes),
          stalled: () => made?.emit("stalled"),
          content: (partition) => made?.content(partition),
          failed: (error) => {
            if (made !== undefined) made.#fail();
            options.failed(error);
          },
        },
        saved,
      );
      loading?.loaded(saved.replicas.size);
    } catch (error) {
      attic.close();
      throw error;
    } finally {
      loading?.close();
      loading = undefined;
    }
    made = new Persistence(options, folder, attic, saved.replicas);
    try {
      await made.#setDamagedAside(saved);
    } catch (error) {
      await made.close();
      throw error;
    }
    warnIfOverLimit(options);
    return made;
  }

  /** A damaged replica is never served, because keys deleted after the damage would reappear. */
  async #setDamagedAside(saved: SavedPartitions): Promise<void> {
    const damaged = [...saved.replicas].filter(([partition]) => !this.#folder.partitions.get(partition));
    const salvaged = [...saved.salvaged].map(([partition, { replica }]) => [partition, replica] as const);
    try {
      await this.#attic.addDamaged([...new Map([...damaged, ...salvaged])], describeSalvage(saved.salvaged));
    } catch (error) {
      // Writes after a torn one were not known to be synced, and must not keep a node with a full disk from starting.
      if (damaged.length > 0 || !isFullError(error)) throw error;
      const entries = salvaged.reduce((sum, [, { store }]) => sum + store.size, 0);
      this.#options.log.error(
        { event: "entries-discarded", partitions: salvaged.length, entries },
        `the disk is full: discarded ${counted(entries, "entry", "entries")} that followed a torn write in the journal`,
      );
    }
    for (const [, replica] of salvaged) discard(replica);
    saved.salvaged.clear();
    for (const [partition] of damaged) {
      this.drop(partition);
      saved.drop(partition);
    }
    // Loading also moves damaged checkpoints to the attic.
    this.#attic.measureSoon();
  }

  /** The disk's state that the ring needs at startup. */
  async found(): Promise<RingDisk> {
    const saved = await readSavedState(this.#options.disk, this.#options);
    return {
      ...saved,
      boot: this.#folder.identity.boot,
      endedBoot: this.#folder.endedBoot,
      renewBoot: () => this.#renewBoot(),
    };
  }

  #renewBoot(): Promise<string | undefined> {
    const { identity } = this.#folder;
    const boot = this.#options.runtime.randomBytes(identity.boot.length / 2).toString("hex");
    // On a full or failing disk the old id stays valid.
    this.#renewing ??= identity.addBoot(boot).then(
      () => boot,
      () => undefined,
    );
    return this.#renewing;
  }

  /**
   * Saves the map in the background, but not before {@link commit}. If several arrive in quick succession,
   * only the last is saved.
   */
  saveMap(map: PartitionMap): void {
    this.#unsaved = map;
    if (!this.#isCommitted) return;
    this.#saving ??= this.#save().finally(() => {
      this.#saving = undefined;
    });
  }

  /**
   * Records that this process has joined the cluster with this map. Old boot IDs may be dropped only once a
   * saved map names the new one.
   */
  async commit(map: PartitionMap): Promise<void> {
    this.#unsaved = undefined;
    await this.#writeMap(map);
    await this.#folder.identity.joined(map.history?.id ?? "");
    this.#isCommitted = true;
    if (this.#unsaved !== undefined) this.saveMap(this.#unsaved);
  }

  serve(find: (partition: number) => LocalPartition | undefined): void {
    this.#find = find;
  }

  /** Whether writes are persisted: the folder is open and the disk works. */
  get isOn(): boolean {
    return !this.#isFailed && !this.#isClosed;
  }

  /** How long a write or sync of the journal has been in flight, in whole seconds. */
  get stalledMs(): number {
    return this.isOn ? this.#folder.stalledMs : 0;
  }

  /** Abandons the disk, as after an I/O error. */
  fail(error: unknown): void {
    this.#folder.journal.fail(error);
  }

  /**
   * Releases the held waiters, once the cluster no longer relies on the failed disk. The node continues in
   * memory only.
   */
  abandonDisk(): void {
    const unsafe = this.#unsafe ?? [];
    this.#unsafe = undefined;
    for (const [waiter, number] of unsafe) waiter.confirmed(number);
  }

  /** Whether the disk is full, so that writes that add data must be refused. */
  get isFull(): boolean {
    return this.isOn && this.#folder.isFull;
  }

  read(): DiskReading {
    return { ...this.#folder.read(), hasFailed: this.#isFailed, atticBytes: this.#attic.sizeBytes };
  }

  get fsync(): Fsync {
    return this.#options.fsync;
  }

  /** Whether each write must wait for an fsync. */
  get syncsEveryWrite(): boolean {
    return this.isOn && this.#options.fsync === "always";
  }

  get isCongested(): boolean {
    return this.isOn && this.#folder.journal.waitingBytes > waitingBytesMax;
  }

  follow(owned: OwnedPartition, isNew: boolean): void {
    if (!this.isOn) return;
    const { checkpoints, journal } = this.#folder;
    if (isNew) checkpoints.begin(owned.partition);
    journal.add(
      FrameKind.note,
      owned.partition,
      encodeMetadata({ data: owned.data, committedLsn: owned.committedLsn }),
    );
    owned.follow(new DiskFollower(this, owned, owned.data.lsn));
  }

  write(place: WritePosition, write: OneWrite, waiter: JournalWaiter, number: number): boolean {
    if (!this.isOn) return this.#isSafe(waiter, number);
    const { journal } = this.#folder;
    const at = journal.room(writeSizeBytes(write));
    if (journal.frame !== this.#originFrame) this.#origin = "";
    const end = putWrite(journal.bytes, at, place, write, this.#origin);
    this.#originFrame = journal.frame;
    this.#origin = write.dedupRecord?.origin ?? this.#origin;
    journal.touched(place.partition);
    return journal.filled(end, waiter, number);
  }

  flush(): boolean {
    // Check the journal even after a failure, which may have happened in this tick.
    return this.#isClosed || this.#folder.journal.flush();
  }

  isPersisted(): boolean {
    return this.flush() && this.#unsafe === undefined;
  }

  request(partition: number): Promise<boolean> {
    return new Promise((resolve) => {
      const waiter = { confirmed: () => resolve(true) };
      if (!this.isOn) {
        if (this.#isSafe(waiter, 0)) resolve(true);
        return;
      }
      this.#requests.add(waiter);
      void this.#folder.checkpoints.request(partition).then((isThere) => {
        this.#requests.delete(waiter);
        resolve(isThere);
      });
    });
  }

  note(partition: number, found: LocalPartition): void {
    if (this.isOn) this.#folder.journal.add(FrameKind.note, partition, encodeMetadata(found));
  }

  archive(partition: number, replica: Replica): void {
    this.#atticQueue.add(partition, replica);
  }

  /** The number of replicas that are being moved to the attic. */
  get archivingCount(): number {
    return this.#atticQueue.pending.size;
  }

  archiving(partition: number): Promise<void> | undefined {
    return this.#atticQueue.pending.get(partition)?.done;
  }

  drop(partition: number): void {
    if (this.isOn && !this.#atticQueue.pending.has(partition)) this.#folder.checkpoints.drop(partition);
  }

  content(partition: number): CheckpointContent | undefined {
    const replica = this.#atticQueue.pending.get(partition)?.replica;
    const found = replica ? { data: replica, committedLsn: replica.committedLsn } : this.#find(partition);
    return found && { about: encodeMetadata(found), chunks: chunksOf(found.data) };
  }

  /** Resolves when all writes are synced to the disk, unless the disk fails. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    // Stop checkpoints in this tick: partitions may now be freed from memory, which must not remove them from
    // the disk.
    const ended = this.#folder.checkpoints.close();
    this.#attic.close();
    const closed = this.#closeFolder(ended);
    // A disk that has stalled may never answer.
    await (this.#isFailed ? settledWithin(this.#options.runtime, closed, failedCloseMs) : closed);
  }

  async #closeFolder(checkpointsEnded: Promise<void>): Promise<void> {
    await this.#atticQueue.idle;
    await this.#saving;
    await this.#renewing;
    await checkpointsEnded;
    try {
      await this.#folder.close();
    } catch (error) {
      if (this.#isFailed) return;
      this.#options.log.error(
        { event: "disk-failed", error: messageOf(error) },
        "the data folder can't be closed",
      );
    }
  }

  #writeMap(map: PartitionMap): Promise<void> {
    return this.#folder.saveMap(JSON.parse(Buffer.from(encodeMap(map)).toString("utf8")));
  }

  #fail(): void {
    this.#isFailed = true;
    this.#unsafe = new Map(this.#folder.journal.unsafe);
    for (const waiter of this.#requests) this.#unsafe.set(waiter, 0);
    this.#requests.clear();
    this.emit("failed");
  }

  /**
   * For writes after persistence has stopped. If it returns false, the waiter is confirmed once the cluster
   * no longer relies on the disk.
   */
  #isSafe(waiter: JournalWaiter, number: number): boolean {
    this.#unsafe?.set(waiter, number);
    return this.#unsafe === undefined;
  }

  async #save(): Promise<void> {
    while (this.#unsaved !== undefined && this.isOn) {
      const map = this.#unsaved;
      this.#unsaved = undefined;
      try {
        await this.#writeMap(map);
      } catch (error) {
        if (!isFullError(error)) {
          this.#folder.journal.fail(error);
          return;
        }
        // Not fatal: the saved map is needed only if all others are lost, and then an older one is better
        // than none.
        this.#unsaved ??= map;
        await sleep(this.#options.runtime, saveAgainMs);
      }
    }
  }
}

/** Nothing is evicted here: only an owner may evict, as a write that all replicas receive. */
function warnIfOverLimit({ log, stores }: PersistenceOptions): void {
  const { excessBytes, limitBytes } = stores.memory;
  if (excessBytes <= 0) return;
  const bytes = Math.ceil(excessBytes);
  const consequence =
    stores.eviction === "none"
      ? "writes are refused until entries are deleted"
      : "evicting entries until the rest fits";
  log.warn(
    { event: "memory-exceeded", bytes, maxMemoryBytes: limitBytes },
    `the loaded data exceeds --max-memory by ${bytes} bytes: ${consequence}`,
  );
}

function* chunksOf({ store, dedupRecords }: Partition): Generator<Chunk> {
  for (const bytes of dedupRecords.encode()) yield { kind: "dedupRecords", bytes };
  for (let cursor = 0; cursor < cursorEnd;) {
    const { image, next } = store.image(cursor, chunkBytes);
    yield { kind: "image", bytes: image };
    cursor = next;
  }
}
