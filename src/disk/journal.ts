/**
 * The journal: every write of the partitions that this disk follows, of all of them in one file after the other.
 *
 * Whoever writes puts the bytes into the frame that is being filled, and is told at once or later when they are as safe as the policy promises:
 * - `always`: on the disk itself. One write is under way; what comes meanwhile goes with the next.
 * - `everysec`: with the kernel, so that the death of the process takes nothing back; on the disk itself within about a second. When the disk
 *   hasn't ended a sync for two seconds, writes wait for it.
 * - `never`: with the kernel.
 */
import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import { bodyBytesMax, FrameKind, FrameSlab, frameBytesMax, frameBytesOf } from "./frames.ts";
import type { JournalFiles } from "./journal-files.ts";
import type { JournalEnd } from "./journal-reader.ts";
import { type Fsync, JournalSync } from "./journal-sync.ts";
import { JournalWriter } from "./journal-writer.ts";
import type { Reserve } from "./reserve.ts";

/** Whoever waits for writes of a partition, or for those of several. */
export interface JournalWaiter {
  /** Every write up to that one is safe. */
  confirmed(lsn: number): void;
}

export interface JournalOptions {
  readonly files: JournalFiles;
  readonly reserve: Reserve;
  readonly runtime: Runtime;
  readonly fsync: Fsync;
  /** See `frames.ts`. */
  readonly mark: number;
  /** What is there already. */
  readonly journalEnd: JournalEnd;
  /** By partition, the position of the last frame that has something of it. */
  readonly lastFrames: Float64Array;
  /** It can't be written any more: nothing is confirmed from now on. */
  failed(error: unknown): void;
}

/** Frames that wait to be written, or writes that are too long for one. */
interface Batch {
  readonly content: FrameSlab | Buffer;
  readonly waiters: Map<JournalWaiter, number>;
}

export class Journal {
  /** Where {@link room} is. */
  bytes: Buffer;
  /** The position at which the frame begins that is being filled. */
  frame: number;
  readonly #options: JournalOptions;
  readonly #writer: JournalWriter;
  readonly #sync: JournalSync;
  #slab = new FrameSlab();
  #spare: FrameSlab | undefined;
  /** The position at which the slab will begin. */
  #position: number;
  /** Of the slab. */
  #waiters = new Map<JournalWaiter, number>();
  /** The slab has writes that nobody waits for: it must be written before this turn's answers leave. */
  #isPromised = false;
  /** It couldn't be. */
  #isBroken = false;
  /** Room for one write that is too long for a slab. */
  #large: Buffer | undefined;
  #queue: Batch[] = [];
  /** The one that is being written. */
  #batch: Batch | undefined;
  /** After a failure: who waits for writes that the disk may lack, and up to which. */
  readonly unsafe = new Map<JournalWaiter, number>();
  #isScheduled = false;
  #failure: unknown;

  constructor(options: JournalOptions) {
    const { end, next } = options.journalEnd;
    const { files, fsync, runtime } = options;
    this.#options = options;
    this.#writer = new JournalWriter(options, { position: next, checksum: end.checksum });
    const failed = (error: unknown): void => this.fail(error);
    this.#sync = new JournalSync({ files, fsync, runtime, ended: () => this.flush(), failed });
    this.#position = next;
    this.bytes = this.#slab.bytes;
    this.frame = next;
    this.#slab.end = this.bytes.writeDoubleBE(end.position, this.#open(FrameKind.opened, 8));
    this.#flushLater();
  }

  /** Bytes that the kernel hasn't got yet. */
  get waitingBytes(): number {
    return this.#position + this.#slab.end - this.#options.files.written;
  }

  /**
   * Room for writes in {@link bytes}, which may be another buffer afterwards: returns where it begins. To be filled at once, and followed by a
   * call of {@link filled}.
   */
  room(sizeBytes: number): number {
    const slab = this.#slab;
    if (slab.kind === FrameKind.writes && slab.end + sizeBytes <= frameBytesMax) return slab.end;
    if (sizeBytes <= bodyBytesMax) return this.#open(FrameKind.writes, sizeBytes);
    this.#turnOver();
    this.#large = Buffer.allocUnsafeSlow(sizeBytes);
    this.bytes = this.#large;
    this.frame = this.#position;
    return 0;
  }

  /** What is put into the room is of that partition, among others. */
  touched(partition: number): void {
    this.#options.lastFrames[partition] = this.frame;
  }

  /**
   * The room was filled up to `end`. True: it is safe once {@link flush} was called, which must happen before an answer leaves that rests on it.
   * False: `waiter` is told when it is.
   */
  filled(end: number, waiter: JournalWaiter, lsn: number): boolean {
    this.#flushLater();
    if (this.#large !== undefined) {
      this.#enqueueLarge(this.#large.subarray(0, end), waiter, lsn);
      return false;
    }
    this.#slab.end = end;
    if (this.#isPrompt()) {
      this.#isPromised = true;
      return true;
    }
    this.#waiters.set(waiter, lsn);
    return false;
  }

  /** Adds a frame of its own about that partition; returns the position at which it begins. */
  add(kind: number, partition: number, body: Uint8Array): number {
    const at = this.#open(kind, 2 + body.length);
    this.bytes.set(body, this.bytes.writeUInt16BE(partition, at));
    this.#slab.end = at + 2 + body.length;
    this.#slab.close();
    this.touched(partition);
    this.#flushLater();
    return this.frame;
  }

