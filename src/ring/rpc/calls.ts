/** RPC between nodes: to a node by id, to a key's owner, or to all members. */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { DirectRequest } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import { type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import { type Timeout, timeoutMsOf } from "./call-options.ts";
import { Dispatcher, type DispatcherOptions } from "./dispatcher.ts";
import { currentExecution, type Registered, runHandler } from "./handlers.ts";
import { LocalOutcomes, unchangedReply } from "./local-outcomes.ts";
import { OwnerCalls } from "./owner-calls.ts";
import { PeerKind } from "./peer-kinds.ts";
import { EncodedReply, type Reply } from "./replies.ts";
import {
  asJsonPayload,
  attemptOf,
  decodeAnswer,
  decodeCall,
  encodeCall,
  hasClone,
  keyEndOf,
  keyTextOf,
  methodUnknownError,
} from "./rpc.ts";
import { SlowHandlers } from "./slow-handlers.ts";

export type BroadcastResult =
  | { readonly node: string; readonly ok: true; readonly payload: unknown }
  | { readonly node: string; readonly ok: false; readonly error: Error };

/** The part of the ring that {@link Calls} uses. */
export interface CallRing {
  readonly nodeId: string;
  readonly config: { readonly requestDeadlineMs: number };
  readonly peers: Peers;
  readonly map: PartitionMap;
  readonly clients: readonly Member[];
}

export class Calls {
  /** By method. */
  readonly handlers: Map<string, Registered> = new Map();
  readonly dispatcher: Dispatcher;
  readonly toOwners: OwnerCalls;
  readonly slow: SlowHandlers;
  readonly #ring: CallRing;
  readonly #local: LocalOutcomes;

  constructor(
    ring: CallRing,
    runtime: Runtime,
    log: Log,
    owner: Pick<DispatcherOptions, "admission" | "ownershipOf">,
  ) {
    const { nodeId, peers } = ring;
    this.#ring = ring;
    this.#local = new LocalOutcomes(runtime);
    this.slow = new SlowHandlers(runtime, log, ring.config.requestDeadlineMs);
    this.dispatcher = new Dispatcher({ runtime, nodeId, handlers: this.handlers, slow: this.slow, ...owner });
    this.toOwners = new OwnerCalls({ ring, runtime, dispatcher: this.dispatcher, local: this.#local });
    // A malformed request throws synchronously, which closes the link.
    peers.handleInParts(PeerKind.rpc, (request) => this.#serve(request));
    peers.handleInParts(PeerKind.keyedCall, (request) => this.#serveKeyed(request));
  }

  /** Without `timeout`, the request deadline limits a remote call, and nothing a local one. */
  async call(node: string, method: string, payload: unknown, timeout: Timeout | undefined): Promise<unknown> {
    const timeoutMs = timeoutMsOf(timeout);
    const { config, map, nodeId, peers } = this.#ring;
    if (node === nodeId) {
      return new Promise((resolve, reject) => {
        const call = { resolve, reject };
        this.#local.run(method, timeoutMs, call, (deliver) => {
          void this.#run(method, payload, node, unchangedReply(call, deliver));
        });
      });
    }
    const member = memberOf(map, node) ?? this.#ring.clients.find(({ id }) => id === node);
    if (member === undefined) {
      throw new RingcacheError("NODE_UNKNOWN", `there is no member "${node}" in the ring`);
    }
    const frame = encodeCall(method, payload);
    const answer = await peers.requestPromise(
      member,
      PeerKind.rpc,
      frame,
      timeoutMs ?? config.requestDeadlineMs,
    );
    return decodeAnswer(answer).payload;
  }

  async broadcast(
    method: string,
    payload: unknown,
    timeout: Timeout | undefined,
  ): Promise<BroadcastResult[]> {
    const timeoutMs = timeoutMsOf(timeout);
    const nodes = this.#ring.map.members.map((member) => member.id);
    const calls = nodes.map((node) => this.call(node, method, payload, timeoutMs));
    const results = await Promise.allSettled(calls);
    return results.map((result, i) =>
      result.status === "fulfilled"
        ? { node: nodes[i]!, ok: true, payload: result.value }
        : { node: nodes[i]!, ok: false, error: result.reason as Error },
    );
  }

  /** Call it after the dispatcher's admissions have become final. */
  stop(): void {
    this.toOwners.stop();
    this.dispatcher.wake();
    this.slow.stop();
  }

  #serve(request: DirectRequest): void {
    const { method, payload } = decodeCall(request.payload);
    void this.#run(method, payload, request.from.id, new EncodedReply(request, "json"));
  }

  #serveKeyed(request: DirectRequest): void {
    const frame = request.payload;
    const keyEnd = keyEndOf(frame);
    let { method, partition, payload } = decodeCall(frame, keyEnd);
    const isSerial = this.dispatcher.isSerial(method);
    const reply = new EncodedReply(request, isSerial ? "clone" : "json");
    try {
      // `handle()` gets JSON from other nodes, whichever call reaches it.
      if (!isSerial && hasClone(frame, keyEnd)) payload = asJsonPayload(payload);
    } catch (error) {
      reply.failed(error as RingcacheError);
      return;
    }
    this.dispatcher.submit({
      method,
      partition,
      payload,
      key: keyTextOf(frame),
      attempt: attemptOf(frame),
      from: request.from.id,
      parent: undefined,
      sizeBytes: frame.length,
      reply,
    });
  }

  /** Runs a call that is addressed to this node, and not to a key. */
  async #run(
    method: string,
    payload: unknown,
    from: string,
    reply: Pick<Reply, "result" | "thrown" | "failed">,
  ): Promise<void> {
    const handler = this.handlers.get(method);
    if (handler === undefined) return reply.failed(methodUnknownError(method, this.#ring.nodeId));
    if (handler.isSerial)
      return reply.failed(
        new RingcacheError("KEY_MISSING", `"${method}" is one of the handlers, so it needs callOwner`),
      );
    const parent = from === this.#ring.nodeId ? currentExecution() : undefined;
    try {
      reply.result(await runHandler(parent, () => handler.run(payload, { from })));
    } catch (error) {
      reply.thrown(error);
    }
  }
}
