/** What the chunks of a call with many keys share. In an outage, the call takes one deadline, and not one per chunk. */
import type { Request } from "../../engine/keyspace/operation.ts";
import type { Failure, Result } from "../../engine/results/result.ts";
import type { Removal } from "../../node/routing/removal.ts";
import { partitionOf, slotCount, slotOf } from "../../ring/partition-map/slots.ts";
import type { CallOptions } from "../options/calls.ts";
import { isUnavailable } from "./circuit-breaker.ts";
import type { Scope } from "./scope.ts";
import { type Limits, restOf } from "./send.ts";

/** Stands for every partition of a node that hasn't joined. */
const unknownPartition = -1;

interface BulkTerms {
  /** Given if the operations are deletes. */
  readonly removal?: Removal;
  /** Reads fail as soon as their circuit opens, whatever the scope's policy. */
  readonly failsFast?: boolean;
}

export class BulkCall {
  readonly scope: Scope<unknown>;
  readonly removal: Removal | undefined;
  readonly #failsFast: boolean;
  #limits: Limits | undefined;
  /** The partitions at which a request has timed out. */
  readonly #unavailable = new Map<number, Error>();

  constructor(
    scope: Scope<unknown>,
    call: CallOptions | undefined,
    { removal, failsFast = false }: BulkTerms = {},
  ) {
    this.scope = scope;
    this.removal = removal;
    this.#failsFast = failsFast;
    this.#limits = call;
  }

  /** Before the join, only the keys of one slot are known to share a partition. */
  get partitionCount(): number {
    const { handle } = this.scope.host;
    return handle.joining === undefined ? handle.facts.partitionCount : slotCount;
  }

  /** Like `Scope.execute`, as an {@link attempt}. */
  execute<R extends Result, T>(
    request: Request<R | Failure>,
    decode: (result: R) => T,
    rest?: Limits,
  ): Promise<T> {
    const key = request.keys[0]!.buffer;
    return this.attempt(key, (limits) => {
      const answer = this.scope.execute(request, decode, rest ?? limits);
      return this.#failsFast ? this.scope.host.breaker.guard(key, answer, "none") : answer;
    });
  }

  /** See `Scope.inOrder`. */
  inOrder<T>(name: string, sizeBytes: number, start: (rest: Limits | undefined) => Promise<T>): Promise<T> {
    return this.scope.inOrder("write", name, this.#limits, start, sizeBytes);
  }

  /** Calls `send` synchronously, unless an earlier request for the key's partition has timed out. */
  async attempt<T>(key: Buffer, send: (limits: Limits | undefined) => Promise<T>): Promise<T> {
    const { host } = this.scope;
    const earlier = this.#unavailable.size === 0 ? undefined : this.#unavailable.get(this.#partitionOf(key));
    if (earlier !== undefined) throw earlier;
    const sinceMs = host.runtime.monotonicMs();
    try {
      return await send(this.#limits);
    } catch (error) {
      if (isUnavailable(error) && error.code !== "OVERLOADED") {
        if (this.#unavailable.size === 0) this.#limits = restOf(host, this.#limits, sinceMs);
        this.#unavailable.set(this.#partitionOf(key), error);
      }
      throw error;
    }
  }

  #partitionOf(key: Buffer): number {
    const { handle } = this.scope.host;
    return handle.joining === undefined
      ? partitionOf(slotOf(key), handle.facts.partitionCount)
      : unknownPartition;
  }
}
