/**
 * Relays requests to an unreachable member through one that reaches both nodes. There is exactly one hop: the
 * relay forwards the request over its own link, or replies that it can't. The handler sees the original
 * sender, so a write that is retried over a different route is still deduplicated.
 */
import { type Outcome, RingcacheError } from "../../base/errors.ts";
import { unknownRequest } from "../../peers/framing/frames.ts";
import type { CallHandler, IncomingRequest, PeerIdentity, RequestHandler } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Reach } from "../membership/member-record.ts";
import { type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";
import type { PeerHeartbeats } from "./peer-heartbeats.ts";

export interface RelayOptions {
  readonly peers: Pick<Peers, "call" | "handle">;
  readonly self: () => PeerIdentity;
  readonly map: () => PartitionMap;
  /** The living client with that ID, if any. */
  readonly client: (id: string) => Member | undefined;
  readonly heartbeats: Pick<PeerHeartbeats, "unreachable" | "unknown">;
  /** The other members' reachability reports. */
  readonly reports: () => readonly (PeerIdentity & Reach)[];
}

/** The first byte of the relay's reply. With `answered`, the target's reply follows. */
const RelayStatus = { answered: 0, notSent: 1, unknown: 2, refused: 3 } as const;
/** Extra time for the relay to report the request's outcome. */
const relayGraceMs = 100;

interface RelayHeader {
  readonly peer: PeerIdentity;
  readonly kind: number;
  readonly timeoutMs: number;
}

export class Relay {
  readonly #options: RelayOptions;
  readonly #handlers = new Map<number, RequestHandler>();
  #next = 0;

  constructor(options: RelayOptions) {
    this.#options = options;
    options.peers.handle(PeerKind.relay, (request) => this.#forward(request));
    options.peers.handle(PeerKind.relayed, (request) => this.#serve(request));
  }

  /** Serves both direct and relayed requests of that kind. */
  handle(kind: number, handler: RequestHandler): void {
    this.#handlers.set(kind, handler);
    this.#options.peers.handle(kind, handler);
  }

  /** Whether `to` is directly reachable. */
  reaches(to: PeerIdentity): boolean {
    return !this.#options.heartbeats.unreachable().includes(to.id);
  }

  /** Like `Peers.call`, but relayed if necessary. `to` must have registered the kind with {@link handle}. */
  call(
    to: Member,
    kind: number,
    payload: Uint8Array,
    timeoutMs: number,
    handler: CallHandler,
    isImmutable?: boolean,
  ): void {
    const { peers } = this.#options;
    const via = this.reaches(to) ? undefined : this.#pickRelay(to);
    if (via === undefined) {
      peers.call(to, kind, payload, timeoutMs, handler, isImmutable);
      return;
    }
    this.callThrough(via, to, kind, payload, timeoutMs, handler);
  }

  /** As {@link call}, through that member. `to` may be a client. */
  callThrough(
    via: Member,
    to: PeerIdentity,
    kind: number,
    payload: Uint8Array,
    timeoutMs: number,
    handler: CallHandler,
  ): void {
    const { peers } = this.#options;
    const header = { peer: { id: to.id, incarnation: to.incarnation }, kind, timeoutMs };
    peers.call(via, PeerKind.relay, encode(header, payload), timeoutMs + relayGraceMs, {
      reply: (answer) => {
        if (answer[0] === RelayStatus.answered) handler.reply(answer.subarray(1));
        else if (answer[0] === RelayStatus.refused) handler.failed(unknownRequest(to.id));
        else handler.failed(relayError(to, via, answer[0] === RelayStatus.notSent ? "none" : "unknown"));
      },
      failed: (error) => handler.failed(error),
    });
  }

  /** Picks, round-robin, a member that is connected to both this node and `to`; undefined if there is none. */
  #pickRelay(to: Member): Member | undefined {
    const { heartbeats, reports, self, map } = this.#options;
    const known = new Map(reports().map((report) => [report.incarnation, report]));
    const cutFromTo = known.get(to.incarnation)?.unreachable ?? [];
    const cut = new Set([
      self().id,
      to.id,
      ...heartbeats.unreachable(),
      ...heartbeats.unknown(),
      ...cutFromTo,
    ]);
    const members = map().members.filter(({ id, incarnation, dead }) => {
      const report = known.get(incarnation);
      const reachesTarget = report !== undefined && !report.unreachable.includes(to.id);
      return dead === "" && !cut.has(id) && reachesTarget && !report.unreachable.includes(self().id);
    });
    return members[this.#next++ % Math.max(members.length, 1)];
  }

  /** Runs on the relay: forwards a request over a direct link, never through another relay. */
  #forward(request: IncomingRequest): void {
    const { header, payload } = decode(request.payload);
    const { client, peers, map } = this.#options;
    const to = client(header.peer.id) ?? memberOf(map(), header.peer.id);
    // The caller may not know yet that the target is dead. Nothing would cancel a call made now, so it would
    // hang until its deadline.
    const isAlive = to?.incarnation === header.peer.incarnation && to.dead === "";
    if (to === undefined || !isAlive || !this.reaches(to)) {
      request.reply(Uint8Array.of(RelayStatus.notSent));
      return;
    }
    const message = encode({ ...header, peer: request.from }, payload);
    peers.call(to, PeerKind.relayed, message, header.timeoutMs, {
      reply: (answer) => request.reply(Buffer.concat([Uint8Array.of(RelayStatus.answered), answer])),
      failed: ({ code, outcome }) => {
        const missed = outcome === "none" ? RelayStatus.notSent : RelayStatus.unknown;
        request.reply(Uint8Array.of(code === "METHOD_UNKNOWN" ? RelayStatus.refused : missed));
      },
    });
  }

  #serve(request: IncomingRequest): void {
    const { header, payload } = decode(request.payload);
    const handler = this.#handlers.get(header.kind);
    if (handler === undefined) throw unknownRequest("this node");
    handler({
      from: header.peer,
      payload,
      hasRoom: (sizeBytes) => request.hasRoom(sizeBytes),
      reply: (answer, isImmutable) => request.reply(answer, isImmutable),
    });
  }
}

function relayError(to: PeerIdentity, via: Member, outcome: Outcome): RingcacheError {
  const why = `can't reach ${to.id}, and ${via.id} got no answer from it`;
  return new RingcacheError(outcome === "none" ? "PEER_UNREACHABLE" : "LINK_LOST", why, { outcome });
}

/** Format: u16 header length, the header as JSON, the request's payload. */
function encode(header: RelayHeader, payload: Uint8Array): Buffer {
  const text = Buffer.from(JSON.stringify(header));
  const length = Buffer.alloc(2);
  length.writeUInt16BE(text.length);
  return Buffer.concat([length, text, payload]);
}

function decode(message: Buffer): { header: RelayHeader; payload: Buffer } {
  const end = 2 + message.readUInt16BE(0);
  return {
    header: JSON.parse(message.toString("utf8", 2, end)) as RelayHeader,
    payload: message.subarray(end),
  };
}
