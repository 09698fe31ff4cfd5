/**
 * The copies that this node holds of other nodes' partitions: as a backup, or on the way to becoming one. It takes what the
 * partition's owner of the latest known epoch sends, in the order of the writes' numbers, and nothing else.
 */
import { crc32 } from "node:zlib";
import { messageOf } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import type { JournalWaiter } from "../../disk/journal.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import { recoveryLevel } from "../../ring/partition-map/position.ts";
import type { HashSeed } from "../../storage/hash.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { type Key, keyOf } from "../../storage/span.ts";
import { WarmUp } from "../../storage/warm-up.ts";
import type { Log } from "../../telemetry/log.ts";
import { clockOffsetMs } from "../keyspace/expiry.ts";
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
  decodeBorn,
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

/** Of the keys that a copy of before has changed without the others. */
const changedBytesMax = 8 * 1024 * 1024;
const changedAtOnce = 4_096;

/** Decides whether there is memory for a replica: see `cache/host/replica-room.ts`. */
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
  /** This node owns the partition, as far as it knows, or has left the ring. */
  refuses(partition: number): boolean;
  /** The epoch of the latest owner that this node's table knows. */
  since(partition: number): number;
  /** This node's incarnation. */
  self(): string;
  /** This node's wall clock. */
  wallMs(): number;
  /** By how much that incarnation's wall clock is ahead of this node's, as measured; undefined: not yet. */
  aheadMs(incarnation: string): number | undefined;
  /** A write that this node's router sent to the owner is on all copies that must have it; see `Write.completes`. */
  completed(sequence: number, answer: WriteAnswer): void;
  /** Keeps the copies on this node's disk; undefined: nobody does. */
  readonly saver?: Saver | undefined;
  /** Whether this node, as the owner since that epoch, may still make a backup of that session's copy, or can't tell as it has handed the partition over. */
  needs(partition: number, since: number, session: number): boolean;
  /** Of a partition that this node serves; else undefined. */
  ancestry(partition: number): Ancestry | undefined;
}

interface Completed {
  readonly sequence: number;
  readonly answer: WriteAnswer;
}

/** Of the writes in one message. */
const prefetchedMax = 512;

/** Waits until the disk has what a message has brought. */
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

  /** No more are added. */
  start(): void {
    this.#isStarted = true;
    this.#look();
  }

  confirmed(number: number): void {
    this.#saved = Math.max(this.#saved, number);
    if (this.#isStarted) this.#look();
  }

  #look(): void {
    if (this.#saved === this.#added) this.#done();
  }
}

export class Replicas {
  /** Of the prefetched keys. */
  readonly #hashes = new Int32Array(prefetchedMax);
  readonly #seeds: (HashSeed | undefined)[] = [];
  readonly #warmUp = new WarmUp(prefetchedMax);
  readonly #options: ReplicasOptions;
  readonly #copies = new Map<number, Replica>();
  /** By partition, the ancestry in the latest offer. The copy that follows it gets that. */
  readonly #offered = new Map<number, Ancestry>();

  constructor(options: ReplicasOptions) {
    this.#options = options;
  }

  get(partition: number): Replica | undefined {
    return this.#copies.get(partition);
  }

