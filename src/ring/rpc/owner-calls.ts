/**
 * Sends calls to the owners of their keys, in order. An owner may refuse a call, which must then reach the next owner
 * before any later one. So after a change of owner, a partition's calls are held until every call to the old owner has
 * started or come back.
 */
import { RingcacheError } from "../../base/errors.ts";
import { InFlight } from "../../base/in-flight.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { CallHandler } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import { type CallOptions, type Timeout, timeoutMsOf } from "./call-options.ts";
import { type Dispatcher, waitingBytesMax, waitingCallsMax } from "./dispatcher.ts";
import { currentExecution, type Execution } from "./handlers.ts";
import { type Deliver, type LocalOutcomes, type Resolvers, unchangedReply } from "./local-outcomes.ts";
import { PeerKind } from "./peer-kinds.ts";
import { EncodedReply, type Reply } from "./replies.ts";
import {
  type Attempt,
  decodeAnswer,
  decodeCall,
  depthMax,
  encodeKeyedCall,
  keyEndOf,
  keyTextOf,
  setAttempt,
} from "./rpc.ts";

/** Delay before the owner is looked up again, after the called node wasn't the owner or was unreachable. */
const retryMs = 10;
/** An owner drops a waiting call this long before its deadline, so that the caller learns that it never started. */
const replyMsMax = 100;

export interface OwnerCallsOptions {
  readonly ring: {
    readonly nodeId: string;
    readonly config: { readonly requestDeadlineMs: number };
    readonly peers: Peers;
    readonly map: PartitionMap;
  };
  readonly runtime: Runtime;
  readonly dispatcher: Dispatcher;
  readonly local: LocalOutcomes;
}

interface OwnerRequest {
  readonly partition: number;
  readonly method: string;
  readonly payload: unknown;
  readonly timeoutMs: number;
  /** Whether `timeoutMs` also limits a handler of `handle()` on this node. */
  readonly hasOwnTimeout: boolean;
  /** See `CallOptions.detached`. */
  readonly isDetached: boolean;
}

/** A call from its start to its first outcome, during which it keeps the process alive. */
class PendingOwnerCall implements Resolvers {
  readonly request: OwnerRequest;
  readonly frame: Buffer;
  readonly number: number;
  readonly endMs: number;
  readonly parent: Execution | undefined;
  readonly #inFlight: InFlight;
  readonly #release: (() => void) | undefined;
  #resolvers: Resolvers | undefined;

  constructor(
    request: OwnerRequest,
    frame: Buffer,
    number: number,
    runtime: Runtime,
    inFlight: InFlight,
    resolvers: Resolvers,
  ) {
    this.request = request;
    this.frame = frame;
    this.parent = request.isDetached ? undefined : currentExecution();
    this.number = number;
    this.endMs = runtime.monotonicMs() + request.timeoutMs;
    this.#inFlight = inFlight;
    this.#release = runtime.keepAlive?.();
    this.#resolvers = resolvers;
    inFlight.count++;
  }

  resolve(value: unknown): void {
    this.#end()?.resolve(value);
  }

  reject(error: unknown): void {
    this.#end()?.reject(error);
  }

  #end(): Resolvers | undefined {
    const resolvers = this.#resolvers;
    if (resolvers === undefined) return undefined;
    this.#resolvers = undefined;
    this.#release?.();
    this.#inFlight.ended();
    return resolvers;
  }
}

/** The calls to one partition. */
interface Route {
  /** The ownership epoch to which the unconfirmed calls were sent. */
  ownershipEpoch: number;
  /** The number of calls that were sent and may still come back. */
  unconfirmed: number;
  readonly held: PendingOwnerCall[];
}

export class OwnerCalls {
  readonly #options: OwnerCallsOptions;
  readonly #routes = new Map<number, Route>();
  #numbers = 0;
  #heldCount = 0;
  #heldBytes = 0;
  #retry: Timer | undefined;
  #inFlight = new InFlight();
  #isClosed = false;

  constructor(options: OwnerCallsOptions) {
    this.#options = options;
  }

