/**
 * Decides whether the node has the memory for a connection's next request. A request counts from before its large
 * arguments are received until its reply has been sent, and a write is answered only after its replication.
 *
 * The size of a reply is estimated from the connection's recent ones. While memory is short, the sizes of this node's
 * own values are looked up too.
 */

import { batchOperationsMax, valueSizeBytesMax } from "../../engine/keyspace/limits.ts";
import { Code } from "../../engine/keyspace/operation.ts";
import {
  Claim,
  type Claimant,
  Share,
  type TransferAdmission,
  unclaimedBytesMax,
} from "../../net/admission.ts";
import { commandOf } from "../execution/dispatch.ts";
import type { Session } from "../execution/session.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keyPositions } from "../registry/key-positions.ts";
import { storedArgs } from "../registry/stored-keys.ts";
import type { ClientSocket } from "../resp/client-socket.ts";
import type { RequestParser } from "../resp/parser.ts";
import type { CallQueue } from "./call-queue.ts";
import type { RequestIntake } from "./intake.ts";

/** Smaller replies aren't worth predicting. */
const estimatedBytesMin = 1024;
/** The factor by which each smaller reply lowers the estimate. */
const decay = 0.75;
/** How long an idle connection keeps its estimate. */
const estimateMsMax = 5_000;
/** The commands whose reply is as large as the strings that they name. */
const valueCommands = new Set(["get", "mget", "getex", "getdel", "getset", "dump"]);

type Client = Session & { readonly socket: ClientSocket; readonly intake: RequestIntake };

export class Throttle implements Claimant {
  readonly admitted: () => void;
  expectedBytes = 0;
  readonly #client: Client;
  readonly #calls: CallQueue;
  readonly #admission: TransferAdmission;
  readonly #share = new Share(this);
  /** As of the last {@link settle}, plus the requests started since. Excludes {@link #arrivingBytes}. */
  #usedBytes = 0;
  /** Claimed for requests that are being received, or have been but haven't started. */
  #arrivingBytes = 0;
  /** The size of a claim that had to wait, until it is repeated successfully. */
  #wantedBytes = 0;
  #replyBytes = 0;
  #estimatedAtMs = 0;
  /** The number of replies, and their total size, when the estimate was last updated. */
  #answered = 0;
  #answeredBytes = 0;
  #flushedBytes = 0;
  #started = 0;

  /** `admitted` is called when a refused request should be tried again. So it should when an earlier one ends. */
  constructor(client: Client, calls: CallQueue, admitted: () => void) {
    this.#client = client;
    this.#calls = calls;
    this.#admission = client.context.budget.clients;
    this.admitted = admitted;
  }

  get movedBytes(): number {
    const { bytesRead, writableLength } = this.#client.socket;
    return bytesRead + this.#flushedBytes - writableLength;
  }

  get isDraining(): boolean {
    return this.#client.unsentBytes > 0;
  }

  get isExecuting(): boolean {
    return this.#calls.length > 0 && !this.isDraining;
  }

  get hasShare(): boolean {
    return this.#share.bytes > 0;
  }

