/** Applies `flow-control.ts` to one authenticated connection. */

import type { Runtime } from "../base/runtime.ts";
import { Claim, mediumBytesMax } from "../net/admission.ts";
import type { FrameWriter } from "./frame-writer.ts";
import { type FlowControl, FlowNotice } from "./framing/flow-control.ts";
import { FrameType, isAnswer } from "./framing/frames.ts";
import { Grants } from "./framing/grants.ts";
import { Offers, offeredBytesMin } from "./framing/offers.ts";
import { ReplyTurns } from "./framing/reply-turns.ts";

const noBytes = Buffer.alloc(0);
/** The peer is told of calls that have waited this long, at most this often. */
const delayMs = 500;
/** Asking for room for this much is how a handler tests whether anything is queued. */
const probeBytesMin = 40 * 1024 * 1024;

export class LinkFlow {
  readonly #runtime: Runtime;
  readonly #control: FlowControl;
  readonly #writer: FrameWriter;
  readonly #requestOffers: Offers;
  readonly #replyOffers: Offers;
  readonly #requestGrants: Grants;
  readonly #replyGrants: Grants;
  readonly #mediumTurns = new ReplyTurns();
  readonly #largeTurns = new ReplyTurns();
  #reportedAtMs = Number.NEGATIVE_INFINITY;

  constructor(runtime: Runtime, control: FlowControl, writer: FrameWriter) {
    this.#runtime = runtime;
    this.#control = control;
    this.#writer = writer;
    const offers = (notice: number, kinds: readonly number[]): Offers =>
      new Offers(notice, (kind) => kinds.includes(kind), writer.enqueue.bind(writer));
    this.#requestOffers = offers(FlowNotice.requestOffer, control.requestKinds);
    this.#replyOffers = offers(FlowNotice.replyOffer, control.replyKinds);
    writer.offers = { requests: this.#requestOffers, replies: this.#replyOffers };
    this.#requestGrants = new Grants({
      admission: control.requests,
      claim: Claim.request,
      isExecuting: () => !control.isBlocked(),
      grant: (callId) => this.#notify(FlowNotice.requestGrant, callId),
      stillWaiting: () => this.reportDelay(Number.NEGATIVE_INFINITY),
    });
    this.#replyGrants = new Grants({
      admission: control.replies,
      claim: Claim.reply,
      isExecuting: () => true,
      grant: (callId) => this.#notify(FlowNotice.replyGrant, callId),
      stillWaiting: () => control.delayed(),
    });
  }

  /** Must see every frame that arrives. Throws FRAME_INVALID. */
  received(type: FrameType, kind: number, callId: number, payload: Buffer): void {
    if (type === FrameType.partial) this.#replyGrants.partArrived(callId, payload.length);
    else if (isAnswer(type)) this.#replyGrants.callEnded(callId);
    else if (type === FrameType.notice) this.#notice(kind, callId, payload);
  }

  /** Whether the request may produce a reply of this size now. `fits`: the send queue has room for it. */
  mayReply(request: object, sizeBytes: number, fits: boolean): boolean {
    if (sizeBytes < offeredBytesMin) return fits;
    const hasRoom = fits && this.#replyOffers.hasRoom(sizeBytes);
    if (sizeBytes >= probeBytesMin) return hasRoom && this.#mediumTurns.isEmpty && this.#largeTurns.isEmpty;
    const turns = sizeBytes > mediumBytesMax ? this.#largeTurns : this.#mediumTurns;
    return turns.take(request, hasRoom, this.#runtime.monotonicMs());
  }

  /** Call it once a request that {@link mayReply} has refused is answered. */
  endTurn(request: object): void {
    this.#mediumTurns.end(request);
    this.#largeTurns.end(request);
  }

  /** A request keeps its share until it is answered, which for a write is after its replication. */
  answered(callId: number): void {
    this.#requestGrants.callEnded(callId);
  }

  /** A call of the peer has been waiting since `sinceMs` on the monotonic clock, by default now. Returns that time. */
  reportDelay(sinceMs: number = this.#runtime.monotonicMs()): number {
    const nowMs = this.#runtime.monotonicMs();
    if (nowMs - Math.max(sinceMs, this.#reportedAtMs) >= delayMs) {
      this.#reportedAtMs = nowMs;
      this.#notify(FlowNotice.delay, 0);
    }
    return sinceMs;
  }

  close(): void {
    this.#requestGrants.close();
    this.#replyGrants.close();
  }

  #notice(kind: number, callId: number, payload: Buffer): void {
    if (kind === FlowNotice.requestOffer) this.#requestGrants.offered(callId, payload);
    else if (kind === FlowNotice.replyOffer) this.#replyGrants.offered(callId, payload);
    else if (kind === FlowNotice.requestGrant) this.#requestOffers.granted(callId);
    else if (kind === FlowNotice.replyGrant) this.#replyOffers.granted(callId);
    else if (kind === FlowNotice.delay) this.#control.delayed();
  }

  #notify(kind: number, callId: number): void {
    this.#writer.write(FrameType.notice, kind, callId, noBytes);
  }
}
