/**
 * Sends a request to any node until it is answered: over the direct link, or through a member. Clients have no links to
 * each other, and any link may be cut. A request may therefore arrive more than once.
 */

import { backoff } from "../../base/backoff.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { CallHandler, PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { hasNoAddress } from "../../peers/return-calls.ts";
import type { Relay } from "../health/relay.ts";
import { livingMembers, type Member, type PartitionMap } from "../partition-map/partition-map.ts";

/** The timeout of one attempt, which doubles with each round. Short, because a cut link may report no error. */
const roundTimeoutMs = backoff({ firstMs: 400, maxMs: 6_400 });
/** The pause between two rounds of attempts over all routes. */
const roundPauseMs = backoff({ firstMs: 10, maxMs: 1_000 });
const relaysPerRound = 2;
/** How long a working relay is preferred to a direct link that has failed. */
const detourMs = 10_000;
const slowLinkBytesPerMs = 8_000;

/** How much longer a request of that size may take than a small one. */
export function transferMs(sizeBytes: number): number {
  return sizeBytes / slowLinkBytesPerMs;
}

export interface RoutesOptions {
  readonly runtime: Runtime;
  readonly peers: Pick<Peers, "call" | "self">;
  readonly relay: Pick<Relay, "callThrough" | "reaches">;
  readonly isClient: boolean;
  map(): PartitionMap;
  /** Looks up a live member or client. Returns undefined if this node hasn't seen it yet. */
  find(incarnation: string): Member | undefined;
  /** Called before the next round, when every route of a round has failed. */
  roundFailed(): void;
}

export interface RoutedRequest {
  readonly kind: number;
  /** The payload is resent on retries, so it must not change until the request has ended. */
  readonly payload: Uint8Array;
  /** `reply` is valid during the call only. It is empty if the node doesn't serve that kind. */
  answered(reply: Buffer): void;
}

interface Route {
  /** The receiver itself, or the member that relays. */
  readonly next: Member;
  readonly isDirect: boolean;
}

interface Pending extends RoutedRequest {
  readonly destination: Destination;
  round: number;
  pause: Timer | undefined;
}

interface Destination {
  readonly peer: PeerIdentity;
  readonly pending: Set<Pending>;
  detour: { readonly incarnation: string; readonly untilMs: number } | undefined;
}

export class Routes {
  readonly #options: RoutesOptions;
  /** The pending requests and preferred relay of each node, by incarnation. */
  readonly #destinations = new Map<string, Destination>();

  constructor(options: RoutesOptions) {
    this.#options = options;
  }

  /**
   * Retries until there is an answer, or until {@link retain} drops the node. The returned function abandons the
   * request.
   */
  send(peer: PeerIdentity, request: RoutedRequest): () => void {
    const destination = this.#destinations.get(peer.incarnation) ?? {
      peer,
      pending: new Set(),
      detour: undefined,
    };
    this.#destinations.set(peer.incarnation, destination);
    const pending: Pending = { ...request, destination, round: 0, pause: undefined };
    destination.pending.add(pending);
    this.#attempt(pending, this.#routesTo(destination, 0));
    return () => {
      destination.pending.delete(pending);
      pending.pause?.cancel();
    };
  }

  /** Abandons the requests to every node for which `isKept` returns false. */
  retain(isKept: (incarnation: string) => boolean): void {
    for (const [incarnation, { pending }] of this.#destinations) {
      if (isKept(incarnation)) continue;
      this.#destinations.delete(incarnation);
      for (const { pause } of pending) pause?.cancel();
      pending.clear();
    }
  }

  /** Yields one round's routes in order of preference. Lazy, so relays are chosen only if the preferred route fails. */
  *#routesTo({ peer, detour }: Destination, round: number): Generator<Route, void> {
    const { find, isClient, relay, runtime } = this.#options;
    const node = find(peer.incarnation);
    const hasLink = node !== undefined && !(isClient && hasNoAddress(node));
    const isReached = hasLink && relay.reaches(peer);
    const isDetoured = detour !== undefined && (!isReached || runtime.monotonicMs() < detour.untilMs);
    const known = isDetoured ? find(detour.incarnation) : undefined;
    if (known !== undefined && round === 0) yield { next: known, isDirect: false };
    if (isReached) yield { next: node, isDirect: true };
    for (const next of this.#relaysTo(peer, round === 0 ? known : undefined)) yield { next, isDirect: false };
    if (hasLink && !isReached) yield { next: node, isDirect: true };
  }

  /** Picks relays at random, which spreads the load and eventually finds any member that reaches the peer. */
  #relaysTo(peer: PeerIdentity, tried: Member | undefined): Member[] {
    const { peers, relay, runtime, map } = this.#options;
    const excluded = [peer.id, peers.self.id, tried?.id];
    const members = livingMembers(map()).filter((one) => !excluded.includes(one.id) && relay.reaches(one));
    const first = Math.floor(runtime.random() * members.length);
    return [...members.slice(first), ...members.slice(0, first)].slice(0, relaysPerRound);
  }

  #attempt(pending: Pending, routes: Iterator<Route, void>): void {
    const { value: route } = routes.next();
    if (route === undefined) {
      this.#pause(pending);
      return;
    }
    const { destination, kind, payload, round } = pending;
    const timeoutMs = roundTimeoutMs(round) + transferMs(payload.length);
    const handler: CallHandler = {
      reply: (reply) => this.#answered(pending, route, reply),
      failed: ({ code }) => {
        if (code === "METHOD_UNKNOWN") this.#answered(pending, route, Buffer.alloc(0));
        else if (destination.pending.has(pending)) this.#attempt(pending, routes);
      },
    };
    if (route.isDirect) this.#options.peers.call(route.next, kind, payload, timeoutMs, handler, true);
    else this.#options.relay.callThrough(route.next, destination.peer, kind, payload, timeoutMs, handler);
  }

  #pause(pending: Pending): void {
    const { roundFailed, runtime } = this.#options;
    pending.pause = runtime.after(roundPauseMs(pending.round++), () => {
      roundFailed();
      if (pending.destination.pending.has(pending))
        this.#attempt(pending, this.#routesTo(pending.destination, pending.round));
    });
  }

  #answered(pending: Pending, { next: { incarnation }, isDirect }: Route, reply: Buffer): void {
    const { destination } = pending;
    if (!destination.pending.delete(pending)) return;
    const nowMs = this.#options.runtime.monotonicMs();
    const { detour } = destination;
    if (isDirect) destination.detour = undefined;
    else if (detour?.incarnation !== incarnation || detour.untilMs <= nowMs)
      destination.detour = { incarnation, untilMs: nowMs + detourMs };
    pending.answered(reply);
  }
}
