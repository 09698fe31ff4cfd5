/**
 * Sends the writes of all of this node's partitions to one replica node. Writes are collected during a tick,
 * sent as one message, and kept until they are acknowledged.
 *
 * If the connection breaks, all unacknowledged writes are resent in order, and the replica skips duplicates
 * by LSN. A stream of writes therefore has no gaps or repeats, whatever happens to the underlying
 * connections.
 */

import { backoff } from "../../base/backoff.ts";
import { freeBuffer } from "../../base/free-buffer.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { transitBuffer } from "../../base/transit-buffer.ts";
import type { CallHandler, PeerAddress } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { StreamLink, WriteStream } from "../partition/followers/replica-stream.ts";
import { decodeRefusals, type OneWrite, putWrite, Refusal, writeSizeBytes } from "../protocol/write-wire.ts";
import { SyncWindow } from "./sync-window.ts";

const batchBytes = 64 * 1024;
/** The number of standard-size buffers kept for reuse. */
const spareMax = 16;
/** The range of {@link ReplicaLink.congestedBytes}. */
const unconfirmedBytesMin = 64 * 1024 * 1024;
export const unconfirmedBytesMax = 128 * 1024 * 1024;
/** The limit on bytes in flight. The rest is queued here, so that a slow replica isn't sent the same writes twice. */
const windowBytes = 4 * 1024 * 1024;
/**
 * Once this many bytes are unacknowledged, further writes wait for an acknowledgement or a full batch. Under
 * load this saves messages, which are the main cost. Under light load, a write doesn't wait for the previous
 * one.
 */
const eagerBytes = 512;
/** How long a write with `commitsLater` waits for others to share its message. */
const lingerMs = 4;
/** Far longer than sending a full window takes. Broken connections are detected sooner than this. */
const sendTimeoutMs = 10_000;
const resendDelayMs = backoff({ firstMs: 5, maxMs: 200 });

export interface ReplicaLinkOptions {
  readonly peers: Peers;
  readonly runtime: Runtime;
  readonly to: PeerAddress;
  /** The node's buffer budget. It exceeds what the node admits at once, so only a replica that lags is that far behind. */
  readonly buffersBytes?: number | undefined;
  /**
   * See {@link Saver.isPersisted}. Checked before sending, because the replica may reply to clients as soon as it
   * receives a write.
   */
  readonly isPersisted?: (() => boolean) | undefined;
}

interface Batch {
  readonly bytes: Buffer;
  sizeBytes: number;
  /** The origin of the batch's last deduplication record, or empty if it has none. */
  origin: string;
  /** The last LSN of each stream in the batch. */
  readonly last: Map<WriteStream, number>;
  confirmed: boolean;
  /** The send attempt that the batch belongs to. Replies to earlier attempts are ignored. */
  attempt: number;
  sends: number;
}

/** Handles the reply to one attempt to send a batch. */
class BatchCall implements CallHandler {
  readonly #link: ReplicaLink;
  readonly #batch: Batch;
  readonly #attempt: number;

  constructor(link: ReplicaLink, batch: Batch) {
    this.#link = link;
    this.#batch = batch;
    this.#attempt = batch.attempt;
  }

