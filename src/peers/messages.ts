import type { About } from "../config/release.ts";

/** Who a peer is: an id that was chosen and an incarnation that was drawn at its start. */
export interface PeerIdentity {
  readonly id: string;
  readonly incarnation: string;
}

/** A peer and the address its links are made to. */
export interface PeerAddress extends PeerIdentity {
  readonly host: string;
  readonly port: number;
  /** Absent: it says nothing of itself, or it isn't told here. */
  readonly about?: About;
}

/** A request that came in over an authenticated link. */
export interface IncomingRequest {
  readonly from: PeerIdentity;
  /** A view into the bytes received: copy what outlives the operation. */
  readonly payload: Buffer;
  /** Whether a reply of that size can be queued now. One for which there is no room is dropped, and its caller told so. */
  hasRoom(sizeBytes: number): boolean;
  /**
   * Answers, at most once; does nothing when the link has closed meanwhile. The bytes are copied or sent at once, unless there are many
   * and `stays` says that nobody will write to them any more.
   */
  reply(payload: Uint8Array, stays?: boolean): void;
}

/** A request that came directly from its sender, not through a relay. */
export interface DirectRequest extends IncomingRequest {
  /** Sends a part of the answer ahead of {@link reply}. Only for request kinds whose callers expect that. */
  replyPartly(payload: Uint8Array, stays?: boolean): void;
}

/**
 * Serves the requests of one kind. It throws METHOD_UNKNOWN, at once, for one that is of a later release: its caller is told so. Any other throw is
 * a defect, closes the link and is logged.
 */
export type RequestHandler<R extends IncomingRequest = IncomingRequest> = (request: R) => void;

/**
 * Notices are small messages without a reply, for peers that speak protocol version 4. They never cause a socket write,
 * but go along with one, and may be lost. A source is asked for one whenever something is sent to a peer.
 */
export type NoticeSource = (to: PeerIdentity) => Uint8Array | undefined;
/** `payload` is valid during the call only. */
export type NoticeHandler = (from: PeerIdentity, payload: Buffer) => void;

/** The two possible ends of a call; exactly one of them is called, exactly once, never within `call` itself. */
export interface CallHandler {
  /** A view that is valid during the call only: copy what is kept. */
  reply(payload: Buffer): void;
  /** A part of the answer; the call goes on. Parts may arrive in any order, but before its end. */
  partial?(payload: Buffer): void;
  /**
   * PEER_REFUSED, PEER_UNREACHABLE, OVERLOADED, CLOSED: the request was never sent, outcome `none`.
   * METHOD_UNKNOWN: the peer is of a release that doesn't know it, outcome `none`.
   * LINK_LOST, DEADLINE_EXCEEDED: outcome `unknown` if the request had been handed to the network, else `none`.
   */
  failed(error: import("../base/errors.ts").RingcacheError): void;
}

/** What is known of a link to a peer. */
export type LinkEvent =
  /** Authenticated and open. */
  | "up"
  /** It was open and has closed, or an attempt ended otherwise than by the following. */
  | "down"
  /**
   * The peer's machine has closed a connection of the link in the regular way, as it does when a process ends. A network that
   * fails, and a firewall that rejects, can't. Told apart from the others, before or after them.
   */
  | "closed"
  /** The peer's address refuses connections: nobody listens there, or something on the way says so. */
  | "refused"
  /** The address answers as another node or incarnation. */
  | "replaced";
