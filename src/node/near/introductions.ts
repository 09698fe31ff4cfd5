/**
 * Tracks the clients that have a near cache. Clients are not in the partition map, yet a new owner must
 * invalidate every near cache that may hold the partition's entries. An owner therefore lets a client cache
 * entries only once all members know of that client.
 */

import type { PeerAddress } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import {
  aboutOf,
  livingMembers,
  type Member,
  type PartitionMap,
} from "../../ring/partition-map/partition-map.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { readLeaseMs } from "../protocol/leases.ts";
import { encodeIntroduction } from "./near-wire.ts";

/** Clients beyond this limit may not cache entries. */
const clientsMax = 4_096;

interface Introduced {
  readonly client: PeerAddress;
  /** Incarnations of the members that know of the client. */
  readonly to: Set<string>;
  /** The epoch of the latest map whose members all know of the client. */
  epoch: number;
  isInProgress: boolean;
}

export interface IntroductionsOptions {
  readonly peers: Peers;
  readonly incarnation: string;
  readonly map: PartitionMap;
  readonly clients: readonly Member[];
  /** The incarnations that are certain to have ended. */
  departed(): ReadonlySet<string>;
}

export class Introductions {
  readonly #ring: IntroductionsOptions;
  /** By incarnation: the clients that read from this node and, below, those that other owners have introduced. */
  readonly #own = new Map<string, Introduced>();
  readonly #others = new Map<string, PeerAddress>();

  constructor(ring: IntroductionsOptions) {
    this.#ring = ring;
  }

  /** The client with this incarnation, or undefined if it is unknown or has no near cache. */
  find(incarnation: string): Member | undefined {
    const client = this.#ring.clients.find((one) => one.incarnation === incarnation);
    return client !== undefined && aboutOf(client).near !== undefined ? client : undefined;
  }

  /** Whether all members know of the client. If not, this starts introducing it, and the client must retry. */
  isKnown(client: PeerAddress): boolean {
    const { incarnation, map } = this.#ring;
    let introduced = this.#own.get(client.incarnation);
    if (introduced === undefined) {
      if (this.#own.size >= clientsMax) return false;
      introduced = { client, to: new Set([incarnation]), epoch: -1, isInProgress: false };
      this.#own.set(client.incarnation, introduced);
    }
    if (introduced.epoch === map.epoch) return true;
    const missing = livingMembers(map).filter((member) => !introduced.to.has(member.incarnation));
    if (missing.length === 0) introduced.epoch = map.epoch;
    else if (!introduced.isInProgress) {
      introduced.isInProgress = true;
      const sent = Promise.allSettled(missing.map((member) => this.#introduce([introduced], member)));
      void sent.then(() => (introduced.isInProgress = false));
    }
    return missing.length === 0;
  }

  /** Must be awaited before the member becomes a replica. */
  async introduceAllTo(member: Member): Promise<void> {
    const unintroduced = [...this.#own.values()].filter(({ to }) => !to.has(member.incarnation));
    if (unintroduced.length > 0) await this.#introduce(unintroduced, member);
  }

  /** Records clients that another owner has introduced. */
  addIntroduced(clients: readonly PeerAddress[]): void {
    for (const client of clients) this.#others.set(client.incarnation, client);
    this.forgetDeparted();
  }

  /** All clients that may hold near-cache entries. */
  known(): PeerAddress[] {
    const own = [...this.#own.values()].map(({ client }) => client);
    // A member that has joined since a client's last request was not introduced to it, unless it became a replica.
    const registered = this.#ring.clients.filter((client) => aboutOf(client).near !== undefined);
    const all = [...own, ...this.#others.values(), ...registered];
    return [...new Map(all.map((one) => [one.incarnation, one])).values()];
  }

  /** Call it at every change of the members or clients, because the ring remembers a departure only for a while. */
  forgetDeparted(): void {
    if (this.#own.size + this.#others.size === 0) return;
    const departed = this.#ring.departed();
    for (const known of [this.#own, this.#others, ...this.#own.values().map(({ to }) => to)])
      for (const incarnation of known.keys()) if (departed.has(incarnation)) known.delete(incarnation);
  }

  async #introduce(unintroduced: readonly Introduced[], member: Member): Promise<void> {
    const payload = encodeIntroduction(unintroduced.map(({ client }) => client));
    await this.#ring.peers.requestPromise(member, PeerKind.near, payload, readLeaseMs);
    for (const { to } of unintroduced) to.add(member.incarnation);
  }
}