  /** Ends the frame that is being filled; returns the position at which the next one will begin. */
  boundary(): number {
    this.#slab.close();
    return this.#position + this.#slab.end;
  }

  /**
   * Hands over to the kernel, before it returns, what {@link filled} has said to be safe; begins to write the rest. False: the disk didn't take it, so
   * no answer may leave that rests on it.
   */
  flush(): boolean {
    if (this.#isPromised || this.#isPrompt()) this.#writeNow();
    else if (this.#slab.end > 0 || this.#queue.length > 0) void this.#write();
    return !this.#isBroken;
  }

  /** The disk hasn't taken what {@link filled} has called safe: in this turn, no answer leaves. */
  #break(): void {
    if (!this.#isPromised) return;
    this.#isBroken = true;
    this.#options.runtime.soon(() => {
      this.#isBroken = false;
    });
  }

  /** Resolves when everything added so far is on the disk itself. Rejects if the journal fails. */
  sync(): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    const synced = this.#sync.until(this.boundary());
    this.flush();
    return synced;
  }

  /** Nothing is written or confirmed from now on. */
  fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = error;
    this.#writer.isClosed = true;
    this.#sync.close(error);
    this.#break();
    this.#forget();
    this.#options.failed(error);
  }

  /** Rejects if not everything is on the disk itself. */
  async close(): Promise<void> {
    try {
      await this.sync();
      this.#open(FrameKind.closed, 0);
      await this.sync();
    } finally {
      this.#failure ??= new RingcacheError("CLOSED", "the journal was closed");
      this.#sync.close(this.#failure);
      await this.#options.files.close();
    }
  }

  /** What is written now is with the kernel before this turn's answers leave. */
  #isPrompt(): boolean {
    return (
      this.#failure === undefined &&
      this.#options.fsync !== "always" &&
      this.#batch === undefined &&
      !this.#sync.isLate &&
      this.#queue.length === 0 &&
      this.#options.reserve.isThere
    );
  }

  #flushLater(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#options.runtime.soon(this.#flushSoon);
  }

  readonly #flushSoon = (): void => {
    this.#isScheduled = false;
    this.flush();
  };

  #open(kind: number, sizeBytes: number): number {
    if (!this.#slab.hasRoom(sizeBytes)) this.#turnOver();
    this.#slab.open(kind);
    this.frame = this.#position + this.#slab.from;
    return this.#slab.end;
  }

  /** The slab is empty afterwards. */
  #turnOver(): void {
    if (this.#slab.end === 0) return;
    if (this.#isPromised || this.#isPrompt()) this.#writeNow();
    else this.#enqueueSlab();
  }

  #enqueueSlab(): void {
    this.#position = this.boundary();
    this.#queue.push({ content: this.#slab, waiters: this.#waiters });
    this.#slab = this.#spare ?? new FrameSlab();
    this.#spare = undefined;
    this.#waiters = new Map();
    this.#isPromised = false;
    this.bytes = this.#slab.bytes;
  }

  #enqueueLarge(writes: Buffer, waiter: JournalWaiter, lsn: number): void {
    const restBytes = writes.length % bodyBytesMax;
    const whole = (writes.length - restBytes) / bodyBytesMax;
    this.#position += whole * frameBytesMax + (restBytes === 0 ? 0 : frameBytesOf(restBytes));
    this.#queue.push({ content: writes, waiters: new Map([[waiter, lsn]]) });
    this.#large = undefined;
    this.bytes = this.#slab.bytes;
  }

  #writeNow(): void {
    const slab = this.#slab;
    if (slab.end === 0) return;
    try {
      if (!this.#writer.writeNow(slab)) {
        // The reserve was no help: it is written as soon as there is room.
        this.#break();
        this.#enqueueSlab();
        return;
      }
    } catch (error) {
      this.fail(error);
      return;
    }
    this.#position += slab.end;
    slab.clear();
    this.#isPromised = false;
    const waiters = this.#waiters;
    if (waiters.size > 0) this.#waiters = new Map();
    this.#written(waiters);
  }

  /** Writes what waits, in order, and what comes meanwhile. */
  async #write(): Promise<void> {
    if (this.#failure !== undefined) this.#forget();
    if (this.#batch !== undefined) return;
    try {
      // While a sync hangs, a write could hang too.
      while (!this.#sync.isLate) {
        if (this.#queue.length === 0 && this.#slab.end > 0) this.#enqueueSlab();
        const batch = this.#queue.shift();
        if (batch === undefined) break;
        this.#batch = batch;
        await this.#writer.write(batch.content);
        if (batch.content instanceof FrameSlab) this.#spare = batch.content;
        this.#written(batch.waiters);
      }
    } catch (error) {
      this.fail(error);
    }
    this.#batch = undefined;
  }

  /** What those wait for is with the kernel, or, with `always`, on the disk itself. */
  #written(waiters: ReadonlyMap<JournalWaiter, number>): void {
    if (this.#failure !== undefined) return;
    this.#sync.written();
    for (const [waiter, lsn] of waiters) waiter.confirmed(lsn);
  }

  #forget(): void {
    const batches = this.#batch === undefined ? this.#queue : [this.#batch, ...this.#queue];
    for (const waiters of [...batches.map((batch) => batch.waiters), this.#waiters]) {
      for (const [waiter, lsn] of waiters) this.unsafe.set(waiter, lsn);
    }
    this.#queue = [];
    this.#slab.clear();
    this.#waiters.clear();
    this.#isPromised = false;
  }
}
