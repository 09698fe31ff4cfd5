/**
 * Connects the nodes that take part in pub/sub, whether they are members or clients. The other nodes only introduce
 * these participants to each other and relay their requests. Nothing is sent until a first node starts, and nothing
 * periodically.
 *
 * A starting participant greets every node that it knows, and later each new member. A greeted node records the sender
 * and replies with the participants that it has recorded. Membership views may lag, but two participants greet a common
 * member, so the later one learns of the earlier one.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { IncomingRequest, PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Relay } from "../health/relay.ts";
import { livingMembers, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";
import { Routes } from "./routes.ts";

/** How long to keep a participant that hasn't appeared among the members or clients. */
const unlistedMsMax = 30_000;
const empty = Buffer.alloc(0);

export interface MeshListener {
  /** Called when discovery begins: at the start, and when this node rejoins as a new incarnation. */
  started(): void;
  /** Called when {@link Mesh.isDiscovered} has become true. */
  discovered(): void;
  added(peer: PeerIdentity): void;
  /** Called when a participant is dropped. Pending requests to that participant are abandoned. */
  removed(peer: PeerIdentity): void;
  /** Called with each request from a participant. A retried request may arrive more than once. */
  received(request: IncomingRequest): void;
}

export interface MeshRing {
  readonly peers: Pick<Peers, "call" | "self">;
  readonly relay: Pick<Relay, "callThrough" | "handle" | "reaches">;
  readonly map: PartitionMap;
  readonly clients: readonly Member[];
  readonly isClient: boolean;
  departed(): ReadonlySet<string>;
}

interface Participant {
  readonly peer: PeerIdentity;
  /** When the participant is dropped, unless it is a known member or client by then. */
  keptUntilMs: number;
}

/** All `Map` and `Set` fields are keyed by incarnation. */
export class Mesh {
  readonly #ring: MeshRing;
  readonly #runtime: Runtime;
  readonly #routes: Routes;
  readonly #participants = new Map<string, Participant>();
  readonly #greeted = new Set<string>();
  /** The nodes greeted at the start that have not replied. */
  readonly #awaited = new Set<string>();
  /** The other living members and clients. */
  #listed = new Map<string, Member>();
  #departed: ReadonlySet<string> = new Set();
  #listener: MeshListener | undefined;
  #state: "passive" | "started" | "stopped" = "passive";

