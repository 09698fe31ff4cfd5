/** One connection that this node makes: it connects, authenticates, and then carries requests and replies, of both sides. */
import type { KeyObject } from "node:crypto";
import { messageOf, RingcacheError } from "../base/errors.ts";
import type { Timer } from "../base/runtime.ts";
import { formatAddress } from "../net/addresses.ts";
import { outOfTurn } from "./carrier.ts";
import type { LinkContext } from "./context.ts";
import { FrameWriter } from "./frame-writer.ts";
import {
  FrameDecoder,
  type FrameHandler,
  FrameType,
  frameSizeBytesMaxOf,
  handshakeFrameSizeBytesMax,
  isAnswer,
} from "./frames.ts";
import {
  commonVersion,
  decodeWelcome,
  encodeHello,
  encodeProof,
  randomBytes,
  sameIdentity,
} from "./handshake.ts";
import { Intake } from "./intake.ts";
import type { PeerAddress } from "./messages.ts";
import { Requests, type RequestsOwner } from "./requests.ts";
import type { ByteStream, CloseReason, StreamHandlers } from "./transport.ts";

/** Why a connection is over: its address refused it, another node or incarnation answered there, or anything else. */
export type DialEnd = "refused" | "replaced" | "lost";

export interface DialOwner {
  /** Authenticated: requests may be written. */
  opened(): void;
  /** A reply, or a refusal to give one. */
  answer(type: FrameType, callId: number, payload: Buffer): void;
  /** At most once, and not after `destroy` or `end`. */
  ended(end: DialEnd, error: Error | undefined): void;
}

/** A machine closes all connections of a process that ends soon after one another, even if it has much else to do. */
const lingerMs = 500;

export class Dial implements StreamHandlers, FrameHandler, RequestsOwner {
  readonly writer: FrameWriter;
  readonly #context: LinkContext;
  readonly #peer: PeerAddress;
  readonly #owner: DialOwner;
  readonly #stream: ByteStream;
  readonly #decoder: FrameDecoder;
  readonly #intake: Intake;
  readonly #timeout: Timer;
  readonly #secret: KeyObject;
  /** What was sent; the welcome's MAC covers it. */
  readonly #hello: Buffer;
  /** Of the protocol, once the connection is open. */
  version = 0;
  /** A process accepted the connection, and closed it during the handshake. */
  wasRejected = false;
  #isConnected = false;
  #open = false;
  #over = false;
  #closed: (() => void) | undefined;
  /** While it waits for how the connection ends. */
  #lingering: (() => void) | undefined;
  #bytesIn = 0;
  /** The peer's, once the connection is open. */
  readonly #requests: Requests;

  constructor(context: LinkContext, peer: PeerAddress, timeoutMs: number, owner: DialOwner) {
    const { runtime, platform, protocols, secrets, self, protections } = context;
    this.#context = context;
    this.#peer = peer;
    this.#owner = owner;
    this.#decoder = new FrameDecoder(this, handshakeFrameSizeBytesMax, context.briefKinds);
    const hello = { platform, from: self, to: peer, protocols };
    this.#secret = secrets[0]!;
    this.#hello = encodeHello(this.#secret, hello, runtime.randomBytes(randomBytes));
    this.#timeout = runtime.after(timeoutMs, () => {
      // The answer may be among the input that is ready: an event loop that stalled isn't the peer's silence.
      runtime.soon(() => {
        if (!this.#open) this.#finish("lost", new Error(`no answer within ${timeoutMs} ms`));
      });
    });
    const wanted = { protection: protections.towards(peer), names: [peer.id, peer.host], platform, secrets };
    this.#stream = context.transport.connect(peer.host, peer.port, this, wanted);
    this.#intake = new Intake(runtime, this.#stream, this.#decoder, (thrown) =>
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
    this.#isConnected = true;
  }

  open(): void {
    if (this.#over) return;
    this.#isConnected = true;
    this.writer.write(FrameType.hello, 0, 0, this.#hello);
    this.writer.flush();
  }

  data(bytes: Buffer): void {
    if (this.#over) return;
    this.#bytesIn += bytes.length;
    this.#intake.push(bytes);
  }

  frame(type: FrameType, kind: number, callId: number, payload: Buffer): void {
    if (this.#open) {
      if (isAnswer(type)) this.#owner.answer(type, callId, payload);
      else if (type === FrameType.request) this.#requests.request(kind, callId, payload);
      else if (type === FrameType.notice) this.#requests.notice(kind, payload);
      else throw outOfTurn(type);
    } else if (type === FrameType.welcome) this.#welcome(payload);
    else throw outOfTurn(type);
  }

  close(reason: CloseReason): void {
    if (reason.error === undefined) this.#lingering?.();
    this.#lingering = undefined;
    this.wasRejected = !this.#open && this.#isConnected;
    this.#finish(reason.refused && !this.#open ? "refused" : "lost", reason.error);
    this.#closed?.();
    this.#closed = undefined;
  }

  /** The peer broke the protocol, or a request of its couldn't be dealt with: closes the connection and says so. */
  invalid(code: "FRAME_INVALID" | "LINK_LOST" | "OVERLOADED" | "INTERNAL", why: string): void {
    if (this.#over) return;
    const { id } = this.#peer;
    const remote = formatAddress(this.#peer);
    this.#context.log.warn({ event: "link-closed", peer: id, remote, code }, `closing the link: ${why}`);
    this.#finish("lost", new RingcacheError(code, why));
  }

  /** Closes at once; the owner is not told. */
  destroy(): void {
    this.#stop();
    this.#stream.destroy();
  }

  /** Takes and sends nothing more; calls `closed` if the peer's machine closes the connection within a moment. */
  linger(closed: () => void): void {
    this.#lingering = closed;
    this.#stop();
    const { runtime } = this.#context;
    runtime.after(lingerMs, () => {
      // Its end may be among the input that is ready, if this event loop stalled.
      runtime.soon(() => {
        this.#lingering = undefined;
        this.#stream.destroy();
      });
    });
  }

  /** Closes after what was written has been sent, then calls `closed`; the owner is not told. */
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
    const version = commonVersion(protocols, welcome.protocols);
    if (version === undefined) {
      const theirs = `peer protocol versions ${welcome.protocols.join(" to ")}`;
      this.#finish("lost", new Error(`${id} speaks ${theirs}, this node ${protocols.join(" to ")}`));
      return;
    }
    this.version = version;
    this.writer.write(FrameType.proof, 0, 0, encodeProof(this.#secret, this.#hello, payload));
    this.#open = true;
    this.#requests.start();
    this.#timeout.cancel();
    this.writer.sizeBytesMax = frameSizeBytesMaxOf(version);
    this.#decoder.sizeBytesMax = this.writer.sizeBytesMax;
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
