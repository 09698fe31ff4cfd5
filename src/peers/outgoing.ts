/**
 * This node's calls to one peer. Dials the peer, redials when the connection is lost, and completes every
 * call exactly once.
 */

import { backoff } from "../base/backoff.ts";
import { messageOf, type Outcome, RingcacheError } from "../base/errors.ts";
import { type Timer, untilCheck } from "../base/runtime.ts";
import { formatAddress } from "../net/addresses.ts";
import { type Carrier, type CarrierUser, deliverAnswer, failSoon, unexpectedFrame } from "./carrier.ts";
import type { LinkContext } from "./context.ts";
import { Dial, type DialEnd, type DialOwner } from "./dial.ts";
import type { FrameWriter } from "./frame-writer.ts";
import { FrameType, oversizeError } from "./framing/frames.ts";
import type { CallHandler, PeerAddress } from "./messages.ts";
import { type EndedCall, notWritten, PendingCalls } from "./pending.ts";
import { WaitingCalls } from "./waiting-calls.ts";

/** Calls end within this time after their deadline. */
const sweepMs = 10;
/**
 * Added to the timeout of a call that may wait for a grant, because a retry would transfer its value a second time. Its
 * operations have deadlines of their own.
 */
const grantWaitMsMax = 60_000;
const backoffMsMax = 500;
const redialDelayMs = backoff({ firstMs: 50, maxMs: backoffMsMax });

/**
 * How long calls are held back while switching to the peer's connection, and the delay before the switch is
 * retried.
 */
const switchMsMax = 5;
const switchRetryMs = 1_000;

export class OutgoingLink implements DialOwner, CarrierUser {
  readonly peer: PeerAddress;
  /** Calls that ended without an answer. */
  failedCalls = 0;
  /** How often the link broke after it had been open. */
  lostLinks = 0;
  readonly #context: LinkContext;
  /** Called when nothing keeps this link: it isn't retained, and it isn't connected. */
  readonly #idle: (link: OutgoingLink) => void;
  #retained = false;
  #closed = false;
  #dial: Dial | undefined;
  /** The writer for calls: that of the dialed connection, or the carrier's. */
  #writer: FrameWriter | undefined;
  /**
   * Set while new calls are held back, so that those in flight on the dialed connection finish before the
   * switch to the carrier.
   */
  #holding: Timer | undefined;
  #switchRetry: Timer | undefined;
  /** The connection that the peer dialed, while it carries this node's calls. */
  #carrier: Carrier | undefined;
  #retry: Timer | undefined;
  /** Consecutive failed connection attempts. */
  #failures = 0;
  #upAtMs = 0;
  #pending: PendingCalls;
  /** Calls waiting for the connection to open, or for the switch to the carrier. */
  readonly #queue = new WaitingCalls();
  #sweepTimer: Timer | undefined;
  #sweepAtMs = Number.POSITIVE_INFINITY;
  readonly #sweepSoon: () => void;
  /** When this tick's batch started. Cached so that the clock is read once per tick, not once per call. */
  #tickMs = 0;
  /** The number of the writer's batch for which the time was cached. */
  #tickBatch = -1;
  #unwatch: (() => void) | undefined;
  #bytesIn = 0;
  #bytesOut = 0;
  #messagesOut = 0;

  constructor(context: LinkContext, peer: PeerAddress, idle: (link: OutgoingLink) => void) {
    this.#context = context;
    this.peer = peer;
    this.#idle = idle;
    this.#pending = new PendingCalls(context.inFlightCallsMax);
    // Read pending replies before timing calls out.
    const sweep = (): void => this.#sweep();
    this.#sweepSoon = () => context.runtime.soon(sweep);
  }

  get retained(): boolean {
    return this.#retained;
  }

  get up(): boolean {
    return this.#writer !== undefined;
  }

  /** Whether the peer's machine has accepted the connection, even if its process hasn't answered yet. */
  get isConnected(): boolean {
    return this.#dial?.isConnected === true;
  }

  /** Rises with each answer to a call, and changes with the connection. */
  get answers(): number {
    return this.#pending.answers;
  }

  get inFlight(): number {
    return this.#pending.waiting;
  }

  /** The peer's requests over this node's connection that have not been answered. */
  get inFlightIncoming(): number {
    return this.#dial?.inFlightIncoming ?? 0;
  }

  get receivingBytes(): number {
    return this.#dial?.receivingBytes ?? 0;
  }

