import type { About } from "../config/release.ts";

/** Identifies a peer by its configured id and a random incarnation generated when it starts. */
export interface PeerIdentity {
  readonly id: string;
  readonly incarnation: string;
}

/** A peer and the address its links are made to. */
export interface PeerAddress extends PeerIdentity {
  readonly host: string;
  readonly port: number;
  /** Absent if the peer advertises no metadata, or if the source of this address omits it. */
  readonly about?: About;
}

/** Decides which of the peers that connect to this node may send it requests. */
export interface PeerAccess {
  /** The request kinds that any authenticated peer may send. */
  readonly publicKinds: readonly number[];
  knows(peer: PeerIdentity): boolean;
  /** Looks for a peer that isn't known yet. Takes a bounded time, and never rejects. */
  lookUp(peer: PeerIdentity): Promise<boolean>;
}

/** A request that came in over an authenticated link. */
export interface IncomingRequest {
  readonly from: PeerIdentity;
  /** A view into the bytes received: copy what outlives the operation. */
  readonly payload: Buffer;
  /**
   * Whether a reply of this size can be queued now. A reply that doesn't fit is dropped, and the caller gets
   * a refusal.
   */
  hasRoom(sizeBytes: number): boolean;
  /**
   * Sends the reply, at most once. Does nothing if the link has closed. The payload is copied or sent
   * immediately, unless it is large and `isImmutable` promises that it won't be modified.
   */
  reply(payload: Uint8Array, isImmutable?: boolean): void;
}

/** A request that came directly from its sender, not through a relay. */
export interface DirectRequest extends IncomingRequest {
  /** Sends a part of the answer ahead of {@link reply}. Only for request kinds whose callers expect that. */
  replyPartly(payload: Uint8Array, isImmutable?: boolean): void;
}

/**
 * Serves the requests of one kind. If a request needs a later release, the handler throws METHOD_UNKNOWN
 * synchronously, which is reported to the caller. Any other exception is an internal error: it is logged and
 * closes the link.
 */
export type RequestHandler<R extends IncomingRequest = IncomingRequest> = (request: R) => void;

/**
 * Notices are small messages without a reply. They piggyback on
 * other socket writes, never cause one, and may be lost. Each source is polled whenever something is sent to
 * a peer.
 */
export type NoticeSource = (to: PeerIdentity) => Uint8Array | undefined;
/** `payload` is valid during the call only. */
export type NoticeHandler = (from: PeerIdentity, payload: Buffer) => void;

/**
 * Receives the outcome of a call. Exactly one of `reply` and `failed` is called, exactly once, and never
 * synchronously from `call`.
 */
export interface CallHandler {
  /** A view that is valid during the call only: copy what is kept. */
  reply(payload: Buffer): void;
  /** A partial reply; the call stays open. Partial replies may arrive in any order, but always before the call ends. */
  partial?(payload: Buffer): void;
  /** Called when a request that waited for a grant is about to be sent. A result is sent in its place. */
  replacement?(): Uint8Array | undefined;
  /**
   * - PEER_REFUSED, PEER_UNREACHABLE, OVERLOADED, CLOSED: the request was never sent, outcome `none`.
   * - METHOD_UNKNOWN: the peer's release doesn't support the request, outcome `none`.
   * - LINK_LOST, DEADLINE_EXCEEDED: outcome `unknown` if the request had been handed to the network, else
   *   `none`.
   */
  failed(error: import("../base/errors.ts").RingcacheError): void;
}

/** A change in the state of the link to a peer. */
export type LinkEvent =
  /** Authenticated and open. */
  | "up"
  /** An open link has closed, or a connection attempt failed for a reason not listed below. */
  | "down"
  /**
   * The peer's machine closed one of the link's connections cleanly, as it does when a process exits. A
   * network failure or a rejecting firewall can't cause this. Reported independently of the other events,
   * before or after them.
   */
  | "closed"
  /** The peer's address refuses connections: nothing listens there, or a firewall rejects them. */
  | "refused"
  /** The address answers as another node or incarnation. */
  | "replaced";
