/**
 * An inbound connection. It authenticates the peer, then receives requests and sends replies. It can also be
 * the {@link Carrier} of this node's own calls.
 */

import type { KeyObject } from "node:crypto";
import { messageOf, RingcacheError } from "../base/errors.ts";
import type { Timer } from "../base/runtime.ts";
import { type Carrier, type CarrierUser, deliverAnswer, unexpectedFrame } from "./carrier.ts";
import type { LinkContext } from "./context.ts";
import { FrameWriter } from "./frame-writer.ts";
import {
  FrameDecoder,
  type FrameHandler,
  FrameType,
  frameSizeBytesMax,
  handshakeFrameSizeBytesMax,
  isAnswer,
} from "./framing/frames.ts";
import {
  commonVersion,
  decodeHello,
  encodeWelcome,
  type Hello,
  isValidProof,
  randomBytes,
  sameIdentity,
} from "./handshake.ts";
import { LinkIntake } from "./intake.ts";
import type { PeerIdentity } from "./messages.ts";
import { PendingCalls } from "./pending.ts";
import { RequestGate } from "./request-gate.ts";
import { Requests, type RequestsOwner } from "./requests.ts";
import type { ByteStream, CloseReason, StreamHandlers } from "./transport.ts";

/** How long a connection may stay unauthenticated. A throttled process can need seconds for its first handshakes. */
export const authenticationTimeoutMs = 10_000;

export interface IncomingOwner {
  authenticated(link: IncomingLink): void;
  /** Called once. `byPeer` is true if the peer's machine closed the connection cleanly. */
  closed(link: IncomingLink, byPeer: boolean): void;
}

/** A hello that was welcomed and whose proof is awaited. */
interface Challenge extends Hello {
  /** The secret that the hello was signed with. */
  readonly secret: KeyObject;
  readonly message: Buffer;
  readonly welcome: Buffer;
}

export class IncomingLink implements StreamHandlers, FrameHandler, RequestsOwner, Carrier {
  readonly writer: FrameWriter;
  readonly calls: PendingCalls;
  readonly #context: LinkContext;
  readonly #stream: ByteStream;
  readonly #owner: IncomingOwner;
  readonly #decoder: FrameDecoder;
  readonly #intake: LinkIntake;
  readonly #timeout: Timer;
  /**
   * This node's identity when the connection was accepted. A connection addressed to a different identity is
   * rejected.
   */
  readonly #self: PeerIdentity;
  #challenge: Challenge | undefined;
  /** Set once the peer has authenticated. */
  #requests: Requests | undefined;
  #gate: RequestGate | undefined;
  #user: CarrierUser | undefined;
  #over = false;
  #bytesIn = 0;
  #closed: (() => void) | undefined;

