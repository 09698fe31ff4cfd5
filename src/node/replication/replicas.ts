/**
 * The receiving side of replication: this node's replicas of other nodes' partitions, both complete and
 * syncing. A replica accepts writes only from the owner with the latest known epoch, and only in LSN order.
 */
import { crc32 } from "node:zlib";
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { JournalWaiter } from "../../disk/journal.ts";
import { clockOffsetMs } from "../../engine/keyspace/expiry.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import type { HashSeed } from "../../storage/hash.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { type Key, keyOf } from "../../storage/span.ts";
import { WarmUp } from "../../storage/warm-up.ts";
import type { Log } from "../../telemetry/log.ts";
import { type Ancestry, ancestryOfSeed, commonWrite, supersedes } from "../partition/ancestry.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import { History } from "../partition/history.ts";
import { discard, positionOf } from "../partition/partition.ts";
import type { Stores } from "../partition/stores.ts";
import type { WriteAnswer } from "../protocol/wire.ts";
import { encodeRefusals, Refusal, readWrites, type Write } from "../protocol/write-wire.ts";
import { applyWrite } from "./apply.ts";
import { Replica } from "./replica.ts";
import type { Saver } from "./saver.ts";
import {
  applyRecords,
  type Begin,
  decodeAncestry,
  decodeBegin,
  decodeDataEpoch,
  decodeFinal,
  decodeFixed,
  decodeMessage,
  decodeSize,
  encodeAncestry,
  encodePosition,
  type Fixed,
  no,
  noRoom,
  Position,
  type ReplicaSize,
  type TransferMessage,
  TransferStage,
  yes,
} from "./transfer-wire.ts";

/** The size limit for the keys in which a retained replica has diverged. Beyond it, the replica gets a full sync. */
const changedBytesMax = 8 * 1024 * 1024;
const changedAtOnce = 4_096;

/** Decides whether there is memory for a replica: see `node/memory/replica-room.ts`. */
export interface SyncAdmission {
  /** Before a sync. `size` is undefined if the owner has sent none. */
  admits(partition: number, size?: ReplicaSize): boolean;
  /** After each part of a snapshot. */
  mayContinue(partition: number): boolean;
  completed(partition: number): void;
}

export interface ReplicasOptions {
  /** Absent: there always is room. */
  readonly room?: SyncAdmission;
  readonly log: Log;
  readonly stores: Stores;
  /** This node owns the partition, as far as it knows, or accepts no replicas. */
  refuses(partition: number): boolean;
  /** The partition's ownership epoch in this node's map. */
  ownershipEpoch(partition: number): number;
  /** This node's incarnation. */
  self(): string;
  readonly runtime: Pick<Runtime, "wallMs" | "after">;
  /** How far that incarnation's wall clock is ahead of this node's. Undefined until it has been measured. */
  aheadMs(incarnation: string): number | undefined;
  /** Called when a write that this node routed to the owner is committed: see `Write.completes`. */
  completed(sequence: number, answer: WriteAnswer): void;
  /** Persists the replicas. Undefined if this node has no disk. */
  readonly saver?: Saver | undefined;
  /**
   * Whether this node, as the owner of that epoch, may still add the session's replica to the map. Also true
   * if it can't know, because it has handed the partition over.
   */
  needs(partition: number, ownershipEpoch: number, session: number): boolean;
  /** Undefined unless this node serves the partition. */
  ancestry(partition: number): Ancestry | undefined;
}

interface Completed {
  readonly sequence: number;
  readonly answer: WriteAnswer;
}

/** The number of writes per message whose entries are prefetched. */
const prefetchedMax = 512;
const clockRetryMs = 50;

/** Waits until the disk has all writes of one message. */
class Saving implements JournalWaiter {
  readonly #done: () => void;
  #added = 0;
  #saved = 0;
  #isStarted = false;

  constructor(done: () => void) {
    this.#done = done;
  }

