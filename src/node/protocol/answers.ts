/** How requests complete. */
import type { RingcacheError } from "../../base/errors.ts";
import type { Result } from "../../engine/results/result.ts";

/** A replica that a result may be waiting for. */
export interface AwaitedReplica {
  readonly to: { readonly id: string };
  readonly required: boolean;
}

/**
 * Receives the results of requests from batches, the router, partitions and replicas. Whoever submits a request gives it
 * a number, so that one listener serves a whole frame or pipeline. Each request ends with one call of `done` or `failed`.
 */
export interface Listener {
  /** `result` is valid only during the call. `node` is set if another node executed the request. */
  done(number: number, result: Result, node?: string): void;
  failed(number: number, error: RingcacheError): void;
  /**
   * A partition calls it if the result has to wait, usually for uncommitted writes. Returns the deadline on the monotonic
   * clock. Default: none.
   */
  waits?(number: number, streams: readonly AwaitedReplica[]): number;
}

/** Tells the listener that a result waits, and returns its deadline. */
export function beginWait(listener: Listener, number: number, streams: readonly AwaitedReplica[]): number {
  return listener.waits?.(number, streams) ?? Number.POSITIVE_INFINITY;
}

/**
 * The callback of `CacheNode.execute`. Called exactly once, in the same tick if this node owns the key and nothing has to
 * wait. The result is null after an error, and valid only during the call. `node` is the node that executed the request.
 */
export type Done<R extends Result = Result> = (
  error: RingcacheError | undefined,
  result: R,
  node: string,
) => void;