  constructor(ring: MeshRing, runtime: Runtime) {
    this.#ring = ring;
    this.#runtime = runtime;
    const { peers, relay, isClient } = ring;
    this.#routes = new Routes({
      runtime,
      peers,
      relay,
      isClient,
      map: () => ring.map,
      find: (incarnation) => this.#listed.get(incarnation),
      roundFailed: () => this.#refresh(),
    });
    relay.handle(PeerKind.meshGreeting, (request) => this.#serveGreeting(request));
    relay.handle(PeerKind.meshRequest, (request) => this.#serveRequest(request));
  }

  get self(): PeerIdentity {
    return this.#ring.peers.self;
  }

  get isStarted(): boolean {
    return this.#state === "started";
  }

  /** Whether every participant that started before this one has been added. */
  get isDiscovered(): boolean {
    return this.isStarted && this.#awaited.size === 0;
  }

  /**
   * Sets the listener. This node then starts as soon as it knows of another participant, which proves that
   * the cluster uses the mesh.
   */
  attach(listener: MeshListener): void {
    this.#listener = listener;
    if (this.#participants.size > 0) this.start();
  }

  /** Makes this node a participant. Requires a listener. */
  start(): void {
    const listener = this.#listener;
    if (this.#state !== "passive" || listener === undefined) return;
    this.#refresh();
    this.#state = "started";
    for (const node of this.#listed.values()) {
      this.#awaited.add(node.incarnation);
      this.#greet(node);
    }
    listener.started();
    for (const { peer } of this.#participants.values()) listener.added(peer);
  }

  /**
   * Retries until the participant answers or is removed, or the returned function is called. `payload` must not change
   * meanwhile. The reply is empty if the participant has declared this node dead.
   */
  send(peer: PeerIdentity, payload: Uint8Array, answered: (reply: Buffer) => void): () => void {
    return this.#routes.send(peer, { kind: PeerKind.meshRequest, payload, answered });
  }

  /** To be called when the partition map or the clients have changed. */
  membershipChanged(): void {
    if (this.isStarted || this.#participants.size > 0) this.#refresh();
  }

  /**
   * To be called in the tick in which this node becomes a new incarnation, under which no earlier request may be
   * retried.
   */
  restart(): void {
    if (!this.isStarted) return;
    this.#disconnect("passive");
    this.start();
  }

  stop(): void {
    this.#disconnect("stopped");
  }

  #disconnect(state: "passive" | "stopped"): void {
    const wasStarted = this.isStarted;
    this.#state = state;
    this.#routes.retain(() => false);
    this.#greeted.clear();
    this.#awaited.clear();
    if (wasStarted) for (const { peer } of this.#participants.values()) this.#listener?.removed(peer);
  }

  /** Follows the membership: drops the nodes that are gone, and greets new members. */
  #refresh(): void {
    const { map, clients } = this.#ring;
    this.#departed = this.#ring.departed();
    const isOther = ({ id, incarnation }: Member): boolean =>
      id !== this.self.id && !this.#departed.has(incarnation);
    const members = livingMembers(map).filter(isOther);
    this.#listed = new Map([...members, ...clients.filter(isOther)].map((node) => [node.incarnation, node]));
    this.#dropGone();
    if (!this.isStarted) return;
    for (const member of members) if (!this.#greeted.has(member.incarnation)) this.#greet(member);
    for (const incarnation of this.#greeted) {
      if (this.#listed.has(incarnation)) continue;
      this.#greeted.delete(incarnation);
      this.#stopAwaiting(incarnation);
    }
  }

  #dropGone(): void {
    const nowMs = this.#runtime.monotonicMs();
    for (const [incarnation, participant] of this.#participants) {
      if (this.#listed.has(incarnation)) participant.keptUntilMs = Number.NEGATIVE_INFINITY;
      else if (this.#departed.has(incarnation) || nowMs >= participant.keptUntilMs) {
        this.#participants.delete(incarnation);
        if (this.isStarted) this.#listener?.removed(participant.peer);
      }
    }
    this.#routes.retain(
      (incarnation) => this.#listed.has(incarnation) || this.#participants.has(incarnation),
    );
  }

  #greet(node: Member): void {
    this.#greeted.add(node.incarnation);
    const answered = (reply: Buffer): void => {
      const peers = reply.length === 0 ? [] : (JSON.parse(reply.toString()) as PeerIdentity[]);
      for (const peer of peers) this.#add(peer);
      this.#stopAwaiting(node.incarnation);
    };
    this.#routes.send(node, { kind: PeerKind.meshGreeting, payload: empty, answered });
  }

  #stopAwaiting(incarnation: string): void {
    if (this.#awaited.delete(incarnation) && this.#awaited.size === 0) this.#listener?.discovered();
  }

  #add({ id, incarnation }: PeerIdentity): void {
    if (id === this.self.id || this.#participants.has(incarnation) || this.#departed.has(incarnation)) return;
    const peer = { id, incarnation };
    this.#participants.set(incarnation, { peer, keptUntilMs: this.#runtime.monotonicMs() + unlistedMsMax });
    if (this.isStarted) this.#listener?.added(peer);
    else this.start();
  }

  #serveGreeting(request: IncomingRequest): void {
    this.#refresh();
    this.#add(request.from);
    const others = [...this.#participants.values()].map(({ peer }) => peer);
    const peers = (this.isStarted ? [this.self, ...others] : others).map(({ id, incarnation }) => ({
      id,
      incarnation,
    }));
    request.reply(Buffer.from(JSON.stringify(peers)));
  }

  /** Passes a request to the listener, unless the sender was declared dead: its retries can't be deduplicated. */
  #serveRequest(request: IncomingRequest): void {
    this.#add(request.from);
    if (this.isStarted && this.#participants.has(request.from.incarnation)) this.#listener?.received(request);
    else request.reply(empty);
  }
}