  add(saver: Saver, write: Write): void {
    if (saver.write(write, write, this, ++this.#added)) this.#saved = this.#added;
  }

  /** Called after the last {@link add}. */
  start(): void {
    this.#isStarted = true;
    this.#check();
  }

  confirmed(number: number): void {
    this.#saved = Math.max(this.#saved, number);
    if (this.#isStarted) this.#check();
  }

  #check(): void {
    if (this.#saved === this.#added) this.#done();
  }
}

export class Replicas {
  /** The hashes of the prefetched keys. */
  readonly #hashes = new Int32Array(prefetchedMax);
  readonly #seeds: (HashSeed | undefined)[] = [];
  readonly #warmUp = new WarmUp(prefetchedMax);
  readonly #options: ReplicasOptions;
  readonly #replicas = new Map<number, Replica>();
  /** By partition, the ancestry in the latest offer. The replica that the following sync creates inherits it. */
  readonly #offered = new Map<number, Ancestry>();

  constructor(options: ReplicasOptions) {
    this.#options = options;
  }

  get(partition: number): Replica | undefined {
    return this.#replicas.get(partition);
  }

  /** Every change to `#replicas` goes through here, because a replica that is replaced must answer no more reads. */
  #set(partition: number, replica: Replica | undefined): void {
    this.#replicas.get(partition)?.endReads();
    if (replica === undefined) this.#replicas.delete(partition);
    else this.#replicas.set(partition, replica);
  }

  /** Adds a replica that is already on the disk, and frees the previous one. */
  keep(partition: number, replica: Replica): void {
    discard(this.#replicas.get(partition));
    this.#set(partition, replica);
  }

  /** Replaces a replica with another that shares its data, so nothing is freed. */
  replace(partition: number, replica: Replica): void {
    this.#set(partition, replica);
  }

  delete(partition: number): void {
    this.#options.saver?.drop(partition);
    discard(this.#replicas.get(partition));
    this.#set(partition, undefined);
  }

  /**
   * Must be called before a persisted replica is deleted or replaced. Moves it to the attic unless
   * `successor` descends from it. Returns undefined if the caller may proceed now, and otherwise a promise
   * that resolves when it may.
   */
  preserve(partition: number, successor?: Ancestry): Promise<void> | undefined {
    const { saver } = this.#options;
    if (saver === undefined) return undefined;
    const replica = this.#replicas.get(partition);
    // An empty replica counts if it has had writes: they deleted keys that an older replica may still have.
    if (
      replica?.isComplete &&
      (replica.store.size > 0 || replica.lsn > 0) &&
      !(successor && supersedes(successor, positionOf(replica)))
    ) {
      this.#set(partition, undefined);
      saver.archive(partition, replica);
    }
    return saver.archiving(partition);
  }

  /** Frees all replicas in memory. They stay on the disk. */
  close(): void {
    for (const replica of this.#replicas.values()) {
      replica.endReads();
      discard(replica);
    }
    this.#replicas.clear();
  }

  entries(): IterableIterator<[partition: number, copy: Replica]> {
    return this.#replicas.entries();
  }

  /** Removes the replica so that this node can serve it as the owner. Undefined if there is no complete replica. */
  take(partition: number): Replica | undefined {
    const replica = this.#replicas.get(partition);
    if (replica?.isComplete === false) discard(replica);
    this.#set(partition, undefined);
    if (replica !== undefined) this.#setClock(partition, replica);
    return replica?.isComplete === true ? replica : undefined;
  }

  serveTransfer(request: IncomingRequest): void {
    let answer: Buffer | Promise<Buffer> = no;
    try {
      answer = this.#transfer(decodeMessage(request.payload), request.from.incarnation);
    } catch (error) {
      this.#options.log.error(
        { event: "transfer-invalid", from: request.from.id, error: messageOf(error) },
        "rejected a replication message",
      );
    }
    if (answer instanceof Promise) void answer.then((bytes) => request.reply(bytes));
    else request.reply(answer);
  }

  serveWrites(request: IncomingRequest): void {
    const refusals = new Map<number, number>();
    const from = request.from.incarnation;
    const completed: Completed[] = [];
    const { saver } = this.#options;
    const saving = new Saving(() => {
      request.reply(encodeRefusals(refusals));
      // Complete these last, because their callbacks may run arbitrary code.
      for (const { sequence, answer } of completed) this.#options.completed(sequence, answer);
    });
    const taken = (replica: Replica, write: Write, answer: WriteAnswer): void => {
      if (saver !== undefined && replica.isComplete) saving.add(saver, write);
      const { completes, dedupRecord } = write;
      if (completes && dedupRecord?.origin === this.#options.self()) {
        completed.push({ sequence: dedupRecord.sequence, answer });
      }
    };
    this.#prefetch(request.payload);
    let index = 0;
    readWrites(request.payload, (write) => {
      if (index < prefetchedMax) {
        write.key.hash = this.#hashes[index]!;
        write.key.seed = this.#seeds[index++];
      }
      const refusal = this.#write(write, from, taken);
      if (refusal !== 0) refusals.set(write.session, refusal);
    });
    // The disk may lack these writes, so the owner must not rely on this replica.
    if (saver?.flush() === false) {
      readWrites(request.payload, ({ session }) => refusals.set(session, Refusal.void));
      completed.length = 0;
    }
    saving.start();
  }

  #prefetch(message: Buffer): void {
    let count = 0;
    readWrites(message, ({ partition, key }) => {
      const store = this.#replicas.get(partition)?.store;
      if (count === prefetchedMax) return;
      if (store !== undefined) this.#warmUp.add(store.access, store.hash(key));
      this.#hashes[count] = key.hash;
      this.#seeds[count++] = key.seed;
    });
    this.#warmUp.run();
  }

  /** Returns a refusal code, or 0. Calls `taken` unless the write is refused or a duplicate. */
  #write(
    write: Write,
    from: string,
    taken: (replica: Replica, write: Write, answer: WriteAnswer) => void,
  ): number {
    const { partition, session, lsn } = write;
    const replica = this.#replicas.get(partition);
    const isVoid = replica === undefined || replica.session !== session || replica.from !== from;
    if (isVoid || replica.ownershipEpoch < this.#options.ownershipEpoch(partition)) return Refusal.void;
    if (lsn <= replica.lsn) return 0;
    if (lsn !== replica.lsn + 1) return Refusal.gap;
    // A new owner writes only after it has repaired this replica.
    this.#matched(partition, replica);
    const answer = applyWrite(replica, write, replica.isComplete);
    if (answer === undefined) {
      // The write's effect can't be guessed, so the replica must be synced again.
      const error = `a write to partition ${partition} comes from a newer release or changes a missing entry`;
      this.#options.log.error(
        { event: "transfer-invalid", from, error },
        "rejected a replicated write: this replica needs a new sync",
      );
      return Refusal.void;
    }
    taken(replica, write, answer);
    return 0;
  }

  #matched(partition: number, replica: Replica): void {
    if (replica.epoch === replica.ownershipEpoch) return;
    replica.epoch = replica.ownershipEpoch;
    this.#options.saver?.note(partition, { data: replica, committedLsn: replica.committedLsn });
  }

