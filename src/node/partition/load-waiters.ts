/** A partition's requests that wait for another caller's load or turn: see `single-flight.ts` and `turns.ts` in `engine/keyspace/`. */

import type { CompletedLoad, Keyspace } from "../../engine/keyspace/keyspace.ts";
import { atomicBatchCode, type Request } from "../../engine/keyspace/operation.ts";
import type { Waiter } from "../../engine/keyspace/single-flight.ts";
import { retryResult } from "../../engine/operations/types/load-completion.ts";
import type { Result } from "../../engine/results/result.ts";
import { beginWait, type Listener } from "../protocol/answers.ts";

export class LoadWaiters {
  readonly #keyspace: Keyspace;
  readonly #answer: (to: Listener, number: number, result: Result) => void;

  /** `answer` delivers a result once the writes that it depends on are committed. */
  constructor(keyspace: Keyspace, answer: (to: Listener, number: number, result: Result) => void) {
    this.#keyspace = keyspace;
    this.#answer = answer;
  }

  /** Parks the current request until the load or key that it waits for changes. */
  wait(request: Request, to: Listener, number: number): void {
    const { what, waitMs } = this.#keyspace.awaited!;
    const { loads, turns } = this.#keyspace;
    const waiter = {
      isLate: typeof what === "object" && "isLate" in what && what.isLate,
      untilMs: Math.min(beginWait(to, number, []), loads.nowMs + waitMs),
      notify: (result: Result) =>
        this.#answer(to, number, request.code === atomicBatchCode ? [result] : result),
    };
    if (typeof what === "string") loads.watch(what, waiter);
    else if ("ticket" in what) turns.wait({ ...waiter, request: what });
    else loads.wait(what, waiter);
  }

  /** Answers the waiters whose turn has come. They read the entry only now, because a request may be rolled back. */
  grantTurns(): void {
    for (const { request, notify } of this.#keyspace.turns.takeGranted()) notify(request.resultOf(true));
  }

  /** Wakes the waiters and makes them retry. */
  free(waiters: readonly Waiter[]): void {
    this.complete({ waiters, result: retryResult });
  }

  close(): void {
    this.free(this.#keyspace.loads.close());
    this.free(this.#keyspace.turns.close());
  }

  complete({ waiters, result }: CompletedLoad): void {
    for (const waiter of waiters) waiter.notify(result);
  }

  /** `nowMs`: on the monotonic clock. */
  expire(nowMs: number): void {
    this.free(this.#keyspace.loads.expire(nowMs));
    const { turns } = this.#keyspace;
    if (turns.isEmpty) return;
    for (const { request, notify } of turns.expire(nowMs)) notify(request.resultOf(false));
    this.grantTurns();
  }

  /** Cancels the loads of callers that have left the cluster. */
  review(isMember: (incarnation: string) => boolean): void {
    this.free(this.#keyspace.loads.endOrphaned(isMember));
  }
}
