/**
 * Calls to a peer that has no address, such as a client or a node behind NAT. They use the connection that
 * the peer dialed. Without one they fail immediately, because only the peer can reconnect.
 */
import { RingcacheError } from "../base/errors.ts";
import type { Timer } from "../base/runtime.ts";
import { type Carrier, type CarrierUser, failSoon } from "./carrier.ts";
import type { LinkContext } from "./context.ts";
import { FrameType, oversizeError } from "./framing/frames.ts";
import type { CallHandler, PeerAddress, PeerIdentity } from "./messages.ts";
import type { EndedCall } from "./pending.ts";

/** Calls end within this time after their deadline. */
const sweepMs = 10;

/** Whether the peer accepts no connections. */
export function hasNoAddress({ port }: PeerAddress): boolean {
  return port === 0;
}

export class ReturnLinks {
  readonly #context: LinkContext;
  /** By incarnation. */
  readonly #links = new Map<string, ReturnLink>();

  constructor(context: LinkContext) {
    this.#context = context;
  }

  /** Like `Peers.call`. `find` returns the latest open connection that the peer dialed. */
  call(
    peer: PeerIdentity,
    kind: number,
    payload: Uint8Array,
    timeoutMs: number,
    handler: CallHandler,
    find: () => Carrier | undefined,
  ): void {
    const { id, incarnation } = peer;
    let link = this.#links.get(incarnation);
    if (link === undefined) {
      const carrier = find();
      if (carrier === undefined) {
        const message = `${id} has no connection to this node at the moment`;
        failSoon(this.#context, handler, new RingcacheError("PEER_UNREACHABLE", message));
        return;
      }
      const added = new ReturnLink(this.#context, peer, carrier, () => {
        if (this.#links.get(incarnation) === added) this.#links.delete(incarnation);
      });
      this.#links.set(incarnation, added);
      link = added;
    }
    link.call(kind, payload, timeoutMs, handler);
  }

  /** Called when the peer has opened a new connection, which replaces its previous one. */
  renew({ incarnation }: PeerIdentity): void {
    this.#links.delete(incarnation);
  }
}

class ReturnLink implements CarrierUser {
  readonly #context: LinkContext;
  readonly #peer: PeerIdentity;
  readonly #carrier: Carrier;
  readonly #over: () => void;
  #sweepTimer: Timer | undefined;
  #sweepAtMs = Number.POSITIVE_INFINITY;

  /** `over` is called when the connection is lost, after which this link must not be used. */
  constructor(context: LinkContext, peer: PeerIdentity, carrier: Carrier, over: () => void) {
    this.#context = context;
    this.#peer = peer;
    this.#carrier = carrier;
    this.#over = over;
    carrier.carry(this);
  }

  call(kind: number, payload: Uint8Array, timeoutMs: number, handler: CallHandler): void {
    const { runtime, inFlightCallsMax, queuedBytesMax } = this.#context;
    const { calls, writer } = this.#carrier;
    const { id } = this.#peer;
    const why = oversizeError(payload.length);
    if (why !== undefined) {
      failSoon(this.#context, handler, why);
      return;
    }
    const deadlineMs = runtime.monotonicMs() + timeoutMs;
    const hasRoom = writer.hasRoom(payload.length, queuedBytesMax);
    const callId = hasRoom ? calls.add(handler, deadlineMs, writer.framesWritten + 1) : -1;
    if (callId < 0) {
      const message = `the link to ${id} is overloaded: too many queued bytes or pending calls`;
      failSoon(this.#context, handler, new RingcacheError("OVERLOADED", message));
      if (calls.abandoned * 2 < inFlightCallsMax) return;
      // Half of the slots hold timed-out calls, so the peer is unlikely to answer the rest.
      runtime.soon(() => this.#carrier.invalid("FRAME_INVALID", "the peer leaves calls unanswered"));
      return;
    }
    if (deadlineMs + sweepMs < this.#sweepAtMs) this.#armSweep(deadlineMs);
    writer.write(FrameType.request, kind, callId, payload);
    writer.offers?.requests.calledBy(callId, handler);
  }

  carrierLost(): void {
    this.#sweepTimer?.cancel();
    this.#over();
    const flushed = this.#carrier.writer.framesFlushed;
    const calls = this.#carrier.calls.abandonAll();
    const message = `the connection from ${this.#peer.id} was closed or lost`;
    // Fail the calls asynchronously, because their callers may be on the stack.
    this.#context.runtime.soon(() => this.#fail(calls, "LINK_LOST", message, flushed));
  }

  #armSweep(deadlineMs: number): void {
    const { runtime } = this.#context;
    this.#sweepTimer?.cancel();
    this.#sweepAtMs = deadlineMs + sweepMs;
    // Read pending replies before timing calls out.
    const sweep = (): void => runtime.soon(() => this.#sweep());
    this.#sweepTimer = runtime.after(this.#sweepAtMs - runtime.monotonicMs(), sweep);
  }

  #sweep(): void {
    const { calls } = this.#carrier;
    this.#sweepAtMs = Number.POSITIVE_INFINITY;
    const late = calls.expire(this.#context.runtime.monotonicMs());
    const next = calls.nextDeadlineMs();
    if (next !== Number.POSITIVE_INFINITY) this.#armSweep(next);
    this.#fail(late, "DEADLINE_EXCEEDED", `${this.#peer.id} didn't answer in time`, Number.POSITIVE_INFINITY);
  }

  /** `flushed`: the number of the last frame that was handed to the network. */
  #fail(
    calls: readonly EndedCall[],
    code: "LINK_LOST" | "DEADLINE_EXCEEDED",
    message: string,
    flushed: number,
  ): void {
    for (const { handler, frame } of calls) {
      const outcome = frame <= flushed ? "unknown" : "none";
      try {
        handler.failed(new RingcacheError(code, message, { outcome }));
      } catch (error) {
        const { log } = this.#context;
        log.error({ event: "defect-survived", where: "peers", err: error }, "a call's handler threw");
      }
    }
  }
}
