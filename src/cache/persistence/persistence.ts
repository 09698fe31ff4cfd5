/**
 * Keeps this node's partitions, its own and its copies of others', on its disk: every write goes to the journal before its answer leaves. What the disk
 * had at the start is there as copies, which a table can make this node the owner of. `src/disk/` has the files, and knows nothing of nodes.
 */

import { messageOf } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import { type Runtime, settledWithin, sleep } from "../../base/runtime.ts";
import type { AtticPolicy } from "../../config/config.ts";
import type { CheckpointContent, Chunk } from "../../disk/checkpoints.ts";
import { DataFolder } from "../../disk/data-folder.ts";
import { type Disk, isFullError } from "../../disk/disk.ts";
import { FrameKind } from "../../disk/frames.ts";
import type { JournalWaiter } from "../../disk/journal.ts";
import type { Fsync } from "../../disk/journal-sync.ts";
import type { RingDisk } from "../../ring/partition-map/disks.ts";
import { encodeTable } from "../../ring/partition-map/map-wire.ts";
import { featureLevelOf, type Table } from "../../ring/partition-map/partition-map.ts";
import { recoveryLevel } from "../../ring/partition-map/position.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import type { Log } from "../../telemetry/log.ts";
import type { DiskReading } from "../../telemetry/metrics/snapshot.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import { discard, type Partition } from "../partition/partition.ts";
import type { Stores } from "../partition/stores.ts";
import { type OneWrite, putWrite, type WritePlace, writeSizeBytes } from "../protocol/write-wire.ts";
import type { Replica } from "../sync/replica.ts";
import type { Found, Saver } from "../sync/saver.ts";
import { Attic } from "./attic.ts";
import { AtticQueue } from "./attic-queue.ts";
import { DiskFollower } from "./disk-follower.ts";
import { Loading, type LoadProgress } from "./loading.ts";
import { describeSalvage } from "./salvage.ts";
import { encodeAbout, SavedPartitions } from "./saved-partitions.ts";
import { readSavedState } from "./saved-state.ts";

const chunkBytes = 64 * 1024;
/** Writes that the disk hasn't taken; past it partitions take no more for now. */
const waitingBytesMax = 48 * 1024 * 1024;
/** While the disk is full. */
const saveAgainMs = 1_000;
const failedCloseMs = 2_000;
const defaultAtticBytesMin = 1024 ** 3;

export interface DataOptions {
  readonly disk: Disk;
  readonly fsync: Fsync;
  /** 0 or absent: twice the memory for entries, and at least 1 GiB. */
  readonly atticBytesMax?: number;
  /** `refuse` if absent. */
  readonly atticFull?: AtticPolicy;
  /** After which a stalled disk counts as failed; see `stall-guard.ts`. */
  readonly timeoutMs?: number;
  /** See `DataFolderOptions`. */
  readonly journalBytesMin?: number;
  /** Called when the disk begins to be read; `progress` says how far that is, and nothing once it has ended. */
  loading?(progress: () => LoadProgress | undefined): void;
  /** The disk fails: nothing is kept from now on. Called once. */
  failed(error: unknown): void;
}

export interface PersistenceOptions extends DataOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly node: string;
  readonly platform: string;
  readonly partitions: number;
  readonly stores: Stores;
  /** The cluster's; undefined until this node has a table. */
  featureLevel?(): number | undefined;
}