  reply(answer: Buffer): void {
    if (this.#batch.attempt === this.#attempt) this.#link.answered(this.#batch, answer);
  }

  failed(): void {
    if (this.#batch.attempt === this.#attempt) this.#link.failed();
  }
}

export class ReplicaLink implements StreamLink {
  readonly to: PeerAddress;
  /** Shared by all replica syncs to that node. */
  readonly syncWindow: SyncWindow;
  readonly #peers: Peers;
  readonly #runtime: Runtime;
  readonly #isPersisted: () => boolean;
  readonly #spare: Buffer[] = [];
  /** Closed batches that are not acknowledged yet, in order. */
  #batches: Batch[] = [];
  /** The number of batches sent in the current attempt and, below, their unacknowledged bytes. */
  #sent = 0;
  #inFlightBytes = 0;
  #open: Batch | undefined;
  #flushing = false;
  /** The open batch has a write that must not linger. */
  #isDue = false;
  #linger: Timer | undefined;
  #unconfirmedBytes = 0;
  #attempt = 0;
  #failures = 0;
  #resend: Timer | undefined;
  #closed = false;
  /** From this many unacknowledged bytes, partitions with a replica on that node refuse requests. */
  readonly congestedBytes: number;

  constructor({ peers, runtime, to, buffersBytes = 0, isPersisted = () => true }: ReplicaLinkOptions) {
    this.congestedBytes = Math.min(Math.max(buffersBytes, unconfirmedBytesMin), unconfirmedBytesMax);
    this.#isPersisted = isPersisted;
    this.#peers = peers;
    this.#runtime = runtime;
    this.syncWindow = new SyncWindow(runtime);
    this.to = to;
  }

  get unconfirmedBytes(): number {
    return this.#unconfirmedBytes;
  }

  /** Sends the write at the end of this tick, or once the writes in flight are acknowledged. Copies the bytes. */
  add(
    stream: WriteStream,
    partition: number,
    lsn: number,
    committedLsn: number,
    write: OneWrite,
    isVisible = false,
  ): void {
    if (this.#closed) return;
    const sizeBytes = writeSizeBytes(write);
    let batch = this.#open;
    if (batch !== undefined && batch.sizeBytes + sizeBytes > batch.bytes.length) {
      this.flush();
      batch = undefined;
    }
    if (batch === undefined) {
      const bytes = this.#buffer(sizeBytes);
      batch = { bytes, sizeBytes: 0, origin: "", last: new Map(), confirmed: false, attempt: 0, sends: 0 };
      this.#open = batch;
    }
    const place = { session: stream.session, partition, lsn, committedLsn };
    const from = batch.sizeBytes;
    batch.sizeBytes = putWrite(batch.bytes, from, place, write, batch.origin, isVisible);
    batch.origin = write.dedupRecord?.origin ?? batch.origin;
    batch.last.set(stream, lsn);
    this.#unconfirmedBytes += batch.sizeBytes - from;
    if (write.commitsLater === true) this.#linger ??= this.#runtime.after(lingerMs, this.#lingered);
    else {
      this.#isDue = true;
      this.#flushSoon();
    }
  }

  readonly #lingered = (): void => {
    this.#linger = undefined;
    this.flush();
  };

  #flushSoon(): void {
    if (this.#flushing) return;
    this.#flushing = true;
    this.#peers.atTickEnd(this.to, this.#flushNow);
  }

  readonly #flushNow = (): void => {
    this.#flushing = false;
    if (this.#inFlightBytes < eagerBytes) this.flush();
  };

  /**
   * Passes the collected writes to the peer link. Unless the window is full or a resend is pending, they
   * arrive before any message sent later.
   */
  flush(): void {
    const batch = this.#open;
    if (batch === undefined || this.#closed) return;
    this.#open = undefined;
    this.#isDue = false;
    this.#batches.push(batch);
    this.#pump();
  }

  /** Discards all batches. No further writes are confirmed. */
  close(): void {
    this.#closed = true;
    this.#resend?.cancel();
    this.#linger?.cancel();
    this.#batches = [];
    this.#open = undefined;
  }

  answered(batch: Batch, answer: Buffer): void {
    if (this.#closed) return;
    const refusals = decodeRefusals(answer);
    for (const refusal of refusals.values()) {
      if (refusal !== Refusal.gap) continue;
      this.#resendAll();
      return;
    }
    this.#failures = 0;
    this.#done(batch);
    if (this.#isDue) this.#flushSoon();
    for (const [stream, lsn] of batch.last) {
      if (refusals.size > 0 && refusals.has(stream.session)) stream.refused();
      else stream.confirmed(lsn);
    }
  }

  failed(): void {
    if (!this.#closed) this.#resendAll();
  }

  #pump(): void {
    if (this.#resend !== undefined || this.#sent === this.#batches.length) return;
    if (!this.#isPersisted()) {
      this.#resendAll();
      return;
    }
    while (this.#sent < this.#batches.length) {
      const batch = this.#batches[this.#sent]!;
      if (this.#inFlightBytes > 0 && this.#inFlightBytes + batch.sizeBytes > windowBytes) return;
      this.#sent++;
      if (batch.confirmed) continue;
      batch.attempt = this.#attempt;
      batch.sends++;
      this.#inFlightBytes += batch.sizeBytes;
      const bytes = batch.bytes.subarray(0, batch.sizeBytes);
      // A larger buffer is never reused, so the link needn't copy it.
      const stays = batch.bytes.length > batchBytes;
      this.#peers.call(this.to, PeerKind.replica, bytes, sendTimeoutMs, new BatchCall(this, batch), stays);
    }
  }

  #done(batch: Batch): void {
    batch.confirmed = true;
    this.#unconfirmedBytes -= batch.sizeBytes;
    this.#inFlightBytes -= batch.sizeBytes;
    while (this.#batches[0]?.confirmed === true) {
      const { bytes, sends } = this.#batches.shift()!;
      this.#sent--;
      if (bytes.length === batchBytes && this.#spare.length < spareMax) this.#spare.push(bytes);
      // An earlier attempt may still be queued on the peer link.
      else if (sends === 1) freeBuffer(bytes);
    }
    this.#pump();
  }

  /** Resends all unacknowledged batches, with exponential backoff. */
  #resendAll(): void {
    this.#attempt++;
    for (const batch of this.#batches) batch.attempt = this.#attempt;
    this.#sent = 0;
    this.#inFlightBytes = 0;
    if (this.#resend !== undefined) return;
    const delayMs = resendDelayMs(this.#failures++);
    this.#resend = this.#runtime.after(delayMs, () => {
      this.#resend = undefined;
      this.#pump();
    });
  }

  #buffer(sizeBytes: number): Buffer {
    if (sizeBytes > batchBytes) return transitBuffer(sizeBytes);
    return this.#spare.pop() ?? Buffer.allocUnsafeSlow(batchBytes);
  }
}
