/** Who is told what requests result in. */
import type { RingcacheError } from "../../base/errors.ts";
import type { Result } from "../keyspace/result.ts";

/** A replica that an answer may be waiting for. */
export interface AwaitedReplica {
  readonly to: { readonly id: string };
  readonly required: boolean;
}

/** Whoever waits for what a request results in. One of `done` and `failed` is called, once. */
export interface Answer {
  /** The request was carried out, and its result rests on what not all backups have. Returns until when it may wait, on the monotonic clock. */
  waits(streams: readonly AwaitedReplica[]): number;
  /** `result` is valid during the call only. */
  done(result: Result): void;
  failed(error: RingcacheError): void;
}

/** Called exactly once, in the same turn when this node owns the key. The result is valid during the call only; `node` has carried the request out. */
export type Done = (error: RingcacheError | undefined, result: Result, node: string) => void;

/** Who has asked for operations, each with a number: for each of these exactly one method is called. */
export interface Listener {
  /** `result` is valid during the call only. `node`: who has carried the operation out, if it was another one. */
  done(number: number, result: Result, node?: string): void;
  failed(number: number, error: RingcacheError): void;
}

/** Tells a callback of one operation. */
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