export class Persistence implements Saver {
  /** What the disk had at the start, for whoever takes it. */
  readonly copies: ReadonlyMap<number, Replica>;
  /** Called every second while {@link stalledMs} is not 0. */
  stalled: () => void = () => {};
  readonly #options: PersistenceOptions;
  readonly #folder: DataFolder;
  readonly #attic: Attic;
  readonly #atticQueue: AtticQueue;
  /** Of the saved table. */
  #savedLevel = 0;
  /** This start has joined the cluster, so its tables may replace the saved one. */
  #isCommitted = false;
  /** Finds the partition that this node has whole, for a checkpoint: until there is a ring, what the disk had. */
  #find = (partition: number): Found | undefined => {
    const copy = this.copies.get(partition);
    return copy && { data: copy, settled: copy.settled };
  };
  /** Of the write with a receipt before, in the frame of that position: see `cache/protocol/write-wire.ts`. */
  #origin = "";
  #originFrame = -1;
  #isFailed = false;
  /** Who waits until nobody counts on the disk, which has failed; undefined: it hasn't, or nobody does. */
  #unsafe: Map<JournalWaiter, number> | undefined;
  /** Who waits for checkpoints. */
  readonly #requests = new Set<JournalWaiter>();
  #isClosed = false;
  #saving: Promise<void> | undefined;
  #renewing: Promise<string | undefined> | undefined;
  #unsaved: Table | undefined;

  private constructor(
    options: PersistenceOptions,
    folder: DataFolder,
    attic: Attic,
    copies: ReadonlyMap<number, Replica>,
  ) {
    this.#options = options;
    this.#folder = folder;
    this.copies = copies;
    this.#attic = attic;
    this.#atticQueue = new AtticQueue({
      ...options,
      attic,
      isOn: () => this.isOn,
      moved: (partition) => folder.checkpoints.drop(partition),
      failed: (error) => folder.journal.fail(error),
    });
  }

  /** Throws ATTIC_FULL, and what {@link DataFolder.open} throws. */
  static async open(options: PersistenceOptions): Promise<Persistence> {
    const { disk, fsync, journalBytesMin, runtime, log, node, platform, partitions, stores } = options;
    const sizeBytesMax =
      options.atticBytesMax || Math.max(2 * stores.memory.limitBytes, defaultAtticBytesMin);
    const attic = new Attic({ ...options, sizeBytesMax, mayDiscard: options.atticFull === "discard" });
    await attic.open();
    const saved = new SavedPartitions(stores);
    let made: Persistence | undefined;
    let loading: Loading | undefined;
    let folder: DataFolder;
    try {
      folder = await DataFolder.open(
        {
          disk,
          runtime,
          log,
          fsync,
          owner: { node, platform, partitions },
          ...(journalBytesMin !== undefined && { journalBytesMin }),
          reading: (read) => {
            loading = new Loading({ runtime, log, read, entries: () => saved.entries });
            options.loading?.(() => loading?.progress);
          },
          preserve: (files, folderBytes) => attic.addJournal(files, folderBytes),
          stalled: () => made?.stalled(),
          content: (partition) => made?.content(partition),
          failed: (error) => {
            if (made !== undefined) made.#fail();
            options.failed(error);
          },
        },
        saved,
      );
      loading?.loaded(saved.copies.size);
    } catch (error) {
      attic.close();
      throw error;
    } finally {
      loading?.close();
      loading = undefined;
    }
    made = new Persistence(options, folder, attic, saved.copies);
    try {
      await made.#setDamagedAside(saved);
    } catch (error) {
      await made.close();
      throw error;
    }
    warnIfOverLimit(options);
    return made;
  }

  /** A damaged copy is never served: keys that were deleted after the damage would be back. */
  async #setDamagedAside(saved: SavedPartitions): Promise<void> {
    const damaged = [...saved.copies].filter(([partition]) => !this.#folder.partitions.get(partition));
    const salvaged = [...saved.salvaged].map(([partition, { copy }]) => [partition, copy] as const);
    try {
      await this.#attic.addDamaged([...new Map([...damaged, ...salvaged])], describeSalvage(saved.salvaged));
    } catch (error) {
      // Writes after a torn one were not known to be synced, and must not keep a node with a full disk from starting.
      if (damaged.length > 0 || !isFullError(error)) throw error;
      const entries = salvaged.reduce((sum, [, { store }]) => sum + store.size, 0);
      this.#options.log.error(
        { event: "entries-discarded", partitions: salvaged.length, entries },
        `the disk is full: discarded ${entries} entries that followed a torn write in the journal`,
      );
    }
    for (const [, copy] of salvaged) discard(copy);
    saved.salvaged.clear();
    for (const [partition] of damaged) {
      this.drop(partition);
      saved.drop(partition);
    }
    // Loading moves damaged checkpoints there too.
    this.#attic.measureSoon();
  }

  /** What the ring is told at the start. */
  async found(): Promise<RingDisk> {
    const saved = await readSavedState(this.#options.disk, this.#options);
    if (saved.table !== undefined) this.#savedLevel = featureLevelOf(saved.table);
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

  /** Saves it soon, but not before {@link commit}: of several in a row the last. */
  saveTable(table: Table): void {
    this.#unsaved = table;
    if (!this.#isCommitted) return;
    this.#saving ??= this.#save().finally(() => {
      this.#saving = undefined;
    });
  }

  /** This start has joined the cluster with that table. Old boot ids may go only once a saved table names the new one. */
  async commit(table: Table): Promise<void> {
    this.#unsaved = undefined;
    await this.#writeTable(table);
    await this.#folder.identity.joined(table.history?.id ?? "");
    this.#isCommitted = true;
    if (this.#unsaved !== undefined) this.saveTable(this.#unsaved);
  }

  serve(find: (partition: number) => Found | undefined): void {
    this.#find = find;
  }

  /** It takes writes: it isn't closed, and the disk works. */
  get isOn(): boolean {
    return !this.#isFailed && !this.#isClosed;
  }

  /** How long a write or sync of the journal has been in flight, in whole seconds. */
  get stalledMs(): number {
    return this.isOn ? this.#folder.stalledMs : 0;
  }

  /** Gives the disk up, as after an I/O error. */
  fail(error: unknown): void {
    this.#folder.journal.fail(error);
  }

  /** The disk has failed, and nobody counts on it any more: memory is all there is. */
  forsake(): void {
    const unsafe = this.#unsafe ?? [];
    this.#unsafe = undefined;
    for (const [waiter, number] of unsafe) waiter.confirmed(number);
  }

  /** Nothing may be added: the disk is full. */
  get isFull(): boolean {
    return this.isOn && this.#folder.isFull;
  }

  read(): DiskReading {
    return { ...this.#folder.read(), hasFailed: this.#isFailed, atticBytes: this.#attic.sizeBytes };
  }

  get fsync(): Fsync {
    return this.#options.fsync;
  }

  /** Each write has to wait until it is on the disk itself. */
  get isSlow(): boolean {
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
      encodeAbout({ data: owned.data, settled: owned.settled }, this.#featureLevel),
    );
    owned.follow(new DiskFollower(this, owned, owned.data.lsn));
  }

  write(place: WritePlace, write: OneWrite, waiter: JournalWaiter, number: number): boolean {
    if (!this.isOn) return this.#isSafe(waiter, number);
    const { journal } = this.#folder;
    const at = journal.room(writeSizeBytes(write));
    if (journal.frame !== this.#originFrame) this.#origin = "";
    const end = putWrite(journal.bytes, at, place, write, this.#origin);
    this.#originFrame = journal.frame;
    this.#origin = write.receipt?.origin ?? this.#origin;
    journal.touched(place.partition);
    return journal.filled(end, waiter, number);
  }

  flush(): boolean {
    // Asked after a failure, too: it may have been in this turn.
    return this.#isClosed || this.#folder.journal.flush();
  }

  isKept(): boolean {
    return (this.flush() && this.#unsafe === undefined) || mutants.answerUnsaved;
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

  note(partition: number, found: Found): void {
    if (!this.isOn || this.#featureLevel < recoveryLevel) return;
    this.#folder.journal.add(FrameKind.note, partition, encodeAbout(found, this.#featureLevel));
  }

  archive(partition: number, copy: Replica): void {
    this.#atticQueue.add(partition, copy);
  }

  /** The number of copies that are on their way to the attic. */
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
    const copy = this.#atticQueue.pending.get(partition)?.copy;
    const found = copy ? { data: copy, settled: copy.settled } : this.#find(partition);
    return found && { about: encodeAbout(found, this.#featureLevel), chunks: chunksOf(found.data) };
  }

  /** Everything that was written is on the disk itself when this resolves, unless it fails. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    // From this turn on partitions may go from memory, which says nothing about what the disk is to have.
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

  get #featureLevel(): number {
    return this.#options.featureLevel?.() ?? this.#savedLevel;
  }

  #writeTable(table: Table): Promise<void> {
    return this.#folder.saveTable(JSON.parse(Buffer.from(encodeTable(table)).toString("utf8")));
  }

  #fail(): void {
    this.#isFailed = true;
    this.#unsafe = new Map(this.#folder.journal.unsafe);
    for (const waiter of this.#requests) this.#unsafe.set(waiter, 0);
    this.#requests.clear();
  }

  /** Nothing is kept any more. False: the waiter is told once that does no harm. */
  #isSafe(waiter: JournalWaiter, number: number): boolean {
    this.#unsafe?.set(waiter, number);
    return this.#unsafe === undefined;
  }

  async #save(): Promise<void> {
    while (this.#unsaved !== undefined && this.isOn) {
      const table = this.#unsaved;
      this.#unsaved = undefined;
      try {
        await this.#writeTable(table);
      } catch (error) {
        if (!isFullError(error)) {
          this.#folder.journal.fail(error);
          return;
        }
        // It is only needed if all others are gone, and then an older one is better than none.
        this.#unsaved ??= table;
        await sleep(this.#options.runtime, saveAgainMs);
      }
    }
  }
}

/** Nothing is evicted here: only an owner may evict, as a write that all copies get. */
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

function* chunksOf({ store, receipts }: Partition): Generator<Chunk> {
  for (const bytes of receipts.encode()) yield { kind: "receipts", bytes };
  for (let cursor = 0; cursor < cursorEnd; ) {
    const { image, next } = store.image(cursor, chunkBytes);
    yield { kind: "image", bytes: image };
    cursor = next;
  }
}