  /** Whether the request that is being received may grow to `sizeBytes`. */
  mayReceive(sizeBytes: number): boolean {
    if (sizeBytes <= this.#arrivingBytes) return true;
    if (!this.#claim(this.#usedBytes + sizeBytes, this.#calls.length > 0)) return false;
    this.#arrivingBytes = sizeBytes;
    return true;
  }

  /** Whether a request may join a batch. If it then does, call {@link started}. */
  mayBatch(request: RequestParser | readonly Buffer[], sizeBytes: number): boolean {
    if (this.#wantedBytes > 0) return false;
    if (this.#admission.isFull && this.#readsLargeValue("argc" in request ? request.args() : request))
      return false;
    return this.#claim(this.#usedBytes + this.#costOf(sizeBytes, this.#replyBytes), true);
  }

  started(sizeBytes: number, replyBytes: number = this.#replyBytes): void {
    this.#started++;
    this.#usedBytes += this.#costOf(sizeBytes, replyBytes);
    this.#arrivingBytes = 0;
  }

  /** Whether a request may execute outside a batch. If so, it counts as started. */
  mayExecute(spec: CommandSpec, args: readonly Buffer[], sizeBytes: number): boolean {
    const replyBytes = this.#replyBytesOf(spec, args);
    if (!this.#claim(this.#usedBytes + this.#costOf(sizeBytes, replyBytes), this.#calls.length > 0))
      return false;
    this.started(sizeBytes, replyBytes);
    return true;
  }

  /** Whether the oldest request may read the next part of its reply. */
  mayContinue(spec: CommandSpec, args: readonly Buffer[]): boolean {
    const replyBytes = this.#replyBytesOf(spec, args);
    if (this.#wantedBytes === 0 && replyBytes <= unclaimedBytesMax) return true;
    this.#replyBytes = Math.max(this.#replyBytes, replyBytes);
    return this.#claim(replyBytes, false);
  }

  /** A request has been queued or refused instead of executed. */
  skipped(): void {
    this.#arrivingBytes = 0;
    this.settle();
  }

  flushed(sizeBytes: number): void {
    this.#flushedBytes += sizeBytes;
  }

  /** Counts output that has been written since the last {@link settle}. */
  grown(): void {
    const sizeBytes = this.#client.unsentBytes + this.#arrivingBytes;
    this.#admission.resize(this.#share, Math.max(this.#share.bytes, sizeBytes));
    this.expectedBytes = Math.min(this.expectedBytes, this.#share.bytes - sizeBytes);
  }

  /** Adjusts the share to what the connection holds now. Not for use while its requests are in a batch. */
  settle(): void {
    const { transaction, subscribedBytes, unsentBytes, isClosed, authenticated } = this.#client;
    if (isClosed) return;
    const calls = this.#calls;
    const share = this.#share;
    if (share.bytes > 0)
      this.#arrivingBytes = Math.max(this.#arrivingBytes, this.#client.intake.returnedBytes);
    // Messages have a limit of their own, and a slow subscriber must not delay publishers. Nor may a stranger delay anyone.
    const outputBytes = subscribedBytes > 0 || !authenticated ? 0 : unsentBytes + calls.waitingBytes;
    const heldBytes = calls.sizeBytes + outputBytes + (transaction?.sizeBytes ?? 0);
    this.#estimate();
    this.#usedBytes = Math.max(heldBytes, calls.requests * this.#replyBytes);
    const claimedBytes = Math.min(
      Math.max(this.#usedBytes + this.#arrivingBytes, this.#wantedBytes),
      share.bytes,
    );
    const bytes = Math.max(heldBytes + this.#arrivingBytes, share.queue === undefined ? claimedBytes : 0);
    this.expectedBytes = bytes - heldBytes - this.#arrivingBytes;
    if (bytes > unclaimedBytesMax) this.#admission.resize(share, bytes);
    else if (share.queue !== undefined) this.#admission.resize(share, 0);
    else this.#admission.release(share);
  }

  /** The connection takes no further requests. */
  close(): void {
    this.#arrivingBytes = 0;
    this.#wantedBytes = 0;
    this.#admission.release(this.#share);
  }

  /** A large request is assumed to have a small reply, so that it needn't wait again while it holds memory. */
  #costOf(sizeBytes: number, replyBytes: number): number {
    return sizeBytes > unclaimedBytesMax ? sizeBytes : Math.max(sizeBytes, replyBytes);
  }

  /** `hasEarlier`: the connection waits for its own requests to end, instead of queuing with their memory. */
  #claim(bytes: number, hasEarlier: boolean): boolean {
    const share = this.#share;
    if (this.#wantedBytes === 0 && (bytes <= unclaimedBytesMax || bytes <= share.bytes)) return true;
    // The excess saves a pipeline of small requests from claiming for each.
    const sizeBytes = bytes <= share.bytes ? bytes : bytes + unclaimedBytesMax;
    if (hasEarlier) return this.#wantedBytes === 0 && this.#admission.tryClaim(share, sizeBytes);
    const begunBytes =
      this.#arrivingBytes + this.#calls.waitingBytes + (this.#client.transaction?.sizeBytes ?? 0);
    const isGranted = this.#admission.claim(
      share,
      sizeBytes,
      begunBytes > unclaimedBytesMax ? Claim.rest : Claim.request,
    );
    this.#wantedBytes = isGranted ? 0 : sizeBytes;
    return isGranted;
  }

  #estimate(): void {
    const { intake, out, subscribedBytes, tracking, activeMs } = this.#client;
    const count = this.#started - intake.returns - this.#calls.requests - this.#answered;
    if (count <= 0) return;
    const sizeBytes = this.#flushedBytes + out.size - this.#answeredBytes;
    this.#answered += count;
    this.#answeredBytes += sizeBytes;
    const mean = Math.max(sizeBytes / count, this.#replyBytes === 0 ? 0 : this.#replyBytes * decay ** count);
    this.#estimatedAtMs = activeMs;
    // Push messages would count as replies.
    const isKept = mean >= estimatedBytesMin && subscribedBytes === 0 && tracking === undefined;
    this.#replyBytes = isKept ? Math.min(Math.ceil(mean), valueSizeBytesMax) : 0;
  }

  #replyBytesOf(spec: CommandSpec, args: readonly Buffer[]): number {
    if (!spec.hasKeys && spec.name !== "exec") return 0;
    if (spec.flags.has("denyoom") && !valueCommands.has(spec.name)) return 0;
    const wasIdle = this.#wantedBytes === 0 && this.#calls.length === 0 && !this.hasShare;
    if (wasIdle && this.#client.activeMs - this.#estimatedAtMs > estimateMsMax) this.#replyBytes = 0;
    return Math.max(this.#replyBytes, this.#admission.isFull ? this.#storedBytes(spec, args) : 0);
  }

  #readsLargeValue(sent: readonly Buffer[]): boolean {
    const { context, database } = this.#client;
    const spec = commandOf(context.commands, sent);
    if (typeof spec === "string" || !valueCommands.has(spec.name)) return false;
    const sizeBytes = this.#storedBytes(spec, storedArgs(spec, sent, database));
    return sizeBytes > Math.max(this.#replyBytes, unclaimedBytesMax);
  }

  /** The size of the largest value that the request would read from this node. */
  #storedBytes(spec: CommandSpec, args: readonly Buffer[]): number {
    const batch = valueCommands.has(spec.name) ? this.#client.context.reads : undefined;
    if (batch === undefined || batch.count > 0) return 0;
    for (const i of keyPositions(spec, args.slice(0, batchOperationsMax)) ?? [])
      batch.add(Code.get, args[i]!, 0, args[i]!.length);
    batch.prepare();
    let sizeBytes = 0;
    for (let i = 0; i < batch.count; i++) sizeBytes = Math.max(sizeBytes, batch.valueBytes(i));
    batch.end();
    return sizeBytes;
  }
}
