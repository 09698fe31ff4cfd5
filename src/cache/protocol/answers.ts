/** The callback interfaces that receive the results of requests. */
import type { RingcacheError } from "../../base/errors.ts";
import type { Result } from "../keyspace/result.ts";

/** A replica that an answer may be waiting for. */
export interface AwaitedReplica {
  readonly to: { readonly id: string };
  readonly required: boolean;
}

/** Receives a request's result. Exactly one of `done` and `failed` is called, once. */
export interface Answer {
  /**
   * Called when the request was executed, but its result depends on uncommitted writes. Returns the deadline
   * for waiting, on the monotonic clock.
   */
  waits(streams: readonly AwaitedReplica[]): number;
  /** `result` is valid during the call only. */
  done(result: Result): void;
  failed(error: RingcacheError): void;
}

/**
 * Called exactly once, in the same tick if this node owns the key and nothing has to wait. The result is
 * valid only during the call. `node` is the node that executed the request.
 */
export type Done = (error: RingcacheError | undefined, result: Result, node: string) => void;

/** Receives the results of numbered operations. Exactly one method is called per operation. */
export interface Listener {
  /** `result` is valid only during the call. `node` is set if another node executed the operation. */
  done(number: number, result: Result, node?: string): void;
  failed(number: number, error: RingcacheError): void;
}

/** Adapts a {@link Done} callback to a listener for one operation. */
export class DoneListener implements Listener {
  readonly #done: Done;
  readonly #nodeId: string;

  constructor(done: Done, nodeId: string) {
    this.#done = done;
    this.#nodeId = nodeId;
  }

  done(_number: number, result: Result, node: string = this.#nodeId): void {
    this.#done(undefined, result, node);
  }

  failed(_number: number, error: RingcacheError): void {
    this.#done(error, null, this.#nodeId);
  }
}
