/** A partition's requests that wait for another caller's load or turn: see `single-flight.ts` and `turns.ts` in `engine/keyspace/`. */

import type { CompletedLoad, Keyspace } from "../../engine/keyspace/keyspace.ts";
import { atomicBatchCode, type Request } from "../../engine/keyspace/operation.ts";
import type { Waiter } from "../../engine/keyspace/single-flight.ts";
import { retryResult } from "../../engine/operations/types/load-completion.ts";
import type { Result } from "../../engine/results/result.ts";
import { beginWait, type Listener } from "../protocol/answers.ts";

export class LoadWaiters {
  readonly #space: Keyspace;
  readonly #answer: (to: Listener, number: number, result: Result) => void;

  /** `answer` delivers a result once the writes that it depends on are committed. */
  constructor(space: Keyspace, answer: (to: Listener, number: number, result: Result) => void) {
    this.#space = space;
    this.#answer = answer;
  }

  /** Parks the current request until the load or key that it waits for changes. */
  wait(request: Request, to: Listener, number: number): void {
    const { what, waitMs } = this.#space.awaited!;
    const { loads, turns } = this.#space;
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
    for (const { request, notify } of this.#space.turns.takeGranted()) notify(request.resultOf(true));
  }

  /** Wakes the waiters and makes them retry. */
  free(waiters: readonly Waiter[]): void {
    this.complete({ waiters, result: retryResult });
  }

  close(): void {
    this.free(this.#space.loads.close());
    this.free(this.#space.turns.close());
  }

  complete({ waiters, result }: CompletedLoad): void {
    for (const waiter of waiters) waiter.notify(result);
  }

  /** `nowMs`: on the monotonic clock. */
  expire(nowMs: number): void {
    this.free(this.#space.loads.expire(nowMs));
    const { turns } = this.#space;
    if (turns.isEmpty) return;
    for (const { request, notify } of turns.expire(nowMs)) notify(request.resultOf(false));
    this.grantTurns();
  }

  /** Cancels the loads of callers that have left the cluster. */
  review(isMember: (incarnation: string) => boolean): void {
    this.free(this.#space.loads.endOrphaned(isMember));
  }
}
