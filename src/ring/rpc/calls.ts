/** RPC between nodes: to a node by id, to a key's owner, or to all members. */
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { Peers } from "../../peers/peers.ts";
import { type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import { decodeAnswer, encodeCall, type Handler, Handlers } from "./rpc.ts";

/** The kinds of peer requests; each belongs to one layer. */
export const PeerKind = {
  rpc: 1,
  command: 2,
  handoff: 3,
  peerLease: 4,
  replica: 5,
  lastMap: 6,
  pressure: 7,
  newerMap: 8,
  /** Sent only by releases before 0.4.0, as is `writes`. */
  reads: 9,
  presence: 10,
  dialBack: 11,
  meet: 12,
  /** A request to a relay, and the request that the relay forwards. */
  relay: 13,
  relayed: 14,
  near: 15,
  watch: 16,
  records: 17,
  writes: 20,
  operations: 21,
  readLease: 22,
  /** The next two kinds are notices, which get no reply. */
  watermarks: 23,
  readHints: 24,
  meshGreeting: 25,
  meshRequest: 26,
  /** An empty request. Its reply shows that the receiver knows the sender from its own store. */
  recognize: 27,
  removalWindows: 28,
  /** An empty request, by which a member without the store says that it is leaving. */
  leaving: 29,
} as const;

/** Replica syncs and replicated writes must arrive in the order in which they were sent. */
export const orderedKinds: readonly number[] = [PeerKind.handoff, PeerKind.replica];
/** These payloads are copied into storage immediately, so their receive buffer can be reused. */
export const transientKinds: readonly number[] = [PeerKind.handoff, PeerKind.replica];

/** Delay before the owner is looked up again, after the called node wasn't the owner or was unreachable. */
const retryMs = 10;

export type BroadcastResult =
  | { readonly node: string; readonly ok: true; readonly payload: unknown }
  | { readonly node: string; readonly ok: false; readonly error: Error };

/** The part of the ring that {@link Calls} uses. */
export interface CallRing {
  readonly nodeId: string;
  readonly peers: Peers;
  readonly map: PartitionMap;
  readonly clients: readonly Member[];
  nodeForPartition(partition: number): string;
  serves(partition: number): boolean;
}

export class Calls {
  readonly #ring: CallRing;
  readonly #runtime: Runtime;
  readonly #handlers = new Handlers();

  constructor(ring: CallRing, runtime: Runtime) {
    this.#ring = ring;
    this.#runtime = runtime;
    ring.peers.handle(PeerKind.rpc, (request) => {
      this.#handlers.serve(request, (partition) => ring.serves(partition));
    });
  }

  handle(method: string, handler: Handler): void {
    this.#handlers.set(method, handler);
  }

  async call(node: string, method: string, payload: unknown, timeoutMs: number): Promise<unknown> {
    const { clients, nodeId, peers, map } = this.#ring;
    if (node === nodeId) return this.#handlers.run(method, payload, node, node);
    const member = memberOf(map, node) ?? clients.find(({ id }) => id === node);
    if (member === undefined) {
      throw new RingcacheError("NODE_UNKNOWN", `there is no member "${node}" in the ring`);
    }
    const frame = await peers.requestPromise(member, PeerKind.rpc, encodeCall(method, payload), timeoutMs);
    return decodeAnswer(frame, method, node).payload;
  }

  async callOwner(partition: number, method: string, payload: unknown, timeoutMs: number): Promise<unknown> {
    const frame = encodeCall(method, payload, partition);
    const endMs = this.#runtime.monotonicMs() + timeoutMs;
    for (;;) {
      const leftMs = endMs - this.#runtime.monotonicMs();
      if (leftMs <= 0) {
        throw new RingcacheError("DEADLINE_EXCEEDED", `no node served partition ${partition} in time`);
      }
      const answer = await this.#askOwner(partition, method, payload, frame, leftMs);
      if (answer !== undefined && !answer.notOwner) return answer.payload;
      await sleep(this.#runtime, Math.min(retryMs, leftMs));
    }
  }

  async broadcast(method: string, payload: unknown, timeoutMs: number): Promise<BroadcastResult[]> {
    const nodes = this.#ring.map.members.map((member) => member.id);
    const calls = nodes.map((node) => this.call(node, method, payload, timeoutMs));
    const results = await Promise.allSettled(calls);
    return results.map((result, i) =>
      result.status === "fulfilled"
        ? { node: nodes[i]!, ok: true, payload: result.value }
        : { node: nodes[i]!, ok: false, error: result.reason as Error },
    );
  }

  /** Returns undefined if no owner could be called right now, in which case nothing was executed. */
  async #askOwner(
    partition: number,
    method: string,
    payload: unknown,
    frame: Buffer,
    timeoutMs: number,
  ): Promise<{ notOwner: boolean; payload: unknown } | undefined> {
    const { nodeId, peers, map } = this.#ring;
    const owner = memberOf(map, this.#ring.nodeForPartition(partition));
    if (owner === undefined) return undefined;
    if (owner.id === nodeId) {
      if (!this.#ring.serves(partition)) return undefined;
      return { notOwner: false, payload: await this.#handlers.run(method, payload, nodeId, nodeId) };
    }
    try {
      return decodeAnswer(
        await peers.requestPromise(owner, PeerKind.rpc, frame, timeoutMs),
        method,
        owner.id,
      );
    } catch (error) {
      const retry =
        error instanceof RingcacheError && error.code.startsWith("PEER_") && error.outcome === "none";
      if (retry) return undefined;
      throw error;
    }
  }
}
