/**
 * A carrier is a connection that the peer dialed and that also carries this node's calls to that peer. Both
 * nodes dial each other, so that each verifies the other's address and notices immediately when the other is
 * gone. Traffic in both directions, however, uses the connection dialed by the node with the lower id. A
 * tick's calls, replies and acknowledgements therefore leave in one write and wake the other process only
 * once.
 */
import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import type { Log } from "../telemetry/log.ts";
import type { FrameWriter } from "./frame-writer.ts";
import { FrameType, Refusal, unknownRequest } from "./framing/frames.ts";
import type { CallHandler, PeerIdentity } from "./messages.ts";
import type { PendingCalls } from "./pending.ts";

interface HandlerContext {
  readonly runtime: Runtime;
  readonly log: Log;
}

export interface CarrierUser {
  /** The connection has closed. Nothing written since its last flush was sent. */
  carrierLost(): void;
}

export interface Carrier {
  readonly writer: FrameWriter;
  readonly bytesIn: number;
  /** The calls made over this connection; they outlive their user, as their replies may still come. */
  readonly calls: PendingCalls;
  /** Sets the user to notify when the connection is lost. Undefined clears it. */
  carry(user: CarrierUser | undefined): void;
  /** Closes the connection and logs the reason. */
  invalid(code: "FRAME_INVALID" | "LINK_LOST", why: string): void;
}

/** Whether this node's calls to `peer` use the connection that `peer` dialed. */
export function usesPeerConnection(self: PeerIdentity, peer: PeerIdentity): boolean {
  return self.id > peer.id;
}

/** Delivers a reply, partial reply or refusal to the call's handler. Throws FRAME_INVALID if there is no such call. */
export function deliverAnswer(
  context: HandlerContext,
  calls: PendingCalls,
  type: FrameType,
  callId: number,
  payload: Buffer,
): void {
  const handler = type === FrameType.partial ? calls.find(callId) : calls.take(callId);
  if (handler === undefined)
    throw new RingcacheError("FRAME_INVALID", `a reply to the unknown call ${callId}`);
  calls.answers++;
  try {
    if (type === FrameType.reply) handler.reply(payload);
    else if (type === FrameType.partial) handler.partial?.(payload);
    else handler.failed(refusalOf(payload));
  } catch (error) {
    context.log.error({ event: "defect-survived", where: "peers", err: error }, "a call's handler threw");
  }
}

/** Fails a call asynchronously, because `call` must never invoke its handler synchronously. */
export function failSoon(context: HandlerContext, handler: CallHandler, error: RingcacheError): void {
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
  // The request was executed, but its reply was dropped.
  const options = { outcome: "unknown" } as const;
  return payload[0] === Refusal.tooLarge
    ? new RingcacheError("VALUE_TOO_LARGE", "the reply exceeds the peer message size limit", options)
    : new RingcacheError("LINK_LOST", "the reply was dropped: the send queue to this node is full", options);
}

export function unexpectedFrame(type: FrameType): RingcacheError {
  return new RingcacheError("FRAME_INVALID", `unexpected frame of type ${type}`);
}