  #transfer(message: TransferMessage, from: string): Buffer | Promise<Buffer> {
    const { step, partition, ownershipEpoch, session, body } = message;
    if (step === TransferStage.needed)
      return this.#options.needs(partition, ownershipEpoch, session) ? yes : no;
    if (step === TransferStage.ancestry) {
      const ancestry = this.#options.ancestry(partition);
      return ancestry === undefined ? no : encodeAncestry(ancestry);
    }
    const replica = this.#replicas.get(partition);
    const isOlder =
      ownershipEpoch < Math.max(replica?.ownershipEpoch ?? 0, this.#options.ownershipEpoch(partition));
    if (step === TransferStage.resume) return this.#resume(message, from, isOlder);
    if (isOlder || this.#options.refuses(partition)) return no;
    if (step === TransferStage.reserve)
      return this.#options.room?.admits(partition, decodeSize(body)) === false ? noRoom : yes;
    if (step === TransferStage.begin) return this.#beginFullSync(message, from, replica);
    if (step === TransferStage.offer) return this.#offer(partition, decodeAncestry(body));
    if (step === TransferStage.beginDelta) return this.#beginDeltaSync(message, from, replica);
    if (replica === undefined || replica.from !== from || replica.session !== session) return no;
    return this.#continue(message, replica);
  }

  /** Handles the steps of the replica's current session. */
  #continue({ step, partition, body }: TransferMessage, replica: Replica): Buffer {
    const { room } = this.#options;
    switch (step) {
      case TransferStage.records:
        if (replica.isComplete) return no;
        replica.checksum = crc32(body, replica.checksum);
        applyRecordsTo(replica, body);
        return yes;
      case TransferStage.image:
        if (replica.isComplete) return no;
        replica.checksum = crc32(body, replica.checksum);
        replica.store.apply(body);
        if (room?.mayContinue(partition) !== false) return yes;
        this.delete(partition);
        return noRoom;
      case TransferStage.final: {
        const { lsn, entries, checksum, committedLsn, dataEpoch } = decodeFinal(body);
        replica.commit(committedLsn);
        replica.dataEpoch = dataEpoch;
        this.#setClock(partition, replica);
        replica.isComplete =
          replica.lsn === lsn && replica.store.size === entries && replica.checksum === checksum;
        room?.completed(partition);
        if (replica.isComplete) this.#save(partition, replica);
        return replica.isComplete ? yes : no;
      }
      case TransferStage.matched:
        this.#matched(partition, replica);
        return yes;
      case TransferStage.saved:
        return replica.isSaved ? yes : no;
      case TransferStage.fix:
        replica.fixes.push(Buffer.from(body));
        return yes;
      case TransferStage.fixed:
        return this.#fixed(partition, replica, decodeFixed(body));
      default:
        return no;
    }
  }