  call(
    key: Uint8Array,
    partition: number,
    method: string,
    payload: unknown,
    timeout: Timeout | undefined,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const { ring, runtime } = this.#options;
      const ownMs = timeoutMsOf(timeout);
      const timeoutMs = ownMs ?? ring.config.requestDeadlineMs;
      const isDetached = (timeout as CallOptions | undefined)?.detached === true;
      const request = {
        partition,
        method,
        payload,
        timeoutMs,
        hasOwnTimeout: ownMs !== undefined,
        isDetached,
      };
      const frame = encodeKeyedCall(key, method, payload, partition);
      if (this.#heldCount >= waitingCallsMax || this.#heldBytes > waitingBytesMax)
        throw new RingcacheError("OVERLOADED", "too many calls are waiting for their owners");
      const call = new PendingOwnerCall(request, frame, this.#numbers++, runtime, this.#inFlight, {
        resolve,
        reject,
      });
      this.#send(call, timeoutMs);
    });
  }

  /** Resolves when the calls made so far have ended. Undefined if they have. */
  earlier(): Promise<void> | undefined {
    const earlier = this.#inFlight;
    this.#inFlight = new InFlight();
    return earlier.count === 0 ? undefined : earlier.idle();
  }

  /** Fails the held calls and all later ones. */
  stop(): void {
    this.#isClosed = true;
    this.#resend();
  }

  #send(call: PendingOwnerCall, leftMs: number): void {
    const { map, nodeId } = this.#options.ring;
    const { partition } = call.request;
    const route = this.#routeOf(partition);
    const { owner: id, ownershipEpoch } = map.assignments[partition]!;
    const owner = memberOf(map, id);
    const wouldOvertake =
      route.held.length > 0 || (route.unconfirmed > 0 && route.ownershipEpoch !== ownershipEpoch);
    if (this.#isClosed) call.reject(new RingcacheError("CLOSED", "the ring was closed"));
    else if (!(leftMs > 0))
      call.reject(new RingcacheError("DEADLINE_EXCEEDED", `no node served partition ${partition} in time`));
    else if (owner === undefined || wouldOvertake) this.#hold(route, call);
    else {
      const waitMs = Math.ceil(leftMs - Math.min(replyMsMax, leftMs / 10));
      const depth = call.parent === undefined ? 0 : Math.min(call.parent.depth + 1, depthMax);
      const attempt = { ownershipEpoch, waitMs, depth };
      const sent = new SentCall(call, route, () => this.#hold(route, call));
      route.ownershipEpoch = ownershipEpoch;
      if (id === nodeId) this.#sendLocally(call, sent, attempt, leftMs);
      else this.#sendRemotely(call, sent, owner, attempt, leftMs);
    }
  }

  #sendRemotely(
    call: PendingOwnerCall,
    sent: SentCall,
    owner: Member,
    attempt: Attempt,
    leftMs: number,
  ): void {
    setAttempt(call.frame, attempt);
    this.#options.ring.peers.call(owner, PeerKind.keyedCall, call.frame, leftMs, sent);
  }

  /** A call to one of `handlers` is encoded and timed like a remote one, so that no outcome depends on the key's owner. */
  #sendLocally(call: PendingOwnerCall, sent: SentCall, attempt: Attempt, leftMs: number): void {
    const { dispatcher, local, ring } = this.#options;
    const { frame, parent, request } = call;
    const { method, partition } = request;
    const isSerial = dispatcher.isSerial(method);
    const started = (): void => sent.confirm();
    const replyOf = (deliver: Deliver): Reply =>
      isSerial
        ? new EncodedReply(
            { reply: (answer) => deliver(() => sent.reply(answer as Buffer)), replyPartly: started },
            "clone",
          )
        : { ...unchangedReply(sent, deliver), refused: () => deliver(() => sent.comeBack()), started };
    local.run(method, isSerial || request.hasOwnTimeout ? leftMs : undefined, call, (deliver) =>
      dispatcher.submit({
        method,
        partition,
        payload: isSerial ? decodeCall(frame, keyEndOf(frame)).payload : request.payload,
        key: keyTextOf(frame),
        attempt,
        from: ring.nodeId,
        parent,
        sizeBytes: frame.length,
        reply: replyOf(deliver),
      }),
    );
  }

  #routeOf(partition: number): Route {
    let route = this.#routes.get(partition);
    if (route === undefined) {
      route = { ownershipEpoch: 0, unconfirmed: 0, held: [] };
      this.#routes.set(partition, route);
    }
    return route;
  }

  #hold(route: Route, call: PendingOwnerCall): void {
    route.held.push(call);
    this.#heldCount++;
    this.#heldBytes += call.frame.length;
    this.#retry ??= this.#options.runtime.after(retryMs, () => this.#resend());
  }

  /** Sends the held calls that can be sent, and fails those whose deadline has passed. */
  #resend(): void {
    const nowMs = this.#options.runtime.monotonicMs();
    this.#retry?.cancel();
    this.#retry = undefined;
    for (const route of this.#routes.values()) {
      const isBlocked = route.unconfirmed > 0 && !this.#isClosed;
      for (const call of route.held.splice(0).sort((a, b) => a.number - b.number)) {
        this.#heldCount--;
        this.#heldBytes -= call.frame.length;
        if (isBlocked && call.endMs > nowMs) this.#hold(route, call);
        else this.#send(call, call.endMs - nowMs);
      }
    }
  }
}

/** One attempt of a call, which counts as unconfirmed until it has started, ended or come back. */
class SentCall implements CallHandler, Resolvers {
  readonly #call: PendingOwnerCall;
  readonly #hold: () => void;
  #route: Route | undefined;

  constructor(call: PendingOwnerCall, route: Route, hold: () => void) {
    this.#call = call;
    this.#hold = hold;
    this.#route = route;
    route.unconfirmed++;
  }

  confirm(): void {
    if (this.#route !== undefined) this.#route.unconfirmed--;
    this.#route = undefined;
  }

  resolve(value: unknown): void {
    this.confirm();
    this.#call.resolve(value);
  }

  reject(error: unknown): void {
    this.confirm();
    this.#call.reject(error);
  }

  comeBack(): void {
    this.confirm();
    this.#hold();
  }

  partial(): void {
    this.confirm();
  }

  reply(frame: Buffer): void {
    this.confirm();
    try {
      const { notOwner, payload } = decodeAnswer(frame);
      if (notOwner) this.#hold();
      else this.#call.resolve(payload);
    } catch (error) {
      this.#call.reject(error);
    }
  }

  failed(error: RingcacheError): void {
    this.confirm();
    const isUnsent =
      error.outcome === "none" && (error.code.startsWith("PEER_") || error.code === "LINK_LOST");
    if (isUnsent) this.#hold();
    else this.#call.reject(error);
  }
}
