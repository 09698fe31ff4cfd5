/**
 * The journal: one append-only log of the writes of all partitions on this disk, stored in a sequence of
 * files.
 *
 * Callers encode writes directly into the open frame, and learn immediately or by callback when they are
 * safe. What "safe" means depends on the fsync policy:
 * - `always`: on stable storage. One disk write is in flight at a time, and writes that arrive meanwhile are
 *   grouped into the next.
 * - `everysec`: passed to the kernel, so they survive a process crash, and on stable storage within about a
 *   second. If syncing falls two seconds behind, new writes wait for it.
 * - `never`: passed to the kernel.
 */

import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import { transitBuffer } from "../base/transit-buffer.ts";
import type { Fsync } from "../config/config.ts";
import { bodyBytesMax, FrameKind, FrameSlab, frameBytesMax, frameBytesOf } from "./frames.ts";
import type { JournalFiles } from "./journal-files.ts";
import type { JournalEnd } from "./journal-reader.ts";
import { JournalSync } from "./journal-sync.ts";
import { JournalWriter } from "./journal-writer.ts";
import type { Reserve } from "./reserve.ts";

/** Waits for the writes of one or more partitions to become safe. */
export interface JournalWaiter {
  /** Called when every write up to `lsn` is safe. */
  confirmed(lsn: number): void;
}

export interface JournalOptions {
  readonly files: JournalFiles;
  readonly reserve: Reserve;
  readonly runtime: Runtime;
  readonly fsync: Fsync;
  /** See `frames.ts`. */
  readonly mark: number;
  /** The end of the existing journal. */
  readonly journalEnd: JournalEnd;
  /** By partition: the position of the last frame that mentions it. */
  readonly lastFrames: Float64Array;
  /** Called when the journal can no longer be written. Nothing is confirmed afterwards. */
  failed(error: unknown): void;
}

/** A queued disk write: a slab of frames, or writes that are too long for one frame. */
interface Batch {
  readonly content: FrameSlab | Buffer;
  readonly waiters: Map<JournalWaiter, number>;
}

export class Journal {
  /** The buffer in which {@link room} reserves space. */
  bytes: Buffer;
  /** The journal position of the open frame. */
  frame: number;
  readonly #options: JournalOptions;
  readonly #writer: JournalWriter;
  readonly #sync: JournalSync;
  #slab = new FrameSlab();
  #spare: FrameSlab | undefined;
  /** The position at which the slab will begin. */
  #position: number;
  /** The waiters for writes in the current slab. */
  #waiters = new Map<JournalWaiter, number>();
  /**
   * The slab holds writes that were reported safe without a waiter, so it must be written before this tick's
   * replies are sent.
   */
  #isPromised = false;
  /** Such a slab couldn't be written in this tick. */
  #isBroken = false;
  /** Room for one write that is too long for a slab. */
  #large: Buffer | undefined;
  #queue: Batch[] = [];
  /** The batch being written. */
  #batch: Batch | undefined;
  /** After a failure: the waiters whose writes may be missing on disk, each with its highest LSN. */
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

  /** Bytes not yet passed to the kernel. */
  get waitingBytes(): number {
    return this.#position + this.#slab.end - this.#options.files.written;
  }

  /**
   * Reserves space for writes and returns its offset in {@link bytes}, which this call may replace. Write the
   * data immediately, then call {@link filled}.
   */
  room(sizeBytes: number): number {
    const slab = this.#slab;
    if (slab.kind === FrameKind.writes && slab.end + sizeBytes <= frameBytesMax) return slab.end;
    if (sizeBytes <= bodyBytesMax) return this.#open(FrameKind.writes, sizeBytes);
    this.#rotate();
    this.#large = transitBuffer(sizeBytes);
    this.bytes = this.#large;
    this.frame = this.#position;
    return 0;
  }

  /** Records that the reserved space includes a write of this partition. */
  touched(partition: number): void {
    this.#options.lastFrames[partition] = this.frame;
  }

  /**
   * Completes a reservation, which was written up to `end`. If it returns true, the write is safe after
   * {@link flush}, which must be called before any reply that depends on it is sent. If false, `waiter` is
   * notified once it is safe.
   */
  filled(end: number, waiter: JournalWaiter, lsn: number): boolean {
    this.#flushLater();
    if (this.#large !== undefined) {
      this.#enqueueLarge(this.#large.subarray(0, end), waiter, lsn);
      return false;
    }
    this.#slab.end = end;
    if (this.#canWriteNow()) {
      this.#isPromised = true;
      return true;
    }
    this.#waiters.set(waiter, lsn);
    return false;
  }

  /** Adds a separate frame about a partition, and returns its position. */
  add(kind: number, partition: number, body: Uint8Array): number {
    const at = this.#open(kind, 2 + body.length);
    this.bytes.set(body, this.bytes.writeUInt16BE(partition, at));
    this.#slab.end = at + 2 + body.length;
    this.#slab.close();
    this.touched(partition);
    this.#flushLater();
    return this.frame;
  }

  /** Closes the open frame, and returns the position of the next one. */
  boundary(): number {
    this.#slab.close();
    return this.#position + this.#slab.end;
  }

  /**
   * Synchronously passes to the kernel the writes that {@link filled} reported safe, and starts writing the
   * rest. Returns false if the disk rejected them; no reply that depends on them may then be sent.
   */
  flush(): boolean {
    if (this.#isPromised || this.#canWriteNow()) this.#writeNow();
    else if (this.#slab.end > 0 || this.#queue.length > 0) void this.#write();
    return !this.#isBroken;
  }

  /** If the disk rejected writes that {@link filled} reported safe, withholds all replies in this tick. */
  #break(): void {
    if (!this.#isPromised) return;
    this.#isBroken = true;
    this.#options.runtime.soon(() => {
      this.#isBroken = false;
    });
  }

  /** Resolves when everything added so far is durable. Rejects if the journal fails. */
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

  /** Rejects if any write couldn't be made durable. */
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

  /** Whether a write made now can reach the kernel before this tick's replies are sent. */
  #canWriteNow(): boolean {
    return (
      this.#failure === undefined &&
      this.#options.fsync !== "always" &&
      this.#batch === undefined &&
      !this.#sync.isLate &&
      this.#queue.length === 0 &&
      this.#options.reserve.exists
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
    if (!this.#slab.hasRoom(sizeBytes)) this.#rotate();
    this.#slab.open(kind);
    this.frame = this.#position + this.#slab.from;
    return this.#slab.end;
  }

  /** Writes or queues the current slab, leaving an empty one. */
  #rotate(): void {
    if (this.#slab.end === 0) return;
    if (this.#isPromised || this.#canWriteNow()) this.#writeNow();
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
        // Freeing the reserve didn't help, so queue the slab until there is space.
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

  /** Writes the queued batches in order, including those added meanwhile. */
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

  /** Confirms writes that have reached the kernel or, with `always`, stable storage. */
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