  constructor(context: LinkContext, stream: ByteStream, owner: IncomingOwner) {
    this.#context = context;
    this.#stream = stream;
    this.#owner = owner;
    this.#self = context.self;
    this.#decoder = new FrameDecoder(this, handshakeFrameSizeBytesMax, context.transientKinds);
    this.#intake = new LinkIntake(context.runtime, stream, this.#decoder, (thrown) =>
      this.invalid("FRAME_INVALID", messageOf(thrown)),
    );
    this.writer = new FrameWriter(context.runtime, stream, context.orderedKinds);
    this.calls = new PendingCalls(context.inFlightCallsMax);
    this.#timeout = context.runtime.after(authenticationTimeoutMs, () => {
      // Read pending input first: if this event loop stalled, the handshake may already have arrived.
      context.runtime.soon(() => {
        if (this.#requests === undefined) this.destroy();
      });
    });
  }

  /** The peer's identity; undefined before authentication and after the connection has closed. */
  get from(): PeerIdentity | undefined {
    return this.#over ? undefined : this.#requests?.from;
  }

  /** The authenticated peer's identity, which remains available after the connection has closed. */
  get peer(): PeerIdentity | undefined {
    return this.#requests?.from;
  }

  /** Requests that have not been answered. */
  get inFlight(): number {
    return this.#requests?.inFlight ?? 0;
  }

  /** Memory held for partially received messages, and for requests that wait at the gate. */
  get receivingBytes(): number {
    return this.#decoder.heldBytes + (this.#gate?.heldBytes ?? 0);
  }

  get bytesIn(): number {
    return this.#bytesIn;
  }

  data(bytes: Buffer): void {
    if (this.#over) return;
    this.#bytesIn += bytes.length;
    this.#intake.push(bytes);
  }

  frame(type: FrameType, kind: number, callId: number, payload: Buffer): void {
    this.#requests?.flow?.received(type, kind, callId, payload);
    if (this.#gate !== undefined) {
      if (type === FrameType.request) this.#gate.request(kind, callId, payload);
      else if (type === FrameType.notice) this.#gate.notice(kind, payload);
      else if (isAnswer(type)) deliverAnswer(this.#context, this.calls, type, callId, payload);
      else throw unexpectedFrame(type);
    } else if (this.#challenge === undefined && type === FrameType.hello) this.#hello(payload);
    else if (this.#challenge !== undefined && type === FrameType.proof) this.#proof(this.#challenge, payload);
    else throw unexpectedFrame(type);
  }

  close({ error }: CloseReason): void {
    const byPeer = !this.#over && error === undefined;
    this.#stop();
    this.#owner.closed(this, byPeer);
    this.#closed?.();
    this.#closed = undefined;
  }

  /** Whether this connection already carries this node's calls. */
  get carries(): boolean {
    return this.#user !== undefined;
  }

  carry(user: CarrierUser | undefined): void {
    this.#user = user;
  }

  /** Closes at once. */
  destroy(): void {
    this.#stop();
    this.#stream.destroy();
  }

  /** Closes after what was written has been sent, then calls `closed`. Takes no more requests. */
  end(closed: () => void): void {
    this.#closed = closed;
    this.writer.finish();
    this.#stop();
    this.#stream.end();
  }

  /**
   * Closes the connection. An unauthenticated peer gets no reply and is logged only at debug level, so it
   * can't fill the disk with log lines.
   */
  invalid(code: "FRAME_INVALID" | "LINK_LOST" | "OVERLOADED" | "INTERNAL", why: string): void {
    if (this.#over) return;
    const from = this.#requests?.from;
    const { log } = this.#context;
    const { remote } = this.#stream;
    if (from === undefined)
      log.debug({ event: "stranger", remote, code }, `rejected a peer connection: ${why}`);
    else log.warn({ event: "link-closed", peer: from.id, remote, code }, `closing the link: ${why}`);
    this.destroy();
  }

  #hello(payload: Buffer): void {
    const { secrets, platform, protocols, runtime } = this.#context;
    for (const secret of secrets) {
      const hello = decodeHello(secret, platform, payload);
      if (hello === undefined) continue;
      // Copied: the view would hold the whole chunk it came in.
      const message = Buffer.from(payload);
      const answer = { from: this.#self, protocols };
      const welcome = encodeWelcome(secret, answer, runtime.randomBytes(randomBytes), message);
      this.#challenge = { ...hello, secret, message, welcome };
      this.writer.write(FrameType.welcome, 0, 0, welcome);
      this.writer.flush();
      return;
    }
    throw new RingcacheError("FRAME_INVALID", "invalid hello for this cluster");
  }

  #proof({ from, to, protocols, secret, message, welcome }: Challenge, payload: Buffer): void {
    const { protocols: ours, protections } = this.#context;
    if (!sameIdentity(to, this.#self) || !isValidProof(secret, payload, message, welcome)) {
      throw new RingcacheError("FRAME_INVALID", "invalid proof of identity");
    }
    protections.check(from, this.#stream);
    if (commonVersion(ours, protocols) === undefined) {
      throw new RingcacheError("FRAME_INVALID", "no common protocol version");
    }
    this.#requests = new Requests(this.#context, from, this);
    this.#requests.start();
    this.#gate = new RequestGate(this.#context, this.#requests, () => this.destroy());
    this.#timeout.cancel();
    this.#decoder.sizeBytesMax = frameSizeBytesMax;
    this.#owner.authenticated(this);
  }

  #stop(): void {
    if (this.#over) return;
    this.#over = true;
    this.#timeout.cancel();
    this.#decoder.stop();
    this.#requests?.stop();
    this.#gate?.stop();
    this.writer.close();
    const user = this.#user;
    this.#user = undefined;
    user?.carrierLost();
  }
}
