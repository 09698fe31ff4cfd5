/** An outbound connection. It connects, authenticates, and then carries requests and replies in both directions. */

import type { KeyObject } from "node:crypto";
import { messageOf, RingcacheError } from "../base/errors.ts";
import { inNeutralContext } from "../base/neutral-context.ts";
import type { Timer } from "../base/runtime.ts";
import { formatAddress } from "../net/addresses.ts";
import { unexpectedFrame } from "./carrier.ts";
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
  decodeWelcome,
  encodeHello,
  encodeProof,
  randomBytes,
  sameIdentity,
} from "./handshake.ts";
import { LinkIntake } from "./intake.ts";
import type { PeerAddress } from "./messages.ts";
import { Requests, type RequestsOwner } from "./requests.ts";
import type { ByteStream, CloseReason, StreamHandlers } from "./transport.ts";

/**
 * Why a connection ended. `refused`: connection refused. `replaced`: a different node or incarnation
 * answered. `lost`: any other reason.
 */
export type DialEnd = "refused" | "replaced" | "lost";

export interface DialOwner {
  /** Authenticated: requests may be written. */
  opened(): void;
  /** A reply, partial reply or refusal has arrived. */
  answer(type: FrameType, callId: number, payload: Buffer): void;
  /**
   * The timeout has passed on an accepted connection. With this method, the handshake continues for up to
   * {@link handshakeTimeoutsMax} timeouts, because a new one would only add to a slow peer's work.
   */
  overdue?(error: Error): void;
  /** At most once, and not after `destroy` or `end`. */
  ended(end: DialEnd, error: Error | undefined): void;
}

/** When a process exits, the kernel closes all its connections within this time, even under load. */
const lingerMs = 500;
const handshakeTimeoutsMax = 5;

export class Dial implements StreamHandlers, FrameHandler, RequestsOwner {
  readonly writer: FrameWriter;
  readonly #context: LinkContext;
  readonly #peer: PeerAddress;
  readonly #owner: DialOwner;
  readonly #stream: ByteStream;
  readonly #decoder: FrameDecoder;
  readonly #intake: LinkIntake;
  #timeout: Timer;
  readonly #secret: KeyObject;
  /** The hello message as sent, kept because the welcome's MAC covers it. */
  readonly #hello: Buffer;
  /** A process accepted the connection, and closed it during the handshake. */
  wasRejected = false;
  /** The other machine has accepted the connection. */
  isConnected = false;
  #open = false;
  #over = false;
  #closed: (() => void) | undefined;
  /** The callback of {@link linger}, while waiting to see how the connection closes. */
  #lingering: (() => void) | undefined;
  #bytesIn = 0;
  /** Serves the peer's requests once the connection is open. */
  readonly #requests: Requests;

  constructor(context: LinkContext, peer: PeerAddress, timeoutMs: number, owner: DialOwner) {
    const { runtime, platform: clusterName, protocols, secrets, self, protections } = context;
    this.#context = context;
    this.#peer = peer;
    this.#owner = owner;
    this.#decoder = new FrameDecoder(this, handshakeFrameSizeBytesMax, context.transientKinds);
    const hello = { clusterName, from: self, to: peer, protocols };
    this.#secret = secrets[0]!;
    this.#hello = encodeHello(this.#secret, hello, runtime.randomBytes(randomBytes));
    this.#timeout = this.#armTimeout(timeoutMs, 1);
    const wanted = {
      protection: protections.towards(peer),
      names: [peer.id, peer.host],
      platform: clusterName,
      secrets,
    };
    this.#stream = inNeutralContext(() => context.transport.connect(peer.host, peer.port, this, wanted));
    this.#intake = new LinkIntake(runtime, this.#stream, this.#decoder, (thrown) =>
      this.invalid("FRAME_INVALID", messageOf(thrown)),
    );
    this.writer = new FrameWriter(runtime, this.#stream, context.orderedKinds);
    this.#requests = new Requests(context, peer, this);
  }

  /** The peer's requests that have not been answered. */
  get inFlightIncoming(): number {
    return this.#requests.inFlight;
  }

  /** See {@link FrameDecoder.heldBytes}. */
  get receivingBytes(): number {
    return this.#decoder.heldBytes;
  }

  get bytesIn(): number {
    return this.#bytesIn;
  }

  accepted(): void {
    this.isConnected = true;
  }

