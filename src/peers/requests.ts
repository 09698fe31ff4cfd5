/** Serves the peer's requests on one connection: dispatches each to the handler of its kind and sends the reply. */

import { messageOf, RingcacheError } from "../base/errors.ts";
import type { LinkContext } from "./context.ts";
import type { FrameWriter } from "./frame-writer.ts";
import { FrameType, partSizeBytes, payloadSizeBytesMax, Refusal, unknownRequest } from "./framing/frames.ts";
import { LinkFlow } from "./link-flow.ts";
import type { DirectRequest, PeerIdentity } from "./messages.ts";

/**
 * Limit on large replies read from storage ahead of the network, so that small requests don't wait while more
 * are read.
 */
const aheadSizeBytesMax = 8 * 1024 * 1024;

/** The connection that carries the requests. */
export interface RequestsOwner {
  readonly writer: FrameWriter;
  /** Closes the connection and logs the reason. */
  invalid(code: "OVERLOADED" | "INTERNAL", why: string): void;
}

class Request implements DirectRequest {
  readonly payload: Buffer;
  readonly #requests: Requests;
  readonly #kind: number;
  readonly #callId: number;
  #answered = false;
  /** When there was first no room for the reply, on the monotonic clock. */
  #delayedAtMs: number | undefined;

  constructor(requests: Requests, kind: number, callId: number, payload: Buffer) {
    this.#requests = requests;
    this.#kind = kind;
    this.#callId = callId;
    this.payload = payload;
  }

  get from(): PeerIdentity {
    return this.#requests.from;
  }

  hasRoom(sizeBytes: number): boolean {
    // The estimate of an operation includes what it writes, which is not sent back.
    const writtenBytes = this.payload.length > partSizeBytes ? this.payload.length : 0;
    const replyBytes = Math.max(sizeBytes - writtenBytes, 0);
    const fits = this.#requests.hasRoom(replyBytes);
    if (this.#requests.flow?.mayReply(this, replyBytes, fits) ?? fits) return true;
    this.#delayedAtMs = this.#requests.flow?.reportDelay(this.#delayedAtMs);
    return false;
  }

  reply(payload: Uint8Array, isImmutable?: boolean): void {
    if (this.#delayedAtMs !== undefined) this.#requests.flow?.endTurn(this);
    if (this.#answered) return;
    this.#answered = true;
    this.#requests.reply(this.#kind, this.#callId, payload, isImmutable);
  }

  replyPartly(payload: Uint8Array, isImmutable?: boolean): void {
    if (!this.#answered)
      this.#answered = this.#requests.reply(
        this.#kind,
        this.#callId,
        payload,
        isImmutable,
        FrameType.partial,
      );
  }
}

export class Requests {
  /** The authenticated sender of the requests. */
  readonly from: PeerIdentity;
  /** Undefined before {@link start}, or without flow control. */
  flow: LinkFlow | undefined;
  readonly #context: LinkContext;
  readonly #owner: RequestsOwner;
  #inFlight = 0;
  #over = false;

  constructor(context: LinkContext, from: PeerIdentity, owner: RequestsOwner) {
    this.#context = context;
    this.#owner = owner;
    this.from = from;
  }

  /** The link is authenticated: notices may be sent from now on. */
  start(): void {
    const { writer } = this.#owner;
    const { runtime, flowControl } = this.#context;
    this.flow = flowControl && new LinkFlow(runtime, flowControl, writer);
    writer.beforeSend = () => {
      for (const { kind, take } of this.#context.noticeSources) {
        const payload = take(this.from);
        if (payload !== undefined) writer.write(FrameType.notice, kind, 0, payload);
      }
    };
  }

  notice(kind: number, payload: Buffer): void {
    this.#context.noticeHandlers.get(kind)?.(this.from, payload);
  }

  /** Requests that have not been answered. */
  get inFlight(): number {
    return this.#inFlight;
  }

  request(kind: number, callId: number, payload: Buffer): void {
    const { handlers, inFlightCallsMax } = this.#context;
    const handler = handlers[kind];
    if (++this.#inFlight > inFlightCallsMax) {
      this.#owner.invalid("OVERLOADED", `more than ${inFlightCallsMax} requests are pending`);
      return;
    }
    try {
      if (handler === undefined) throw unknownRequest("this node");
      handler(new Request(this, kind, callId, payload));
    } catch (error) {
      if (error instanceof RingcacheError && error.code === "METHOD_UNKNOWN") this.#refuse(kind, callId);
      else this.#owner.invalid("INTERNAL", `the handler of kind ${kind} threw: ${messageOf(error)}`);
    }
  }

  /** Returns whether the call has ended. A partial reply ends it only if a refusal is sent instead. */
  reply(
    kind: number,
    callId: number,
    payload: Uint8Array,
    isImmutable?: boolean,
    type: FrameType = FrameType.reply,
  ): boolean {
    if (this.#over) return true;
    const { writer } = this.#owner;
    const refusal = this.#refusalOf(payload.length);
    const isEnd = refusal !== undefined || type === FrameType.reply;
    if (isEnd) this.#ended(callId);
    if (refusal === undefined) writer.write(type, kind, callId, payload, isImmutable);
    else writer.write(FrameType.refusal, kind, callId, Buffer.of(refusal));
    // This node's calls may share the connection, but are rejected at the limit. Anything beyond it is small
    // replies.
    const queuedBytesMax = 2 * this.#context.queuedBytesMax;
    if (!writer.hasRoom(0, queuedBytesMax)) {
      const why = `the peer isn't reading its replies: more than ${queuedBytesMax} bytes are queued`;
      this.#owner.invalid("OVERLOADED", why);
    }
    return isEnd;
  }

  #refusalOf(sizeBytes: number): number | undefined {
    if (sizeBytes > payloadSizeBytesMax) return Refusal.tooLarge;
    const fits =
      sizeBytes <= partSizeBytes || this.#owner.writer.hasRoom(sizeBytes, this.#context.queuedBytesMax);
    return fits ? undefined : Refusal.noRoom;
  }

  /** Whether a request with a reply of this size should be executed now. */
  hasRoom(sizeBytes: number): boolean {
    return this.#owner.writer.hasRoom(
      sizeBytes,
      sizeBytes > partSizeBytes ? aheadSizeBytesMax : this.#context.queuedBytesMax,
    );
  }

  /** Discards all further replies. */
  stop(): void {
    this.#over = true;
    this.flow?.close();
  }

  #ended(callId: number): void {
    this.#inFlight--;
    this.flow?.answered(callId);
  }

  #refuse(kind: number, callId: number): void {
    this.#ended(callId);
    this.#owner.writer.write(FrameType.refusal, kind, callId, Buffer.of(Refusal.unknown));
  }
}