  get bytesIn(): number {
    return this.#bytesIn + (this.#dial?.bytesIn ?? 0);
  }

  get bytesOut(): number {
    return this.#bytesOut + (this.#dial?.writer.bytes ?? 0);
  }

  get messagesOut(): number {
    return this.#messagesOut + (this.#dial?.writer.messages ?? 0);
  }

  get queuedBytes(): number {
    return this.#queue.bytes + (this.#dial?.writer.queuedBytes ?? 0);
  }

  /** Keeps the connection up from now on. */
  retain(): void {
    this.#retained = true;
    this.#connect();
  }

  call(
    kind: number,
    payload: Uint8Array,
    timeoutMs: number,
    handler: CallHandler,
    isImmutable?: boolean,
  ): void {
    const { runtime, queuedBytesMax, flowControl } = this.#context;
    const writer = this.#holding === undefined ? this.#writer : undefined;
    const oversize = oversizeError(payload.length);
    if (oversize !== undefined) {
      failSoon(this.#context, handler, oversize);
      return;
    }
    const offers = writer?.offers?.requests;
    const isOffered = offers?.covers(kind, payload.length) === true;
    if (
      (isOffered && offers.heldBytes >= queuedBytesMax) ||
      !(writer ?? this.#queue).hasRoom(payload.length, queuedBytesMax)
    ) {
      this.#overloaded(handler, `${this.queuedBytes} bytes are queued for sending`);
      return;
    }
    if (writer === undefined || !writer.batching || writer.batches !== this.#tickBatch) {
      this.#tickMs = runtime.monotonicMs();
      this.#tickBatch = writer?.batches ?? -1;
      this.#context.silence.beforeCalls();
    }
    const mayWait = flowControl?.replyKinds.includes(kind) === true;
    const deadlineMs = this.#tickMs + timeoutMs + (mayWait ? grantWaitMsMax : 0);
    const frame = writer === undefined ? notWritten : writer.framesWritten + 1;
    const callId = this.#pending.add(handler, deadlineMs, frame);
    if (callId < 0) {
      this.#full(handler);
      return;
    }
    if (deadlineMs + sweepMs < this.#sweepAtMs) this.#armSweep(deadlineMs);
    if (writer !== undefined) {
      writer.write(FrameType.request, kind, callId, payload, isImmutable);
      offers?.calledBy(callId, handler);
      return;
    }
    this.#queue.add(callId, kind, payload);
    this.#connect();
  }

  /** A connection can be cut without either end noticing, while the kernel retransmits with an ever longer backoff. */
  #watchSilence(): void {
    const { silence } = this.#context;
    const connection = (): Carrier | Dial => (this.#carrier ?? this.#dial)!;
    const receivedBytes = (): number | undefined => (this.inFlight > 0 ? connection().bytesIn : undefined);
    this.#unwatch = silence.add(receivedBytes, () => {
      const why = `no data received from ${this.peer.id} while calls are pending`;
      connection().invalid("LINK_LOST", why);
    });
  }

  /** The writer for calls. While it is undefined, calls are queued. */
  get writer(): FrameWriter | undefined {
    return this.#writer;
  }

  /** Fails every call with `code` and closes the connection. The link must not be used afterwards. */
  destroy(code: "LINK_LOST" | "CLOSED", why: string): void {
    const wasUp = this.up;
    const dial = this.#shut(code, why);
    dial?.destroy();
    if (wasUp && code === "LINK_LOST") this.#context.linkEvent(this.peer, "down");
  }

  /** Ends every call with CLOSED, closes after what was written has been sent, then calls `closed`. */
  end(closed: () => void): Dial | undefined {
    // Flush first, so that calls which are still sent below fail with outcome `unknown`.
    this.#writer?.flush();
    const dial = this.#shut("CLOSED", "this node is closing its links");
    if (dial === undefined) closed();
    else dial.end(closed);
    return dial;
  }

  opened(): void {
    this.#writer = this.#dial!.writer;
    this.#upAtMs = this.#context.runtime.monotonicMs();
    this.#watchSilence();
    // Redial immediately after a first loss, but back off if the connection keeps breaking.
    this.#failures = Math.min(this.#failures, 1);
    this.switchToCarrier();
    this.#sendQueued();
    this.#context.linkEvent(this.peer, "up");
  }

  answer(type: FrameType, callId: number, payload: Buffer): void {
    if (this.#carrier !== undefined) throw unexpectedFrame(type);
    deliverAnswer(this.#context, this.#pending, type, callId, payload);
    if (this.#holding !== undefined) this.switchToCarrier();
  }

  /**
   * Switches all further calls to the connection that the peer dialed, if one is available. To preserve
   * order, it first waits for the calls in flight on this node's own connection. If that takes too long, the
   * switch is retried later.
   */
  switchToCarrier(): void {
    if (this.#writer === undefined || this.#carrier !== undefined) return;
    const carrier = this.#context.carrierFrom(this.peer);
    if (carrier === undefined) return;
    const { runtime } = this.#context;
    if (this.#pending.size > this.#queue.size) {
      if (this.#switchRetry !== undefined) return;
      this.#holding ??= runtime.after(switchMsMax, () => {
        this.#holding = undefined;
        this.#sendQueued();
        this.#switchRetry = runtime.after(switchRetryMs, () => {
          this.#switchRetry = undefined;
          this.switchToCarrier();
        });
      });
      return;
    }
    this.#cancelSwitch();
    carrier.carry(this);
    this.#carrier = carrier;
    this.#writer = carrier.writer;
    this.#sendQueued();
  }

  carrierLost(): void {
    const { linkEvent } = this.#context;
    this.#dial!.linger(() => linkEvent(this.peer, "closed"));
    this.ended("lost", new Error("the connection that carried its calls was closed"));
  }

  /** Fails the waiting calls, so that they can take another route. */
  overdue(cause: Error): void {
    const why = `can't reach ${this.peer.id} at ${formatAddress(this.peer)}: ${cause.message}`;
    this.#failAll(0, "PEER_UNREACHABLE", why, { cause });
    this.#context.linkEvent(this.peer, "down");
  }

  ended(end: DialEnd, error: Error | undefined): void {
    const { runtime, linkEvent } = this.#context;
    const wasUp = this.up;
    const flushed = this.#disconnect();
    const where = `${this.peer.id} at ${formatAddress(this.peer)}`;
    const cause = error === undefined ? {} : { cause: error };
    if (wasUp) {
      this.lostLinks++;
      this.#failAll(flushed, "LINK_LOST", `the link to ${where} broke`, cause);
      if (runtime.monotonicMs() - this.#upAtMs >= backoffMsMax) this.#failures = 0;
    } else if (end === "lost") {
      const why = error === undefined ? "" : `: ${messageOf(error)}`;
      this.#failAll(flushed, "PEER_UNREACHABLE", `can't reach ${where}${why}`, cause);
    } else {
      const why = end === "refused" ? "connection refused" : "another node or incarnation answers there";
      this.#failAll(flushed, "PEER_REFUSED", `can't reach ${where}: ${why}`, cause);
    }
    if (!this.#retained) this.#idle(this);
    else if (wasUp && this.#failures++ === 0) this.#connect();
    else {
      if (!wasUp) this.#failures++;
      this.#retry = runtime.after(redialDelayMs(this.#failures - 1) * (0.5 + runtime.random() / 2), () => {
        this.#retry = undefined;
        this.#connect();
      });
    }
    linkEvent(this.peer, end === "lost" ? "down" : end);
    if (wasUp && error === undefined) linkEvent(this.peer, "closed");
  }

  /** Sends the queued calls over the current connection. */
  #sendQueued(): void {
    const writer = this.#writer!;
    const before = this.#pending;
    const now = this.#carrier?.calls ?? before;
    this.#pending = now;
    for (const { callId, kind, payload } of this.#queue.takeAll()) {
      const call = before.withdraw(callId);
      if (call === undefined) continue;
      const id = now.add(call.handler, call.deadlineMs, writer.framesWritten + 1);
      if (id < 0) this.#full(call.handler);
      else writer.write(FrameType.request, kind, id, payload);
    }
  }

  #cancelSwitch(): void {
    this.#holding?.cancel();
    this.#switchRetry?.cancel();
    this.#holding = undefined;
    this.#switchRetry = undefined;
  }

  /** Dials, unless the link is connected, connecting or waiting to retry. */
  #connect(): void {
    if (this.#closed || this.#dial !== undefined || this.#retry !== undefined) return;
    this.#dial = new Dial(this.#context, this.peer, this.#context.connectTimeoutMs, this);
  }

  /** Forgets the connection; returns the number of the last frame that was handed to it. */
  #disconnect(): number {
    const dial = this.#dial;
    this.#bytesIn += dial?.bytesIn ?? 0;
    this.#bytesOut += dial?.writer.bytes ?? 0;
    this.#messagesOut += dial?.writer.messages ?? 0;
    // The carrier stays open, so frames written to it will be sent unless it has already closed.
    this.#carrier?.writer.flush();
    this.#carrier?.carry(undefined);
    const flushed = (this.#carrier?.writer ?? dial?.writer)?.framesFlushed ?? 0;
    this.#carrier = undefined;
    this.#cancelSwitch();
    this.#unwatch?.();
    this.#dial = undefined;
    this.#writer = undefined;
    return flushed;
  }

  #shut(code: "LINK_LOST" | "CLOSED", why: string): Dial | undefined {
    const dial = this.#dial;
    const wasUp = this.up;
    this.#closed = true;
    this.#retained = false;
    this.#retry?.cancel();
    const flushed = this.#disconnect();
    this.#failAll(flushed, code === "LINK_LOST" && !wasUp ? "PEER_UNREACHABLE" : code, why, {});
    return dial;
  }