  #beginFullSync(message: TransferMessage, from: string, replica: Replica | undefined): Buffer {
    const { partition, session, body } = message;
    // An owner's session numbers increase, so this is a late message from an ended session on a broken link.
    if (replica?.from === from && replica.session > session) return no;
    const { room, stores } = this.#options;
    const begin = decodeBegin(body);
    if (begin.entries > 0 && room?.admits(partition) === false) return noRoom;
    const { replicationId = ancestryOfSeed(begin.seed).replicationId } = begin;
    const offered = this.#offered.get(partition);
    const ancestry = offered?.replicationId === replicationId ? offered : { replicationId, ancestors: [] };
    if (this.preserve(partition, ancestry) !== undefined) return no;
    const history = begin.replicationId === undefined ? undefined : stores.history(begin.lsn, ancestry);
    this.delete(partition);
    const store = stores.create(begin.seed);
    store.reserve(begin.entries);
    this.#begin(message, from, begin, store, history);
    return yes;
  }

  /** Starts a delta sync, which updates the retained replica in place. */
  #beginDeltaSync(message: TransferMessage, from: string, replica: Replica | undefined): Buffer {
    const begin = decodeBegin(message.body);
    if (replica?.isRetained !== true || replica.history === undefined) return no;
    const ancestry = this.#offered.get(message.partition);
    if (ancestry === undefined || ancestry.replicationId !== begin.replicationId) return no;
    // The replica adopts its owner's replication ID. The sync undoes any local writes that the owner lacks.
    const { removals } = replica.history;
    const history = new History(ancestry, removals);
    this.#options.saver?.drop(message.partition);
    replica.dedupRecords.clear();
    // From here on, this node no longer offers the retained replica.
    this.#begin(message, from, begin, replica.store, history);
    return yes;
  }

  #begin(
    { partition, ownershipEpoch, session }: TransferMessage,
    from: string,
    { lsn, nowMs, clockOffsetMs: ownerOffsetMs, latestWriteUs = 0 }: Begin,
    store: PartitionStore,
    history: History | undefined,
  ): void {
    const { stores, runtime } = this.#options;
    stores.memory.writeClock.observe(latestWriteUs);
    const dedupRecords = new DedupRecords(stores.answers);
    // The owner has the same invalidations. It has either removed their entries already, or sends them again.
    store.invalidations.clear();
    const begun = new Replica({ store, dedupRecords, history }, ownershipEpoch, from, session);
    begun.lsn = lsn;
    begun.epoch = ownershipEpoch;
    begun.clockOffsetMs = clockOffsetMs(nowMs, runtime.wallMs());
    begun.ownerOffsetMs = ownerOffsetMs;
    this.#set(partition, begun);
  }

  /**
   * Refines the clock offset with the measured difference to the owner's clock, which excludes network delay.
   * Entries then expire neither early nor late, and don't reappear. A short sync can end before the first measurement.
   */
  #setClock(partition: number, replica: Replica): void {
    if (replica.ownerOffsetMs === undefined) return;
    const aheadMs = this.#options.aheadMs(replica.from);
    if (aheadMs !== undefined) {
      replica.clockOffsetMs = Math.round(replica.ownerOffsetMs + aheadMs);
      replica.ownerOffsetMs = undefined;
    } else if (this.get(partition) === replica) {
      this.#options.runtime.after(clockRetryMs, () => this.#setClock(partition, replica));
    }
  }

  /** Answers an offer with the position of this node's retained replica, if it has one. */
  #offer(partition: number, ancestry: Ancestry): Buffer | Promise<Buffer> {
    this.#offered.set(partition, ancestry);
    const archived = this.preserve(partition, ancestry);
    if (archived !== undefined) return archived.then(() => Buffer.from([Position.none]));
    const replica = this.#replicas.get(partition);
    if (replica?.isRetained !== true) return Buffer.from([Position.none]);
    const { history, committedLsn } = replica;
    const common = history && commonWrite(ancestry, { replicationId: history.replicationId, committedLsn });
    const keys = common === undefined ? undefined : changedAfter(replica, common);
    return keys === undefined ? Buffer.from([Position.forgotten]) : encodePosition(common!, keys);
  }

  /** Applies all repairs in one tick. A partly repaired replica would be in a state that the partition never had. */
  #fixed(partition: number, replica: Replica, { lsn, fixes }: Fixed): Buffer {
    // A repair message is missing, or is left over from an abandoned attempt.
    if (replica.fixes.length !== fixes) return no;
    replica.endReads();
    // Writes that the new owner lacks are undone, so their deduplication records must not report them as
    // executed.
    replica.dedupRecords.clear();
    replica.store.invalidations.clear();
    for (const records of replica.fixes) {
      // Keep these keys in the tail, because other replicas may not be repaired yet.
      applyRecordsTo(replica, records, (key) => replica.written(key, lsn, 0));
    }
    replica.fixes = [];
    replica.lsn = lsn;
    replica.epoch = replica.ownershipEpoch;
    // The repairs bypass the journal, so the replica must be saved again.
    this.#options.saver?.drop(partition);
    this.#save(partition, replica);
    return yes;
  }

  /** Requests a checkpoint. From now on, every write to the replica is journaled. */
  #save(partition: number, replica: Replica): void {
    const { saver } = this.#options;
    replica.isSaved = saver === undefined;
    void saver?.request(partition).then((isSaved) => {
      replica.isSaved ||= isSaved;
    });
  }

  /** Switches the replica to the new owner. It accepts nothing more from the previous one. */
  #resume(
    { partition, ownershipEpoch, session, body }: TransferMessage,
    from: string,
    isOlder: boolean,
  ): Buffer {
    if (isOlder) return Buffer.from([Position.stale]);
    if (this.#options.refuses(partition)) return Buffer.from([Position.later]);
    const replica = this.#replicas.get(partition);
    if (replica?.isComplete !== true) return Buffer.from([Position.none]);
    if (replica.from === from && replica.session > session) return Buffer.from([Position.stale]);
    const dataEpoch = decodeDataEpoch(body);
    // Otherwise its reads go on: the new owner commits no write without it either.
    if (dataEpoch !== replica.dataEpoch) replica.endReads();
    if (replica.from !== from) replica.ownerOffsetMs = undefined;
    replica.from = from;
    replica.dataEpoch = dataEpoch;
    replica.ownershipEpoch = ownershipEpoch;
    replica.session = session;
    replica.fixes = [];
    return encodePosition(replica.lsn, replica.tail);
  }
}