  /** Every change of the map goes through here, because a replica that is replaced must answer no more reads. */
  #set(partition: number, copy: Replica | undefined): void {
    this.#copies.get(partition)?.endReads();
    if (copy === undefined) this.#copies.delete(partition);
    else this.#copies.set(partition, copy);
  }

  /** One that the disk has already. */
  keep(partition: number, copy: Replica): void {
    discard(this.#copies.get(partition));
    this.#set(partition, copy);
  }

  /** By another one of the same data. */
  replace(partition: number, copy: Replica): void {
    this.#set(partition, copy);
  }

  delete(partition: number): void {
    this.#options.saver?.drop(partition);
    discard(this.#copies.get(partition));
    this.#set(partition, undefined);
  }

  /**
   * To be called before a copy on the disk is deleted or replaced. Moves it to the attic unless `successor` descends from it.
   * Returns undefined if the caller may proceed now, else a promise of that.
   */
  preserve(partition: number, successor?: Ancestry): Promise<void> | undefined {
    const { saver } = this.#options;
    if (saver === undefined || mutants.deleteUnsuperseded) return undefined;
    const copy = this.#copies.get(partition);
    // An empty copy counts if it has writes: they deleted keys that an older copy may still have.
    if (
      copy?.whole &&
      (copy.store.size > 0 || copy.lsn > 0) &&
      !(successor && supersedes(successor, positionOf(copy)))
    ) {
      this.#set(partition, undefined);
      saver.archive(partition, copy);
    }
    return saver.archiving(partition);
  }

  /** The disk keeps what it has. */
  close(): void {
    for (const copy of this.#copies.values()) {
      copy.endReads();
      discard(copy);
    }
    this.#copies.clear();
  }

  entries(): IterableIterator<[partition: number, copy: Replica]> {
    return this.#copies.entries();
  }

  /** Takes the whole copy out, to serve it; undefined if there is none. */
  take(partition: number): Replica | undefined {
    const copy = this.#copies.get(partition);
    if (copy?.whole === false) discard(copy);
    this.#set(partition, undefined);
    return copy?.whole === true ? copy : undefined;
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
      // Last: whoever is told so may do anything.
      for (const { sequence, answer } of completed) this.#options.completed(sequence, answer);
    });
    const taken = (copy: Replica, write: Write, answer: WriteAnswer): void => {
      if (saver !== undefined && copy.whole) saving.add(saver, write);
      const { completes, receipt } = write;
      if (completes && receipt?.origin === this.#options.self()) {
        completed.push({ sequence: receipt.sequence, answer });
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
    // What this copy has the disk may lack: its owner must not count on it.
    if (saver?.flush() === false) {
      readWrites(request.payload, ({ session }) => refusals.set(session, Refusal.void));
      completed.length = 0;
    }
    saving.start();
  }

  #prefetch(message: Buffer): void {
    let count = 0;
    readWrites(message, ({ partition, key }) => {
      const store = this.#copies.get(partition)?.store;
      if (count === prefetchedMax) return;
      if (store !== undefined) this.#warmUp.add(store.access, store.hash(key));
      this.#hashes[count] = key.hash;
      this.#seeds[count++] = key.seed;
    });
    this.#warmUp.run();
  }

  /** Returns why it was refused, or 0; `taken` is told if it is new. */
  #write(
    write: Write,
    from: string,
    taken: (copy: Replica, write: Write, answer: WriteAnswer) => void,
  ): number {
    const { partition, session, lsn } = write;
    const copy = this.#copies.get(partition);
    const isVoid = copy === undefined || copy.session !== session || copy.from !== from;
    if (isVoid || copy.since < this.#options.since(partition)) {
      if (!mutants.acceptOlderTerm) return Refusal.void;
      if (copy === undefined) return 0;
    }
    if (lsn <= copy.lsn) return 0;
    if (lsn !== copy.lsn + 1 && !mutants.acceptOlderTerm) return Refusal.gap;
    // A new owner writes only after it has brought this copy to its own state.
    this.#matched(partition, copy);
    const answer = applyWrite(copy, write, copy.whole);
    if (answer === undefined) {
      // What it does can't be guessed.
      const error = `a write to partition ${partition} comes from a newer release or changes a missing entry`;
      this.#options.log.error(
        { event: "transfer-invalid", from, error },
        "rejected a replicated write: this replica needs a new sync",
      );
      return Refusal.void;
    }
    taken(copy, write, answer);
    return 0;
  }

  #matched(partition: number, copy: Replica): void {
    if (copy.epoch === copy.since) return;
    copy.epoch = copy.since;
    this.#options.saver?.note(partition, { data: copy, settled: copy.settled });
  }

  #transfer(message: TransferMessage, from: string): Buffer | Promise<Buffer> {
    const { step, partition, since, session, body } = message;
    if (step === TransferStage.needed) return this.#options.needs(partition, since, session) ? yes : no;
    if (step === TransferStage.ancestry) {
      const ancestry = this.#options.ancestry(partition);
      return ancestry === undefined ? no : encodeAncestry(ancestry, recoveryLevel);
    }
    const copy = this.#copies.get(partition);
    const isOlder = since < Math.max(copy?.since ?? 0, this.#options.since(partition));
    if (step === TransferStage.resume)
      return this.#resume(message, from, isOlder && !mutants.acceptOlderTerm);
    if (isOlder || this.#options.refuses(partition)) return no;
    if (step === TransferStage.reserve)
      return this.#options.room?.admits(partition, decodeSize(body)) === false ? noRoom : yes;
    if (step === TransferStage.begin) return this.#beginAnew(message, from, copy);
    if (step === TransferStage.offer) return this.#offer(partition, decodeAncestry(body));
    if (step === TransferStage.beginAgain) return this.#beginAgain(message, from, copy);
    if (copy === undefined || copy.from !== from || copy.session !== session) return no;
    return this.#continue(message, copy);
  }

  /** The steps within the copy's session. */
  #continue({ step, partition, body }: TransferMessage, copy: Replica): Buffer {
    const { room } = this.#options;
    switch (step) {
      case TransferStage.records:
        if (copy.whole) return no;
        copy.checksum = crc32(body, copy.checksum);
        applyRecordsTo(copy, body);
        return yes;
      case TransferStage.image:
        if (copy.whole) return no;
        copy.checksum = crc32(body, copy.checksum);
        copy.store.apply(body);
        if (room?.mayContinue(partition) !== false) return yes;
        this.delete(partition);
        return noRoom;
      case TransferStage.final: {
        const { lsn, entries, checksum, settled, born } = decodeFinal(body);
        copy.settle(settled);
        copy.born = born;
        this.#setClock(copy);
        copy.whole = copy.lsn === lsn && copy.store.size === entries && copy.checksum === checksum;
        room?.completed(partition);
        if (copy.whole) this.#save(partition, copy);
        return copy.whole ? yes : no;
      }
      case TransferStage.matched:
        this.#matched(partition, copy);
        return yes;
      case TransferStage.saved:
        return copy.isSaved ? yes : no;
      case TransferStage.fix:
        copy.fixes.push(Buffer.from(body));
        return yes;
      case TransferStage.fixed:
        return this.#fixed(partition, copy, decodeFixed(body));
      default:
        return no;
    }
  }

  #beginAnew(message: TransferMessage, from: string, copy: Replica | undefined): Buffer {
    const { partition, session, body } = message;
    // Sessions of one owner count up: this one comes late, over a link that was lost, and is over.
    if (copy?.from === from && copy.session > session) return no;
    const { room, stores } = this.#options;
    const begin = decodeBegin(body);
    if (begin.entries > 0 && room?.admits(partition) === false) return noRoom;
    const { lineage = ancestryOfSeed(begin.seed).lineage } = begin;
    const offered = this.#offered.get(partition);
    const ancestry = offered?.lineage === lineage ? offered : { lineage, ancestors: [] };
    if (this.preserve(partition, ancestry) !== undefined) return no;
    const history = begin.lineage === undefined ? undefined : stores.history(begin.lsn, ancestry);
    this.delete(partition);
    const store = stores.create(begin.seed);
    store.reserve(begin.entries);
    this.#begin(message, from, begin, store, history);
    return yes;
  }

  /** The copy of before stays, and is brought up to date. */
  #beginAgain(message: TransferMessage, from: string, copy: Replica | undefined): Buffer {
    const begin = decodeBegin(message.body);
    if (copy?.isOfBefore !== true || copy.history === undefined) return no;
    const ancestry = this.#offered.get(message.partition);
    if (ancestry === undefined || ancestry.lineage !== begin.lineage) return no;
    // From now on it is of its owner's lineage: writes of its own that the owner lacked are undone.
    const { removals } = copy.history;
    const history = mutants.keepLineage ? copy.history : new History(ancestry, removals);
    this.#options.saver?.drop(message.partition);
    copy.receipts.clear();
    // Whoever asks this node for its copy of before from now on gets none.
    this.#begin(message, from, begin, copy.store, history);
    return yes;
  }

  #begin(
    { partition, since, session }: TransferMessage,
    from: string,
    { lsn, nowMs, clockOffsetMs: ownerOffsetMs }: Begin,
    store: PartitionStore,
    history: History | undefined,
  ): void {
    const { stores, wallMs } = this.#options;
    const receipts = new DedupRecords(stores.answers);
    // What they have ended here is ended there too, and gone or told again.
    store.invalidations.clear();
    const begun = new Replica({ store, receipts, history }, since, from, session);
    begun.lsn = lsn;
    begun.epoch = since;
    begun.clockOffsetMs = nowMs === undefined ? 0 : clockOffsetMs(nowMs, wallMs());
    begun.ownerOffsetMs = ownerOffsetMs;
    this.#set(partition, begun);
  }

  /** By now the owner's clock has been measured, without the time that a message takes. Entries end neither early nor late then, and don't come back. */
  #setClock(copy: Replica): void {
    const aheadMs = this.#options.aheadMs(copy.from);
    if (aheadMs === undefined || copy.ownerOffsetMs === undefined) return;
    copy.clockOffsetMs = Math.round(copy.ownerOffsetMs + aheadMs);
  }

  /** What this node has of the partition from before its start. */
  #offer(partition: number, ancestry: Ancestry): Buffer | Promise<Buffer> {
    this.#offered.set(partition, ancestry);
    const archived = this.preserve(partition, ancestry);
    if (archived !== undefined) return archived.then(() => Buffer.from([Position.none]));
    const copy = this.#copies.get(partition);
    if (copy?.isOfBefore !== true) return Buffer.from([Position.none]);
    const { history, settled } = copy;
    const common = history && commonWrite(ancestry, { lineage: history.lineage, settled });
    const keys = common === undefined ? undefined : changedAfter(copy, common);
    return keys === undefined ? Buffer.from([Position.forgotten]) : encodePosition(common!, keys);
  }

  /** All at once: a copy that is a part of the one state and a part of the other would be no state at all. */
  #fixed(partition: number, copy: Replica, { lsn, fixes }: Fixed): Buffer {
    // One that is missing, or of an attempt that was given up.
    if (copy.fixes.length !== fixes) return no;
    copy.endReads();
    // A write that the new owner hasn't seen is undone: nobody must be told that it was carried out.
    copy.receipts.clear();
    copy.store.invalidations.clear();
    for (const records of copy.fixes) {
      // What was fixed here may not be fixed elsewhere yet.
      applyRecordsTo(copy, records, (key) => copy.written(key, lsn, 0));
    }
    copy.fixes = [];
    copy.lsn = lsn;
    copy.epoch = copy.since;
    // The journal knows nothing of these changes.
    this.#options.saver?.drop(partition);
    this.#save(partition, copy);
    return yes;
  }

  /** From here on the disk gets every write to the copy. */
  #save(partition: number, copy: Replica): void {
    const { saver } = this.#options;
    copy.isSaved = saver === undefined;
    void saver?.request(partition).then((isSaved) => {
      copy.isSaved ||= isSaved;
    });
  }

  /** From here on the copy follows the new owner, and takes nothing from the one before. */
  #resume({ partition, since, session, body }: TransferMessage, from: string, isOlder: boolean): Buffer {
    if (isOlder) return Buffer.from([Position.stale]);
    if (this.#options.refuses(partition)) return Buffer.from([Position.later]);
    const copy = this.#copies.get(partition);
    if (copy?.whole !== true) return Buffer.from([Position.none]);
    if (copy.from === from && copy.session > session) return Buffer.from([Position.stale]);
    copy.endReads();
    copy.from = from;
    copy.born = decodeBorn(body);
    copy.since = since;
    copy.session = session;
    copy.fixes = [];
    return encodePosition(copy.lsn, copy.tail);
  }
}

/** The keys that writes after that one have changed; undefined: they are too many, or nobody knows them all any more. */
function changedAfter({ store, history }: Replica, lsn: number): Buffer[] | undefined {
  const keys = history?.removals.after(lsn);
  if (keys === undefined) return undefined;
  let sizeBytes = 0;
  for (let cursor = 0; cursor < cursorEnd && sizeBytes <= changedBytesMax; ) {
    cursor = store.changedAfter(lsn, cursor, changedAtOnce, (key) => {
      keys.push(Buffer.from(key));
      sizeBytes += key.length;
    });
  }
  return sizeBytes <= changedBytesMax ? keys : undefined;
}

function applyRecordsTo(copy: Replica, records: Buffer, touched: (key: Key) => void = () => {}): void {
  applyRecords(records, {
    set: (key, { value, expiresAtMs, version, flags }) => {
      copy.store.set(key, value, expiresAtMs, version, flags);
      touched(keyOf(key));
    },
    delete: (key) => {
      copy.store.delete(key, 0);
      copy.history?.removals.add(copy.lsn, key);
      touched(keyOf(key));
    },
    receipts: (encoded) => copy.receipts.add(encoded),
    invalidations: (encoded) => copy.store.invalidations.replace(encoded),
  });
}