  open(): void {
    if (this.#over) return;
    this.isConnected = true;
    this.writer.write(FrameType.hello, 0, 0, this.#hello);
    this.writer.flush();
  }

  data(bytes: Buffer): void {
    if (this.#over) return;
    this.#bytesIn += bytes.length;
    this.#intake.push(bytes);
  }

  frame(type: FrameType, kind: number, callId: number, payload: Buffer): void {
    this.#requests.flow?.received(type, kind, callId, payload);
    if (this.#open) {
      if (isAnswer(type)) this.#owner.answer(type, callId, payload);
      else if (type === FrameType.request) this.#requests.request(kind, callId, payload);
      else if (type === FrameType.notice) this.#requests.notice(kind, payload);
      else throw unexpectedFrame(type);
    } else if (type === FrameType.welcome) this.#welcome(payload);
    else throw unexpectedFrame(type);
  }

  close(reason: CloseReason): void {
    if (reason.error === undefined) this.#lingering?.();
    this.#lingering = undefined;
    this.wasRejected = !this.#open && this.isConnected;
    this.#finish(reason.refused && !this.#open ? "refused" : "lost", reason.error);
    this.#closed?.();
    this.#closed = undefined;
  }

  /** Closes the connection and logs the reason, after a protocol violation or a request that couldn't be handled. */
  invalid(code: "FRAME_INVALID" | "LINK_LOST" | "OVERLOADED" | "INTERNAL", why: string): void {
    if (this.#over) return;
    const { id } = this.#peer;
    const remote = formatAddress(this.#peer);
    this.#context.log.warn({ event: "link-closed", peer: id, remote, code }, `closing the link: ${why}`);
    this.#finish("lost", new RingcacheError(code, why));
  }

  /** Closes immediately, without notifying the owner. */
  destroy(): void {
    this.#stop();
    this.#stream.destroy();
  }

  /**
   * Stops sending and receiving. Calls `closed` if the peer's machine closes the connection cleanly within
   * `lingerMs`.
   */
  linger(closed: () => void): void {
    this.#lingering = closed;
    this.#stop();
    const { runtime } = this.#context;
    runtime.after(lingerMs, () => {
      // Read pending input first: if this event loop stalled, the close may already have arrived.
      runtime.soon(() => {
        this.#lingering = undefined;
        this.#stream.destroy();
      });
    });
  }

  /** Sends the queued data, closes, and then calls `closed`. Doesn't notify the owner. */
  end(closed: () => void): void {
    if (!this.#open || this.#over) {
      this.destroy();
      closed();
      return;
    }
    this.#closed = closed;
    this.writer.finish();
    this.#stop();
    this.#stream.end();
  }

  #armTimeout(timeoutMs: number, count: number): Timer {
    const { runtime } = this.#context;
    const expire = (): void => {
      if (this.#open || this.#over) return;
      const error = new Error(`no answer within ${count * timeoutMs} ms`);
      if (this.isConnected && this.#owner.overdue !== undefined && count < handshakeTimeoutsMax) {
        this.#timeout = this.#armTimeout(timeoutMs, count + 1);
        this.#owner.overdue(error);
      } else this.#finish("lost", error);
    };
    // Read pending input first, so that a stall of this event loop isn't mistaken for a silent peer.
    return runtime.after(timeoutMs, () => runtime.soon(expire));
  }

  #welcome(payload: Buffer): void {
    const { protocols } = this.#context;
    const welcome = decodeWelcome(this.#secret, payload, this.#hello);
    if (welcome === undefined) {
      throw new RingcacheError("FRAME_INVALID", "the peer doesn't have the cluster secret");
    }
    const { id, incarnation } = welcome.from;
    if (!sameIdentity(welcome.from, this.#peer)) {
      this.#finish("replaced", new Error(`${id} (${incarnation}) answers there`));
      return;
    }
    if (commonVersion(protocols, welcome.protocols) === undefined) {
      const theirs = `peer protocol versions ${welcome.protocols.join(" to ")}`;
      this.#finish("lost", new Error(`${id} speaks ${theirs}, this node ${protocols.join(" to ")}`));
      return;
    }
    this.writer.write(FrameType.proof, 0, 0, encodeProof(this.#secret, this.#hello, payload));
    this.#open = true;
    this.#requests.start();
    this.#timeout.cancel();
    this.#decoder.sizeBytesMax = frameSizeBytesMax;
    this.#owner.opened();
  }

  #finish(end: DialEnd, error: Error | undefined): void {
    if (this.#over) return;
    this.destroy();
    this.#owner.ended(end, error);
  }

  #stop(): void {
    this.#over = true;
    this.#timeout.cancel();
    this.#decoder.stop();
    this.#requests.stop();
    this.writer.close();
  }
}