/**
 * The keys changed by writes after `lsn`. Undefined if there are too many, or the removal log doesn't reach
 * back that far.
 */
function changedAfter({ store, history }: Replica, lsn: number): Buffer[] | undefined {
  const keys = history?.removals.after(lsn);
  if (keys === undefined) return undefined;
  let sizeBytes = 0;
  for (let cursor = 0; cursor < cursorEnd && sizeBytes <= changedBytesMax;) {
    cursor = store.changedAfter(lsn, cursor, changedAtOnce, (key) => {
      keys.push(Buffer.from(key));
      sizeBytes += key.length;
    });
  }
  return sizeBytes <= changedBytesMax ? keys : undefined;
}

function applyRecordsTo(replica: Replica, records: Buffer, touched: (key: Key) => void = () => {}): void {
  applyRecords(records, {
    set: (key, { value, expiresAtMs, version, flags }) => {
      replica.store.set(key, value, expiresAtMs, version, flags);
      touched(keyOf(key));
    },
    delete: (key) => {
      replica.store.delete(key, 0);
      replica.history?.removals.add(replica.lsn, key);
      touched(keyOf(key));
    },
    dedupRecords: (encoded) => replica.dedupRecords.add(encoded),
    invalidations: (encoded) => replica.store.invalidations.replace(encoded),
  });
}
