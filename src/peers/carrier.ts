/**
 * A connection that the other side made, used for this node's calls to it as well. Two nodes dial each other, so that each
 * knows whom it reaches and learns at once when the other is gone; but what either says goes over the one connection that
 * the node with the lower id made. So calls, answers and acknowledgements of one turn leave in one write, and wake the
 * other process once.
 */
import { RingcacheError } from "../base/errors.ts";
import type { LinkContext } from "./context.ts";
import type { FrameWriter } from "./frame-writer.ts";
import { FrameType, Refusal, unknownRequest } from "./frames.ts";
import type { CallHandler, PeerIdentity } from "./messages.ts";
import type { PendingCalls } from "./pending.ts";

export interface CarrierUser {
  /** The connection is over; nothing that was written since its last flush has been sent. */
  carrierLost(): void;
}

export interface Carrier {
  readonly writer: FrameWriter;
  readonly bytesIn: number;
  /** The calls made over this connection; they outlive their user, as their replies may still come. */
  readonly calls: PendingCalls;
  /** Tells `user` from now on when the connection is lost; undefined: nobody. */
  carry(user: CarrierUser | undefined): void;
  /** Closes the connection and says why. */
  invalid(code: "FRAME_INVALID" | "LINK_LOST", why: string): void;
}

/** Whether this node's calls to `peer` go over the connection that `peer` made. */
export function goesOverTheirs(self: PeerIdentity, peer: PeerIdentity): boolean {
  return self.id > peer.id;
}

/** Hands a reply, or that there is none, to the caller. Throws FRAME_INVALID if there is no such call. */
export function deliverAnswer(
  context: LinkContext,
  calls: PendingCalls,
  type: FrameType,
  callId: number,
  payload: Buffer,
): void {
  const handler = type === FrameType.partial ? calls.find(callId) : calls.take(callId);
  if (handler === undefined)
    throw new RingcacheError("FRAME_INVALID", `a reply to the unknown call ${callId}`);
  try {
    if (type === FrameType.reply) handler.reply(payload);
    else if (type === FrameType.partial) handler.partial?.(payload);
    else handler.failed(refusalOf(payload));
  } catch (error) {
    context.log.error({ event: "defect-survived", where: "peers", err: error }, "a call's handler threw");
  }
}

/** Fails one call in a later turn, as `call` itself must not. */
export function failSoon(context: LinkContext, handler: CallHandler, error: RingcacheError): void {
  context.runtime.soon(() => {
    try {
      handler.failed(error);
    } catch (thrown) {
      context.log.error({ event: "defect-survived", where: "peers", err: thrown }, "a call's handler threw");
    }
  });
}

function refusalOf(payload: Buffer): RingcacheError {
  if (payload[0] === Refusal.unknown) return unknownRequest("the other node");
  // The request was carried out, and its reply dropped.
  const options = { outcome: "unknown" } as const;
  return payload[0] === Refusal.tooLarge
    ? new RingcacheError("VALUE_TOO_LARGE", "the reply exceeds the peer message size limit", options)
    : new RingcacheError("LINK_LOST", "the reply was dropped: the send queue to this node is full", options);
}

export function outOfTurn(type: FrameType): RingcacheError {
  return new RingcacheError("FRAME_INVALID", `unexpected frame of type ${type}`);
}
