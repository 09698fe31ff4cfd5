/**
 * While a node can't reach the coordination store, it asks the other members for newer maps. A map published
 * just before the outage may have reached only some members. Without this exchange, an owner that handed a
 * partition over wouldn't learn that it may release it, and the new owner would wait until the store is back.
 *
 * The exchange delivers only what the watch would have: a published map with its revision, from the same
 * store generation.
 */

import type { IncomingRequest } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";

const epochBytes = 6;
const revisionBytes = 6;
/** Limits the requests in flight, because an overloaded cluster looks like an outage to all its members at once. */
const askedMax = 7;
const nothing = Buffer.alloc(0);

export interface MapExchangeOptions {
  readonly log: Log;
  readonly peers: Pick<Peers, "call" | "handle">;
  readonly mapStore: MapStore;
  readonly selfId: string;
  /** The polling interval. */
  readonly intervalMs: number;
  /** Whether the store is unreachable or unresponsive, so that watches deliver nothing. */
  isCutOff(): boolean;
}

export class MapExchange {
  readonly #options: MapExchangeOptions;
  /** Incarnations with a request in flight. Each gets only one at a time. */
  readonly #asked = new Set<string>();
  /** The index of the member that was considered last. */
  #cursor = 0;

  constructor(options: MapExchangeOptions) {
    this.#options = options;
    options.peers.handle(PeerKind.newerMap, (request) => request.reply(this.#answer(request)));
  }

  /** To be called every `intervalMs`. */
  poll(): void {
    if (this.#options.isCutOff()) this.#ask();
  }

  #ask(): void {
    const { intervalMs, log, peers, selfId, mapStore } = this.#options;
    const { epoch, members } = mapStore.map;
    const generation = mapStore.generation;
    const question = Buffer.allocUnsafe(epochBytes + Buffer.byteLength(generation));
    question.writeUIntBE(epoch, 0, epochBytes);
    question.write(generation, epochBytes);
    for (let left = members.length; left > 0 && this.#asked.size < askedMax; left--) {
      this.#cursor = (this.#cursor + 1) % members.length;
      const member = members[this.#cursor]!;
      const { id, incarnation, dead } = member;
      if (id === selfId || dead !== "" || this.#asked.has(incarnation)) continue;
      this.#asked.add(incarnation);
      peers.call(member, PeerKind.newerMap, question, 2 * intervalMs, {
        reply: (answer) => {
          this.#asked.delete(incarnation);
          if (answer.length <= revisionBytes || mapStore.generation !== generation) return;
          const revision = answer.readUIntBE(0, revisionBytes);
          if (!mapStore.adoptFromPeer(answer.subarray(revisionBytes), revision)) return;
          const message = `received partition map ${mapStore.map.epoch} from ${id} while the coordination store is unreachable`;
          log.info({ event: "table-overheard", epoch: mapStore.map.epoch, from: id }, message);
        },
        failed: () => this.#asked.delete(incarnation),
      });
    }
  }

  #answer({ payload }: IncomingRequest): Buffer {
    if (payload.length < epochBytes) return nothing;
    const known = this.#options.mapStore.published(payload.readUIntBE(0, epochBytes));
    if (known === undefined || payload.toString("utf8", epochBytes) !== known.generation) return nothing;
    const revision = Buffer.alloc(revisionBytes);
    revision.writeUIntBE(known.revision, 0, revisionBytes);
    return Buffer.concat([revision, known.value]);
  }
}
