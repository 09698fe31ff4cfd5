/**
 * Requests to a member that this node can't reach, by way of one that reaches both. Exactly one member is in between: it passes a request on
 * over its own link, or says that it can't. Whoever serves the request sees the node that asked, as if it had come straight from there, so
 * a write that is sent again on another way is still recognised.
 */
import { type Outcome, RingcacheError } from "../../base/errors.ts";
import { unknownRequest } from "../../peers/frames.ts";
import type { CallHandler, IncomingRequest, PeerIdentity, RequestHandler } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Reach } from "../membership/member-record.ts";
import { featureLevelOf, type Member, memberOf, type Table } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/calls.ts";
import type { PeerHeartbeats } from "./peer-heartbeats.ts";

export interface RelayOptions {
  readonly peers: Pick<Peers, "call" | "handle">;
  readonly self: () => PeerIdentity;
  readonly table: () => Table;
  /** The living client with that ID, if any. */
  readonly client: (id: string) => Member | undefined;
  readonly contacts: Pick<PeerHeartbeats, "unreachable" | "unknown">;
  /** What the other members say of whom they reach. */
  readonly reports: () => readonly (PeerIdentity & Reach)[];
}

/** The first byte of what the member in between answers; then comes the answer, or nothing. */
const Passed = { answered: 0, notSent: 1, unknown: 2, refused: 3 } as const;
/** How much longer the member in between may take to say what became of the request. */
const relayGraceMs = 100;

/** The feature level from which every member can relay. */
const relayLevel = 2;

interface Heading {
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
    options.peers.handle(PeerKind.relay, (request) => this.#pass(request));
    options.peers.handle(PeerKind.relayed, (request) => this.#serve(request));
  }

  /** Serves the requests of that kind, whichever way they come. */
  handle(kind: number, handler: RequestHandler): void {
    this.#handlers.set(kind, handler);
    this.#options.peers.handle(kind, handler);
  }

  /** Whether `to` can be asked without a member in between. */
  reaches(to: PeerIdentity): boolean {
    return !this.#options.contacts.unreachable().includes(to.id);
  }

  /** As `Peers.call`; `to` has to serve the kind by {@link handle}. */
  call(
    to: Member,
    kind: number,
    payload: Uint8Array,
    timeoutMs: number,
    handler: CallHandler,
    stays?: boolean,
  ): void {
    const { peers } = this.#options;
    const between = this.reaches(to) ? undefined : this.#between(to);
    if (between === undefined) {
      peers.call(to, kind, payload, timeoutMs, handler, stays);
      return;
    }
    this.callThrough(between, to, kind, payload, timeoutMs, handler);
  }

  /** As {@link call}, through that member. From feature level 4, `to` may be a client. */
  callThrough(
    between: Member,
    to: PeerIdentity,
    kind: number,
    payload: Uint8Array,
    timeoutMs: number,
    handler: CallHandler,
  ): void {
    const { peers } = this.#options;
    const heading = { peer: { id: to.id, incarnation: to.incarnation }, kind, timeoutMs };
    peers.call(between, PeerKind.relay, encode(heading, payload), timeoutMs + relayGraceMs, {
      reply: (answer) => {
        if (answer[0] === Passed.answered) handler.reply(answer.subarray(1));
        else if (answer[0] === Passed.refused) handler.failed(unknownRequest(to.id));
        else handler.failed(lost(to, between, answer[0] === Passed.notSent ? "none" : "unknown"));
      },
      failed: (error) => handler.failed(error),
    });
  }

  /** A member that reaches `to` and that this node reaches, each in turn; undefined if there is none. */
  #between(to: Member): Member | undefined {
    const { contacts, reports, self, table } = this.#options;
    if (featureLevelOf(table()) < relayLevel) return undefined;
    const known = new Map(reports().map((report) => [report.incarnation, report]));
    const cutFromTo = known.get(to.incarnation)?.unreachable ?? [];
    const cut = new Set([self().id, to.id, ...contacts.unreachable(), ...contacts.unknown(), ...cutFromTo]);
    const members = table().members.filter(({ id, incarnation, dead }) => {
      const report = known.get(incarnation);
      const reachesIt = report !== undefined && !report.unreachable.includes(to.id);
      return dead === "" && !cut.has(id) && reachesIt && !report.unreachable.includes(self().id);
    });
    return members[this.#next++ % Math.max(members.length, 1)];
  }

  /** In between: passes a request on, over this node's own link and never by a further member. */
  #pass(request: IncomingRequest): void {
    const { heading, payload } = decode(request.payload);
    const { client, peers, table } = this.#options;
    const to = client(heading.peer.id) ?? memberOf(table(), heading.peer.id);
    // Whoever asks may not know yet that it is dead. Nobody would end a call to it any more, so it would last until its deadline.
    const lives = to?.incarnation === heading.peer.incarnation && to.dead === "";
    if (to === undefined || !lives || !this.reaches(to)) {
      request.reply(Uint8Array.of(Passed.notSent));
      return;
    }
    const message = encode({ ...heading, peer: request.from }, payload);
    peers.call(to, PeerKind.relayed, message, heading.timeoutMs, {
      reply: (answer) => request.reply(Buffer.concat([Uint8Array.of(Passed.answered), answer])),
      failed: ({ code, outcome }) => {
        const missed = outcome === "none" ? Passed.notSent : Passed.unknown;
        request.reply(Uint8Array.of(code === "METHOD_UNKNOWN" ? Passed.refused : missed));
      },
    });
  }

  #serve(request: IncomingRequest): void {
    const { heading, payload } = decode(request.payload);
    const handler = this.#handlers.get(heading.kind);
    if (handler === undefined) throw unknownRequest("this node");
    handler({
      from: heading.peer,
      payload,
      hasRoom: (sizeBytes) => request.hasRoom(sizeBytes),
      reply: (answer, stays) => request.reply(answer, stays),
    });
  }
}

function lost(to: PeerIdentity, between: Member, outcome: Outcome): RingcacheError {
  const why = `can't reach ${to.id}, and ${between.id} got no answer from it`;
  return new RingcacheError(outcome === "none" ? "PEER_UNREACHABLE" : "LINK_LOST", why, { outcome });
}

/** u16 length of the heading, the heading as JSON, the request's payload. */
function encode(heading: Heading, payload: Uint8Array): Buffer {
  const text = Buffer.from(JSON.stringify(heading));
  const length = Buffer.alloc(2);
  length.writeUInt16BE(text.length);
  return Buffer.concat([length, text, payload]);
}

function decode(message: Buffer): { heading: Heading; payload: Buffer } {
  const end = 2 + message.readUInt16BE(0);
  return { heading: JSON.parse(message.toString("utf8", 2, end)) as Heading, payload: message.subarray(end) };
}