  /** Fails all calls asynchronously, because their callers may be on the stack. */
  #failAll(
    flushed: number,
    code: "LINK_LOST" | "PEER_UNREACHABLE" | "PEER_REFUSED" | "CLOSED",
    why: string,
    cause: { cause?: unknown },
  ): void {
    const calls = this.#pending.abandonAll();
    this.#pending = new PendingCalls(this.#context.inFlightCallsMax);
    this.#queue.takeAll();
    this.#disarmSweep();
    if (calls.length === 0) return;
    this.#context.runtime.soon(() => {
      for (const call of calls) {
        this.#fail(call, code, why, call.frame <= flushed ? "unknown" : "none", cause);
      }
    });
  }

  #fail(
    call: EndedCall,
    code: "LINK_LOST" | "PEER_UNREACHABLE" | "PEER_REFUSED" | "CLOSED" | "DEADLINE_EXCEEDED",
    why: string,
    outcome: Outcome,
    cause: { cause?: unknown },
  ): void {
    this.failedCalls++;
    try {
      call.handler.failed(new RingcacheError(code, why, { ...cause, outcome }));
    } catch (error) {
      this.#internalError(error);
    }
  }

  #overloaded(handler: CallHandler, why: string): void {
    this.failedCalls++;
    const message = `the link to ${this.peer.id} is overloaded: ${why}`;
    failSoon(this.#context, handler, new RingcacheError("OVERLOADED", message));
  }

  #full(handler: CallHandler): void {
    const { runtime, inFlightCallsMax } = this.#context;
    this.#overloaded(handler, `${inFlightCallsMax} calls have not been answered`);
    // If half of the slots hold timed-out calls, the peer is unlikely to ever answer them. Reconnect to free
    // the slots.
    const connection = this.#carrier ?? this.#dial;
    if (connection !== undefined && this.#pending.abandoned * 2 >= inFlightCallsMax) {
      runtime.soon(() => connection.invalid("FRAME_INVALID", "the peer leaves calls unanswered"));
    }
  }

  #armSweep(deadlineMs: number): void {
    const { runtime } = this.#context;
    this.#sweepTimer?.cancel();
    this.#sweepAtMs = deadlineMs + sweepMs;
    this.#sweepTimer = runtime.after(
      untilCheck(runtime, this.#sweepAtMs - runtime.monotonicMs()),
      this.#sweepSoon,
    );
  }

  #disarmSweep(): void {
    this.#sweepTimer?.cancel();
    this.#sweepTimer = undefined;
    this.#sweepAtMs = Number.POSITIVE_INFINITY;
  }

  #sweep(): void {
    this.#disarmSweep();
    const expired = this.#pending.expire(this.#context.runtime.monotonicMs());
    const next = this.#pending.nextDeadlineMs();
    if (next !== Number.POSITIVE_INFINITY) this.#armSweep(next);
    if (expired.length === 0) return;
    if (this.#queue.size > 0) this.#queue.keep((callId) => this.#pending.has(callId));
    for (const call of expired) {
      const outcome = call.frame === notWritten ? "none" : "unknown";
      this.#fail(call, "DEADLINE_EXCEEDED", `${this.peer.id} didn't answer in time`, outcome, {});
    }
  }

  #internalError(error: unknown): void {
    this.#context.log.error(
      { event: "defect-survived", where: "peers", peer: this.peer.id, err: error },
      "a call's handler threw",
    );
  }
}
